"""A graph of which operations must precede which, and a search for a short cycle in it.

A cycle proves that no serial order of the operations explains their answers.

Two operations are never linked directly, but always through extra *helper* nodes. This saves edges: if m
operations all precede n others, linking them through one helper takes m + n edges instead of m * n.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, Generic, TypeVar

from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.search import Timed

Item = TypeVar("Item", bound=Timed)

STARTS_EACH_END: Final = 20
"""Limits the operations from which the search for a short cycle starts.

Of the operations that may lie on a cycle, the search tries this many of the first and this many of the last.
"""
CYCLE_MIN: Final = 2
"""No cycle has fewer operations, so the search stops at a cycle of this length."""


class Graph(Generic[Item]):
    """A directed graph whose nodes are integers.

    The first nodes are the indexes of ``operations``. All higher nodes are helpers. Each helper stores the
    reason why the operations before it precede the operations after it.
    """

    def __init__(self, operations: Sequence[Item]) -> None:
        self.operations = operations
        self._node_by_operation_id = {id(operation): index for index, operation in enumerate(operations)}
        self._successors: list[list[int]] = [[] for _ in operations]
        self._helper_reasons: list[str] = []

    def node(self, operation: Item) -> int:
        """The node of an operation."""
        return self._node_by_operation_id[id(operation)]

    def add_helper_node(self, why: str) -> int:
        """Add a helper node with the reason ``why``, and return the new node."""
        self._successors.append([])
        self._helper_reasons.append(why)
        return len(self._successors) - 1

    def edge(self, before: int, after: int) -> None:
        """Add an edge from the node ``before`` to the node ``after``."""
        self._successors[before].append(after)

    def add_real_time_edges(self) -> None:
        """Add real-time edges: A precedes B if A was answered before B was invoked."""
        # The (end time, node) of every answered operation, in order of time.
        answers = sorted(
            (item.end_ns, index) for index, item in enumerate(self.operations) if item.end_ns < FOREVER_NS
        )
        # An *instant* is a helper that stands for a point in time. It follows all operations that were
        # answered before that time, and precedes all operations that are invoked from then on.
        previous_instant = -1  # none yet
        answered_count = 0
        for index in sorted(range(len(self.operations)), key=lambda i: self.operations[i].begin_ns):
            begin_ns = self.operations[index].begin_ns
            previous_count = answered_count
            while answered_count < len(answers) and answers[answered_count][0] < begin_ns:
                answered_count += 1
            if answered_count > previous_count:
                instant = self.add_helper_node("real time")
                if previous_instant >= 0:
                    self.edge(previous_instant, instant)
                for _, answered_node in answers[previous_count:answered_count]:
                    self.edge(answered_node, instant)
                previous_instant = instant
            if previous_instant >= 0:
                self.edge(previous_instant, index)

    def smallest_cycle(self) -> list[tuple[Item, str]]:
        """A short cycle of operations, each with the reason why it precedes the next; [] if there is none."""
        is_candidate = self._cycle_candidates()
        best_cycle: list[int] = []
        start_nodes = [node for node in range(len(self.operations)) if is_candidate[node]]
        if len(start_nodes) > 2 * STARTS_EACH_END:
            start_nodes = start_nodes[-STARTS_EACH_END:] + start_nodes[:STARTS_EACH_END]
        for start in start_nodes:
            cycle = self._shortest_cycle_through(start, is_candidate)
            if cycle and (not best_cycle or self._operation_count(cycle) < self._operation_count(best_cycle)):
                best_cycle = cycle
            if best_cycle and self._operation_count(best_cycle) <= CYCLE_MIN:
                break
        return self._with_reasons(best_cycle)

    def _cycle_candidates(self) -> bytearray:
        """Flag the nodes that may lie on a cycle.

        These are the nodes that are left when nodes without predecessors are removed repeatedly (Kahn, 1962).
        """
        predecessor_counts = [0] * len(self._successors)
        for targets in self._successors:
            for target in targets:
                predecessor_counts[target] += 1
        is_remaining = bytearray(b"\x01") * len(self._successors)
        removable_nodes = [node for node, count in enumerate(predecessor_counts) if not count]
        while removable_nodes:
            node = removable_nodes.pop()
            is_remaining[node] = 0
            for target in self._successors[node]:
                predecessor_counts[target] -= 1
                if not predecessor_counts[target]:
                    removable_nodes.append(target)
        return is_remaining

    def _shortest_cycle_through(self, start: int, is_candidate: bytearray) -> list[int]:
        """Find the cycle through ``start`` with the fewest operations.

        This is a 0-1 breadth-first search: a step to an operation costs 1, and a step to a helper costs 0.
        Returns the nodes of the cycle, beginning with ``start``, or an empty list if there is no such cycle.
        """
        predecessor_of: dict[int, int] = {}
        best_distance = {start: 0}
        queue = deque([(0, start)])
        operation_count = len(self.operations)
        while queue:
            distance, node = queue.popleft()
            if node == start and node in predecessor_of:
                break  # the search has returned to the start
            if distance > best_distance[node]:
                continue
            for target in self._successors[node]:
                if not is_candidate[target]:
                    continue
                is_operation = target < operation_count
                new_distance = distance + is_operation
                if target == start:
                    if start not in predecessor_of:
                        predecessor_of[start] = node
                        queue.append((new_distance, start))
                elif target not in best_distance or new_distance < best_distance[target]:
                    best_distance[target] = new_distance
                    predecessor_of[target] = node
                    if is_operation:
                        queue.append((new_distance, target))
                    else:
                        queue.appendleft((new_distance, target))
        if start not in predecessor_of:
            return []
        # Walk the cycle backwards, and then reverse it.
        cycle, node = [start], predecessor_of[start]
        while node != start:
            cycle.append(node)
            node = predecessor_of[node]
        return [cycle[0], *reversed(cycle[1:])]

    def _operation_count(self, cycle: list[int]) -> int:
        return sum(node < len(self.operations) for node in cycle)

    def _with_reasons(self, cycle: list[int]) -> list[tuple[Item, str]]:
        """The operations of a cycle, each with the reason why it precedes the next."""
        first_helper = len(self.operations)
        links: list[tuple[Item, str]] = []
        for index, node in enumerate(cycle):
            if node < first_helper:
                next_helper = cycle[(index + 1) % len(cycle)]
                # There is always a helper between two operations.
                links.append((self.operations[node], self._helper_reasons[next_helper - first_helper]))
        return links
