"""The replicated state machine: applies chosen batches in slot order, with the same result on every replica.

It uses no clock and no randomness, and never waits: an entry that cannot run now has no effect. The table in
docs/protocol/log-entries.md has the rules of every entry.

A transaction's *legs* are a flat tuple (account, delta, account, delta, …). Its *payer* is the first debited
account; the payer's cluster stores the outcome. If the account migrates, the outcome goes with it. An audit
*cut* is a consistent snapshot across all clusters.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import NamedTuple

from consensus.core.bank.audit import AccountCut, AuditReport, report
from consensus.core.bank.migration_rules import MigrationRules, MoveEntry, MoveResult
from consensus.core.bank.rules import first_debited, judge, well_formed
from consensus.core.bank.sessions import Session
from consensus.core.bank.state import Account, BankState
from consensus.core.bank.twophase import TwoPhase
from consensus.core.bank.twophase_results import CrossPrepared, Decided, PartDecided, PartPrepared
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    Abort,
    Audit,
    Batch,
    CrossPrepare,
    Decide,
    Entry,
    EvictSessions,
    Finish,
    Item,
    NewView,
    OpenSession,
    PartDecide,
    PartPrepare,
    Resolve,
    Transact,
)
from consensus.protocol.types import (
    AMOUNT_MAX,
    BALANCE_MAX,
    SESSIONS_MAX,
    AccountId,
    Ballot,
    ClusterId,
    SessionId,
    Slot,
    TxId,
)

HASH_EVERY_SLOTS = 1_000
LARGE_ACCOUNTS = 20_000
"""Large banks hash less often: the interval grows by ``HASH_EVERY_SLOTS`` per this many accounts."""
HASH_FACTOR_MAX = 10
"""The hash interval is at most this many times :data:`HASH_EVERY_SLOTS`."""
HASHES_KEPT = 32
AUDITS_KEPT = 8
ACCOUNT_CUTS_KEPT = 2
NO_NUMBER = -1
"""Stands in for the transaction number when a refusal concerns the whole session."""


class Applied(NamedTuple):
    """Result of an entry for one session: the outcomes, and the transactions that were refused."""

    session: SessionId
    numbers: list[int]
    outcomes: list[Outcome]
    refused: list[tuple[int, Refusal]]
    opened: bool


Result = Applied | CrossPrepared | PartPrepared | Decided | PartDecided | MoveResult
"""Result of an applied entry. The leader acts on it, followers ignore it."""


class Machine:
    """State machine of one cluster. Only this class and its rules change ``state``."""

    def __init__(self, state: BankState, own: ClusterId) -> None:
        self.state = state
        self.two_phase = TwoPhase(state, own)
        self.migration = MigrationRules(state, own)
        self.own = own
        self.audits: dict[int, AuditReport] = {}
        """Reports of the last few cuts."""
        self.account_cuts: dict[int, AccountCut] = {}
        """Accounts at the last few of these cuts."""
        self.hashes: dict[Slot, bytes] = {}
        """State hashes at recent multiples of :data:`HASH_EVERY_SLOTS`; a large bank hashes less often."""

    def apply(self, slot: Slot, batch: Batch) -> list[Result]:
        """Apply the batch of ``slot``, which must be the next one. Returns the results of its entries."""
        state = self.state
        assert slot == state.slot + 1, f"slot {slot} applied after {state.slot}"
        state.slot = slot
        results: list[Result] = []
        index = 0  # position of the next transaction within the slot
        for entry in batch.entries:
            if type(entry) is Transact:
                applied = self._transact(slot, batch.ballot, index, entry)
                index += len(entry.items)
                results.append(applied)
            else:
                index = self._apply_other(slot, batch.ballot, index, entry, results)
        hash_factor = min(HASH_FACTOR_MAX, 1 + state.accounts_total // LARGE_ACCOUNTS)
        if slot % (HASH_EVERY_SLOTS * hash_factor) == 0:
            self.hashes[slot] = state.digest()
            if len(self.hashes) > HASHES_KEPT:
                del self.hashes[next(iter(self.hashes))]
        return results

    # --- transactions ----------------------------------------------------

    def _transact(self, slot: Slot, ballot: Ballot, index: int, entry: Transact) -> Applied:
        state = self.state
        session = state.sessions.get(entry.session)
        if session is None:
            expired = [(item.number, Refusal.SESSION_EXPIRED) for item in entry.items]
            return Applied(entry.session, [], [], expired, False)
        session.settle(entry.settled_below)
        self._mark_used(session, slot)
        outcomes = session.outcomes
        prepared = state.cross.prepared
        numbers: list[int] = []
        outcomes_to_send: list[Outcome] = []
        refused: list[tuple[int, Refusal]] = []
        for item in entry.items:
            number = item.number
            outcome = outcomes.get(number)
            if outcome is None:
                if prepared and (entry.session, number) in prepared:  # a tuple is cheaper than a TxId
                    # The client used the number twice. The decision of the first transaction is its outcome.
                    refused.append((number, Refusal.IN_DOUBT))
                    index += 1
                    continue
                if not session.accepts(number):
                    refused.append((number, Refusal.SESSION_EXPIRED))
                    index += 1
                    continue
                if len(item.legs) == 4 and not item.conditions:  # two legs: a simple transfer
                    outcome = self._run_simple_transfer(item.legs, slot, index, ballot)
                if outcome is None:
                    run_result = self._run(item, slot, index, ballot)
                    if isinstance(run_result, Refusal):
                        refused.append((number, run_result))
                        index += 1
                        continue
                    outcome = run_result
                outcomes[number] = outcome
            numbers.append(number)
            outcomes_to_send.append(outcome)
            index += 1
        return Applied(entry.session, numbers, outcomes_to_send, refused, False)

    def _mark_used(self, session: Session, slot: Slot) -> None:
        """Mark the session as used: it moves to the end of the eviction order."""
        if session.used_slot != slot:
            session.used_slot = slot
            sessions = self.state.sessions
            del sessions[session.id]
            sessions[session.id] = session
        self.state.touched_sessions.add(session.id)

    def _run(self, item: Item, slot: Slot, index: int, ballot: Ballot) -> Outcome | Refusal:
        """Execute one transaction, all legs or none."""
        legs = item.legs
        if not well_formed(legs, item.conditions):
            return Outcome(Status.INVALID, slot, index, ballot, ())
        payer = first_debited(legs)
        state = self.state
        accounts = state.accounts
        leg_accounts: list[Account] = []
        has_unknown_account = False
        for account_id in legs[::2]:
            account = accounts.get(account_id)
            if account is not None:
                leg_accounts.append(account)
            elif 1 <= account_id <= state.accounts_total:
                return Refusal.WRONG_OWNER
            else:
                has_unknown_account = True
        migrating_ids = state.moves.migrating
        if migrating_ids and any(account_id in migrating_ids for account_id in legs[::2]):
            # Do not store an outcome, not even an abort: the payer's outcomes may already have been copied to
            # the destination, so a new one would be lost.
            return Refusal.MIGRATING
        if has_unknown_account:
            return Outcome(Status.UNKNOWN_ACCOUNT, slot, index, ballot, (), (), payer)
        locks = state.cross.locks
        if locks and any(account_id in locks for account_id in legs[::2]):
            return Refusal.LOCKED
        status = judge(accounts, leg_accounts, legs, item.conditions)
        if status:  # an abort; COMMITTED is 0
            unchanged = tuple([x for a in leg_accounts for x in (a.version, a.balance)])
            return Outcome(status, slot, index, ballot, unchanged, (), payer)
        new_values: list[int] = []
        touched = state.touched_accounts
        captures = state.captures
        for account, delta in zip(leg_accounts, legs[1::2], strict=True):
            if delta:
                if captures:
                    for capture in captures:
                        capture.keep(account.id)  # a snapshot in progress copies the old row
                account.balance += delta
                account.version += 1
                touched.add(account.id)
            new_values += (account.version, account.balance)
        return Outcome(Status.COMMITTED, slot, index, ballot, tuple(new_values), (), payer)

    def _run_simple_transfer(
        self, legs: tuple[int, ...], slot: Slot, index: int, ballot: Ballot
    ) -> Outcome | None:
        """Fast path of :meth:`_run` for a simple transfer; three times as fast.

        Returns None if the transfer cannot commit on this path; :meth:`_run` then finds the reason.
        """
        # The names assume that the debit comes first, but the code handles both orders.
        payer_id, debit, payee_id, credit = legs
        state = self.state
        payer = state.accounts.get(payer_id)
        payee = state.accounts.get(payee_id)
        if payer is None or payee is None or state.captures or payer is payee:
            return None
        if debit + credit != 0 or (not 0 < credit <= AMOUNT_MAX and not 0 < debit <= AMOUNT_MAX):
            return None
        locks = state.cross.locks
        if locks and (payer_id in locks or payee_id in locks):
            return None
        migrating_ids = state.moves.migrating
        if migrating_ids and (payer_id in migrating_ids or payee_id in migrating_ids):
            return None
        payer_balance = payer.balance + debit
        payee_balance = payee.balance + credit
        if (
            payer_balance < 0
            or payee_balance < 0
            or payer_balance > BALANCE_MAX
            or payee_balance > BALANCE_MAX
        ):
            return None
        payer.balance = payer_balance
        payee.balance = payee_balance
        payer.version += 1
        payee.version += 1
        touched = state.touched_accounts
        touched.add(payer_id)
        touched.add(payee_id)
        # Status 0 is COMMITTED. The last field is the debited account.
        return Outcome(
            0, slot, index, ballot, (payer.version, payer_balance, payee.version, payee_balance), (),
            payer_id if debit < 0 else payee_id,
        )  # fmt: skip

    # --- everything else ---------------------------------------------------

    def _apply_other(
        self, slot: Slot, ballot: Ballot, index: int, entry: Entry, results: list[Result]
    ) -> int:
        """Apply an entry other than ``Transact``. Returns the next transaction index within the slot."""
        if isinstance(entry, (CrossPrepare, PartPrepare, Decide, PartDecide, Finish)):
            return self._apply_two_phase(slot, ballot, index, entry, results)
        if isinstance(entry, MoveEntry):
            move_result = self.migration.apply(slot, entry)
            if move_result is not None:
                results.append(move_result)
        elif isinstance(entry, OpenSession):
            results.append(self._open(slot, entry.session))
        elif isinstance(entry, Abort):
            results.append(
                self._abort_undecided(
                    slot, ballot, index, entry.session, [entry.number], entry.reason, (entry.payer,)
                )
            )
        elif isinstance(entry, Resolve):
            results.append(
                self._abort_undecided(
                    slot,
                    ballot,
                    index,
                    entry.session,
                    entry.numbers,
                    Status.COORDINATOR_TIMEOUT,
                    entry.payers,
                )
            )
        elif isinstance(entry, NewView):
            self.state.add_view(slot, entry)
        elif isinstance(entry, Audit):
            self._audit(entry.number)
        elif isinstance(entry, EvictSessions):
            for session_id in entry.sessions:
                if self.state.sessions.pop(session_id, None) is not None:
                    self.state.touched_sessions.add(session_id)
        else:
            raise AssertionError(f"entry without a rule: {entry!r}")
        return index + 1

    def _apply_two_phase(
        self, slot: Slot, ballot: Ballot, index: int, entry: Entry, results: list[Result]
    ) -> int:
        """Apply a two-phase-commit entry. Returns the next transaction index within the slot."""
        rules = self.two_phase
        if isinstance(entry, CrossPrepare):
            session = self.state.sessions.get(entry.session)
            if session is not None:
                session.settle(entry.settled_below)
                self._mark_used(session, slot)
            answer, prepared, aborted = rules.cross_prepare(slot, index, ballot, entry, session)
            results.append(Applied(*answer, False))
            results.append(prepared)
            if aborted.decided:  # some transactions were aborted instead of prepared
                results.append(aborted)
            return index + len(entry.items)
        if isinstance(entry, PartPrepare):
            results.append(rules.part_prepare(slot, index, ballot, entry))
            return index + len(entry.rows)
        if isinstance(entry, Decide):
            answers, decided = rules.decide(slot, index, ballot, entry)
            results.extend(Applied(*answer, False) for answer in answers.values())
            results.append(decided)
            return index + len(entry.rows)
        if isinstance(entry, PartDecide):
            results.append(rules.part_decide(entry))
        elif isinstance(entry, Finish):
            rules.finish(entry)
        return index

    def _audit(self, number: int) -> None:
        """Make an audit cut, once: a repeated entry has no effect."""
        if number <= self.state.audit:
            return
        self.state.audit = number
        self.audits[number] = report(self.state, self.own, number)
        if len(self.audits) > AUDITS_KEPT:
            del self.audits[next(iter(self.audits))]
        self.account_cuts[number] = AccountCut(self.state)
        if len(self.account_cuts) > ACCOUNT_CUTS_KEPT:
            del self.account_cuts[next(iter(self.account_cuts))]

    def _open(self, slot: Slot, session_id: SessionId) -> Applied:
        sessions = self.state.sessions
        session = sessions.get(session_id)
        if session is None:
            if len(sessions) >= SESSIONS_MAX:
                return Applied(session_id, [], [], [(NO_NUMBER, Refusal.OVERLOADED)], False)
            session = sessions[session_id] = Session(session_id, 0, slot)
            self.state.touched_sessions.add(session_id)
        elif not session.opened:
            session.opened = True
            self.state.touched_sessions.add(session_id)
        return Applied(session_id, [], [], [], True)

    def _is_owned_elsewhere(self, account: AccountId) -> bool:
        """Whether the account exists and this cluster does not own it."""
        return account not in self.state.accounts and 1 <= account <= self.state.accounts_total

    def _abort_undecided(
        self,
        slot: Slot,
        ballot: Ballot,
        index: int,
        session_id: SessionId,
        numbers: list[int],
        reason: int,
        payers: tuple[AccountId, ...],
    ) -> Applied:
        """Store ``aborted(reason)`` for transactions without an outcome; return the outcomes of all."""
        session = self.state.sessions.get(session_id)
        if session is None:
            return Applied(session_id, [], [], [(n, Refusal.SESSION_EXPIRED) for n in numbers], False)
        self._mark_used(session, slot)
        outcomes: list[Outcome] = []
        answered_numbers: list[int] = []
        refused: list[tuple[int, Refusal]] = []
        moves = self.state.moves
        # A payer that the entry does not give counts as 0, which means unknown.
        for number, payer in zip_longest(numbers, payers[: len(numbers)], fillvalue=0):
            outcome = session.outcomes.get(number)
            if outcome is None:
                if payer in moves.migrating:
                    # The payer's outcomes are being copied to its new owner, so a new one would be lost.
                    refused.append((number, Refusal.MIGRATING))
                    continue
                if self._is_owned_elsewhere(payer):
                    # The transaction may commit at the payer's owner.
                    refused.append((number, Refusal.WRONG_OWNER))
                    continue
                if TxId(session_id, number) in self.state.cross.prepared:
                    refused.append((number, Refusal.IN_DOUBT))
                    continue
                if not session.accepts(number):
                    refused.append((number, Refusal.SESSION_EXPIRED))
                    continue
                outcome = session.outcomes[number] = Outcome(reason, slot, index, ballot, (), (), payer)
            answered_numbers.append(number)
            outcomes.append(outcome)
        return Applied(session_id, answered_numbers, outcomes, refused, False)
