"""What a cluster has forgotten decides whether a late message has beats, so released links depend on it."""

from consensus.core.context import HELD_BACK_MAX
from consensus.sandbox.play import Request, Run


def test_a_sandbox_keeps_one_number_for_all_participants_however_long_one_is_silent():
    rounds = ["pay 1 2-6 1", "9", "pay 2 6-2 1", "9"] * 10
    run = Run(Request("3x1", ("kill 3", "pay 1 1-11 1", "restart 1", *rounds), ahead=0))
    for _ in run.beats():
        pass
    assert run.bank.replica(1).applied > HELD_BACK_MAX + 8
    assert len(run.bank.replica(2).machine.state.cross.finished) == 10
