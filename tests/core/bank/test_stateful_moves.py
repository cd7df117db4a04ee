"""Hypothesis migrates accounts back and forth between two clusters, while a client sends payments.

Every migration message and client request may arrive at any time, and more than once. Replies to the client
may be lost. Even so, a transaction must run at most once, an account must have at most one owner, and every
balance must match the transactions that committed.
"""

from itertools import chain
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from consensus.core.bank.audit import AccountCut, accounts_in_flight, audited_accounts, commits, report, total
from consensus.core.bank.machine import Machine, Result
from consensus.core.bank.migration_rules import (
    BatchEnded,
    BatchProgress,
    BatchStarted,
    accounts_to_send,
    session_chunks,
)
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied
from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.messages.entries import (
    Abort,
    Audit,
    Entry,
    EvictSessions,
    Item,
    MoveActivate,
    MoveDrop,
    MoveFinish,
    MoveFlip,
    MoveInstall,
    MovePrepare,
    MoveReserve,
    MoveRollback,
    OpenSession,
    Resolve,
    Transact,
)
from consensus.protocol.messages.migration import Step
from consensus.protocol.types import ClusterId, Slot
from tests.core.bank.batches import ALICE, apply_to_both, make_replicated_clusters, other_cluster, rows_of

ACCOUNTS_PER_CLUSTER = 3
ACCOUNT_COUNT = 2 * ACCOUNTS_PER_CLUSTER
INITIAL_BALANCE = 50
CHUNK_BYTES = 100
CLUSTER = st.sampled_from((1, 2))
PLAN_ID = b"p" * 16


def initial_owner(account: int) -> ClusterId:
    return 1 if account <= ACCOUNTS_PER_CLUSTER else 2


class MovingAccounts(RuleBasedStateMachine):
    """Each rule is one event, such as a client request or the arrival of a message at a cluster."""

    def __init__(self) -> None:
        super().__init__()
        self.replicas = make_replicated_clusters(ACCOUNTS_PER_CLUSTER, INITIAL_BALANCE)
        self.expected_balances = dict.fromkeys(range(1, ACCOUNT_COUNT + 1), INITIAL_BALANCE)
        self.known_owners = {account: {initial_owner(account)} for account in self.expected_balances}
        """The clusters that have ever owned each account. The client may send requests to any of them."""
        self.legs_by_number: list[tuple[int, ...]] = []
        """The legs of each of the client's transactions, as (payer, -amount, payee, amount)."""
        self.first_outcomes: dict[int, Outcome] = {}
        self.answered_numbers: set[int] = set()
        self.evicted_outcomes: set[tuple[ClusterId, int]] = set()
        """(cluster, number) of the outcomes that were lost when the session was evicted.

        Such a transaction may run again, but only in the other cluster.
        """
        self.sent_requests: list[tuple[ClusterId, Entry]] = []
        self.sent_messages: list[tuple[ClusterId, Entry]] = []
        """(destination, entry) of every migration message that a source has sent."""
        self.sessions_sent_until: dict[ClusterId, Slot] = {1: 0, 2: 0}
        """By source: the slot up to which the other cluster has the source's session updates."""
        self.slot_when_sent: dict[tuple[ClusterId, int], Slot] = {}
        """By (source, batch number): the source's slot when it last sent the batch."""
        self.plan_part_count = 0
        self.audit_count = 0
        for cluster in (1, 2):
            self.apply(cluster, OpenSession(ALICE))

    def state(self, cluster: ClusterId) -> BankState:
        return self.replicas[cluster][0].state

    # --- applying ----------------------------------------------------------------------

    def apply(self, cluster: ClusterId, *entries: Entry) -> list[Result]:
        """Apply the entries to both replicas, check the outcomes, and react to migration results."""
        results = apply_to_both(self.replicas[cluster], *entries)
        for result in results:
            if isinstance(result, Applied):
                for number, outcome in zip(result.numbers, result.outcomes, strict=True):
                    self.check_outcome(cluster, self.state(cluster).slot, number, outcome)
            elif isinstance(result, BatchStarted):
                self.on_batch_started(cluster, result)
            elif isinstance(result, BatchEnded):
                self.on_batch_ended(cluster, result)
            elif isinstance(result, BatchProgress):
                self.on_batch_progress(cluster, result)
        return results

    def check_outcome(self, cluster: ClusterId, slot: Slot, number: int, outcome: Outcome) -> None:
        """Check that the transaction has not run twice, and update the balances if it just committed."""
        if not self.evicted_outcomes & {(1, number), (2, number)}:
            assert self.first_outcomes.setdefault(number, outcome) == outcome, (
                f"{number} has a second outcome"
            )
        # In these tests, the node id in a ballot is the id of the cluster that applied the entry.
        has_just_run = outcome.slot == slot and outcome.ballot.node == cluster
        assert not has_just_run or (cluster, number) not in self.evicted_outcomes, f"{number} runs here again"
        if has_just_run and outcome.status == Status.COMMITTED:
            legs = self.legs_by_number[number]
            for account, delta in zip(legs[::2], legs[1::2], strict=True):
                self.expected_balances[account] += delta

    # --- client ------------------------------------------------------------------------

    @property
    def settled_below(self) -> int:
        """The lowest transaction number whose outcome the client has not received."""
        return min(self.unanswered_numbers(), default=len(self.legs_by_number))

    def unanswered_numbers(self) -> list[int]:
        return [number for number in range(len(self.legs_by_number)) if number not in self.answered_numbers]

    def send_request(self, cluster: ClusterId, entry: Entry, is_reply_delivered: bool) -> None:
        self.sent_requests.append((cluster, entry))
        for result in self.apply(cluster, entry):
            if is_reply_delivered and isinstance(result, Applied):
                self.answered_numbers.update(result.numbers)

    def known_owners_of_payer(self, number: int) -> list[ClusterId]:
        return sorted(self.known_owners[self.payer(number)])

    def payer(self, number: int) -> int:
        legs = self.legs_by_number[number]
        return next(account for account, delta in zip(legs[::2], legs[1::2], strict=True) if delta < 0)

    @precondition(lambda self: any(len(self.state(cluster).accounts) > 1 for cluster in (1, 2)))
    @rule(amount=st.integers(1, 40), is_reply_delivered=st.booleans(), data=st.data())
    def pay(self, amount: int, is_reply_delivered: bool, data: st.DataObject) -> None:
        """Pay between two accounts of one cluster. Send the request there, or to a former owner."""
        accounts_by_cluster = [sorted(self.state(cluster).accounts) for cluster in (1, 2)]
        accounts = data.draw(st.sampled_from([ids for ids in accounts_by_cluster if len(ids) > 1]))
        payer, payee = data.draw(st.permutations(accounts))[:2]
        self.legs_by_number.append((payer, -amount, payee, amount))
        self.send_transaction(data, len(self.legs_by_number) - 1, is_reply_delivered)

    @precondition(lambda self: self.settled_below < len(self.legs_by_number))
    @rule(is_reply_delivered=st.booleans(), data=st.data())
    def retry(self, is_reply_delivered: bool, data: st.DataObject) -> None:
        number = data.draw(st.sampled_from(self.unanswered_numbers()))
        self.send_transaction(data, number, is_reply_delivered)

    def send_transaction(self, data: st.DataObject, number: int, is_reply_delivered: bool) -> None:
        cluster = data.draw(st.sampled_from(self.known_owners_of_payer(number)))
        entry = Transact(ALICE, self.settled_below, [Item(number, self.legs_by_number[number], ())])
        self.send_request(cluster, entry, is_reply_delivered)

    @precondition(lambda self: self.settled_below < len(self.legs_by_number))
    @rule(is_reply_delivered=st.booleans(), use_resolve=st.booleans(), data=st.data())
    def give_up(self, is_reply_delivered: bool, use_resolve: bool, data: st.DataObject) -> None:
        number = data.draw(st.sampled_from(self.unanswered_numbers()))
        payer = self.payer(number)
        cluster = data.draw(st.sampled_from(self.known_owners_of_payer(number)))
        resolve_entry = Resolve(ALICE, [number], (payer,))
        abort_entry = Abort(ALICE, number, Status.LOCK_TIMEOUT, payer)
        self.send_request(cluster, resolve_entry if use_resolve else abort_entry, is_reply_delivered)

    @precondition(lambda self: self.sent_requests)
    @rule(data=st.data())
    def a_request_arrives_late(self, data: st.DataObject) -> None:
        self.apply(*data.draw(st.sampled_from(self.sent_requests)))

    @rule(cluster=CLUSTER, die_roll=st.integers(0, 5))
    def evict(self, cluster: ClusterId, die_roll: int) -> None:
        """Evict the session. The client never reopens it, so its further requests there are refused."""
        session = self.state(cluster).sessions.get(ALICE)
        if session is not None and die_roll == 0:  # makes evictions rare
            self.evicted_outcomes.update((cluster, number) for number in session.outcomes)
            self.apply(cluster, EvictSessions([ALICE]))

    # --- source ------------------------------------------------------------------------

    @rule(
        cluster=CLUSTER,
        accounts=st.lists(st.integers(1, ACCOUNT_COUNT), min_size=1, max_size=3),
        step_count=st.sampled_from((0, 1, 2, 3, 4, 4, 4, 4)),
    )
    def move(self, cluster: ClusterId, accounts: list[int], step_count: int) -> None:
        """Start a migration, and run the first ``step_count`` of reserve, install, flip and activate.

        Other rules may run the remaining steps later. The flip is where the source gives up ownership.
        """
        self.plan_part_count += 1
        prepare = MovePrepare(PLAN_ID, self.plan_part_count, other_cluster(cluster), tuple(accounts))
        batch = self.apply(cluster, prepare)[0]
        assert isinstance(batch, BatchStarted)
        if not batch.answer.taken:  # the batch contains no accounts
            return
        reserve, install = self.sent_messages[-2:]
        if step_count > 0:
            self.apply(*reserve)
        if step_count > 1:
            self.apply(*install)
        if step_count > 2:
            self.flip_batch(cluster, batch.answer.number)
        if step_count > 3:
            self.apply(*self.sent_messages[-1])  # the MoveActivate, if the flip succeeded

    def on_batch_started(self, cluster: ClusterId, batch: BatchStarted) -> None:
        number = batch.answer.number
        if batch.answer.taken:
            self.send_batch(cluster, number)

    def send_batch(self, cluster: ClusterId, number: int) -> None:
        state = self.state(cluster)
        self.slot_when_sent[cluster, number] = state.slot
        chunks = list(session_chunks(state, number, CHUNK_BYTES, self.sessions_sent_until[cluster])) or [[]]
        self.send_to_destination(cluster, MoveReserve(cluster, number, state.moves.finished_below))
        # A real source sends each chunk only after the previous one is applied. Chunks therefore
        # arrive in order, and this test can join them into one entry.
        accounts = accounts_to_send(state, number)
        self.send_to_destination(
            cluster, MoveInstall(cluster, number, accounts, list(chain.from_iterable(chunks)))
        )

    def send_to_destination(self, cluster: ClusterId, entry: Entry) -> None:
        self.sent_messages.append((other_cluster(cluster), entry))

    def batches_in_phase(self, phase: Phase) -> list[tuple[ClusterId, int]]:
        return [
            (cluster, number)
            for cluster in (1, 2)
            for number, batch in self.state(cluster).moves.batches.items()
            if batch.phase == phase
        ]

    @precondition(lambda self: self.batches_in_phase(Phase.MIGRATING))
    @rule(data=st.data())
    def a_new_leader_resends_a_batch(self, data: st.DataObject) -> None:
        cluster, number = data.draw(st.sampled_from(self.batches_in_phase(Phase.MIGRATING)))
        self.sessions_sent_until[cluster] = 0
        self.send_batch(cluster, number)

    @precondition(lambda self: self.batches_in_phase(Phase.MIGRATING))
    @rule(data=st.data())
    def roll_back(self, data: st.DataObject) -> None:
        cluster, number = data.draw(st.sampled_from(self.batches_in_phase(Phase.MIGRATING)))
        self.apply(cluster, MoveRollback(number))

    @precondition(lambda self: self.batches_in_phase(Phase.MIGRATING))
    @rule(data=st.data())
    def flip(self, data: st.DataObject) -> None:
        """Flip a migrating batch, provided that the destination has installed it."""
        self.flip_batch(*data.draw(st.sampled_from(self.batches_in_phase(Phase.MIGRATING))))

    def flip_batch(self, cluster: ClusterId, number: int) -> None:
        if self.state(other_cluster(cluster)).moves.step((cluster, number)) == Step.INSTALLED:
            sent_slot = self.slot_when_sent[cluster, number]
            self.sessions_sent_until[cluster] = max(self.sessions_sent_until[cluster], sent_slot)
            self.apply(cluster, MoveFlip(number))

    def on_batch_ended(self, cluster: ClusterId, result: BatchEnded) -> None:
        finished_below = self.state(cluster).moves.finished_below
        entry_type: Any = MoveActivate if result.phase == Phase.FLIPPED else MoveDrop
        self.send_to_destination(cluster, entry_type(cluster, result.number, finished_below))

    # --- destination -------------------------------------------------------------------

    @precondition(lambda self: self.sent_messages)
    @rule(data=st.data())
    def a_message_arrives(self, data: st.DataObject) -> None:
        """Usually deliver one of the last four messages, and sometimes any message sent so far."""
        may_be_old = data.draw(st.integers(0, 5)) == 0
        candidates = self.sent_messages if may_be_old else self.sent_messages[-4:]
        cluster, entry = data.draw(st.sampled_from(candidates))
        self.apply(cluster, entry)

    def on_batch_progress(self, cluster: ClusterId, progress: BatchProgress) -> None:
        for account in progress.accounts:
            self.known_owners[account].add(cluster)
        source, number = progress.source, progress.number
        is_final_step = progress.step in (Step.ACTIVE, Step.DROPPED)
        if is_final_step and number in self.state(source).moves.batches:
            self.apply(source, MoveFinish([number]))

    # --- restoring a replica, and auditing -------------------------------------------------

    @rule(cluster=CLUSTER)
    def a_replica_starts_from_rows_and_an_audit_adds_up(self, cluster: ClusterId) -> None:
        first_replica, _ = self.replicas[cluster]
        self.replicas[cluster][1] = Machine(BankState.restore(rows_of(first_replica.state)), cluster)
        self.audit_count += 1
        for cluster in (1, 2):
            self.apply(cluster, Audit(self.audit_count))
        reports = [report(self.state(cluster), cluster, self.audit_count) for cluster in (1, 2)]
        assert total(reports)[0] == INITIAL_BALANCE * ACCOUNT_COUNT
        audited_rows: list[tuple[int, int, int]] = []
        for cluster_report in reports:
            cut = AccountCut(self.state(cluster_report.cluster))
            audited_rows += audited_accounts(
                cut.rows(0, 2 * ACCOUNT_COUNT)[0], cluster_report, commits(reports)
            )
            audited_rows += accounts_in_flight(cut.arriving, cluster_report.cluster, reports)
        assert len({account for account, _, _ in audited_rows}) == len(audited_rows) == ACCOUNT_COUNT
        assert sum(balance for _, balance, _ in audited_rows) == INITIAL_BALANCE * ACCOUNT_COUNT

    # --- invariants ------------------------------------------------------------------------

    @invariant()
    def accounts_have_one_owner_and_the_expected_balance(self) -> None:
        if not self.replicas:
            return
        owned_accounts = [item for cluster in (1, 2) for item in self.state(cluster).accounts.items()]
        balances = {account_id: account.balance for account_id, account in owned_accounts}
        assert len(owned_accounts) == len(balances), "an account has two owners"
        # Add the accounts that the source has given up, but that the destination does not own yet.
        for cluster in (1, 2):
            for (source, number), batch in self.state(cluster).moves.incoming.items():
                source_batch = self.state(source).moves.batches.get(number)
                if source_batch is not None and source_batch.phase == Phase.FLIPPED:
                    balances.update({account.id: account.balance for account in batch.accounts})
        assert balances == self.expected_balances

    @invariant()
    def replicas_agree(self) -> None:
        for first, second in self.replicas.values():
            assert first.state.digest() == second.state.digest()


@pytest.mark.long
@pytest.mark.parametrize("examples", [35, pytest.param(600, marks=pytest.mark.deep)])
def test_accounts_migrate_safely_despite_late_and_repeated_messages(examples: int) -> None:
    run_state_machine_as_test(
        MovingAccounts,
        settings=settings(
            max_examples=examples, stateful_step_count=60, deadline=None, derandomize=True, database=None
        ),
    )
