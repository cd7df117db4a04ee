"""The replicated state of migrations: outgoing and incoming batches, and new owners of moved accounts."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Final

import msgspec

from consensus.protocol.messages.migration import MovedAccount, Step
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import AccountId, ClusterId, Slot

MOVE_TABLES: Final = ("batches", "parts", "incoming", "moves_below", "forwards")
PARTS_KEPT: Final = 4_096
"""How many answers to parts are stored, so that a repeated request for a part gets the same answer.

This is enough because a plan runs only a few parts at a time, and requests are repeated promptly.
"""
NUMBER_BYTES: Final = 8
type Part = tuple[bytes, int]
"""A plan's id, and the number of a part of that plan."""
type BatchId = tuple[ClusterId, int]
"""The source cluster, and the number that it gave the batch."""


class Phase:
    """Phase of a batch at its source."""

    MIGRATING = 1
    FLIPPED = 2
    ROLLED_BACK = 3


class Leaving(msgspec.Struct, array_like=True, gc=False):
    """A batch at its source, stored until its destination has activated or dropped it.

    ``slot`` is the log slot in which the batch was started. ``money`` is the sum of the balances at the flip,
    or 0 before the flip. ``accounts`` is empty only in the last batch of a retiring cluster. If that last
    batch flips, its record is never deleted.
    """

    part: Part
    destination: ClusterId
    accounts: tuple[AccountId, ...]
    slot: Slot
    phase: int = Phase.MIGRATING
    money: int = 0


class Arriving(msgspec.Struct, array_like=True, gc=False):
    """A batch at its destination. ``accounts`` is empty unless ``step`` is ``Step.INSTALLED``."""

    step: int
    accounts: tuple[MovedAccount, ...] = ()


class PartAnswer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The source's answer to a request to run one part of a plan: the batch's number, accounts and phase.

    ``taken`` lists the accounts in the batch. It omits requested accounts that were locked, already migrating
    or not owned by the source. ``phase`` is 0 if no account was left.
    """

    number: int
    taken: tuple[AccountId, ...]
    phase: int = 0


class Forward(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The cluster that an account migrated to, and the account's epoch (count of owner changes) there."""

    cluster: ClusterId
    epoch: int


_shared_forward = lru_cache(maxsize=1_024)(Forward)
"""Makes a :class:`Forward`, but reuses an equal one from a cache, since many accounts have equal forwards."""


class MigrationState:
    def __init__(self) -> None:
        self.batches: dict[int, Leaving] = {}
        """Outgoing batches, by number."""
        self.parts: dict[Part, PartAnswer] = {}
        self.incoming: dict[BatchId, Arriving] = {}
        self.moves_below: dict[ClusterId, int] = {}
        """For each source cluster, the number below which all its batches for this cluster are finished."""
        self.forwards: dict[AccountId, Forward] = {}
        self.migrating: dict[AccountId, int] = {}
        """The batch number of each migrating account. Derived from ``batches``.

        Transactions on these accounts are refused.
        """
        self.next_number = 1
        """Number of the next outgoing batch.

        It is not stored. After a restart it is computed from ``parts``, which always includes the latest
        batch.
        """
        self.last_batch: Leaving | None = None
        """The batch with which this cluster is retiring or has retired; otherwise None.

        It is derived from ``batches``. A batch that was rolled back does not count.
        """
        self.touched: set[tuple[str, int | bytes]] = set()
        """(table, key) of the rows, other than forwards, that have changed since the last state hash."""
        self.hashed_forwards: dict[AccountId, Forward | None] = {}
        """For each forward that has changed since the last state hash, its value at that time.

        The hash keeps no digest for each forward, so it needs the old value to subtract it.
        """

    # --- at the source -----------------------------------------------------------------

    def start_batch(self, number: int, batch: Leaving) -> None:
        self.batches[number] = batch
        self.migrating.update(dict.fromkeys(batch.accounts, number))
        self.touched.add(("batches", number))
        self._find_last_batch()

    def _find_last_batch(self) -> None:
        empty_batches = (batch for batch in self.batches.values() if not batch.accounts)
        self.last_batch = next((batch for batch in empty_batches if batch.phase != Phase.ROLLED_BACK), None)

    def release(self, number: int, phase: int, money: int = 0) -> None:
        """End the migration of a batch: its accounts have left (``FLIPPED``) or stay (``ROLLED_BACK``)."""
        batch = self.batches[number]
        assert batch.phase == Phase.MIGRATING
        for account in batch.accounts:
            account_batch_number = self.migrating.pop(account)
            assert account_batch_number == number
        self.batches[number] = msgspec.structs.replace(batch, phase=phase, money=money)
        self.touched.add(("batches", number))
        self._find_last_batch()
        answer = self.parts.get(batch.part)
        if answer is not None:
            self.parts[batch.part] = msgspec.structs.replace(answer, phase=phase)
            self.touched.add(("parts", part_key(batch.part)))

    def finish(self, number: int) -> None:
        batch = self.batches.get(number)
        if batch is not None and batch.phase != Phase.MIGRATING and batch is not self.last_batch:
            del self.batches[number]
            self.touched.add(("batches", number))

    def store_answer(self, part: Part, answer: PartAnswer) -> None:
        assert answer.number == self.next_number
        self.next_number += 1
        self.parts[part] = answer
        self.touched.add(("parts", part_key(part)))
        if len(self.parts) > PARTS_KEPT:
            oldest_part = next(iter(self.parts))
            del self.parts[oldest_part]
            self.touched.add(("parts", part_key(oldest_part)))

    @property
    def finished_below(self) -> int:
        return min(self.batches, default=self.next_number)

    # --- at the destination ---------------------------------------------------------------

    def set_incoming(self, batch: BatchId, arriving: Arriving) -> None:
        self.incoming[batch] = arriving
        self.touched.add(("incoming", batch_key(batch)))

    def forget_batches_below(self, source: ClusterId, below: int) -> None:
        if below <= self.moves_below.get(source, 0):
            return
        self.moves_below[source] = below
        self.touched.add(("moves_below", source))
        finished_batches = [
            (batch_source, number)
            for batch_source, number in self.incoming
            if batch_source == source and number < below
        ]
        for batch_id in finished_batches:
            del self.incoming[batch_id]
            self.touched.add(("incoming", batch_key(batch_id)))

    def step(self, batch: BatchId) -> int:
        arriving = self.incoming.get(batch)
        return Step.UNKNOWN if arriving is None else arriving.step

    # --- new owners -------------------------------------------------------------------------

    def forward(self, account: AccountId, forward: Forward | None) -> None:
        """Store the new owner of an account. Pass None to delete the record when the account comes back."""
        if (former := self.forwards.get(account)) == forward:
            return
        self.hashed_forwards.setdefault(account, former)
        if forward is None:
            del self.forwards[account]
        else:
            self.forwards[account] = _shared_forward(forward.cluster, forward.epoch)

    # --- restoring ----------------------------------------------------------------------------

    def rebuild_derived(self) -> None:
        self.parts = dict(sorted(self.parts.items(), key=lambda item: item[1].number))
        self.next_number = 1 + max([answer.number for answer in self.parts.values()], default=0)
        self._find_last_batch()
        self.migrating = {
            account: number
            for number, batch in sorted(self.batches.items())
            if batch.phase == Phase.MIGRATING
            for account in batch.accounts
        }


# --- rows ---------------------------------------------------------------------------------------

_encoder = msgspec.msgpack.Encoder()
_ids_decoder = msgspec.msgpack.Decoder(tuple[AccountId, ...])
_moved_accounts_decoder = msgspec.msgpack.Decoder(tuple[MovedAccount, ...])


def part_key(part: Part) -> bytes:
    plan, number = part
    return plan + number.to_bytes(NUMBER_BYTES, "big")


def batch_key(batch: BatchId) -> bytes:
    source, number = batch
    return source.to_bytes(NUMBER_BYTES, "big") + number.to_bytes(NUMBER_BYTES, "big")


def _parse_part_key(key: bytes) -> Part:
    return key[:-NUMBER_BYTES], int.from_bytes(key[-NUMBER_BYTES:], "big")


def _parse_batch_key(key: bytes) -> BatchId:
    return int.from_bytes(key[:NUMBER_BYTES], "big"), int.from_bytes(key[NUMBER_BYTES:], "big")


def migration_row_keys(moves: MigrationState) -> Iterator[tuple[str, int | bytes]]:
    """(table, key) of all rows but the forwards. Parts are listed oldest first, and the others by key."""
    yield from (("batches", number) for number in sorted(moves.batches))
    yield from (("parts", part_key(part)) for part in moves.parts)
    yield from (("incoming", batch_key(batch)) for batch in sorted(moves.incoming))
    yield from (("moves_below", source) for source in sorted(moves.moves_below))


def migration_row(moves: MigrationState, table: str, key: int | bytes) -> Row:
    """The checkpoint row for ``key`` in a migration table. For "forwards", use :func:`forward_row`."""
    values: tuple[int | bytes, ...] | None = None
    if isinstance(key, bytes):  # the table is "parts" or "incoming"
        if table == "parts":
            answer = moves.parts.get(_parse_part_key(key))
            if answer is not None:
                values = (answer.number, answer.phase, _encoder.encode(answer.taken))
        elif (arriving := moves.incoming.get(_parse_batch_key(key))) is not None:
            values = (arriving.step, _encoder.encode(arriving.accounts))
    elif table == "batches":
        batch = moves.batches.get(key)
        if batch is not None:
            encoded_accounts = _encoder.encode(batch.accounts)
            encoded_part = part_key(batch.part)
            values = (encoded_part, batch.destination, batch.phase, batch.slot, batch.money, encoded_accounts)
    elif key in moves.moves_below:  # the table is "moves_below"
        values = (moves.moves_below[key],)
    return Row(table, key, values)


def forward_row(account: AccountId, forward: Forward | None) -> Row:
    return Row("forwards", account, None if forward is None else (forward.cluster, forward.epoch))


def restore_migration_row(moves: MigrationState, row: Row) -> None:
    """Restore a row. Call :meth:`MigrationState.rebuild_derived` after the last row.

    Raises:
        ValueError: :func:`migration_row` could not have produced this row.
    """
    assert row.values is not None
    values = row.values
    if row.table == "batches":
        encoded_part, destination, phase, slot, money, encoded_accounts = values
        moves.batches[row.key] = Leaving(
            _parse_part_key(encoded_part),
            destination,
            _ids_decoder.decode(encoded_accounts),
            slot,
            phase,
            money,
        )
    elif row.table == "parts":
        number, phase, encoded_accounts = values[0], values[1], values[2]
        moves.parts[_parse_part_key(row.key)] = PartAnswer(
            number, _ids_decoder.decode(encoded_accounts), phase
        )
    elif row.table == "incoming":
        step, encoded_accounts = values[0], values[1]
        moves.incoming[_parse_batch_key(row.key)] = Arriving(
            step, _moved_accounts_decoder.decode(encoded_accounts)
        )
    elif row.table == "moves_below":
        moves.moves_below[row.key] = values[0]
    else:  # the table is "forwards"
        moves.forwards[row.key] = _shared_forward(*values)
        return
    if migration_row(moves, row.table, row.key) != row:
        raise ValueError("its columns contradict each other")
