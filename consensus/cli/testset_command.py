"""``manage.py testset FILE``: runs test sets on a temporary bank and prints the results.

A *test set* is a numbered list of transfers, reads and node failures, in the CSV format of the university
course that this project comes from.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final, cast

from rich.console import Console

from consensus.cli.command import EXIT_FAILED, UsageError, add_sizes, print_json, run, table_console
from consensus.cli.shell.backend import Backend, BackendError
from consensus.cli.shell.commands import Shell
from consensus.cli.shell.prompt import converse
from consensus.cli.testset_banks import AutoSizingBackend
from consensus.cli.testset_check import judged, show_check
from consensus.cli.testset_tables import show_set
from consensus.course.testset.banks import BankSize
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.runner import DEADLINE_S
from consensus.protocol.topology_file import generate
from consensus.supervisor.temporary_bank import to_stderr

BALANCE: Final = 10
"""Initial balance of each account in the course's rules."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="CSV: Set Number, Transactions, Live Nodes")
    parser.add_argument("--sets", default="", metavar="1,3", help="only these sets, in the file's order")
    add_sizes(parser, balance=BALANCE)
    parser.add_argument("--deadline", type=float, default=DEADLINE_S, help="seconds per command (5)")
    parser.add_argument(
        "--all", action="store_true", help="run all sets without prompting, even in a terminal"
    )
    parser.add_argument("--check", action="store_true", help="check the file without running it")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 0: all chosen sets ran, whatever the outcomes of their transfers."""
    return run("testset", _main(options))


async def _main(options: dict[str, Any]) -> int:
    if not 0.1 <= options["deadline"] <= 600:
        raise UsageError(f"--deadline: must be 0.1 to 600 seconds, not {options['deadline']:g}")
    try:
        sets = parse(options["file"].read_bytes())
    except OSError as error:
        raise UsageError(f"{options['file']}: {error.strerror}") from error
    chosen = choose(sets, options["sets"])
    if not chosen:
        raise UsageError(f"{options['file']}: the file holds no set")
    size = BankSize(options["clusters"], options["nodes"])
    # The topology is generated only to validate the sizes; an invalid one raises TopologyError.
    generate(
        clusters=size.clusters, nodes=size.nodes, accounts=options["accounts"], balance=options["balance"]
    )
    console = table_console()
    if options["check"]:
        descriptions = judged(chosen, size, options["accounts"])
        if options["json"]:
            print_json({"sets": descriptions})
        else:
            show_check(console, options["file"].name, descriptions)
        return 0
    async with AutoSizingBackend(
        size, options["accounts"], options["balance"], options["deadline"]
    ) as backend:
        no_prompt = options["all"] or options["json"]
        if not no_prompt and sys.stdin.isatty() and sys.stdout.isatty():
            await backend.prepare(chosen[0])
            return await _open_shell(chosen, backend, console)
        return await _run_all(chosen, backend, None if options["json"] else console)


async def _run_all(sets: list[TestSet], backend: AutoSizingBackend, console: Console | None) -> int:
    """Run all sets; print tables to ``console``, or JSON to stdout if there is none."""
    reports = []
    for test_set in sets:
        to_stderr(f"set {test_set.number}: {len(test_set.commands)} commands")
        try:
            report = await backend.run_set(test_set)
        except BackendError as error:
            to_stderr(f"testset: {error}")
            return EXIT_FAILED
        reports.append(report.to_json())
        if console is not None:
            show_set(console, report)
    if console is None:
        print_json({"sets": reports})
    return 0


async def _open_shell(sets: list[TestSet], backend: AutoSizingBackend, console: Console) -> int:
    """Open the shell with these sets loaded, so that the user runs or skips them one by one."""
    shell = Shell(cast(Backend, backend), console)
    shell.use(sets)
    greeting = "next, skip, printbalance, printdb, printview, printreshard, quit"
    return await converse(shell, console, greeting, history=None)


def choose(sets: list[TestSet], wanted: str) -> list[TestSet]:
    """The sets named by ``--sets``; all sets if it is empty.

    Raises:
        UsageError: not a list of numbers, or a number that the file does not have.
    """
    if not wanted.strip():
        return sets
    words = [word.strip() for word in wanted.split(",")]
    if not all(word.isdecimal() for word in words):
        raise UsageError(f"--sets: expects numbers like 1,3, not {wanted!r:.60}")
    numbers = {int(word) for word in words}
    missing = sorted(numbers - {test_set.number for test_set in sets})
    if missing:
        raise UsageError(f"--sets: the file has no set {', '.join(map(str, missing))}")
    return [test_set for test_set in sets if test_set.number in numbers]
