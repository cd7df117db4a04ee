"""What a deposed leader, a late message or an old leader's entry can do to two-phase commit and migration."""

import pytest

from consensus.backups.backup_file import Backup, Contents
from consensus.core.bank import audit
from consensus.core.step_io import Cut
from consensus.protocol.messages.client import Open, Status
from consensus.protocol.messages.migration import MoveReply, MoveReserve
from consensus.protocol.messages.txn import TxAck, TxDecision, TxPrepare, TxResolve, TxRow, TxVote
from consensus.protocol.types import TxId
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, tightened
from tests.mutations import cluster, migration, two_phase
from tests.simulation.stragglers import BALANCE, OTHERS, PAYER, Stragglers

TRANSFER = (1, -20, 11, 20)


def late_copy_and_new_leader(bank, open_slots):
    """Node 1 proposes the transfer and dies before it has written that. Its prepare is still on its way."""
    bank.stuck.add(1)
    with bank.catching(TxPrepare) as copies:
        bank.strand(1, open_slots)
        bank.pay(1, TRANSFER)
        bank.run(6)
    bank.crash(1)
    bank.heal()
    return copies[0], bank.elect(2, 3)


def let_the_participant_forget(bank, leader):
    bank.run(100)
    bank.other_traffic(leader, 2, 12)
    assert TxId(PAYER, 1) not in bank.replica(4).machine.state.cross.finished


def deposed_coordinator_answers_about_a_late_copy():
    bank = Stragglers()
    copy, second = late_copy_and_new_leader(bank, open_slots=7)
    with bank.catching(TxAck):
        bank.pay(second, TRANSFER)
    bank.stopped.add(second)
    bank.strand(second)
    bank.restart(1)
    awake = {1, 2, 3} - {second}
    let_the_participant_forget(bank, bank.elect(*awake))
    with bank.catching(TxResolve, to=awake), bank.catching(TxDecision) as answers:
        bank.arrive(copy)
        bank.run(550)
        bank.stopped.clear()
        bank.run_due_events()
    for answer in answers:
        bank.arrive(answer)
    assert any(
        row.commit and row.attempt_slot == copy.message.rows[0].attempt_slot
        for answer in answers
        for row in answer.message.rows
    )
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def ask_about_the_copy(bank, copy, leader):
    """As a participant does whose copy waits for a lock, or has raised the number of its attempt."""
    (row,) = copy.message.rows
    question = TxResolve(2, [TxRow(row.session, row.number, row.attempt_slot)])
    with bank.catching(TxDecision) as answers:
        bank.arrive(Flight(4, leader, question))
    assert answers[0].message.rows[0].commit
    return answers[0]


def answer_about_a_late_copy_is_late_itself():
    bank = Stragglers()
    copy, second = late_copy_and_new_leader(bank, open_slots=7)
    with bank.catching(TxAck):
        bank.pay(second, TRANSFER)
    answer = ask_about_the_copy(bank, copy, second)
    let_the_participant_forget(bank, second)
    bank.arrive(copy)
    bank.run_due_events()
    bank.arrive(answer)
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def test_a_copy_that_comes_between_vote_and_decision_does_not_keep_the_commit_from_ending():
    bank = Stragglers()
    copy, second = late_copy_and_new_leader(bank, open_slots=7)
    with bank.catching(TxDecision):
        bank.pay(second, TRANSFER)
        bank.arrive(copy)
        bank.run_due_events()
    (prepared,) = bank.replica(4).machine.state.cross.prepared.values()
    assert prepared.attempt_slot == copy.message.rows[0].attempt_slot
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def deposed_participant_remembers_an_earlier_abort():
    bank = Stragglers()
    bank.move(1, 1, destination=3)
    bank.pay(1, TRANSFER)  # cancelled, because the payer leaves
    bank.run(20)
    assert not bank.replica(4).machine.state.cross.finished[PAYER, 1].commit
    bank.stopped.add(4)
    bank.cut(4, 5)
    bank.cut(4, 6)
    bank.other_traffic(bank.elect(5, 6), 12, 22)
    with bank.catching(TxDecision) as decisions:
        bank.pay(7, TRANSFER)
        assert bank.replica(4).established
        bank.arrive(decisions[0]._replace(target=4))
        bank.run(100)
    assert bank.status() == Status.COMMITTED
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def ignored_copy_meets_the_next_coordinator():
    bank = Stragglers()
    for _ in range(6):  # the copy gets a higher number than the next coordinator's attempt
        bank.other_traffic(1, 9, 10)
    copy, second = late_copy_and_new_leader(bank, open_slots=0)
    bank.hold(5, 4)
    bank.hold(6, 4)
    bank.other_traffic(second, 2, 12)  # its finished_below passes the copy, but is not applied yet
    bank.arrive(copy)
    bank.heal()
    bank.run(20)
    bank.move(second, 1, destination=3)
    bank.run(20)
    bank.pay(7, TRANSFER)
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def third_leader_with_node_1(bank, second):
    bank.crash(second)
    bank.heal()
    return bank.elect(1, 5 - second)


def old_finish_meets_a_later_commit():
    bank = Stragglers()
    with bank.catching(TxAck) as acks:
        bank.move(4, 11, destination=3)
        bank.pay(1, TRANSFER)  # cancelled, because the receiver leaves
    bank.strand(1, open_slots=5)
    bank.arrive(acks[0])
    bank.strand(1, open_slots=1)
    second = bank.elect(2, 3)
    bank.run(100)
    with bank.catching(TxDecision):
        bank.pay(second, TRANSFER)
        third_leader_with_node_1(bank, second)
    assert bank.status() == Status.COMMITTED
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def old_commit_meets_a_later_attempt():
    bank = Stragglers()
    with bank.catching(TxVote) as votes:
        with bank.catching(MoveReserve):  # so the batch is rolled back, and the vote turns from moved to yes
            bank.move(4, 11, destination=3)
            bank.run(290)
            bank.pay(1, TRANSFER)
            bank.run_until(lambda: not votes[-1].message.rows[0].status)
        moved, yes = votes[0], votes[-1]
        bank.strand(1, open_slots=6)
        bank.arrive(yes)
        bank.run(6)
        second = bank.elect(2, 3)
        bank.arrive(moved._replace(target=second))
        bank.run(100)
    with bank.catching(TxPrepare):
        bank.pay(second, TRANSFER)
        third = third_leader_with_node_1(bank, second)
    bank.pay(third, TRANSFER)
    assert bank.gains_at_rest(1, 11) == [-20, 20]


def old_eviction_meets_a_live_session():
    newcomer, local = b"a newcomer's one", (1, -20, 2, 20)
    with tightened(dict.fromkeys(SESSION_LIMIT_NAMES, 6)):
        bank = Stragglers(sessions=[OTHERS])
        bank.request(4, Open(PAYER))
        bank.pay(4, (11, -1, 12, 1))
        bank.move(4, 11, destination=1)  # cluster 1 now has the payer's session, but not opened
        bank.run(50)
        bank.other_traffic(1, 9, 10)
        for number in range(4):
            bank.request(1, Open(bytes([number]) * 16))
        assert bank.replica(1).machine.state.longest_idle() == PAYER
        bank.strand(1, open_slots=6)
        bank.request(1, Open(newcomer), Open(PAYER))
        bank.run(6)
        second = bank.elect(2, 3)
        bank.request(second, Open(PAYER))
        bank.pay(second, local, number=2)
        bank.request(second, Open(newcomer))
        assert bank.status(2) == Status.COMMITTED
        bank.pay(third_leader_with_node_1(bank, second), local, number=2)
        assert bank.gains_at_rest(1, 2) == [-20, 20]


def two_leaders_divide_the_legs_differently():
    bank, legs = Stragglers(), (1, -30, 11, 10, 21, 20)
    with bank.catching(TxPrepare) as prepares:
        bank.strand(1, open_slots=1)
        bank.pay(1, legs)
        bank.run(6)
        bank.crash(1)
        bank.move(7, 21, destination=2)
        second = bank.elect(2, 3)
        bank.pay(second, legs)
    (old,), (new,) = prepares[0].message.rows, prepares[-1].message.rows
    assert (old.attempt_slot, old.legs, new.legs) == (new.attempt_slot, (11, 10), (11, 10, 21, 20))
    bank.arrive(prepares[0])
    bank.arrive(prepares[-1])
    bank.run(100)
    bank.pay(second, legs)
    assert bank.gains_at_rest(1, 11, 21) == [-30, 10, 20]


def new_source_leader_hears_of_an_older_copy():
    bank, legs = Stragglers(), (11, -20, 12, 20)
    bank.move(4, 11, destination=1)
    bank.run(20)
    with bank.catching(MoveReply):
        bank.move(1, 5, destination=2)
        bank.run(5)
        bank.pay(1, legs)
        bank.pay(1, (2, -1, 3, 1), number=2)  # settles the first, after the sessions were copied
        bank.run(20)
        bank.crash(1)
    second = bank.elect(2, 3)
    bank.run(100)
    bank.move(second, 11, destination=2)
    bank.run(100)
    bank.pay(4, legs)  # the client's first try
    assert bank.gains_at_rest(11, 12) == [-20, 20]


def audit_meets_a_late_copy_outside_the_commit():
    bank = Stragglers()
    copy, second = late_copy_and_new_leader(bank, open_slots=0)
    bank.move(4, 11, destination=3)
    bank.run(20)
    with bank.catching(TxAck):
        bank.pay(second, TRANSFER)
        bank.move(7, 11, destination=2)
        bank.run(20)
        bank.arrive(copy)
        bank.run_due_events()
        for node in bank.leaders:
            bank.step(node, Cut(1))
        bank.run(20)
    machines = {own: bank.replica(node).machine for own, node in enumerate(bank.leaders, 1)}
    reports = [audit.from_document(audit.to_document(machine.audits[1])) for machine in machines.values()]
    assert reports[0].committed and reports[1].prepared
    assert audit.total(reports) == (30 * BALANCE, 0)
    states = {own: machine.state for own, machine in machines.items()}
    assert Contents(Backup("", 30 * BALANCE, 30, BALANCE, {}), None, states).faults() == []


MUTATION_BY_SCENARIO = {
    deposed_coordinator_answers_about_a_late_copy: two_phase.late_copies_are_committed,
    answer_about_a_late_copy_is_late_itself: two_phase.late_copies_are_committed,
    deposed_participant_remembers_an_earlier_abort: two_phase.any_record_acknowledges,
    ignored_copy_meets_the_next_coordinator: two_phase.an_ignored_prepare_stays_proposed,
    old_finish_meets_a_later_commit: cluster.overtaken_values_are_revived,
    old_commit_meets_a_later_attempt: cluster.overtaken_values_are_revived,
    old_eviction_meets_a_live_session: cluster.overtaken_values_are_revived,
    two_leaders_divide_the_legs_differently: two_phase.a_vote_is_for_whatever_was_asked,
    new_source_leader_hears_of_an_older_copy: migration.installed_confirms_the_own_copy,
    audit_meets_a_late_copy_outside_the_commit: two_phase.a_commit_counts_in_every_cluster,
}


@pytest.mark.parametrize("scenario", MUTATION_BY_SCENARIO)
def test_the_past_moves_no_money(scenario):
    scenario()


@pytest.mark.parametrize("scenario", MUTATION_BY_SCENARIO)
def test_it_would_without_the_rule(scenario, monkeypatch):
    MUTATION_BY_SCENARIO[scenario](monkeypatch)
    with pytest.raises(AssertionError):
        scenario()
