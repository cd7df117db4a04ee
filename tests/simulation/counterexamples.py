"""Checks that an exhaustive search finds a violation, and that the site can replay it."""

from typing import Any

from consensus.sandbox.boards.counterexample import create_search, step_before
from consensus.sandbox.boards.play import begin, play
from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.boards.view import View
from consensus.simulation.breadth_first import Found

STATES_MAX = 60_000


def assert_within_state_limit(result: Found) -> None:
    assert result.states < STATES_MAX, f"no violation was found in {STATES_MAX} states"


def possible_moves(view: View, rule: str, **board: Any) -> list[str]:
    """The nodes' own moves, and the delivery of each message that was ever sent."""
    with switched_off(rule):
        names = [sent.name for sent in begin(rule, **board).sent]
    names += [name for turn in view.turns for name in turn.sent]
    own = [move for key, offers in view.board.offers.items() if key.startswith("node") for _, move in offers]
    return own + [f"deliver {name}{crash}" for name in names for crash in ("", " crash")]


def check_counterexample(scope: str, rule: str = "") -> None:
    """Search ``scope`` with the protocol rule ``rule`` switched off, and replay the violation.

    As on the site, the replay first stops one move before the violation. The last move must be available
    there, and must cause the violation.
    """
    search = create_search(scope, assert_within_state_limit)
    with switched_off(rule):
        result = search.run()
    assert result.violation
    assert result.way  # the path to the violation
    step = step_before(search, rule)
    assert len(step.moves) == len(result.way) - 1
    view_before = play(step.moves, rule, commit=step.commit, searched=step.searched)
    assert (view_before.end, view_before.hash) == ("", step.hash), view_before.reason
    assert step.last in possible_moves(view_before, rule, commit=step.commit, searched=step.searched)
    view_after = play([*step.moves, step.last], rule, commit=step.commit, searched=step.searched)
    assert view_after.end == "broken", result.violation
