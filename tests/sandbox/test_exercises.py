"""Each exercise accepts right answers, refuses near misses, and can be solved by its hints."""

import msgspec
import pytest
import yaml

from consensus.sandbox.exercises.exercise import HINT_CHARS_MAX, check
from consensus.sandbox.exercises.files import built_in, exercises, exercises_in, puzzles
from consensus.sandbox.play import Request, attempt, play
from consensus.sandbox.shape import RefusedError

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
def test_an_exercise_accepts_its_right_answers_and_refuses_its_near_misses(exercise):
    check(exercise)
    assert exercise.hints
    assert answered(exercise, exercise.must_pass[0]).path != answered(exercise, exercise.solution).path
    assert len(exercise.must_fail) >= 3
    assert not any(answered(exercise, moves).is_disqualified for moves in exercise.must_fail)


@pytest.mark.parametrize("name", [each.name for each in puzzles()])
def test_a_puzzle_accepts_two_right_answers_and_refuses_three_near_misses(name):
    puzzle = built_in()[name]
    assert puzzle.hints and all(len(hint) <= HINT_CHARS_MAX for hint in puzzle.hints)
    *before, last = puzzle.solution
    all_die = [f"kill {node}" for node in ((1, 2, 3) if puzzle.bank == "1x3" else (1, 2))]
    assert answered(puzzle, puzzle.solution).is_solved
    detour = "peek 2 6" if "1" in before else "slow 1-2"  # a slow link would change what passes in a beat
    assert answered(puzzle, [detour, *before, "peek 1 3", last]).is_solved
    assert not answered(puzzle, [*before, *all_die]).is_solved
    assert not answered(puzzle, puzzle.solution[1:]).is_solved
    assert not answered(puzzle, puzzle.solution, rule="").is_solved
    assert not answered(puzzle, []).is_solved


@pytest.mark.parametrize(
    ("bank", "moves", "end"),
    [
        ("2x1", "pay 1 1-6 5", "A commits"),
        ("2x1", "pay 1 1-6 5,1,restart 2", "broken"),
        ("2x1", "pay 1 1-6 5,2,kill 2", "broken"),
        ("2x1", "pay 1 1-6 5,3,restart 2", "A commits"),
        ("2x1", "pay 1 1-6 5,2,pay 2 6-2 1", "A and B commit"),
        ("2x1", "pay 1 1-6 5,stall 2,3,unstall 2", "A commits"),
        ("2x1", "pay 1 1-6 5,stall 2,1,restart 2", "broken"),
        (
            "2x1",
            (
                "pay 1 1-6 5,double 1-2 TxPrepare,deliver 1-2 TxPrepare crash,deliver 2-1 TxVote,"
                "deliver 1-2 TxPrepare 2"
            ),
            "A commits",
        ),
        ("2x1", "pay 1 1.6-2 5,1,pay 2 6-7 9", "broken"),
        ("2x3", "pay 1 1-6 5", "A commits"),
    ],
)
def test_an_unwritten_yes_does_damage_only_if_it_cannot_be_kept(bank, moves, end):
    answer = play(Request(bank, tuple(moves.split(",")), "vote-on-disk"))
    assert (answer.refused, answer.beats[-1].end) == ("", end)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(each.name, marks=[pytest.mark.deep] if each.bank.endswith("x3") else [])
        for each in exercises()
    ],
)
def test_hints_lead_from_a_near_miss_to_the_goal(name):
    exercise = built_in()[name]
    moves = (*exercise.start, *exercise.must_fail[0])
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
        ("3", "prepare 1 X 2,accept 1 2", "n1 accepts X,n2 accepts X,n3 accepts X", 2, ""),
        ("3", "prepare 1 X 2,prepare 3 Y 2,accept 1 2", "n2 accepts X", 0, ""),
        ("3", "prepare 1 X 2,accept 1 2.3", "X is chosen twice", 0, ""),
        ("3", "prepare 1 X 2,accept 1 2,prepare 3 Y 2,accept 3 2", "X is chosen twice", 1, ""),
        ("3", "restart 2,kill 2,restart 2", "n2 crashes,n2 crashes,n2 crashes", 2, ""),
        ("3", "restart 2,restart 1", "n1 crashes and n2 crashes", 1, ""),
        ("3", "restart 2,restart 1", "n1 crashes,n2 crashes", 1, ""),
        ("3", "restart 2,kill 3,restart 1", "n1 crashes and n2 crashes while n3 is down", 0, ""),
        ("3", "restart 2,prepare 1 X 2", "X is chosen and n2 does not crash", 0, "for good"),
        ("3", "prepare 1 X 2,accept 1 2,kill 3", "X is chosen while n3 is down", 0, "wrong time"),
        ("2x1", "restart 2", "n2 crashes,cluster 2's leader crashes", 2, ""),
        ("2x1", "pay 1 1-6 5,deliver 1-2 TxPrepare crash", "n2 crashes,cluster 2 votes yes", 1, ""),
        ("2x1", "pay 2 6-7 9,pay 1 1.6-2 5,9", "cluster 2 votes no,cluster 2 votes yes", 1, ""),
        ("1x3", "isolate 1,stand 2,4,kill 1", "cluster 1's leader crashes", 0, ""),
        ("1x3", "pay 1 1-2 5,9", "n1 commits a transfer,n2 commits a transfer", 1, ""),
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
        ({"goal": ["X is chosen while n1 crashes"]}, "goal: .*before “while”"),
        ({"start": ["restart 3"], "goal": ["n3 crashes"]}, "solution: .*misses"),
        ({"must_pass": ["prepare 2 X,2", ["prepare 2 X"]]}, "must_pass: Answer 2 fails"),
        ({"must_fail": [["prepare 2 X", 2]]}, "must_fail: Answer 1 passes"),
        ({"allowed": ["prepare"], "must_fail": ["kill 1", "kil 1"]}, "must_fail: Answer 2: .*no move"),
        ({"must_fail": "kill 1"}, "must_fail: .*list"),
        ({"goal": []}, "goal: "),
        ({"bank": "1x3"}, "either"),
        ({"one": 7}, "one: "),
        ({"rule": "promises"}, "rule: "),
        ({"hint": "Look."}, "no key `hint`"),
        ({"hints": [{"Look": "there"}]}, "hints: .*quotes"),
        ({"homework": "ja"}, "homework: "),
        ({"points": -1}, "points: "),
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


def test_homework_publishes_no_answer():
    homework = msgspec.structs.replace(built_in()["livelock"], allowed=(), homework=True)
    assert b"prepare" not in msgspec.json.encode(homework.published())


def test_a_solution_may_be_pasted_from_a_link(tmp_path):
    (tmp_path / "mine.yaml").write_text(yaml.safe_dump(MINE | {"solution": "prepare+1+X,2"}), "utf-16")
    assert [each.solution for each in exercises_in(tmp_path / "mine.yaml")] == [("prepare 1 X", "2")]


def test_an_exercise_in_a_file_may_have_variants(tmp_path):
    """Only with abort-on-restart does A abort in the start."""
    entry = {"name": "mine", "title": "Mine", "task": "Kill n2.", "bank": "2x1", "solution": ["kill 2"]}
    entry |= {"start": ["pay 1 1-6 5", "restart 1", "until 2 abort chosen"], "goal": ["n2 is down"]}
    file = tmp_path / "mine.yaml"
    file.write_text(yaml.safe_dump([entry | {"variant": ["abort-on-restart", "cooperative"]}]))
    assert exercises_in(file)[0].variant == "abort-on-restart,cooperative"
    for changes, key in (({}, "start"), ({"variant": "three-phase"}, "variant")):
        file.write_text(yaml.safe_dump([entry | changes]))
        with pytest.raises(RefusedError, match=f": {key}: "):
            exercises_in(file)
