"""The interface through which the history is told of commits. A witness never changes the state."""

from typing import Protocol

from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.messages.packed import Flat
from consensus.protocol.types import SessionId, Slot, TxId


class Witness(Protocol):
    """The callbacks through which the state machine reports the commits that this cluster decides.

    ``values`` are the versions and balances of the accounts after the commit.
    """

    def on_slot(self, slot: Slot, stamp_us: int) -> None: ...
    def on_single(self, session: SessionId, number: int, legs: tuple[int, ...], values: Flat) -> None: ...
    def on_bulk(self, tx: TxId, bulk: PackedBulk, statuses: bytes, values: Flat) -> None: ...
    def on_bulk_prepared(self, tx: TxId, bulk: PackedBulk) -> None: ...
    def on_decided(self, prepared: Prepared, values: Flat) -> None: ...
