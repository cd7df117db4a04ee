"""``manage.py mark``: marks the links that students have handed in for an exercise."""

from __future__ import annotations

import argparse
import io
import sys
from pathlib import Path
from typing import Any, Final

import msgspec
from rich.console import Console
from rich.progress import Progress

from consensus.cli import command
from consensus.cli.command import UsageError
from consensus.simulation.sandbox.exercises import files, marking
from consensus.simulation.sandbox.exercises.exercise import Exercise, fragment_of
from consensus.simulation.sandbox.exercises.export import BYTES_MAX
from consensus.simulation.sandbox.shape import RefusedError
from consensus.spreadsheets import NoTextError, decode_file
from consensus.text_files import read_start, workbooks

NAME: Final = "mark"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "answers",
        type=Path,
        nargs="?",
        help="a course system's export, as CSV or .xlsx; without it, the exercise is only checked",
    )
    parser.add_argument(
        "--exercise",
        required=True,
        metavar="NAME-OR-FILE",
        help="the name of an exercise of Learn, or your YAML file; FILE:NAME if that has several",
    )
    parser.add_argument(
        "--name-column",
        action="append",
        metavar="HEADING",
        help='its heading or number; may be repeated (the column whose heading has "name")',
    )
    parser.add_argument(
        "--link-column",
        default="",
        metavar="HEADING",
        help="its heading or number (the column with the links)",
    )
    parser.add_argument(
        "--playground",
        default="",
        metavar="URL",
        help="the playground or site in which the links are to open (the one that most answers name)",
    )
    parser.add_argument("--output", type=Path, metavar="FILE", help="write the CSV table to this file")
    parser.add_argument("--json", action="store_true", help="one JSON document on standard output")


def main(options: dict[str, Any]) -> int:
    """The exit status is 0 however many answers are solved."""
    try:
        sandbox = _sandbox_of(options["playground"])
        exercises, file = _exercises(options["exercise"])
        command.require_writable("--output", options["output"], options["answers"], file)
        if options["output"] and options["output"].suffix.lower() in (".xlsx", ".xls", ".ods"):
            raise UsageError("--output: the table is CSV, so let its name end in .csv")
        if options["answers"] is None:
            _print_links(exercises, sandbox or marking.LOCAL_SANDBOX, options)
        elif len(exercises) > 1:
            choices = ", ".join(f"{file}:{each.name}" for each in exercises)
            raise UsageError(f"--exercise: the file has several exercises. Choose one of {choices}")
        else:
            _write(_marks(exercises[0], sandbox, options), options)
    except (UsageError, OSError) as error:
        command.print_error(NAME, error)
        return command.EXIT_USAGE if isinstance(error, UsageError) else command.EXIT_FAILED
    except KeyboardInterrupt:
        command.print_error(NAME, "interrupted")
        return command.EXIT_INTERRUPTED
    return 0


def _sandbox_of(playground: str) -> str:
    if playground and not playground.startswith(("https://", "http://")):
        raise UsageError("--playground must begin with https:// or http://")
    root = playground.partition("#")[0].removesuffix("index.html").rstrip("/").removesuffix("/lab/step")
    return root and f"{root}/lab/step/"


def _exercises(wanted: str) -> tuple[list[Exercise], str]:
    """Also returns the file, if they come from one."""
    built_in = files.built_in()
    if wanted in built_in:
        return [built_in[wanted]], ""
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
    if not (chosen := [each for each in found if name in ("", each.name)]):
        raise UsageError(f"{file}: has no exercise {name}, but {', '.join(each.name for each in found)}")
    return chosen, file


def _refusal(file: object, error: Exception) -> UsageError:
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


def _marks(exercise: Exercise, sandbox: str, options: dict[str, Any]) -> marking.Marks:
    try:
        data = read_start(options["answers"], BYTES_MAX)
        if len(data) > BYTES_MAX:
            raise RefusedError(f"is larger than {BYTES_MAX >> 20} MiB")
        file = io.BytesIO(data)
        table = workbooks.as_csv_with_links(file) if workbooks.is_workbook(file) else decode_file(data)
        with Progress(console=Console(stderr=True), transient=True, disable=not sys.stderr.isatty()) as bar:
            task = bar.add_task("Marking", total=None)
            return marking.mark(
                exercise,
                table,
                name_columns=options["name_column"] or (),
                link_column=options["link_column"],
                sandbox=sandbox,
                on_progress=lambda done, total: bar.update(task, completed=done, total=total),
            )
    except (RefusedError, NoTextError, OSError) as error:
        raise _refusal(options["answers"], error) from None


def _write(marks: marking.Marks, options: dict[str, Any]) -> None:
    if options["output"]:
        # Without the byte-order mark, Excel garbles names that are not ASCII.
        options["output"].write_text(marks.as_csv(), encoding="utf-8-sig")
    if options["json"]:
        command.print_json(msgspec.to_builtins(marks))
    elif not options["output"]:
        sys.stdout.write(marks.as_csv())
    sys.stderr.write(f"{marks.summary()}\n")
