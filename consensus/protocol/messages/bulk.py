"""A *bulk*: many transfers under one transaction id (docs/protocol/bulks.md)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, compress
from typing import Final

from consensus.protocol.messages.base import Message
from consensus.protocol.types import AccountId, ClusterId, SessionId

BULK_LEVEL: Final = 3
"""The feature level that every node must have before a cluster logs its first bulk."""
NOT_RUN: Final = 100
"""The status of a transfer that its bulk left out. The client may send it again, in another bulk."""
BULK_MAX: Final = 3_000
"""With this many transfers, an outcome still fits a frame, and a net change plus a balance 64 bits."""
_IS_COMMITTED: Final = b"\1" + bytes(255)


class Bulk(Message, tag=22):
    """The log entry: run these transfers in order. The senders are here, the receivers in cluster ``to``.

    ``age_us`` is as in ``CrossItem``. Without transfers, the entry only delivers ``settled_below``.
    """

    session: SessionId
    settled_below: int
    number: int
    to: ClusterId
    age_us: int
    senders: list[AccountId]
    receivers: list[AccountId]
    amounts: list[int]


class SubmitBulk(Bulk, tag=92):
    """The client's request. Every copy goes to the same cluster, which keeps the outcome for good."""


def bulk_size_max(batch_bytes: int, is_local: bool) -> int:
    """How many transfers of a bulk fit a slot.

    Across clusters, the largest entry is the decision, with four integers of up to 9 bytes for each transfer.
    Within one it is the bulk itself, with three, which take up to 5 bytes as long as they are below 2**32.
    """
    return min(BULK_MAX, (batch_bytes - 128) // (3 * 5 if is_local else 4 * 9))


def changed_accounts(
    senders: Sequence[AccountId], receivers: Sequence[AccountId], statuses: bytes
) -> list[AccountId]:
    """The accounts of the committed transfers, in the order of the outcome's versions and balances."""
    if statuses.count(0) == len(senders):
        return list(dict.fromkeys(chain(senders, receivers)))
    is_committed = statuses.translate(_IS_COMMITTED)
    return list(dict.fromkeys(chain(compress(senders, is_committed), compress(receivers, is_committed))))
