"""A cluster that a visitor of the site steps through by hand, one move at a time.

With a safety rule switched off, the visitor can break the bank. The advertised ``fewest_moves`` of each rule
must equal the length of the shortest counterexample.
"""

from functools import cache
from io import BytesIO

import msgspec
import pytest

from consensus.sandbox.boards.counterexample import moves_of
from consensus.sandbox.boards.play import play, play_with_rule_on
from consensus.sandbox.boards.rules import BOARD_RULES, RULES, SOLUTIONS, switched_off
from consensus.sandbox.boards.words import move_in_words
from consensus.simulation.exhaustive import SCOPES, Search, State
from consensus.simulation.small_world import EventEffect, NodeSnapshot, ViolationError
from consensus.trace.checking import validate_recording
from tests.simulation.counterexamples import possible_moves
from tests.sweeps import sweep

SCOPE_BY_RULE = {"promise-on-disk": "restarts", "accepted-on-disk": "restarts", "highest-ballot": "ballots"}


class DisagreementSearch(Search):
    """Searches only for the violation that a visitor looks for: two values chosen for one slot."""

    @staticmethod
    def _check_node(local: NodeSnapshot, done: EventEffect, restarted: bool) -> None:
        pass

    def _check(self, state: State, node: int) -> None:
        value_by_slot: dict[int, bytes] = {}
        for local_state_id in state[:3]:
            for slot, value in self._node_states[local_state_id].chosen.items():
                if value_by_slot.setdefault(slot, value) != value:
                    raise ViolationError(f"two values in slot {slot}")


STATES_MAX = 20_000
HAND_WRITTEN_MOVES = {
    rule: SOLUTIONS[rule] for rule in ("once", "vote-on-disk", "decision-is-awaited", "decision-on-disk")
}
"""Shortest counterexamples that the search cannot find, as it has neither clients nor two clusters.

``test_hand_written_counterexamples_are_shortest`` checks them.
"""


def check_state_limit(progress):
    """Fail a search that visits too many states without finding a counterexample."""
    assert progress.states < STATES_MAX, f"{STATES_MAX} states contain no counterexample"


def shortest_breaking_moves(rule: str) -> list[str]:
    """The fewest moves that break the bank without ``rule``."""
    if rule in HAND_WRITTEN_MOVES:
        return HAND_WRITTEN_MOVES[rule]
    return list(_search_shortest_moves(rule))


@cache
def _search_shortest_moves(rule: str) -> tuple[str, ...]:
    with switched_off(rule):
        search = DisagreementSearch(
            SCOPES[SCOPE_BY_RULE.get(rule, "quick")], check_state_limit, forgetful=False
        )
        search.run()
        return tuple(moves_of(search.way))


@pytest.mark.long
@pytest.mark.parametrize("rule", sweep(BOARD_RULES, list(BOARD_RULES)[:2]))
def test_fewest_moves_break_the_bank_only_with_the_rule_off(rule):
    moves = shortest_breaking_moves(rule)
    assert len(moves) == RULES[rule].fewest_moves, moves
    view_rule_off = play(moves, rule)
    assert view_rule_off.end == "broken", (moves, view_rule_off.turns)
    assert len(view_rule_off.turns) == len(moves)
    view_rule_on = play_with_rule_on(moves, rule)
    assert view_rule_on.end == "kept"  # the replay stopped where the rule made a difference
    assert play(moves, commit=RULES[rule].is_two_phase_commit).end in ("", "impossible")


def test_traced_play_is_a_valid_recording_with_a_caption_for_each_move():
    moves = shortest_breaking_moves("earlier-values")
    traced_view = play(moves, "earlier-values", filmed=True)
    events = list(validate_recording(BytesIO(b"".join(bytes(line) + b"\n" for line in traced_view.trace))))
    # In a trace event, "k" is the kind and "mid" the message id.
    assert [event["text"] for event in events[1:] if event["k"] == "mark"] == [
        move_in_words(move) for move in moves
    ]
    received_ids = [event["mid"] for event in events[1:] if event["k"] == "msg.recv"]
    assert set(received_ids) <= {event["mid"] for event in events[1:] if event["k"] == "msg.send"}
    assert events[-1]["k"] == "check"
    assert traced_view.hash == play(moves, "earlier-values").hash


@pytest.mark.deep
@pytest.mark.parametrize("rule", HAND_WRITTEN_MOVES)
def test_hand_written_counterexamples_are_shortest(rule):
    """Tries all shorter sequences of moves. Of those that lead to the same state, only one is extended."""
    paths: list[list[str]] = [[]]
    visited_states = set()
    for _ in range(RULES[rule].fewest_moves - 1):
        longer_paths = []
        for path in paths:
            for move in possible_moves(play(path, rule), rule):
                view = play([*path, move], rule)
                assert view.end != "broken", [*path, move]
                state_key = msgspec.json.encode(
                    (view.board.scene["clusters"], sorted(possible_moves(view, rule)))
                )
                if view.end == "" and state_key not in visited_states:
                    visited_states.add(state_key)
                    longer_paths.append([*path, move])
        paths = longer_paths
    assert paths


def test_an_impossible_move_ends_the_play_with_the_reason():
    # "stand N" makes node N campaign. The payment is sent to node 3, which is not the leader.
    view = play(["stand 2", "pay 3 1-2 5", "stand 3"])
    assert (view.end, len(view.turns)) == ("impossible", 2)
    assert view.reason == "n3 does not lead: a client would ask another node."
