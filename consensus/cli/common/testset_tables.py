"""Prints a test set's report as tables."""

from typing import Any

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from consensus.course.testset.prints import balances_text
from consensus.course.testset.report import CommandResult, SetReport
from consensus.wording import printable

OUTCOME_STYLES = {
    "committed": "green",
    "ok": "green",
    "aborted": "yellow",
    "refused": "yellow",
    "unknown": "red",
}
BALANCES_SHOWN = 40
COMMANDS_SHOWN = 40
_ACCOUNT_IDS_PER_LINE_MAX = 5


def show_set(console: Console, report: SetReport) -> None:
    live_nodes = ", ".join(f"n{node}" for node in report.live)
    console.print(f"\n[bold]Set {report.set}[/bold]  live: {live_nodes}")
    console.print(_command_table(report.commands))
    omitted_count = len(report.commands) - len(_listed_commands(report.commands))
    if omitted_count:
        console.print(f"… and {omitted_count} more that succeeded")
    show_balances(console, report.balances)
    show_views(console, report.views)
    show_performance(console, report.performance)
    for note in report.notes:
        console.print(f"[yellow]note:[/yellow] {escape(note)}")


def _listed_commands(commands: list[CommandResult]) -> list[CommandResult]:
    if len(commands) <= COMMANDS_SHOWN:
        return commands
    return [
        command
        for i, command in enumerate(commands)
        if i < COMMANDS_SHOWN // 2 or command.outcome not in ("committed", "ok")
    ]


def _command_table(commands: list[CommandResult]) -> Table:
    table = Table("command", "level", "outcome", "reason", "balance", "ms", box=None, header_style="bold")
    for command in _listed_commands(commands):
        # ``resolved`` is the final outcome of a transfer that was still ``unknown`` at its deadline.
        outcome = (
            command.outcome if command.resolved is None else f"{command.outcome}, then {command.resolved}"
        )
        style = OUTCOME_STYLES.get(command.resolved or command.outcome, "")
        table.add_row(
            printable(command.command),
            command.level or "",
            f"[{style}]{outcome}[/{style}]" if style else outcome,
            command.reason or "",
            "" if command.balance is None else str(command.balance),
            "" if command.latency_ms is None else f"{command.latency_ms:.1f}",
        )
    return table


def show_balances(console: Console, balances: dict[str, dict[str, int]]) -> None:
    should_share_lines = len(balances) > BALANCES_SHOWN
    accounts_by_line: dict[str, list[str]] = {}
    for account, balance_by_node in balances.items():
        line_key = balances_text(balance_by_node) if should_share_lines else account
        accounts_by_line.setdefault(line_key, []).append(account)
    for accounts in accounts_by_line.values():
        accounts_text = ", ".join(accounts[:_ACCOUNT_IDS_PER_LINE_MAX])
        if len(accounts) > _ACCOUNT_IDS_PER_LINE_MAX:
            accounts_text += f", … {accounts[-1]}: {len(accounts)} accounts"
        console.print(f"PrintBalance({accounts_text}) → {balances_text(balances[accounts[0]])}")


def show_views(console: Console, views: list[dict[str, Any]]) -> None:
    if not views:
        console.print("PrintView: no NEW-VIEW")
    for view in views:
        ballot = view["ballot"]
        # ``slots`` is a count in a test set's report, and a list in a node's reply.
        slot_count = view["slots"] if isinstance(view["slots"], int) else len(view["slots"])
        console.print(
            f"NEW-VIEW c{view['cluster']} ballot ({ballot[0]},{ballot[1]}) leader n{view['leader']} "
            f"slot {view.get('slot', '–')}: {slot_count} slots proposed again "
            f"above {view.get('watermark', '–')}, checkpoint {view['checkpoint']}"
        )


def show_performance(console: Console, figures: dict[str, Any]) -> None:
    latency = figures["latency_ms"]
    if latency["mean"] is None:
        console.print("Performance: no answers")
        return
    console.print(
        f"Performance: {figures['throughput_tps']:g} per second; latency mean {latency['mean']:.2f} ms, "
        f"p50 {latency['p50']:.2f} ms, p99 {latency['p99']:.2f} ms"
    )
