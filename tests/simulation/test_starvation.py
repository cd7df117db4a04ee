"""Nobody waits for an account that is free, or for ever for one that is always in demand."""

import pytest

from consensus.core.step_io import Cut, Move
from consensus.protocol.messages import bulk
from consensus.protocol.messages.client import ReadRefused, Refusal, Status
from consensus.protocol.topology import Limits
from consensus.simulation.invariants import Violation
from tests.mutations.scheduler import a_freed_account_wakes_nobody
from tests.simulation.distant import READER, DistantBank
from tests.simulation.test_bulks import packed


def test_those_who_wait_start_when_their_accounts_are_free():
    bank = DistantBank()
    bank.pay(1, 11)
    bank.hop()
    bank.pay(1, 2), bank.pay(2, 12)
    bank.hop(4)
    assert bank.client.status_by_number == {1: 0, 2: 0, 3: 0}


def test_the_simulator_objects_to_a_waiter_that_could_run(monkeypatch):
    a_freed_account_wakes_nobody(monkeypatch)
    with pytest.raises(Violation, match="nobody waits in vain"):
        test_those_who_wait_start_when_their_accounts_are_free()


def test_a_deadlock_behind_a_local_transfer_ends_without_an_abort():
    bank = DistantBank()
    for transfer in ((11, 1), (11, 12), (1, 12)):
        bank.pay(*transfer)
        bank.run(1)
    bank.hop(8)
    assert bank.client.status_by_number == {1: 0, 2: 0, 3: 0}


@pytest.fixture
def busy(monkeypatch):
    """Nine bulks pay accounts 11 and 12. Each takes its locks in the slot that frees those of the last."""
    monkeypatch.setattr(bulk, "WIDE_ACCOUNTS", 2)
    bank = DistantBank()
    bank.request(1, *[packed(number, receivers=(11, 12)) for number in range(9)])
    bank.hop()
    return bank


@pytest.mark.parametrize("node", [4, 5], ids=["leader", "follower"])
def test_a_read_of_one_account_waits_for_one_decision(busy, node):
    busy.read(node, 11)
    busy.hop()
    assert busy.read_results == []
    busy.hop(3)
    assert busy.read_results == [(1, 101)]


def test_a_read_of_several_accounts_waits_for_two_decisions_and_fails_no_bulk(busy):
    busy.read(4, 11, 12)
    busy.hop(4)
    assert busy.read_results == [(2, 102, 2, 102)]
    busy.hop(14)
    assert busy.client.status_by_number == dict.fromkeys(range(9), 0)


def test_a_follower_refers_an_overtaken_read_to_the_leader(busy):
    busy.read(5, 11, 12)
    busy.hop(4)
    assert [(each.reason, each.leader) for each in busy.replies(READER, ReadRefused)] == [
        (Refusal.NOT_LEADER, 4)
    ]


def test_a_read_that_waits_for_a_dead_coordinator_ends_its_pause(busy):
    busy.read(4, 11, 13)
    busy.hop(2)
    for node in (1, 2, 3):
        busy.crash(node)
    busy.client.number = 20
    number = busy.pay(21, 13)
    busy.hop(30)
    assert busy.client.status_by_number[number] == 0
    assert busy.read_results == []


@pytest.mark.parametrize(("leader", "account"), [(1, 1), (4, 11)], ids=["payer", "receiver"])
def test_a_move_gets_its_account_at_the_second_attempt(busy, leader, account):
    for part in (0, 1):
        assert account not in busy.replica(7).machine.state.accounts
        busy.step(leader, Move(b"a plan", part, 3, (account,)))
        busy.hop(5)
    busy.hop(2)
    assert account in busy.replica(7).machine.state.accounts


def test_a_move_waits_for_the_bulk_in_flight_and_goes_before_the_next():
    bank = DistantBank(Limits(window_slots=1))
    bank.pay(1, 11)
    bank.run(1)
    bank.step(1, Move(b"a plan", 0, 3, (1,)))
    bank.hop(4)
    bank.request(1, packed(5, receivers=(11, 12)))
    bank.wake(1)  # the bulk is proposed, and account 1 still looks free
    bank.step(1, Move(b"a plan", 1, 3, (1,)))
    bank.hop()
    bank.stuck |= {2, 3}
    bank.hop()  # its commit is proposed
    bank.request(1, packed(6, (1,) + (2,) * 8, (13,) * 9, (1,) * 9))  # too few would meet the lock to wait
    bank.wake(1)
    bank.stuck.clear()
    bank.hop(6)
    assert bank.replica(7).machine.state.accounts[1].balance == 97


def test_an_audit_waits_for_no_bulk(busy):
    for leader in (1, 4, 7):
        busy.step(leader, Cut(1))
    busy.run_due_events()
    assert busy.whole.cuts == 1


def bank_whose_third_cluster_chooses_nothing():
    """The disks of its followers hang, but they answer heartbeats. So its leader stays in office."""
    bank = DistantBank()
    bank.stuck |= {8, 9}
    return bank


def test_a_participant_that_chooses_nothing_cannot_keep_a_vote_open_for_ever():
    bank = bank_whose_third_cluster_chooses_nothing()
    for transfer in ((1, 21), (11, 21), (11, 12)):
        bank.pay(*transfer)
        bank.hop(3)
    bank.hop(230)
    unavailable = Status.PARTICIPANT_UNAVAILABLE
    assert 7 in bank.leaders and bank.client.status_by_number == {1: unavailable, 2: unavailable, 3: 0}


def test_a_coordinator_that_chooses_nothing_loses_its_reservations_and_ends_the_waits_for_its_locks():
    bank = bank_whose_third_cluster_chooses_nothing()
    bank.pay(21, 1)
    bank.hop(3)
    for _ in range(5):
        bank.pay(21, 11)
    bank.hop(3)
    assert 11 in bank.replica(4).scheduler.reserved_from_afar
    reserved, locked = bank.pay(11, 2), bank.pay(1, 3)
    bank.hop(330)
    assert 7 in bank.leaders and bank.client.status_by_number == {reserved: 0, locked: Status.LOCK_TIMEOUT}
    bank.stuck.clear()
    bank.hop(40)
    assert len(bank.client.status_by_number) == 8
