"""The rules of convoys that a correct leader rarely needs."""

from itertools import product

import pytest

from consensus.core.bank import convoy
from consensus.protocol.messages.client import Refusal, Status
from consensus.protocol.messages.entries import (
    Convoy,
    Decide,
    DecideRow,
    EvictSessions,
    Member,
    MixedConvoy,
    OpenSession,
    PartPrepare,
    PlainConvoy,
)
from consensus.protocol.messages.txn import PrepareRow
from consensus.protocol.types import CONVOY_SUFFIX
from tests.core.bank.batches import (
    ALICE,
    BOB,
    apply,
    balances,
    cross_prepare_entry,
    make_machine,
    pay,
    transact,
)
from tests.core.bank.test_bulk import entry


def test_a_transfer_whose_outcome_was_deleted_cannot_run_again_as_a_member():
    machine = make_machine()
    apply(machine, transact(0, pay(1, 2, 1)))
    apply(machine, transact(1, pay(1, 2, 1), below=1))
    assert 0 not in machine.state.sessions[ALICE].outcomes
    assert [convoy.is_new(machine.state, ALICE, number) for number in range(3)] == [False, False, True]


def test_each_member_and_each_other_transfer_takes_one_position_at_the_participant():
    """The positions are part of the state, on which nodes of different releases must agree."""
    rows = [
        PrepareRow(ALICE, 0, 2, 1, (11, 1)),
        PrepareRow(bytes(10) + CONVOY_SUFFIX, 1, 2, 1, (12, 1, 13, 1)),
        PrepareRow(ALICE, 1, 2, 1, (14, 1)),
    ]
    machine = make_machine(2)
    apply(machine, PartPrepare(1, 0, rows))
    assert [each.index for each in machine.state.cross.prepared.values()] == [0, 1, 3]


CONVOY = bytes(10) + CONVOY_SUFFIX


def convoy_of(*payers_and_numbers, id=0, is_plain=False):
    legs = sum((pay(payer, 11, 1) for payer, _ in payers_and_numbers), ())
    members = tuple(Member(ALICE, number, 0, 1) for _, number in payers_and_numbers)
    items = cross_prepare_entry(id, legs, homes=(1, 2) * len(members)).items
    if is_plain:
        return PlainConvoy(CONVOY, 0, items, members)
    return Convoy(CONVOY, 0, items, members, ((2,),) * len(members))


def ways_to_use_number_0(payer):
    yield from (transact(0, pay(payer, 10, 1)), cross_prepare_entry(0, pay(payer, 11, 1)))
    yield from (entry([(payer, 10, 1)]), entry([(payer, 11, 1)]), convoy_of((payer, 0), id=payer))


def test_a_number_pays_once_in_whichever_two_ways_it_is_sent():
    for first, second in product(ways_to_use_number_0(1), ways_to_use_number_0(2)):
        machine = make_machine()
        apply(machine, first, second)
        assert balances(machine)[:2] == [99, 100], (first, second)


def test_a_number_that_is_settled_or_still_being_cancelled_starts_nothing():
    settled = transact(1, pay(3, 4, 1), below=1)
    cancelled = cross_prepare_entry(0, pay(21, 11, 1), homes=(1, 2))
    *_, member = ways = [convoy_of((1, 0), is_plain=True), *list(ways_to_use_number_0(1))[1:]]
    for first, second in product((settled, cancelled), ways):
        machine = make_machine()
        apply(machine, first, second)
        runs_again_in_a_convoy = first is cancelled and second is member
        assert balances(machine)[0] == 100 - runs_again_in_a_convoy, (first, second)


def test_a_commit_whose_session_was_evicted_does_not_run_again_as_a_member_until_it_is_finished():
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 1)), Decide([DecideRow(ALICE, 0, 0, (1, 99, 1, 101))]))
    apply(machine, EvictSessions([ALICE]), OpenSession(ALICE), convoy_of((1, 0)))
    assert balances(machine)[0] == 99


@pytest.mark.parametrize(("is_plain", "level"), [(True, 6), (False, 7)])
def test_a_stored_convoy_without_shapes_applies_like_one_of_plain_transfers(is_plain, level):
    machine = make_machine()
    apply(machine, convoy_of((1, 0), (1, 1), is_plain=is_plain))
    apply(machine, Decide([DecideRow(CONVOY, 0, 0, (1, 99, 1, 101, 2, 98, 2, 102), (2, 5, 3, 1, 4))]))
    outcome = machine.state.sessions[ALICE].outcomes[1]
    assert (outcome.states, outcome.parts, machine.state.level) == ((2, 98, 2, 102), (2, 5, 4, 1, 4), level)


def machine_with_a_mixed_convoy():
    """Its members pay into cluster 2, into cluster 3, and into cluster 2 again."""
    machine, legs = make_machine(), pay(1, 11, 1) + pay(1, 21, 1) + pay(1, 12, 1)
    members = tuple(Member(ALICE, number, 0, 1) for number in range(3))
    items = cross_prepare_entry(0, legs, homes=(1, 2, 1, 3, 1, 2)).items
    apply(machine, MixedConvoy(CONVOY, 0, items, members, ((2,),) * 3))
    assert machine.state.level == 8
    return machine


def test_the_outcome_of_a_member_names_only_its_own_participants():
    machine = machine_with_a_mixed_convoy()
    apply(machine, Decide([DecideRow(CONVOY, 0, 0, (1, 1) * 6, (2, 5, 3, 1, 4, 3, 8, 0, 1, 7))]))
    parts = [outcome.parts for outcome in machine.state.sessions[ALICE].outcomes.values()]
    assert parts == [(2, 5, 3, 1, 4), (3, 8, 0, 1, 7), (2, 5, 4, 1, 4)]


@pytest.mark.parametrize(("silent", "failed"), [((3,), [1]), ((2,), [0, 2]), ((), [0, 1, 2])])
def test_a_silent_participant_fails_only_the_members_that_need_it(silent, failed):
    machine = machine_with_a_mixed_convoy()
    *_, rest = apply(machine, Decide([DecideRow(CONVOY, 0, Status.PARTICIPANT_UNAVAILABLE, (), silent)]))
    assert list(machine.state.sessions[ALICE].outcomes) == failed
    assert len(rest.transactions) == 3 - len(failed)


@pytest.mark.parametrize("second", [(2, 0), (21, 1), (3, 1)], ids=["twice", "elsewhere", "locked"])
def test_one_member_that_cannot_pay_disbands_the_convoy(second):
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(3, 11, 1), session=BOB))
    before = balances(machine)
    (rest,) = apply(machine, convoy_of((1, 0), second))
    assert [(item.legs[0], item.number) for _, item in rest.transactions] == [(1, 0), second]
    assert balances(machine) == before


def test_an_aborted_member_without_a_session_is_refused_once():
    machine = make_machine()
    apply(machine, convoy_of((1, 0)), convoy_of((2, 1), id=1), EvictSessions([ALICE]))
    abort = Decide([DecideRow(CONVOY, 0, Status.PARTICIPANT_UNAVAILABLE)])
    refusals = [each.refused for each in apply(machine, abort, abort) if hasattr(each, "refused")]
    assert refusals == [[(0, Refusal.SESSION_EXPIRED)]] and balances(machine)[:2] == [100, 99]


def test_a_participant_cannot_decide():
    machine = make_machine(2)
    apply(machine, PartPrepare(1, 0, [PrepareRow(ALICE, 0, 2, 1, (11, 1))]), Decide([DecideRow(ALICE, 0, 0)]))
    assert 11 in machine.state.cross.locks
