"""Searches for an order of operations that explains their answers and respects real time.

Wing, Gong: Testing and Verifying Concurrent Objects, 1993; Lowe: Testing for Linearizability, 2017. An
operation without an answer may take effect at any time after its invocation, or never. The search is
exponential in the number of operations that run at the same time.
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


def explained(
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
        needed: whether an operation has taken effect; any other one may be left out.
        begin: the state before all of them.
        apply: the state after an operation, or None when its answer contradicts the state before it.
        memory: returns a key that distinguishes states reached by the same set of operations.
        states_max: the search gives up after this many states and returns None.
    """
    operations = sorted(operations, key=lambda one: one.begin_ns)
    required = sum(1 << at for at, operation in enumerate(operations) if needed(operation))
    visited: set[tuple[int, Hashable]] = set()
    stack = [(0, begin)]
    while stack:
        done, state = stack.pop()
        if done & required == required:
            return True
        known = done, memory(state)
        if known in visited:
            continue
        if states_max is not None and len(visited) >= states_max:
            return None
        visited.add(known)
        # The operation that ends first is tried first: it is pushed last.
        for at in sorted(_next(operations, done), key=lambda one: -operations[one].end_ns):
            after = apply(operations[at], state)
            if after is not None:
                stack.append((done | 1 << at, after))
    return False


def _next(operations: Sequence[Timed], done: int) -> list[int]:
    """The operations that may come next: no other remaining operation ended before they began."""
    found: list[int] = []
    at = (~done & done + 1).bit_length() - 1  # the first remaining operation
    first_end: int | None = None
    while at < len(operations) and (first_end is None or operations[at].begin_ns <= first_end):
        if not done >> at & 1:
            found.append(at)
            end = operations[at].end_ns
            first_end = end if first_end is None else min(first_end, end)
        at += 1
    return found
