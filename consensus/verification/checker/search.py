"""Searches for an order of operations that explains their answers and respects real time.

The algorithm follows Wing and Gong (Testing and Verifying Concurrent Objects, 1993) and Lowe (Testing for
Linearizability, 2017). An operation without an answer may take effect at any time after its invocation, or
never. The search is exponential in the number of concurrent operations.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Protocol, TypeVar


class Timed(Protocol):
    """An operation from its invocation to its answer, on one monotonic clock."""

    @property
    def begin_ns(self) -> int: ...

    @property
    def end_ns(self) -> int: ...


Item = TypeVar("Item", bound=Timed)
State = TypeVar("State")


def order_exists(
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
        needed: whether an operation is known to have taken effect; the others may be left out.
        begin: the state before all of them.
        apply: the state after an operation, or None when its answer contradicts the state before it.
        memory: returns a state's memoization key. Two orders of the same operations count as equivalent if
            their states have the same key.
        states_max: the search gives up after this many states and returns None.
    """
    operations = sorted(operations, key=lambda item: item.begin_ns)
    # `required` and `done` are bit sets: bit i stands for operations[i].
    required = sum(1 << index for index, operation in enumerate(operations) if needed(operation))
    visited: set[tuple[int, Hashable]] = set()
    stack = [(0, begin)]
    while stack:
        done, state = stack.pop()
        if (done & required) == required:
            return True
        key = done, memory(state)
        if key in visited:
            continue
        if states_max is not None and len(visited) >= states_max:
            return None
        visited.add(key)
        # The operation that ends first is tried first: it is pushed last.
        for index in sorted(_next_candidates(operations, done), key=lambda i: -operations[i].end_ns):
            after = apply(operations[index], state)
            if after is not None:
                stack.append((done | (1 << index), after))
    return False


def _next_candidates(operations: Sequence[Timed], done: int) -> list[int]:
    """The operations that may come next, because no remaining operation ended before they began.

    ``done`` is a bit set of the operations that are already ordered.
    """
    candidates: list[int] = []
    lowest_unset_bit = ~done & (done + 1)
    index = lowest_unset_bit.bit_length() - 1  # the first remaining operation
    earliest_end: int | None = None
    while index < len(operations) and (earliest_end is None or operations[index].begin_ns <= earliest_end):
        if not (done >> index) & 1:
            candidates.append(index)
            end = operations[index].end_ns
            earliest_end = end if earliest_end is None else min(earliest_end, end)
        index += 1
    return candidates
