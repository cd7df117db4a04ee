"""``manage.py judge``: grades a user's bank implementation, written in any language.

The program runs *test sets*: numbered lists of transfers and node failures, in the CSV format of the
university course that this project comes from. It earns *marks* (points) for each set.
"""

from __future__ import annotations

import argparse
import asyncio
import shlex
import signal
import sys
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.benchmark.options import DEFAULT_BANK_SIZES
from consensus.cli.command import EXIT_FAILED, UsageError, add_sizes, print_json, run, table_console
from consensus.cli.judge_saving import Saver, WritePage
from consensus.cli.judge_tables import show, show_all
from consensus.cli.judge_wrapper import PrintWrapper, wrappers
from consensus.cli.judged_program import memory_limit_gb, resolve_command
from consensus.cli.report_command import DEFAULT_TEST_SETS_PATH
from consensus.cli.testset_command import select_sets
from consensus.course.judge.gradescope import results
from consensus.course.judge.hidden import FIRST_NUMBER, hidden_sets
from consensus.course.judge.isolation import isolated, why_unavailable
from consensus.course.judge.judging import Bank, Judged, Plan, judge
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.submissions import Submission, submissions
from consensus.course.testset.banks import BankSize
from consensus.course.testset.parser import TestSet, parse
from consensus.supervisor.temporary_bank import to_stderr

HELP: Final = "Grade a bank implementation, written in any language, on test sets."
BALANCE: Final = 10
"""The default initial balance of each account."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "program", help="the program, a command in quotes ('java -jar bank.jar'), or a folder of programs"
    )
    parser.add_argument(
        "--file",
        type=Path,
        metavar="FILE",
        default=DEFAULT_TEST_SETS_PATH,
        help="test sets (the shipped ones)",
    )
    parser.add_argument("--seed", type=int, help="add random sets generated from this seed")
    parser.add_argument("--sets", default="", metavar="1,3", help="only these sets (all)")
    add_sizes(parser, balance=BALANCE)
    parser.add_argument("--isolate", action="store_true", help="run it as another user, without a network")
    parser.add_argument(
        "--memory",
        type=float,
        metavar="GB",
        help="limit for all its processes (three quarters of what is free)",
    )
    parser.add_argument("--minutes", type=float, default=60.0, help="start no more sets after this time (60)")
    parser.add_argument("--lines", action="store_true", help="print each line sent and received on stderr")
    parser.add_argument(
        "--results",
        type=Path,
        metavar="FILE",
        help="write the marks in Gradescope's format; for a folder of programs, give a folder",
    )
    parser.add_argument(
        "--save",
        type=Path,
        metavar="FOLDER",
        help="save each set that loses a mark: a web page that shows it step by step, and its recording",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument(
        "--wrapper",
        action=PrintWrapper,
        choices=sorted(wrappers()),
        help="print an adapter in this language that connects a bank to the judge, and exit",
    )


def main(options: dict[str, Any], write_page: WritePage | None = None) -> int:
    """Run the command.

    The exit status is 0 for full marks, 1 if a mark was lost, and 2 if nothing could be judged.

    ``write_page`` renders the recording of a set as a web page, for ``--save``. If it is None, only the
    recordings are saved.
    """
    return run("judge", _main(options, write_page))


async def _main(options: dict[str, Any], write_page: WritePage | None) -> int:
    # Cancel on SIGTERM, so that the cleanup code runs.
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    # The argument is either one program (or command line), or a folder with one submission per student.
    folder = Path(options["program"])
    is_folder = bool(options["program"].strip()) and folder.is_dir()
    all_submissions = (
        submissions(folder) if is_folder else [Submission(name=options["program"], program=None)]
    )
    if not all_submissions:
        raise UsageError(f"{folder}: the folder holds no executable file and no folder with one")
    plan, results_path = _make_plan(options), options["results"]
    if options.get("save") is not None:
        saver = Saver(options["save"], folder if is_folder else None, write_page)
        plan = msgspec.structs.replace(plan, save=saver.save)
    if results_path is not None:
        results_folder = results_path if is_folder else results_path.parent
        if not results_folder.is_dir():
            raise UsageError(f"--results: there is no folder {results_folder}")
    # The programs in a folder are isolated if that is possible. Only --isolate makes isolation mandatory.
    wants_isolation = is_folder or options["isolate"]
    isolation_error = why_unavailable() if wants_isolation else ""
    if isolation_error and options["isolate"]:
        raise UsageError(f"--isolate: {isolation_error}")
    if isolation_error:
        to_stderr(f"the programs run as you, with your network: {isolation_error}")
    judged_programs = []
    for submission in all_submissions:
        if submission.fault:  # says why the submission has nothing to run
            judged_program = Judged(submission.name, remarks=[submission.fault])
        else:
            executable = submission.program
            command = [str(executable.absolute())] if executable else resolve_command(submission.name)
            if wants_isolation and not isolation_error:
                command = isolated(command, *_isolation_paths(submission, folder))
            program_name = str(executable or submission.name)
            judged_program = await _judge_program(program_name, command, plan, print_lines=options["lines"])
        judged_programs.append(judged_program)
        if results_path is not None:
            path = results_path / f"{submission.name}.json" if is_folder else results_path
            gradescope_json = msgspec.json.encode(results(judged_program))
            path.write_bytes(msgspec.json.format(gradescope_json))
    if options["json"]:
        documents = [_json_document(program) for program in judged_programs]
        print_json({"programs": documents} if is_folder else documents[0])
    elif is_folder:
        show_all(table_console(), judged_programs)
    else:
        show(table_console(), judged_programs[0])
    # ``program.of`` is the maximum number of marks.
    has_full_marks = all(program.sets and program.marks == program.of for program in judged_programs)
    return 0 if has_full_marks else EXIT_FAILED


def _isolation_paths(submission: Submission, folder: Path) -> tuple[Path, Path | None]:
    """The file or folder that an isolated program can see, and the folder that is hidden from it."""
    if submission.program is None:
        return Path.cwd(), None
    return (folder / submission.name).absolute(), folder.absolute()


def _make_plan(options: dict[str, Any]) -> Plan:
    """Build the plan from the options: the test sets to run, the bank's size, and memory and time limits.

    Raises:
        UsageError: a number is out of range, or there is no set.
    """
    memory_gb = options["memory"]
    if memory_gb is None:
        memory_gb = memory_limit_gb()
    for name, limit in (("memory", memory_gb), ("minutes", options["minutes"])):
        if not limit > 0:
            raise UsageError(f"--{name}: must be above 0, not {limit:g}")
    size = BankSize(options["clusters"], options["nodes"])
    bank = Bank(size, options["accounts"], options["balance"])

    def rerun_hint(program: str, test_set: TestSet) -> str:
        return _rerun_command(options, program, test_set.number)

    return Plan(_load_sets(options, bank), bank, rerun_hint, memory_gb, options["minutes"])


async def _judge_program(name: str, command: list[str], plan: Plan, print_lines: bool) -> Judged:
    """Judge a program, with a line of progress for each set."""

    def on_line(direction: str, line: str) -> None:
        if print_lines:
            to_stderr(f"{direction} {line}")

    def on_set(set_marks: SetMarks) -> None:
        score = f"{set_marks.marks} of {set_marks.of} marks"
        to_stderr(f"{name}, set {set_marks.number}: {score} ({set_marks.seconds:g} s)")

    return await judge(name, command, plan, on_set, on_line)


def _json_document(judged: Judged) -> dict[str, Any]:
    return {**msgspec.to_builtins(judged, str_keys=True), "marks": judged.marks, "of": judged.of}


def _load_sets(options: dict[str, Any], bank: Bank) -> list[TestSet]:
    """Read the sets of ``--file``, add those generated from ``--seed``, and keep the ones in ``--sets``."""
    topology = bank.topology(bank.size)
    try:
        sets = parse(options["file"].read_bytes())
    except OSError as error:
        raise UsageError(f"{options['file']}: {error.strerror}") from error
    if options["seed"] is not None:
        sets += hidden_sets(options["seed"], topology)
    chosen_sets = select_sets(sets, options["sets"])
    if not chosen_sets:
        raise UsageError(f"{options['file']}: the file holds no set")
    return chosen_sets


def _rerun_command(options: dict[str, Any], program: str, set_number: int) -> str:
    """The command line that judges one set again, and prints every line exchanged with the program."""
    script = Path(sys.argv[0]).name
    arguments = ["python", script] if script.endswith(".py") else [script]
    arguments += ["judge", program, "--sets", str(set_number), "--lines"]
    is_generated_set = set_number >= FIRST_NUMBER
    if options["seed"] is not None and is_generated_set:
        arguments += ["--seed", str(options["seed"])]
    if options["file"] != DEFAULT_TEST_SETS_PATH:
        arguments += ["--file", str(options["file"])]
    for name, default in {**DEFAULT_BANK_SIZES, "balance": BALANCE}.items():
        if options[name] != default:
            arguments += [f"--{name}", str(options[name])]
    return shlex.join(arguments)
