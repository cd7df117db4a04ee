"""Remembers what was sent in a run, and delivers it again when its receiver is least prepared for it.

That is just after the receiver has forgotten something or changed its role. This module knows the tables of
the bank's state and which of their keys a message names, but no rule of any protocol.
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
"""Most of the messages that are drawn are among so many latest ones of their shape."""
GAPS_US: Final = (0, 300, 5_000)
"""The longest time between two messages that come again together."""
LOST_SHARE: Final = 0.6
"""The chance that a message about a forgotten key comes again, if its first copy was lost."""
SHAPE_SHARES: Final = (0.0, 0.1, 0.4)
"""For each change of a role, one of these is the share of the shapes that come again."""
type Push = Callable[[int, Callable[[Any], None], Any], None]


class Copy(NamedTuple):
    """A sent message that can be delivered again, by calling ``deliver(argument)``."""

    deliver: Callable[[Any], None]
    argument: Any
    was_lost: bool = False


def shape_of(thing: Struct) -> Hashable:
    """The type of a message or record, and which fields are set. A vote for yes differs from one for no."""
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
    """The keys of each table. Unlike sets, dictionaries have the same order in every process."""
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
    """Stores the sent messages, and repeats some of them.

    ``share`` is the chance that a message which has arrived comes again once its receiver forgets its key.
    """

    def __init__(self, rng: SeededRandom, push: Push, share: float) -> None:
        self.repeated = 0
        self._rng, self._push, self._share = rng, push, share
        self._by_key: defaultdict[tuple[ClusterId, Hashable], dict[Hashable, Copy]] = defaultdict(dict)
        self._by_node: defaultdict[NodeId, dict[Hashable, list[Copy]]] = defaultdict(dict)
        self._memories: dict[ClusterId, tuple[int, list[dict[Hashable, None]]]] = {}

    def note(self, source: NodeId, target: NodeId, cluster: ClusterId, message: Any, copy: Copy) -> None:
        """Note a message to a member of ``cluster``. Of its retries, one is kept."""
        shape = shape_of(message)
        for node in (source, target):
            self._by_node[node].setdefault((shape, node == target, copy.was_lost), []).append(copy)
        for key in keys_in(message):
            self._by_key[cluster, key].setdefault((shape, source, target), copy)

    def on_applied(self, now_us: int, cluster: ClusterId, state: BankState) -> None:
        """Repeat, in their order, some of the messages about whatever a leader has just forgotten."""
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
        """Repeat messages from and to a node. Each shape has the same chance, however rare it is."""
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
