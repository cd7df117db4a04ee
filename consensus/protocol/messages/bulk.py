"""A *bulk*: many transfers under one transaction id (docs/protocol/bulks.md)."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from itertools import chain, compress
from operator import itemgetter, lt, ne
from typing import Annotated, Final, Self

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import AMOUNT_MAX, AccountId, ClusterId, SessionId

BULK_LEVEL: Final = 3
"""The feature level that every node must have before a cluster logs its first bulk."""
NOT_RUN: Final = 100
"""The status of a transfer that its bulk left out. The client may send it again, in another bulk."""
BULK_MAX: Final = 8_000
"""Applying this many transfers takes a few milliseconds, for which single transfers and heartbeats wait."""
ACCOUNTS_MAX: Final = 6_000
"""An outcome with the values and new owners of this many accounts still fits a frame."""
_IS_COMMITTED: Final = b"\1" + bytes(255)


class Bulk(Message, tag=22):
    """The log entry: run these transfers in order. The senders are here, the receivers in cluster ``to``.

    ``accounts`` has each account once, ascending, so that a replica looks it up once. ``pairs`` has the
    indexes of each transfer's sender and receiver in ``accounts``, as little-endian 16-bit integers.

    ``age_us`` is as in ``CrossItem``. Without transfers, the entry only delivers ``settled_below``.
    """

    session: SessionId
    settled_below: int
    number: int
    to: ClusterId
    age_us: int
    accounts: list[AccountId] = msgspec.field(default_factory=list)
    pairs: bytes = b""
    amounts: list[Annotated[int, msgspec.Meta(ge=1, le=AMOUNT_MAX)]] = msgspec.field(default_factory=list)

    def with_transfers(
        self, senders: Sequence[AccountId], receivers: Sequence[AccountId], amounts: Sequence[int]
    ) -> Self:
        accounts = sorted({*senders, *receivers})
        index_of = {account: index for index, account in enumerate(accounts)}
        indexes = [index_of[account] for pair in zip(senders, receivers, strict=True) for account in pair]
        pairs = struct.pack(f"<{len(indexes)}H", *indexes)
        return msgspec.structs.replace(self, accounts=accounts, pairs=pairs, amounts=list(amounts))

    def indexes(self, limit: int | None = None) -> tuple[int, ...]:
        """``pairs`` unpacked, for the first ``limit`` transfers: (sender, receiver, sender, …)."""
        pairs = self.pairs if limit is None else self.pairs[: 4 * limit]
        return struct.unpack(f"<{len(pairs) // 2}H", pairs)

    def parties(self, limit: int | None = None) -> tuple[AccountId, ...]:
        """Like :meth:`indexes`, with the accounts themselves."""
        indexes = self.indexes(limit)
        return itemgetter(*indexes)(self.accounts) if indexes else ()

    @property
    def senders(self) -> tuple[AccountId, ...]:
        return self.parties()[::2]

    @property
    def receivers(self) -> tuple[AccountId, ...]:
        return self.parties()[1::2]

    def is_well_formed(self) -> bool:
        """Whether ``accounts`` and ``pairs`` are as described, and no transfer pays its own sender."""
        accounts = self.accounts
        if len(self.pairs) != 4 * len(self.amounts) or not all(map(lt, accounts, accounts[1:])):
            return False
        indexes = self.indexes()
        used = set(indexes)
        are_all_used = len(used) == len(accounts) == max(used, default=-1) + 1
        return are_all_used and all(map(ne, indexes[::2], indexes[1::2]))

    def fullness(self, batch_bytes: int, is_local: bool) -> float:
        """The bulk's size as a share of the largest that a leader takes whole.

        Across clusters the decision must fit a slot too, with two integers of up to 9 bytes for each account,
        and the prepared transaction, with up to seven, a frame.
        """
        room = batch_bytes - 128
        accounts_max = ACCOUNTS_MAX if is_local else min(ACCOUNTS_MAX // 2, room // (2 * 9))
        size_bytes = len(msgspec.msgpack.encode((self.accounts, self.pairs, self.amounts)))
        return max(len(self.amounts) / BULK_MAX, len(self.accounts) / accounts_max, size_bytes / room)


class SubmitBulk(Bulk, tag=92):
    """The client's request. Every copy goes to the same cluster, which keeps the outcome for good."""


def changed_accounts(senders: Sequence[int], receivers: Sequence[int], statuses: bytes) -> list[int]:
    """The accounts of the committed transfers, in the order of the outcome's versions and balances."""
    is_committed = statuses.translate(_IS_COMMITTED)
    return sorted(set(chain(compress(senders, is_committed), compress(receivers, is_committed))))
