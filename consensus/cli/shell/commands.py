"""The shell's commands: arguments, help texts and output.

The ``print…`` commands and the test sets (CSV files of transfers and node failures) follow the specification
of the university course that this project comes from.
"""

from __future__ import annotations

import shlex
from collections import deque
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from consensus.cli.shell.backend import Backend, BackendError, Transfer
from consensus.cli.testset_tables import OUTCOME_STYLES, show_performance, show_set, show_views
from consensus.client.reads import BOUND_MS_DEFAULT
from consensus.course.testset.csvtext import FaultError
from consensus.course.testset.parser import LEVELS, TestSet, parse
from consensus.course.testset.report import SetReport, percentile
from consensus.protocol.messages.client import Level

LOG_LINES: Final = 10
BOUND_MS_MAX: Final = 60_000
LATENCIES_MAX: Final = 10_000
"""``performance`` covers the shell's latest transfers, up to this many."""


class Command(NamedTuple):
    """A command: its arguments and one line of help."""

    arguments: str
    hint: str


COMMANDS: Final[dict[str, Command]] = {
    "send": Command("S R AMT", "move AMT from account S to account R"),
    "balance": Command(
        "ID [LEVEL]",
        "read an account: linearizable (default), lease, ryw, bounded[:MS] or eventual",
    ),
    "printbalance": Command("ID", "balance of an account on every replica; A..B: a summary of a range"),
    "printdb": Command("", "accounts that changed since the reset, on every node"),
    "printview": Command("", "every leader change (NEW-VIEW) since the reset, and each node's next slot"),
    "printlog": Command("[N [LINES]]", "the last entries of node N's log, or of every leader's log"),
    "printreshard": Command(
        "", "redistribute accounts based on the last test set or past traffic; prints (account, from, to)"
    ),
    "performance": Command("", "latency of this shell's transfers, and the leaders' figures"),
    "fail": Command("N", "node N ignores all messages and timers, as if disconnected (F in a test set)"),
    "recover": Command("N", "reconnect node N (R in a test set)"),
    "flush": Command("", "reset: initial balances, empty logs"),
    "load": Command("FILE", "read a CSV file of test sets"),
    "next": Command("", "reset the bank and run the next set of the file"),
    "skip": Command("", "leave the next set out"),
    "help": Command("[COMMAND]", "this list"),
    "quit": Command("", "leave"),
}


PRINT_COMMANDS: Final = ("printbalance", "printdb", "printview", "printlog", "printreshard", "performance")
"""The commands that show the state after a test set, which may have run on a separate bank."""


class ShellError(Exception):
    """The command cannot be carried out; the message has the reason."""


class Shell:
    """Executes lines on one bank and prints to ``console``."""

    def __init__(self, backend: Backend, console: Console) -> None:
        self.done = False
        self.last: SetReport | None = None
        """The report of the last test set, for ``performance``."""
        self._backend = backend
        self._console = console
        self._sets: list[TestSet] = []
        self._next_set = 0
        self._latencies_ms: deque[float] = deque(maxlen=LATENCIES_MAX)
        self._handlers: dict[str, Callable[[list[str]], Awaitable[None]]] = {
            name: getattr(self, f"_{name}") for name in COMMANDS
        }

    def use(self, sets: list[TestSet]) -> None:
        """Load these sets, as ``load`` does, and print their numbers."""
        self._sets = sets
        self._next_set = 0
        numbers = ", ".join(str(test_set.number) for test_set in sets)
        self._console.print(f"{len(sets)} sets: {numbers}; next runs the first")

    async def execute(self, line: str) -> bool:
        """Execute one line. If it fails, print the reason and return False."""
        try:
            words = shlex.split(line, comments=True)
            if not words:
                return True
            name, arguments = words[0].lower(), words[1:]
            if name == "exit":
                name = "quit"
            if name not in COMMANDS:
                raise ShellError(f"no such command: {words[0][:40]!r}; help lists them")
            minimum, maximum = _argument_range(COMMANDS[name].arguments)
            if not minimum <= len(arguments) <= maximum:
                raise ShellError(f"usage: {usage(name)}")
            text = await self._backend.printed(name, " ".join(arguments)) if name in PRINT_COMMANDS else None
            if text is not None:
                self._console.print(escape(text))
            else:
                await self._handlers[name](arguments)
        except (ShellError, BackendError, ValueError) as error:
            self._console.print(f"[red]error:[/red] {escape(str(error))}")
            return False
        return True

    # --- transfers and reads ----------------------------------------------

    async def _send(self, arguments: list[str]) -> None:
        sender, receiver, amount = (
            _integer(text, name) for text, name in zip(arguments, ("S", "R", "AMT"), strict=True)
        )
        result = await self._backend.transfer(sender, receiver, amount)
        if result.outcome in ("committed", "aborted"):
            self._latencies_ms.append(result.latency_ms)
        self._console.print(_transfer_text(result))

    async def _balance(self, arguments: list[str]) -> None:
        level, bound_ms = _level(arguments[1] if len(arguments) > 1 else "linearizable")
        read = await self._backend.balance(_integer(arguments[0], "ID"), level, bound_ms)
        details = f"version {read.version}, slot {read.slot}, {read.latency_ms:.1f} ms"
        self._console.print(f"{read.account}: {read.balance} ({details})")

    async def _printbalance(self, arguments: list[str]) -> None:
        first, dots, last = arguments[0].partition("..")
        if dots:
            await self._print_range(_integer(first, "A"), _integer(last, "B"))
            return
        account = _integer(arguments[0], "ID")
        replicas = await self._backend.replicas(account)
        balances = ", ".join(
            f"n{row.node} : {'–' if row.balance is None else row.balance}" for row in replicas
        )
        not_up = [f"n{row.node} is {row.state}" for row in replicas if row.state != "up"]
        self._console.print(
            f"PrintBalance({account}) → {balances}{'; ' if not_up else ''}{', '.join(not_up)}"
        )

    async def _print_range(self, first: int, last: int) -> None:
        if not 1 <= first <= last:
            raise ShellError("A..B: A must be 1 or more, and at most B")
        summary = await self._backend.summary(first, last)
        if not summary.count:
            raise ShellError(f"there are no accounts {first}..{last}")
        self._console.print(
            f"PrintBalance({first}..{last}) → min {summary.min}, max {summary.max}, total {summary.total}, "
            f"count {summary.count}"
        )

    # --- what nodes hold --------------------------------------------------

    async def _printdb(self, arguments: list[str]) -> None:
        for node in await self._backend.database():
            balances = ", ".join(
                f"{account}={balance} (v{version})" for account, balance, version in node.accounts
            )
            more = ", …" if node.more else ""
            self._console.print(f"n{node.node} at slot {node.applied}: {balances or 'nothing changed'}{more}")

    async def _printview(self, arguments: list[str]) -> None:
        for cluster in await self._backend.views():
            leader = f"led by n{cluster.leader}" if cluster.leader else "without a leader"
            self._console.print(f"[bold]c{cluster.cluster}[/bold] {leader}")
            show_views(self._console, [{**view, "cluster": cluster.cluster} for view in cluster.views])
            table = Table("node", "role", "state", "ballot", "next slot", box=None)
            for row in cluster.nodes:
                ballot = row["ballot"]
                ballot_text = f"({ballot[0]},{ballot[1]})" if ballot else "–"
                table.add_row(
                    f"n{row['node']}", row["role"] or "–", row["state"], ballot_text, str(row["next_slot"])
                )
            self._console.print(table)

    async def _printlog(self, arguments: list[str]) -> None:
        line_count = _integer(arguments[1], "LINES") if len(arguments) > 1 else LOG_LINES
        if not 1 <= line_count <= 500:
            raise ShellError("LINES: must be 1 to 500")
        if arguments:
            nodes = [_node(arguments[0])]
        else:
            nodes = [cluster.leader for cluster in await self._backend.views() if cluster.leader]
        for node in nodes:
            table = Table(
                "slot", "ballot", "state", "entries", title=f"n{node}", title_justify="left", box=None
            )
            for entry in await self._backend.log(node, line_count):
                ballot = f"({entry.ballot[0]},{entry.ballot[1]})"
                table.add_row(str(entry.slot), ballot, entry.state, escape(entry.summary))
            self._console.print(table)

    async def _printreshard(self, arguments: list[str]) -> None:
        transactions = None if self.last is None else self.last.transactions
        if self.last is None or transactions is None:
            self._console.print("collecting the traffic and making a plan …")
        else:
            self._console.print(f"partitioning the {len(transactions)} transfers of set {self.last.set} …")
        result = await self._backend.reshard(transactions)
        if result.status == "refused":
            self._console.print(f"PrintReshard: nothing moved: {result.reason}")
            return
        self._console.print(
            f"PrintReshard: {len(result.moves)} of {result.planned} accounts moved; across clusters "
            f"{result.before_pct:.1f} % before, {result.predicted_pct:.1f} % predicted"
        )
        for account, source, target in result.moves:
            self._console.print(f"({account}, c{source}, c{target})")
        if result.reason:
            self._console.print(result.reason)

    async def _performance(self, arguments: list[str]) -> None:
        ordered = sorted(self._latencies_ms)
        if self.last is not None:
            self._console.print(f"set {self.last.set}:")
            show_performance(self._console, self.last.performance)
        if ordered:
            mean = sum(ordered) / len(ordered)
            p50, p99 = percentile(ordered, 50), percentile(ordered, 99)
            figures = f"mean {mean:.2f} ms, p50 {p50:.2f} ms, p99 {p99:.2f} ms"
            self._console.print(f"this shell: {len(ordered)} transfers, {figures}")
        elif self.last is None:
            self._console.print("this shell: no answers to transfers yet")
        for row in await self._backend.performance():
            metrics = {name: value for name, value in row.items() if name != "cluster"}
            self._console.print(f"c{row['cluster']}: {escape(_metrics_text(metrics))}")

    # --- faults -----------------------------------------------------------

    async def _fail(self, arguments: list[str]) -> None:
        node = _node(arguments[0])
        await self._backend.fail(node)
        self._console.print(f"n{node} failed")

    async def _recover(self, arguments: list[str]) -> None:
        node = _node(arguments[0])
        await self._backend.recover(node)
        self._console.print(f"n{node} recovered")

    async def _flush(self, arguments: list[str]) -> None:
        await self._backend.flush()
        self.last = None
        self._latencies_ms.clear()
        self._console.print("flushed: every account has its initial balance")

    # --- test sets --------------------------------------------------------

    async def _load(self, arguments: list[str]) -> None:
        path = Path(arguments[0]).expanduser()
        try:
            sets = parse(path.read_bytes())
        except OSError as error:
            raise ShellError(f"{path}: {error.strerror}") from error
        except FaultError as error:
            raise ShellError(f"{path}: {error}") from error
        self.use(sets)

    async def _next(self, arguments: list[str]) -> None:
        test_set = self._upcoming()
        report = await self._backend.run_set(test_set)
        self._next_set += 1
        self.last = report
        show_set(self._console, report)
        self._print_remaining()

    async def _skip(self, arguments: list[str]) -> None:
        number = self._upcoming().number
        self._next_set += 1
        self._console.print(f"set {number} skipped")
        self._print_remaining()

    def _upcoming(self) -> TestSet:
        if not self._sets:
            raise ShellError("no file is loaded; load FILE first")
        if self._next_set >= len(self._sets):
            raise ShellError("that was the last set of the file; load it again to start over")
        return self._sets[self._next_set]

    def _print_remaining(self) -> None:
        left = len(self._sets) - self._next_set
        self._console.print(f"{left} sets left" if left else "that was the last set")

    # --- the shell itself -------------------------------------------------

    async def _help(self, arguments: list[str]) -> None:
        if arguments and arguments[0].lower() not in COMMANDS:
            raise ShellError(f"no such command: {arguments[0][:40]!r}")
        names = [arguments[0].lower()] if arguments else list(COMMANDS)
        table = Table("command", "", box=None, show_header=False)
        for name in names:
            table.add_row(escape(usage(name)), COMMANDS[name].hint)
        self._console.print(table)

    async def _quit(self, arguments: list[str]) -> None:
        self.done = True


def usage(name: str) -> str:
    """A command and its arguments."""
    return f"{name} {COMMANDS[name].arguments}".rstrip()


def _argument_range(arguments: str) -> tuple[int, int]:
    """The minimum and maximum number of arguments of a command."""
    words = arguments.split()
    optional = sum(word.startswith("[") for word in words)
    return len(words) - optional, len(words)


def _level(text: str) -> tuple[Level, int]:
    """A consistency level and, for ``bounded``, the maximum age in milliseconds."""
    name, colon, age = text.lower().partition(":")
    if name not in LEVELS or (colon and LEVELS[name] != Level.BOUNDED):
        raise ShellError(f"no such level: {text[:40]!r}; they are {', '.join(LEVELS)} (bounded:MS)")
    level = LEVELS[name]
    if level != Level.BOUNDED:
        return level, 0
    bound_ms = _integer(age, "MS") if colon else BOUND_MS_DEFAULT
    if not 1 <= bound_ms <= BOUND_MS_MAX:
        raise ShellError(f"bounded:MS takes 1 to {BOUND_MS_MAX} milliseconds")
    return level, bound_ms


def _integer(text: str, name: str) -> int:
    try:
        if len(text) > 18:
            raise ValueError
        return int(text)
    except ValueError:
        raise ShellError(f"{name}: must be a whole number of at most 18 digits, not {text[:40]!r}") from None


def _metrics_text(metrics: dict[str, Any]) -> str:
    """Format metrics on one line: nested ones in parentheses, floats with two decimals."""
    parts = []
    for name, value in metrics.items():
        if isinstance(value, dict):
            parts.append(f"{name} ({_metrics_text(value)})")
        elif value is None:
            parts.append(f"{name} –")
        elif isinstance(value, float):
            parts.append(f"{name} {value:.2f}")
        else:
            parts.append(f"{name} {value}")
    return ", ".join(parts)


def _node(text: str) -> int:
    """Parse a node id, written as 3 or n3."""
    return _integer(text[1:] if text[:1] in "nN" and len(text) > 1 else text, "N")


def _transfer_text(result: Transfer) -> str:
    style = OUTCOME_STYLES.get(result.outcome, "bold")
    parts = [f"[{style}]{result.outcome}[/{style}]"]
    if result.reason:
        parts.append(result.reason)
    for position in result.positions:
        ballot = position["ballot"]
        parts.append(f"c{position['cluster']} slot {position['slot']} ballot ({ballot[0]},{ballot[1]})")
    if result.outcome == "committed":
        parts.append(
            ", ".join(f"{account}: {value['balance']}" for account, value in result.accounts.items())
        )
    parts.append(f"{result.latency_ms:.1f} ms")
    text = " · ".join(parts)
    return f"{text}\n  id {result.id}" if result.outcome == "unknown" else text
