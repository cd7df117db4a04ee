"""The report of a test set: the results of its commands, the balances, leader changes and performance."""

from typing import Any

import msgspec

from consensus.percentiles import percentile
from consensus.protocol.types import AccountId


class CommandResult(msgspec.Struct):
    """The result of one command.

    Attributes:
        level: the requested consistency level; None if the command fails or recovers a node.
        outcome: the result as known by the client's deadline. It is ``committed`` or ``aborted`` for a
            decided transfer, and ``ok`` for any other command that succeeded. It is ``unknown`` without a
            final answer, and ``refused`` if the command was rejected and had no effect.
        resolved: the final outcome of an unknown transfer, if a majority could decide it later; else None.
        reason: why the command did not commit or got no answer.
        latency_ms: the time from the request to the answer or the deadline.
        answered: whether the bank gave a final answer; such commands count towards the metrics.
        node: the node that failed or recovered; 0 if none did.
        accounts: (sender, receiver) of a transfer, (account,) of a read.
        at_us: when the command began, in microseconds since 1970; 0 if that is not known.
        tx: the id of a transfer's last attempt.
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
    at_us: int = 0
    tx: str = ""

    def to_json(self) -> dict[str, Any]:
        body: dict[str, Any] = msgspec.to_builtins(self)
        del body["answered"], body["node"], body["accounts"], body["at_us"], body["tx"]
        if self.latency_ms is not None:
            body["latency_ms"] = round(self.latency_ms, 3)
        return body


class SetReport(msgspec.Struct, frozen=True):
    """The report of one set.

    Attributes:
        notes: remarks, for example about waits that timed out.
        ended_us: when the last command had taken effect, in microseconds since 1970; 0 if that is not known.
        recording: the id of the site's recording that holds the set; empty if there is none.
    """

    set: int
    live: list[int]
    commands: list[CommandResult]
    balances: dict[str, dict[str, int]]
    views: list[dict[str, Any]]
    performance: dict[str, Any]
    notes: list[str]
    ended_us: int = 0
    recording: str = ""

    @property
    def transactions(self) -> list[tuple[AccountId, ...]]:
        return [
            result.accounts
            for result in self.commands
            if result.kind == "transfer" and "committed" in (result.outcome, result.resolved)
        ]

    def to_json(self) -> dict[str, Any]:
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
    """Compute a test set's throughput and latency.

    The throughput is the number of successful commands divided by ``busy_s``. The latency also covers aborts.
    """
    answered_commands = [command for command in commands if command.answered]
    success_count = sum(command.outcome in ("committed", "ok") for command in answered_commands)
    sorted_latencies_ms = sorted(
        command.latency_ms for command in answered_commands if command.latency_ms is not None
    )
    latency_ms: dict[str, float | None] = {"mean": None, "p50": None, "p99": None}
    if sorted_latencies_ms:
        latency_ms = {
            "mean": round(sum(sorted_latencies_ms) / len(sorted_latencies_ms), 3),
            "p50": round(percentile(sorted_latencies_ms, 50), 3),
            "p99": round(percentile(sorted_latencies_ms, 99), 3),
        }
    throughput_tps = round(success_count / busy_s, 1) if busy_s > 0 else 0.0
    return {"throughput_tps": throughput_tps, "latency_ms": latency_ms}
