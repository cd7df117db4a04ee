"""``manage.py testset FILE``: runs test sets on a temporary bank and prints the results."""

from __future__ import annotations

import argparse
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self, cast

from rich.console import Console

from consensus.cli.command import EXIT_FAILED, UsageError, add_sizes, print_json, run, table_console
from consensus.cli.shell.backend import Backend, BackendError
from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import LocalBackend, local_backend
from consensus.cli.shell.prompt import run_shell
from consensus.cli.testset_check import describe_sets, show_check
from consensus.cli.testset_tables import show_set
from consensus.course.testset.banks import BankSize, bank_for, remarks_on
from consensus.course.testset.parser import TestSet, read
from consensus.course.testset.report import SetReport
from consensus.course.testset.runner import DEADLINE_S
from consensus.protocol.topology_file import generate
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

BALANCE: Final = 10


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
    """Run the command. Returns 0 if all selected sets ran, whatever the outcomes of their transfers."""
    return run("testset", _main(options))


async def _main(options: dict[str, Any]) -> int:
    if not 0.1 <= options["deadline"] <= 600:
        raise UsageError(f"--deadline: must be 0.1 to 600 seconds, not {options['deadline']:g}")
    try:
        sets = read(options["file"])
    except OSError as error:
        raise UsageError(f"{options['file']}: {error.strerror}") from error
    selected_sets = select_sets(sets, options["sets"])
    if not selected_sets:
        raise UsageError(f"{options['file']}: the file holds no set")
    default_size = BankSize(options["clusters"], options["nodes"])
    # The topology is generated only for validation: an invalid size raises TopologyError.
    generate(
        clusters=default_size.clusters,
        nodes=default_size.nodes,
        accounts=options["accounts"],
        balance=options["balance"],
    )
    console = table_console()
    if options["check"]:
        descriptions = describe_sets(selected_sets, default_size, options["accounts"])
        if options["json"]:
            print_json({"sets": descriptions})
        else:
            show_check(console, options["file"].name, descriptions)
        return 0
    async with AutoSizingBackend(
        default_size, options["accounts"], options["balance"], options["deadline"]
    ) as backend:
        is_unattended = options["all"] or options["json"]
        if not is_unattended and sys.stdin.isatty() and sys.stdout.isatty():
            await backend.prepare(selected_sets[0])  # starts the bank for the first set
            return await _open_shell(selected_sets, backend, console)
        return await _run_all(selected_sets, backend, None if options["json"] else console)


async def _run_all(sets: list[TestSet], backend: AutoSizingBackend, console: Console | None) -> int:
    """Run all sets, and print their reports as tables. If ``console`` is None, print JSON to stdout."""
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
    shell.load_sets(sets)
    greeting = "next, skip, printbalance, printdb, printview, printreshard, quit"
    return await run_shell(shell, console, greeting, history=None)


def select_sets(sets: list[TestSet], wanted: str) -> list[TestSet]:
    """Select sets by number. ``wanted`` is the value of ``--sets``; if it is empty, all sets are selected.

    Raises:
        UsageError: ``wanted`` is not a list of numbers, or it names a set that the file does not have.
    """
    if not wanted.strip():
        return sets
    number_texts = [text.strip() for text in wanted.split(",")]
    if not all(text.isdecimal() for text in number_texts):
        raise UsageError(f"--sets: expects numbers like 1,3, not {wanted!r:.60}")
    numbers = {int(text) for text in number_texts}
    missing_numbers = sorted(numbers - {test_set.number for test_set in sets})
    if missing_numbers:
        raise UsageError(f"--sets: the file has no set {', '.join(map(str, missing_numbers))}")
    return [test_set for test_set in sets if test_set.number in numbers]


class AutoSizingBackend:
    """Starts a bank of the right size for each test set, and acts as the shell's back end for that bank.

    Only one bank runs at a time.
    Methods of :class:`~consensus.cli.shell.backend.Backend` that are not defined here are forwarded to the
    back end of the running bank.

    Args:
        chosen_size: the size that the user chose. It is used unless a set needs another size.
    """

    def __init__(self, chosen_size: BankSize, accounts: int, balance: int, deadline_s: float) -> None:
        self._chosen_size = chosen_size
        self._accounts = accounts
        self._balance = balance
        self._deadline_s = deadline_s
        self._exit_stack = AsyncExitStack()
        self._running_size: BankSize | None = None
        self._backend: LocalBackend

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._exit_stack.aclose()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._backend, name)

    async def prepare(self, test_set: TestSet) -> str:
        """Make sure that a bank of the right size for the test set is running.

        Returns a note for the user if that size is not the chosen one, and otherwise an empty string.

        Raises:
            TopologyError: the sizes are out of range or do not fit together.
            StartError, PortBusyError, FolderError, OSError: the bank did not start.
        """
        size, size_note = bank_for(test_set, self._chosen_size)
        if size != self._running_size:
            await self._exit_stack.aclose()  # stops the previous bank
            self._running_size = None
            topology = topology_of(size.clusters, size.nodes, self._accounts, self._balance)
            bank = await self._exit_stack.enter_async_context(private_bank(topology))
            self._backend = await self._exit_stack.enter_async_context(
                local_backend(topology, bank.secret, self._deadline_s)
            )
            self._running_size = size
        return size_note

    async def run_set(self, test_set: TestSet) -> SetReport:
        size_note = await self.prepare(test_set)
        report = await self._backend.run_set(test_set)
        assert self._running_size is not None
        report.notes[:0] = remarks_on(test_set, self._running_size, self._accounts)
        if size_note:
            report.notes.insert(0, size_note)
        return report
