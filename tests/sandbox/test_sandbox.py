"""The sandbox: any moves keep the invariants, give the same beats again, and are drawn as they are."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries
from consensus.sandbox import play as playing
from consensus.sandbox import scene
from consensus.sandbox.boards.rules import RULES, SOLUTIONS
from consensus.sandbox.boards.unsafe import values_of_the_quorum_ignored
from consensus.sandbox.exercises.files import puzzles
from consensus.sandbox.play import MOVES_MAX, Request, Run, play
from consensus.sandbox.stories import stories
from tests.sandbox.sandbox_moves import random_request
from tests.sandbox.truth import witnessed

ROOT = Path(__file__).parents[2]
STORY_BEATS = ROOT / "tests/data/story-beats.txt"
VOTED = "pay 1 1-6 5,until 2 vote"


def beats_of(bank, moves, **options):
    answer = play(Request(bank, tuple(moves.split(",")), **options))
    assert answer.refused == ""
    return answer.beats


def nodes_of(beat):
    return {node["id"]: node for cluster in beat.scene["clusters"] for node in cluster["nodes"]}


def cards_of(beat):
    return {card["id"]: card for cluster in beat.scene["clusters"] for card in cluster["accounts"]}


def log_of(beat, node):
    return [
        (cell["state"], *(f"{deed['word']} {deed['tx']}".strip() for deed in cell["deeds"]))
        for cell in nodes_of(beat)[node]["cells"].values()
    ]


def assert_shows(beat, bank):
    shown = nodes_of(beat)
    assert shown.keys() == bank.nodes.keys()
    for cluster in beat.scene["clusters"]:
        for node in cluster["nodes"]:
            assert_node_shows(node, cluster["slots"], bank.nodes[node["id"]].replica)
        state = bank.ahead[cluster["id"]]
        replicas = [bank.nodes[node["id"]].replica for node in cluster["nodes"]]
        assert all(replica.applied <= state.slot for replica in replicas if replica)
        for card in cluster["accounts"]:
            account = bank.shape.account_named(card["id"])
            assert card.get("isAbsent", False) == (account not in state.accounts)
            if account in state.accounts:
                assert card["balance"] == state.accounts[account].balance
                holder = state.cross.locks.get(account)
                assert card.get("holder") == (holder and chr(64 + holder.number))
                assert (card.get("tag") == "frozen") == (account in state.moves.migrating)
    drawn = [(each["name"], each["from"], each["to"]) for each in beat.scene["messages"] if "name" in each]
    assert drawn == [(trip.name, trip.source, trip.target) for trip in bank.network.trips]
    assert beat.caption


def assert_node_shows(node, slots, replica):
    assert (node["state"] == "up") == (replica is not None)
    if replica is None:
        return
    assert (node["role"] == "leader") == (replica.leader is not None)
    assert node["ballot"] == replica.acceptor.promised
    log = replica.acceptor.log
    assert log.last <= slots[-1]
    held = {slot: entry for slot in slots if (entry := log.get(slot))}
    assert node["cells"].keys() == held.keys()
    for slot, entry in held.items():
        cell = node["cells"][slot]
        assert (cell["state"] == "chosen", cell["ballot"]) == (entry.chosen, entry.ballot)
        paying = [
            chr(64 + item.number)
            for each in decode_batch(entry.value).entries
            if isinstance(each, entries.Transact) and each.session == scene.SESSION
            for item in each.items
        ]
        assert [deed["tx"] for deed in cell["deeds"] if deed["word"] == "transfer" and deed["tx"]] == paying


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((*range(49), 83), marks=pytest.mark.long, id="sample"),  # 83 is the first to end at rest
        *(
            pytest.param(range(first, first + 100), marks=pytest.mark.deep, id=f"from {first}")
            for first in range(0, 500, 100)
        ),
    ],
)
def test_random_moves_keep_the_invariants_and_are_drawn_and_told_as_they_are(seeds):
    ends = set()
    for seed in seeds:
        request = random_request(seed)
        run = Run(request)
        beats = []
        for beat in witnessed(run):
            assert beat.end != "broken", (request, beat.caption)
            assert_shows(beat, run.bank)
            beats.append(beat)
        # A link writes each beat out, where the request may have said "until".
        linked = tuple(beat.move or "1" for beat in beats[1:])
        last = len(beats) - 1
        assert play(Request(request.bank, linked, first=last, last=last)).beats == beats[-1:], request
        ends.add(beats[-1].end)
    assert {"blocked", "at rest", "A commits"} <= ends


def test_a_broken_invariant_ends_the_beats(monkeypatch):
    values_of_the_quorum_ignored(monkeypatch)
    last = beats_of("1x3", "pay 1 1-2 5,kill 1")[-1]
    assert (last.end, "leader completeness" in last.caption) == ("broken", True)


@pytest.mark.parametrize(("options", "kind"), [({}, "request"), ({"rule": "majority-accepts"}, "reply")])
def test_a_request_gives_way_to_an_answer_in_the_same_beat(options, kind):
    messages = beats_of("1x3", "pay 1 1-2 5", **options)[1].scene["messages"]
    assert [one["type"] for one in messages if "client" in (one["from"], one["to"])] == [kind]


def test_cut_off_leader_is_overwritten():
    beats = beats_of("2x3", "isolate 1,pay 1 1-2 5,99,connect 1")
    healed = next(beat for beat in beats if beat.move == "connect 1")
    assert log_of(healed, 1)[1] == ("accepted", "transfer A")
    assert log_of(beats[-1], 1)[1:] == [("chosen", "NEW-VIEW"), ("chosen", "transfer A")]
    assert nodes_of(beats[-1])[1]["cells"][2]["replaced"][0]["tx"] == "A"
    assert cards_of(beats[-1])[1]["balance"] == 5


def test_new_leader_recovers_a_value_before_the_client_asks_again():
    beats = beats_of("1x3", "pay 1 1-2 5,kill 1")
    chosen = next(beat for beat in beats if "1 transfer chosen" in beat.steps)
    assert (cards_of(chosen)[1]["balance"], chosen.scene["requests"][0].get("outcome")) == (5, None)
    assert log_of(beats[-1], 2)[1:] == [("chosen", "transfer A"), ("chosen", "NEW-VIEW")]


def test_two_phase_commit_survives_one_death_blocks_at_two_and_goes_on():
    assert beats_of("2x3", f"{VOTED},kill 1")[-1].end == "A commits"
    blocked = beats_of("2x3", f"{VOTED},kill 1,kill 2")[-1]
    assert (blocked.end, cards_of(blocked)[6]["holder"]) == ("blocked", "A")
    resumed = beats_of("2x3", f"{VOTED},kill 1,kill 2,99,restart 2")[-1]
    assert [(card["balance"], card.get("holder")) for card in cards_of(resumed).values()] == [
        (5, None),
        (15, None),
    ]


def test_older_transfer_waits_and_younger_gives_way():
    beats = beats_of("2x3", "pay 1 1-6 5,pay 4 6-1 3")
    waiters = {
        (card["id"], card["holder"], waiter["tx"], waiter["does"])
        for beat in beats
        for card in cards_of(beat).values()
        if "holder" in card
        for waiter in card.get("waiters", ())
    }
    assert waiters == {(6, "B", "A", "waits"), (1, "A", "B", "gives way")}
    assert beats[-1].end == "A commits, B aborts"


def test_a_lock_that_finds_too_little_money_is_drawn_without_effect():
    last = beats_of("2x3", "pay 1 1-6 15")[-1]
    assert [nodes_of(last)[node]["cells"][2]["deeds"][0].get("isVoid") for node in (1, 4)] == [True, None]


def test_what_a_stalled_disk_has_not_written_dies_with_its_node():
    *_, stalled, dead = beats_of("1x3", "stall 2,pay 1 1-2 5,1,kill 2", ahead=0)
    assert nodes_of(stalled)[2]["cells"][2]["isUnwritten"]
    assert list(nodes_of(dead)[2]["cells"]) == [1]


def test_dropped_message_is_drawn_as_lost_for_one_beat():
    _, _, dropped, after, *_ = beats_of("1x3", "pay 1 1-2 5,drop 1-3 Accept")
    lost = [[each["to"] for each in beat.scene["messages"] if each.get("lost")] for beat in (dropped, after)]
    assert lost == [[3], []]


def test_account_that_moves_in_takes_no_other_accounts_place():
    beats = beats_of("2x3", "move 1 2")
    shown = {tuple(card["id"] for card in beat.scene["clusters"][1]["accounts"]) for beat in beats}
    assert shown == {(6,), (6, 1)}


@pytest.mark.parametrize("bank", ["2x1", "2x3"])
@pytest.mark.parametrize(("before", "kind"), [("pay 1 1-6 5", "left_out"), ("move 1 2", "taken_before")])
def test_an_account_that_is_left_out_of_a_move_is_named_with_the_reason(bank, before, kind):
    run = Run(Request(bank, (before, "move 1.2 2")))
    told = [(each.kind, each.accounts) for _ in witnessed(run) for each in run.facts]
    assert [each for each in told if each[0] in ("left_out", "taken_before")] == [(kind, (1,))]
    assert ("batch frozen", (2,)) in told


def remarks_on(account, beats):
    remarks = (cards_of(beat)[account].get("remark") for beat in beats)
    return list(dict.fromkeys(remark["text"] for remark in remarks if remark))


def states_of(beats):
    return list(dict.fromkeys(card["state"] for beat in beats for card in beat.scene["requests"]))


def test_an_accounts_card_shows_older_copies_deadlines_and_what_an_abort_does():
    assert remarks_on(1, beats_of("1x3", "isolate 3,pay 1 1-2 5")) == ["n2, n3: still 10", "n3: still 10"]
    waiting, *rest = remarks_on(1, beats_of("2x3", "cut 1-4,move 1 2"))
    assert (waiting.endswith(" ms left"), rest[-1]) == (True, "timed out")
    overdraft = beats_of("2x3", "pay 1 1-6 15")
    assert (remarks_on(1, overdraft), remarks_on(6, overdraft)) == (["less than 15"], ["A’s +15 undone"])
    assert remarks_on(1, beats_of("2x3", "pay 1 1-6 5")) == []


def test_a_requests_card_says_that_it_is_refused_or_blocked():
    moved = beats_of("2x3", "move 1 2,2,pay 1 1-6 3")
    assert states_of(moved) == ["refused: frozen", "refused: wrong cluster", "no answer yet", "committed"]
    assert states_of(beats_of("2x3", f"{VOTED},kill 1,kill 2"))[-1] == "blocked"


def test_the_message_that_deposes_a_leader_has_a_beat():
    beats = beats_of("1x3", "isolate 1,until 1 NEW-VIEW chosen,connect 1")
    (index,) = [i for i, beat in enumerate(beats) if any("deposes" in m for m in beat.scene["messages"])]
    assert [nodes_of(beat)[1]["role"] for beat in beats[index : index + 2]] == ["leader", "follower"]


def test_a_message_that_is_drawn_as_lost_stays_lost_when_its_link_heals():
    *_, cut, healed = beats_of("1x3", "pay 1 1-2 5,cut 1-3,mend 1-3", ahead=0)
    assert [[each["to"] for each in beat.scene["messages"]] for beat in (cut, healed)] == [[2, 3], [2]]


def test_a_leaders_ring_counts_who_confirms_it_for_a_read():
    rings = [nodes_of(beat)[1].get("votes") for beat in beats_of("1x3", "isolate 3,read 1 1")]
    assert [votes for votes in rings if votes] == [[1], [1], [1, 2]]


def test_a_leaders_ring_shows_the_majority_for_a_slot_behind_a_gap():
    moves = "pay 1 1-2 5,drop 1-2 Accept,drop 1-3 Accept,pay 1 3-4 3,1,deliver 2-1 Accepted"
    beat = beats_of("1x3", moves, ahead=0)[-1]
    (cluster,) = beat.scene["clusters"]
    assert (cluster["gaps"], cluster["slot"], nodes_of(beat)[1]["votes"]) == ([2], 3, [1, 2])


def test_two_chosen_values_are_red_before_any_node_knows_of_them():
    moves = ["pay 1 1-2 5", *SOLUTIONS["highest-ballot"][:-1], "deliver 3-1 Accept"]
    beat = beats_of("1x3", ",".join(moves), rule="highest-ballot", ahead=0)[-1]
    assert (beat.end, log_of(beat, 1)[1]) == ("", ("conflict", "transfer A"))


def test_without_its_rule_a_read_still_goes_to_the_owner_and_waits_for_a_decision():
    beats = beats_of("2x1", "pay 1 1-6 5,2,hold 1-2 TxDecision,read 1 6,read 2 6", rule="read-confirmed")
    assert [card.get("outcome") for card in beats[-1].scene["requests"]] == [
        "committed",
        "blocked",
        "blocked",
    ]


def test_held_message_waits_with_its_repetitions_until_it_is_delivered():
    held = "kill 3,pay 1 1-2 5,hold 1-2 Accept"
    assert beats_of("1x3", held)[-1].end == "blocked"
    assert beats_of("1x3", f"{held},99,deliver 1-2 Accept")[-1].end == "A commits"


def test_reenactment_has_the_nodes_leaders_and_balances_that_it_was_given():
    first, *_, last = beats_of("1:2.1.3:21-100_3:7.8.9:7000-9", "pay 2 21-7000 5")
    assert [node for node, mark in nodes_of(first).items() if mark["role"] == "leader"] == [2, 7]
    assert {name: card["balance"] for name, card in cards_of(first).items()} == {21: 100, 7000: 9}
    assert {name: card["balance"] for name, card in cards_of(last).items()} == {21: 95, 7000: 14}


def opening_of(rule):
    return next((puzzle.bank, *puzzle.start) for puzzle in puzzles() if puzzle.name == rule)


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.long
def test_hints_solve_each_puzzle_and_its_rule_stops_the_solution(rule):
    bank, *moves = opening_of(rule)
    task = {"start": tuple(moves), "goal": ("safety is broken",), "solution": tuple(SOLUTIONS[rule])}
    while (answer := play(Request(bank, tuple(moves), rule, ahead=0, **task))).beats[-1].end != "broken":
        assert (answer.refused, answer.hint.kept) == ("", len(moves))
        moves.append(answer.hint.move)
    assert moves[1:] == SOLUTIONS[rule]
    broken = answer.beats[-1]
    is_red = [
        cell["state"] == "conflict" for node in nodes_of(broken).values() for cell in node["cells"].values()
    ]
    cards = [*broken.scene["requests"][-1:], *cards_of(broken).values()]
    assert any(is_red) or any(card.get("tone") == "bad" for card in cards)
    kept = play(Request(bank, tuple(moves), rule, kept=True)).beats[-1]
    assert (kept.end, (kept.move or "1") in moves) == ("kept", True)
    assert all(beat.end != "broken" for beat in play(Request(bank, tuple(moves))).beats)


@pytest.mark.parametrize(
    ("bank", "moves"),
    [
        ("6x3", ()),
        ("2x0", ()),
        ("", ()),
        ("1:1.1:", ()),
        ("1:1:5-1_2:2:5-1", ()),
        ("2x3", ("kill 7",)),
        ("2x3", ("kill 1", "kill 1")),
        ("2x3", ("pay 1 1-1 5",)),
        ("2x3", ("pay 1 1-11 5",)),
        ("3x1", ("pay 1 1.6-6 5",)),
        ("3x1", ("pay 1 1.2.3-6.7.8 5",)),
        ("2x3", ("move 1 1",)),
        ("2x3", ("drop 1-2 Accept",)),
        ("2x3", ("stand 1",)),
        ("2x3", ("dance",)),
        ("2x3", ("²",)),
        ("2x3", ("9" * 5_000,)),
        ("2x3", ("heal",) * (MOVES_MAX + 1)),
        ("1x1", ("pay 1 1-2 1",) * 27),
        ("1x1", ("wait 1",) * MOVES_MAX),
    ],
)
def test_what_cannot_be_played_is_refused(bank, moves):
    assert play(Request(bank, moves)).refused


def test_beats_beyond_the_limit_are_refused(monkeypatch):
    monkeypatch.setattr(playing, "BEATS_MAX", 4)
    answer = play(Request("2x3", ("pay 1 1-6 5",)))
    assert (len(answer.beats), bool(answer.refused)) == (5, True)


def test_playing_needs_neither_django_nor_a_process():
    program = (
        "import sys; from consensus.sandbox.play import *; play(Request(moves=('pay 1 1-6 5',)));"
        "print(sorted({'django', 'subprocess', 'asyncio', 'numpy', 'yaml'} & set(sys.modules)))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == "[]"


@pytest.mark.parametrize("story", stories(), ids=lambda story: story.name)
def test_stories_are_short_and_have_words_only_for_their_beats(story):
    beats = beats_of(story.bank, ",".join(story.moves), variant=story.variant)
    assert 8 <= len(beats) <= 20
    assert beats[-1].end
    assert (beats[-1].end == "broken") == any(move.startswith("unlock") for move in story.moves)
    assert {story.card, *story.captions, *story.questions} <= set(range(len(beats)))
    assert all(0 <= question.answer < len(question.choices) for question in story.questions.values())
    assert not story.scenario or (ROOT / "consensus/scenarios/files" / f"{story.scenario}.yaml").exists()


def test_stories_come_out_as_their_captions_were_written_for():
    """If the protocol changes a story's beats, read its captions again, and then write this file anew."""
    told = "".join(
        f"{story.name} {index}: {beat.caption}\n"
        for story in stories()
        for index, beat in enumerate(beats_of(story.bank, ",".join(story.moves), variant=story.variant))
    )
    if os.environ.get("WRITE_STORIES"):
        STORY_BEATS.write_text(told, encoding="utf-8")
    assert told == STORY_BEATS.read_text(encoding="utf-8")
