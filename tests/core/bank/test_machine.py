"""The effect of log entries on a cluster's state, following the table in docs/protocol/log-entries.md.

The machine under test owns accounts 1 to 10 of the bank's 30, and each account starts with 100. ALICE and BOB
are client sessions, and a "number" identifies a transaction within its session.

Legs and conditions are flattened tuples. A transaction's legs are (account, delta) pairs, and an outcome's
legs are (version, balance) pairs. Conditions are (account, kind, value) triples.
"""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank import machine as machine_module
from consensus.core.bank import rules
from consensus.core.bank.machine import NO_NUMBER, Machine
from consensus.protocol.messages.client import Refusal, Status
from consensus.protocol.messages.entries import (
    Abort,
    Audit,
    Condition,
    EvictSessions,
    Item,
    NewView,
    OpenSession,
    Resolve,
    Transact,
    ViewSlot,
)
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, LEGS_MAX, OPEN_NUMBERS_MAX, Ballot
from tests.core.bank.batches import (
    ALICE,
    BALANCE,
    BALLOT,
    BOB,
    NOBODY,
    apply,
    apply_single_entry,
    balances,
    copy_of,
    cross_prepare_entry,
    make_machine,
    pay,
    run_transaction,
    transact,
    versions,
)


def are_ten_accounts_untouched(machine: Machine) -> bool:
    return balances(machine) == [BALANCE] * 10 and versions(machine) == [0] * 10


def set_balance(machine: Machine, account: int, balance: int) -> None:
    machine.state.accounts[account].balance = balance


# --- OpenSession, EvictSessions --------------------------------------------------------


def test_open_session_creates_the_session_only_once() -> None:
    machine = make_machine(sessions=())
    result = apply_single_entry(machine, OpenSession(ALICE))
    assert result.opened and not result.refused
    run_transaction(machine, 3, pay(1, 2, 5))
    session = machine.state.sessions[ALICE]
    assert apply_single_entry(machine, OpenSession(ALICE)).opened
    assert machine.state.sessions[ALICE] is session and 3 in session.outcomes


def test_open_session_is_refused_at_the_session_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine_module, "SESSIONS_MAX", 2)
    machine = make_machine(sessions=(ALICE, BOB))
    result = apply_single_entry(machine, OpenSession(NOBODY))
    assert result.refused == [(NO_NUMBER, Refusal.OVERLOADED)] and not result.opened
    assert NOBODY not in machine.state.sessions
    assert apply_single_entry(machine, OpenSession(ALICE)).opened, "reopening an existing session succeeds"


def test_evicted_session_is_forgotten_and_its_transactions_refused() -> None:
    machine = make_machine()
    run_transaction(machine, 0, pay(1, 2, 5))
    assert apply(machine, EvictSessions([ALICE, NOBODY])) == []
    assert list(machine.state.sessions) == [BOB]
    retry_result = apply_single_entry(machine, transact(0, pay(1, 2, 5)))
    assert retry_result.refused == [(0, Refusal.SESSION_EXPIRED)] and not retry_result.numbers
    assert balances(machine)[:2] == [95, 105], "the retry did not run"
    digest = machine.state.digest()
    apply(machine, EvictSessions([ALICE]))
    machine.state.slot -= 1  # the second eviction may change nothing but the slot
    assert machine.state.digest() == digest


def test_a_used_session_goes_to_the_end_of_the_eviction_order() -> None:
    machine = make_machine()
    assert list(machine.state.sessions) == [ALICE, BOB]
    run_transaction(machine, 0, pay(1, 2, 5))
    assert list(machine.state.sessions) == [BOB, ALICE]
    apply_single_entry(machine, Resolve(BOB, [0]))
    assert list(machine.state.sessions) == [ALICE, BOB]
    assert machine.state.sessions[BOB].used_slot == machine.state.slot


# --- Transact --------------------------------------------------------------------------


def test_a_payment_commits() -> None:
    machine = make_machine()
    outcome = apply_single_entry(machine, transact(7, pay(1, 2, 30))).outcomes[0]
    assert (outcome.status, outcome.slot, outcome.index, outcome.ballot) == (Status.COMMITTED, 2, 0, BALLOT)
    assert outcome.states == (1, 70, 1, 130)
    assert balances(machine)[:3] == [70, 130, 100] and versions(machine)[:3] == [1, 1, 0]


def test_a_repeated_number_returns_the_stored_outcome_and_runs_nothing() -> None:
    machine = make_machine()
    first_outcome = run_transaction(machine, 0, pay(1, 2, 30))
    retry_result = apply_single_entry(machine, transact(0, pay(3, 4, 99)))
    assert retry_result.outcomes == [first_outcome] and retry_result.numbers == [0]
    same_slot_results = apply(machine, transact(1, pay(1, 2, 1)), transact(1, pay(1, 2, 1)))
    assert same_slot_results[0].outcomes == same_slot_results[1].outcomes  # type: ignore[union-attr]
    assert balances(machine)[:4] == [69, 131, 100, 100]


def test_an_outcome_records_its_slot_its_index_in_the_slot_and_the_ballot() -> None:
    machine = make_machine()
    items = [Item(n, pay(1, 2, 1)) for n in (4, 9)]
    results = apply(
        machine, Transact(ALICE, 0, items), transact(0, pay(1, 2, 1), session=BOB), ballot=Ballot(3, 2)
    )
    outcomes = [outcome for result in results for outcome in result.outcomes]  # type: ignore[union-attr]
    assert [outcome.index for outcome in outcomes] == [0, 1, 2]
    assert {(outcome.slot, outcome.ballot) for outcome in outcomes} == {(2, Ballot(3, 2))}


def test_the_index_within_a_slot_counts_refused_transactions_too() -> None:
    machine = make_machine()
    results = apply(machine, transact(0, pay(1, 11, 1)), transact(1, pay(1, 2, 1)))
    assert results[0].refused == [(0, Refusal.WRONG_OWNER)]  # type: ignore[union-attr]
    assert results[1].outcomes[0].index == 1  # type: ignore[union-attr]


def test_settled_outcomes_are_dropped_and_late_duplicates_refused() -> None:
    """A client settles the numbers below ``settled_below`` by confirming that it has their outcomes."""
    machine = make_machine()
    run_transaction(machine, 0, pay(1, 2, 1))
    run_transaction(machine, 1, pay(1, 2, 1))
    apply_single_entry(machine, Transact(ALICE, 1, [Item(2, pay(1, 2, 1))]))  # settled_below is 1
    assert sorted(machine.state.sessions[ALICE].outcomes) == [1, 2]
    duplicate_result = apply_single_entry(machine, transact(0, pay(1, 2, 1)))
    assert duplicate_result.refused == [(0, Refusal.SESSION_EXPIRED)]
    assert balances(machine)[0] == BALANCE - 3


def test_numbers_outside_the_session_window_are_refused() -> None:
    machine = make_machine()
    result = apply_single_entry(machine, transact(OPEN_NUMBERS_MAX, pay(1, 2, 1)))
    assert result.refused == [(OPEN_NUMBERS_MAX, Refusal.SESSION_EXPIRED)]
    assert are_ten_accounts_untouched(machine)
    entry_advancing_window = Transact(ALICE, 1, [Item(OPEN_NUMBERS_MAX, pay(1, 2, 1))])
    assert apply_single_entry(machine, entry_advancing_window).numbers == [OPEN_NUMBERS_MAX]
    assert apply_single_entry(machine, transact(-1, pay(1, 2, 1))).refused == [(-1, Refusal.SESSION_EXPIRED)]


def test_accounts_of_other_clusters_are_refused_and_nothing_is_stored() -> None:
    machine = make_machine()
    result = apply_single_entry(machine, transact(0, pay(1, 11, 1)))
    assert result.refused == [(0, Refusal.WRONG_OWNER)]
    assert are_ten_accounts_untouched(machine) and not machine.state.sessions[ALICE].outcomes


def test_a_locked_account_is_refused_and_nothing_is_stored() -> None:
    machine = make_machine()
    apply(
        machine, cross_prepare_entry(0, pay(1, 11, 10))
    )  # preparing this cross-cluster payment locks account 1
    for legs in (pay(1, 2, 1), pay(2, 1, 1), (1, 0, 2, -1, 3, 1)):
        assert apply_single_entry(machine, transact(1, legs)).refused == [(1, Refusal.LOCKED)]
    assert not machine.state.sessions[ALICE].outcomes
    assert run_transaction(machine, 1, pay(2, 3, 1)).status == Status.COMMITTED


def test_the_number_of_a_prepared_transaction_cannot_be_reused() -> None:
    """A client that used one TxId for two different transactions must not get two outcomes."""
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 10)))
    result = apply_single_entry(machine, transact(0, pay(2, 3, 1)))
    assert result.refused == [(0, Refusal.IN_DOUBT)]
    assert not machine.state.sessions[ALICE].outcomes and balances(machine)[1:3] == [100, 100]


# --- outcomes --------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("status", "legs", "conditions"),
    [
        (Status.COMMITTED, pay(1, 2, BALANCE), ()),
        (Status.INSUFFICIENT_FUNDS, pay(1, 2, BALANCE + 1), ()),
        (Status.INSUFFICIENT_FUNDS, (1, 101, 2, -50, 3, -51), (1, Condition.BALANCE_AT_LEAST, 101)),
        (Status.COMMITTED, (1, 101, 2, -50, 3, -51), (1, Condition.BALANCE_AT_LEAST, 100)),
        (Status.CONDITION_FAILED, pay(1, 2, 1), (2, Condition.VERSION_EQUALS, 1)),
        (Status.COMMITTED, pay(1, 2, 1), (2, Condition.VERSION_EQUALS, 0)),
        (Status.UNKNOWN_ACCOUNT, pay(1, 31, 1), ()),
        (Status.UNKNOWN_ACCOUNT, pay(1, 0, 1), ()),
        (Status.UNKNOWN_ACCOUNT, pay(-4, 1, 1), ()),
        (Status.INVALID, (), ()),  # no legs
        (Status.INVALID, (1, 0), ()),  # only one leg
        (Status.INVALID, (1, -1, 2), ()),  # a leg without a delta
        (Status.INVALID, (1, -1, 2, 2), ()),  # the deltas do not sum to zero
        (Status.INVALID, (1, -1, 1, 1), ()),  # the same account twice
        (Status.INVALID, pay(1, 2, AMOUNT_MAX + 1), ()),
        (Status.INVALID, pay(1, 2, -AMOUNT_MAX - 1), ()),
        (Status.INSUFFICIENT_FUNDS, pay(1, 2, AMOUNT_MAX), ()),
        (Status.INVALID, pay(1, 2, 1), (3, Condition.VERSION_EQUALS, 0)),  # account 3 has no leg
        (Status.INVALID, pay(1, 2, 1), (1, 9, 0)),  # unknown kind of condition
        (Status.INVALID, pay(1, 2, 1), (1, Condition.VERSION_EQUALS)),  # a condition without a value
        (Status.INVALID, pay(1, 2, 1), (1, Condition.VERSION_EQUALS, 0) * (LEGS_MAX + 1)),
    ],
)
def test_legs_and_conditions_determine_a_final_outcome(
    status: Status, legs: tuple[int, ...], conditions: tuple[int, ...]
) -> None:
    machine = make_machine()
    outcome = run_transaction(machine, 0, legs, conditions)
    assert outcome.status == status
    if status != Status.COMMITTED:
        assert are_ten_accounts_untouched(machine), "an abort changes no account"
        initial_legs = (0, BALANCE) * (len(legs) // 2)
        assert outcome.states == initial_legs or status in (Status.INVALID, Status.UNKNOWN_ACCOUNT)
    assert machine.state.sessions[ALICE].outcomes == {0: outcome}
    assert run_transaction(machine, 0, pay(4, 5, 1)) == outcome, "an abort is final, too"


def test_a_balance_over_its_maximum_aborts() -> None:
    machine = make_machine()
    set_balance(machine, 2, BALANCE_MAX - 1)
    assert run_transaction(machine, 0, pay(1, 2, 2)).status == Status.INVALID
    assert run_transaction(machine, 1, pay(1, 2, 1)).states == (1, 99, 1, BALANCE_MAX)
    assert run_transaction(machine, 2, (1, -1, 2, 1, 3, 0)).status == Status.INVALID
    assert balances(machine)[:2] == [99, BALANCE_MAX]


def test_a_zero_or_negative_payment_follows_the_general_rules() -> None:
    machine = make_machine()
    assert run_transaction(machine, 0, pay(1, 2, 0)).states == (0, 100, 0, 100)
    assert run_transaction(machine, 1, pay(1, 2, -30)).states == (1, 130, 1, 70)


@pytest.mark.parametrize("leg_count", range(2, LEGS_MAX + 2))
def test_a_transaction_may_have_two_to_sixteen_legs(leg_count: int) -> None:
    machine = Machine(copy_of(make_machine()).state, 1)
    state = machine.state
    for account in range(11, 31):  # make this cluster own all 30 accounts
        state.accounts.add(account, BALANCE, 0, 0)
    flat_legs = [1, 1 - leg_count]  # account 1 pays 1 to each of the other accounts
    for account in range(2, leg_count + 1):
        flat_legs += [account, 1]
    outcome = run_transaction(machine, 0, tuple(flat_legs))
    if leg_count > LEGS_MAX:
        assert outcome.status == Status.INVALID and are_all_accounts_untouched(machine)
    else:
        assert outcome.states == (1, 101 - leg_count, *(1, 101) * (leg_count - 1))
        assert sum(balances(machine)) == 30 * BALANCE


def are_all_accounts_untouched(machine: Machine) -> bool:
    return all(
        account.version == 0 and account.balance == BALANCE for account in machine.state.accounts.values()
    )


def test_either_all_legs_are_applied_or_none() -> None:
    machine = make_machine()
    assert run_transaction(machine, 0, (1, 150, 2, -50, 3, -100, 4, 0)).status == Status.COMMITTED
    balances_before = balances(machine)
    assert run_transaction(machine, 1, (5, 10, 2, -10, 3, -10, 4, 10)).status == Status.INSUFFICIENT_FUNDS
    assert balances(machine) == balances_before


def test_a_leg_with_zero_delta_leaves_the_version_unchanged() -> None:
    machine = make_machine()
    outcome = run_transaction(machine, 0, (1, -10, 2, 10, 3, 0), (3, Condition.BALANCE_AT_LEAST, 100))
    assert outcome.states == (1, 90, 1, 110, 0, 100)
    assert versions(machine)[:4] == [1, 1, 0, 0]


def test_conditions_see_the_balance_before_the_transaction() -> None:
    machine = make_machine()
    assert (
        run_transaction(machine, 0, pay(1, 2, 60), (1, Condition.BALANCE_AT_LEAST, 100)).status
        == Status.COMMITTED
    )
    two_conditions = (1, Condition.VERSION_EQUALS, 1, 1, Condition.BALANCE_AT_LEAST, 41)
    outcome = run_transaction(machine, 1, pay(1, 2, 1), two_conditions)
    assert outcome.status == Status.INSUFFICIENT_FUNDS and outcome.states == (1, 40, 1, 160)


# --- Abort, Resolve --------------------------------------------------------------------


def test_abort_and_resolve_store_an_outcome_only_if_there_is_none() -> None:
    machine = make_machine()
    payment_outcome = run_transaction(machine, 0, pay(1, 2, 5))
    assert apply_single_entry(machine, Abort(ALICE, 0, Status.LOCK_TIMEOUT)).outcomes == [payment_outcome]
    abort_result = apply_single_entry(machine, Abort(ALICE, 1, Status.LOCK_TIMEOUT))
    assert [outcome.status for outcome in abort_result.outcomes] == [Status.LOCK_TIMEOUT]
    resolve_result = apply_single_entry(machine, Resolve(ALICE, [0, 1, 2]))
    assert resolve_result.numbers == [0, 1, 2]
    assert resolve_result.outcomes[:2] == [payment_outcome, abort_result.outcomes[0]]
    assert resolve_result.outcomes[2].status == Status.COORDINATOR_TIMEOUT
    timeout_outcome = resolve_result.outcomes[2]
    assert apply_single_entry(machine, Resolve(ALICE, [2])).outcomes == [timeout_outcome], (
        "a repeat changes nothing"
    )
    assert apply_single_entry(machine, transact(2, pay(1, 2, 5))).outcomes == [timeout_outcome], (
        "number 2 never runs"
    )
    assert balances(machine)[:2] == [95, 105]


def test_abort_and_resolve_refuse_settled_numbers_and_unknown_sessions() -> None:
    machine = make_machine()
    apply_single_entry(machine, Transact(ALICE, 5, []))  # settles the numbers below 5
    for entry in (Abort(ALICE, 4, Status.LOCK_TIMEOUT), Resolve(ALICE, [4])):
        assert apply_single_entry(machine, entry).refused == [(4, Refusal.SESSION_EXPIRED)]
    transfer = Transact(NOBODY, 0, [Item(0, pay(1, 2, 1))])
    for entry in (Abort(NOBODY, 0, Status.LOCK_TIMEOUT), Resolve(NOBODY, [0]), transfer):
        applied = apply_single_entry(machine, entry)
        assert applied.refused == [(0, Refusal.SESSION_EXPIRED)] and not applied.opened
    assert not machine.state.sessions[ALICE].outcomes


def test_abort_and_resolve_refuse_a_prepared_transaction_as_in_doubt() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 10)))
    for entry in (Abort(ALICE, 0, Status.LOCK_TIMEOUT), Resolve(ALICE, [0])):
        assert apply_single_entry(machine, entry).refused == [(0, Refusal.IN_DOUBT)]


def test_abort_and_resolve_leave_the_outcome_to_the_payers_owner() -> None:
    """Cluster 2 owns the payer, account 11, and may still commit. An abort here would be a second outcome."""
    machine = make_machine()
    for entry in (Abort(ALICE, 0, Status.LOCK_TIMEOUT, payer=11), Resolve(ALICE, [0], (11,))):
        assert apply_single_entry(machine, entry).refused == [(0, Refusal.WRONG_OWNER)]
    unknown_payer = machine.state.accounts_total + 1
    assert apply_single_entry(machine, Resolve(ALICE, [0], (unknown_payer,))).numbers == [0], (
        "no cluster owns it"
    )


# --- NewView, Audit, the slot ------------------------------------------------------------


def test_views_are_numbered_and_the_oldest_are_dropped() -> None:
    machine = make_machine()
    for number in range(1_003):
        view = NewView(Ballot(number + 2, 1), machine.state.slot, [ViewSlot(1, BALLOT, 5)], 0)
        assert apply(machine, view) == []
    views = machine.state.views
    assert (len(views), views[0].number, views[-1].number) == (1_000, 3, 1_002)
    assert views[-1].slot == machine.state.slot and views[-1].body.ballot == Ballot(1_004, 1)
    assert copy_of(machine).state.digest() == machine.state.digest()


def test_an_audit_runs_once_and_reports_the_state_at_its_position_in_the_slot() -> None:
    machine = make_machine()
    apply(machine, transact(0, pay(1, 2, 5)), Audit(4), transact(1, pay(1, 2, 5)))
    report = machine.audits[4]
    assert (report.number, report.cluster, report.slot, report.accounts) == (4, 1, 2, 10)
    assert report.balances == 10 * BALANCE
    rows, _ = machine.account_cuts[4].rows(after=0, limit=2)
    assert [row[:3] for row in rows] == [[1, BALANCE - 5, 1], [2, BALANCE + 5, 1]], "only the first payment"
    apply(machine, Audit(4), Audit(3))
    assert machine.audits == {4: report} and machine.state.audit == 4
    for number in range(5, 20):
        apply(machine, Audit(number))
    assert list(machine.audits) == list(range(12, 20)), "only the last 8 reports are kept"


def test_slots_must_be_applied_in_order() -> None:
    machine = make_machine()
    for slot in (1, 3):  # the next slot is 2
        with pytest.raises(AssertionError):
            machine.apply(slot, machine_module.Batch(BALLOT, 0, []))


def test_a_noop_changes_nothing_but_the_slot() -> None:
    machine = make_machine()
    digest_before = machine.state.digest()
    assert apply(machine) == [] and machine.state.slot == 2
    assert machine.state.digest() != digest_before, "the slot is part of the state"
    assert are_ten_accounts_untouched(machine)


def test_the_last_32_periodic_state_hashes_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine_module, "HASH_EVERY_SLOTS", 3)
    machine = make_machine()
    while machine.state.slot < 120:
        apply(machine)
    assert list(machine.hashes) == list(range(27, 121, 3))
    assert machine.hashes[120] == machine.state.digest()


@pytest.mark.parametrize(
    ("account_count", "interval_slots"), [(19_999, 3), (20_000, 6), (65_000, 12), (10_000_000, 30)]
)
def test_a_large_bank_hashes_its_state_less_often(
    monkeypatch: pytest.MonkeyPatch, account_count: int, interval_slots: int
) -> None:
    monkeypatch.setattr(machine_module, "HASH_EVERY_SLOTS", 3)
    machine = make_machine()
    machine.state.accounts_total = account_count
    while machine.state.slot < 121:
        apply(machine)
    assert list(machine.hashes)[-4:] == list(range(120 - 3 * interval_slots, 121, interval_slots))


# --- the fast path and the general path --------------------------------------------------

AMOUNTS = st.sampled_from(
    (0, 1, 50, 99, 100, 101, AMOUNT_MAX, AMOUNT_MAX + 1, BALANCE_MAX, 2**63)
) | st.integers(0, 250)
ACCOUNT_IDS = st.sampled_from((-1, 0, 1, 2, 3, 11, 31))


@pytest.mark.long
@settings(max_examples=200, deadline=None, derandomize=True, database=None)
@given(
    accounts=st.tuples(ACCOUNT_IDS, ACCOUNT_IDS),
    amounts=st.tuples(AMOUNTS, AMOUNTS | st.none()),
    sign=st.sampled_from((1, -1)),
    account_2_balance=st.sampled_from((0, 100, BALANCE_MAX - 50)),
    is_account_3_locked=st.booleans(),
)
def test_the_fast_path_for_transfers_agrees_with_the_general_path(
    accounts: tuple[int, int],
    amounts: tuple[int, int | None],
    sign: int,
    account_2_balance: int,
    is_account_3_locked: bool,
) -> None:
    """The same entry goes to two machines, one of which lacks the fast path."""
    debit, credit = amounts
    if credit is None:
        credit = debit
    entry = transact(1, (accounts[0], -debit * sign, accounts[1], credit * sign))
    machines = [make_machine(), make_machine()]
    for machine in machines:
        set_balance(machine, 2, account_2_balance)
        if is_account_3_locked:
            apply(machine, cross_prepare_entry(0, pay(3, 11, 1)))
    machines[1]._run_simple_transfer = lambda *_: None
    fast_result, general_result = [apply_single_entry(machine, entry) for machine in machines]
    assert fast_result == general_result
    assert balances(machines[0]) == balances(machines[1])
    assert machines[0].state.digest() == machines[1].state.digest()


@pytest.mark.parametrize(("excess", "status"), [(0, Status.COMMITTED), (1, Status.INVALID)])
def test_a_transaction_of_several_legs_may_reach_each_limit_but_not_exceed_it(excess, status):
    most = AMOUNT_MAX + excess
    for legs, conditions in [
        ((1, -most, 2, most - 1, 3, 1), ()),
        ((1, 1 - most, 2, most, 3, -1), ()),
        ((1, -2, 2, 1, 3, 1 + excess), ()),
        ((1, -2, 2, 1, 3 - excess, 1), ()),
        ((1, -1, 2, -1 - excess, 4, 2 + excess), ()),
        (pay(1, 2, 1), (1, Condition.VERSION_EQUALS, 0) * (LEGS_MAX + excess)),
    ]:
        machine = make_machine()
        set_balance(machine, 1, most)
        set_balance(machine, 4, BALANCE_MAX - 2)
        assert run_transaction(machine, 0, legs, conditions).status == status, legs
    assert rules.is_within_size_limit(Item(0, (1, 0) * LEGS_MAX, conditions)) == (not excess)
    assert rules.well_formed(pay(1, 11, most), ()) == rules.well_formed(pay(1, 11, -most), ()) == (not excess)


def test_the_cluster_of_the_first_debit_coordinates_or_else_that_of_the_first_leg():
    for deltas, cluster in {(-1, 1): 1, (1, -1): 2, (0, 0): 1, (0, 1, -1): 3, (0, 0, 0): 1}.items():
        assert rules.coordinator_of(sum(enumerate(deltas, 1), ()), (1, 2, 3)[: len(deltas)]) == cluster
