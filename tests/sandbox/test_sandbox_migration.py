"""Moves of accounts in the sandbox: their goals, their puzzles, and what is drawn and said of them."""

from collections import Counter

import pytest

from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.play import Request, Run, attempt, play
from tests.sandbox.sandbox_moves import random_migration
from tests.sandbox.test_sandbox import assert_shows, beats_of
from tests.sandbox.test_variants import disks_of
from tests.sandbox.truth import witnessed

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


@pytest.mark.parametrize(
    ("moves", "disks"),
    [
        ("move 1 2", ["freeze flip", "copy activate"]),
        ("move 1 2,1,wait 1", ["freeze rollback", "copy drop"]),
    ],
)
def test_without_replicas_the_records_of_a_move_have_names(moves, disks):
    assert disks_of(beats_of("2x1", moves)[-1]) == disks


@pytest.mark.parametrize(("rule", "arrived"), [("", ["A committed"]), ("outcomes-move", [])])
def test_a_disk_lists_the_outcomes_that_a_copy_has_brought(rule, arrived):
    copied = beats_of("2x1", "pay 1 1-2 5,move 1 2", rule=rule)[3]
    assert [each["nodes"][0]["outcomes"] for each in copied.scene["clusters"]] == [["A committed"], arrived]


def test_a_freeze_that_takes_no_account_is_drawn_without_effect():
    records = beats_of("2x1", "move 1 2,move 1 2")[2].scene["clusters"][0]["nodes"][0]["records"]
    assert [record.get("isVoid", False) for record in records] == [False, True]


def test_the_clients_map_changes_when_it_is_told_the_new_owner():
    beats = beats_of("2x1", "move 1 2,pay 1 1-6 5")
    assert [beat.scene["map"].get(1) for beat in beats] == [None, None, 1, 1, 1, 1, 2, 2, 2]
    assert [index for index, beat in enumerate(beats) if "its map" in beat.caption] == [6]


@pytest.mark.parametrize(
    ("rule", "moves", "damage"),
    [
        ("frozen", "move 1 2,pay 1 1-6 5", "stale_copy"),
        ("frozen", "move 1 2,1,pay 1 2-1 5", "stale_copy"),
        ("frozen", "pay 1 1-2 5,move 1 2,3,pay 2 1-6 1", ""),
        ("frozen", "move 1 2,pay 1 1-2 50", ""),
        ("frozen", "move 1 2,pay 1 1-2 5,wait 1", ""),
        ("frozen", "move 1 2,move 1 2,restart 1", ""),
        ("flip-is-awaited", "move 1 2,1,wait 1", "two_owners"),
        ("flip-is-awaited", "move 1 2,1,pay 2 1-6 5", ""),
        ("outcomes-move", "pay 1 1-2 5,move 1 2,3,retry 2", "ran_twice"),
        ("outcomes-move", "pay 1 1-2 6,move 1.2 2,3,retry 2", "two_outcomes"),
        ("outcomes-move", "pay 1 1-2 5,move 1 2,3,retry 1", ""),
        ("outcomes-move", "pay 1 1-2 5,move 2 2,3,retry 2", ""),
    ],
)
def test_a_puzzle_ends_only_with_real_damage_which_its_rule_prevents(rule, moves, damage):
    with switched_off(rule):
        run = Run(Request("2x1", tuple(moves.split(",")), rule))
        *_, last = witnessed(run)
    assert (run.facts[0].kind if last.end == "broken" else "") == damage
    assert beats_of("2x1", moves)[-1].end != "broken"


@pytest.mark.parametrize(("verb", "is_broken"), [("read", True), ("peek", False)])
def test_a_stale_read_breaks_safety_if_it_is_linearizable_and_the_run_goes_on(verb, is_broken):
    moves = ("move 1 2", "1", "pay 2 1-6 10", f"{verb} 1 1")
    request = Request("2x1", moves, "flip-is-awaited", start=moves[:1], goal=("safety is broken",))
    beats = play(request).beats
    assert [beat.reached for beat in beats[3:5]] == [0, is_broken]
    assert attempt(request).is_solved == is_broken
    assert beats[-1].end == "A commits"


def test_accounts_stay_where_they_are_while_another_rule_is_off():
    assert play(Request("2x1", ("move 1 2",), "vote-on-disk")).refused


def facts_of_random_migrations(seeds):
    told = Counter()
    for seed in seeds:
        request = random_migration(seed)
        run = Run(request)
        for beat in witnessed(run):
            assert beat.end != "broken", (request, beat.caption)
            assert_shows(beat, run.bank)
            told.update(fact.kind for fact in run.facts)
    return told


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(20), marks=pytest.mark.long),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(0, 500, 50)),
    ],
    ids=str,
)
def test_migrations_keep_the_invariants_and_are_told_truly_among_retries_and_restarts(seeds):
    met = {
        "batch active",
        "batch rolled back",
        "frozen",
        "updates_map",
        "remembers",
        "carries_on",
        "restarts",
    }
    assert met <= facts_of_random_migrations(seeds).keys()
