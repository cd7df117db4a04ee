"""Remembers the messages of a run, and delivers duplicates when they are most likely to expose a bug.

That is just after the receiver has changed its role, or has deleted its record of the transaction or
migration that a message is about. To notice deletions, this module watches the tables of the bank's state. It
knows no rule of any protocol.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from typing import Any, Final, NamedTuple

from msgspec import Struct
from msgspec.structs import astuple

from consensus.core.bank.state import BankState
from consensus.protocol.types import ClusterId, NodeId
from consensus.simulation.seeded_random import SeededRandom

RECENT: Final = 6
"""A message to duplicate is usually picked from this many of the latest messages of its kind."""
GAPS_US: Final = (0, 300, 5_000)
"""The possible upper limits for the random pause between two old messages that are delivered again."""
LOST_SHARE: Final = 0.6
"""The chance that a lost message is delivered after all, late.

That happens when its receiver deletes the record of the transaction or migration that the message is about.
"""
SHAPE_SHARES: Final = (0.0, 0.1, 0.4)
"""The possible chances that old messages of one kind are delivered again when a node changes its role.

One of these values is picked at each change.
"""
type Push = Callable[[int, Callable[[Any], None], Any], None]


class Copy(NamedTuple):
    """A sent message that can be delivered again, by calling ``deliver(argument)``."""

    deliver: Callable[[Any], None]
    argument: Any
    was_lost: bool = False


def shape_of(thing: Struct) -> Hashable:
    """Classify a message or record by its type, and by which of its fields are nonzero or nonempty.

    For example, a yes vote and a no vote get different results.
    """
    rows = getattr(thing, "rows", None)
    if rows and isinstance(rows[0], Struct):
        return type(thing), *map(bool, astuple(rows[0])[2:])  # without the transaction's id
    return type(thing), *map(bool, astuple(thing))


def keys_in(message: Any) -> list[Hashable]:
    """The transactions, or else the batch of accounts, that a message is about."""
    numbers = [*getattr(message, "numbers", ()), *(getattr(message, "number", None),)]
    if hasattr(message, "session"):
        numbers += [item.number for item in getattr(message, "items", ())]
        return [(message.session, number) for number in numbers if number is not None]
    if hasattr(message, "source"):
        return [(message.source, number) for number in numbers if number is not None]
    return [(row.session, row.number) for row in getattr(message, "rows", ()) if hasattr(row, "session")]


def _memory_of(state: BankState, cluster: ClusterId) -> list[dict[Hashable, None]]:
    """The ids of the transactions and migrations that each table of ``state`` holds.

    They are returned as dictionary keys, because the order of a set could differ between processes.
    """
    cross, moves = state.cross, state.moves
    tables: list[Iterable[Hashable]] = [
        cross.prepared,
        cross.unfinished,
        cross.finished,
        moves.incoming,
        [(cluster, number) for number in moves.batches],
        [(session.id, number) for session in state.sessions.values() for number in session.outcomes],
    ]
    return [dict.fromkeys(table) for table in tables]


class OldMessages:
    """Stores the messages that were sent in a run, and delivers some of them again.

    ``share`` is the chance that a delivered message is repeated when its receiver deletes the record of the
    transaction or migration that the message is about.
    """

    def __init__(self, rng: SeededRandom, push: Push, share: float) -> None:
        self.repeated = 0
        self._rng, self._push, self._share = rng, push, share
        self._by_key: defaultdict[tuple[ClusterId, Hashable], dict[Hashable, Copy]] = defaultdict(dict)
        self._by_node: defaultdict[NodeId, dict[Hashable, list[Copy]]] = defaultdict(dict)
        self._memories: dict[ClusterId, tuple[int, list[dict[Hashable, None]]]] = {}

    def note(self, source: NodeId, target: NodeId, cluster: ClusterId, message: Any, copy: Copy) -> None:
        """Store a message to a node of ``cluster``, so that it can be delivered again later.

        The message is filed under its sender, its receiver, and each transaction or migration that it is
        about. Under a transaction or migration, only the first message of each kind on each link is kept.
        """
        shape = shape_of(message)
        for node in (source, target):
            self._by_node[node].setdefault((shape, node == target, copy.was_lost), []).append(copy)
        for key in keys_in(message):
            self._by_key[cluster, key].setdefault((shape, source, target), copy)

    def on_applied(self, now_us: int, cluster: ClusterId, state: BankState) -> None:
        """Repeat some old messages about each transaction or migration that has just left ``state``.

        Call this when a leader has applied a slot. The messages keep their original order.
        """
        slot, before = self._memories.get(cluster, (0, []))
        if state.slot <= slot:
            return
        memory = _memory_of(state, cluster)
        self._memories[cluster] = state.slot, memory
        for old_table, table in zip(before, memory, strict=False):
            for key in old_table:
                if key not in table:
                    self._repeat(now_us, self._by_key[cluster, key].values())

    def on_change(self, now_us: int, node: NodeId) -> None:
        """Repeat some old messages from and to ``node``, for example because its role has just changed.

        Each kind of message (see :func:`shape_of`) has the same chance, so that rare kinds are repeated too.
        """
        rng = self._rng
        share = rng.pick(SHAPE_SHARES)
        for copies in self._by_node[node].values():
            for _ in range(3 if copies[0].was_lost else 1):
                if rng.chance(share):
                    self._send_again(now_us, rng.pick(copies[-RECENT:] if rng.chance(0.7) else copies))

    def _repeat(self, at_us: int, copies: Iterable[Copy]) -> None:
        for copy in copies:
            if self._rng.chance(LOST_SHARE if copy.was_lost else self._share):
                at_us = self._send_again(at_us, copy)

    def _send_again(self, after_us: int, copy: Copy) -> int:
        at_us = after_us + self._rng.between(0, self._rng.pick(GAPS_US))
        self.repeated += 1
        self._push(at_us, copy.deliver, copy.argument)
        return at_us
