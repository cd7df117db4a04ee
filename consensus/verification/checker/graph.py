"""A graph of which operations must precede which, and a search for a short cycle in it.

A cycle proves that no serial order of the operations explains their answers.

Two operations are never linked directly, but always through extra *helper* nodes. This saves edges: if m
operations all precede n others, linking them through one helper takes m + n edges instead of m * n.
"""

from collections import Counter, deque
from collections.abc import Sequence
from typing import Final

from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.search import Timed

STARTS_EACH_END: Final = 20
"""How many of the earliest, and of the latest, operations on cycles are always tried as a starting point.

The search for a short cycle starts from the others only while ``VISITS_MAX`` allows.
"""
VISITS_MAX: Final = 500_000
"""The budget of visited graph nodes for finding a shortest cycle.

Once it is used up and the starting points of ``STARTS_EACH_END`` are tried, the best cycle so far is taken.
"""
CYCLE_MIN: Final = 2
"""The fewest operations that a cycle can have. The search for a short cycle stops at this length."""


class Graph[Item: Timed]:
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
        return self._node_by_operation_id[id(operation)]

    def add_helper_node(self, why: str) -> int:
        self._successors.append([])
        self._helper_reasons.append(why)
        return len(self._successors) - 1

    def edge(self, before: int, after: int) -> None:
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
        """A cycle of operations, each with the reason why it precedes the next; [] if there is none.

        It is a shortest one, unless the search for that would exceed ``VISITS_MAX``.
        """
        components = self._components()
        sizes = Counter(components)
        starts = [node for node in range(len(self.operations)) if sizes[components[node]] > 1]
        if len(starts) > 2 * STARTS_EACH_END:
            starts = starts[-STARTS_EACH_END:] + starts[:-STARTS_EACH_END]
        best_cycle: list[int] = []
        best_length, visits = len(self.operations) + 1, 0
        for tried, start in enumerate(starts):
            if best_length <= CYCLE_MIN or (tried >= 2 * STARTS_EACH_END and visits > VISITS_MAX):
                break
            cycle, reached = self._shortest_cycle_through(start, components, best_length)
            visits += reached
            if cycle:
                best_cycle, best_length = cycle, self._operation_count(cycle)
        return self._with_reasons(best_cycle)

    def _components(self) -> list[int]:
        """Label each node with its strongly connected component (Kosaraju). A cycle lies within one."""
        finished: list[int] = []
        is_seen = bytearray(len(self._successors))
        predecessors: list[list[int]] = [[] for _ in self._successors]
        stack = list(range(len(self._successors)))  # ~node stands for the end of the node's visit
        while stack:
            node = stack.pop()
            if node < 0:
                finished.append(~node)
            elif not is_seen[node]:
                is_seen[node] = 1
                stack += [~node, *self._successors[node]]
                for target in self._successors[node]:
                    predecessors[target].append(node)
        components = [-1] * len(self._successors)
        for root in reversed(finished):
            stack = [root]
            while stack:
                node = stack.pop()
                if components[node] < 0:
                    components[node] = root
                    stack += predecessors[node]
        return components

    def _shortest_cycle_through(self, start: int, components: list[int], limit: int) -> tuple[list[int], int]:
        """Find the cycle through ``start`` with the fewest operations, if it has fewer than ``limit``.

        This is a 0-1 breadth-first search: a step to an operation costs 1, and a step to a helper costs 0.
        Returns the nodes of the cycle from ``start`` on (or none), and the number of nodes reached.
        """
        predecessor_of: dict[int, int] = {}
        best_distance = {start: 0}
        queue = deque([(0, start)])
        operation_count = len(self.operations)
        while queue:
            distance, node = queue.popleft()
            if node == start and node in predecessor_of:
                break  # the search has returned to the start
            if distance + 1 >= limit:
                break
            if distance > best_distance[node]:
                continue
            for target in self._successors[node]:
                if components[target] != components[start]:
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
            return [], len(best_distance)
        # Walk the cycle backwards, and then reverse it.
        cycle, node = [start], predecessor_of[start]
        while node != start:
            cycle.append(node)
            node = predecessor_of[node]
        return [cycle[0], *reversed(cycle[1:])], len(best_distance)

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
