"""A cluster stepped by hand: without a rule, it breaks in as many moves as the exhaustive search needs."""

from __future__ import annotations

from functools import cache
from io import BytesIO

import msgspec
import pytest

from consensus.simulation.exhaustive import SCOPES, Search, State, ViolationError
from consensus.simulation.small_world import EventEffect, NodeSnapshot
from consensus.simulation.stepping.counterexample import moves_of
from consensus.simulation.stepping.play import View, play, play_with_rule_on
from consensus.simulation.stepping.rules import RULES, switched_off
from consensus.simulation.stepping.words import move_in_words
from consensus.trace.checking import validate_recording

SCOPE = {"promise-on-disk": "restarts", "accepted-on-disk": "restarts", "highest-ballot": "ballots"}


class ForTwoValues(Search):
    """Looks for two nodes that take different values for chosen, as a visitor does."""

    @staticmethod
    def _check_node(local: NodeSnapshot, done: EventEffect, restarted: bool) -> None:
        pass

    def _check(self, state: State, node: int) -> None:
        seen: dict[int, bytes] = {}
        for number in state[:3]:
            for slot, value in self._node_states[number].chosen.items():
                if seen.setdefault(slot, value) != value:
                    raise ViolationError(f"two values in slot {slot}")


STATES_MAX = 20_000
BY_HAND = {
    "once": "deliver 1-2 Accept, deliver 2-1 Accepted, retry 1, deliver 1-2 Accept 2, deliver 2-1 Accepted 2",
    "vote-on-disk": "deliver 1-2 TxPrepare, deliver 2-1 TxVote",
    "decision-is-awaited": "deliver 1-2 TxPrepare, deliver 2-1 TxVote, wait 2",
    "decision-on-disk": "deliver 1-2 TxPrepare, deliver 2-1 TxVote crash, deliver 1-2 TxDecision, wait 1",
}
"""The exhaustive search has neither clients nor two clusters; the last test shows that nothing is shorter."""


def bounded(found):
    """End a search that does not find a way."""
    assert found.states < STATES_MAX, f"{STATES_MAX} states show no way"


def shortest(rule: str) -> list[str]:
    """The fewest moves that break the bank without ``rule``."""
    return BY_HAND[rule].split(", ") if rule in BY_HAND else list(_searched(rule))


@cache
def _searched(rule: str) -> tuple[str, ...]:
    with switched_off(rule):
        search = ForTwoValues(SCOPES[SCOPE.get(rule, "quick")], bounded, forgetful=False)
        search.run()
        return tuple(moves_of(search.way))


@pytest.mark.long
@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_broken_at_par_and_holds_when_it_is_on(rule):
    moves = shortest(rule)
    assert len(moves) == RULES[rule].fewest_moves, moves
    broken = play(moves, rule)
    assert broken.end == "broken", (moves, broken.turns)
    assert len(broken.turns) == len(moves)
    kept = play_with_rule_on(moves, rule)
    assert kept.end == "kept"
    assert play(moves, commit=RULES[rule].is_two_phase_commit).end in ("", "impossible")


def test_a_filmed_play_is_a_recording_with_a_caption_for_each_move():
    moves = shortest("earlier-values")
    filmed = play(moves, "earlier-values", filmed=True)
    events = list(validate_recording(BytesIO(b"".join(bytes(line) + b"\n" for line in filmed.trace))))
    assert [event["text"] for event in events[1:] if event["k"] == "mark"] == [
        move_in_words(move) for move in moves
    ]
    arrived = [event["mid"] for event in events[1:] if event["k"] == "msg.recv"]
    assert set(arrived) <= {event["mid"] for event in events[1:] if event["k"] == "msg.send"}
    assert events[-1]["k"] == "check"
    assert filmed.hash == play(moves, "earlier-values").hash


@pytest.mark.deep
@pytest.mark.parametrize("rule", BY_HAND)
def test_fewer_moves_do_not_break_it(rule):
    """Tries every list of moves, one of each that lead to the same state."""
    ways: list[list[str]] = [[]]
    seen = set()
    for _ in range(RULES[rule].fewest_moves - 1):
        following = []
        for way in ways:
            for move in _possible(play(way, rule)):
                view = play([*way, move], rule)
                assert view.end != "broken", [*way, move]
                key = msgspec.json.encode((view.nodes, sorted(message.name for message in view.messages)))
                if view.end == "" and key not in seen:
                    seen.add(key)
                    following.append([*way, move])
        ways = following
    assert ways


def _possible(view: View) -> list[str]:
    acts = [move for node in view.nodes for move in node.moves]
    arrivals = [f"deliver {message.name}{crash}" for message in view.messages for crash in ("", " crash")]
    return acts + arrivals


def test_an_impossible_move_ends_the_play_with_the_reason():
    view = play(["stand 2", "pay 3 1-2 5", "stand 3"])
    assert (view.end, len(view.turns)) == ("impossible", 2)
    assert view.reason == "n3 does not lead: a client would ask another node."
