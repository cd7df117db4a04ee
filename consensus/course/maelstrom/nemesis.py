"""Injects the faults of a Maelstrom run, and repairs them: partitions, and killed or paused nodes."""

import asyncio
import contextlib
import itertools
import random
import signal
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final

from consensus.course.maelstrom.cluster import Cluster
from consensus.course.maelstrom.network import Observer
from consensus.verification.checker.history import FOREVER_NS

PARTITION, KILL, PAUSE = FAULTS = ("partition", "kill", "pause")
LONGEST: Final = 1.5
"""The longest duration of a fault, as a multiple of the mean duration ``interval_s``.

The first fault always lasts this long, so that every run has a long fault.
"""


@dataclass
class Nemesis:
    """Injects one fault after another. A killed node is in ``down`` until it has been initialized again."""

    nodes: Sequence[str]
    rng: random.Random
    clock_ns: Callable[[], int]
    initialize: Callable[[Sequence[str]], Awaitable[None]]
    observer: Observer

    def __post_init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.down: set[str] = set()
        self._outages_ns: dict[str, list[tuple[int, int]]] = {node: [] for node in self.nodes}
        self._stopping = asyncio.Event()

    def was_out(self, node: str, begin_ns: int, end_ns: int) -> bool:
        return any(
            since_ns <= end_ns and begin_ns <= until_ns for since_ns, until_ns in self._outages_ns[node]
        )

    def stop(self) -> None:
        self._stopping.set()

    async def run(self, cluster: Cluster, faults: Collection[str], interval_s: float) -> None:
        """Inject faults until :meth:`stop`, and return when all are repaired."""
        # Kills and pauses take turns, since a paused node could not answer `init`. Partitions overlap both.
        series = [[fault for fault in group if fault in faults] for group in ([PARTITION], [KILL, PAUSE])]
        await asyncio.gather(*(self._repeat(cluster, turns, interval_s) for turns in series if turns))

    async def _repeat(self, cluster: Cluster, faults: Sequence[str], interval_s: float) -> None:
        inject = {PARTITION: self._partitioned, KILL: self._killed, PAUSE: self._paused}
        calm, duration = self.rng.uniform(0.25, 0.75), LONGEST
        for fault in itertools.cycle(faults):
            await self._wait(calm * interval_s)
            if self._stopping.is_set():
                return
            self.counts[fault] += 1
            async with inject[fault](cluster):
                await self._wait(duration * interval_s)
            calm, duration = self.rng.uniform(0.5, LONGEST), self.rng.uniform(0.5, LONGEST)

    async def _wait(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), seconds)

    # A run that is cancelled during a fault does not repair it: its processes are about to be killed.

    @contextlib.asynccontextmanager
    async def _partitioned(self, cluster: Cluster) -> AsyncIterator[None]:
        cluster.network.partition(random_partition(self.nodes, self.rng))
        yield
        cluster.network.partition([self.nodes])

    @contextlib.asynccontextmanager
    async def _killed(self, cluster: Cluster) -> AsyncIterator[None]:
        victims = self._begin_outage("node.down")
        self.down.update(victims)
        await asyncio.gather(*(cluster.kill(node) for node in victims))
        yield
        for node in victims:
            await cluster.start(node)
            self.observer.node_changed("node.up", node)
        await self.initialize(victims)
        self.down.difference_update(victims)
        self._end_outage(victims)

    @contextlib.asynccontextmanager
    async def _paused(self, cluster: Cluster) -> AsyncIterator[None]:
        victims = self._begin_outage("node.pause")
        for node in victims:
            cluster.nodes[node].send_signal(signal.SIGSTOP)
        yield
        for node in victims:
            cluster.nodes[node].send_signal(signal.SIGCONT)
            self.observer.node_changed("node.recover", node)
        self._end_outage(victims)

    def _begin_outage(self, event_kind: str) -> list[str]:
        """Choose and return the nodes of an outage: a minority, or one node if there are fewer than three."""
        victims = self.rng.sample(self.nodes, self.rng.randint(1, max(1, (len(self.nodes) - 1) // 2)))
        for node in victims:
            self._outages_ns[node].append((self.clock_ns(), FOREVER_NS))
            self.observer.node_changed(event_kind, node)
        return victims

    def _end_outage(self, victims: Sequence[str]) -> None:
        for node in victims:
            since_ns, _ = self._outages_ns[node].pop()
            self._outages_ns[node].append((since_ns, self.clock_ns()))


def random_partition(nodes: Sequence[str], rng: random.Random) -> list[list[str]]:
    """Pick a random partition, as groups of nodes that can reach each other.

    There are three kinds. The first isolates one node, and the second isolates a minority. The third places
    the nodes on a ring and links each to its nearest neighbours, so that every node reaches a different
    majority.
    """
    shuffled_nodes = rng.sample(nodes, len(nodes))
    majority_size = len(nodes) // 2 + 1
    kind = rng.choice(("one", "minority", "ring") if len(nodes) > 3 else ("one",))
    if kind == "ring":  # each group is one pair of linked nodes
        neighbours_per_side = majority_size // 2
        return [
            [shuffled_nodes[index], shuffled_nodes[(index + step) % len(nodes)]]
            for index in range(len(nodes))
            for step in range(1, neighbours_per_side + 1)
        ]
    isolated_count = 1 if kind == "one" else len(nodes) - majority_size
    return [shuffled_nodes[:isolated_count], shuffled_nodes[isolated_count:]]
