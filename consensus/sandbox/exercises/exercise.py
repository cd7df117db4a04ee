"""An exercise, and the checks that show a teacher what is wrong with one."""

import re
from itertools import pairwise
from typing import Final
from urllib.parse import urlencode

import msgspec

from consensus.sandbox import moves as bank_moves
from consensus.sandbox.one_value import moves as one_value_moves
from consensus.sandbox.play import BEATS_MAX, Request, attempt, play, shape_for
from consensus.sandbox.shape import RefusedError
from consensus.sandbox.sharding import small_map

_CHARS_MAX: Final = {"name": 60, "title": 60, "task": 200, "level": 20}
HINT_CHARS_MAX: Final = 200
SETUP: Final = ("one", "bank", "map", "rule", "variant")
"""The fields of an exercise that set up its sandbox, such as the bank's size and the rule that is off."""
GRAPH: Final = ("nets", "sides", "limit")
"""The fields of an exercise that give a hypergraph for the student to partition by hand."""


class Exercise(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """An exercise: the setup of its sandbox, and its task, goal and solution.

    ``start`` has the moves that are made before the student begins. ``allowed`` lists the moves that the
    student may make; if it is empty, all are allowed. ``must_pass`` and ``must_fail`` hold sample answers
    with which a teacher tests the goal. Like ``solution``, they list only the moves after ``start``.
    """

    name: str
    title: str
    task: str
    level: str = ""
    bank: str = ""
    one: str = ""
    map: str = ""
    nets: str = ""
    sides: str = ""
    limit: str = ""
    rule: str = ""
    variant: str = ""
    start: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()
    goal: tuple[str, ...]
    hints: tuple[str, ...] = ()
    solution: tuple[str, ...]
    must_pass: tuple[tuple[str, ...], ...] = ()
    must_fail: tuple[tuple[str, ...], ...] = ()
    points: float = 1
    homework: bool = False

    def request(self, moves: tuple[str, ...]) -> Request:
        """Build the request that plays ``moves``, which must begin with the exercise's opening moves.

        After the last move, a simulated bank runs on by itself. In the mode *One value*, the run stops there.
        """
        shared = {name: getattr(self, name) for name in (*SETUP, *GRAPH, "start", "allowed", "goal")}
        return Request(moves=moves, ahead=0 if self.one else BEATS_MAX + 1, **shared)

    def published(self) -> Exercise:
        """A copy for students, without the teacher's test answers. Homework also loses hints and solution."""
        shown = msgspec.structs.replace(self, must_pass=(), must_fail=())
        return msgspec.structs.replace(shown, hints=(), solution=()) if self.homework else shown

    def link_fields(self) -> dict[str, str]:
        """The fields of a link that defines the whole exercise, so that any playground can open it.

        The hints and the solution are left out.
        """
        words = {name: getattr(self, name) for name in (*SETUP, "title", "task")}
        lists = {name: ",".join(getattr(self, name)) for name in ("start", "allowed", "goal")}
        graph = {name: getattr(self, name) for name in GRAPH} | {"homework": "1" * self.homework}
        return {"exercise": self.name} | (graph if self.nets else {}) | words | lists


def fragment_of(fields: dict[str, str]) -> str:
    return "#" + urlencode({name: value for name, value in fields.items() if value}, safe=",:")


def check(exercise: Exercise) -> None:
    """Check that a teacher's exercise is valid, and that its solution reaches its goal.

    Raises ``RefusedError``, whose text begins with the faulty key of the file, such as ``goal:``.
    """
    _check_words(exercise)
    _check_kind(exercise)
    if not exercise.goal:
        raise RefusedError("goal: It needs a condition.")
    request = Request(ahead=0, **{key: getattr(exercise, key) for key in ("bank", "one", "map", *GRAPH)})
    _check_plays(next(key for key in ("one", "bank", "map", "nets") if getattr(exercise, key)), request)
    for key in ("rule", "variant"):
        request = msgspec.structs.replace(request, **{key: getattr(exercise, key)})
        _check_plays(key, request)
    _check_plays("goal", msgspec.structs.replace(request, goal=exercise.goal))
    _check_allowed(exercise)
    _check_moves("start", request, exercise.start)
    request = exercise.request(exercise.start)
    _check_moves("solution", msgspec.structs.replace(request, ahead=0), exercise.solution)
    solved = attempt(exercise.request(exercise.start + exercise.solution))
    if not solved.is_solved:
        raise RefusedError(f"solution: It misses the goal. {solved.reason}")
    if attempt(msgspec.structs.replace(request, ahead=BEATS_MAX)).is_solved:
        raise RefusedError("goal: It comes true without any move, if the student only presses Play.")
    _check_answers(exercise)


def warnings_on(exercise: Exercise) -> list[str]:
    """Warnings for the teacher of a valid exercise that might fail a right answer.

    The risk arises if the solution meets two conditions in the same beat, so that their order is accidental.
    """
    beats = play(exercise.request(exercise.start + exercise.solution)).beats
    reached = [beat.reached for beat in beats if beat.reached is not None]
    return [
        f"{exercise.name}: its solution meets “{first}” and “{second}” in the same instant. A right answer "
        "may meet them the other way round, and would fail. If the order does not matter, "
        "join them with “and”."
        for before, after in pairwise(reached)
        for first, second in pairwise(exercise.goal[before:after])
    ]


def _check_answers(exercise: Exercise) -> None:
    for number, moves in enumerate(exercise.must_pass, 1):
        played = attempt(exercise.request(exercise.start + moves))
        if not played.is_solved:
            raise RefusedError(f"must_pass: Answer {number} fails. {played.reason}")
    for number, moves in enumerate(exercise.must_fail, 1):
        request = exercise.request(exercise.start + moves)
        played = attempt(request)
        if played.is_solved:
            raise RefusedError(f"must_fail: Answer {number} passes. {played.reason}")
        # A mistyped answer would fail whatever the goal is.
        if played.is_disqualified:
            _check_plays(f"must_fail: Answer {number}", msgspec.structs.replace(request, allowed=(), ahead=0))


def _check_kind(exercise: Exercise) -> None:
    if sum(map(bool, (exercise.one, exercise.bank, exercise.map, exercise.nets))) != 1:
        raise RefusedError("It needs either `one`, such as 5, or `bank`, such as 2x3, or `nets` or `map`.")
    foreign = ("rule", "variant", "allowed") if exercise.nets else GRAPH
    if key := next((key for key in foreign if getattr(exercise, key)), ""):
        raise RefusedError(
            f"{key}: An exercise {'with' if exercise.nets else 'without'} `nets` cannot have this key."
        )


def _check_words(exercise: Exercise) -> None:
    if not re.fullmatch("[a-z0-9]+([-_][a-z0-9]+)*", exercise.name):
        raise RefusedError("name: It must be small letters, digits and hyphens, such as week-3.")
    for key, most in _CHARS_MAX.items():
        text = getattr(exercise, key)
        if len(text) > most or not (text or key == "level"):
            raise RefusedError(f"{key}: It must have 1 to {most} characters.")
    if not all(0 < len(hint) <= HINT_CHARS_MAX for hint in exercise.hints):
        raise RefusedError(f"hints: Each must have 1 to {HINT_CHARS_MAX} characters.")


def _check_plays(key: str, request: Request) -> None:
    if refused := play(request).refused:
        raise RefusedError(f"{key}: {refused}")


def _check_allowed(exercise: Exercise) -> None:
    if not exercise.allowed:
        return
    if exercise.map:
        if kind := next((kind for kind in exercise.allowed if kind not in small_map.VERBS), ""):
            kinds = ", ".join(small_map.VERBS)
            raise RefusedError(f"allowed: “{kind[:40]}” is no kind of move. The kinds are {kinds}.")
        return
    moves = one_value_moves if exercise.one else bank_moves
    nodes = shape_for(exercise.request(())).topology.cluster_by_node
    known = {*moves.VERBS, *(f"{verb} {node}" for verb in moves.VERBS_OF_A_NODE for node in nodes)}
    for kind in exercise.allowed:
        if kind not in known:
            raise RefusedError(
                f"allowed: “{kind[:40]}” is no kind of move. The kinds are {', '.join(moves.VERBS)}. "
                f"The number of a node may follow {', '.join(moves.VERBS_OF_A_NODE)}."
            )


def _check_moves(key: str, before: Request, moves: tuple[str, ...]) -> None:
    """Play ``moves`` after ``before``, and raise ``RefusedError`` at the first impossible one.

    This is stricter than a sandbox. It also rejects delivering a message that is not in transit, and an
    ``until`` whose protocol step never comes. A sandbox tolerates both, so that one list of moves can be
    played with a safety rule on and off.
    """
    first = len(play(before).beats) - 1
    steps: list[str] = []
    for number, move in enumerate(moves, 1):
        answer = play(msgspec.structs.replace(before, moves=before.moves + moves[:number], first=first))
        problem = answer.refused
        if not problem:
            old, new = answer.beats[0], answer.beats[-1]
            first += len(answer.beats) - 1
            steps += [step for beat in answer.beats for step in beat.steps]
            events = new.scene["events"][len(old.scene["events"]) :] if before.one else []
            if any(event.kind == "absent" for event in events) or new.end == "wrong":
                problem = new.caption
            elif move.startswith("until ") and move.removeprefix("until ") not in steps:
                problem = "The run ends without that step."
        if problem:
            raise RefusedError(f"{key}: Move {number}, “{move[:60]}”, is impossible. {problem}")
