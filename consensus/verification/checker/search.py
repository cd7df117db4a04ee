"""Searches for an order of operations that explains their answers and respects real time.

The algorithm follows Wing and Gong (Testing and Verifying Concurrent Objects, 1993) and Lowe (Testing for
Linearizability, 2017). An operation without an answer may take effect at any time after its invocation, or
never. The search is exponential in the number of concurrent operations.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Protocol


class Timed(Protocol):
    """An operation from its invocation to its answer, on one monotonic clock."""

    @property
    def begin_ns(self) -> int: ...

    @property
    def end_ns(self) -> int: ...


def order_exists[Item: Timed, State](
    operations: Sequence[Item],
    needed: Callable[[Item], bool],
    begin: State,
    apply: Callable[[Item, State], State | None],
    memory: Callable[[State], Hashable],
    states_max: int | None = None,
) -> bool | None:
    """Whether some order of the operations explains every answer and respects real time.

    Args:
        operations: in any order.
        needed: whether an operation must be part of the order. The others may be left out.
        begin: the state before the first operation.
        apply: the state after an operation, or None when its answer contradicts the state before it.
        memory: returns a state's memoization key. Two orders of the same operations count as equivalent if
            their states have the same key.
        states_max: the search gives up after this many states and returns None.
    """
    operations = sorted(operations, key=lambda item: item.begin_ns)
    # `required_bits` and `done_bits` are bit sets: bit i stands for operations[i].
    required_bits = sum(1 << index for index, operation in enumerate(operations) if needed(operation))
    visited: set[tuple[int, Hashable]] = set()
    stack = [(0, begin)]
    while stack:
        done_bits, state = stack.pop()
        if (done_bits & required_bits) == required_bits:
            return True
        key = done_bits, memory(state)
        if key in visited:
            continue
        if states_max is not None and len(visited) >= states_max:
            return None
        visited.add(key)
        # Push the operation with the earliest answer last, so that it is tried first.
        for index in sorted(_next_candidates(operations, done_bits), key=lambda i: -operations[i].end_ns):
            next_state = apply(operations[index], state)
            if next_state is not None:
                stack.append((done_bits | (1 << index), next_state))
    return False


def _next_candidates(operations: Sequence[Timed], done_bits: int) -> list[int]:
    """The operations that may come next, as indexes into ``operations``, which is sorted by ``begin_ns``.

    ``done_bits`` is a bit set of the operations that are already ordered. One of the others may come next if
    no remaining operation was answered before it began.
    """
    candidates: list[int] = []
    lowest_unset_bit = ~done_bits & (done_bits + 1)
    index = lowest_unset_bit.bit_length() - 1  # the first remaining operation
    earliest_end_ns: int | None = None
    while index < len(operations) and (
        earliest_end_ns is None or operations[index].begin_ns <= earliest_end_ns
    ):
        if not (done_bits >> index) & 1:
            candidates.append(index)
            end_ns = operations[index].end_ns
            earliest_end_ns = end_ns if earliest_end_ns is None else min(earliest_end_ns, end_ns)
        index += 1
    return candidates
