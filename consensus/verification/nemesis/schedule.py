"""Schedules the faults of a run.

Each cluster has its own sequence of faults, and so do the site and the network.

At most a minority of a cluster is under a fault at any time, and the cluster's next fault begins only after
the previous target has rejoined. So every cluster keeps a healthy majority, and the bank must stay available.
Only a network cut may leave a cluster without a majority; the cluster gets no other fault during the cut.
"""

from __future__ import annotations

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
    Injected,
    Injector,
)
from consensus.verification.nemesis.outcome import EVERYWHERE, Outage, Period
from consensus.verification.nemesis.probe import Probe
from consensus.verification.nemesis.site import SiteProcess

SPAN_S: Final = (0.4, 1.5)
"""The shortest and the longest duration of a node's fault."""
CALM_S: Final = (0.2, 0.8)
"""The shortest and longest pause after a node has rejoined, before the next fault in its cluster."""
LEADER_SHARE: Final = 0.4
"""Probability that a node's fault is aimed at the leader."""
SITE_SPAN_S: Final = (0.5, 4.0)
SITE_CALM_S: Final = (1.0, 6.0)
"""The range of the pause between two faults of the site, long enough for clients to use it."""
DATABASE_SPANS_S: Final = (1.0, 4.0, 13.0)
"""The lengths of database faults. The last one exceeds the site's timeout for a lock."""
NETWORK_SPAN_S: Final = (2.0, 8.0)
NETWORK_CALM_S: Final = (2.0, 6.0)

OnFault = Callable[[str, str, NodeId, str], None]
"""Called with kind, description, node and ``begin`` or ``end`` of each fault."""


class ShuffledCycle:
    """Returns all values in random order, then reshuffles, so that all are equally frequent."""

    def __init__(self, values: Sequence[Any], random: Random) -> None:
        self._values = values
        self._random = random
        self._queue: list[Any] = []

    def next(self) -> Any:
        if not self._queue:
            self._queue = self._random.sample(self._values, len(self._values))
        return self._queue.pop()


class Schedule:
    """Injects the faults of one run. ``faults`` and ``outages`` list those that have ended, oldest first."""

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
        self._topology = bank.topology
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
            TimeoutError, StartError: a node, or the site, did not come back.
        """
        async with asyncio.TaskGroup() as group:
            if any(kind in NODE_KINDS for kind in self._kinds):
                for cluster in self._topology.clusters:
                    if len(cluster.members) >= 3:  # a smaller cluster has no node to spare
                        group.create_task(self._break_nodes(cluster))
            if self._site is not None and any(kind in SITE_KINDS for kind in self._kinds):
                group.create_task(self._break_site(self._site))
            if NETWORK in self._kinds:
                group.create_task(self._break_network())
            await asyncio.sleep(duration_s)
            self._stop.set()

    async def _sleep(self, seconds: float) -> None:
        """Sleep, or return earlier when the run ends."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._stop.wait(), seconds)

    # --- nodes -------------------------------------------------------------------------

    async def _break_nodes(self, cluster: Cluster) -> None:
        while not self._stop.is_set():
            await self._sleep(self._random.uniform(*CALM_S))
            async with self._fault_locks[cluster.id]:
                if self._stop.is_set():
                    return
                leader = leaders_in(await self._admin.statuses(cluster.members)).get(cluster.id, 0)
                followers = [member for member in cluster.members if member != leader]
                targets_leader = bool(leader) and self._random.random() < LEADER_SHARE
                node = leader if targets_leader else self._random.choice(followers)
                await self._break_node(cluster, node, targets_leader)

    async def _break_node(self, cluster: Cluster, node: NodeId, is_leader: bool) -> None:
        kind, span_s = self._node_kinds.next(), self._random.uniform(*SPAN_S)
        begin_s = time.monotonic()
        try:
            injected = await self._injector.inject(kind, node, span_s)
        except (TimeoutError, ConnectionError, OperatorError):
            # The node did not confirm the fault; skip to the next one.
            return
        self._on_fault(kind, injected.what, node, "begin")
        await asyncio.sleep(span_s)
        await injected.undo()
        await self._injector.back(node)
        self._record_end(injected, cluster.id, is_leader, begin_s)

    def _record_end(self, injected: Injected, cluster: int, is_leader: bool, begin_s: float) -> None:
        kind, what, node, _ = injected
        self._on_fault(kind, what, node, "end")
        self.faults.append(Period(kind, what, cluster, node, is_leader, begin_s, time.monotonic()))

    # --- the site ----------------------------------------------------------------------

    async def _break_site(self, site: SiteProcess) -> None:
        site_kinds = ShuffledCycle([kind for kind in self._kinds if kind in SITE_KINDS], self._random)
        spans = ShuffledCycle(DATABASE_SPANS_S, self._random)
        while not self._stop.is_set():
            await self._sleep(self._random.uniform(*SITE_CALM_S))
            if self._stop.is_set():
                return
            kind, begin_s = site_kinds.next(), time.monotonic()
            try:
                injected = await site.inject(kind, self._random)
            except sqlite3.OperationalError:
                # The site holds the lock at the moment; try again later.
                continue
            self._on_fault(kind, injected.what, 0, "begin")
            await self._sleep(spans.next() if kind == DATABASE else self._random.uniform(*SITE_SPAN_S))
            await injected.undo()
            await site.wait_until_healthy()
            self._record_end(injected, EVERYWHERE, False, begin_s)

    # --- the network -------------------------------------------------------------------

    async def _break_network(self) -> None:
        """Repeatedly drop the packets of the whole bank, of one cluster, or of one node."""
        scopes = ShuffledCycle(("everything", "cluster", "node"), self._random)
        await self._sleep(self._random.uniform(*CALM_S))
        while not self._stop.is_set():
            scope = scopes.next()
            affected = list(self._topology.clusters)
            if scope != "everything":
                affected = [self._random.choice(affected)]
            async with contextlib.AsyncExitStack() as locks:
                for cluster in affected:
                    await locks.enter_async_context(self._fault_locks[cluster.id])
                if not self._stop.is_set():
                    await self._cut(scope, affected)
            await self._sleep(self._random.uniform(*NETWORK_CALM_S))

    async def _cut(self, scope: str, affected: list[Cluster]) -> None:
        cluster, node, ports, what = EVERYWHERE, 0, None, "every packet is dropped"
        if scope == "cluster":
            cluster = affected[0].id
            ports = [member.port for member in affected[0].nodes]
            what = f"packets from and to the ports of cluster {cluster} are dropped"
        elif scope == "node":
            cluster, node = affected[0].id, self._random.choice(affected[0].members)
            ports = [self._topology.nodes[node].port]
            what = f"packets from and to the port of n{node} are dropped"
        begin_s = time.monotonic()
        await asyncio.to_thread(network.drop, ports)
        self._on_fault(NETWORK, what, node, "begin")
        try:
            await self._sleep(self._random.uniform(*NETWORK_SPAN_S))
        finally:
            network.restore()
        end_s = time.monotonic()
        if scope != "node":
            self.outages.append(Outage(tuple(target.id for target in affected), begin_s, end_s))
        await self._wait_for_commits([target.id for target in affected], end_s)
        for target in affected:
            for member in target.members:
                await self._injector.back(member)  # wait until it has rejoined
        self._record_end(Injected(NETWORK, what, node, _nothing), cluster, False, begin_s)

    async def _wait_for_commits(self, clusters: list[int], since_s: float) -> None:
        """Wait until each cluster has a commit after ``since_s``, for at most ``REJOIN_TIMEOUT_S``.

        A timeout is not an error here: the time without commits is checked after the run.
        """
        until_s = since_s + REJOIN_TIMEOUT_S
        while any(self._probes[cluster].last_s <= since_s for cluster in clusters):
            if time.monotonic() > until_s:
                return
            await asyncio.sleep(0.02)


async def _nothing() -> None:
    """Do nothing: the network is already restored."""
