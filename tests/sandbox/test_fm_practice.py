"""A student's pass of FM, judged against the planner's own, and marked like any other exercise."""

import random
import re
from pathlib import Path

import pytest
import yaml

from consensus.course.mark.links import links_in
from consensus.files.small_graph import LETTERS, graph_of
from consensus.redistribution.partitioner.small import step
from consensus.sandbox.exercises.exercise import fragment_of
from consensus.sandbox.exercises.files import exercises_in
from consensus.sandbox.play import Request, play
from consensus.sandbox.shape import RefusedError
from tests.course.mark.test_marking import marks_of

MANUAL = (Path(__file__).parents[2] / "docs/howto/fm.md").read_text(encoding="utf-8")
(HOMEWORK,) = yaml.safe_load(re.search(r"(?s)```yaml\n(.*?)```", MANUAL)[1])
GRAPH = {"nets": HOMEWORK["nets"], "sides": HOMEWORK["sides"]}
PASS = "move A,move D,move C,move F,move B,move E"
PAGE = "https://example.org/paxos/shards/by-hand/"


def random_graph(seed, sizes=(4, 5, 6, 7, 8, 11)):
    """Some have vertices on no net, and a looser balance."""
    rng = random.Random(seed)
    count = rng.choice(sizes)
    nets = [
        "-".join(rng.sample(LETTERS[:count], rng.choice([2, 2, 3, 4]))) + f"x{rng.randint(1, 4)}"
        for _ in range(rng.choice([2, count, 2 * count]))
    ]
    sides = rng.sample([str(vertex % 2) for vertex in range(count)], count)
    limit = rng.choice(["", str(rng.randint(count // 2 + 1, count))])
    return {"nets": ",".join(nets), "sides": "".join(sides), "limit": limit}


def verdict(graph, moves):
    answer = play(Request(moves=tuple(moves), **graph))
    return "refused" if answer.refused else answer.beats[-1].end or "right"


def check_against_the_planner(graph, planned):
    """Returns the verdicts on every pick at every position of the planner's pass."""
    moves, verdicts = [], []
    for position in planned.positions:
        allowed = {vertex for bucket in position.buckets for vertex in bucket} - set(position.blocked)
        for vertex, gain in enumerate(position.gains):
            verdicts.append(verdict(graph, [*moves, f"move {LETTERS[vertex]}"]))
            if vertex in allowed:
                assert verdicts[-1] == ("wrong" if gain < position.gains[position.chosen] else "right"), graph
            else:
                assert verdicts[-1] == "refused", graph
        if position.chosen is not None:
            moves.append(f"move {LETTERS[position.chosen]}")
    lowest = planned.positions[planned.kept].cut
    for count, position in enumerate(planned.positions):
        assert verdict(graph, [*moves, f"keep {count}"]) == ("wrong" if position.cut > lowest else "kept")
    return verdicts


@pytest.mark.long
@pytest.mark.parametrize("first", [0, *(pytest.param(n, marks=pytest.mark.deep) for n in range(25, 200, 25))])
def test_the_planners_pass_is_accepted_and_every_move_of_a_lower_gain_is_not(first):
    graphs = [random_graph(seed) for seed in range(first, first + 25)]
    verdicts = set()
    for graph, steps in zip(graphs, step([graph_of(**graph) for graph in graphs]), strict=True):
        verdicts.update(check_against_the_planner(graph, steps.flat.passes[0]))
    assert verdicts == {"right", "wrong", "refused"}


def test_the_gains_are_the_d_values_of_a_lecture_on_kernighan_and_lin():
    """Without nets of three, a gain is a vertex's weight across minus its weight within."""
    graph = {"nets": "A-Bx3,A-Cx4,A-Ex2,B-C,B-Dx2,C-Dx2,C-Ex3,C-Fx4,D-F,E-Fx6", "sides": "010101"}
    (steps,) = step([graph_of(**graph)])
    planned = steps.flat.passes[0].positions
    practised = play(Request(moves=("move F", "move A"), **graph)).beats
    assert planned[0].gains == practised[0].scene["gains"] == [-3, 2, 0, -1, 1, 9]
    # The lecture swaps these two at once.
    assert [LETTERS[position.chosen] for position in planned[:2]] == ["F", "A"]
    assert (
        [beat.scene["cut"] for beat in practised] == [position.cut for position in planned[:3]] == [16, 7, 10]
    )


@pytest.mark.parametrize(
    ("moves", "named"),
    [
        ("move A,move A", "locked"),
        ("move A,move B", "would hold 5"),
        ("move G", "no vertex G"),
        ("kill 1", "no move of a pass"),
        ("move A,keep 1", "not complete"),
        (f"{PASS},keep 7", "only 6 moves"),
        (f"{PASS},keep 3,keep 3", "has ended"),
    ],
)
@pytest.mark.parametrize("blind", [False, True])
def test_a_move_against_the_rules_is_refused_with_its_reason(moves, named, blind):
    assert named in play(Request(moves=tuple(moves.split(",")), blind=blind, **GRAPH)).refused


def test_a_wrong_pick_is_explained_by_its_nets_and_moves_nothing():
    start, wrong = play(Request(moves=("move E", "move A"), **GRAPH)).beats
    assert re.findall(r"[A-F–]{3,} \(\d\)|[+−]\d", wrong.caption) == [
        *("A–E (3)", "C–E (1)", "E–F (3)", "A–D–E (2)", "+1")
    ]
    assert wrong.scene == start.scene | {"picked": 4}


def test_homework_makes_a_wrong_move_and_gives_nothing_away():
    right, wrong = (play(Request(moves=(f"move {name}",), blind=True, **GRAPH)).beats[-1] for name in "AB")
    assert wrong.scene["locked"] == [1]
    assert not wrong.scene.keys() & {"gains", "cut"}
    assert (wrong.caption.replace("B", "A"), wrong.end) == (right.caption, right.end)


def exercise_with(folder, **changes):
    (folder / "sheet.yaml").write_text(yaml.safe_dump([HOMEWORK | changes]))
    return exercises_in(folder / "sheet.yaml")[0]


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({"sides": 111}, "sides: .*quotes"),
        ({"limit": 3}, "limit is 3"),
        ({"nets": "A-B,C"}, "nets: “C”"),
        ({"bank": "2x1"}, "either"),
        ({"allowed": ["move"]}, "allowed: "),
        ({"variant": "cooperative"}, "variant: "),
        ({"goal": ["X is chosen"]}, "goal: .*3 moves are right"),
        ({"solution": ["move B"]}, "solution: Move 1.*Not B"),
        ({"start": PASS, "goal": ["the pass is complete"], "solution": ["keep 3"]}, "without any move"),
    ],
)
def test_a_teachers_mistake_is_named(tmp_path, changes, named):
    with pytest.raises(RefusedError, match=named):
        exercise_with(tmp_path, **changes)


@pytest.mark.parametrize(
    ("fields", "points", "named"),
    [
        ({"moves": f"{PASS},keep 3"}, 3, "reached"),
        ({"moves": "move A,move D,move C,move F,move E,move B,keep 3"}, 3, "reached"),
        ({"moves": f"{PASS},keep 1"}, 2, "cut of 4, but the lowest is 2"),
        ({"moves": "move A,move D,move C,move E,move B,move F,keep 3"}, 1, "move 4 is E, with the gain −7"),
        ({"moves": "move B"}, 0, "but A has +3"),
        ({"moves": "move A,move D,move C,move C"}, 0, "locked"),
        ({"moves": f"{PASS},keep 3", "limit": "6"}, 0, "changes the limit"),
        ({"moves": f"{PASS},keep 3", "bank": "2x1"}, 0, "not that of the partitioner"),
    ],
)
def test_an_answer_earns_the_conditions_before_its_first_mistake(tmp_path, fields, points, named):
    exercise = exercise_with(tmp_path)
    link = PAGE + fragment_of({"exercise": exercise.name} | fields)
    mark, mangled = marks_of(link, f"Mine: {link.replace('+', ' ')}", exercise=exercise)
    assert (mark.points, mark.solved) == (points, points == 3)
    assert named in mark.reason
    assert mangled.points == points
    assert "homework" not in mark.link, "the teacher sees the gains and the verdicts"
    assert mark.link.startswith("https://example.org/paxos/lab/step/#")


def test_a_word_after_a_link_is_not_taken_for_a_vertex():
    (link,) = links_in("#bank=1x3&moves=heal Thanks")
    assert link.listed("moves") == ("heal",)


@pytest.mark.parametrize("nets", ["a-b,b-c-dx3", "A–B; B – C–D (3),", "1 \t- 2, b—c—d  ×  3"])
def test_a_graph_may_be_written_as_people_and_the_page_write_it(nets):
    assert graph_of(nets, "0011") == graph_of("A-B,B-C-Dx3", "0011")


def test_without_sides_the_accounts_are_split_in_half():
    assert graph_of("a-b,B-C-Dx3,D-E,E-A", "") == graph_of("A-B,B-C-Dx3,D-E,E-A", "00011")


def test_small_letters_stay_the_names_of_the_last_vertices():
    assert graph_of("A-a,c-e", "01" * 15) == graph_of("1-27,3-30", "01" * 15)
