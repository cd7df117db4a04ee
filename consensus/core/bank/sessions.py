"""Replicated client sessions. They store outcomes, so that a retried transaction runs once.

A client numbers its transactions, and reports a number ``settled_below`` once it has the outcomes of all
lower numbers. The session then drops those outcomes and refuses late duplicates (Ongaro, Raft dissertation,
6.3, but with a low-water mark instead of one request at a time).
"""

from __future__ import annotations

import msgspec

from consensus.protocol.messages.client import Outcome
from consensus.protocol.types import OPEN_NUMBERS_MAX, SessionId, Slot

_encoder = msgspec.msgpack.Encoder()
_outcomes_decoder = msgspec.msgpack.Decoder(dict[int, Outcome])


class Session:
    """Outcomes of one client's transactions, by number.

    ``opened`` says whether the client has opened the session in this cluster. A session that only arrived
    with migrating accounts is not opened, and accepts no transactions. The reason: this cluster may have
    evicted the same session earlier and forgotten its outcomes, so a retried transaction could run twice.
    """

    __slots__ = ("id", "opened", "outcomes", "settled_below", "used_slot")

    def __init__(
        self, id: SessionId, settled_below: int = 0, used_slot: Slot = 0, opened: bool = True
    ) -> None:
        self.id = id
        self.opened = opened
        self.settled_below = settled_below
        self.used_slot = used_slot
        self.outcomes: dict[int, Outcome] = {}

    def settle(self, below: int) -> None:
        """Drop outcomes of numbers lower than ``below``; ``settled_below`` never decreases."""
        if below <= self.settled_below:
            return
        outcomes = self.outcomes
        # Loop over whichever is smaller: the newly settled numbers, or the stored outcomes.
        if below - self.settled_below <= len(outcomes):
            for number in range(self.settled_below, below):
                outcomes.pop(number, None)
        else:
            self.outcomes = {number: outcome for number, outcome in outcomes.items() if number >= below}
        self.settled_below = below

    def accepts(self, number: int) -> bool:
        """Whether a transaction with this number may run."""
        # This repeats `in_window`, to save a call per transaction on every replica.
        return self.opened and 0 <= number - self.settled_below < OPEN_NUMBERS_MAX

    def in_window(self, number: int) -> bool:
        """Whether ``number`` may have an outcome: it is not settled, and not too far ahead."""
        return self.settled_below <= number < self.settled_below + OPEN_NUMBERS_MAX

    def pack(self) -> bytes:
        """The outcomes in canonical form (ascending numbers)."""
        return _encoder.encode(dict(sorted(self.outcomes.items())))

    def columns(self) -> tuple[int, int, bytes]:
        """Values of the session's row. ``used_slot`` is stored negated if the session is not opened."""
        signed_slot = self.used_slot if self.opened else -self.used_slot
        return self.settled_below, signed_slot, self.pack()

    @classmethod
    def of_columns(cls, id: SessionId, settled_below: int, used_slot: int, packed: bytes) -> Session:
        """Inverse of :meth:`columns`.

        Raises:
            msgspec.DecodeError: the bytes are not packed outcomes.
        """
        session = cls(id, settled_below, abs(used_slot), used_slot >= 0)
        session.outcomes = unpack(packed)
        return session


def unpack(packed: bytes) -> dict[int, Outcome]:
    """Inverse of :meth:`Session.pack`.

    Raises:
        msgspec.DecodeError: the bytes are not packed outcomes.
    """
    return _outcomes_decoder.decode(packed)
