"""Checks that an exhaustive search finds a violation, and that the site can open the step before it."""

from __future__ import annotations

from consensus.simulation.exhaustive import Found
from consensus.simulation.stepping.counterexample import create_search, step_before
from consensus.simulation.stepping.play import play
from consensus.simulation.stepping.rules import switched_off

STATES_MAX = 60_000


def bounded(found: Found) -> None:
    assert found.states < STATES_MAX, f"{STATES_MAX} states show nothing"


def check_counterexample(scope: str, rule: str = "") -> None:
    """Search, open the step before the violation as the site does, and make the last move."""
    search = create_search(scope, bounded)
    with switched_off(rule):
        found = search.run()
    assert found.violation
    assert found.way
    step = step_before(search, rule)
    assert len(step.moves) == len(found.way) - 1
    before = play(step.moves, rule, commit=step.commit, searched=step.searched)
    assert (before.end, before.hash) == ("", step.hash), before.reason
    offered = [f"deliver {message.name}{crash}" for message in before.messages for crash in ("", " crash")]
    assert step.last in [*offered, *(move for node in before.nodes for move in node.moves)]
    after = play([*step.moves, step.last], rule, commit=step.commit, searched=step.searched)
    assert after.end == "broken", found.violation
