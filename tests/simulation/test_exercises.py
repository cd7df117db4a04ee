"""Each exercise accepts right answers, refuses near misses, and can be solved by its hints."""

from __future__ import annotations

import msgspec
import pytest
import yaml

from consensus.simulation.sandbox.exercises.exercise import check
from consensus.simulation.sandbox.exercises.files import built_in, exercises, exercises_in
from consensus.simulation.sandbox.play import Request, attempt, play
from consensus.simulation.sandbox.shape import RefusedError

ANSWERS = {
    # After the start: a right answer that is not the solution, and three near misses.
    "one-is-missing": (
        "prepare 2 X 1,accept 2 1,restart 3,prepare 3 Z 1,prepare 3 Z 1,accept 3 1",
        "restart 3,prepare 1 X 2,accept 1 2,learn 1 3",
        "prepare 1 X 2,accept 1 2,restart 3,accept 1 3",
        "prepare 1 Y 2,accept 1 2,restart 3,learn 1 3",
    ),
    "head-start": (
        "prepare 3 Y 4.5,accept 3 1.2",
        "prepare 5 Y 2.4,accept 5 3.4",
        "prepare 5 Y 3.4,accept 5 4",
        "accept 1 3,prepare 5 Y 3.4,accept 5 3.4",
    ),
    "against-its-will": (
        "prepare 5 X 1.2,prepare 5 Y 3.4",
        "prepare 1 X 2.3,accept 1 2.3,prepare 5 Y 1.4",
        "prepare 1 X 2.3,prepare 5 Y 2.4",
        "prepare 5 Y,prepare 5 X 1.4",
    ),
    "livelock": (
        "prepare 1 Z 2,prepare 3 Y 2,accept 1 3,prepare 1 Z 2,accept 3 1,prepare 3 Y 2,accept 1 3",
        "prepare 1 X 2,prepare 3 Y 2,accept 1 2,prepare 1 X 2,accept 3 2,accept 1 2",
        "prepare 1 X 2,prepare 3 Y 2,accept 1 2,prepare 1 X 2,accept 3 2,prepare 3 Y 2,accept 3 2,accept 1 2",
        "prepare 1 X 2,prepare 3 Y 2,accept 1 2,prepare 1 X 2,accept 3 2,prepare 3 Y 2,deliver 1-3 Prepare",
    ),
    "majority-is-not-chosen": (
        "prepare 1 X 2.3,accept 1 2,prepare 4 Y 3.5,prepare 5 X 1.3,prepare 3 Z 1.4,accept 3 2.5",
        "prepare 1 X 4.5,prepare 2 Y 4.5,prepare 3 Z 1.4,prepare 5 Y 1.2,accept 5 1.2",
        "prepare 1 X 4.5,prepare 2 Y 4.5,prepare 3 Z 1.4,accept 3 4,prepare 5 Y 2.4,accept 5 1.2",
        "prepare 1 X 4.5,prepare 2 Y 4.5,prepare 3 Z 1.4,accept 3 4,prepare 5 Y 1.2,accept 5 1",
    ),
    "one-ballot-on-disk": (
        "prepare 1 Y 2,prepare 3 X 2,accept 3 2,prepare 1 Z,kill 1,restart 1,prepare 1 Z 3,accept 1 3",
        "prepare 1 Y 2,prepare 2 X 3,accept 2 3,prepare 3 Z 1 lost,prepare 1 Y 2,accept 1 2",
        "prepare 1 Y 2,prepare 2 X 3,accept 2 3,restart 1,prepare 1 Y,prepare 1 Y 2,accept 1 2",
        "prepare 1 X 2,prepare 2 Y 3,accept 2 3,prepare 3 Z 1 lost,restart 1,prepare 1 X 2,accept 1 2",
    ),
    "old-balance": ("3,peek 3 1", "1,peek 2 1", "2,read 2 1", "4,peek 2 1"),
    "two-leaders": (
        "cut 1-2,cut 1-3,stand 2,2,pay 2 3-4 1",
        "stand 2,until 1 NEW-VIEW chosen,pay 2 1-2 5",
        "isolate 1,stand 2,until 1 NEW-VIEW chosen,kill 1,pay 2 1-2 5",
        "isolate 1,stand 2,until 1 NEW-VIEW chosen,pay 2 1-2 50",
    ),
    "no-op": (
        "drop 1-2 Accept,drop 1-3 Accept,pay 1 3-4 1,1,stand 3,deliver 3-2 Prepare,deliver 2-3 Promise",
        "hold 1-2 Accept,hold 1-3 Accept,pay 1 1-2 3,1,stand 2,drop 2-3 Prepare",
        "hold 1-2 Accept,pay 1 1-2 3,2,stand 2,drop 2-1 Prepare",
        "hold 1-2 Accept,hold 1-3 Accept,stand 2,drop 2-1 Prepare",
    ),
    "yes-and-abort": ("1,hold 2-1 TxVote", "cut 1-2", "1,drop 2-1 TxVote", "2,cut 1-2"),
    "both-leaders-die": (
        "until 1 commit accepted,kill 4,kill 1,stand 2",
        "kill 1,kill 4",
        "until 1 commit chosen,kill 1,kill 4",
        "until 2 vote,kill 1,kill 4,kill 2",
    ),
    "committed-and-blocked": (
        "kill 3,until 1 commit chosen,kill 1,drop 1-4 TxDecision",
        "until 2 vote,kill 1,kill 2",
        "until 1 commit chosen,kill 1,kill 2,kill 3",
        "until 1 commit chosen,drop 1-4 TxDecision,kill 1",
    ),
    "last-act": (
        "2,hold 1-2 MoveFlip,kill 1,1,deliver 1-2 MoveFlip",
        "kill 1",
        "1,kill 1",
        "3,kill 1",
    ),
}
MINE = {
    "name": "mine",
    "title": "Mine",
    "task": "Get X chosen.",
    "one": 3,
    "goal": ["X is chosen"],
    "solution": ["prepare 1 X 2", "accept 1 2"],
}


def answered(exercise, moves, **changes):
    request = exercise.request((*exercise.start, *moves))
    return attempt(msgspec.structs.replace(request, **changes))


@pytest.mark.long
@pytest.mark.parametrize("exercise", exercises(), ids=lambda each: each.name)
def test_an_exercise_accepts_two_right_answers_and_refuses_three_near_misses(exercise):
    check(exercise)
    assert exercise.hints
    right, *misses = (answered(exercise, moves.split(",")) for moves in ANSWERS[exercise.name])
    assert right.is_solved, right.reason
    assert right.path != answered(exercise, exercise.solution).path
    assert [(miss.is_solved, "Stopped" in miss.reason) for miss in misses] == [(False, False)] * 3, misses


@pytest.mark.parametrize("name", [name for name in built_in() if name not in ANSWERS])
def test_a_puzzle_accepts_two_right_answers_and_refuses_three_near_misses(name):
    puzzle = built_in()[name]
    *before, last = puzzle.solution
    all_die = [f"kill {node}" for node in ((1, 2, 3) if puzzle.bank == "1x3" else (1, 2))]
    assert answered(puzzle, puzzle.solution).is_solved
    assert answered(puzzle, ["slow 1-2", *before, "peek 1 3", last]).is_solved
    assert not answered(puzzle, [*before, *all_die]).is_solved
    assert not answered(puzzle, puzzle.solution[1:]).is_solved
    assert not answered(puzzle, puzzle.solution, rule="").is_solved


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(each.name, marks=[pytest.mark.deep] if each.bank.endswith("x3") else [])
        for each in exercises()
    ],
)
def test_hints_lead_from_a_near_miss_to_the_goal(name):
    exercise = built_in()[name]
    moves = (*exercise.start, *ANSWERS[name][1].split(","))
    for _ in range(40):
        answer = play(msgspec.structs.replace(exercise.request(moves), solution=exercise.solution, ahead=0))
        if answer.beats[-1].reached == len(exercise.goal):
            return
        moves = (*(beat.move or "1" for beat in answer.beats[1 : answer.hint.kept + 1]), answer.hint.move)
    pytest.fail(f"the hints go on for ever: {moves}")


@pytest.mark.parametrize(
    ("setup", "moves", "goal", "reached", "obstacle"),
    [
        ("3", "prepare 1 X 2,accept 1 2", "Y is chosen", 0, "X is chosen"),
        ("3", "prepare 1 X 2,prepare 3 Z 2", "Y is chosen", 0, "no majority"),
        ("3", "prepare 1 X 2", "Y is chosen", 0, ""),
        ("3", "prepare 1 X 2,accept 1 2,kill 3", "n3 is down,X is chosen", 1, "too early"),
        ("3", "prepare 1 X 2,accept 1 2", "X is accepted by two nodes,X is chosen", 2, ""),
        ("3", "prepare 1 X 2,accept 1 2 late", "X is chosen and n1 does not know X", 1, ""),
        ("3", "prepare 1 X 2,accept 1 2", "n1 is down and nothing is chosen", 0, "for good"),
        ("3", "kill 1,kill 2,restart 1,kill 1", "n2 is down,n1 is down", 2, ""),
        ("3", "kill 1,kill 2", "n2 is down,n1 is down", 1, ""),
        ("1x3", "pay 1 1-2 5,2", "A aborts", 0, "A has committed"),
        ("1x3", "pay 1 1-2 5,kill 1,1", "A is accepted by 3 nodes", 1, ""),
        ("1x3", "pay 1 1-2 5,wipe 1,1", "A is accepted by 3 nodes", 0, ""),
        ("1x3", "stall 2,pay 1 1-2 5,1", "A is accepted by 3 nodes", 0, ""),
    ],
)
def test_conditions_come_true_in_order_or_say_why_they_cannot(setup, moves, goal, reached, obstacle):
    size = {"bank" if "x" in setup else "one": setup}
    answer = play(Request(moves=tuple(moves.split(",")), goal=tuple(goal.split(",")), ahead=0, **size))
    last = answer.beats[-1]
    assert (answer.refused, last.reached, bool(last.obstacle)) == ("", reached, bool(obstacle))
    assert obstacle in last.obstacle
    assert last.scene.get("possible") is None


@pytest.mark.parametrize(
    ("name", "move"),
    [
        ("livelock", "prepare 2 X"),
        ("livelock", "prepare 1 X 2 lost"),
        ("no-op", "deliver 1-2 Accept crash"),
        ("committed-and-blocked", "kill 4"),
        ("committed-and-blocked", "deliver 1-2 Accept"),
    ],
)
def test_a_move_that_is_not_allowed_is_refused(name, move):
    exercise = built_in()[name]
    assert f"not allow the move “{move}”" in play(exercise.request((*exercise.start, move))).refused


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"solution": ["prepare 1 X 2"]}, "solution: .*misses.*X is chosen"),
        ({"solution": ["prepare 1 X", "accept 1 2"]}, "solution: Move 2, “accept 1 2”"),
        ({"solution": ["prepare 4 X"]}, "solution: Move 1.*no node"),
        ({"allowed": ["prepare 2"]}, "solution: Move 1.*not allow"),
        ({"allowed": ["crash"]}, "allowed: .*kill"),
        ({"allowed": []}, "allowed: "),
        ({"start": ["kill 3", "kill 3"]}, "start: Move 2"),
        ({"start": ["prepare 1 X"]}, "goal: .*Play"),
        (
            {"one": None, "bank": "1x3", "goal": "A commits", "start": "pay 1 1-2 5,until 2 vote"},
            "start: Move 2",
        ),
        ({"goal": ["A commits"]}, "goal: .*X is chosen"),
        ({"goal": ["n4 is down"]}, "goal: .*no node 4"),
        ({"goal": []}, "goal: "),
        ({"bank": "1x3"}, "either"),
        ({"one": 7}, "one: "),
        ({"rule": "promises"}, "rule: "),
        ({"hint": "Look."}, "no key `hint`"),
        ({"hints": [{"Look": "there"}]}, "hints: .*quotes"),
        ({"homework": "ja"}, "homework: "),
        ({"task": None}, "`task` is missing"),
        ({"name": "Week 3"}, "name: "),
        ({"name": "first"}, "name: Another"),
    ],
)
def test_a_teacher_is_told_the_line_and_the_key_of_a_mistake(tmp_path, changes, error):
    entries = [MINE | {"name": "first"}, MINE | changes]
    lines = [f"- {yaml.safe_dump(entry, default_flow_style=True, width=999)}" for entry in entries]
    (tmp_path / "mine.yaml").write_text("".join(lines))
    with pytest.raises(RefusedError, match=f"line 2: .*{error}"):
        exercises_in(tmp_path / "mine.yaml")


def test_a_solution_may_be_pasted_from_a_link(tmp_path):
    (tmp_path / "mine.yaml").write_text(yaml.safe_dump(MINE | {"solution": "prepare+1+X,2"}), "utf-16")
    assert [each.solution for each in exercises_in(tmp_path / "mine.yaml")] == [("prepare 1 X", "2")]
