"""The rules of convoys that a correct leader rarely needs."""

from consensus.core.bank import convoy
from consensus.protocol.messages.entries import PartPrepare
from consensus.protocol.messages.txn import PrepareRow
from consensus.protocol.types import CONVOY_SUFFIX
from tests.core.bank.batches import ALICE, apply, make_machine, pay, transact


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
