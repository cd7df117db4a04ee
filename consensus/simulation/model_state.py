"""The state of the simulator's reference model of one cluster, including its history.

:mod:`consensus.simulation.model` applies log entries to this state. The checkers use the history to verify
replicas that lag behind.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, NamedTuple

from consensus.protocol.types import (
    SESSIONS_MAX,
    AccountId,
    ClusterId,
    SessionId,
    Slot,
    TxId,
)
from consensus.simulation.whole_bank import WholeBank

OPEN_SPAN: Final = 16_384
"""A session accepts this many transaction numbers, starting at its ``settled_below``."""


class Verdict(NamedTuple):
    """An outcome: the status, the slot of the last entry, and the accounts' versions and balances."""

    status: int
    slot: Slot
    legs: tuple[int, ...]


class Held(NamedTuple):
    """A prepared transaction.

    ``at`` is the slot in which the coordinator prepared this attempt. ``legs`` are this cluster's legs, as
    flat (account, delta) pairs. ``all_legs`` has the legs in all clusters, and ``homes`` the cluster of each
    leg; both are set only at the coordinator.
    """

    coordinator: ClusterId
    at: Slot
    legs: tuple[int, ...]
    all_legs: tuple[int, ...] = ()
    homes: tuple[ClusterId, ...] = ()


class Snapshot(NamedTuple):
    """The prepared transactions after one slot, with their locks and undo records.

    ``prepared`` maps each transaction to (coordinator, attempt slot, this cluster's legs).
    """

    prepared: dict[TxId, tuple[ClusterId, Slot, tuple[int, ...]]]
    locks: dict[AccountId, TxId]
    undo: dict[AccountId, int]

    @classmethod
    def of(cls, held: dict[TxId, Held]) -> Snapshot:
        """Derive locks and undo records from the prepared legs."""
        legs = [
            (account, tx, delta)
            for tx, prepared in held.items()
            for account, delta in zip(prepared.legs[::2], prepared.legs[1::2], strict=True)
        ]
        return cls(
            {tx: (prepared.coordinator, prepared.at, prepared.legs) for tx, prepared in held.items()},
            {account: tx for account, tx, _ in legs},
            {account: delta for account, _, delta in legs},
        )


class ModelError(AssertionError):
    """The chosen entries break a rule of the bank."""


class ModelSession:
    """A client's session in one cluster.

    The client has received the outcomes of all transactions numbered below ``settled_below``; ``verdicts``
    holds the later outcomes. ``used`` is the slot of the last entry that concerned the session. ``opened`` is
    false if the session arrived with migrated accounts and the client has not opened it here.
    """

    __slots__ = ("opened", "settled_below", "used", "verdicts")

    def __init__(self, slot: Slot, opened: bool = True) -> None:
        self.opened = opened
        self.settled_below = 0
        self.used = slot
        self.verdicts: dict[int, Verdict] = {}

    def accepts(self, number: int) -> bool:
        return self.opened and self.in_window(number)

    def in_window(self, number: int) -> bool:
        return self.settled_below <= number < self.settled_below + OPEN_SPAN

    takes, spans = accepts, in_window  # their names in an earlier release

    def settle(self, below: int) -> None:
        if below > self.settled_below:
            self.settled_below = below
            self.verdicts = {number: verdict for number, verdict in self.verdicts.items() if number >= below}


class ModelState:
    """State of one cluster's bank, with its history."""

    def __init__(
        self,
        first: AccountId,
        last: AccountId,
        balance: int,
        accounts_total: int,
        own: ClusterId,
        whole: WholeBank,
        sessions_max: int = SESSIONS_MAX,
    ) -> None:
        self.sessions_max = sessions_max
        self.own = own
        """The id of this cluster."""
        self.whole = whole
        self.slot: Slot = 0
        self.accounts_total = accounts_total
        self.balances = dict.fromkeys(range(first, last + 1), balance)
        self.versions = dict.fromkeys(self.balances, 0)
        self.total = sum(self.balances.values())
        self.sessions: dict[SessionId, ModelSession] = {}
        self.evicted: set[SessionId] = set()
        self.displaced = 0
        """Number of sessions evicted to make room for a session that migrated here."""
        self.ended: dict[TxId, Verdict] = {}
        """The outcome of every transaction so far; nothing is ever removed."""
        whole.ended[own] = self.ended
        self.views = 0
        """Number of NewView entries applied."""
        self.history: dict[AccountId, list[tuple[Slot, int]]] = {
            account: [(0, balance)] for account in self.balances
        }
        """For each account, a list indexed by version: the slot that created the version, and the balance."""
        self.owned: dict[AccountId, list[tuple[Slot, bool]]] = {
            account: [(0, True)] for account in self.balances
        }
        """By account: slots at which its ownership changed, and whether this cluster owns it from then on."""
        self.migrating: dict[AccountId, int] = {}
        """Migrating accounts, with the number of their batch."""
        self.held: dict[TxId, Held] = {}
        """The prepared transactions."""
        self.unfinished: set[TxId] = set()
        """Transactions that this coordinator has ended, but whose Finish entry is not applied yet."""
        self.audit = 0
        """The highest audit number in the log so far."""
        self._decided_attempts: dict[TxId, tuple[ClusterId, Slot, bool]] = {}
        """Each transaction's last decided attempt as a participant: (coordinator, attempt slot, committed).
        """
        self._finished_below: dict[ClusterId, Slot] = {}
        """For each coordinator, the slot below which all its attempts are finished."""
        self._snapshots: list[Snapshot] = [Snapshot.of({})]
        self._snapshot_slots: list[Slot] = [0]
        """The first slot at which each snapshot is valid."""

    def held_at(self, slot: Slot) -> Snapshot:
        """The prepared transactions after ``slot``."""
        return self._snapshots[bisect_right(self._snapshot_slots, slot) - 1]

    def owned_at(self, account: AccountId, slot: Slot) -> bool:
        """Whether the account was owned here after ``slot``."""
        changes = self.owned.get(account, [])
        index = bisect_right(changes, (slot, True))
        if not index:
            return False
        _, is_owned = changes[index - 1]
        return is_owned

    def is_news(self, session: SessionId, settled_below: int) -> bool:
        """Whether a migrated session that has no outcomes must be stored.

        An unknown session is stored if there is room. A known session is updated if its ``settled_below`` has
        advanced.
        """
        known = self.sessions.get(session)
        if known is None:
            return len(self.sessions) < self.sessions_max
        return settled_below > known.settled_below

    def moved_in(self, session: SessionId, opened: bool) -> ModelSession:
        """Get or create a migrated session; if the table is full, evict the least recently used session."""
        if session not in self.sessions and len(self.sessions) >= self.sessions_max:
            least_recent = min(self.sessions, key=lambda other: (self.sessions[other].used, other))
            self._evict(least_recent)
            self.displaced += 1
        stored = self.sessions.setdefault(session, ModelSession(self.slot, opened))
        stored.used = self.slot
        return stored

    def _evict(self, session: SessionId) -> None:
        gone = self.sessions.pop(session, None)
        if gone is not None:
            self.evicted.add(session)
            self.whole.forget(self.own, session, gone.verdicts)

    def _touch_session(self, session: SessionId) -> ModelSession | None:
        """The session of an entry, marked as used; None if it does not exist."""
        stored = self.sessions.get(session)
        if stored is not None:
            stored.used = self.slot
        return stored

    def error(self, text: str) -> ModelError:
        return ModelError(text)

    def busy(self, legs: dict[AccountId, int]) -> bool:
        """Whether an account is locked by a prepared transaction, or migrating."""
        if any(account in self.migrating for account in legs):
            return True
        return any(account in held.legs[::2] for held in self.held.values() for account in legs)
