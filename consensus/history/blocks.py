"""A *block*: all commits that one cluster decided in some consecutive slots, as packed columns."""

import heapq
from collections.abc import Iterator
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec
import numpy as np
from crc32c import crc32c
from numpy.typing import NDArray

from consensus.history.holdings import Holdings, Span
from consensus.protocol.messages.packed_arrays import Integers, highest, lowest, pack, unpack
from consensus.protocol.types import AccountId, SessionId, Slot

NO_PARTNER: Final = 0
_CHECKSUM_BYTES: Final = 4


class Damaged(ValueError):
    """Stored or received bytes are not what was written."""


class Change(msgspec.Struct, array_like=True, gc=False):
    """What one commit did to one account.

    ``lines`` has a (partner account, amount) pair for each line of the account's statement. Only a bulk has
    several lines.
    """

    version: int
    balance: int
    time_ms: int
    session: SessionId
    number: int
    lines: list[tuple[AccountId, int]]
    legs: int | None = None
    """How many legs the transaction has, or 2 for the transfers of a bulk.

    It is None in an answer from a node of release 0.7.
    """

    @property
    def balance_before(self) -> int:
        return self.balance - sum(amount for _, amount in self.lines)


class Transfer(msgspec.Struct, frozen=True, gc=False):
    slot: Slot
    time_ms: int
    sender: AccountId
    receiver: AccountId
    amount: int
    id: str


class Commit(msgspec.Struct, frozen=True, gc=False):
    """A transaction that has moved money, or the committed transfer number ``row`` of a bulk."""

    slot: Slot
    time_ms: int
    id: str
    row: int
    legs: list[tuple[AccountId, int]]


def _view(packed: bytes) -> NDArray[np.signedinteger]:
    return np.frombuffer(packed, f"<i{packed[-1]}", (len(packed) - 1) // packed[-1])


class Column(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A column of integers, packed as differences from ``base`` so that close values take few bytes."""

    base: int
    packed: bytes

    @classmethod
    def of(cls, values: Integers) -> Column:
        base = (lowest(values) + highest(values) + 1) // 2 if len(values) else 0
        return cls(base, pack(values - base))

    @property
    def values(self) -> Integers:
        return unpack(self.packed) + self.base

    def find(self, value: int) -> list[int]:
        indexes: list[int] = (_view(self.packed) == value - self.base).nonzero()[0].tolist()
        return indexes

    def __getitem__(self, index: int) -> int:
        width = self.packed[-1]
        distance = self.packed[index * width : (index + 1) * width]
        return self.base + int.from_bytes(distance, "little", signed=True)


class Singles(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A block's transactions other than bulks, in the order of the log.

    The columns from ``session_indexes`` to ``sizes`` have an element for each transaction; ``sizes`` is its
    number of legs. The later columns have an element for each leg, including the version and the balance
    after that leg.
    """

    sessions: list[SessionId]
    session_indexes: Column
    numbers: Column
    slots: Column
    times_ms: Column
    sizes: Column
    accounts: Column
    deltas: Column
    versions: Column
    balances: Column

    def within(self, span: Span) -> Singles:
        slots = self.slots.values
        is_kept = (slots >= span.first) & (slots <= span.last)
        masks = [is_kept] * 5 + [is_kept.repeat(self.sizes.values)] * 4
        _, *columns = msgspec.structs.astuple(self)
        return Singles(self.sessions, *(Column.of(c.values[m]) for c, m in zip(columns, masks, strict=True)))

    def changes(self, account: AccountId, high: int) -> Iterator[Change]:
        if not (legs := self.accounts.find(account)) or self.versions[legs[0]] > high:
            return  # an account's versions rise along the log
        ends = self.sizes.values.cumsum()
        for leg in reversed(legs):
            if (version := self.versions[leg]) > high or not (delta := self.deltas[leg]):
                continue  # a leg of 0 makes no version
            row = int(ends.searchsorted(leg, "right"))
            all_legs = range(ends.item(row) - self.sizes[row], ends.item(row))
            partners = [self.accounts[other] for other in all_legs if self.deltas[other] * delta < 0]
            line = (partners[0] if len(partners) == 1 else NO_PARTNER, delta)
            session, number = self.sessions[self.session_indexes[row]], self.numbers[row]
            balance, time_ms = self.balances[leg], self.times_ms[row]
            yield Change(version, balance, time_ms, session, number, [line], len(all_legs))

    def _rows(self) -> Iterator[tuple[Slot, int, str, list[tuple[AccountId, int]]]]:
        """The slot, time, id and legs of each transaction."""
        sessions = [session.hex() for session in self.sessions]
        columns = (self.slots, self.times_ms, self.session_indexes, self.numbers, self.sizes)
        legs = zip(self.accounts.values.tolist(), self.deltas.values.tolist(), strict=True)
        for slot, time_ms, index, number, size in zip(*(c.values.tolist() for c in columns), strict=True):
            yield slot, time_ms, f"{sessions[index]}-{number}", [next(legs) for _ in range(size)]

    def commits(self) -> Iterator[Commit]:
        for slot, time_ms, id, legs in self._rows():
            if any(delta < 0 for _, delta in legs):
                yield Commit(slot, time_ms, id, 0, legs)

    def transfers(self) -> Iterator[Transfer]:
        """The transactions as transfers. One of more than two legs is split by pairing its legs in order."""
        for slot, time_ms, id, legs in self._rows():
            credited, receiver, due = (leg for leg in legs if leg[1] > 0), 0, 0
            for sender, delta in legs:
                debit = -delta
                while debit > 0:
                    receiver, due = (receiver, due) if due else next(credited)
                    amount = min(debit, due)
                    yield Transfer(slot, time_ms, sender, receiver, amount, id)
                    debit, due = debit - amount, due - amount

    def last_transfer(self) -> Transfer | None:
        slot = int(self.slots.values.repeat(self.sizes.values)[self.deltas.values < 0].max(initial=0))
        return list(self.within(Span(slot, slot)).transfers())[-1] if slot else None


class BulkCommit(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The committed transfers of one bulk in the history, as packed columns.

    ``pairs`` and ``amounts`` describe the transfers. ``versions`` and ``balances`` are those of the
    ``accounts`` after the commit.
    """

    slot: Slot
    time_ms: int
    session: SessionId
    number: int
    accounts: bytes
    pairs: bytes
    amounts: bytes
    versions: bytes
    balances: bytes

    def changes(self, account: AccountId, high: int) -> Iterator[Change]:
        accounts = _view(self.accounts)
        for index in (accounts == account).nonzero()[0].tolist():
            if (version := _view(self.versions).item(index)) <= high:
                pairs = np.frombuffer(self.pairs, "<u2")
                (places,) = (pairs == index).nonzero()  # even for a sender, odd for a receiver
                amounts = _view(self.amounts)[places // 2] * (places % 2 * 2 - 1)
                lines = list(zip(accounts[pairs[places ^ 1]].tolist(), amounts.tolist(), strict=True))
                balance = _view(self.balances).item(index)
                yield Change(version, balance, self.time_ms, self.session, self.number, lines[::-1], legs=2)

    def commits(self) -> Iterator[Commit]:
        for row, each in enumerate(self.transfers()):
            legs = [(each.sender, -each.amount), (each.receiver, each.amount)]
            yield Commit(self.slot, self.time_ms, each.id, row, legs)

    def transfers(self, first: int = 0) -> Iterator[Transfer]:
        parties = _view(self.accounts)[np.frombuffer(self.pairs, "<u2")]
        columns = (parties[::2], parties[1::2], _view(self.amounts))
        id = f"{self.session.hex()}-{self.number}"
        for sender, receiver, amount in zip(*(column[first:].tolist() for column in columns), strict=True):
            yield Transfer(self.slot, self.time_ms, sender, receiver, amount, id)


class Block(msgspec.Struct, array_like=True, frozen=True, gc=False):
    span: Span
    singles: Singles
    bulks: list[BulkCommit]

    @classmethod
    def empty(cls, span: Span) -> Block:
        return cls(span, Singles([], *[Column.of(np.zeros(0, np.int64))] * 9), [])

    def within(self, span: Span) -> Block:
        """The part of this block whose slots are in ``span``."""
        span = Span(max(span.first, self.span.first), min(span.last, self.span.last))
        if span == self.span:
            return self
        return Block(span, self.singles.within(span), [bulk for bulk in self.bulks if span.has(bulk.slot)])

    def changes(self, account: AccountId, high: int) -> Iterator[Change]:
        """The account's changes up to version ``high``, newest first."""
        of_bulks = (change for bulk in reversed(self.bulks) for change in bulk.changes(account, high))
        of_singles = self.singles.changes(account, high)
        return heapq.merge(of_singles, of_bulks, key=attrgetter("version"), reverse=True)

    def transfers(self) -> Iterator[Transfer]:
        """The block's transfers in the order of their slots. Within a slot, those of bulks come last."""
        of_bulks = (transfer for bulk in self.bulks for transfer in bulk.transfers())
        return heapq.merge(self.singles.transfers(), of_bulks, key=attrgetter("slot"))

    def commits(self) -> Iterator[Commit]:
        """The block's commits, in the same order as its :meth:`transfers`."""
        of_bulks = (commit for bulk in self.bulks for commit in bulk.commits())
        return heapq.merge(self.singles.commits(), of_bulks, key=attrgetter("slot"))

    def last_transfer(self) -> Transfer | None:
        of_bulks = (transfer for bulk in reversed(self.bulks) for transfer in bulk.transfers(first=-1))
        candidates = filter(None, (next(of_bulks, None), self.singles.last_transfer()))
        return max(candidates, key=attrgetter("slot"), default=None)

    def outer_times_ms(self) -> tuple[int, int] | None:
        """The times of the block's earliest and latest commit; None if it has no commits."""
        times_ms = [*self.singles.times_ms.values.tolist(), *(bulk.time_ms for bulk in self.bulks)]
        return (min(times_ms), max(times_ms)) if times_ms else None

    def versions(self) -> tuple[Integers, Integers]:
        """The account of each leg, and its version."""
        accounts = [self.singles.accounts.values, *(_view(bulk.accounts) for bulk in self.bulks)]
        versions = [self.singles.versions.values, *(_view(bulk.versions) for bulk in self.bulks)]
        return np.concatenate(accounts), np.concatenate(versions)


class Sealed(NamedTuple):
    """A block in its encoded form with a checksum, as it is kept in memory, stored in files, and sent."""

    span: Span
    data: bytes

    @classmethod
    def of(cls, block: Block) -> Sealed:
        return cls(block.span, seal(block))

    def open(self) -> Block:
        return _block_decoder.decode(checked(self.data))


class Chunk(msgspec.Struct, frozen=True):
    """The reply to ``history_block``: a piece of a sealed block of ``size`` bytes."""

    span: Span
    size: int
    data: bytes


class Found(msgspec.Struct, frozen=True):
    """The reply to ``history_changes``. ``holdings`` says which slots were searched."""

    changes: list[Change]
    holdings: Holdings


_block_decoder: Final = msgspec.msgpack.Decoder(Block)


def seal(value: msgspec.Struct) -> bytes:
    data = msgspec.msgpack.encode(value)
    return crc32c(data).to_bytes(_CHECKSUM_BYTES) + data


def checked(sealed: bytes) -> memoryview:
    """Verify the checksum of an encoded block, and return its MessagePack data. Raises :class:`Damaged`."""
    data = memoryview(sealed)[_CHECKSUM_BYTES:]
    if not data or crc32c(data).to_bytes(_CHECKSUM_BYTES) != sealed[:_CHECKSUM_BYTES]:
        raise Damaged("wrong checksum")
    return data
