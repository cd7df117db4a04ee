"""The report of a test set: results of commands, balances per node, views, performance."""

from __future__ import annotations

from typing import Any

import msgspec

from consensus.protocol.types import AccountId


class CommandResult(msgspec.Struct):
    """The result of one command.

    Attributes:
        command: its text in the file.
        level: the requested consistency level; None for F and R.
        kind: ``transfer``, ``read``, ``fail`` or ``recover``.
        outcome: the result at the client's deadline: ``committed``, ``aborted``, ``unknown``, ``ok``, or
            ``refused`` (it had no effect).
        resolved: the final outcome of an unknown transfer, if a majority could decide it later; else None.
        reason: why it did not commit or got no answer.
        balance: the balance that a read returned.
        latency_ms: the time from the request to the answer or the deadline.
        answered: whether the bank gave a final answer; such commands count towards the metrics.
        node: the node that failed or recovered; 0 if none did.
        accounts: (sender, receiver) of a transfer, (account,) of a read.
    """

    command: str
    level: str | None
    kind: str
    outcome: str
    resolved: str | None = None
    reason: str | None = None
    balance: int | None = None
    latency_ms: float | None = None
    answered: bool = False
    node: int = 0
    accounts: tuple[AccountId, ...] = ()

    def to_json(self) -> dict[str, Any]:
        """The result in the JSON document of a test set."""
        body: dict[str, Any] = msgspec.to_builtins(self)
        del body["answered"], body["node"], body["accounts"]
        if self.latency_ms is not None:
            body["latency_ms"] = round(self.latency_ms, 3)
        return body


class SetReport(msgspec.Struct, frozen=True):
    """The report of one set. ``notes`` has remarks, for example about waits that timed out."""

    set: int
    live: list[int]
    commands: list[CommandResult]
    balances: dict[str, dict[str, int]]
    views: list[dict[str, Any]]
    performance: dict[str, Any]
    notes: list[str]

    @property
    def transactions(self) -> list[tuple[AccountId, ...]]:
        """The accounts of each committed transfer.

        PrintReshard uses them to decide which accounts to move.
        """
        return [
            row.accounts
            for row in self.commands
            if row.kind == "transfer" and "committed" in (row.outcome, row.resolved)
        ]

    def to_json(self) -> dict[str, Any]:
        """The set in the JSON document of a run, an element of ``sets``."""
        return {
            "set": self.set,
            "live": self.live,
            "commands": [command.to_json() for command in self.commands],
            "balances": self.balances,
            "views": self.views,
            "performance": self.performance,
            "notes": self.notes,
        }


def performance(commands: list[CommandResult], busy_s: float) -> dict[str, Any]:
    """Committed transfers and answered reads per second of busy time, and latencies.

    Args:
        commands: the results of one set.
        busy_s: the time during which transfers or reads were in progress.
    """
    answered = [command for command in commands if command.answered]
    succeeded = sum(command.outcome in ("committed", "ok") for command in answered)
    latencies = sorted(command.latency_ms for command in answered if command.latency_ms is not None)
    latency_ms: dict[str, float | None] = {"mean": None, "p50": None, "p99": None}
    if latencies:
        latency_ms = {
            "mean": round(sum(latencies) / len(latencies), 3),
            "p50": round(percentile(latencies, 50), 3),
            "p99": round(percentile(latencies, 99), 3),
        }
    return {"throughput_tps": round(succeeded / busy_s, 1) if busy_s > 0 else 0.0, "latency_ms": latency_ms}


def percentile(ordered: list[float], percent: int) -> float:
    """The percentile by nearest rank: the smallest value that at least ``percent`` of them do not exceed."""
    rank = -(-len(ordered) * percent // 100)  # rounded up; the smallest value has rank 1
    return ordered[max(rank, 1) - 1]
