"""Run the test sets of a course CSV file on a private bank and print outcomes, balances and views."""

import argparse
import sys
from contextlib import AsyncExitStack, aclosing
from pathlib import Path
from typing import Any, Final, cast

from rich.console import Console
from rich.markup import escape

from consensus.cli.common.command import EXIT_FAILED, UsageError, add_sizes, print_json, run, table_console
from consensus.cli.common.testset_tables import show_set
from consensus.cli.shell.backend import Backend, BackendError
from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import LocalBackend, local_backend
from consensus.cli.shell.prompt import run_shell
from consensus.course.testset.agreement import Verdict, deviations
from consensus.course.testset.banks import BankSize, bank_for, on_their_banks, remarks_on
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet, read
from consensus.course.testset.prints import nodes_text
from consensus.course.testset.report import SetReport
from consensus.course.testset.runner import DEADLINE_S
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import generate
from consensus.supervisor.launcher import PROJECT
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

BALANCE: Final = 10
COURSE_SIZE: Final = BankSize(3, 3)
DEFAULT_TEST_SETS_PATH: Final = PROJECT / "testcases" / "course-testcases.csv"

_KIND_LABELS: Final = {
    "transfer": ("transfer", "transfers"),
    "read": ("read", "reads"),
    "fail": ("F", "F"),
    "recover": ("R", "R"),
}
_MISSING_ACCOUNTS_LISTED_MAX: Final = 5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="CSV: Set Number, Transactions, Live Nodes; or a list of transfers",
    )
    parser.add_argument("--sets", default="", metavar="1,3", help="only these sets, in the file's order")
    add_sizes(parser, balance=BALANCE)
    parser.add_argument("--deadline", type=float, default=DEADLINE_S, help="seconds per command (5)")
    parser.add_argument(
        "--all", action="store_true", help="run all sets without prompting, even in a terminal"
    )
    parser.add_argument("--check", action="store_true", help="check the file without running it")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the test sets.

    The exit status is 0 if all selected sets ran, whatever their transfers' outcomes.
    """
    return run("testset", _main(options))


async def _main(options: dict[str, Any]) -> int:
    if not 0.1 <= options["deadline"] <= 600:
        raise UsageError(f"--deadline: must be 0.1 to 600 seconds, not {options['deadline']:g}")
    default_size = BankSize(options["clusters"], options["nodes"])
    # The topology is generated only for validation: an invalid size raises TopologyError.
    generate(*default_size, options["accounts"], options["balance"])
    sets = read_sets(options["file"], default_size)
    selected_sets = require_sets(select_sets(sets, options["sets"]), options["file"])
    console = table_console()
    if options["check"]:
        descriptions = describe_sets(selected_sets, default_size, options["accounts"])
        if options["json"]:
            print_json({"sets": descriptions})
        else:
            show_check(console, options["file"].name, descriptions)
        return 0
    backend = AutoSizingBackend(default_size, options["accounts"], options["balance"], options["deadline"])
    async with aclosing(backend):
        is_unattended = options["all"] or options["json"]
        if not is_unattended and sys.stdin.isatty() and sys.stdout.isatty():
            await backend.prepare(selected_sets[0])  # starts the bank for the first set
            return await _open_shell(selected_sets, backend, console)
        return await _run_all(selected_sets, backend, None if options["json"] else console)


async def _run_all(sets: list[TestSet], backend: AutoSizingBackend, console: Console | None) -> int:
    """Run all sets, and print their reports as tables. If ``console`` is None, print JSON to stdout."""
    reports: list[dict[str, Any]] = []
    for test_set in sets:
        to_stderr(f"set {test_set.number}: {len(test_set.commands)} commands")
        try:
            report = await backend.run_set(test_set)
        except BackendError as error:
            to_stderr(f"testset: {error}")
            return EXIT_FAILED
        found = deviations(report, test_set, backend.set_topology)
        reports.append({**report.to_json(), "deviations": found})
        if console is not None:
            show_set(console, report)
            for deviation in found or ():
                console.print(f"[red]against the rules:[/red] {escape(deviation)}")
    verdict = Verdict.of((report["set"], report["deviations"]) for report in reports)
    if console is None:
        print_json({"sets": reports, "verdict": verdict.outcome})
    else:
        console.print(f"\n[bold]{verdict}[/bold]")
    return 0


async def _open_shell(sets: list[TestSet], backend: AutoSizingBackend, console: Console) -> int:
    shell = Shell(cast(Backend, backend), console)
    shell.load_sets(sets)
    greeting = "next, skip, printbalance, printdb, printview, printreshard, quit"
    return await run_shell(shell, console, greeting, history=None)


def read_sets(path: Path, default_size: BankSize = COURSE_SIZE) -> list[TestSet]:
    try:
        return on_their_banks(read(path), default_size)
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror}") from error


def require_sets(sets: list[TestSet], path: Path) -> list[TestSet]:
    if not sets:
        raise UsageError(f"{path}: the file holds no set")
    return sets


def print_remarks(path: Path, sets: list[TestSet], default_size: BankSize, accounts: int) -> None:
    remarks = (text for each in sets for text in remarks_on(each, bank_for(each, default_size)[0], accounts))
    for remark in dict.fromkeys(remarks):
        to_stderr(f"{path.name}: {remark}")


def select_sets(sets: list[TestSet], wanted: str) -> list[TestSet]:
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
    """A back end for the shell that starts a new private bank whenever a test set needs another size.

    Methods that are not defined here are forwarded to the back end of the running bank.
    """

    def __init__(self, chosen_size: BankSize, accounts: int, balance: int, deadline_s: float) -> None:
        self._chosen_size = chosen_size
        self._accounts = accounts
        self._balance = balance
        self._deadline_s = deadline_s
        self._exit_stack = AsyncExitStack()
        self._running_size: BankSize | None = None
        self._backend: LocalBackend
        self.set_topology: Topology

    async def aclose(self) -> None:
        await self._exit_stack.aclose()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._backend, name)

    async def prepare(self, test_set: TestSet) -> str:
        """Start a bank of the size that ``test_set`` needs, unless one of that size is running.

        Returns a note for the user if this is not the size that they chose.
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
            self._running_size, self.set_topology = size, topology
        return size_note

    async def run_set(self, test_set: TestSet) -> SetReport:
        size_note = await self.prepare(test_set)
        report = await self._backend.run_set(test_set)
        assert self._running_size is not None
        report.notes[:0] = remarks_on(test_set, self._running_size, self._accounts)
        if size_note:
            report.notes.insert(0, size_note)
        return report


def describe_sets(sets: list[TestSet], default_size: BankSize, account_count: int) -> list[dict[str, Any]]:
    descriptions = []
    for test_set in sets:
        size, size_remark = bank_for(test_set, default_size)
        remarks = (
            size_remark,
            *remarks_on(test_set, size, account_count),
            *_remarks_on_missing_ids(test_set, size, account_count),
        )
        descriptions.append(
            {
                "set": test_set.number,
                "live": list(test_set.live),
                "clusters": size.clusters,
                "nodes": size.nodes,
                "commands": [_describe_command(command) for command in test_set.commands],
                "remarks": [remark for remark in remarks if remark],
            }
        )
    return descriptions


def _describe_command(command: Command) -> dict[str, Any]:
    fields: dict[str, Any] = {"line": command.line, "kind": command.kind}
    if command.is_fault:
        return fields | {"node": command.node or "the leader"}
    fields["accounts"] = list(command.accounts)
    if command.kind == "transfer":
        fields["amount"] = command.amount
    return fields | {"level": command.level.name.lower()}


def _remarks_on_missing_ids(test_set: TestSet, size: BankSize, account_count: int) -> list[str]:
    node_count = size.clusters * size.nodes
    named_nodes = {*test_set.live, *(command.node for command in test_set.commands)}
    missing_nodes = sorted(node for node in named_nodes if node > node_count)
    missing_accounts = [account for account in test_set.accounts if not 1 <= account <= account_count]
    remarks = []
    if missing_nodes:
        remarks.append(f"the bank has no {nodes_text(missing_nodes)}")
    if missing_accounts:
        account_list = ", ".join(map(str, missing_accounts[:_MISSING_ACCOUNTS_LISTED_MAX]))
        if len(missing_accounts) > _MISSING_ACCOUNTS_LISTED_MAX:
            account_list += ", …"
        remarks.append(f"the bank has no account {account_list}; its accounts are 1 to {account_count}")
    return remarks


def show_check(console: Console, file_name: str, descriptions: list[dict[str, Any]]) -> None:
    command_count = sum(len(description["commands"]) for description in descriptions)
    console.print(f"{escape(file_name)}: {len(descriptions)} sets, {command_count} commands; nothing was run")
    for description in descriptions:
        kinds = [command["kind"] for command in description["commands"]]
        count_texts = [
            f"{count} {singular if count == 1 else plural}"
            for kind, (singular, plural) in _KIND_LABELS.items()
            if (count := kinds.count(kind))
        ]
        size = BankSize(description["clusters"], description["nodes"])
        live_nodes = nodes_text(description["live"])
        console.print(
            f"set {description['set']}: {', '.join(count_texts) or 'no command'}; live {live_nodes}; {size}"
        )
        for remark in description["remarks"]:
            console.print(f"  [yellow]note:[/yellow] {escape(remark)}")
