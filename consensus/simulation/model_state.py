"""The state of the simulator's reference model of one cluster, including its history.

:mod:`consensus.simulation.model` applies log entries to this state. The checkers use the history to verify
replicas that lag behind.
"""

from bisect import bisect_right
from typing import Final, NamedTuple

import msgspec

from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.types import (
    ACCOUNTS_MAX,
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
    """The outcome of a transaction.

    ``slot`` is the slot of the entry that decided it. ``legs`` has the resulting version and balance of each
    leg's account, as flat pairs.
    """

    status: int
    slot: Slot
    legs: tuple[int, ...]


class Held(NamedTuple):
    """A prepared transaction.

    ``at`` is the slot in which the coordinator prepared this attempt. ``legs`` are this cluster's legs, as
    flat (account, delta) pairs. ``all_legs`` has the legs in all clusters, and ``homes`` the cluster of each
    leg. These two fields are set only at the coordinator, like a bulk's ``statuses``.
    """

    coordinator: ClusterId
    at: Slot
    legs: tuple[int, ...]
    all_legs: tuple[int, ...] = ()
    homes: tuple[ClusterId, ...] = ()
    statuses: bytes = b""
    is_packed: bool = False


class Snapshot(NamedTuple):
    """The prepared transactions after one slot, with their locks and undo records.

    ``prepared`` maps each transaction to (coordinator, attempt slot, this cluster's legs). For each
    account in these legs, ``locks`` has the transaction that locks it, and ``undo`` has the leg's delta.
    """

    prepared: dict[TxId, tuple[ClusterId, Slot, tuple[int, ...]]]
    locks: dict[AccountId, TxId]
    undo: dict[AccountId, int]

    @classmethod
    def of(cls, held: dict[TxId, Held]) -> Snapshot:
        legs = [
            (account, tx, delta)
            for tx, attempt in held.items()
            for account, delta in zip(attempt.legs[::2], attempt.legs[1::2], strict=True)
        ]
        undo: dict[AccountId, int] = {}
        for account, _, delta in legs:
            undo[account] = undo.get(account, 0) + delta
        return cls(
            prepared={tx: (attempt.coordinator, attempt.at, attempt.legs) for tx, attempt in held.items()},
            locks={account: tx for account, tx, _ in legs},
            undo=undo,
        )


class ModelError(AssertionError):
    """The chosen entries break a rule of the bank."""


class ModelSession(msgspec.Struct):
    """A client's session in one cluster.

    The client has received the outcomes of all transactions numbered below ``settled_below``; ``verdicts``
    holds the later outcomes. ``used`` is the slot of the last entry that concerned the session. ``opened`` is
    false if the session arrived with migrated accounts and the client has not opened it here.
    """

    used: Slot
    opened: bool = True
    settled_below: int = 0
    verdicts: dict[int, Verdict] = {}

    def may_run(self, number: int) -> bool:
        return self.opened and self.in_window(number) and number not in self.verdicts

    def in_window(self, number: int) -> bool:
        return self.settled_below <= number < self.settled_below + OPEN_SPAN

    def settle(self, below: int) -> None:
        """Advance ``settled_below`` to ``below``, and forget the outcomes of lower numbers."""
        if below > self.settled_below:
            self.settled_below = below
            self.verdicts = {number: verdict for number, verdict in self.verdicts.items() if number >= below}


class ModelState:
    """State of one cluster's bank, with its history.

    At the start, the cluster owns the accounts ``first`` to ``last``, each of which holds ``balance``.
    ``accounts_total`` is the number of initial accounts in all clusters.
    """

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
        self.cluster_id = own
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
        self.verdict_by_tx: dict[TxId, Verdict] = {}
        """The outcome of every transaction so far; nothing is ever removed."""
        self.statuses_by_bulk = whole.statuses_by_bulk
        whole.verdicts_by_cluster[own] = self.verdict_by_tx
        self.views = 0
        self.history: dict[AccountId, list[tuple[Slot, int]]] = {
            account: [(0, balance)] for account in self.balances
        }
        """For each account, a list indexed by version: the slot that created the version, and the balance."""
        self.ownership_history: dict[AccountId, list[tuple[Slot, bool]]] = {
            account: [(0, True)] for account in self.balances
        }
        """The changes of each account's ownership: (slot, whether this cluster owns it from then on)."""
        self.migrating: dict[AccountId, int] = {}
        """Migrating accounts, with the number of their batch."""
        self.held: dict[TxId, Held] = {}
        self.unfinished_commits: set[TxId] = set()
        self.members: dict[TxId, dict[TxId, CrossItem]] = {}
        """The transactions of each prepared convoy."""
        self.convoys = 0
        """How many convoys have committed."""
        self.unfinished: set[TxId] = set()
        """Transactions that this coordinator has decided or cancelled. A Finish entry removes them."""
        self.audit = 0
        self._decided_attempts: dict[TxId, tuple[ClusterId, Slot, bool]] = {}
        """For each transaction in which this cluster is a participant, the last attempt that was decided.

        The values are (coordinator, attempt slot, whether it committed).
        """
        self._finished_below: dict[ClusterId, Slot] = {}
        """For each coordinator, a slot: all attempts that it prepared in earlier slots are finished."""
        self._snapshots: list[Snapshot] = [Snapshot.of({})]
        self._snapshot_slots: list[Slot] = [0]
        """The first slot at which each snapshot is valid."""

    @property
    def is_opener(self) -> bool:
        return self.accounts_total in self.balances and self.accounts_total not in self.migrating

    @property
    def last_possible(self) -> AccountId:
        """The highest account id that may exist, as far as this cluster knows. Higher ids are unknown."""
        if self.cluster_id not in self.whole.begun:
            return self.accounts_total
        return self.whole.last_account if self.is_opener else ACCOUNTS_MAX

    def held_at(self, slot: Slot) -> Snapshot:
        return self._snapshots[bisect_right(self._snapshot_slots, slot) - 1]

    def is_held(self, tx: TxId) -> bool:
        return tx in self.held or any(tx in members for members in self.members.values())

    def owned_at(self, account: AccountId, slot: Slot) -> bool:
        changes = self.ownership_history.get(account, [])
        index = bisect_right(changes, (slot, True))
        if not index:
            return False
        _, is_owned = changes[index - 1]
        return is_owned

    def should_store_session(self, session: SessionId, settled_below: int) -> bool:
        """Whether to store a session that arrives in a migration without any outcomes.

        An unknown session is stored if there is room. A known session is updated if the migration brings a
        higher ``settled_below``.
        """
        stored_session = self.sessions.get(session)
        if stored_session is None:
            return len(self.sessions) < self.sessions_max
        return settled_below > stored_session.settled_below

    def store_migrated_session(self, session: SessionId, opened: bool, is_used: bool) -> ModelSession:
        """Get or create a migrated session; if the table is full, evict the least recently used session."""
        if session not in self.sessions and len(self.sessions) >= self.sessions_max:
            least_recent_id = min(self.sessions, key=lambda other: (self.sessions[other].used, other))
            self._evict(least_recent_id)
            self.displaced += 1
        stored_session = self.sessions.setdefault(session, ModelSession(0, opened))
        if is_used:
            stored_session.used = self.slot
        return stored_session

    def _evict(self, session_id: SessionId) -> None:
        evicted_session = self.sessions.pop(session_id, None)
        if evicted_session is not None:
            self.evicted.add(session_id)
            self.whole.record_eviction(self.cluster_id, session_id, evicted_session.verdicts)

    def _touch_session(self, session_id: SessionId) -> ModelSession | None:
        """Mark a session as used in the current slot, and return it. Returns None if it does not exist."""
        stored_session = self.sessions.get(session_id)
        if stored_session is not None:
            stored_session.used = self.slot
        return stored_session

    def busy(self, legs: dict[AccountId, int]) -> bool:
        """Whether any account in ``legs`` is migrating, or is locked by a prepared transaction."""
        if any(account in self.migrating for account in legs):
            return True
        return any(account in held.legs[::2] for held in self.held.values() for account in legs)
