"""The board of Break Paxos shows the stepped cluster's own state, and offers only moves that can be made."""

import random
from collections import Counter
from unittest.mock import patch

import pytest

from consensus.protocol.codec import encode
from consensus.protocol.messages.entries import Batch, Item, Transact
from consensus.protocol.types import Ballot
from consensus.sandbox.boards import failed_run, words
from consensus.sandbox.boards.failed_run import FailedRun, play_run
from consensus.sandbox.boards.play import _make_move, begin, play
from consensus.sandbox.boards.rules import BOARD_RULES, RULES, SOLUTIONS, Hint, hint_towards, switched_off
from consensus.simulation.chosen import Acceptances, Choice
from consensus.simulation.run import config_of
from tests.sandbox.test_sandbox import assert_node_shows


def offered(view):
    return [move for offers in view.board.offers.values() for _, move in offers]


def waiting(view):
    return Counter(move.removeprefix("drop ") for move in offered(view) if move.startswith("drop "))


def nodes_of(view):
    return {node["id"]: node for cluster in view.board.scene["clusters"] for node in cluster["nodes"]}


def red_cells(view):
    return {
        (node["id"], slot, cell["deeds"][0]["word"])
        for node in nodes_of(view).values()
        for slot, cell in node["cells"].items()
        if cell["state"] == "conflict"
    }


def assert_shows(view, cluster):
    for mark in view.board.scene["clusters"]:
        for node in mark["nodes"]:
            assert_node_shows(node, mark["slots"], cluster.replica(node["id"]))
        states = [cluster.replica(node["id"]).machine.state for node in mark["nodes"]]
        state = max(states, key=lambda state: state.slot)
        for card in mark.get("accounts", ()):
            assert card["balance"] == state.accounts[card["id"]].balance
            assert card.get("locked", False) == (card["id"] in state.cross.locks)


@pytest.mark.parametrize(
    "board",
    [{}, {"commit": True}, {"searched": 2}, *({"rule": rule} for rule in BOARD_RULES)],
    ids=lambda board: "-".join(map(str, next(iter(board.items()), ["plain"]))),
)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 15))])
def test_board_equals_the_cluster_after_each_of_any_offered_moves(board, seed):
    rule, moves, rng = board.get("rule", ""), [], random.Random(f"{board} {seed}")
    with switched_off(rule):
        cluster = begin(**{"rule": "", **board})
    view = play(moves, **board)
    while len(moves) < 16:
        assert_shows(view, cluster)
        choices = offered(view)
        weights = [6 if move.startswith("deliver") and "crash" not in move else 1 for move in choices]
        before, (move,) = waiting(view), rng.choices(choices, weights)
        moves.append(move)
        view = play(moves, **board)
        assert view.board.caption
        if view.end:
            assert (view.end, bool(rule)) == ("broken", True), (moves, view.reason)
            return
        verb, _, name = move.removesuffix(" crash").partition(" ")
        before.update(view.turns[-1].sent)
        before[name] += {"double": 1, "drop": -1, "deliver": -1}.get(verb, 0)
        # Beyond these, a node may have sent a message again of which no copy was left.
        assert all(count == (before[name] or 1) for name, count in waiting(view).items()), moves
        assert not before - waiting(view), moves
        with switched_off(rule):
            _make_move(cluster, move)


def test_rings_count_the_promises_and_then_the_acceptances():
    moves = SOLUTIONS["same-ballot"]
    shown = [nodes_of(play(moves[:count]))[2] for count in range(6)]
    assert [(node["role"], node.get("votes")) for node in shown] == [
        ("follower", None),
        *[("candidate", [2])] * 2,
        *[("leader", [2])] * 2,
        ("leader", None),
    ]


def test_dropped_message_waits_again_when_its_node_resends_it():
    moves = ["deliver 1-2 TxPrepare", "deliver 2-1 TxVote", "drop 1-2 TxDecision"]
    assert not waiting(play(moves, commit=True))
    assert "1-2 TxDecision" in waiting(play([*moves, "wait 1"], commit=True))
    assert play([*moves, moves[-1]], commit=True).end == "impossible"


def test_links_of_earlier_releases_reach_the_same_state():
    assert play(SOLUTIONS["highest-ballot"], "highest-ballot").hash == "7a13b47091f43afc"
    assert play(["deliver 1-2 Accept"] * 2).end == ""


@pytest.mark.parametrize(
    ("rule", "cells", "money"),
    [
        ("majority-accepts", {(1, 2, "transfer"), (2, 2, "NEW-VIEW")}, ["committed, yet 5 lost"]),
        ("promise", {(1, 2, "transfer"), (2, 2, "NEW-VIEW")}, ["committed, yet 5 lost"]),
        ("same-ballot", {(1, 2, "transfer"), (2, 2, "NEW-VIEW")}, []),
        ("highest-ballot", {(2, 2, "NEW-VIEW"), (3, 2, "transfer")}, []),
        ("once", set(), ["paid twice"]),
        ("vote-on-disk", set(), ["5 lost"]),
        ("decision-on-disk", set(), ["5 created"]),
    ],
)
def test_damage_is_red(rule, cells, money):
    view = play(SOLUTIONS[rule], rule)
    assert red_cells(view) == cells
    assert [card["state"] for card in view.board.scene["requests"] if card.get("tone")] == money


@pytest.mark.parametrize("rule", BOARD_RULES)
def test_hints_solve_each_puzzle_in_the_fewest_moves_that_the_board_offers(rule):
    moves = []
    while not (view := play(moves, rule)).end:
        kept, move = hint_towards(SOLUTIONS[rule], moves, lambda tried: play(tried, rule).end == "broken")
        assert kept == len(moves)
        assert move in offered(view)
        moves.append(move)
    assert (view.end, len(moves)) == ("broken", RULES[rule].fewest_moves)


@pytest.mark.parametrize(
    ("moves", "expected"),
    [
        (["drop 1-2 Accept", "stand 2", "restart 3"], Hint(3, "deliver 2-3 Prepare")),
        (["stand 2", "drop 1-3 Accept"], Hint(1, "deliver 2-3 Prepare")),
        (["stand 2", "restart 2"], Hint(1, "deliver 2-3 Prepare")),
    ],
)
def test_hint_goes_on_after_a_harmless_detour_and_back_from_a_dead_end(moves, expected):
    assert (
        hint_towards(SOLUTIONS["promise"], moves, lambda tried: play(tried, "promise").end == "broken")
        == expected
    )


@pytest.mark.parametrize(
    ("legs", "text"),
    [
        ((1, -5, 2, 5), "5 from account 1 to 2"),
        ((1, -5, 2, 2, 3, 3), "account 1 -5, account 2 +2, account 3 +3"),
        ((1, -5), "account 1 -5"),
        ((1, -5, 2), "a malformed transfer"),
        ((), "a malformed transfer"),
    ],
)
def test_any_transfer_of_a_simulated_client_can_be_described(legs, text):
    batch = Batch(Ballot(1, 1), 0, [Transact(bytes(16), 0, [Item(1, legs)])])
    assert words.describe_value(encode(batch)) == text


def test_a_slot_is_marked_chosen_before_any_node_knows_it():
    assert 2 not in play([], "").board.scene["clusters"][0]["chosen"]
    view = play(["deliver 1-2 Accept"], "")
    assert view.board.scene["clusters"][0]["chosen"][2]["by"] == [1, 2]
    states = [node["cells"].get(2, {}).get("state") for node in nodes_of(view).values()]
    assert states == ["accepted", "accepted", None]
    assert "slot 2 is chosen" in view.board.caption
    assert "is chosen" not in play(["deliver 1-2 Accept", "deliver 1-3 Accept"], "").board.caption


def test_only_one_ballot_adds_up_and_a_second_value_is_a_rival():
    history = Acceptances([1, 2, 3])
    notes = [(1, 1, b"x"), (2, 2, b"x"), (3, 2, b"x"), (1, 3, b"x"), (2, 3, b"x"), (1, 4, b"y"), (3, 4, b"y")]
    made_chosen = [history.note(node, 7, Ballot(number, 1), value) for node, number, value in notes]
    assert made_chosen == [False, False, True, False, False, False, False]
    assert history.chosen == {7: Choice(Ballot(2, 1), b"x", {2, 3}, Choice(Ballot(4, 1), b"y", {1, 3}))}


def test_an_acceptance_that_is_lost_before_the_disk_write_chooses_nothing():
    assert 2 not in play(["deliver 1-2 Accept crash"], "").board.scene["clusters"][0]["chosen"]


def test_board_of_a_simulated_run_shows_its_nodes_and_drops_and_doubles_its_messages():
    run = FailedRun(seed=1, steps=500, event=300, invariant="agreement", schedule=[])
    with patch.object(failed_run, "_board", wraps=failed_run._board) as drawing:
        view = play_run(run, list)
    _, world, _ = drawing.call_args.args
    assert nodes_of(view).keys() == config_of(run.seed, run.schedule, "").topology.nodes.keys()
    for mark in view.board.scene["clusters"]:
        for node in mark["nodes"]:
            assert_node_shows(node, mark["slots"], world.nodes[node["id"]].replica)
    assert set(world.next_events()) <= set(offered(view))
    name = next(iter(waiting(view)))
    for verb, change in (("drop", -1), ("double", 1)):
        after = play_run(run, lambda verb=verb: [f"{verb} {name}"])
        assert waiting(after).total() == waiting(view).total() + change
        assert nodes_of(after) == nodes_of(view)
