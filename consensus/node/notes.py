"""Notes the commits of each applied slot, and makes blocks of them.

Only the cluster that decides a transaction notes it, with the legs of all clusters. A participant knows
neither the payer, nor a convoy's members, nor a bulk's transfers.
"""

from collections import defaultdict
from collections.abc import Callable
from itertools import count
from struct import Struct
from typing import Final

import numpy as np

from consensus.core.bank.convoy import members_of
from consensus.core.bank.twophase_state import Prepared
from consensus.history.blocks import Block, BulkCommit, Column, Singles
from consensus.history.holdings import Span, without
from consensus.history.times import Stamp
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.messages.packed import Flat, Pairs
from consensus.protocol.messages.packed_arrays import pack, unpack
from consensus.protocol.types import SessionId, Slot, TxId

BLOCK_ROWS = 2_048
"""The size of a block of history, in rows of about one transaction each.

A block holds whole slots, so it ends with the slot that takes it beyond this size.
"""
_ROW: Final = Struct("<qQ11q")
"""The packed form in which a committed transaction waits in memory to enter a block of the history.

Its fields are the session's index, the transaction's number, the slot, the time, the count of legs, two legs,
and the version and balance after each. Further legs follow in rows with the count 0. Python tuples would cost
several times as much.
"""
_pack_row: Final = _ROW.pack
_BULK_TRANSFERS_PER_ROW: Final = 4


class Notes:
    """Collects the commits that the state machine reports to it (see ``core/bank/witness.py``).

    Args:
        prepared_bulks: the transfers of the prepared bulks. The replicated state has only their sums.
        on_full: called when the current block has to end. It must call :meth:`take`.
        on_unknown_bulk: called when a bulk commits whose prepare entry this node has never applied. Returns
            whether to record the slot without that bulk's transfers.
    """

    def __init__(
        self,
        prepared_bulks: dict[TxId, PackedBulk],
        on_full: Callable[[], None],
        on_unknown_bulk: Callable[[Prepared, Slot], bool],
    ) -> None:
        self.prepared_bulks = prepared_bulks
        self.stamps: list[Stamp] = []
        """The (slot, time) pairs at the boundaries of the history's blocks.

        They are kept so that, if a block is lost later, the gap in the history can be dated.
        """
        self.last_commit: Slot = 0
        """The last slot that has a commit, or that this node has skipped."""
        self._excluded: list[Span] = []
        """The slots that the blocks leave out, because they commit a bulk whose transfers are unknown."""
        self._on_full, self._on_unknown_bulk = on_full, on_unknown_bulk
        self._slot: Slot = 0
        self._time_ms = 0
        self._begin_block()

    def _begin_block(self) -> None:
        self._first = self._slot + 1
        self._session_indexes: dict[SessionId, int] = defaultdict(count().__next__)
        self._rows = bytearray()
        self._bulks: list[BulkCommit] = []
        self._room_bytes = BLOCK_ROWS * _ROW.size

    def on_slot(self, slot: Slot, stamp_us: int) -> None:
        if has_skipped := slot != self._slot + 1:
            self.last_commit = slot - 1
        if has_skipped or len(self._rows) >= self._room_bytes:
            self._on_full()
            self._first = slot
        self._slot, self._time_ms = slot, stamp_us // 1_000
        if slot == self._first:
            self.stamps.append((slot - 1, self._time_ms))

    def on_single(self, session: SessionId, number: int, legs: tuple[int, ...], values: Flat) -> None:
        index, self.last_commit = self._session_indexes[session], self._slot
        if len(legs) == 4:
            (a, b, c, d), (e, f, g, h) = legs, values
            self._rows += _pack_row(index, number, self._slot, self._time_ms, 2, a, b, c, d, e, f, g, h)
            return
        size, legs, values = len(legs) // 2, (*legs, 0, 0), (*values, 0, 0)
        for i in range(0, 2 * size, 4):
            head = (index, number, self._slot, self._time_ms, 0 if i else size)
            self._rows += _pack_row(*head, *legs[i : i + 4], *values[i : i + 4])

    def on_bulk(self, tx: TxId, bulk: PackedBulk, statuses: bytes, values: Flat) -> None:
        if not values:
            return
        self.last_commit = self._slot
        columns = (bulk.packed_accounts, bulk.pairs, bulk.packed_amounts)
        if statuses != bytes(len(statuses)):
            columns = _committed_columns(bulk, statuses)
        values = values if isinstance(values, Pairs) else Pairs.of(values)
        self._bulks.append(
            BulkCommit(self._slot, self._time_ms, *tx, *columns, values.firsts, values.seconds)
        )
        self._room_bytes -= _ROW.size * (2 + len(statuses) // _BULK_TRANSFERS_PER_ROW)

    def on_bulk_prepared(self, tx: TxId, bulk: PackedBulk) -> None:
        self.prepared_bulks[tx] = bulk

    def on_decided(self, prepared: Prepared, values: Flat) -> None:
        legs = prepared.all_legs
        if prepared.members:
            for member, start, item in members_of(prepared):
                self.on_single(
                    member.session, member.number, item.legs, values[start : start + len(item.legs)]
                )
        elif not prepared.statuses:
            self.on_single(prepared.session, prepared.number, legs, values)
        elif (bulk := self.prepared_bulks.pop(prepared.tx, None)) is not None:
            self.on_bulk(prepared.tx, bulk, prepared.statuses, values)
        elif not self._on_unknown_bulk(prepared, self._slot):
            self._excluded.append(Span(self._slot, self._slot))
            self.stamps += [(self._slot - 1, self._time_ms), self.latest_stamp]

    @property
    def latest_stamp(self) -> Stamp:
        return self._slot, self._time_ms

    @property
    def spans(self) -> list[Span]:
        return without(Span(self._first, self._slot), self._excluded)

    def blocks(self) -> list[Block]:
        if not (spans := self.spans):
            return []
        singles = _singles(list(self._session_indexes), bytes(self._rows))
        whole = Block(Span(self._first, self._slot), singles, list(self._bulks))
        return [whole.within(span) for span in spans]

    def take(self) -> list[Block]:
        """Return the blocks of history collected so far, and start a new block.

        Call this only between slots.
        """
        try:
            return self.blocks()
        finally:
            if self._slot >= self._first:
                self.stamps.append(self.latest_stamp)
            self._begin_block()
            self._excluded = [span for span in self._excluded if span.last > self._slot]


def _committed_columns(bulk: PackedBulk, statuses: bytes) -> tuple[bytes, bytes, bytes]:
    """The bulk's accounts, pairs and amounts without its failed transfers."""
    is_committed = np.frombuffer(statuses, np.uint8) == 0
    pairs = np.frombuffer(bulk.pairs, "<u4")[is_committed].view("<u2")
    is_changed = np.zeros(len(bulk.homes), np.bool_)
    is_changed[pairs] = True
    new_indexes = (is_changed.cumsum() - 1).astype("<u2")
    accounts, amounts = unpack(bulk.packed_accounts)[is_changed], unpack(bulk.packed_amounts)[is_committed]
    return pack(accounts), new_indexes[pairs].tobytes(), pack(amounts)


def _singles(sessions: list[SessionId], rows: bytes) -> Singles:
    if not rows:
        return _NO_SINGLES
    fields = np.frombuffer(rows, "<i8").reshape(-1, _ROW.size // 8).T
    of_commits = fields[:5].copy()
    # Account, delta, version and balance of a row's first leg. Those of the second are two fields further.
    of_legs = [np.stack((fields[i], fields[i + 2]), axis=1).ravel() for i in (5, 6, 9, 10)]
    sizes, accounts = of_commits[-1], of_legs[0]
    if (sizes != 2).any():
        of_commits, of_legs = of_commits[:, sizes > 0], [column[accounts != 0] for column in of_legs]
    return Singles(sessions, *map(Column.of, (*of_commits, *of_legs)))


_NO_SINGLES: Final = Singles([], *[Column(0, pack(np.zeros(0, np.int64)))] * 9)
