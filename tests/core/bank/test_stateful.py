"""Hypothesis applies transactions, retries, prepares and decisions to two clusters, in any order.

Each cluster has two replicas. Their results are compared with those of a simple model, ``NaiveBank``.

The client is careless: it reuses a few transaction numbers for different transactions, at both coordinators.
Even so, no balance may fall below zero, the total money must stay constant, and no number may have two
outcomes in a cluster.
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

from consensus.core.bank.audit import report, total
from consensus.core.bank.machine import Machine, Result
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied, CrossPrepared, PartPrepared
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    Abort,
    Condition,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
    Entry,
    Finish,
    Item,
    OpenSession,
    PartDecide,
    PartPrepare,
    Resolve,
    Transact,
)
from consensus.protocol.messages.rows import decode_rows, encode_rows
from consensus.protocol.messages.txn import MOVED, DecisionRow, PrepareRow, TxRow
from consensus.protocol.types import ClusterId, SessionId, Slot, TxId
from tests.core.bank.batches import (
    ALICE,
    BOB,
    apply_to_both,
    make_replicated_clusters,
    other_cluster,
    rows_of,
)
from tests.core.bank.naive import NaiveBank

ACCOUNTS_PER_CLUSTER = 3
ACCOUNT_COUNT = 2 * ACCOUNTS_PER_CLUSTER
INITIAL_BALANCE = 50

CLUSTER = st.sampled_from((1, 2))
TX = st.builds(TxId, st.sampled_from((ALICE, BOB)), st.integers(0, 30))
ACCOUNT = st.integers(1, ACCOUNT_COUNT)
ANY_ACCOUNT = st.integers(1, ACCOUNT_COUNT + 1)
"""Includes one account that does not exist."""
AMOUNT = st.integers(1, 25) | st.integers(-25, 80)
type Leg = tuple[int, int]
"""(account, delta)"""
type Conditions = list[tuple[int, int, int]]
"""Each condition is (account, kind, value)."""


@st.composite
def payments(draw: st.DrawFn, accounts: st.SearchStrategy[int]) -> list[Leg]:
    """Legs whose deltas sum to zero. In most draws, their accounts are distinct."""
    ids = draw(st.lists(accounts, min_size=2, max_size=3, unique=draw(st.integers(0, 9)) > 0))
    deltas = [draw(AMOUNT) for _ in ids[1:]]
    return list(zip(ids, [-sum(deltas), *deltas], strict=True))


@st.composite
def conditions_on_legs(draw: st.DrawFn, legs: list[Leg]) -> Conditions:
    """At most one condition, on the account of one of the legs."""
    account = st.sampled_from([account for account, _ in legs])
    at_least = st.tuples(account, st.just(Condition.BALANCE_AT_LEAST), st.integers(0, 70))
    equals = st.tuples(account, st.just(Condition.VERSION_EQUALS), st.integers(0, 3))
    return draw(st.lists(at_least | equals, max_size=1))


def flatten(rows: list[Any]) -> tuple[int, ...]:
    return tuple(chain.from_iterable(rows))


def home_cluster(account: int) -> ClusterId:
    return 1 if account <= ACCOUNTS_PER_CLUSTER else 2


class TwoClusters(RuleBasedStateMachine):
    """Each rule is one event, such as a client request or the arrival of a message at a cluster."""

    def __init__(self) -> None:
        super().__init__()
        self.replicas = make_replicated_clusters(ACCOUNTS_PER_CLUSTER, INITIAL_BALANCE)
        self.models: dict[ClusterId, NaiveBank] = {}
        self.first_outcomes: dict[tuple[ClusterId, TxId], Outcome] = {}
        self.sent_prepares: list[tuple[ClusterId, ClusterId, PrepareRow]] = []
        """(coordinator, participant, row) of every prepare sent so far. Each may arrive at any time."""
        self.vote_by_attempt: dict[tuple[ClusterId, TxId, Slot], int] = {}
        """The status that the participant voted, by (coordinator, transaction, attempt slot)."""
        self.sent_decisions: list[tuple[ClusterId, ClusterId, DecisionRow]] = []
        self.acked_decisions: set[tuple[ClusterId, TxId, Slot]] = set()
        for cluster in (1, 2):
            first_account = (cluster - 1) * ACCOUNTS_PER_CLUSTER + 1
            last_account = cluster * ACCOUNTS_PER_CLUSTER
            self.models[cluster] = NaiveBank(
                cluster, first_account, last_account, ACCOUNT_COUNT, INITIAL_BALANCE
            )
            self.apply(cluster, OpenSession(ALICE), OpenSession(BOB))

    # --- applying ----------------------------------------------------------------------

    def apply(self, cluster: ClusterId, *entries: Entry) -> list[Result]:
        """Apply the entries to both replicas, and check that no transaction gets a second outcome."""
        results = apply_to_both(self.replicas[cluster], *entries)
        for result in results:
            if isinstance(result, Applied):
                for number, outcome in zip(result.numbers, result.outcomes, strict=True):
                    tx = TxId(result.session, number)
                    first_outcome = self.first_outcomes.setdefault((cluster, tx), outcome)
                    assert first_outcome == outcome, "a second outcome"
        return results

    def apply_and_get_answer(self, cluster: ClusterId, entry: Entry) -> tuple[int | None, Refusal | None]:
        """Apply an entry that concerns one transaction, and return (status, refusal)."""
        result = self.apply(cluster, entry)[0]
        assert isinstance(result, Applied)
        status = result.outcomes[0].status if result.outcomes else None
        refusal = result.refused[0][1] if result.refused else None
        return status, refusal

    # --- within a cluster ----------------------------------------------------------------

    @rule(cluster=CLUSTER, tx=TX, data=st.data())
    def transact(self, cluster: ClusterId, tx: TxId, data: st.DataObject) -> None:
        own_accounts = st.integers(1, ACCOUNTS_PER_CLUSTER).map(
            lambda n: n + (cluster - 1) * ACCOUNTS_PER_CLUSTER
        )
        legs = data.draw(payments(own_accounts) | payments(own_accounts) | payments(ANY_ACCOUNT))
        conditions = data.draw(conditions_on_legs(legs))
        entry = Transact(tx.session, 0, [Item(tx.number, flatten(legs), flatten(conditions))])
        answer = self.apply_and_get_answer(cluster, entry)
        assert answer == self.models[cluster].transact(tx, legs, conditions)

    @rule(cluster=CLUSTER, session=st.sampled_from((ALICE, BOB)), below=st.integers(0, 2))
    def settle(self, cluster: ClusterId, session: SessionId, below: int) -> None:
        """The client confirms that it has the outcomes of all numbers lower than ``below``."""
        self.apply(cluster, Transact(session, below, []))
        self.models[cluster].settle(session, below)

    @rule(cluster=CLUSTER, tx=TX, use_resolve=st.booleans(), die_roll=st.integers(0, 3))
    def give_up(self, cluster: ClusterId, tx: TxId, use_resolve: bool, die_roll: int) -> None:
        if die_roll != 0:  # makes this rule rare
            return
        reason = Status.COORDINATOR_TIMEOUT if use_resolve else Status.LOCK_TIMEOUT
        entry = Resolve(tx.session, [tx.number]) if use_resolve else Abort(tx.session, tx.number, reason)
        assert self.apply_and_get_answer(cluster, entry) == self.models[cluster].give_up(tx, reason)

    # --- across clusters -----------------------------------------------------------------

    @rule(tx=TX, data=st.data())
    def cross_prepare(self, tx: TxId, data: st.DataObject) -> None:
        legs = data.draw(payments(ACCOUNT).filter(lambda legs: len({home_cluster(a) for a, _ in legs}) == 2))
        conditions = data.draw(conditions_on_legs(legs))
        coordinator = home_cluster(legs[0][0])
        participant = other_cluster(coordinator)
        homes = tuple(home_cluster(account) for account, _ in legs)
        item = CrossItem(tx.number, 1, flatten(legs), homes, flatten(conditions))
        model = self.models[coordinator]
        has_outcome = tx in model.outcomes
        attempt = model.prepared.get(tx)  # (coordinator, attempt slot, legs)
        is_repeat = attempt is not None and attempt[0] == coordinator and not has_outcome
        refusal = None
        if attempt is not None and not has_outcome and not is_repeat:
            # The other cluster coordinates an attempt with the same id, which is prepared here.
            refusal = Refusal.MIGRATING
        elif not has_outcome and not is_repeat:
            refusal = model.refusal_reason(tx)
            if refusal is None and tx in self.replicas[coordinator][0].state.cross.unfinished:
                # An earlier attempt was rolled back, and the participant has not acknowledged that yet.
                refusal = Refusal.MIGRATING
        answer, prepare_result, *_ = self.apply(coordinator, CrossPrepare(tx.session, 0, [item]))
        slot = self.replicas[coordinator][0].state.slot
        assert isinstance(answer, Applied) and isinstance(prepare_result, CrossPrepared)
        if has_outcome or refusal is not None or is_repeat:
            assert bool(answer.numbers) == has_outcome and bool(prepare_result.prepared) == is_repeat
            assert [reason for _, reason in answer.refused] == ([] if refusal is None else [refusal])
            return
        is_malformed = model.malformed_status(legs) is not None
        own_legs = [leg for leg in legs if home_cluster(leg[0]) == coordinator]
        own_conditions = [condition for condition in conditions if home_cluster(condition[0]) == coordinator]
        # The model returns "locked", 0 if the transaction is prepared, or the reason to abort.
        verdict = (
            Status.INVALID if is_malformed else model.prepare(coordinator, tx, slot, own_legs, own_conditions)
        )
        if verdict == "locked":
            assert prepare_result.locked and not prepare_result.prepared and not answer.numbers
        elif verdict == 0:
            assert prepare_result.prepared == [tx] and not answer.numbers
            participant_legs = flatten([leg for leg in legs if home_cluster(leg[0]) == participant])
            participant_conditions = flatten(
                [condition for condition in conditions if home_cluster(condition[0]) == participant]
            )
            row = PrepareRow(tx.session, tx.number, slot, 1, participant_legs, participant_conditions)
            self.sent_prepares.append((coordinator, participant, row))
        else:
            assert [outcome.status for outcome in answer.outcomes] == [verdict]
            assert isinstance(verdict, int)
            model.outcomes[tx] = verdict
            self.sent_decisions.append(
                (coordinator, participant, DecisionRow(tx.session, tx.number, slot, False))
            )

    @precondition(lambda self: self.sent_prepares)
    @rule(data=st.data())
    def a_prepare_arrives(self, data: st.DataObject) -> None:
        coordinator, participant, row = data.draw(st.sampled_from(self.sent_prepares))
        tx = TxId(row.session, row.number)
        model = self.models[participant]
        result = self.apply(participant, PartPrepare(coordinator, self.finished_below(coordinator), [row]))[0]
        assert isinstance(result, PartPrepared)
        state = self.replicas[participant][0].state
        if (attempt := model.prepared.get(tx)) is not None:
            # If the prepared attempt has another coordinator or other legs, it must be decided first.
            # Until then, the participant votes MOVED (ADR 21).
            prepared_by, prepared_slot, prepared_legs = attempt
            is_same_part = prepared_by == coordinator and flatten(prepared_legs) == row.legs
            verdict: int | str = 0 if is_same_part else MOVED
            if is_same_part:
                model.prepared[tx] = (prepared_by, max(prepared_slot, row.attempt_slot), prepared_legs)
        elif row.attempt_slot < state.cross.finished_below.get(coordinator, 0) or model.is_over(
            tx, coordinator, row.attempt_slot
        ):
            # This is a late prepare of an attempt that is already decided.
            assert not result.votes and not result.locked
            return
        else:
            legs = list(zip(row.legs[::2], row.legs[1::2], strict=True))
            conditions = list(zip(*[iter(row.conditions)] * 3, strict=True))  # split into triples
            verdict = model.prepare(coordinator, tx, row.attempt_slot, legs, conditions)
        if verdict == "locked":
            assert result.locked == [row] and not result.votes
            return
        (vote,) = result.votes
        assert vote.status == verdict
        self.vote_by_attempt.setdefault((coordinator, tx, vote.attempt_slot), vote.status)

    @rule(cluster=CLUSTER, waits_for_vote=st.booleans(), data=st.data())
    def decide(self, cluster: ClusterId, waits_for_vote: bool, data: st.DataObject) -> None:
        """The coordinator follows the participant's vote. Without a vote, it waits or aborts."""
        model = self.models[cluster]
        coordinated_txs = [tx for tx, (coordinator, _, _) in model.prepared.items() if coordinator == cluster]
        if not coordinated_txs:
            return
        tx = data.draw(st.sampled_from(coordinated_txs))
        _, attempt_slot, _ = model.prepared[tx]
        vote = self.vote_by_attempt.get((cluster, tx, attempt_slot))
        if vote is None and waits_for_vote:
            return
        status = Status.PARTICIPANT_UNAVAILABLE if vote is None else vote
        self.apply(cluster, Decide([DecideRow(tx.session, tx.number, status)]))
        model.decide(tx, commit=not status)
        if status != MOVED and tx.number >= model.settled.get(tx.session, 0):
            model.outcomes[tx] = status
        self.sent_decisions.append(
            (cluster, other_cluster(cluster), DecisionRow(tx.session, tx.number, attempt_slot, not status))
        )
        opposite_status = 0 if status else 5  # 0 is COMMITTED, and 5 is LOCK_CONFLICT
        results = self.apply(cluster, Decide([DecideRow(tx.session, tx.number, opposite_status)]))
        assert all(not getattr(result, "decided", None) for result in results), "the first decision is final"

    @precondition(lambda self: self.sent_decisions)
    @rule(data=st.data())
    def a_decision_arrives(self, data: st.DataObject) -> None:
        coordinator, participant, row = data.draw(st.sampled_from(self.sent_decisions))
        tx = TxId(row.session, row.number)
        model = self.models[participant]
        self.apply(participant, PartDecide(coordinator, self.finished_below(coordinator), [row]))
        if tx in model.prepared:
            prepared_by, prepared_slot, _ = model.prepared[tx]
            if prepared_by == coordinator:
                if row.attempt_slot < prepared_slot:
                    return  # a decision on an earlier attempt does not affect the prepared attempt
                model.decide(tx, row.commit)
        finished_attempts = self.replicas[participant][0].state.cross.finished.items()
        model.finished = {
            TxId(session, number): (decision.coordinator, decision.attempt_slot, decision.commit)
            for (session, number), decision in finished_attempts
        }
        if (coordinator, tx, row.attempt_slot) not in self.acked_decisions:
            self.acked_decisions.add((coordinator, tx, row.attempt_slot))
            self.apply(coordinator, Finish([TxRow(tx.session, tx.number, row.attempt_slot)]))

    def finished_below(self, coordinator: ClusterId) -> Slot:
        """The slot below which all the coordinator's attempts are finished, as its leader would send it."""
        state = self.replicas[coordinator][0].state
        return state.cross.own_finished_below(state.slot + 1)

    # --- replicas --------------------------------------------------------------------------

    @rule(cluster=CLUSTER)
    def a_replica_restores_from_rows(self, cluster: ClusterId) -> None:
        rows = decode_rows(encode_rows(rows_of(self.replicas[cluster][0].state)))
        self.replicas[cluster][1] = Machine(BankState.restore(rows), cluster)

    # --- invariants ------------------------------------------------------------------------

    @invariant()
    def total_money_is_constant(self) -> None:
        reports = [report(self.replicas[cluster][0].state, cluster, 1) for cluster in (1, 2)]
        assert total(reports)[0] == ACCOUNT_COUNT * INITIAL_BALANCE

    @invariant()
    def replicas_and_model_agree(self) -> None:
        for cluster, (first_replica, second_replica) in self.replicas.items():
            state, model = first_replica.state, self.models[cluster]
            assert state.digest() == second_replica.state.digest()
            assert {a.id: a.balance for a in state.accounts.values()} == model.balance
            assert {a.id: a.version for a in state.accounts.values()} == model.version
            assert state.cross.locks == model.lock_holders and set(state.cross.undo) == set(
                model.lock_holders
            )
            assert min(model.balance.values()) >= 0
            status_by_tx = {
                TxId(session, number): outcome.status
                for session in state.sessions
                for number, outcome in state.sessions[session].outcomes.items()
            }
            assert status_by_tx == model.outcomes


@pytest.mark.long
@pytest.mark.parametrize("examples", [30, pytest.param(400, marks=pytest.mark.deep)])
def test_two_clusters_under_a_careless_client(examples: int) -> None:
    run_state_machine_as_test(
        TwoClusters,
        settings=settings(
            max_examples=examples, stateful_step_count=50, deadline=None, derandomize=True, database=None
        ),
    )
