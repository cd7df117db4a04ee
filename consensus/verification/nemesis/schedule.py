"""Decides when and where faults are injected during a run of ``manage.py verify``.

Each cluster has its own sequence of faults, and so do the site and the network.

A node fault hits one node of a cluster, and the cluster's next fault begins only after that node has
rejoined. So every cluster keeps a healthy majority, and the bank must stay available. Most faults also wait
for a commit and a pause; the others hit a cluster that is still recovering.

The exception is a network cut, which may leave a cluster without a majority. The cluster gets no other fault
during the cut.
"""

import asyncio
import contextlib
import sqlite3
import time
from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.errors import OperatorError
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId
from consensus.supervisor.launcher import LocalBank
from consensus.verification.nemesis import network
from consensus.verification.nemesis.faults import (
    DATABASE,
    NETWORK,
    NODE_KINDS,
    REJOIN_TIMEOUT_S,
    SITE_KINDS,
    Injector,
)
from consensus.verification.nemesis.outcome import EVERYWHERE, Outage, Period, Probe
from consensus.verification.nemesis.site import SiteProcess

NODE_FAULT_RANGE_S: Final = (0.4, 1.5)
"""The shortest and the longest duration of a node's fault."""
NODE_PAUSE_RANGE_S: Final = (0.2, 0.8)
"""The shortest and longest pause after a node has rejoined, before the next fault in its cluster."""
LEADER_SHARE: Final = 0.4
"""Probability that a node's fault is aimed at the leader."""
AT_ONCE_SHARE: Final = 1 / 3
"""Probability that a node's fault follows the one before it without waiting for a commit or a pause."""
SITE_FAULT_RANGE_S: Final = (0.5, 4.0)
SITE_PAUSE_RANGE_S: Final = (1.0, 6.0)
"""The shortest and longest pause between two faults of the site, in which clients can get answers."""
DATABASE_FAULT_DURATIONS_S: Final = (1.0, 4.0, 13.0)
"""The possible durations of a database fault. The longest exceeds the site's timeout for a database lock."""
NETWORK_FAULT_RANGE_S: Final = (2.0, 8.0)
NETWORK_PAUSE_RANGE_S: Final = (2.0, 6.0)
_NO_NODE: Final = 0

type OnFault = Callable[[str, str, NodeId, str], None]
"""Called as ``on_fault(kind, description, node, phase)``, where the phase is "begin" or "end"."""


class ShuffledCycle:
    """An endless sequence of the values, reshuffled after each round, so that all are equally frequent."""

    def __init__(self, values: Sequence[Any], random: Random) -> None:
        self._values = values
        self._random = random
        self._queue: list[Any] = []

    def next(self) -> Any:
        if not self._queue:
            self._queue = self._random.sample(self._values, len(self._values))
        return self._queue.pop()


class Schedule:
    """Injects the faults of one run.

    ``faults`` lists the faults that have ended, oldest first. ``outages`` lists the times during which a
    network cut left clusters without a majority.

    ``probes`` are clients that send transfers continuously, one for each cluster. They show when a cluster
    commits again after a fault.
    """

    def __init__(
        self,
        bank: LocalBank,
        site: SiteProcess | None,
        admin: AdminClient,
        probes: list[Probe],
        kinds: tuple[str, ...],
        random: Random,
        on_fault: OnFault,
    ) -> None:
        self.faults: list[Period] = []
        self.outages: list[Outage] = []
        self.faults_at_once = 0
        self._topology = bank.topology
        self._bank = bank
        self._site = site
        self._admin = admin
        self._probes = {probe.cluster: probe for probe in probes}
        self._random = random
        self._on_fault = on_fault
        self._injector = Injector(bank, admin, random)
        self._kinds = kinds
        self._node_kinds = ShuffledCycle([kind for kind in kinds if kind in NODE_KINDS], random)
        self._fault_locks = {cluster.id: asyncio.Lock() for cluster in bank.topology.clusters}
        """Held while a cluster has an active fault."""
        self._stop = asyncio.Event()

    async def run(self, duration_s: float) -> None:
        """Cause faults for ``duration_s``; returns when the last one is over.

        Raises:
            TimeoutError, StartError: a node or the site did not recover from a fault, or a node crashed.
        """
        async with asyncio.TaskGroup() as group:
            if any(kind in NODE_KINDS for kind in self._kinds):
                for cluster in self._topology.clusters:
                    if len(cluster.members) >= 3:  # a smaller cluster has no node to spare
                        group.create_task(self._break_nodes_repeatedly(cluster))
            if self._site is not None and any(kind in SITE_KINDS for kind in self._kinds):
                group.create_task(self._break_site(self._site))
            if NETWORK in self._kinds:
                group.create_task(self._break_network())
            await asyncio.sleep(duration_s)
            self._stop.set()
        for node in self._topology.nodes:
            self._bank.require_alive(node)

    async def _sleep_unless_stopped(self, seconds: float) -> None:
        """Sleep for ``seconds``, or until the run ends if that is sooner."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._stop.wait(), seconds)

    # --- nodes -------------------------------------------------------------------------

    async def _break_nodes_repeatedly(self, cluster: Cluster) -> None:
        is_at_once = False
        while not self._stop.is_set():
            if not is_at_once:
                await self._sleep_unless_stopped(self._random.uniform(*NODE_PAUSE_RANGE_S))
            async with self._fault_locks[cluster.id]:
                if self._stop.is_set():
                    return
                for member in cluster.members:  # a restart after the next fault would hide a crash
                    self._bank.require_alive(member)
                statuses = await self._admin.statuses(cluster.members)
                leader = leaders_in(statuses).get(cluster.id, _NO_NODE)
                followers = [member for member in cluster.members if member != leader]
                targets_leader = leader != _NO_NODE and self._random.random() < LEADER_SHARE
                node = leader if targets_leader else self._random.choice(followers)
                self.faults_at_once += is_at_once
                is_at_once = self._random.random() < AT_ONCE_SHARE
                await self._break_one_node(cluster, node, targets_leader, waits_for_commit=not is_at_once)

    async def _break_one_node(
        self, cluster: Cluster, node: NodeId, is_leader: bool, *, waits_for_commit: bool
    ) -> None:
        kind, span_s = self._node_kinds.next(), self._random.uniform(*NODE_FAULT_RANGE_S)
        begin_s = time.monotonic()
        try:
            injected = await self._injector.inject(kind, node, span_s)
        except TimeoutError, ConnectionError, OperatorError:
            # The node did not confirm the fault. Skip to the next one, but never break two nodes at once.
            await self._injector.wait_until_rejoined(node)
            return
        self._on_fault(kind, injected.what, node, "begin")
        await asyncio.sleep(span_s)
        await injected.undo()
        undone_s = time.monotonic()
        await self._injector.wait_until_rejoined(node)
        if waits_for_commit:
            await self._wait_for_commits([cluster.id], undone_s)
        self._record_end(
            Period(kind, injected.what, cluster.id, node, is_leader, begin_s, time.monotonic(), undone_s)
        )

    def _record_end(self, fault: Period) -> None:
        self._on_fault(fault.kind, fault.what, fault.node, "end")
        self.faults.append(fault)

    # --- the site ----------------------------------------------------------------------

    async def _break_site(self, site: SiteProcess) -> None:
        site_kinds = ShuffledCycle([kind for kind in self._kinds if kind in SITE_KINDS], self._random)
        database_spans = ShuffledCycle(DATABASE_FAULT_DURATIONS_S, self._random)
        while not self._stop.is_set():
            await self._sleep_unless_stopped(self._random.uniform(*SITE_PAUSE_RANGE_S))
            if self._stop.is_set():
                return
            kind, begin_s = site_kinds.next(), time.monotonic()
            try:
                injected = await site.inject(kind, self._random)
            except sqlite3.OperationalError:
                # The fault needs the database's write lock, but the site holds it. Try again later.
                continue
            self._on_fault(kind, injected.what, _NO_NODE, "begin")
            span_s = database_spans.next() if kind == DATABASE else self._random.uniform(*SITE_FAULT_RANGE_S)
            await self._sleep_unless_stopped(span_s)
            await injected.undo()
            await site.wait_until_healthy()
            self._record_end(
                Period(kind, injected.what, EVERYWHERE, _NO_NODE, False, begin_s, time.monotonic())
            )

    # --- the network -------------------------------------------------------------------

    async def _break_network(self) -> None:
        """Repeatedly drop the packets of the whole bank, of one cluster, or of one node."""
        scopes = ShuffledCycle(("everything", "cluster", "node"), self._random)
        await self._sleep_unless_stopped(self._random.uniform(*NODE_PAUSE_RANGE_S))
        while not self._stop.is_set():
            scope = scopes.next()
            affected_clusters = list(self._topology.clusters)
            if scope != "everything":
                affected_clusters = [self._random.choice(affected_clusters)]
            async with contextlib.AsyncExitStack() as locks:
                for cluster in affected_clusters:
                    await locks.enter_async_context(self._fault_locks[cluster.id])
                if not self._stop.is_set():
                    await self._cut_network(scope, affected_clusters)
            await self._sleep_unless_stopped(self._random.uniform(*NETWORK_PAUSE_RANGE_S))

    async def _cut_network(self, scope: str, affected_clusters: list[Cluster]) -> None:
        """Drop the packets of ``scope`` for a while, then wait until the affected clusters have recovered."""
        # These values apply to the scope "everything".
        cluster_id, node, ports, description = EVERYWHERE, _NO_NODE, None, "every packet is dropped"
        if scope == "cluster":
            cluster_id = affected_clusters[0].id
            ports = [member.port for member in affected_clusters[0].nodes]
            description = f"packets from and to the ports of cluster {cluster_id} are dropped"
        elif scope == "node":
            cluster_id, node = affected_clusters[0].id, self._random.choice(affected_clusters[0].members)
            ports = [self._topology.nodes[node].port]
            description = f"packets from and to the port of n{node} are dropped"
        begin_s = time.monotonic()
        await asyncio.to_thread(network.drop, ports)
        self._on_fault(NETWORK, description, node, "begin")
        try:
            await self._sleep_unless_stopped(self._random.uniform(*NETWORK_FAULT_RANGE_S))
        finally:
            network.restore()
        end_s = time.monotonic()
        affected_ids = [cluster.id for cluster in affected_clusters]
        if scope != "node":
            self.outages.append(Outage(tuple(affected_ids), begin_s, end_s))
        await self._wait_for_commits(affected_ids, end_s)
        for cluster in affected_clusters:
            for member in cluster.members:
                await self._injector.wait_until_rejoined(member)
        self._record_end(
            Period(NETWORK, description, cluster_id, node, False, begin_s, time.monotonic(), end_s)
        )

    async def _wait_for_commits(self, clusters: list[int], since_s: float) -> None:
        """Wait until each cluster has a commit after ``since_s``, for at most ``REJOIN_TIMEOUT_S``.

        A timeout is not an error here. How long each cluster went without commits is checked after the run.
        """
        deadline_s = since_s + REJOIN_TIMEOUT_S
        while any(self._probes[cluster].last_commit_s <= since_s for cluster in clusters):
            if time.monotonic() > deadline_s:
                return
            await asyncio.sleep(0.02)
