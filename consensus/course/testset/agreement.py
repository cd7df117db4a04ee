"""Compares the report of a test set with the results that the oracle (a reference model) expects."""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

import msgspec

from consensus.course.testset.commands import Command
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Topology

LISTED_MAX: Final = 8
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


def _as_they_ran(report: SetReport, test_set: TestSet) -> list[tuple[str, tuple[int, ...]]]:
    # The command "fail the leader" names no node, so take the node from the result of the command.
    return [
        ("fail", (result.node,)) if command.is_fault and not command.node else for_oracle(command)
        for command, result in zip(test_set.commands, report.commands, strict=True)
    ]


def differences(
    report: SetReport, test_set: TestSet, oracle: Oracle | None = None, *, allows_stale_reads: bool = False
) -> list[str]:
    """Return a message for each outcome, read or balance that differs from what the oracle expects.

    The report's notes are appended to the messages.
    """
    expected = (oracle or Oracle()).run(test_set.live, _as_they_ran(report, test_set))
    messages = []
    for command, result, expected_outcome, expected_balance in zip(
        test_set.commands, report.commands, expected.outcomes, expected.reads, strict=True
    ):
        if _may_be_stale(command) and allows_stale_reads:
            continue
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


def deviations(report: SetReport, test_set: TestSet, topology: Topology) -> list[str] | None:
    """A message for each place where a set's results broke the course's rules.

    Returns None for a bank with uneven clusters, which the rules do not cover.

    Reads that may be stale are not judged, and the report's notes do not count.
    """
    oracle = _oracle_of(topology)
    if oracle is None:
        return None
    return differences(msgspec.structs.replace(report, notes=[]), test_set, oracle, allows_stale_reads=True)


class Requirement(NamedTuple):
    """What the course's rules require of one command, and whether the bank's result has met that.

    ``outcome`` is a key of ``ALLOWED_OUTCOMES``. ``balance`` is the value that a read must return.
    """

    outcome: str
    balance: int | None
    is_met: bool


def requirements(report: SetReport, test_set: TestSet, topology: Topology) -> list[Requirement | None]:
    """What the course's rules require of each command of a test set, and whether the report meets that.

    The item is None for a command that is not judged: a node's failure or recovery, or a read that may be
    stale. All are None for a bank with uneven clusters.
    """
    oracle = _oracle_of(topology)
    if oracle is None:
        return [None] * len(test_set.commands)
    expected = oracle.run(test_set.live, _as_they_ran(report, test_set))
    rows = zip(test_set.commands, report.commands, expected.outcomes, expected.reads, strict=True)
    return [
        Requirement(outcome, balance, _is_as_expected(result, outcome) and result.balance == balance)
        if command.kind in ("transfer", "read") and not _may_be_stale(command)
        else None
        for command, result, outcome, balance in rows
    ]


def _may_be_stale(command: Command) -> bool:
    return command.kind == "read" and command.level not in (Level.LINEARIZABLE, Level.LEASE)


def _oracle_of(topology: Topology) -> Oracle | None:
    clusters = topology.first_clusters  # after a set's reset, an added cluster has no part in any command
    oracle = Oracle(len(clusters), len(clusters[0].members), topology.accounts, topology.initial_balance)
    for index, cluster in enumerate(clusters):
        owners = {oracle.cluster(cluster.first_account), oracle.cluster(cluster.last_account)}
        if owners != {index} or list(cluster.members) != list(oracle.members[index]):
            return None
    return oracle


class Verdict(NamedTuple):
    """The sets of a file by number: those that kept the rules, broke them, and were not judged."""

    right: list[int]
    wrong: list[int]
    unjudged: list[int]

    @classmethod
    def of(cls, results: Iterable[tuple[int, list[str] | None]]) -> Verdict:
        """Sort test sets into the three groups, given pairs of a set's number and its :func:`deviations`."""
        verdict = cls([], [], [])
        for number, found in results:
            (verdict.unjudged if found is None else verdict.wrong if found else verdict.right).append(number)
        return verdict

    @property
    def outcome(self) -> Literal["passed", "failed", "incomplete"]:
        return "failed" if self.wrong else "incomplete" if self.unjudged else "passed"

    def __str__(self) -> str:
        total = sum(map(len, self))
        if self.wrong:
            listed = ", ".join(map(str, self.wrong[:LISTED_MAX])) + (", …" if self.wrong[LISTED_MAX:] else "")
            which = f"Sets {listed} break" if len(self.wrong) > 1 else f"Set {listed} breaks"
            return f"{which} the course's rules; {len(self.right)} of {total} keep them."
        if self.unjudged:
            return (
                f"{len(self.right)} of {total} sets keep the course's rules; {len(self.unjudged)} not judged."
            )
        return (
            f"All {total} sets keep the course's rules." if total > 1 else "The set keeps the course's rules."
        )
