"""REST endpoints for the whole bank: leader changes, experiments, performance and faults.

``Views`` lists Paxos views (leaders' terms), not Django views. Some endpoints' summaries mention
``PrintView`` or ``Performance``, which are the equivalent commands in the course's assignment.
"""

import asyncio
from collections import Counter
from functools import partial
from typing import Any

from django.http import HttpRequest
from msgspec import convert

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions, faults, processes, schemas
from bankweb.orchestration.bank import no_node, topology
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.forms import directions
from bankweb.orchestration.node_connections import CALL_DEADLINE_S, connections
from bankweb.orchestration.nodes import best_node, cluster_row, state_of
from bankweb.rest.bodies import read_body
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.protocol.topology import Cluster


class Views(BankView):
    @documented("NEW-VIEWs of every cluster (PrintView)")
    async def get(self, request: HttpRequest) -> schemas.ClusterViewsPage:
        """The leader changes (NEW-VIEWs) since the last reset, at most 1,000, and each node's state."""
        await processes.refresh()
        rows = await asyncio.gather(*(_cluster_views(cluster) for cluster in topology().clusters))
        return schemas.ClusterViewsPage(results=rows, next=None)


async def _cluster_views(cluster: Cluster) -> schemas.ClusterViews:
    row = cluster_row(cluster)
    try:
        body = await connections().call(best_node(cluster.id), "views")
    except Problem:
        body = {"views": []}
    nodes = [
        schemas.NodeProgress(
            node=node.id,
            state=node.state,
            role=node.role,
            ballot=node.ballot,
            next_slot=max(node.proposed, node.watermark) + 1,
        )
        for node in row.nodes
    ]
    views = convert(body["views"], list[schemas.NewView])
    return schemas.ClusterViews(cluster=cluster.id, leader=row.leader, views=views, nodes=nodes)


class ExperimentsNow(BankView):
    @documented("Experiments on the live bank")
    async def get(self, request: HttpRequest) -> schemas.Experiments:
        """The running and the waiting experiments, such as benchmarks and scenarios.

        They run one at a time, except that a benchmark and a redistribution may run together.
        """
        return experiments().row()


class Performance(BankView):
    @documented("Throughput and latency (Performance)")
    async def get(self, request: HttpRequest) -> schemas.Performance:
        """Latencies at the leaders, from a request's arrival to its reply, and the counters of all nodes."""
        await processes.refresh()
        queried_nodes = [node for node in connections().connected() if state_of(node) != "paused"]
        ask = partial(connections().ask, name="counters", deadline_s=CALL_DEADLINE_S)
        replies = dict(zip(queried_nodes, await asyncio.gather(*map(ask, queried_nodes)), strict=True))
        totals: Counter[str] = Counter()
        for counters in filter(None, replies.values()):
            totals.update({name: value for name, value in counters.items() if isinstance(value, int | float)})
        clusters = await asyncio.gather(*(_cluster_latency(cluster) for cluster in topology().clusters))
        unreachable = [node for node in sorted(topology().nodes) if replies.get(node) is None]
        return schemas.Performance(clusters=clusters, counters=dict(totals), unreachable=unreachable)


class PerformanceReset(BankView):
    @documented("Set the counters to zero", errors=(409, 413, 503))
    async def post(self, request: HttpRequest) -> schemas.Done:
        """Resets the counters of every connected node."""
        return schemas.Done(result=await actions.reset_counters(actor_of(request)))


async def _cluster_latency(cluster: Cluster) -> dict[str, Any]:
    row = cluster_row(cluster)
    try:
        latencies = await connections().call(best_node(cluster.id), "latency")
    except Problem as problem:
        latencies = {"error": problem.detail}
    return {"cluster": cluster.id, "leader": row.leader, **latencies}


class Links(BankView):
    @documented(
        "Inject a fault into the link from one node to another",
        body=schemas.Link,
        errors=(409, 503),
    )
    async def post(self, request: HttpRequest) -> schemas.Done:
        """The fault replaces any earlier fault on this link. A body with only `from` and `to` heals it."""
        link = read_body(request, schemas.Link)
        for name, node in (("from", link.source), ("to", link.target)):
            if node not in topology().nodes:
                raise invalid(name, no_node(node))
        if link.source == link.target:
            raise invalid("to", "must differ from `from`")
        links = directions(link.source, link.target, link.fault(), both=link.both)
        result = await actions.set_link(actor_of(request), links, actions.scenario_of(request))
        return schemas.Done(result=result)


class Faults(BankView):
    @documented("List the faults")
    async def get(self, request: HttpRequest) -> schemas.FaultPage:
        """What `POST /api/faults/heal/` would end: failed, paused and killed nodes, and faulty links."""
        await processes.refresh()
        return schemas.FaultPage(results=convert(faults.active(), list[schemas.ActiveFault]), next=None)


class Heal(BankView):
    @documented("End every fault", errors=(409, 413, 503))
    async def post(self, request: HttpRequest) -> schemas.Done:
        """Heals all links, recovers failed nodes, resumes paused nodes and restarts killed nodes."""
        return schemas.Done(result=await actions.heal(actor_of(request), actions.scenario_of(request)))
