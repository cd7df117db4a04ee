"""The model: a second, naive implementation of the bank, against which the real one is checked.

It is written from the protocol's rules, independently of ``consensus.core.bank``. It is simple rather than
fast, and remembers every past balance and outcome. Its balances are the committed ones: a prepared
transaction locks accounts, but changes no balance before its decision.
"""

from collections.abc import Container
from functools import cached_property
from itertools import batched

from consensus.protocol.messages.bulk import NOT_RUN, Bulk, BulkEntry, PackedBulk
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import (
    Abort,
    Audit,
    Batch,
    BeginOpenings,
    Condition,
    Convoy,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
    Enrol,
    Entry,
    EvictSessions,
    Finish,
    Item,
    NewView,
    OpenAccounts,
    OpenSession,
    PartDecide,
    PartPrepare,
    Resolve,
    Transact,
    ZeroPrepare,
    ZeroTransact,
)
from consensus.protocol.messages.txn import MOVED, PrepareRow
from consensus.protocol.types import (
    ACCOUNTS_MAX,
    AMOUNT_MAX,
    BALANCE_MAX,
    AccountId,
    ClusterId,
    SessionId,
    Slot,
    TxId,
    payer_of,
)
from consensus.simulation.model_migration import ModelMigration, MoveEntry
from consensus.simulation.model_state import (
    Held,
    ModelError,
    ModelSession,
    ModelState,
    Snapshot,
    Verdict,
)
from consensus.simulation.whole_bank import Part, WholeBankError

_NO_NEW_WORK = MoveEntry | NewView | Audit | OpenSession | EvictSessions | PartDecide


class Bank(ModelState):
    """Model of one cluster's bank, after all chosen slots so far. See :class:`ModelState` for its fields."""

    @cached_property
    def moves(self) -> ModelMigration:
        return ModelMigration(self)

    def apply(self, slot: Slot, batch: Batch) -> set[AccountId]:
        """Apply a slot. Returns the changed accounts."""
        if slot != self.slot + 1:
            raise ModelError(f"slot {slot} after {self.slot}")
        self.slot = slot
        changed_accounts: set[AccountId] = set()
        held_before = dict(self.held)
        for entry in batch.entries:
            if self.moves.is_closed and not isinstance(entry, _NO_NEW_WORK):
                continue
            if isinstance(entry, Transact):
                self._transact(entry, changed_accounts)
            elif isinstance(entry, (CrossPrepare, PartPrepare, Decide, PartDecide, Finish, Audit)):
                try:
                    self._apply_two_phase(entry, changed_accounts)
                except WholeBankError as error:
                    raise ModelError(str(error)) from error
            elif isinstance(entry, BulkEntry):
                self._bulk(entry, changed_accounts)
            elif isinstance(entry, OpenSession):
                if entry.session in self.sessions:
                    session = self.sessions[entry.session]
                    session.opened, session.used = True, session.used or slot
                elif len(self.sessions) < self.sessions_max:
                    self.sessions[entry.session] = ModelSession(slot)
            elif isinstance(entry, MoveEntry):
                try:
                    self.moves.apply(entry, changed_accounts)
                except WholeBankError as error:
                    raise ModelError(str(error)) from error
            elif isinstance(entry, Abort):
                self._abort(entry.session, [entry.number], (entry.payer,), entry.reason)
            elif isinstance(entry, Resolve):
                self._abort(entry.session, entry.numbers, entry.payers, Status.COORDINATOR_TIMEOUT)
            elif isinstance(entry, BeginOpenings):
                self.whole.begun.add(self.cluster_id)
            elif isinstance(entry, OpenAccounts):
                self._open(entry, changed_accounts)
            elif isinstance(entry, EvictSessions):
                for session_id in entry.sessions:
                    self._evict(session_id)
            elif not isinstance(entry, Enrol):  # it changes no account and no session
                assert isinstance(entry, NewView)
                self.views += 1
        if self.held != held_before:
            self._snapshots.append(Snapshot.of(self.held))
            self._snapshot_slots.append(slot)
        if changed_accounts and sum(self.balances.values()) != self.total:
            raise ModelError(f"slot {slot}: the total is {sum(self.balances.values())}, not {self.total}")
        return changed_accounts

    def _transact(self, entry: Transact, changed_accounts: set[AccountId]) -> None:
        session = self._touch_session(entry.session)
        if session is None:
            return
        session.settle(entry.settled_below)
        for item in entry.items:
            tx = TxId(entry.session, item.number)
            if not session.may_run(item.number) or self.is_held(tx):
                continue
            is_zero = isinstance(entry, ZeroTransact)
            verdict = self._execute_zero(item) if is_zero else self._execute(item, changed_accounts)
            if verdict is not None:
                self._record_outcome(entry.session, session, item.number, verdict)
                if verdict.status == Status.COMMITTED:
                    self.whole.paid_by.setdefault(payer_of(item.legs), []).append(tx)

    def _open(self, entry: OpenAccounts, changed_accounts: set[AccountId]) -> None:
        """Apply a log entry that opens new accounts.

        The model takes the new ids from a counter of the whole bank, not from this cluster's records. So a
        replica that has missed earlier openings, and gives out other ids, is caught.
        """
        whole, session = self.whole, self._touch_session(entry.session)
        whole.begun.add(self.cluster_id)
        if session is None:
            return
        session.settle(entry.settled_below)
        tx = TxId(entry.session, entry.number)
        if not session.may_run(tx.number) or self.is_held(tx) or not self.is_opener:
            return
        if waiting := whole.clusters - whole.begun:
            raise ModelError(f"{tx} opens accounts, which cluster {min(waiting)} would call unknown")
        ids = range(whole.last_account + 1, whole.last_account + entry.count + 1)
        assert ids[-1] <= ACCOUNTS_MAX, "no simulated run opens so many"
        for account in ids:
            self.balances[account] = self.versions[account] = 0
            self.history[account], self.ownership_history[account] = [(self.slot, 0)], [(self.slot, True)]
        changed_accounts.update(ids)
        whole.last_account = ids[-1]
        whole.paid_by.setdefault(self.accounts_total, []).append(tx)
        self._record_outcome(tx.session, session, tx.number, Verdict(0, self.slot, (-len(ids), ids[0])))

    def _abort(
        self, session_id: SessionId, numbers: list[int], payers: tuple[AccountId, ...], reason: int
    ) -> None:
        """Abort the transactions ``numbers`` of a session. ``payers`` has the first debited account of each.

        A transaction is skipped if it is prepared, if it already has an outcome, or if its payer is
        migrating or in another cluster.
        """
        session = self._touch_session(session_id)
        if session is None:
            return
        for i, number in enumerate(numbers):
            payer = payers[i] if i < len(payers) else 0  # 0 means that the payer is unknown
            tx = TxId(session_id, number)
            if not session.may_run(number) or self.is_held(tx):
                continue
            if payer in self.migrating or self._is_owned_elsewhere(payer):
                continue
            verdict = Verdict(reason, self.slot, ())
            if reason == MOVED:  # a fence ends nothing: the transaction may have a forgotten outcome
                session.verdicts[number] = self.whole.fences[tx, self.slot] = verdict
            else:
                self._record_outcome(session_id, session, number, verdict)

    def _is_owned_elsewhere(self, payer: AccountId) -> bool:
        return payer not in self.balances and 1 <= payer <= self.last_possible

    def _record_outcome(
        self, session_id: SessionId, session: ModelSession | None, number: int, verdict: Verdict
    ) -> None:
        tx = TxId(session_id, number)
        first_verdict = self.verdict_by_tx.setdefault(tx, verdict)
        if first_verdict is not verdict:
            raise ModelError(f"{tx} ended at slot {first_verdict.slot} and again at {verdict.slot}")
        if session is not None:  # a commit is reported even after its session was evicted
            session.verdicts[number] = verdict

    def _execute(self, item: Item, changed_accounts: set[AccountId]) -> Verdict | None:
        """Run a transaction within this cluster. Returns its outcome, or None if it cannot run now."""
        legs = dict(zip(item.legs[::2], item.legs[1::2], strict=False))
        status = self._status_if_run(item, legs)
        if status is None:
            return None
        if not _is_well_formed(item) or any(account not in self.balances for account in legs):
            return Verdict(status, self.slot, ())
        if status == Status.COMMITTED:
            self._apply_deltas(legs, changed_accounts)
        return Verdict(status, self.slot, self._versions_and_balances(legs))

    def _execute_zero(self, item: Item) -> Verdict | None:
        status = self._status_if_run(item, dict.fromkeys(item.legs[::2], 0), is_zero=True)
        return None if status is None else Verdict(status, self.slot, ())

    def _apply_deltas(
        self, legs: dict[AccountId, int], changed_accounts: set[AccountId], even_zero: bool = False
    ) -> None:
        for account, delta in legs.items():
            if delta or even_zero:
                self.balances[account] += delta
                self.versions[account] += 1
                self.history[account].append((self.slot, self.balances[account]))
                changed_accounts.add(account)
            if self.balances[account] < 0:
                raise ModelError(f"slot {self.slot}: account {account} is at {self.balances[account]}")

    def _versions_and_balances(self, legs: dict[AccountId, int]) -> tuple[int, ...]:
        return tuple(
            [value for account in legs for value in (self.versions[account], self.balances[account])]
        )

    def _status_if_run(self, item: Item, legs: dict[AccountId, int], is_zero: bool = False) -> Status | None:
        """The status that the transaction gets if it runs now.

        Returns None if it cannot run, because an account is locked, migrating, or owned by another cluster.
        """
        if not _is_well_formed(item):
            return Status.INVALID
        missing_accounts = [account for account in legs if account not in self.balances]
        if any(1 <= account <= self.last_possible for account in missing_accounts):
            return None  # the account exists, but in another cluster
        if any(account in self.migrating for account in legs):
            return None
        if missing_accounts:
            return Status.UNKNOWN_ACCOUNT
        if is_zero:
            return Status.COMMITTED
        if self.busy(legs):
            return None
        return self._check_funds_and_conditions(legs, item.conditions)

    def _check_funds_and_conditions(self, legs: dict[AccountId, int], conditions: tuple[int, ...]) -> Status:
        for account, delta in legs.items():
            if self.balances[account] + delta < 0:
                return Status.INSUFFICIENT_FUNDS
            if self.balances[account] + delta > BALANCE_MAX:
                return Status.INVALID
        for account, kind, value in batched(conditions, 3):
            if account not in legs:
                continue
            if kind == Condition.BALANCE_AT_LEAST and self.balances[account] < value:
                return Status.INSUFFICIENT_FUNDS
            if kind == Condition.VERSION_EQUALS and self.versions[account] != value:
                return Status.CONDITION_FAILED
        return Status.COMMITTED

    # --- bulks ---------------------------------------------------------------------------

    def _bulk(self, bulk: BulkEntry, changed_accounts: set[AccountId]) -> None:
        session = self._touch_session(bulk.session)
        if session is None:
            return
        session.settle(bulk.settled_below)
        tx = TxId(bulk.session, bulk.number)
        if not bulk.senders or not session.may_run(bulk.number):
            return
        if self.is_held(tx) or tx in self.unfinished:
            return
        statuses, committed = self._run_bulk(bulk)
        legs = dict.fromkeys(sorted(account for row in committed for account in row[:2]), 0)
        for sender, receiver, amount in committed:
            legs[sender] -= amount
            legs[receiver] += amount
        if all(account in self.balances for account in legs):
            self._apply_deltas(legs, changed_accounts, even_zero=True)
            self.statuses_by_bulk[tx] = statuses
            verdict = Verdict(Status.COMMITTED, self.slot, self._versions_and_balances(legs))
            self._record_outcome(bulk.session, session, bulk.number, verdict)
            return
        local_legs = {account: delta for account, delta in legs.items() if account in self.balances}
        destinations = _destinations(bulk)
        homes = tuple(self.cluster_id if account in local_legs else destinations[account] for account in legs)
        is_packed = isinstance(bulk, PackedBulk)
        self.held[tx] = Held(
            self.cluster_id, self.slot, _flatten(local_legs), _flatten(legs), homes, statuses, is_packed
        )
        self.whole.prepared(self.cluster_id, tx, self._prepared_part(_flatten(local_legs), even_zero=True))

    def _run_bulk(self, bulk: BulkEntry) -> tuple[bytes, list[tuple[AccountId, AccountId, int]]]:
        """The status of each transfer, and the transfers that commit."""
        destinations = _destinations(bulk)
        balances = dict(self.balances)
        left_out: set[AccountId] = set()
        statuses: list[int] = []
        committed = []
        for sender, receiver, amount in zip(bulk.senders, bulk.receivers, bulk.amounts, strict=True):
            is_local = destinations[receiver] == self.cluster_id
            is_misplaced = isinstance(bulk, PackedBulk) and destinations[sender] != self.cluster_id
            needed = (sender, receiver) if is_local else (sender,)
            if not all(1 <= account <= self.last_possible for account in (sender, receiver)):
                statuses.append(Status.UNKNOWN_ACCOUNT)
            elif (
                any(account not in self.balances or account in left_out for account in needed)
                or self.busy(dict.fromkeys(needed, 0))
                or (receiver in self.balances) != is_local
                or is_misplaced
            ):
                statuses.append(NOT_RUN)
                left_out |= {sender, receiver}
            elif balances[sender] < amount:
                statuses.append(Status.INSUFFICIENT_FUNDS)
            else:
                statuses.append(Status.COMMITTED)
                committed.append((sender, receiver, amount))
                balances[sender] -= amount
                balances[receiver] = balances.get(receiver, 0) + amount
        return bytes(statuses), committed

    # --- across clusters -----------------------------------------------------------------

    def _apply_two_phase(self, entry: Entry, changed_accounts: set[AccountId]) -> None:
        if isinstance(entry, Convoy):
            self._prepare_convoy(entry)
        elif isinstance(entry, CrossPrepare):
            session = self._touch_session(entry.session)
            if session is not None:
                session.settle(entry.settled_below)
                for item in entry.items:
                    tx = TxId(entry.session, item.number)
                    self._prepare_as_coordinator(tx, session, item, isinstance(entry, ZeroPrepare))
        elif isinstance(entry, PartPrepare):
            self._advance_finished_below(entry.coordinator, entry.finished_below)
            for row in entry.rows:
                self._prepare_as_participant(entry.coordinator, row)
        elif isinstance(entry, Decide):
            for decision in entry.rows:
                self._decide_as_coordinator(decision, changed_accounts)
        elif isinstance(entry, PartDecide):
            self._advance_finished_below(entry.coordinator, entry.finished_below)
            for part_decision in entry.rows:
                tx = TxId(part_decision.session, part_decision.number)
                self._decide_as_participant(
                    entry.coordinator, tx, part_decision.attempt_slot, part_decision.commit, changed_accounts
                )
        elif isinstance(entry, Finish):
            for finished in entry.rows:
                self.unfinished.discard(TxId(finished.session, finished.number))
                self.unfinished_commits.discard(TxId(finished.session, finished.number))
                self.whole.finished(self.cluster_id, TxId(finished.session, finished.number))
        else:
            assert isinstance(entry, Audit)
            self.audit = max(self.audit, entry.number)

    def _prepare_as_coordinator(
        self, tx: TxId, session: ModelSession, item: CrossItem, is_zero: bool
    ) -> None:
        """Prepare a transaction, or abort it if this cluster's legs fail the checks."""
        if not session.may_run(item.number) or self.is_held(tx) or tx in self.unfinished:
            return
        local_legs = _legs_in(item.legs, item.homes, self.cluster_id)
        status = Status.INVALID
        leg_states: tuple[int, ...] = ()
        if _is_well_formed(item) and len(item.homes) == len(item.legs) // 2:
            missing_accounts = [account for account in local_legs if account not in self.balances]
            is_any_owned_elsewhere = any(1 <= account <= self.last_possible for account in missing_accounts)
            if is_any_owned_elsewhere or any(account in self.migrating for account in local_legs):
                self.unfinished.add(tx)  # the attempt is cancelled without an outcome
                return
            if missing_accounts:
                status = Status.UNKNOWN_ACCOUNT
            elif is_zero:
                status, local_legs = Status.COMMITTED, {}
            elif self.busy(local_legs):
                return
            else:
                status = self._check_funds_and_conditions(local_legs, item.conditions)
                leg_states = self._in_leg_order(
                    item.homes, {self.cluster_id: self._versions_and_balances(local_legs)}
                )
        if status != Status.COMMITTED:  # here, COMMITTED only means that the checks have passed
            self._record_outcome(tx.session, session, tx.number, Verdict(status, self.slot, leg_states))
            self.whole.decided(self.cluster_id, tx, self.slot, commit=False, legs={})
            self.unfinished.add(tx)
            return
        self.held[tx] = Held(self.cluster_id, self.slot, _flatten(local_legs), item.legs, item.homes)
        self.whole.prepared(self.cluster_id, tx, self._prepared_part(_flatten(local_legs)))

    def _prepare_as_participant(self, coordinator: ClusterId, row: PrepareRow) -> None:
        tx = TxId(row.session, row.number)
        held = self.held.get(tx)
        if held is not None:
            if (
                held.coordinator == coordinator
                and held.legs == tuple(row.legs)
                and row.attempt_slot > held.at
            ):
                # A later attempt of the same transaction takes over the locks.
                self.held[tx] = held._replace(at=row.attempt_slot)
            return
        finished_below = self._finished_below.get(coordinator, 0)
        if row.attempt_slot < finished_below or self._is_decided(tx, coordinator, row.attempt_slot):
            return
        legs = dict(zip(row.legs[::2], row.legs[1::2], strict=True))
        if any(account not in self.balances for account in legs) or self.busy(legs):
            return
        # A convoy can name an account in several legs. Each is checked against the balance before all.
        each_leg = [self._check_funds_and_conditions(dict([leg]), ()) for leg in _pairs(tuple(row.legs))]
        if not any(each_leg) and self._check_funds_and_conditions(legs, row.conditions) == Status.COMMITTED:
            self.held[tx] = Held(coordinator, row.attempt_slot, tuple(row.legs))
            self.whole.prepared(self.cluster_id, tx, self._prepared_part(tuple(row.legs)))

    def _prepared_part(self, legs: tuple[int, ...], even_zero: bool = False) -> Part:
        """This cluster's legs, with the version and balance that each account will have after a commit.

        A leg with a delta of 0 creates a new version only if ``even_zero`` is set.
        """
        versions, balances = dict(self.versions), dict(self.balances)
        states_after_commit: list[int] = []
        for account, delta in _pairs(legs):
            versions[account] += 1 if delta or even_zero else 0
            balances[account] += delta
            states_after_commit += (versions[account], balances[account])
        return Part(legs, tuple(states_after_commit))

    def _decide_as_coordinator(self, row: DecideRow, changed_accounts: set[AccountId]) -> None:
        tx = TxId(row.session, row.number)
        held = self.held.get(tx)
        if held is None or not held.homes:  # only the coordinator stores ``homes``
            return
        del self.held[tx]
        self.unfinished.add(tx)
        if tx in self.members:
            self._decide_convoy(tx, held, row, changed_accounts)
            return
        legs_by_cluster = {home: _flatten(_legs_in(held.all_legs, held.homes, home)) for home in held.homes}
        if not held.legs:  # a zero transfer
            legs_by_cluster = dict.fromkeys(held.homes, ())
            if not self._may_end_zero(tx, held.all_legs[0]):
                return
        if row.status == MOVED and not held.statuses:  # the attempt is cancelled without an outcome
            return
        parts = self.whole.decided(
            self.cluster_id, tx, held.at, row.status == Status.COMMITTED, legs_by_cluster
        )
        states = reported = tuple(row.states)
        if row.status == Status.COMMITTED:
            self.unfinished_commits.add(tx)
            states = expected_states = self._in_leg_order(
                held.homes, {cluster: part.after for cluster, part in parts.items()}
            )
            if held.is_packed:  # the decision has only the participants' states
                others = sorted(parts.keys() - {self.cluster_id})
                expected_states = tuple(value for cluster in others for value in parts[cluster].after)
            if reported != expected_states:
                raise ModelError(f"{tx} reports {row.states}, not {expected_states}")
            self._commit(held.legs, changed_accounts, even_zero=bool(held.statuses))
        elif held.legs and not held.is_packed:
            local_legs = _legs_in(held.all_legs, held.homes, self.cluster_id)
            reported_states = zip(held.homes, _pairs(reported), strict=True)
            local_states = [state for home, state in reported_states if home == self.cluster_id]
            if local_states != _pairs(self._versions_and_balances(local_legs)):
                raise ModelError(f"{tx} aborts and reports {row.states}")
        session = self.sessions.get(row.session)
        if not row.status if session is None else session.in_window(row.number):
            if held.statuses:
                self.statuses_by_bulk[tx] = bytes(NOT_RUN if row.status else s for s in held.statuses)
                states = () if row.status else states
            self._record_outcome(row.session, session, row.number, Verdict(row.status, self.slot, states))

    def _may_end_zero(self, tx: TxId, payer: AccountId) -> bool:
        """Whether this cluster may record an outcome for the zero transfer ``tx`` now.

        The transfer must still lack one, and its payer must be in this cluster and not migrating.
        """
        session = self.sessions.get(tx.session)
        if session is None or not session.may_run(tx.number):
            return False
        return payer in self.balances and payer not in self.migrating

    def _commit(
        self, legs: tuple[int, ...], changed_accounts: set[AccountId], even_zero: bool = False
    ) -> None:
        for account, delta in _pairs(legs):
            self._apply_deltas({account: delta}, changed_accounts, even_zero)
        self.total += sum(legs[1::2])

    def _decide_as_participant(
        self,
        coordinator: ClusterId,
        tx: TxId,
        attempt_slot: Slot,
        commit: bool,
        changed_accounts: set[AccountId],
    ) -> None:
        held = self.held.get(tx)
        if held is not None and held.coordinator == coordinator:
            if attempt_slot < held.at:
                return
            del self.held[tx]
            self.whole.settled(self.cluster_id, tx, (coordinator, attempt_slot), commit)
            if commit:
                self._commit(held.legs, changed_accounts)
        finished_below = self._finished_below.get(coordinator, 0)
        if not self._is_decided(tx, coordinator, attempt_slot) and attempt_slot >= finished_below:
            self._decided_attempts[tx] = (coordinator, attempt_slot, commit)

    def _is_decided(self, tx: TxId, coordinator: ClusterId, attempt_slot: Slot) -> bool:
        """Whether this participant has committed ``tx``, or has aborted this attempt or a later one."""
        last_attempt = self._decided_attempts.get(tx)
        if last_attempt is None:
            return False
        last_coordinator, last_slot, is_committed = last_attempt
        return is_committed or (last_coordinator == coordinator and last_slot >= attempt_slot)

    def _advance_finished_below(self, coordinator: ClusterId, below: Slot) -> None:
        """Record that the coordinator has finished all attempts before slot ``below``, and forget them."""
        if below > self._finished_below.get(coordinator, 0):
            self._finished_below[coordinator] = below
            finished_txs = [
                tx
                for tx, (tx_coordinator, attempt_slot, _) in self._decided_attempts.items()
                if tx_coordinator == coordinator and attempt_slot < below
            ]
            for tx in finished_txs:
                del self._decided_attempts[tx]

    def _in_leg_order(
        self, homes: tuple[ClusterId, ...], states_by_cluster: dict[ClusterId, tuple[int, ...]]
    ) -> tuple[int, ...]:
        """(version, balance) of each leg, in leg order; (-1, -1) if the leg's cluster reported nothing."""
        remaining_states = {cluster: list(values) for cluster, values in states_by_cluster.items()}
        ordered_states: list[int] = []
        for home in homes:
            values = remaining_states.get(home)
            ordered_states += (values.pop(0), values.pop(0)) if values else (-1, -1)
        return tuple(ordered_states)

    # --- convoys -------------------------------------------------------------------------

    def _prepare_convoy(self, convoy: Convoy) -> None:
        """Prepare a convoy, but only if all its transactions would succeed when run one after the other."""
        for member in convoy.members:
            if (session := self._touch_session(member.session)) is not None:
                session.settle(member.settled_below)
        (whole,) = convoy.items
        members: dict[TxId, CrossItem] = {}
        legs, homes = whole.legs, whole.homes
        for member, (size, *conditions) in zip(convoy.members, convoy.shapes, strict=True):
            item = CrossItem(member.number, 0, legs[: 2 * size], homes[:size], tuple(conditions))
            members[TxId(member.session, member.number)] = item
            legs, homes = legs[2 * size :], homes[size:]
        if type(convoy) is Convoy and len({frozenset(item.homes) for item in members.values()}) > 1:
            raise ModelError("a convoy of mixed participants is logged as one that release 0.11 would apply")
        own_legs = _part_in(whole.legs, whole.homes, self.cluster_id)
        accounts = dict(_pairs(own_legs))
        if len(members) < len(convoy.members) or not accounts.keys() <= self.balances.keys():
            return
        if self.busy(accounts):
            return
        states = {account: (self.versions[account], self.balances[account]) for account in accounts}
        for tx, item in members.items():
            session = self.sessions.get(tx.session)
            if session is None or not session.may_run(tx.number):
                return
            if self.is_held(tx) or tx in self.unfinished_commits or _run_on(states, item, [self.cluster_id]):
                return
        tx = TxId(convoy.session, whole.number)
        self.held[tx] = Held(self.cluster_id, self.slot, own_legs, whole.legs, whole.homes)
        self.members[tx] = members
        self.whole.prepared(self.cluster_id, tx, self._prepared_part(own_legs))

    def _decide_convoy(self, tx: TxId, held: Held, row: DecideRow, changed_accounts: set[AccountId]) -> None:
        members = self.members.pop(tx)
        legs_by_cluster = {home: _part_in(held.all_legs, held.homes, home) for home in set(held.homes)}
        parts = self.whole.decided(self.cluster_id, tx, held.at, not row.status, legs_by_cluster)
        if row.status:
            self._abort_members(members, held, row)
            return
        self.convoys += 1
        states: dict[AccountId, tuple[int, int]] = {}
        for part in parts.values():
            for (account, delta), (version, balance) in zip(
                _pairs(part.legs), _pairs(part.after), strict=True
            ):
                states.setdefault(account, (version - bool(delta), balance - delta))
        self._commit(held.legs, changed_accounts)
        for member, item in members.items():
            if status := _run_on(states, item, item.homes):
                raise ModelError(f"{member} commits in a convoy despite {Status(status).name.lower()}")
            self._end_member(member, Status.COMMITTED, item, states)

    def _abort_members(self, members: dict[TxId, CrossItem], held: Held, row: DecideRow) -> None:
        """After a convoy has failed to prepare, abort those of its transactions that caused the failure.

        A transaction is at fault if one of its accounts stayed locked, or one of its clusters did not answer.
        If the cause is a lack of money or a condition, it must fail both on its own and after the earlier
        transactions.
        """
        legs = zip(held.all_legs[::2], held.homes, _pairs(tuple(row.states)), strict=False)
        voted = {account: state for account, home, state in legs if home in row.parts}
        own = {account: (self.versions[account], self.balances[account]) for account in held.legs[::2]}
        in_turn = dict(voted)
        for member, item in members.items():
            if row.status in (Status.INSUFFICIENT_FUNDS, Status.CONDITION_FAILED):
                if _run_on(in_turn, item, row.parts) and (status := _run_on(dict(voted), item, row.parts)):
                    self._end_member(member, status, item, own | voted)
            elif row.status == Status.PARTICIPANT_UNAVAILABLE:
                if set(item.homes) & set(row.parts or item.homes):
                    self._end_member(member, row.status, item, own)
            elif row.status == Status.LOCK_TIMEOUT and (-1, -1) in map(voted.get, item.legs[::2]):
                self._end_member(member, row.status, item, own)

    def _end_member(
        self, member: TxId, status: int, item: CrossItem, states: dict[AccountId, tuple[int, int]]
    ) -> None:
        # A member has no attempt of its own here. A deposed leader may have given this slot to one.
        self.whole.decided(self.cluster_id, member, 0, not status, legs={})
        values = tuple([value for account in item.legs[::2] for value in states.get(account, (-1, -1))])
        session = self.sessions.get(member.session)
        if not status if session is None else session.in_window(member.number):
            self._record_outcome(member.session, session, member.number, Verdict(status, self.slot, values))


def _run_on(states: dict[AccountId, tuple[int, int]], item: CrossItem, clusters: Container[ClusterId]) -> int:
    """Run ``item`` on ``states``, which maps accounts to (version, balance), and return its status.

    Only its legs in ``clusters`` count, since the members of a convoy may disagree on where an account is.
    If the transaction commits, ``states`` is updated.
    """
    placed = zip(_pairs(item.legs), item.homes, strict=True)
    legs = {account: delta for (account, delta), home in placed if home in clusters and account in states}
    if any(states[account][1] + delta < 0 for account, delta in legs.items()):
        return Status.INSUFFICIENT_FUNDS
    for account, kind, value in batched(item.conditions, 3):
        if account in legs and kind == Condition.BALANCE_AT_LEAST and states[account][1] < value:
            return Status.INSUFFICIENT_FUNDS
        if account in legs and kind == Condition.VERSION_EQUALS and states[account][0] != value:
            return Status.CONDITION_FAILED
    for account, delta in legs.items():
        states[account] = (states[account][0] + bool(delta), states[account][1] + delta)
    return Status.COMMITTED


def _part_in(legs: tuple[int, ...], homes: tuple[ClusterId, ...], cluster: ClusterId) -> tuple[int, ...]:
    """The legs in ``cluster``, as flat (account, delta) pairs. ``homes`` has the cluster of each leg.

    An account may occur in several legs.
    """
    return tuple(
        [value for leg, home in zip(_pairs(legs), homes, strict=True) if home == cluster for value in leg]
    )


def _destinations(bulk: BulkEntry) -> dict[AccountId, ClusterId]:
    """For each account, the cluster to which the bulk would send a payment."""
    return dict.fromkeys(bulk.accounts, bulk.to) if isinstance(bulk, Bulk) else bulk.home_by_account


def _legs_in(legs: tuple[int, ...], homes: tuple[ClusterId, ...], cluster: ClusterId) -> dict[AccountId, int]:
    triples = zip(legs[::2], legs[1::2], homes, strict=False)
    return {account: delta for account, delta, home in triples if home == cluster}


def _flatten(legs: dict[AccountId, int]) -> tuple[int, ...]:
    return tuple([value for pair in legs.items() for value in pair])


def _pairs(flat: tuple[int, ...]) -> list[tuple[int, int]]:
    return list(zip(flat[::2], flat[1::2], strict=True))


def _is_well_formed(item: Item | CrossItem) -> bool:
    """Whether the transaction has 2–16 legs on distinct accounts, and its deltas sum to zero.

    Also, no delta may exceed ``AMOUNT_MAX``. There may be up to 16 conditions, each on an account of a leg.
    """
    if len(item.legs) % 2 or not 2 <= len(item.legs) // 2 <= 16:
        return False
    accounts, deltas = item.legs[::2], item.legs[1::2]
    if len(set(accounts)) != len(accounts) or sum(deltas) != 0:
        return False
    if any(abs(delta) > AMOUNT_MAX for delta in deltas):
        return False
    if len(item.conditions) % 3 or len(item.conditions) // 3 > 16:  # each is (account, kind, value)
        return False
    kinds = (Condition.BALANCE_AT_LEAST, Condition.VERSION_EQUALS)
    return all(account in accounts and kind in kinds for account, kind, _ in batched(item.conditions, 3))
