"""Grade a bank implementation, written in any language, on test sets."""

import argparse
import contextlib
import os
import shlex
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from consensus.benchmark.options import DEFAULT_BANK_SIZES
from consensus.cli.common.command import (
    EXIT_FAILED,
    EXIT_USAGE,
    UsageError,
    add_sizes,
    print_json,
    require_writable,
    run,
    table_console,
    until_sigterm,
)
from consensus.cli.common.judged_program import (
    PAGE_SUFFIX,
    WritePage,
    memory_limit_gb,
    own_files,
    resolve_command,
)
from consensus.cli.testset import DEFAULT_TEST_SETS_PATH, print_remarks, read_sets, require_sets, select_sets
from consensus.course import judge as judge_package
from consensus.course.judge.gradescope import write_results
from consensus.course.judge.hidden import FIRST_NUMBER, hidden_sets
from consensus.course.judge.isolation import SandboxError, sandbox, why_unavailable
from consensus.course.judge.judging import Bank, Judged, Plan, judge, not_run
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.protocol import nodes_text
from consensus.course.judge.recording import SetRecording
from consensus.course.judge.set_run import Rules
from consensus.course.judge.submissions import Submission, submissions
from consensus.course.testset.banks import BankSize
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology_keys import TopologyError
from consensus.supervisor.temporary_bank import to_stderr
from consensus.trace.recorder import SEGMENT_SUFFIX

BALANCE: Final = 10
MINUTES: Final = 60.0
TIME_FACTOR_MAX: Final = 1_000
REQUIREMENTS: Final = ("pids", "prints")
UNFINISHED: Final = "not run to its end, because the judge was stopped"

WRAPPERS_FOLDER: Final = Path(judge_package.__file__).parent / "wrappers"
LANGUAGE_BY_SUFFIX: Final = {".go": "go", ".java": "java", ".py": "python"}

NO_MARK: Final = "no mark, because the judge failed"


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
    parser.add_argument(
        "--require",
        action="append",
        metavar="pids,prints",
        help="pids: no marks without a process for each node; prints: PrintDB and PrintView count",
    )
    parser.add_argument("--isolate", action="store_true", help="run it in a sandbox, without a network")
    parser.add_argument(
        "--memory",
        type=float,
        metavar="GB",
        help="limit for all its processes (three quarters of what is free)",
    )
    parser.add_argument("--minutes", type=float, help="start no more sets after this time (60)")
    parser.add_argument(
        "--time-factor",
        type=float,
        default=1.0,
        metavar="F",
        help="stretch all time limits on a slow machine (1)",
    )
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


def wrappers() -> dict[str, Path]:
    paths = WRAPPERS_FOLDER.iterdir()
    return {LANGUAGE_BY_SUFFIX[path.suffix]: path for path in paths if path.suffix in LANGUAGE_BY_SUFFIX}


class PrintWrapper(argparse.Action):
    """The option that prints the source of a program wrapper in the given language, and exits.

    Like ``--help``, it acts during parsing, so the user can omit the required argument ``program``.
    """

    def __call__(self, parser: argparse.ArgumentParser, *args: Any, **_: Any) -> None:
        _namespace, language, _flag = args
        sys.stdout.write(wrappers()[language].read_text(encoding="utf-8"))
        parser.exit()


def main(options: dict[str, Any], write_page: WritePage | None = None) -> int:
    """Judge the programs.

    The exit status is 0 for full marks, 1 if a mark was lost, and 2 if a program could not be judged.

    Without ``write_page``, ``--save`` saves only the recordings.
    """
    return run("judge", until_sigterm(_main(options, write_page)))


async def _main(options: dict[str, Any], write_page: WritePage | None) -> int:
    # The argument is either one program (or command line), or a folder with one submission per student.
    folder = Path(options["program"])
    is_class = bool(options["program"].strip()) and os.path.isdir(folder)
    outputs = [path for path in (options["results"], options.get("save")) if path is not None]
    entries = submissions(folder, outputs) if is_class else [Submission(options["program"], None)]
    if not entries:
        raise UsageError(f"{folder}: the folder holds no executable file and no folder with one")
    if not is_class and options["results"] is not None and os.path.exists(options["results"]):
        require_writable("--results", options["results"], options["file"], options["program"])
    results = _Results(options["results"], is_class)
    try:
        plan = _make_plan(options, is_class, write_page)
    except (UsageError, TopologyError, FaultError) as error:
        for entry in entries:
            results.write(Judged(entry.name, failure=str(error)))
        raise
    for entry in entries:
        results.write_unfinished(entry.name, [], plan)
    programs = []
    for entry in entries:
        judged = await _judge_submission(entry, plan, options, results)
        results.write(msgspec.structs.replace(judged, program=entry.name))
        programs.append(judged)
    if options["json"]:
        documents = [_json_document(program) for program in programs]
        print_json({"programs": documents} if is_class else documents[0])
    elif is_class:
        show_all(table_console(), programs)
    else:
        show(table_console(), programs[0])
    if any(program.failure or not program.of for program in programs):
        return EXIT_USAGE
    return 0 if all(program.marks == program.of for program in programs) else EXIT_FAILED


class _Results:
    """Writes the marks to the file ``path`` that ``--results`` names.

    If a whole class of students is judged, ``path`` is a folder, and gets one file for each program.
    """

    def __init__(self, path: Path | None, is_class: bool) -> None:
        self._path, self._is_class = path, is_class

    def write(self, judged: Judged) -> None:
        if self._path is None:
            return
        path = self._path / f"{judged.program}.json" if self._is_class else self._path
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            write_results(path, judged)
        except OSError as error:
            raise UsageError(f"--results: {path} cannot be written: {error.strerror}") from error

    def write_unfinished(self, name: str, done: list[SetMarks], plan: Plan) -> None:
        if self._path is None or self._path.is_char_device() or self._path.is_fifo():
            return
        # The running program may be able to read the file, and the command to rerun a set has the seed.
        sets = [msgspec.structs.replace(marks, again="") for marks in done]
        sets += [not_run(test_set, plan, UNFINISHED) for test_set in plan.sets[len(done) :]]
        self.write(Judged(name, sets, [f"the judge was stopped after {len(done)} of {len(sets)} sets"]))


class Saver:
    """Writes the recordings and pages that ``--save`` asks for.

    ``programs`` is the folder with the programs of a class of students, or None for a single program.
    """

    def __init__(self, folder: Path, programs: Path | None, write_page: WritePage | None) -> None:
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise UsageError(f"--save: {folder} cannot be a folder: {error.strerror}") from error
        self._folder = folder
        self._programs_folder = programs
        self._write_page = write_page

    def save(self, program: str, marks: SetMarks, recording: SetRecording) -> str:  # the path to open
        file_stem = f"set-{marks.number}"
        if self._programs_folder is not None:
            # The program is either a file in that folder, or inside a student's subfolder.
            submission_name = Path(program).relative_to(self._programs_folder).parts[0]
            file_stem = f"{submission_name}-{file_stem}"
        recording_path = self._folder / f"{file_stem}{SEGMENT_SUFFIX}"
        recording.write(recording_path)
        if self._write_page is None:
            return str(recording_path)
        page_path = self._folder / f"{file_stem}{PAGE_SUFFIX}"
        self._write_page(recording_path, page_path)
        return str(page_path)


def _without_program(name: str, plan: Plan, fault: str) -> Judged:
    return Judged(name, [not_run(test_set, plan, f"not run: {fault}") for test_set in plan.sets], [fault])


async def _judge_submission(
    submission: Submission, plan: Plan, options: dict[str, Any], results: _Results
) -> Judged:
    if submission.failure:
        return Judged(submission.name, failure=submission.failure)
    if submission.fault:
        return _without_program(submission.name, plan, submission.fault)
    try:
        command = (
            [os.path.abspath(submission.program)] if submission.program else resolve_command(submission.name)
        )
    except UsageError as error:
        results.write(_without_program(submission.name, plan, str(error)))
        raise
    shown_name = str(submission.program or submission.name)
    done: list[SetMarks] = []

    def on_line(direction: str, line: str) -> None:
        if options["lines"]:
            to_stderr(f"{direction} {line}")

    def on_set(marks: SetMarks) -> None:
        score = f"{marks.marks} of {marks.of} marks" if marks.of else "not tested"
        to_stderr(f"{shown_name}, set {marks.number}: {score} ({marks.seconds:g} s)")
        done.append(marks)
        results.write_unfinished(submission.name, done, plan)

    try:
        with contextlib.ExitStack() as stack:
            if plan.rules.is_isolated:
                command = stack.enter_context(_sandbox(command, submission, options))
            return await judge(shown_name, command, plan, on_set, on_line)
    except (SandboxError, OSError) as error:
        return Judged(shown_name, failure=str(error))


def _sandbox(
    command: list[str], submission: Submission, options: dict[str, Any]
) -> contextlib.AbstractContextManager[list[str]]:
    hidden = [path for path in (options["file"], options["results"], options.get("save")) if path is not None]
    if submission.program is None:
        return sandbox(command, own_files(command), hidden)
    folder = Path(os.path.abspath(options["program"]))
    return sandbox(command, folder / submission.name, [*hidden, folder])


def _make_plan(options: dict[str, Any], is_class: bool, write_page: WritePage | None) -> Plan:
    time_factor = options.get("time_factor", 1.0)
    if not 0 < time_factor <= TIME_FACTOR_MAX:
        raise UsageError(f"--time-factor: must be above 0 and at most {TIME_FACTOR_MAX}, not {time_factor:g}")
    memory_gb = memory_limit_gb() if options["memory"] is None else options["memory"]
    minutes = MINUTES * time_factor if options["minutes"] is None else options["minutes"]
    for name, limit in (("memory", memory_gb), ("minutes", minutes)):
        if not limit > 0:
            raise UsageError(f"--{name}: must be above 0, not {limit:g}")
    required = _requirements(options)
    if unknown := [word for word in required if word not in REQUIREMENTS]:
        raise UsageError(f"--require: expects {' or '.join(REQUIREMENTS)} or both, not {unknown[0]!r}")
    bank = Bank(BankSize(options["clusters"], options["nodes"]), options["accounts"], options["balance"])
    sets = _load_sets(options, bank)
    rules = Rules("pids" in required, "prints" in required, _can_isolate(options["isolate"], is_class))
    save = None
    if options.get("save") is not None:
        save = Saver(options["save"], Path(options["program"]) if is_class else None, write_page).save
    return Plan(sets, bank, partial(_rerun_command, options), memory_gb, minutes, save, rules, time_factor)


def _requirements(options: dict[str, Any]) -> list[str]:
    return [word.strip() for text in options.get("require") or () for word in text.split(",")]


def _can_isolate(is_demanded: bool, is_class: bool) -> bool:
    """Whether to run the programs in a sandbox.

    The programs of a class of students are isolated if that is possible. ``--isolate`` makes it mandatory.
    """
    if not (is_demanded or is_class):
        return False
    error = why_unavailable()
    if error and is_demanded:
        raise UsageError(f"--isolate: {error}")
    if error:
        to_stderr(f"the programs run as you, with your network: {error}")
    return not error


def _json_document(judged: Judged) -> dict[str, Any]:
    return {**msgspec.to_builtins(judged, str_keys=True), "marks": judged.marks, "of": judged.of}


def _load_sets(options: dict[str, Any], bank: Bank) -> list[TestSet]:
    topology = bank.topology(bank.size)
    sets = read_sets(options["file"], bank.size)
    if options["seed"] is not None:
        sets += hidden_sets(options["seed"], topology)
    chosen_sets = require_sets(select_sets(sets, options["sets"]), options["file"])
    from_file = [test_set for test_set in chosen_sets if test_set.line]  # a generated set fits its bank
    print_remarks(options["file"], from_file, bank.size, bank.accounts)
    return chosen_sets


def _rerun_command(options: dict[str, Any], program: str, test_set: TestSet) -> str:
    script = Path(sys.argv[0]).name
    arguments = ["python", script] if script.endswith(".py") else [script]
    arguments += ["judge", program, "--sets", str(test_set.number), "--lines"]
    is_generated_set = test_set.number >= FIRST_NUMBER
    if options["seed"] is not None and is_generated_set:
        arguments += ["--seed", str(options["seed"])]
    if options["file"] != DEFAULT_TEST_SETS_PATH:
        arguments += ["--file", str(options["file"])]
    for name, default in {**DEFAULT_BANK_SIZES, "balance": BALANCE}.items():
        if options[name] != default:
            arguments += [f"--{name}", str(options[name])]
    if required := _requirements(options):
        arguments += ["--require", ",".join(required)]
    if options.get("time_factor", 1) != 1:
        arguments += ["--time-factor", f"{options['time_factor']:g}"]
    return shlex.join(arguments)


def show(console: Console, judged: Judged) -> None:
    for set_marks in judged.sets:
        score = f"{set_marks.marks} of {set_marks.of}" if set_marks.of else "not tested"
        heading = f"Set {set_marks.number}: {score}"
        console.print(f"\n[bold]{heading}[/bold]  {escape(set_marks.title)}")
        if set_marks.balances:
            console.print(_balance_table(set_marks))
        for sentence in set_marks.sentences():
            console.print(sentence, markup=False)
    if judged.failure:
        console.print(f"{NO_MARK}: {judged.failure}", markup=False)
        return
    console.print(f"\n[bold]{judged.marks} of {judged.of} marks[/bold]")
    for text in judged.untested:
        console.print(f"not tested: {text}", markup=False)
    for remark in judged.remarks:
        console.print(f"remark: {remark}", markup=False)


def _balance_table(set_marks: SetMarks) -> Table:
    table = Table("account", "PrintBalance", "reference", box=None, header_style="bold")
    for account, printed_balances in set_marks.balances.items():
        expected_balances = set_marks.reference.get(account, {})
        expected_text = "the same" if printed_balances == expected_balances else nodes_text(expected_balances)
        table.add_row(str(account), nodes_text(printed_balances), expected_text)
    return table


def show_all(console: Console, programs: Sequence[Judged]) -> None:
    program_with_most_sets = max(programs, key=lambda judged: len(judged.sets))
    set_numbers = [set_marks.number for set_marks in program_with_most_sets.sets]
    table = Table(
        "program", *(f"set {number}" for number in set_numbers), "marks", box=None, header_style="bold"
    )
    for judged in programs:
        cells = [str(marks.marks) if marks.of else "–" for marks in judged.sets] or ["–"] * len(set_numbers)
        total = "no mark" if judged.failure else f"{judged.marks} of {judged.of}"
        table.add_row(escape(judged.program), *cells, total)
    console.print(table)
    names_by_untested: dict[str, list[str]] = {}
    for judged in programs:
        for text in judged.untested:
            names_by_untested.setdefault(text, []).append(judged.program)
        for remark in [f"{NO_MARK}: {judged.failure}"] if judged.failure else judged.remarks:
            console.print(f"{judged.program}: {remark}", markup=False)
    for text, names in names_by_untested.items():
        console.print(f"{', '.join(names)}: not tested: {text}", markup=False)
