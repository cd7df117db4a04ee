"""Prints a test set's report as tables.

PrintBalance, PrintView and Performance are output functions that the university course's assignment
specifies.
"""

from __future__ import annotations

from typing import Any

from rich.console import Console
from rich.table import Table

from consensus.course.testset.report import CommandResult, SetReport

OUTCOME_STYLES = {
    "committed": "green",
    "ok": "green",
    "aborted": "yellow",
    "refused": "yellow",
    "unknown": "red",
}
BALANCES_SHOWN = 40
"""If a set has more accounts than this, those with equal balances share a line."""
COMMANDS_SHOWN = 40
"""If a set has more commands than this, the table lists only the first ones and those that failed."""


def show_set(console: Console, report: SetReport) -> None:
    """Print one set: commands, balances, views, performance, notes."""
    live = ", ".join(f"n{node}" for node in report.live)
    console.print(f"\n[bold]Set {report.set}[/bold]  live: {live}")
    console.print(_command_table(report.commands))
    left_out = len(report.commands) - len(_listed_commands(report.commands))
    if left_out:
        console.print(f"… and {left_out} more that committed")
    show_balances(console, report.balances)
    show_views(console, report.views)
    show_performance(console, report.performance)
    for note in report.notes:
        console.print(f"[yellow]note:[/yellow] {note}")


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
        outcome = (
            command.outcome if command.resolved is None else f"{command.outcome}, then {command.resolved}"
        )
        style = OUTCOME_STYLES.get(command.resolved or command.outcome, "")
        table.add_row(
            command.command,
            command.level or "",
            f"[{style}]{outcome}[/{style}]" if style else outcome,
            command.reason or "",
            "" if command.balance is None else str(command.balance),
            "" if command.latency_ms is None else f"{command.latency_ms:.1f}",
        )
    return table


def show_balances(console: Console, balances: dict[str, dict[str, int]]) -> None:
    """Print balances in the course's form. If there are many accounts, equal balances share a line."""
    groups: dict[str, list[str]] = {}
    for account, by_node in balances.items():
        text = ", ".join(f"n{node} : {balance}" for node, balance in by_node.items())
        key = text if len(balances) > BALANCES_SHOWN else f"{account} {text}"
        groups.setdefault(key, []).append(account)
    for accounts in groups.values():
        by_node = balances[accounts[0]]
        text = ", ".join(f"n{node} : {balance}" for node, balance in by_node.items())
        names = ", ".join(accounts[:5])
        if len(accounts) > 5:
            names += f", … {accounts[-1]}: {len(accounts)} accounts"
        console.print(f"PrintBalance({names}) → {text}")


def show_views(console: Console, views: list[dict[str, Any]]) -> None:
    """Print every NEW-VIEW message (a new leader's announcement), with the slots that it proposed again."""
    if not views:
        console.print("PrintView: no NEW-VIEW")
    for view in views:
        ballot = view["ballot"]
        slot_count = view["slots"] if isinstance(view["slots"], int) else len(view["slots"])
        console.print(
            f"NEW-VIEW c{view['cluster']} ballot ({ballot[0]},{ballot[1]}) leader n{view['leader']} "
            f"slot {view.get('slot', '–')}: {slot_count} slots proposed again "
            f"above {view.get('watermark', '–')}, checkpoint {view['checkpoint']}"
        )


def show_performance(console: Console, figures: dict[str, Any]) -> None:
    """Throughput and latency of one set."""
    latency = figures["latency_ms"]
    if latency["mean"] is None:
        console.print("Performance: no answers")
        return
    console.print(
        f"Performance: {figures['throughput_tps']:g} per second; latency mean {latency['mean']:.2f} ms, "
        f"p50 {latency['p50']:.2f} ms, p99 {latency['p99']:.2f} ms"
    )
