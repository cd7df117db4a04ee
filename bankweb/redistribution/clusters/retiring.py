"""Retires a drained cluster.

The nodes record the progress of a retirement, so the site need not store it.
"""

import asyncio
import contextlib
import time
from functools import cache, partial
from typing import Final

from django.conf import settings
from django.template.defaultfilters import pluralize
from django.urls import reverse

from bankweb.orchestration import growth, processes
from bankweb.orchestration.actions import run_logged
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import REDISTRIBUTION, Experiment, experiments
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import schemas
from bankweb.redistribution.drains import drains
from bankweb.redistribution.moving.execution import VERIFY_S
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.outage import outage
from bankweb.rest.problems import Problem
from bankweb.tasks import start
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.exclusive import BankBusyError
from consensus.client.operations import retirement
from consensus.protocol.types import ClusterId

POLL_S: Final = 0.2
END_TOLD_S: Final = 60.0


class News:
    """What the map says of the latest retirement: what it waits for, and for a while that it is over."""

    def __init__(self) -> None:
        self._change: schemas.ClusterChange | None = None
        self._told_s = 0.0

    @property
    def change(self) -> schemas.ClusterChange | None:
        return self._change if time.monotonic() - self._told_s < END_TOLD_S else None

    def waits(self, cluster: ClusterId, awaited: str) -> None:
        text = f"Cluster {cluster} is retiring. That ends by itself, but {awaited}."
        self.tell(schemas.ClusterChange(cluster, text, is_over=False))

    def tell(self, change: schemas.ClusterChange | None) -> None:
        self._change, self._told_s = change, time.monotonic()


news = cache(News)


async def retire(cluster: ClusterId, heir: ClusterId, actor: str) -> schemas.Retirement:
    """Retire ``cluster`` into ``heir``, and return once its machines may be switched off.

    The call is safe to repeat.

    Raises:
        Problem: there is no such cluster (404); it owns accounts, cannot have that heir, or the bank is in
            use (409); a cluster is down (503); or the retirement has stalled halfway (504).
    """

    async def carry_out() -> None:
        experiment = Experiment(REDISTRIBUTION, f"Retiring cluster {cluster}", reverse("shards"))
        experiments().reserve_or_refuse(experiment)
        try:
            await _retire_on_nodes(cluster, heir)
        finally:
            experiments().release_bank(experiment)

    await connections().follow_topology()
    await _require_possible(cluster, heir)
    await run_logged(actor, "cluster-retire", {"cluster": cluster, "into": heir}, carry_out)
    nodes = list(topology().listed_by_id[cluster].members)
    outcome = retirement.in_words(cluster, heir, is_local=processes.has_supervisor())
    return schemas.Retirement(cluster, heir, nodes, outcome)


async def _require_possible(cluster: ClusterId, heir: ClusterId) -> None:
    if reason := retirement.refusal(topology(), cluster, heir):
        raise Problem("conflict" if cluster in topology().listed_by_id else "not_found", reason)
    if cluster in topology().cluster_by_id:
        await _wait_for_end_of_drain(cluster)
        redistributions().require_idle()
        await drains().read()
        drains().require_open({heir})
        if down := outage(topology().cluster_by_id):
            raise Problem("unavailable", f"{down}, so nothing was done; try again when it is back")


async def _wait_for_end_of_drain(cluster: ClusterId) -> None:
    """A drain goes on for some seconds after its cluster is reported as drained, to measure its effect."""
    for _ in range(round(4 * VERIFY_S / POLL_S)):
        row = redistributions().active
        if row is None or row.drained_cluster != cluster or cluster not in drains().known_drained:
            return
        await asyncio.sleep(POLL_S)


async def _retire_on_nodes(cluster: ClusterId, heir: ClusterId) -> None:
    text = f"Cluster {cluster} is retired into cluster {heir}."
    if growth.heir_of(cluster) == heir:
        size = len(topology().listed_by_id[heir].members)
        nodes = f"{size} node{pluralize(size)}"
        text = f"The resize is done: cluster {heir}, with {nodes}, has taken the place of cluster {cluster}."
    end = schemas.ClusterChange(cluster, text, is_over=True)
    news().tell(None)
    try:
        async with AdminClient(topology(), settings.BANK_SECRET) as admin:
            await retirement.retire_drained(admin, cluster, heir, partial(news().waits, cluster))
    except OperatorError as error:
        start(_watch_until(end))
        is_refused = isinstance(error, retirement.NotDrainedError | BankBusyError)
        raise Problem("conflict" if is_refused else "unconfirmed", str(error)) from error
    finally:
        await connections().follow_topology()
    news().tell(end)


async def _watch_until(end: schemas.ClusterChange) -> None:
    """Once the nodes have stored a retirement, they go on with it, also after its request has given up."""
    await connections().follow_topology()
    while topology().heir_of(end.cluster) != end.cluster:
        with contextlib.suppress(OperatorError):
            async with AdminClient(topology(), settings.BANK_SECRET) as admin:
                await retirement.until_needless(admin, end.cluster, partial(news().waits, end.cluster))
            return news().tell(end)
        await asyncio.sleep(POLL_S)
    return news().tell(None)
