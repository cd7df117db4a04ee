"""A refusal answers one request, once. A client takes it as proof that this request has had no effect."""

import pytest

from consensus.core.step_io import Move
from consensus.protocol.messages.bulk import SubmitBulk, SubmitPackedBulk
from consensus.protocol.messages.client import Open, Outcome, Refusal, ResolveRequest, Status, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import PreVote
from consensus.protocol.messages.txn import MOVED
from consensus.protocol.topology import Limits
from consensus.protocol.types import BALLOT_NONE
from consensus.simulation.config import topology_of
from tests.core.replica.leading import ALICE, pay
from tests.mutations import callers
from tests.simulation.scripted_cluster import ScriptedCluster

OWNER, OTHER = 1, 2
"""The connections of the session's owner, and of another process."""


def payment(serial, number=1):
    return Submit(ALICE, 1, [Item(number, pay(1, 2, 5))], serial)


def new_bank(limits=None):
    bank = ScriptedCluster(topology=topology_of(3, accounts=10, balance=100, limits=limits, clusters=2))
    bank.request(1, Open(ALICE))
    bank.run(50)
    return bank


def elect(bank, node):
    bank.intercept = lambda flight: type(flight.message) is not PreVote or flight.source == node
    bank.run_until(lambda: node in bank.leaders)


def begin_to_move_the_payer(bank, leader):
    bank.cut(leader, 4)
    bank.step(leader, Move(b"p" * 16, 0, 2, (1,)))
    bank.run(5)


def refusals(bank, connection):
    return [(each.numbers, each.reason, each.serial) for each in bank.refusals(connection)]


def test_a_new_leader_does_not_repeat_the_refusal_of_its_predecessor():
    bank = new_bank()
    # Node 1 has served the client. It is deposed, and misses the slot in which the payment is refused.
    bank.stopped.add(1)
    elect(bank, 2)
    bank.stopped.clear()
    bank.run_until(lambda: 1 not in bank.leaders)
    begin_to_move_the_payer(bank, 2)
    bank.cut(1, 2)
    bank.request(2, payment(serial=1))
    bank.run_due_events()
    bank.crash(2)
    elect(bank, 1)
    assert refusals(bank, OWNER) == [([1], Refusal.MIGRATING, 1)]


def test_the_refusal_of_a_resolve_goes_to_the_process_that_asked():
    bank = new_bank()
    begin_to_move_the_payer(bank, 1)
    bank.request(1, ResolveRequest(ALICE, [1], (1,), serial=7), connection=OTHER)
    bank.request(1, Submit(ALICE, 1, [Item(2, pay(3, 4, 5))], serial=1), connection=OWNER)
    bank.run_due_events()
    assert (refusals(bank, OWNER), refusals(bank, OTHER)) == ([], [([1], Refusal.MIGRATING, 7)])
    assert bank.outcomes(OWNER, ALICE) == {2: Status.COMMITTED}


def test_a_fenced_bulk_is_refused_as_fenced_and_gets_no_outcome():
    """From an outcome without statuses, a client would conclude that it may send the transfers again."""
    bank = new_bank()
    fence = Outcome(MOVED, 1, 0, BALLOT_NONE, (), payer=1)
    bank.replica(1).machine.state.sessions[ALICE].outcomes[1] = fence
    bank.request(1, SubmitBulk(ALICE, 1, 1, 1, 0, [1, 2], b"\0\0\1\0", [5], serial=4))
    bank.wake(1)
    assert [(each.is_fenced, each.serial) for each in bank.refusals(OWNER)] == [(True, 4)]
    assert bank.outcomes(OWNER, ALICE) == {}


def test_a_submit_behind_a_resolve_does_not_get_its_refusal():
    bank = new_bank()
    bank.request(1, ResolveRequest(ALICE, [1], (11,), serial=7), connection=OTHER)
    bank.wake(1)
    bank.request(1, payment(serial=1))
    bank.run(5)
    assert refusals(bank, OWNER) == []
    bank.request(1, payment(serial=2))
    bank.run(5)
    assert bank.outcomes(OWNER, ALICE) == {1: Status.COMMITTED}


@pytest.mark.parametrize(
    "request_",
    [
        payment(serial=3),
        SubmitBulk(ALICE, 1, 1, 1, 0, serial=3).with_transfers([1], [2], [5]),
        SubmitPackedBulk(ALICE, 1, 1, 0, serial=3).with_transfers([1], [2], [5], lambda _: 1),
    ],
    ids=type,
)
def test_the_copy_of_a_refused_request_does_not_run(request_):
    bank = new_bank()
    bank.request(2, request_)
    bank.crash(1)
    elect(bank, 2)
    bank.request(2, request_)
    bank.run(5)
    assert (refusals(bank, OWNER), bank.outcomes(OWNER, ALICE)) == ([([1], Refusal.NOT_LEADER, 3)], {})
    bank.request(2, request_, connection=OTHER)  # each connection has its own serials
    bank.run(5)
    assert bank.outcomes(OTHER, ALICE) == {1: Status.COMMITTED}


def test_a_deposed_leader_names_each_request_that_it_has_not_proposed():
    bank = new_bank(Limits(window_slots=1))
    bank.hold(1, 2)
    bank.hold(1, 3)
    for number in (1, 2, 3):
        bank.request(1, payment(serial=10 + number, number=number))
        bank.run_due_events()
    bank.run_until(lambda: 1 not in bank.leaders)
    assert refusals(bank, OWNER) == [([2], Refusal.NOT_LEADER, 12), ([3], Refusal.NOT_LEADER, 13)]


@pytest.mark.parametrize(
    ("mutation", "test"),
    [
        (
            callers.a_refusal_goes_to_the_last_user_of_the_session,
            test_a_new_leader_does_not_repeat_the_refusal_of_its_predecessor,
        ),
        (
            callers.a_refusal_goes_to_the_last_user_of_the_session,
            test_the_refusal_of_a_resolve_goes_to_the_process_that_asked,
        ),
        (callers.a_resolve_opens_nothing, test_a_submit_behind_a_resolve_does_not_get_its_refusal),
        (
            callers.copies_of_a_request_are_served,
            lambda: test_the_copy_of_a_refused_request_does_not_run(payment(serial=3)),
        ),
    ],
)
def test_a_mutation_is_detected(mutation, test, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match=r"At index|Left contains"):
        test()
