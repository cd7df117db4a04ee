"""A graph of which operations must precede which, and a search for a short cycle in it.

A cycle proves that no serial order explains the history. Edges run through extra *helper* nodes. To say that
m operations all precede n others, a helper needs m + n edges instead of m * n.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, Generic, TypeVar

from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.search import Timed

Item = TypeVar("Item", bound=Timed)

STARTS_EACH_END: Final = 20
"""The search for a short cycle tries this many of the earliest candidates, and as many of the latest."""
CYCLE_MIN: Final = 2
"""No cycle has fewer operations, so the search stops at a cycle of this length."""


class Graph(Generic[Item]):
    """Nodes 0 to n - 1 are the operations. Later nodes are helpers, each with the reason for its edges."""

    def __init__(self, operations: Sequence[Item]) -> None:
        self.operations = operations
        self._index = {id(operation): index for index, operation in enumerate(operations)}
        self._successors: list[list[int]] = [[] for _ in operations]
        self._reasons: list[str] = []

    def node(self, operation: Item) -> int:
        return self._index[id(operation)]

    def helper(self, why: str) -> int:
        self._successors.append([])
        self._reasons.append(why)
        return len(self._successors) - 1

    def edge(self, before: int, after: int) -> None:
        self._successors[before].append(after)

    def real_time(self) -> None:
        """Add real-time edges: A precedes B if A was answered before B was invoked."""
        ends = sorted(
            (item.end_ns, index) for index, item in enumerate(self.operations) if item.end_ns < FOREVER_NS
        )
        # An instant is a helper that follows all operations answered so far, and precedes all later ones.
        previous_instant, ended_count = -1, 0
        for index in sorted(range(len(self.operations)), key=lambda i: self.operations[i].begin_ns):
            begin = self.operations[index].begin_ns
            ended_before = ended_count
            while ended_count < len(ends) and ends[ended_count][0] < begin:
                ended_count += 1
            if ended_count > ended_before:
                instant = self.helper("real time")
                if previous_instant >= 0:
                    self.edge(previous_instant, instant)
                for _, ended in ends[ended_before:ended_count]:
                    self.edge(ended, instant)
                previous_instant = instant
            if previous_instant >= 0:
                self.edge(previous_instant, index)

    def smallest_cycle(self) -> list[tuple[Item, str]]:
        """A short cycle of operations, each with the reason why it precedes the next; empty if none."""
        candidates = self._cycle_candidates()
        best: list[int] = []
        starts = [node for node in range(len(self.operations)) if candidates[node]]
        if len(starts) > 2 * STARTS_EACH_END:
            starts = starts[-STARTS_EACH_END:] + starts[:STARTS_EACH_END]
        for start in starts:
            path = self._shortest_cycle_through(start, candidates)
            if path and (not best or self._operation_count(path) < self._operation_count(best)):
                best = path
            if best and self._operation_count(best) <= CYCLE_MIN:
                break
        return self._with_reasons(best)

    def _cycle_candidates(self) -> bytearray:
        """Flag the nodes that may lie on a cycle.

        They remain after repeatedly removing all nodes without predecessors (Kahn, 1962).
        """
        incoming = [0] * len(self._successors)
        for targets in self._successors:
            for target in targets:
                incoming[target] += 1
        remaining = bytearray(b"\x01") * len(self._successors)
        ready = [node for node, count in enumerate(incoming) if not count]
        while ready:
            node = ready.pop()
            remaining[node] = 0
            for target in self._successors[node]:
                incoming[target] -= 1
                if not incoming[target]:
                    ready.append(target)
        return remaining

    def _shortest_cycle_through(self, start: int, candidates: bytearray) -> list[int]:
        """Find the cycle through ``start`` with the fewest operations.

        This is a 0-1 breadth-first search in which helpers cost 0.
        """
        previous: dict[int, int] = {}
        cost = {start: 0}
        queue = deque([(0, start)])
        operation_count = len(self.operations)
        while queue:
            distance, node = queue.popleft()
            if node == start and node in previous:
                break
            if distance > cost[node]:
                continue
            for target in self._successors[node]:
                if not candidates[target]:
                    continue
                is_operation = target < operation_count
                new_distance = distance + is_operation
                if target == start:
                    if start not in previous:
                        previous[start] = node
                        queue.append((new_distance, start))
                elif target not in cost or new_distance < cost[target]:
                    cost[target] = new_distance
                    previous[target] = node
                    if is_operation:
                        queue.append((new_distance, target))
                    else:
                        queue.appendleft((new_distance, target))
        if start not in previous:
            return []
        path, node = [start], previous[start]
        while node != start:
            path.append(node)
            node = previous[node]
        return [path[0], *reversed(path[1:])]

    def _operation_count(self, path: list[int]) -> int:
        return sum(node < len(self.operations) for node in path)

    def _with_reasons(self, path: list[int]) -> list[tuple[Item, str]]:
        first_helper = len(self.operations)
        links: list[tuple[Item, str]] = []
        for index, node in enumerate(path):
            if node < first_helper:
                next_helper = path[(index + 1) % len(path)]
                # There is always a helper between two operations.
                links.append((self.operations[node], self._reasons[next_helper - first_helper]))
        return links
