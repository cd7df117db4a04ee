"""Moves of accounts in the sandbox: their goals, their puzzles, and what is drawn and said of them."""

from __future__ import annotations

import pytest

from consensus.simulation.sandbox.play import Request, attempt

MOVE = "account 1's move has"
BETWEEN = "n1 crashes while account 1 is frozen,account 1's move has finished"


@pytest.mark.parametrize(
    ("bank", "moves", "goal", "reached"),
    [
        ("2x1", "move 1 2,1,restart 1", BETWEEN, 2),
        ("2x1", "restart 1,move 1 2", BETWEEN, 0),
        ("2x1", "move 1 2,2,restart 1", BETWEEN, 0),
        ("2x1", "move 1 2,restart 1,cut 1-2", BETWEEN, 1),
        ("2x1", "move 1 2,2,kill 2", f"{MOVE} flipped,{MOVE} finished", 1),
        ("2x1", "move 1 2,2,kill 1", f"{MOVE} flipped,{MOVE} finished", 2),
        ("2x1", "move 1 2,kill 2", "account 1's move has rolled back,account 1 is copied", 1),
        ("2x1", "move 1 2", "account 2's move has flipped", 0),
        ("2x1", "pay 1 1-6 5,move 1.2 2", "account 2 is frozen,account 1's move has finished", 1),
        ("2x1", "move 1 2,9,move 1 1,kill 1", f"{MOVE} finished,{MOVE} rolled back", 2),
        ("2x3", "move 1 2,until 1 flip proposed,kill 1", f"n1 crashes while {MOVE} not flipped", 1),
        ("2x3", "move 1 2,until 1 flip accepted,kill 1", f"n1 crashes while {MOVE} not flipped", 0),
    ],
)
def test_a_goal_tells_how_far_the_latest_move_of_an_account_has_come(bank, moves, goal, reached):
    played = attempt(Request(bank, tuple(moves.split(",")), goal=tuple(goal.split(","))))
    assert (played.is_disqualified, played.reached) == (False, reached)
