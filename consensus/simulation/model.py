"""The model: a second, naive implementation of the bank, which checks the real one.

It is written from the protocol's rules, independently of ``consensus.core.bank``, and simple rather than
fast: it keeps all balances, versions, sessions and outcomes forever. Its balances are the committed ones: a
prepared transaction locks accounts but changes no balance before its decision.

A *leg* is one account's part of a transaction. ``legs`` is a flat tuple (account, delta, account, delta,
...). ``homes`` gives the owning cluster of each leg. A cross-cluster transaction may be attempted several
times. An attempt is identified by its *attempt slot* (``at``), the slot in which the coordinator prepared it.
``self.held`` contains the prepared transactions.
"""

from __future__ import annotations

from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import (
    Abort,
    Audit,
    Batch,
    Condition,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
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
from consensus.protocol.messages.txn import MOVED, PrepareRow
from consensus.protocol.types import (
    AMOUNT_MAX,
    BALANCE_MAX,
    SESSIONS_MAX,
    AccountId,
    ClusterId,
    SessionId,
    Slot,
    TxId,
)
from consensus.simulation.model_migration import ModelMigration, MoveEntry
from consensus.simulation.model_state import OPEN_SPAN as OPEN_SPAN  # re-exported for compatibility
from consensus.simulation.model_state import Held, ModelError, ModelSession, ModelState, Snapshot, Verdict
from consensus.simulation.whole_bank import Part, WholeBank, WholeBankError


class Bank(ModelState):
    """Model of one cluster's bank, after all chosen slots so far."""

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
        super().__init__(first, last, balance, accounts_total, own, whole, sessions_max)
        self.moves = ModelMigration(self)

    def apply(self, slot: Slot, batch: Batch) -> set[AccountId]:
        """Apply a slot. Returns the changed accounts.

        Raises:
            ModelError: the chosen entries break a rule, for example a transaction runs twice.
        """
        if slot != self.slot + 1:
            raise ModelError(f"slot {slot} after {self.slot}")
        self.slot = slot
        changed: set[AccountId] = set()
        held_before = dict(self.held)
        for entry in batch.entries:
            if isinstance(entry, Transact):
                self._transact(entry, changed)
            elif isinstance(entry, (CrossPrepare, PartPrepare, Decide, PartDecide, Finish, Audit)):
                try:
                    self._apply_two_phase(entry, changed)
                except WholeBankError as error:
                    raise ModelError(str(error)) from error
            elif isinstance(entry, OpenSession):
                if entry.session in self.sessions:
                    self.sessions[entry.session].opened = True
                elif len(self.sessions) < self.sessions_max:
                    self.sessions[entry.session] = ModelSession(slot)
            elif isinstance(entry, MoveEntry):
                try:
                    self.moves.apply(entry, changed)
                except WholeBankError as error:
                    raise ModelError(str(error)) from error
            elif isinstance(entry, Abort):
                self._abort(entry.session, [entry.number], (entry.payer,), entry.reason)
            elif isinstance(entry, Resolve):
                self._abort(entry.session, entry.numbers, entry.payers, Status.COORDINATOR_TIMEOUT)
            elif isinstance(entry, EvictSessions):
                for session in entry.sessions:
                    self._evict(session)
            else:
                assert isinstance(entry, NewView)
                self.views += 1
        if self.held != held_before:
            self._snapshots.append(Snapshot.of(self.held))
            self._snapshot_slots.append(slot)
        if changed and sum(self.balances.values()) != self.total:
            raise ModelError(f"slot {slot}: the total is {sum(self.balances.values())}, not {self.total}")
        return changed

    def _transact(self, entry: Transact, changed: set[AccountId]) -> None:
        session = self._touch_session(entry.session)
        if session is None:
            return
        session.settle(entry.settled_below)
        for item in entry.items:
            if item.number in session.verdicts or not session.accepts(item.number):
                continue
            if TxId(entry.session, item.number) in self.held:
                continue
            verdict = self._execute(item, changed)
            if verdict is not None:
                self._record_outcome(entry.session, session, item.number, verdict)

    def _abort(
        self, session_id: SessionId, numbers: list[int], payers: tuple[AccountId, ...], reason: int
    ) -> None:
        """Abort these transactions.

        Skip those that are prepared or already have an outcome, and those whose payer is migrating or in
        another cluster.
        """
        session = self._touch_session(session_id)
        if session is None:
            return
        for i, number in enumerate(numbers):
            payer = payers[i] if i < len(payers) else 0
            if (
                TxId(session_id, number) in self.held
                or payer in self.migrating
                or self._is_owned_elsewhere(payer)
            ):
                continue
            if number not in session.verdicts and session.accepts(number):
                self._record_outcome(session_id, session, number, Verdict(reason, self.slot, ()))

    def _is_owned_elsewhere(self, payer: AccountId) -> bool:
        """Whether another cluster owns ``payer``."""
        return payer not in self.balances and 1 <= payer <= self.accounts_total

    def _record_outcome(
        self, session_id: SessionId, session: ModelSession, number: int, verdict: Verdict
    ) -> None:
        tx = TxId(session_id, number)
        first = self.ended.setdefault(tx, verdict)
        if first is not verdict:
            raise ModelError(f"{tx} ended at slot {first.slot} and again at {verdict.slot}")
        session.verdicts[number] = verdict

    def _execute(self, item: Item, changed: set[AccountId]) -> Verdict | None:
        legs = dict(zip(item.legs[::2], item.legs[1::2], strict=False))
        status = self._status(item, legs)
        if status is None:
            return None
        if not _is_well_formed(item) or any(account not in self.balances for account in legs):
            return Verdict(status, self.slot, ())
        if status == Status.COMMITTED:
            self._apply_deltas(legs, changed)
        return Verdict(status, self.slot, self._versions_and_balances(legs))

    def _apply_deltas(self, legs: dict[AccountId, int], changed: set[AccountId]) -> None:
        for account, delta in legs.items():
            if delta:
                self.balances[account] += delta
                self.versions[account] += 1
                self.history[account].append((self.slot, self.balances[account]))
                changed.add(account)
            if self.balances[account] < 0:
                raise ModelError(f"slot {self.slot}: account {account} is at {self.balances[account]}")

    def _versions_and_balances(self, legs: dict[AccountId, int]) -> tuple[int, ...]:
        """The current state of the accounts, as (version, balance, version, balance, ...)."""
        return tuple([x for account in legs for x in (self.versions[account], self.balances[account])])

    def _status(self, item: Item, legs: dict[AccountId, int]) -> Status | None:
        """The status that the transaction gets if it runs now.

        Returns None if it cannot run, because an account is locked, migrating, or owned by another cluster.
        """
        if not _is_well_formed(item):
            return Status.INVALID
        missing = [account for account in legs if account not in self.balances]
        if any(1 <= account <= self.accounts_total for account in missing):
            return None
        if any(account in self.migrating for account in legs):
            return None
        if missing:
            return Status.UNKNOWN_ACCOUNT
        if self.busy(legs):
            return None
        return self._check_funds_and_conditions(legs, item.conditions)

    def _check_funds_and_conditions(self, legs: dict[AccountId, int], conditions: tuple[int, ...]) -> Status:
        for account, delta in legs.items():
            if self.balances[account] + delta < 0:
                return Status.INSUFFICIENT_FUNDS
            if self.balances[account] + delta > BALANCE_MAX:
                return Status.INVALID
        for account, kind, value in _triples(conditions):
            if account not in legs:
                continue
            if kind == Condition.BALANCE_AT_LEAST and self.balances[account] < value:
                return Status.INSUFFICIENT_FUNDS
            if kind == Condition.VERSION_EQUALS and self.versions[account] != value:
                return Status.CONDITION_FAILED
        return Status.COMMITTED

    # --- across clusters -----------------------------------------------------------------

    def _apply_two_phase(self, entry: Entry, changed: set[AccountId]) -> None:
        if isinstance(entry, CrossPrepare):
            session = self._touch_session(entry.session)
            if session is not None:
                session.settle(entry.settled_below)
                for item in entry.items:
                    self._prepare(TxId(entry.session, item.number), session, item)
        elif isinstance(entry, PartPrepare):
            self._advance_finished_below(entry.coordinator, entry.finished_below)
            for row in entry.rows:
                self._prepare_part(entry.coordinator, row)
        elif isinstance(entry, Decide):
            for decision in entry.rows:
                self._decide(decision, changed)
        elif isinstance(entry, PartDecide):
            self._advance_finished_below(entry.coordinator, entry.finished_below)
            for decided in entry.rows:
                self._decide_part(
                    entry.coordinator,
                    TxId(decided.session, decided.number),
                    decided.attempt_slot,
                    decided.commit,
                    changed,
                )
        elif isinstance(entry, Finish):
            self.unfinished -= {TxId(decided.session, decided.number) for decided in entry.rows}
        else:
            assert isinstance(entry, Audit)
            self.audit = max(self.audit, entry.number)

    def _prepare(self, tx: TxId, session: ModelSession, item: CrossItem) -> None:
        if item.number in session.verdicts or tx in self.held or not session.accepts(item.number):
            return
        if tx in self.unfinished:
            return
        own_legs = _legs_in(item.legs, item.homes, self.own)
        status = Status.INVALID
        leg_states: tuple[int, ...] = ()
        if _is_well_formed(item) and len(item.homes) == len(item.legs) // 2:
            missing = [account for account in own_legs if account not in self.balances]
            moved_away = any(1 <= account <= self.accounts_total for account in missing)
            if moved_away or any(account in self.migrating for account in own_legs):
                self.unfinished.add(tx)
                return
            if missing:
                status = Status.UNKNOWN_ACCOUNT
            elif self.busy(own_legs):
                return
            else:
                status = self._check_funds_and_conditions(own_legs, item.conditions)
                leg_states = self._in_leg_order(
                    item.legs, item.homes, {self.own: self._versions_and_balances(own_legs)}
                )
        if status != Status.COMMITTED:
            self._record_outcome(tx.session, session, tx.number, Verdict(status, self.slot, leg_states))
            self.whole.decided(self.own, tx, self.slot, commit=False, legs={})
            self.unfinished.add(tx)
            return
        self.held[tx] = Held(self.own, self.slot, _flat(own_legs), item.legs, item.homes)
        self.whole.prepared(self.own, tx, self._prepared_part(own_legs))

    def _prepare_part(self, coordinator: ClusterId, row: PrepareRow) -> None:
        """Prepare this cluster's legs of a transaction as a participant."""
        tx = TxId(row.session, row.number)
        held = self.held.get(tx)
        if held is not None:
            if held.coordinator == coordinator and held.legs == row.legs and row.attempt_slot > held.at:
                self.held[tx] = held._replace(at=row.attempt_slot)
            return
        finished_below = self._finished_below.get(coordinator, 0)
        if row.attempt_slot < finished_below or self._is_over(tx, coordinator, row.attempt_slot):
            return
        legs = dict(zip(row.legs[::2], row.legs[1::2], strict=True))
        if any(account not in self.balances for account in legs) or self.busy(legs):
            return
        if self._check_funds_and_conditions(legs, row.conditions) == Status.COMMITTED:
            self.held[tx] = Held(coordinator, row.attempt_slot, row.legs)
            self.whole.prepared(self.own, tx, self._prepared_part(legs))

    def _prepared_part(self, legs: dict[AccountId, int]) -> Part:
        after: list[int] = []
        for account, delta in legs.items():
            after += (self.versions[account] + (delta != 0), self.balances[account] + delta)
        return Part(_flat(legs), tuple(after))

    def _decide(self, row: DecideRow, changed: set[AccountId]) -> None:
        """Apply a decision as the coordinator."""
        tx = TxId(row.session, row.number)
        held = self.held.get(tx)
        if held is None or not held.homes:  # only the coordinator stores ``homes``
            return
        del self.held[tx]
        self.unfinished.add(tx)
        legs_by_cluster = {home: _flat(_legs_in(held.all_legs, held.homes, home)) for home in held.homes}
        if row.status == MOVED:  # an account is migrating, so the attempt is cancelled without an outcome
            return
        parts = self.whole.decided(self.own, tx, held.at, row.status == Status.COMMITTED, legs_by_cluster)
        if row.status == Status.COMMITTED:
            expected_states = self._in_leg_order(
                held.all_legs, held.homes, {cluster: part.after for cluster, part in parts.items()}
            )
            if row.legs != expected_states:
                raise ModelError(f"{tx} reports {row.legs}, not {expected_states}")
            self._commit(held.legs, changed)
        else:
            own_legs = _legs_in(held.all_legs, held.homes, self.own)
            reported_states = zip(held.homes, _pairs(row.legs), strict=True)
            own_reported = [state for home, state in reported_states if home == self.own]
            if own_reported != _pairs(self._versions_and_balances(own_legs)):
                raise ModelError(f"{tx} aborts and reports {row.legs}")
        session = self.sessions.get(row.session)
        if session is not None and session.in_window(row.number):
            self._record_outcome(row.session, session, row.number, Verdict(row.status, self.slot, row.legs))

    def _commit(self, legs: tuple[int, ...], changed: set[AccountId]) -> None:
        self._apply_deltas(dict(zip(legs[::2], legs[1::2], strict=True)), changed)
        self.total += sum(legs[1::2])

    def _decide_part(
        self, coordinator: ClusterId, tx: TxId, at: Slot, commit: bool, changed: set[AccountId]
    ) -> None:
        """Apply the coordinator's decision as a participant."""
        held = self.held.get(tx)
        if held is not None and held.coordinator == coordinator:
            if at < held.at:
                return
            del self.held[tx]
            self.whole.settled(self.own, tx, (coordinator, at), commit)
            if commit:
                self._commit(held.legs, changed)
        if not self._is_over(tx, coordinator, at) and at >= self._finished_below.get(coordinator, 0):
            self._decided_attempts[tx] = (coordinator, at, commit)

    def _is_over(self, tx: TxId, coordinator: ClusterId, at: Slot) -> bool:
        """Whether this participant has committed ``tx``, or has finished attempt ``at`` or a later one."""
        last_attempt = self._decided_attempts.get(tx)
        if last_attempt is None:
            return False
        last_coordinator, last_at, committed = last_attempt
        return committed or (last_coordinator == coordinator and last_at >= at)

    def _advance_finished_below(self, coordinator: ClusterId, at: Slot) -> None:
        """Record that the coordinator has finished all attempts before slot ``at``, and forget them."""
        if at > self._finished_below.get(coordinator, 0):
            self._finished_below[coordinator] = at
            finished = [
                tx
                for tx, (its_coordinator, attempt_slot, _) in self._decided_attempts.items()
                if its_coordinator == coordinator and attempt_slot < at
            ]
            for tx in finished:
                del self._decided_attempts[tx]

    def _in_leg_order(
        self, legs: tuple[int, ...], homes: tuple[ClusterId, ...], values_of: dict[ClusterId, tuple[int, ...]]
    ) -> tuple[int, ...]:
        """(version, balance) of each leg, in leg order; (-1, -1) if the leg's cluster reported nothing."""
        remaining = {cluster: list(values) for cluster, values in values_of.items()}
        flat: list[int] = []
        for home in homes:
            values = remaining.get(home)
            flat += (values.pop(0), values.pop(0)) if values else (-1, -1)
        return tuple(flat)


def _legs_in(legs: tuple[int, ...], homes: tuple[ClusterId, ...], cluster: ClusterId) -> dict[AccountId, int]:
    """The legs in ``cluster``."""
    triples = zip(legs[::2], legs[1::2], homes, strict=False)
    return {account: delta for account, delta, home in triples if home == cluster}


def _flat(legs: dict[AccountId, int]) -> tuple[int, ...]:
    return tuple([x for pair in legs.items() for x in pair])


def _pairs(flat: tuple[int, ...]) -> list[tuple[int, int]]:
    return list(zip(flat[::2], flat[1::2], strict=True))


def _triples(conditions: tuple[int, ...]) -> list[tuple[int, int, int]]:
    return [(conditions[i], conditions[i + 1], conditions[i + 2]) for i in range(0, len(conditions), 3)]


def _is_well_formed(item: Item | CrossItem) -> bool:
    """Whether the transaction has 2–16 legs on distinct accounts, and its deltas sum to zero.

    Amounts must be within the limit, and its conditions (at most 16) must refer to accounts of its legs.
    """
    if len(item.legs) % 2 or not 2 <= len(item.legs) // 2 <= 16:
        return False
    accounts, deltas = item.legs[::2], item.legs[1::2]
    if len(set(accounts)) != len(accounts) or sum(deltas) != 0:
        return False
    if any(abs(delta) > AMOUNT_MAX for delta in deltas):
        return False
    if len(item.conditions) % 3 or len(item.conditions) // 3 > 16:  # three numbers per condition
        return False
    kinds = (Condition.BALANCE_AT_LEAST, Condition.VERSION_EQUALS)
    return all(account in accounts and kind in kinds for account, kind, _ in _triples(item.conditions))
