"""Compares the report of a test set with the results that the oracle (a reference model) expects."""

from __future__ import annotations

from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.report import CommandResult, SetReport

FITS = {
    "committed": ("committed",),
    "aborted": ("aborted",),
    "ok": ("ok",),
    "none": ("aborted", "unknown", "refused"),
}
"""For each outcome that the oracle expects, the outcomes that a client may see.

The oracle's ``none`` means that the command does not commit.
"""


def for_oracle(command: Command) -> tuple[str, tuple[int, ...]]:
    """Convert a command to the (kind, arguments) that :meth:`Oracle.run` takes."""
    if command.kind == "transfer":
        return ("transfer", (*command.accounts, command.amount))
    return (command.kind, command.accounts or (command.node,))


def differences(report: SetReport, test_set: TestSet, oracle: Oracle | None = None) -> list[str]:
    """Describe each difference from the expected outcomes, reads and balances, and add the report's notes."""
    # A command that fails the leader names no node, so take the node from its result.
    commands = [
        ("fail", (row.node,)) if command.is_fault and not command.node else for_oracle(command)
        for command, row in zip(test_set.commands, report.commands, strict=True)
    ]
    expected = (oracle or Oracle()).run(test_set.live, commands)
    messages = []
    for row, outcome, balance in zip(report.commands, expected.outcomes, expected.reads, strict=True):
        if not _is_as_expected(row, outcome):
            messages.append(f"{row.command}: {row.outcome} ({row.resolved}, {row.reason}), not {outcome}")
        if row.balance != balance:
            messages.append(f"{row.command}: read {row.balance}, not {balance}")
    balances = {
        int(account): {int(node): balance for node, balance in by_node.items()}
        for account, by_node in report.balances.items()
    }
    messages += [
        f"{account}: {balances.get(account)}, not {expected.balances.get(account)}"
        for account in sorted(balances.keys() | expected.balances.keys())
        if balances.get(account) != expected.balances.get(account)
    ]
    return messages + report.notes


def _is_as_expected(row: CommandResult, expected: str) -> bool:
    allowed_outcomes = FITS[expected]
    if row.outcome not in allowed_outcomes or row.resolved == "committed":
        return False
    return expected != "aborted" or row.reason == "insufficient_funds"
