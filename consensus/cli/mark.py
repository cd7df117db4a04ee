"""Mark the links that students have handed in for an exercise.

Without answers, check the exercise.
"""

import argparse
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec
from rich.console import Console
from rich.progress import Progress

from consensus.cli.common import command
from consensus.cli.common.command import UsageError
from consensus.course.mark import gradebook, marking
from consensus.course.mark.export import Choices, read_export
from consensus.course.mark.results import Marks
from consensus.course.mark.table import BYTES_MAX, ColumnError, Purpose
from consensus.files import NoTextError, read_start
from consensus.sandbox.exercises import files
from consensus.sandbox.exercises.exercise import Exercise, fragment_of, warnings_on
from consensus.sandbox.shape import RefusedError

_OPTIONS: Final[dict[Purpose, str]] = {
    "names": "--name-column",
    "identifiers": "--id-column",
    "links": "--link-column",
    "students": "--student-column",
    "points": "--points-column",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "answers",
        type=Path,
        nargs="?",
        help="a course system's export, as CSV, .xlsx or ZIP; without it, the exercises are only checked",
    )
    parser.add_argument(
        "--exercise",
        required=True,
        metavar="NAME-OR-FILE",
        help="your YAML file; FILE:NAME,NAME for some of its exercises; NAME,NAME for those of Learn",
    )
    parser.add_argument(
        "--name-column",
        action="append",
        metavar="HEADING",
        help='the column of names, by heading or number; may be repeated (the one whose heading has "name")',
    )
    parser.add_argument(
        "--link-column",
        action="append",
        metavar="HEADING",
        help="the column of links, by heading or number; may be repeated (all columns with answers)",
    )
    parser.add_argument(
        "--id-column",
        default="",
        metavar="HEADING",
        help="the column that identifies a student (the name and all identifiers together)",
    )
    parser.add_argument(
        "--playground",
        default="",
        metavar="URL",
        help="the playground or site in which the links are to open (the one that most answers name)",
    )
    parser.add_argument("--output", type=Path, metavar="FILE", help="write the CSV table to this file")
    parser.add_argument(
        "--gradebook", type=Path, metavar="FILE", help="your course system's gradebook, as CSV"
    )
    parser.add_argument(
        "--gradebook-output", type=Path, metavar="FILE", help="write the gradebook with the points here"
    )
    parser.add_argument(
        "--points-column",
        default="",
        metavar="HEADING",
        help='the column to fill in the gradebook, by number or words of its heading ("Grade" or "Points")',
    )
    parser.add_argument(
        "--student-column",
        default="",
        metavar="HEADING",
        help="the gradebook's column of names or identifiers (those that have the export's students)",
    )
    parser.add_argument("--json", action="store_true", help="one JSON document on standard output")


def main(options: dict[str, Any]) -> int:
    """Mark the answers. The exit status is 0 if the marking ran, even if some or all answers are wrong."""
    return command.exit_status("mark", lambda: _main(options))


def _main(options: dict[str, Any]) -> int:
    sandbox = _sandbox_of(options["playground"])
    exercises, file = _exercises(options["exercise"])
    _check_outputs(options, file)
    for exercise in exercises if file else ():
        sys.stderr.writelines(f"Warning: {warning}\n" for warning in warnings_on(exercise))
    if options["answers"] is None:
        _print_links(exercises, sandbox or marking.LOCAL_SANDBOX, options)
    else:
        _mark(exercises, sandbox, options)
    return 0


def _check_outputs(options: dict[str, Any], exercises_file: str) -> None:
    table, book, filled = options["output"], options.get("gradebook"), options.get("gradebook_output")
    has_column = options.get("points_column") or options.get("student_column")
    if (book or filled or has_column) and not (book and filled and options["answers"]):
        raise UsageError("filling in a gradebook needs the answers, --gradebook and --gradebook-output")
    for flag, path in (("--output", table), ("--gradebook-output", filled)):
        command.require_writable(flag, path, options["answers"], exercises_file, book)
    if table and table.suffix.lower() in (".xlsx", ".xls", ".ods"):
        raise UsageError("--output: the table is CSV, so let its name end in .csv")
    if table and filled and table.resolve() == filled.resolve():
        raise UsageError("--output and --gradebook-output name the same file")


def _sandbox_of(playground: str) -> str:
    if playground and not playground.startswith(("https://", "http://")):
        raise UsageError("--playground must begin with https:// or http://")
    root = playground.partition("#")[0].removesuffix("index.html").rstrip("/").removesuffix("/lab/step")
    return root and f"{root}/lab/step/"


def _exercises(wanted: str) -> tuple[list[Exercise], str]:
    """The exercises that ``--exercise`` names, and the file that they come from; "" for built-in ones."""
    built_in = files.built_in()
    if (names := set(wanted.split(","))) <= built_in.keys():
        return [each for each in built_in.values() if each.name in names], ""
    file, name = wanted, ""
    try:
        if ":" in wanted and not Path(wanted).exists():
            file, name = wanted.rsplit(":", 1)
        found = files.exercises_in(Path(file))
    except FileNotFoundError:
        raise UsageError(f"--exercise: {file} is neither a file nor one of {', '.join(built_in)}") from None
    except (RefusedError, OSError) as error:
        raise _refusal(file, error) from None
    if not found:
        raise UsageError(f"{file}: has no exercise, which is an entry with a task, a goal and a solution")
    known = [each.name for each in found]
    names = set(name.split(",") if name else known)
    if unknown := names.difference(known):
        raise UsageError(f"{file}: has no exercise {min(unknown)}, but {', '.join(known)}")
    return [each for each in found if each.name in names], file


def _refusal(file: object, error: Exception) -> UsageError:
    if isinstance(error, ColumnError):
        return UsageError(f"{file}: {error.text(_OPTIONS[error.purpose])}")
    return UsageError(f"{file}: {error.strerror if isinstance(error, OSError) else error}")


def _print_links(exercises: list[Exercise], sandbox: str, options: dict[str, Any]) -> None:
    if options["output"]:
        raise UsageError("--output: there is no table without a file of answers")
    links = {each.name: sandbox + fragment_of(each.link_fields()) for each in exercises}
    if options["json"]:
        command.print_json({"exercises": [{"name": name, "link": link} for name, link in links.items()]})
        return
    for name, link in links.items():
        sys.stdout.write(
            f"{name}: its solution reaches the goal. Its link, without hints or solution:\n{link}\n"
        )


@contextmanager
def _reading(file: Path) -> Iterator[bytes]:
    try:
        yield read_start(file, BYTES_MAX)
    except (RefusedError, NoTextError, OSError) as error:
        raise _refusal(file, error) from None


def _mark(sheet: list[Exercise], sandbox: str, options: dict[str, Any]) -> None:
    links = options["link_column"] or ""  # call_command passes one heading as a string
    choices = Choices(
        tuple(options["name_column"] or ()),
        options.get("id_column", ""),
        links if isinstance(links, str) else tuple(links),
    )
    with _reading(options["answers"]) as data:
        export, book = read_export(data, choices), None
    if options.get("gradebook"):
        with _reading(options["gradebook"]) as data:
            book = gradebook.read(data, options["points_column"], options.get("student_column", ""), export)
    with Progress(console=Console(stderr=True), transient=True, disable=not sys.stderr.isatty()) as bar:
        task = bar.add_task("Marking", total=len(export.submissions))
        marks = marking.mark(
            sheet, export, sandbox=sandbox, on_progress=lambda done, _: bar.update(task, completed=done)
        )
    if book:
        options["gradebook_output"].write_bytes(gradebook.fill(book, export, marks))
    _write(marks, options)


def _write(marks: Marks, options: dict[str, Any]) -> None:
    if options["output"]:
        # Without the byte-order mark, Excel garbles names that are not ASCII.
        options["output"].write_text(marks.as_csv(), encoding="utf-8-sig")
    if options["json"]:
        command.print_json(msgspec.to_builtins(marks))
    elif not options["output"]:
        sys.stdout.write(marks.as_csv())
    sys.stderr.writelines(f"{line}\n" for line in (marks.summary(), *marks.notices))
