"""Convoys, in banks that are stepped by hand and under planted defects. The model checks every step."""

import pytest
from msgspec.structs import replace

from consensus.core.proposal_queue import member_integers
from consensus.core.replica.convoys import conditions_at_participants
from consensus.core.step_io import Move
from consensus.core.tracing import id_traced_like, in_sample
from consensus.protocol.messages.client import Refusal, ResolveRequest, Status, Submit
from consensus.protocol.messages.entries import Condition, CrossItem, EvictSessions, Item
from consensus.protocol.messages.txn import TxDecision, TxVote
from consensus.protocol.topology import Limits
from consensus.protocol.types import CONVOY_SUFFIX, TxId
from consensus.simulation.run import run_seed
from consensus.simulation.wait_die import WaitDie
from tests.mutations import convoys as mutations
from tests.simulation.bank import SESSION
from tests.simulation.distant import DistantBank
from tests.simulation.test_bulks import packed


def bank_with(*transfers, **options):
    bank = DistantBank(**options)
    for transfer in transfers:
        bank.pay(*transfer)
    return bank


def statuses(bank):
    return [bank.client.status_by_number.get(number) for number in bank.client.items]


def commits_begun(bank):
    return sum(bank.replica(node).ctx.counters["twopc_coordinator"] for node in bank.leaders)


def test_each_member_has_its_own_versions_balances_and_positions():
    bank = bank_with((1, 11, 1), (1, 12, 2), (2, 11, 3), (3, 13, 4))
    bank.hop(2)
    outcomes = [bank.client.outcome(number) for number in (1, 2, 3, 4)]
    assert [each.states for each in outcomes] == [
        (1, 99, 1, 101),
        (2, 97, 1, 102),
        (1, 97, 2, 104),
        (1, 96, 1, 104),
    ]
    assert len({(each.slot, each.index) for each in outcomes}) == len({each.parts for each in outcomes}) == 4
    assert commits_begun(bank) == 2  # the fourth waited for nobody


def test_those_who_wait_run_in_the_slot_of_the_commit_before_them():
    bank = bank_with((1, 11, 10), (3, 11, 1))
    bank.hop()
    for transfer in ((1, 11, 20), (1, 12, 30), (2, 1, 5)):
        bank.pay(*transfer)
    bank.hop(3)
    first, second, third, local = map(bank.client.outcome, (1, 3, 4, 5))
    assert (local.slot, local.states) == (first.slot, (1, 95, 2, 95))
    assert (second.states, third.states) == ((3, 75, 3, 131), (4, 45, 1, 130))
    assert second.slot == third.slot == first.slot + 1
    assert second.parts[1] == first.parts[1] + 1  # the participant's slots


def test_nothing_is_handed_over_to_one_waiter_beside_five_prepared_transfers():
    bank = bank_with(*[(payer, payer + 10, 1) for payer in range(1, 6)])
    bank.hop()
    bank.pay(6, 1, 5)
    bank.hop(3)
    assert bank.client.outcome(6).slot > bank.client.outcome(1).slot


def test_nobody_gives_way_to_a_transfer_whose_commit_is_being_logged():
    bank = bank_with((1, 11))
    bank.hop()
    bank.pay(1, 11)
    for follower in (2, 3):
        bank.hold(1, follower)
    bank.hop(5)
    assert statuses(bank) == [None, None]
    assert list(bank.replica(4).scheduler.waiters) == [(SESSION, 2)]


def test_the_next_convoy_outlasts_a_slow_round_of_its_coordinator():
    bank = bank_with(*[(1, 11)] * 3)
    bank.hop()
    bank.pay(1, 11), bank.pay(1, 11)
    bank.stuck.update((1, 2, 3))
    bank.hop(24)
    bank.stuck.clear()
    bank.hop(12)
    assert statuses(bank) == [0] * 5


def test_a_read_of_two_accounts_gets_between_the_convoys_of_distant_clusters():
    bank = DistantBank()
    for hop in range(6):
        bank.pay(1, 11), bank.pay(1, 11)
        bank.run(65)
        bank.hop()
        if hop == 2:
            bank.read(4, 11, 12)
    assert len(bank.read_results) == 1


def test_no_convoy_forms_under_the_sandboxs_rules():
    bank = bank_with((1, 11), (1, 12), policy=WaitDie)
    bank.hop(4)
    assert (statuses(bank), commits_begun(bank), bank.replica(1).machine.state.level) == ([0, 0], 2, 0)


def test_transfers_that_lack_funds_fail_alone_and_do_not_wait_for_each_other():
    bank = bank_with((1, 11, 60), *[(1, 12, 60)] * 50, (1, 13, 40))
    bank.hop(2)
    assert statuses(bank) == [0, *[Status.INSUFFICIENT_FUNDS] * 50, 0]
    assert len({bank.client.outcome(number).slot for number in range(2, 52)}) == 1
    assert commits_begun(bank) == 2  # the convoy, and the first of the fifty


def test_members_run_again_if_their_money_is_spent_before_the_convoy_is_applied():
    bank = bank_with((1, 2, 50), (1, 11, 40), (1, 12, 40))
    bank.hop(6)
    assert statuses(bank) == [0, 0, Status.INSUFFICIENT_FUNDS]


def test_members_learn_of_their_commit_after_their_session_is_evicted():
    bank = bank_with((1, 11), (1, 12))
    assert bank.replica(1).queue.add_control(EvictSessions([SESSION]))
    bank.hop(2)
    assert (statuses(bank), commits_begun(bank)) == ([0, 0], 1)


def test_convoys_fit_small_batches():
    bank = bank_with(*[(1, 11)] * 90, limits=Limits(batch_bytes=2_048))
    bank.hop(22)
    assert statuses(bank) == [0] * 90
    assert max(map(len, bank.checker.chosen.values())) <= 2_048


def test_a_dead_participant_fails_only_its_own_transfers():
    bank = bank_with((1, 21), (1, 11), (1, 22), (1, 12), (1, 2))
    for node in (7, 8, 9):
        bank.crash(node)
    bank.hop(210)
    assert statuses(bank) == [Status.PARTICIPANT_UNAVAILABLE, 0, Status.PARTICIPANT_UNAVAILABLE, 0, 0]
    assert bank.client.outcome(3).states == (0, 100, -1, -1)


def test_local_transfers_overtake_a_convoy_that_waits_for_a_dead_participant_and_others_outlast_it():
    bank = bank_with((1, 21), (1, 22), (1, 11), (1, 4))
    for node in (7, 8, 9):
        bank.crash(node)
    bank.hop(2)
    for transfer in ((2, 11), (3, 11), (4, 5)):
        bank.pay(*transfer)
    bank.hop(25)
    assert statuses(bank) == [None] * 6 + [0]
    bank.hop(190)
    assert statuses(bank) == [Status.PARTICIPANT_UNAVAILABLE] * 2 + [0] * 5


def test_a_transfer_that_shares_only_its_receiver_with_a_waiter_commits():
    bank = bank_with((1, 21))
    for node in (7, 8, 9):
        bank.crash(node)
    bank.hop()
    bank.pay(1, 12), bank.pay(2, 12)
    bank.hop(110)
    assert statuses(bank) == [Status.PARTICIPANT_UNAVAILABLE, 0, 0]


def test_the_oldest_possible_members_and_the_session_of_a_convoy_do_no_harm():
    bank = DistantBank()
    items = [Item(number, (1, -1, 11, 1), began_us=-(2**63)) for number in (1, 2)]
    bank.request(1, Submit(SESSION, 0, items), Submit(bytes(10) + CONVOY_SUFFIX, 0, items))
    bank.hop(2)
    assert bank.client.status_by_number == {1: 0, 2: 0}
    assert [each.reason for each in bank.refusals(1)] == [Refusal.UNSUPPORTED]


def test_a_receiver_that_stays_locked_fails_only_its_own_transfers():
    bank = bank_with((21, 13))
    bank.hop()
    for node in (7, 8, 9):
        bank.crash(node)
    for transfer in ((1, 13), (1, 11), (1, 12), (2, 13)):
        bank.pay(*transfer)
    bank.hop(240)
    assert statuses(bank) == [None, Status.LOCK_TIMEOUT, 0, 0, Status.LOCK_TIMEOUT]


def test_a_receiver_that_stays_locked_does_not_stop_the_payments_to_another():
    bank = bank_with((21, 13))
    bank.hop()
    for node in (7, 8, 9):
        bank.crash(node)
    innocent = []
    for _ in range(40):
        bank.pay(2, 13), bank.pay(2, 11)
        innocent.append(bank.pay(1, 11))
        bank.hop(8)
    assert {bank.client.status_by_number.get(number) for number in innocent[:-8]} == {0}


@pytest.mark.parametrize("skew_s", [-2, 2])
def test_members_that_give_way_run_again_although_the_clock_of_their_leader_is_wrong(skew_s):
    bank = DistantBank()
    began_us = bank.replica(1).ctx.wall_us + 3_000_000
    for node, skew_us in ((1, skew_s * 1_000_000), (4, 0)):
        bank.replica(node).ctx.wall_offset_us += 3_000_000 + skew_us
    bank.pay(11, 1), bank.pay(11, 1)
    bank.request(1, Submit(SESSION, 0, [Item(number, (1, -1, 11, 1), (), began_us + 9) for number in (3, 4)]))
    bank.hop(12)
    assert bank.client.status_by_number == dict.fromkeys((1, 2, 3, 4), 0)


def test_the_next_convoy_outlasts_a_slow_round_of_a_coordinator_whose_clock_is_ahead():
    bank = DistantBank()
    bank.replica(1).ctx.wall_offset_us += 2_000_000
    for _ in range(3):
        bank.pay(1, 11)
    bank.hop()
    bank.pay(1, 11), bank.pay(1, 11)
    bank.stuck.update((1, 2, 3))
    bank.hop(24)
    bank.stuck.clear()
    bank.hop(12)
    assert statuses(bank) == [0] * 5


@pytest.mark.parametrize("cycle", [[(1, 11), (11, 1)], [(1, 11), (11, 21), (21, 1)]], ids=["two", "three"])
def test_convoys_of_one_age_leave_their_deadlock_without_a_timeout(cycle):
    bank = bank_with(*cycle * 3)
    bank.hop(12)
    assert set(statuses(bank)) == {0}


def test_a_deadlock_with_a_transaction_over_three_clusters_ends_without_a_timeout():
    bank = DistantBank()
    bank.pay(11, 21), bank.pay(12, 21)
    bank.run(1)
    bank.request(1, Submit(SESSION, 0, [Item(3, (1, -2, 11, 1, 21, 1))]))  # younger, but first at account 21
    bank.hop(9)
    assert bank.client.status_by_number == {1: 0, 2: 0, 3: 0}


def test_a_transfer_that_gives_way_runs_again_under_its_id():
    bank = bank_with((1, 11, 1), (11, 1, 5))
    bank.hop(8)
    assert (statuses(bank), commits_begun(bank), bank.refusals(1)) == ([0, 0], 3, [])
    assert bank.checker.bank.balances[1] == 104


def submit(bank, *transactions):
    """Each is its legs, and may have conditions. Returns the outcomes, once all have one."""
    bank.request(1, Submit(SESSION, 0, [Item(number, *each) for number, each in enumerate(transactions)]))
    for _ in range(20):
        if len(bank.client.status_by_number) < len(transactions):
            bank.hop()
    return [bank.client.outcome(number) for number in range(len(transactions))]


def test_members_of_any_shape_have_their_own_values_and_a_position_in_each_participant():
    bank = DistantBank()
    outcomes = submit(
        bank,
        [(1, -10, 11, 9, 21, 1)],
        [
            (21, 1, 1, -4, 2, -4, 11, 0, 12, 7),
            (1, Condition.VERSION_EQUALS, 1, 21, Condition.VERSION_EQUALS, 1),
        ],
        [(2, -1, 11, -5, 1, 3, 21, 3), (11, Condition.BALANCE_AT_LEAST, 109)],
    )
    assert [each.states for each in outcomes] == [
        (1, 90, 1, 109, 1, 101),
        (2, 102, 2, 86, 1, 96, 1, 109, 1, 107),
        (2, 95, 2, 104, 3, 89, 3, 105),
    ]
    assert [each.parts[2::5] for each in outcomes] == [(0, 0), (1, 1), (3, 2)]
    assert commits_begun(bank) == 1


def test_members_that_a_participant_cannot_serve_fail_together_and_the_others_commit():
    bank = DistantBank()
    outcomes = submit(
        bank, *[[(1, -1, 11, -30, 2, 31)]] * 50, [(1, -1, 12, 1), (12, Condition.VERSION_EQUALS, 7)]
    )
    assert [each.status for each in outcomes] == [0] * 3 + [Status.INSUFFICIENT_FUNDS] * 47 + [
        Status.CONDITION_FAILED
    ]
    assert outcomes[3].states == (3, 97, 3, 10, 3, 193) and commits_begun(bank) == 3


def test_a_participant_that_checks_each_member_alone_is_noticed(monkeypatch):
    mutations.participants_check_each_member_alone(monkeypatch)
    with pytest.raises(AssertionError, match="despite insufficient_funds"):
        submit(DistantBank(), *[[(1, -1, 11, -30, 2, 31)]] * 4)


def test_a_member_may_depend_on_a_commit_that_hands_its_account_over():
    bank = DistantBank()
    bank.pay(1, 11)
    bank.hop()
    chain = [Item(2 + i, (1, -1, 11, 1), (1, Condition.VERSION_EQUALS, 1 + i)) for i in range(3)]
    bank.request(1, Submit(SESSION, 0, chain))
    bank.hop(4)
    assert (set(bank.client.status_by_number.values()), commits_begun(bank)) == ({0}, 2)


@pytest.mark.parametrize(("last", "status"), [(2, 0), (1, Status.CONDITION_FAILED)])
def test_a_participant_checks_the_version_that_each_member_expects(last, status):
    members = [[(1, -1, 11, 1), (11, Condition.VERSION_EQUALS, version)] for version in (0, 1, last)]
    assert [each.status for each in submit(DistantBank(), *members)] == [0, 0, status]


def test_the_bound_on_a_members_size_covers_the_conditions_that_its_debits_add():
    items = [CrossItem(n, 0, (1, 3, 11 + n, -1, 21 + n, -1, 31 + n, -1), (1, 2, 3, 4)) for n in range(5)]
    added = conditions_at_participants(items, own=1)
    deposits = [replace(item, legs=tuple(map(abs, item.legs))) for item in items]
    assert sum(map(member_integers, items)) - sum(map(member_integers, deposits)) >= len(added) == 45


def test_extreme_conditions_of_members_fail_only_these():
    extremes = [(1, 2**63 - 1), (2, -(2**63)), (1, -(2**63))]
    outcomes = submit(DistantBank(), *[[(1, -1, 11, -1, 2, 2), (11, *each)] for each in extremes[::-1]])
    assert [each.status for each in outcomes] == [0, Status.CONDITION_FAILED, Status.INSUFFICIENT_FUNDS]


def test_a_lock_in_one_of_two_participants_fails_only_the_members_that_need_it():
    bank = bank_with((21, 13))
    bank.intercept = lambda flight: not isinstance(flight.message, TxDecision) or flight.source < 7
    bank.hop(210)
    bank.request(1, Submit(SESSION, 0, [Item(2 + i, (1, -2, 12 + i, 1, 22, 1)) for i in range(3)]))
    bank.hop(30)
    assert bank.client.status_by_number == {1: 0, 2: 0, 3: Status.LOCK_TIMEOUT, 4: 0}


def test_convoys_that_each_hold_one_of_two_participants_leave_their_deadlock():
    bank = DistantBank(clusters=4)
    for leader, payer in ((1, 1), (10, 31)):
        bank.request(leader, Submit(SESSION, 0, [Item(payer + i, (payer, -2, 11, 1, 21, 1)) for i in (0, 1)]))
    bank.run(5)
    bank.deliver_on([(1, 4), (10, 7)])
    bank.run(5)
    bank.hop(12)
    assert bank.client.status_by_number == dict.fromkeys((1, 2, 31, 32), 0)


def test_a_convoy_waits_for_an_older_one_that_is_in_no_cycle():
    bank = bank_with((1, 11), (1, 12))
    bank.run(1)
    bank.pay(21, 1), bank.pay(22, 1)
    bank.hop(3)
    assert (statuses(bank), commits_begun(bank)) == ([0] * 4, 2)


def test_a_new_leader_finishes_a_convoy_and_its_members_run_once():
    bank = bank_with((1, 11), (1, 12), (1, 13), limits=Limits(checkpoint_slots=1))
    bank.run(30)
    for node in (1, 2, 3):
        bank.crash(node), bank.restart(node)
    bank.run_until(lambda: len(bank.leaders) == 3)
    leader = bank.leaders[0]
    bank.client.resubmit(leader, 1)
    bank.request(leader, ResolveRequest(SESSION, [2], (1,)))
    bank.hop(20)
    assert [(each.numbers, each.reason) for each in bank.refusals(1)] == [([2], Refusal.IN_DOUBT)]
    assert (statuses(bank), bank.checker.bank.balances[1]) == ([0, 0, 0], 97)


def test_the_abort_of_a_prepared_member_is_noticed(monkeypatch):
    mutations.a_member_can_be_resolved(monkeypatch)
    with pytest.raises(AssertionError):
        test_a_new_leader_finishes_a_convoy_and_its_members_run_once()


@pytest.mark.parametrize("every", [1, 2, 16, 256])
def test_a_convoy_is_sampled_exactly_if_a_member_is(every):
    for first in range(0, 2_000, 7):
        members = [TxId(SESSION, number) for number in range(first, first + 3)]
        convoy = id_traced_like(members, bytes(16), first)
        assert in_sample(*convoy, every) == any(in_sample(*member, every) for member in members)


def trade(bank, hops):
    """Account 1 pays both other clusters, and is paid by them."""
    for _ in range(hops):
        for transfer in [(1, 11), (1, 21), (12, 1), (22, 1)] * 2:
            bank.pay(*transfer)
        bank.hop()


def test_a_local_transfer_a_bulk_and_a_read_wait_for_one_convoy_at_a_hub():
    bank = DistantBank()
    trade(bank, 5)
    local = bank.pay(2, 1)
    bank.request(1, packed(1_000, senders=(3, 4), receivers=(1, 1)))
    bank.read(1, 1)
    trade(bank, 2)
    assert bank.client.outcome(local).status == 0
    assert bank.client.outcome(1_000).statuses == bytes(2)
    assert len(bank.read_results) == 1


def test_a_hub_moves_at_the_second_attempt():
    bank = DistantBank()
    for part in (0, 1):
        trade(bank, 3)
        bank.step(1, Move(b"a plan", part, 2, (1,)))
    trade(bank, 6)
    assert 1 in bank.replica(4).machine.state.accounts


@pytest.mark.long
@pytest.mark.parametrize("mutation", mutations.FOUND_BY_SEEDS, ids=lambda mutation: mutation.__name__)
def test_random_runs_detect_mutation(mutation, monkeypatch):
    mutation(monkeypatch)
    assert any(run_seed(seed, 4_000, small=False).failure for seed in range(32, 72))


def test_members_whose_age_lies_in_the_future_stop_giving_way():
    bank = DistantBank()
    bank.pay(11, 1), bank.pay(11, 1)
    bank.request(1, Submit(SESSION, 0, [Item(number, (1, -1, 11, 1), (), 10**15) for number in (900, 901)]))
    for _ in range(50):
        bank.pay(11, 1), bank.pay(11, 1)
        bank.hop()
        bank.run(20)
    assert [bank.client.status_by_number.get(number) for number in (900, 901)] == [0, 0]


def test_a_convoy_waits_for_an_older_holder_without_being_formed_again():
    bank = DistantBank()
    bank.intercept = lambda flight: not (isinstance(flight.message, TxVote) and flight.target >= 7)
    bank.pay(21, 11)  # it keeps account 11 locked for as long as its votes are lost
    bank.hop(3)
    for payer in (1, 2, 3):
        bank.pay(payer, 11)
    bank.hop(80)
    assert statuses(bank) == [None] * 4
    bank.intercept = lambda flight: True
    bank.hop(40)
    assert (statuses(bank), bank.replica(1).ctx.counters["convoys"]) == ([0] * 4, 1)


def test_members_with_different_participants_share_a_convoy_and_name_only_their_own():
    bank = bank_with((1, 11), (1, 21), (1, 12))
    bank.hop(2)
    assert [bank.client.outcome(number).parts[::5] for number in (1, 2, 3)] == [(2,), (3,), (2,)]
    assert (commits_begun(bank), bank.replica(1).machine.state.level) == (1, 8)


def test_one_missed_vote_aborts_no_member_if_the_cluster_answers_within_a_second():
    bank = bank_with((1, 11), (1, 12))
    bank.intercept = lambda flight: not isinstance(flight.message, TxVote)
    bank.hop(180)
    bank.intercept = lambda flight: True
    bank.hop(14)
    assert statuses(bank) == [0, 0]


def test_a_wounded_transfer_takes_others_along_when_it_runs_again():
    bank = bank_with((1, 11), (11, 1))
    bank.hop()
    bank.pay(11, 1), bank.pay(11, 2)
    bank.hop(8)
    assert (statuses(bank), commits_begun(bank)) == ([0] * 4, 3)


def test_a_member_whose_payer_has_begun_to_move_is_sent_again_instead_of_aborted():
    bank = bank_with((11, 1), (11, 1))
    bank.run(1)
    bank.pay(1, 11), bank.pay(2, 11)
    bank.run(1)
    moves = bank.replica(1).machine.state.moves
    returning = bank.replica(1).admission.convoys.returning

    def return_beside_a_move(convoy):
        moves.migrating[2] = 1
        yield from returning(convoy)
        del moves.migrating[2]

    bank.replica(1).admission.convoys.returning = return_beside_a_move
    bank.hop(12)
    assert statuses(bank) == [0, 0, 0, None]
    assert [(each.numbers, each.reason) for each in bank.refusals(1)] == [([4], Refusal.MIGRATING)]


def behind_a_dead_cluster(*transfers):
    bank = bank_with((1, 21), (1, 22))
    for node in (7, 8, 9):
        bank.crash(node)
    bank.hop()
    for transfer in transfers:
        bank.pay(*transfer)
    return bank


def test_a_waiter_whose_receiver_moves_here_becomes_a_local_transfer():
    bank = behind_a_dead_cluster((1, 11))
    bank.step(4, Move(b"a plan", 0, 1, (11,)))
    bank.hop(210)
    assert (bank.client.outcome(3).status, bank.client.outcome(3).parts) == (0, ())
    assert commits_begun(bank) == 1


def test_a_waiter_whose_payer_moves_away_is_sent_there_at_once():
    bank = behind_a_dead_cluster((2, 21))
    bank.step(1, Move(b"a plan", 0, 2, (2,)))
    bank.hop(10)
    assert [(each.numbers, each.reason) for each in bank.refusals(1)] == [([3], Refusal.WRONG_OWNER)]


@pytest.mark.long
def test_a_vote_aborts_no_member_that_expected_the_account_in_another_cluster():
    """In this run, account 15 moves while two members wait. The one with its old place has a condition."""
    assert run_seed(670_642_472, small=False).failure is None
