"""The leader's queue of entries to propose, and the batches made from it.

A batch is filled in this order: two-phase-commit decisions (they release locks), single-cluster transactions,
two-phase-commit prepares, and all other entries (*control* entries). Part of each batch is reserved for the
last two kinds. A queued prepare has already claimed its locks, so it must not be starved by a stream of
transactions.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from consensus.protocol import codec
from consensus.protocol.messages.entries import (
    Audit,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
    Entry,
    Finish,
    Item,
    MoveInstall,
    MovePrepare,
    PartDecide,
    PartPrepare,
    Resolve,
    Transact,
)
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxRow
from consensus.protocol.topology import Limits
from consensus.protocol.types import ClusterId, SessionId, Slot

CONTROL_MAX: Final = 4_096
"""Maximum number of queued control entries (entries other than transactions and decisions)."""

ROW_BYTES: Final = 32
INTEGER_BYTES: Final = 9
"""Upper bounds of the encoded size of a row, and of each of its integers."""
RESERVE_DIVISOR: Final = 4
"""1/RESERVE_DIVISOR of a batch is reserved for prepares and control entries, if any are waiting."""


def resolve_numbers_max(batch_bytes: int) -> int:
    """The maximum number of transactions in a Resolve entry. A longer one would not fit into any batch."""
    return max(1, ((batch_bytes - ROW_BYTES) // INTEGER_BYTES - 3) // 3)


class Group:
    """Consecutive transactions of one session in the queue."""

    __slots__ = ("arrived_us", "items", "session", "settled_below")

    def __init__(self, session: SessionId, settled_below: int, items: list[Item], arrived_us: int) -> None:
        self.session = session
        self.settled_below = settled_below
        self.items = items
        self.arrived_us = arrived_us


class Room:
    """The remaining capacity of a batch, in rows and bytes."""

    __slots__ = ("bytes", "rows")

    def __init__(self, limits: Limits) -> None:
        self.rows = limits.batch_transactions
        self.bytes = limits.batch_bytes

    def take(self, numbers: int) -> bool:
        """Use up room for a row with ``numbers`` integers; False if it does not fit."""
        size = ROW_BYTES + INTEGER_BYTES * numbers
        if self.rows <= 0 or self.bytes < size:
            return False
        self.rows -= 1
        self.bytes -= size
        return True

    def set_aside(self, integers: int, limits: Limits) -> Room:
        """Reserve a share of the batch that fits a row with ``integers`` integers, and return it."""
        reserved = Room(limits)
        reserved.rows = min(self.rows // 2, max(1, limits.batch_transactions // RESERVE_DIVISOR))
        reserved.bytes = min(
            self.bytes, max(ROW_BYTES + INTEGER_BYTES * integers, limits.batch_bytes // RESERVE_DIVISOR)
        )
        self.rows -= reserved.rows
        self.bytes -= reserved.bytes
        return reserved


class ProposalQueue:
    """The entries that the leader has queued, by kind."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.queued = 0
        """Number of queued rows: transactions, prepares, decisions."""
        self.oldest_us = 0
        self._groups: deque[Group] = deque()
        self._cross: deque[tuple[SessionId, int, CrossItem]] = deque()
        self._parts: deque[tuple[ClusterId, PrepareRow]] = deque()
        self._decides: deque[DecideRow] = deque()
        self._part_decides: deque[tuple[ClusterId, DecisionRow]] = deque()
        self._finishes: deque[TxRow] = deque()
        self._control: dict[bytes, Entry] = {}
        """Control entries in arrival order. They are keyed by their encoding, so that duplicates collapse."""
        self._finished_below: dict[ClusterId, Slot] = {}
        self._audit = 0

    # --- adding --------------------------------------------------------------------

    def _count(self, rows: int, now_us: int) -> None:
        if not self.queued:
            self.oldest_us = now_us
        self.queued += rows

    def add_transactions(self, group: Group) -> None:
        self._count(len(group.items), group.arrived_us)
        last = self._groups[-1] if self._groups else None
        if last is not None and last.session == group.session:
            last.items.extend(group.items)
            last.settled_below = max(last.settled_below, group.settled_below)
        else:
            self._groups.append(group)

    def add_cross(self, session: SessionId, settled_below: int, item: CrossItem, now_us: int) -> None:
        self._count(1, now_us)
        self._cross.append((session, settled_below, item))

    def add_part(self, coordinator: ClusterId, row: PrepareRow, now_us: int) -> None:
        self._count(1, now_us)
        self._parts.append((coordinator, row))

    def add_decide(self, row: DecideRow, now_us: int) -> None:
        self._count(1, now_us)
        self._decides.append(row)

    def add_part_decide(self, coordinator: ClusterId, row: DecisionRow, now_us: int) -> None:
        self._count(1, now_us)
        self._part_decides.append((coordinator, row))

    def add_finish(self, row: TxRow) -> None:
        """Queue a fully acknowledged transaction. It joins the next batch, but never triggers one."""
        self._finishes.append(row)

    def add_control(self, entry: Entry) -> bool:
        """Queue a control entry, unless an equal one is queued. Returns False if the queue is full.

        Senders repeat unanswered requests. If each repetition added an entry, a log that is behind would
        never catch up.
        """
        key = codec.encode(entry)
        if key not in self._control:
            if len(self._control) >= CONTROL_MAX:
                return False
            self._control[key] = entry
        return True

    def has_control(self, entry: Entry) -> bool:
        """Whether an equal entry is queued."""
        return codec.encode(entry) in self._control

    def note_finished_below(self, coordinator: ClusterId, finished_below: Slot) -> None:
        """Remember a coordinator's ``finished_below``, to be copied into later entries for it."""
        if finished_below > self._finished_below.get(coordinator, 0):
            self._finished_below[coordinator] = finished_below

    def request_audit(self, number: int) -> None:
        """Log audit cut ``number`` before all queued entries."""
        self._audit = max(self._audit, number)

    # --- taking --------------------------------------------------------------------

    @property
    def pending(self) -> bool:
        """Whether an entry is queued that needs a slot. Finished transactions alone do not."""
        return bool(self.queued or self._control or self._audit)

    @property
    def finishes(self) -> int:
        return len(self._finishes)

    @property
    def control(self) -> int:
        return len(self._control)

    @property
    def full(self) -> bool:
        return self.queued >= self._limits.batch_transactions

    def next_batch(self, now_us: int) -> tuple[list[Entry], list[Group]]:
        """Remove and return the entries of the next slot, within the limits of a batch."""
        room = Room(self._limits)
        entries: list[Entry] = []
        if self._audit:
            entries.append(Audit(self._audit))
            self._audit = 0
        self._take_decisions(room, entries)
        reserved = (
            room.set_aside(self._largest_after_transactions(), self._limits)
            if self._cross or self._parts or self._control
            else None
        )
        groups = self._take_groups(room, entries)
        if reserved is not None:
            room.rows += reserved.rows
            room.bytes += reserved.bytes
        self._take_prepares(room, entries)
        batched_keys = []
        for key, entry in self._control.items():
            if not room.take(_integers(entry)):
                break
            batched_keys.append(key)
            entries.append(entry)
        for key in batched_keys:
            del self._control[key]
        finishes: list[TxRow] = []
        while self._finishes and room.take(3):
            finishes.append(self._finishes.popleft())
        if finishes:
            entries.append(Finish(finishes))
        self.oldest_us = now_us if self.queued else 0
        return entries, groups

    def _largest_after_transactions(self) -> int:
        """Size in integers of the largest entry that is next in line after the transactions."""
        sizes = [_integers(next(iter(self._control.values())))] if self._control else []
        if self._cross:
            sizes.append(_cross_integers(self._cross[0][2]))
        if self._parts:
            sizes.append(_part_integers(self._parts[0][1]))
        return max(sizes)

    def _take_decisions(self, room: Room, entries: list[Entry]) -> None:
        decides: list[DecideRow] = []
        while self._decides and room.take(4 + len(self._decides[0].legs) + len(self._decides[0].parts)):
            decides.append(self._decides.popleft())
        if decides:
            self.queued -= len(decides)
            entries.append(Decide(decides))
        rows: dict[ClusterId, list[DecisionRow]] = {}
        while self._part_decides and room.take(5):
            coordinator, row = self._part_decides.popleft()
            rows.setdefault(coordinator, []).append(row)
            self.queued -= 1
        for coordinator, decisions in rows.items():
            entries.append(PartDecide(coordinator, self._finished_below.get(coordinator, 0), decisions))

    def _take_groups(self, room: Room, entries: list[Entry]) -> list[Group]:
        groups: list[Group] = []
        while self._groups:
            group = self._groups[0]
            items = group.items
            count = 0
            while count < len(items) and room.take(1 + len(items[count].legs) + len(items[count].conditions)):
                count += 1
            if not count:
                break
            if count == len(items):
                self._groups.popleft()
            else:
                self._groups[0] = Group(group.session, group.settled_below, items[count:], group.arrived_us)
                group.items = items[:count]
            entries.append(Transact(group.session, group.settled_below, group.items))
            groups.append(group)
            self.queued -= count
        return groups

    def _take_prepares(self, room: Room, entries: list[Entry]) -> None:
        cross: dict[SessionId, tuple[int, list[CrossItem]]] = {}
        while self._cross and room.take(_cross_integers(self._cross[0][2])):
            session, settled_below, item = self._cross.popleft()
            below, items = cross.get(session, (0, []))
            items.append(item)
            cross[session] = (max(below, settled_below), items)
            self.queued -= 1
        for session, (settled_below, items) in cross.items():
            entries.append(CrossPrepare(session, settled_below, items))
        parts: dict[ClusterId, list[PrepareRow]] = {}
        while self._parts and room.take(_part_integers(self._parts[0][1])):
            coordinator, row = self._parts.popleft()
            parts.setdefault(coordinator, []).append(row)
            self.queued -= 1
        for coordinator, rows in parts.items():
            entries.append(PartPrepare(coordinator, self._finished_below.get(coordinator, 0), rows))

    def clear(self) -> list[tuple[SessionId, list[int]]]:
        """Empty the queue. Returns the client transactions in it, by session."""
        lost = [(group.session, [item.number for item in group.items]) for group in self._groups]
        lost.extend((session, [item.number]) for session, _, item in self._cross)
        for queue in (self._groups, self._cross, self._parts, self._decides, self._part_decides):
            queue.clear()
        self._finishes.clear()
        self._control.clear()
        self._finished_below.clear()
        self._audit = 0
        self.queued = 0
        self.oldest_us = 0
        return lost


def _integers(entry: Entry) -> int:
    """Upper bound of a control entry's size, in integers."""
    if isinstance(entry, Resolve):
        return 3 + 3 * len(entry.numbers)
    if isinstance(entry, MovePrepare):
        return 6 + len(entry.accounts)
    if isinstance(entry, MoveInstall):
        return 4 + 5 * len(entry.accounts) + sum(6 + len(s.outcomes) // INTEGER_BYTES for s in entry.sessions)
    return 4


def _cross_integers(item: CrossItem) -> int:
    return 3 + 2 * len(item.legs) + len(item.conditions)


def _part_integers(row: PrepareRow) -> int:
    return 6 + len(row.legs) + len(row.conditions)
