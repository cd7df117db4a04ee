"""Replicated client sessions. They store outcomes, so that a retried transaction runs once.

The design follows section 6.3 of Ongaro's Raft dissertation. Here, ``settled_below`` lets a client have many
requests in flight instead of one at a time.
"""

from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import astuple

from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.types import CONVOY_SUFFIX, OPEN_NUMBERS_MAX, SessionId, Slot

FORGETFUL: Final = b"forgetful " + CONVOY_SUFFIX
"""The id of a pseudo-session that marks a cluster as one that may lack outcomes.

A cluster that may have evicted sessions sends it with migrating accounts, since some outcomes of those
accounts may be lost. No client can open a session with this id.
"""
NEVER: Final = 0
"""The ``used_slot`` of a session that a migration has brought, and that was never used in this cluster.

No real use has this value, because slots with entries begin at 1.
"""

_encoder = msgspec.msgpack.Encoder()
_outcomes_decoder = msgspec.msgpack.Decoder(dict[int, Outcome])


class Session:
    """Outcomes of one client's transactions, by number.

    ``used_slot`` is the log slot in which the session was last used. It is ``NEVER`` if a migration has
    brought the session here without any outcomes. ``raised_slot`` is the last slot in which an incoming
    migration has raised ``settled_below``. It is kept only in memory: a leader uses it to tell which sessions
    have changed since it last sent them to another cluster.

    ``opened`` says whether the client has opened the session in this cluster. A session can also arrive from
    another cluster, together with migrating accounts. Such a session accepts no transactions until its client
    opens it. Otherwise a retried transaction could run twice, because this cluster may have evicted the same
    session earlier and forgotten its outcomes.
    """

    __slots__ = ("id", "opened", "outcomes", "raised_slot", "settled_below", "used_slot")

    def __init__(
        self, id: SessionId, settled_below: int = 0, used_slot: Slot = 0, opened: bool = True
    ) -> None:
        self.id = id
        self.opened = opened
        self.settled_below = settled_below
        self.used_slot = used_slot
        self.raised_slot: Slot = 0
        self.outcomes: dict[int, Outcome] = {}

    def settle(self, below: int) -> None:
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

    def acceptable(self) -> tuple[int, int]:
        """The range of transaction numbers that the session accepts now, as (start, stop)."""
        return self.settled_below, self.settled_below + (OPEN_NUMBERS_MAX if self.opened else 0)

    def accepts(self, number: int) -> bool:
        return self.opened and 0 <= number - self.settled_below < OPEN_NUMBERS_MAX

    def in_window(self, number: int) -> bool:
        """Whether the session can store an outcome for ``number``: it is neither settled nor far ahead."""
        return self.settled_below <= number < self.settled_below + OPEN_NUMBERS_MAX

    def pack(self) -> bytes:
        """Encode the outcomes, sorted by number so that all replicas produce the same bytes."""
        # Only a bulk's outcome has the last field. The others keep the bytes that earlier releases hash.
        outcomes = sorted(self.outcomes.items())
        return _encoder.encode({n: item if item.statuses else astuple(item)[:-1] for n, item in outcomes})

    def columns(self) -> tuple[int, int, bytes]:
        """The values of the session's row in a checkpoint.

        The row has no column for ``opened``. Instead, ``used_slot`` is negated if the session is not opened.
        """
        signed_slot = self.used_slot if self.opened else -self.used_slot
        return self.settled_below, signed_slot, self.pack()

    @classmethod
    def of_columns(cls, id: SessionId, settled_below: int, used_slot: int, packed: bytes) -> Session:
        """Inverse of :meth:`columns`.

        Raises:
            msgspec.DecodeError: the bytes are not packed outcomes.
        """
        session = cls(id, settled_below, used_slot=abs(used_slot), opened=used_slot > NEVER)
        session.outcomes = unpack(packed)
        return session


def unpack(packed: bytes) -> dict[int, Outcome]:
    """Inverse of :meth:`Session.pack`.

    Raises:
        msgspec.DecodeError: the bytes are not packed outcomes.
    """
    return _outcomes_decoder.decode(packed)


def may_have_forgotten(sessions: Collection[SessionId], sessions_max: int) -> bool:
    """Whether this cluster may have lost outcomes through an eviction of sessions.

    That is so if its session table is at least half full, or if it has received accounts from a cluster that
    may have lost outcomes.

    Testing for a full table would not do: an eviction may be chosen while the entry that opens the new
    session is lost, and the table then shrinks. But it stays at least half full, because a leader evicts only
    when the sessions in its queue could fill the table.
    """
    return len(sessions) >= sessions_max // 2 or FORGETFUL in sessions


def tells_outcome(session: Session | None, number: int, status: int) -> bool:
    """Whether the client is told the outcome of a decided transaction, rather than given a refusal.

    Usually it is told only if the session can store the outcome. But a commit is reported even if the session
    was evicted after the prepare, because a refusal would claim that the transaction did not run.
    """
    return status == Status.COMMITTED if session is None else session.in_window(number)
