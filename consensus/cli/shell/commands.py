"""The shell's commands: arguments, help texts and output."""

import re
import shlex
from collections import deque
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from rich.console import Console
from rich.markup import escape
from rich.table import Column, Table

from consensus.cli.common.testset_tables import OUTCOME_STYLES, show_performance, show_set, show_views
from consensus.cli.shell import loading, payments, steering
from consensus.cli.shell.backend import Backend, BackendError, Transfer
from consensus.client.delivery.reads import BOUND_MS_DEFAULT
from consensus.client.site_clusters import ClusterState, Redistribution
from consensus.client.statements.statement_words import describe_gap, remarks
from consensus.course.testset.commands import LEVELS
from consensus.course.testset.parser import TestSet
from consensus.course.testset.prints import balances_text
from consensus.course.testset.report import SetReport
from consensus.files import account_ranges
from consensus.files.payable import Choice
from consensus.percentiles import percentile
from consensus.protocol.messages.client import Level

LOG_LINES: Final = 10
STATEMENT_LINES: Final = 20
BOUND_MS_MAX: Final = 60_000
LATENCIES_MAX: Final = 10_000


class Command(NamedTuple):
    """A command's syntax and one line of help. Optional arguments are in brackets; … may be many words."""

    arguments: str
    hint: str


COMMANDS: Final[dict[str, Command]] = {
    "send": Command(
        "S R AMT [ID]", "move AMT from account S to account R; under an ID only once (needs --site)"
    ),
    "open": Command("[COUNT [ID]]", "open an empty account, or COUNT; under an ID only once (needs --site)"),
    "balance": Command(
        "ID [LEVEL]",
        "read an account: linearizable (default), lease, ryw, bounded[:MS] or eventual",
    ),
    "statement": Command("ID [LINES]", "the newest transfers of an account, with its balance after each"),
    "printbalance": Command("ID", "balance of an account on every replica; A..B: a summary of a range"),
    "printdb": Command("", "accounts that changed since the reset, on every node"),
    "printview": Command("", "every leader change (NEW-VIEW) since the reset, and each node's next slot"),
    "printlog": Command("[N [LINES]]", "the last entries of node N's log, or of every leader's log"),
    "printreshard": Command(
        "", "redistribute accounts based on the last test set or past traffic; prints (account, from, to)"
    ),
    "clusters": Command("", "each cluster's state, and how many accounts it owns"),
    "move": Command("IDS… C", "move accounts to cluster C; IDS is a list such as 21, 22, 30-40"),
    "addcluster": Command("", "start a further cluster, without accounts (needs --site)"),
    "fill": Command("C", "move whole groups of accounts to cluster C until it has its share (needs --site)"),
    "drain": Command("C", "move cluster C's accounts to their partners, and give it no more (needs --site)"),
    "rejoin": Command("C", "end the drain of cluster C (needs --site)"),
    "performance": Command("", "latency of this shell's transfers, and the leaders' figures"),
    "fail": Command("N", "node N ignores all messages and timers, as if disconnected (F in a test set)"),
    "recover": Command("N", "reconnect node N (R in a test set)"),
    "flush": Command(
        "", "reset: initial balances, empty logs, a new history (paxos-bank history FILE exports it)"
    ),
    "load": Command(
        "FILE [OPTION…]",
        "pay a list of transfers once (--where COLUMN=VALUE, --all-rows, --allow-copies, --allow-repeats, "
        "--again), or read test sets",
    ),
    "next": Command("", "reset the bank and run the next set of the file"),
    "skip": Command("", "leave the next set out"),
    "help": Command("[COMMAND]", "this list"),
    "quit": Command("", "leave"),
}


PRINT_COMMANDS: Final = ("printbalance", "printdb", "printview", "printlog", "printreshard", "performance")
"""The commands that report on the state after a test set.

If the set ran on a separate bank, as it does with the REST back end, the back end supplies their output.
"""
_OTHER_NAMES: Final = {"exit": "quit", "getperformance": "performance"}
_CALL: Final = re.compile(r"\s*(\w+)\s*\(([^()]*)\)\s*;?")


class ShellError(Exception):
    """The command cannot be carried out; the message has the reason."""


class Shell:
    """Executes command lines on a bank. Each command in ``COMMANDS`` has a method, such as ``_send``."""

    def __init__(self, backend: Backend, console: Console) -> None:
        self.done = False
        self.ask: loading.Ask | None = None
        """Asks the user, if the shell runs at a terminal."""
        self.last_report: SetReport | None = None
        self._backend = backend
        self._console = console
        self._sets: list[TestSet] = []
        self._next_set_index = 0
        self._latencies_ms: deque[float] = deque(maxlen=LATENCIES_MAX)

    def load_sets(self, sets: list[TestSet]) -> None:
        self._sets = sets
        self._next_set_index = 0
        numbers = ", ".join(str(test_set.number) for test_set in sets)
        self._console.print(f"{len(sets)} sets: {numbers}; next runs the first")

    async def execute(self, line: str) -> bool:
        try:
            tokens = shlex.split(_without_call_brackets(line), comments=True)
            if not tokens:
                return True
            name, arguments = tokens[0].lower(), tokens[1:]
            name = _OTHER_NAMES.get(name, name)
            if name not in COMMANDS:
                raise ShellError(f"no such command: {tokens[0][:40]!r}; help lists them")
            if not _fits(arguments, COMMANDS[name].arguments):
                raise ShellError(f"usage: {usage(name)}")
            separate_bank_output = None
            if name in PRINT_COMMANDS:
                separate_bank_output = await self._backend.printed(name, " ".join(arguments))
            if separate_bank_output is not None:
                self._console.print(escape(separate_bank_output))
            else:
                await getattr(self, f"_{name}")(arguments)
        except (ShellError, BackendError, ValueError) as error:
            self._console.print(f"[red]error:[/red] {escape(str(error))}")
            return False
        return True

    # --- transfers and reads ----------------------------------------------

    async def _send(self, arguments: list[str]) -> None:
        sender, receiver, amount = (
            _parse_integer(text, name) for text, name in zip(arguments[:3], ("S", "R", "AMT"), strict=True)
        )
        result = await self._backend.transfer(sender, receiver, amount, *arguments[3:])
        if result.outcome in ("committed", "aborted"):
            self._latencies_ms.append(result.latency_ms)
        self._console.print(_transfer_text(result))

    async def _open(self, arguments: list[str]) -> None:
        count = _parse_integer(arguments[0], "COUNT") if arguments else 1
        self._console.print(_transfer_text(await self._backend.open_accounts(count, *arguments[1:])))

    async def _balance(self, arguments: list[str]) -> None:
        level, bound_ms = _parse_level(arguments[1] if len(arguments) > 1 else "linearizable")
        result = await self._backend.balance(_parse_integer(arguments[0], "ID"), level, bound_ms)
        details = f"version {result.version}, slot {result.slot}, {result.latency_ms:.1f} ms"
        self._console.print(f"{result.account}: {result.balance} ({details})")

    async def _statement(self, arguments: list[str]) -> None:
        limit = _parse_integer(arguments[1], "LINES") if len(arguments) > 1 else STATEMENT_LINES
        if limit < 1:
            raise ShellError("LINES: must be 1 or more")
        page = await self._backend.statement(_parse_integer(arguments[0], "ID"), limit)
        numbers = (Column(name, justify="right") for name in ("version", "amount", "partner", "balance"))
        table = Table("time (UTC)", *numbers, box=None)
        for line in page.results:
            legs = f" ({line.legs} legs)" if line.legs and line.legs > 2 else ""
            cells = (line.version, f"{line.amount:+}", f"{line.partner or 'several'}{legs}", line.balance)
            table.add_row(f"{line.time:%Y-%m-%d %H:%M:%S}", *map(str, cells))
        self._console.print(table if page.results else "no transfers")
        for gap in page.gaps:
            kind = "brought forward" if gap.brought_forward else "gap"
            versions = f"versions {gap.first_version} to {gap.last_version}"
            self._console.print(
                f"[yellow]{kind}[/yellow] {gap.amount:+}, {versions}: {escape(describe_gap(gap))}"
            )
        balances = f"opening balance {page.opening_balance}, closing balance {page.closing_balance}"
        older = "; there are older lines" if page.next else ""
        self._console.print(f"{balances}; {'complete' if page.complete else 'not complete'}{older}")
        for remark in remarks(page, page):
            self._console.print(remark)

    async def _printbalance(self, arguments: list[str]) -> None:
        first, dots, last = arguments[0].partition("..")
        if dots:
            await self._print_range(_parse_integer(first, "A"), _parse_integer(last, "B"))
            return
        account = _parse_integer(arguments[0], "ID")
        replicas = await self._backend.replicas(account)
        balances = balances_text({replica.node: replica.balance for replica in replicas})
        outage_notes = [
            f"n{replica.node} is {replica.state}" for replica in replicas if replica.state != "up"
        ]
        suffix = f"; {', '.join(outage_notes)}" if outage_notes else ""
        self._console.print(f"PrintBalance({account}) → {balances}{suffix}")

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

    # --- inspecting and resharding ----------------------------------------

    async def _printdb(self, arguments: list[str]) -> None:
        for node_accounts in await self._backend.database():
            balances = ", ".join(
                f"{account}={balance} (v{version})" for account, balance, version in node_accounts.accounts
            )
            suffix = ", …" if node_accounts.more else ""
            heading = f"n{node_accounts.node} at slot {node_accounts.applied}"
            self._console.print(f"{heading}: {balances or 'nothing changed'}{suffix}")

    async def _printview(self, arguments: list[str]) -> None:
        for cluster_views in await self._backend.views():
            cluster_id, leader = cluster_views.cluster, cluster_views.leader
            leader_text = f"led by n{leader}" if leader else "without a leader"
            self._console.print(f"[bold]c{cluster_id}[/bold] {leader_text}")
            show_views(self._console, [{**view, "cluster": cluster_id} for view in cluster_views.views])
            table = Table("node", "role", "state", "ballot", "next slot", box=None)
            for status in cluster_views.nodes:
                ballot = status["ballot"]
                ballot_text = f"({ballot[0]},{ballot[1]})" if ballot else "–"
                node, role = f"n{status['node']}", status["role"] or "–"
                table.add_row(node, role, status["state"], ballot_text, str(status["next_slot"]))
            self._console.print(table)

    async def _printlog(self, arguments: list[str]) -> None:
        line_count = _parse_integer(arguments[1], "LINES") if len(arguments) > 1 else LOG_LINES
        if not 1 <= line_count <= 500:
            raise ShellError("LINES: must be 1 to 500")
        if arguments:
            nodes = [_parse_node(arguments[0])]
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
        transactions = None if self.last_report is None else self.last_report.transactions
        if self.last_report is None or transactions is None:
            self._console.print("collecting the traffic and making a plan …")
        else:
            self._console.print(
                f"partitioning the {len(transactions)} transfers of set {self.last_report.set} …"
            )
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
        sorted_latencies_ms = sorted(self._latencies_ms)
        if self.last_report is not None:
            self._console.print(f"set {self.last_report.set}:")
            show_performance(self._console, self.last_report.performance)
        if sorted_latencies_ms:
            mean = sum(sorted_latencies_ms) / len(sorted_latencies_ms)
            p50, p99 = percentile(sorted_latencies_ms, 50), percentile(sorted_latencies_ms, 99)
            figures = f"mean {mean:.2f} ms, p50 {p50:.2f} ms, p99 {p99:.2f} ms"
            self._console.print(f"this shell: {len(sorted_latencies_ms)} transfers, {figures}")
        elif self.last_report is None:
            self._console.print("this shell: no answers to transfers yet")
        for row in await self._backend.performance():
            metrics = {name: value for name, value in row.items() if name != "cluster"}
            self._console.print(f"c{row['cluster']}: {escape(_metrics_text(metrics))}")

    # --- moving accounts --------------------------------------------------

    async def _clusters(self, arguments: list[str]) -> None:
        for cluster in await self._backend.clusters():
            self._console.print(steering.state_text(cluster))

    async def _move(self, arguments: list[str]) -> None:
        ranges, to = steering.parse_accounts(arguments[:-1]), steering.parse_cluster(arguments[-1])
        self._console.print(f"to c{to}, {account_ranges.describe(ranges)}")
        self._print_moves(await self._backend.move([range(first, last + 1) for first, last in ranges], to))

    async def _addcluster(self, arguments: list[str]) -> None:
        self._console.print("adding a cluster …")
        self._print_joined(await self._backend.add_cluster())

    async def _fill(self, arguments: list[str]) -> None:
        self._print_moves(await self._backend.fill(steering.parse_cluster(arguments[0])))

    async def _drain(self, arguments: list[str]) -> None:
        self._print_moves(await self._backend.drain(steering.parse_cluster(arguments[0])))

    async def _rejoin(self, arguments: list[str]) -> None:
        self._print_joined(await self._backend.rejoin(steering.parse_cluster(arguments[0])))

    def _print_joined(self, cluster: ClusterState) -> None:
        advice = "" if cluster.accounts else f"; fill {cluster.id} gives it its share"
        self._console.print(steering.state_text(cluster) + advice)

    def _print_moves(self, result: Redistribution) -> None:
        self._console.print(escape("\n".join(steering.result_lines(result))))
        if result.progress.moved < result.progress.total:
            raise ShellError(result.reason or f"the redistribution is {result.status}")

    # --- faults -----------------------------------------------------------

    async def _fail(self, arguments: list[str]) -> None:
        node = _parse_node(arguments[0])
        await self._backend.fail(node)
        self._console.print(f"n{node} failed")

    async def _recover(self, arguments: list[str]) -> None:
        node = _parse_node(arguments[0])
        await self._backend.recover(node)
        self._console.print(f"n{node} recovered")

    async def _flush(self, arguments: list[str]) -> None:
        await self._backend.flush()
        self.last_report = None
        self._latencies_ms.clear()
        self._console.print("flushed: every account has its initial balance")

    # --- test sets --------------------------------------------------------

    async def _load(self, arguments: list[str]) -> None:
        options = payments.parse_options(arguments)
        path = Path(options.file).expanduser()
        try:
            choice = Choice(tuple(options.where), options.allow_copies, options.all_rows)
            content = await loading.read(path, choice, self.ask)
        except OSError as error:
            raise ShellError(f"{path}: {error.strerror}") from error
        except ValueError as error:  # the file is malformed
            raise ShellError(f"{path}: {error}") from error
        if isinstance(content, payments.Payments):
            self._print_notes(content.remarks)
            tell = partial(self._console.print, markup=False)
            await loading.load(
                self._backend,
                content,
                path.name,
                tell,
                is_again=options.again,
                allows_repeats=options.allow_repeats,
            )
        else:
            self._print_notes(remark for test_set in content for remark in test_set.remarks)
            self.load_sets(content)

    def _print_notes(self, notes: Iterable[str]) -> None:
        for note in notes:
            self._console.print(f"[yellow]note:[/yellow] {escape(note)}")

    async def _next(self, arguments: list[str]) -> None:
        test_set = self._upcoming_set()
        report = await self._backend.run_set(test_set)
        self._next_set_index += 1
        self.last_report = report
        show_set(self._console, report)
        self._print_remaining_sets()

    async def _skip(self, arguments: list[str]) -> None:
        number = self._upcoming_set().number
        self._next_set_index += 1
        self._console.print(f"set {number} skipped")
        self._print_remaining_sets()

    def _upcoming_set(self) -> TestSet:
        if not self._sets:
            raise ShellError("no file is loaded; load FILE first")
        if self._next_set_index >= len(self._sets):
            raise ShellError("that was the last set of the file; load it again to start over")
        return self._sets[self._next_set_index]

    def _print_remaining_sets(self) -> None:
        remaining_count = len(self._sets) - self._next_set_index
        self._console.print(f"{remaining_count} sets left" if remaining_count else "that was the last set")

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
    return f"{name} {COMMANDS[name].arguments}".rstrip()


def _without_call_brackets(line: str) -> str:
    """Rewrite a call such as ``PrintBalance(100)``, as the course writes it, to ``PrintBalance 100``."""
    call = _CALL.match(line)
    if call is None or _OTHER_NAMES.get(call[1].lower(), call[1].lower()) not in PRINT_COMMANDS:
        return line
    return f"{call[1]} {call[2].replace(',', ' ')} {line[call.end() :]}"


def _fits(arguments: list[str], syntax: str) -> bool:
    tokens = syntax.split()
    required_count = sum(not token.startswith("[") for token in tokens)
    return required_count <= len(arguments) and ("…" in syntax or len(arguments) <= len(tokens))


def _parse_level(text: str) -> tuple[Level, int]:
    name, colon, bound_text = text.lower().partition(":")
    if name not in LEVELS or (colon and LEVELS[name] != Level.BOUNDED):
        raise ShellError(f"no such level: {text[:40]!r}; they are {', '.join(LEVELS)} (bounded:MS)")
    level = LEVELS[name]
    if level != Level.BOUNDED:
        return level, 0
    bound_ms = _parse_integer(bound_text, "MS") if colon else BOUND_MS_DEFAULT
    if not 1 <= bound_ms <= BOUND_MS_MAX:
        raise ShellError(f"bounded:MS takes 1 to {BOUND_MS_MAX} milliseconds")
    return level, bound_ms


def _parse_integer(text: str, name: str) -> int:
    try:
        if len(text) > 18:
            raise ValueError
        return int(text)
    except ValueError:
        raise ShellError(f"{name}: must be a whole number of at most 18 digits, not {text[:40]!r}") from None


def _metrics_text(metrics: dict[str, Any]) -> str:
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


def _parse_node(text: str) -> int:
    has_prefix = len(text) > 1 and text[0] in "nN"
    return _parse_integer(text[1:] if has_prefix else text, "N")


def _transfer_text(result: Transfer) -> str:
    style = OUTCOME_STYLES.get(result.outcome, "bold")
    parts = [f"[{style}]{result.outcome}[/{style}]"]
    if result.reason:
        parts.append(result.reason)
    for position in result.positions:
        ballot = position["ballot"]
        parts.append(f"c{position['cluster']} slot {position['slot']} ballot ({ballot[0]},{ballot[1]})")
    if result.opened:
        first, last = result.opened["first"], result.opened["last"]
        parts.append(f"opened account {first}" if first == last else f"opened accounts {first} to {last}")
    elif result.outcome == "committed":
        parts.append(
            ", ".join(f"{account}: {value['balance']}" for account, value in result.accounts.items())
        )
    if result.latency_ms:  # there is none if the outcome was learned later
        parts.append(f"{result.latency_ms:.1f} ms")
    text = " · ".join(parts)
    return f"{text}\n  id {result.id}" if result.outcome == "unknown" else text
