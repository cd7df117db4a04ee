"""The exercises of Learn, the puzzles, and the exercises in a teacher's YAML file."""

import re
from functools import cache
from pathlib import Path
from typing import Any, Final

import msgspec
import yaml

from consensus.files import NoTextError, read_start, strict_yaml
from consensus.files.text import decode_file
from consensus.sandbox.bank import SENT_EARLY
from consensus.sandbox.boards.rules import MOVE_RULES, RULES, SOLUTIONS
from consensus.sandbox.conditions import BROKEN
from consensus.sandbox.exercises.exercise import Exercise, check
from consensus.sandbox.shape import RefusedError

FILE_BYTES_MAX: Final = 1 << 20
POINTS_MAX: Final = 1_000
WATCH: Final = "watch disks"
_LISTS: Final = ("start", "allowed", "goal", "hints", "solution")


@cache
def exercises() -> list[Exercise]:
    return [_exercise_of(entry) for entry, _ in entries_in(Path(__file__).with_name("exercises.yaml"))]


def puzzles() -> list[Exercise]:
    """One puzzle for each safety rule that can be switched off. Each has the name of its rule."""
    return [
        Exercise(
            name=name,
            title=rule.title,
            task=rule.goal,
            level=f"{rule.fewest_moves} moves",
            bank="2x1" if rule.is_two_phase_commit or name in MOVE_RULES else "1x3",
            rule=name,
            start=(_first_move(name),),
            goal=(BROKEN,),
            hints=_hints()[name],
            solution=_solution(name),
        )
        for name, rule in RULES.items()
    ]


@cache
def _hints() -> dict[str, tuple[str, ...]]:
    document, _ = strict_yaml.load(Path(__file__).with_name("puzzle_hints.yaml").read_text(encoding="utf-8"))
    return msgspec.convert(document, dict[str, tuple[str, ...]])


def opening_of(puzzle: Exercise) -> tuple[str, ...]:
    """The moves that are already made when the puzzle's page opens.

    These are the puzzle's ``start`` and, for a rule about disk writes, the move that makes those writes
    visible. That move is not part of ``start``, because every answer must begin with ``start``, and answers
    from earlier releases lack the move.
    """
    return (*puzzle.start, WATCH) if puzzle.rule in SENT_EARLY else puzzle.start


def _solution(rule: str) -> tuple[str, ...]:
    """The moves that solve the puzzle of ``rule``, converted from the solution on a board.

    A board delivers a message and crashes its receiver in one move, ``deliver ... crash``. A puzzle shows the
    moment before the disk write, so there this takes two moves: a delivery and a restart.
    """
    moves = [WATCH] if rule in SENT_EARLY else []
    for move in SOLUTIONS[rule]:
        delivery = re.fullmatch(r"(deliver \d+-(\d+) .*) crash", move)
        moves += [delivery[1], f"restart {delivery[2]}"] if delivery else [move]
    return tuple(moves)


def _first_move(rule: str) -> str:
    if rule in ("frozen", "flip-is-awaited"):
        return "move 1 2"
    return "pay 1 1-6 5" if RULES[rule].is_two_phase_commit or rule in MOVE_RULES else "pay 1 1-2 5"


def built_in() -> dict[str, Exercise]:
    return {exercise.name: exercise for exercise in (*exercises(), *puzzles())}


def is_exercise(entry: object) -> bool:
    """Whether an entry of a teacher's file is an exercise. The other entries are stories."""
    return isinstance(entry, dict) and bool(entry.keys() & {"task", "goal", "solution"})


def entries_in(file: Path) -> list[tuple[Any, int]]:
    """Each entry of the file's list, with its line. Raises ``RefusedError`` or ``OSError``."""
    data = read_start(file, FILE_BYTES_MAX)
    if len(data) > FILE_BYTES_MAX:
        raise RefusedError(f"is larger than {FILE_BYTES_MAX >> 20} MiB")
    try:
        document, root = strict_yaml.load(decode_file(data))
    except yaml.MarkedYAMLError as error:
        line = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        advice = ". Put a text that has a colon in quotes" if "mapping values" in str(error.problem) else ""
        raise RefusedError(f"{line}{error.problem}{advice}") from None
    except NoTextError as error:
        raise RefusedError(str(error)) from None
    if isinstance(root, yaml.SequenceNode):
        return [(entry, node.start_mark.line + 1) for entry, node in zip(document, root.value, strict=True)]
    return [(document, root.start_mark.line + 1)] if root else []


def exercises_in(file: Path) -> list[Exercise]:
    """The exercises of a teacher's file. Each is checked, and its solution is played.

    Raises ``RefusedError`` or ``OSError``.
    """
    found: dict[str, Exercise] = {}
    for entry, line in entries_in(file):
        if not is_exercise(entry):
            continue
        try:
            exercise = _exercise_of(entry)
            check(exercise)
            if exercise.name in found:
                raise RefusedError("name: Another exercise of this file has it too.")
        except RefusedError as error:
            raise RefusedError(f"the exercise in line {line}: {error}") from None
        found[exercise.name] = exercise
    return list(found.values())


def _exercise_of(entry: dict[Any, Any]) -> Exercise:
    fields = {field.name: field.required for field in msgspec.structs.fields(Exercise)}
    if unknown := [key for key in entry if key not in fields]:
        raise RefusedError(f"There is no key `{unknown[0]}`. The keys are {', '.join(fields)}.")
    if missing := [key for key, is_required in fields.items() if is_required and entry.get(key) is None]:
        raise RefusedError(f"The key `{missing[0]}` is missing.")
    if entry.get("allowed") == []:
        raise RefusedError("allowed: Name a kind of move, or leave the key out to allow all.")
    return Exercise(**{key: _value_of(key, value) for key, value in entry.items() if value is not None})


def _value_of(key: str, value: object) -> Any:
    if key == "homework":
        if not isinstance(value, bool):
            raise RefusedError("homework: It must be true or false.")
        return value
    if key == "points":
        if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= POINTS_MAX:
            raise RefusedError(f"points: It must be a number from 0 to {POINTS_MAX:,}.")
        return value
    if key in ("must_pass", "must_fail"):
        if not isinstance(value, list):
            raise RefusedError(f"{key}: It must be a list of answers, each with its moves.")
        return tuple(_parts_of(key, answer) for answer in value)
    if key == "sides" and not isinstance(value, str):
        raise RefusedError('sides: Put them in quotes, such as "0011". YAML would drop the first zeros.')
    if key not in (*_LISTS, "rule", "variant", "nets"):
        return _text_of(key, value)
    parts = _parts_of(key, value)
    return ",".join(parts) if key in ("rule", "variant", "nets") else parts


def _parts_of(key: str, value: object) -> tuple[str, ...]:
    texts = [_text_of(key, each) for each in (value if isinstance(value, list) else [value])]
    if key != "hints":  # they may be pasted from a link
        texts = [part.strip() for text in texts for part in text.replace("+", " ").split(",") if part.strip()]
    return tuple(texts)


def _text_of(key: str, value: object) -> str:
    if type(value) not in (str, int):
        raise RefusedError(f"{key}: {value!s:.60} is not read as text. Put it in quotes.")
    return " ".join(str(value).split())
