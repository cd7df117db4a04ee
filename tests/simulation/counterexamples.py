"""Checks that an exhaustive search finds a violation, and that the site can replay it."""

from __future__ import annotations

from consensus.sandbox.boards.counterexample import create_search, step_before
from consensus.sandbox.boards.play import play
from consensus.sandbox.boards.rules import switched_off
from consensus.simulation.breadth_first import Found

STATES_MAX = 60_000


def assert_within_state_limit(result: Found) -> None:
    assert result.states < STATES_MAX, f"no violation was found in {STATES_MAX} states"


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
    delivery_moves = [
        f"deliver {message.name}{crash}" for message in view_before.messages for crash in ("", " crash")
    ]
    node_moves = [move for node in view_before.nodes for move in node.moves]
    assert step.last in [*delivery_moves, *node_moves]
    view_after = play([*step.moves, step.last], rule, commit=step.commit, searched=step.searched)
    assert view_after.end == "broken", result.violation
