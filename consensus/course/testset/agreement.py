"""Compares the report of a test set with the results that the oracle (a reference model) expects."""

from __future__ import annotations

from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.report import CommandResult, SetReport

ALLOWED_OUTCOMES = {
    "committed": ("committed",),
    "aborted": ("aborted",),
    "ok": ("ok",),
    "none": ("aborted", "unknown", "refused"),
}
"""For each outcome that the oracle expects, the outcomes that a client may see."""


def for_oracle(command: Command) -> tuple[str, tuple[int, ...]]:
    if command.kind == "transfer":
        return ("transfer", (*command.accounts, command.amount))
    return (command.kind, command.accounts or (command.node,))


def differences(report: SetReport, test_set: TestSet, oracle: Oracle | None = None) -> list[str]:
    """Return a message for each outcome, read or balance that differs from what the oracle expects.

    The report's notes are appended to the messages.
    """
    # The command "fail the leader" names no node, so take the node from the result of the command.
    commands = [
        ("fail", (result.node,)) if command.is_fault and not command.node else for_oracle(command)
        for command, result in zip(test_set.commands, report.commands, strict=True)
    ]
    expected = (oracle or Oracle()).run(test_set.live, commands)
    messages = []
    for result, expected_outcome, expected_balance in zip(
        report.commands, expected.outcomes, expected.reads, strict=True
    ):
        if not _is_as_expected(result, expected_outcome):
            actual_outcome = f"{result.outcome} ({result.resolved}, {result.reason})"
            messages.append(f"{result.command}: {actual_outcome}, not {expected_outcome}")
        if result.balance != expected_balance:
            messages.append(f"{result.command}: read {result.balance}, not {expected_balance}")
    actual_balances = {
        int(account): {int(node): balance for node, balance in by_node.items()}
        for account, by_node in report.balances.items()
    }
    messages += [
        f"{account}: {actual_balances.get(account)}, not {expected.balances.get(account)}"
        for account in sorted(actual_balances.keys() | expected.balances.keys())
        if actual_balances.get(account) != expected.balances.get(account)
    ]
    return messages + report.notes


def _is_as_expected(result: CommandResult, expected_outcome: str) -> bool:
    if result.outcome not in ALLOWED_OUTCOMES[expected_outcome]:
        return False
    if result.resolved == "committed":  # the outcome was unknown at first, but the transfer committed later
        return False
    if expected_outcome == "aborted":  # the oracle expects an abort only for lack of money
        return result.reason == "insufficient_funds"
    return True
