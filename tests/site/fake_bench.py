"""A fake of the private bank on which the site runs test sets, and a fake of its shell backend."""

import asyncio
from collections.abc import Callable
from typing import Any, ClassVar

from consensus.cli.shell.backend import BackendError, Replica, Summary
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology import Topology
from consensus.redistribution.reshard import Reshard
from consensus.supervisor.launcher import StartError


class FakeBackend:
    """Returns fixed answers. If ``unplannable`` is set, :meth:`reshard` fails with that message."""

    title = "fake"
    unplannable = ""

    async def replicas(self, account: int) -> list[Replica]:
        if account > 60:
            raise BackendError(f"there is no account {account}")
        return [Replica(1, "up", 8, 1), Replica(2, "failed", 10, 0)]

    async def summary(self, first: int, last: int) -> Summary:
        return Summary(last - first + 1, 8, 12, 10 * (last - first + 1))

    async def printed(self, function: str, argument: str) -> str | None:
        return None

    async def reshard(self, transactions: Any = None) -> Reshard:
        if FakeBench.gate is not None:
            await FakeBench.gate.wait()
        if self.unplannable:
            raise BackendError(self.unplannable)
        return Reshard("done", "", 66.0, 5.0, 2, [(2007, 1, 2), (11, 2, 1)])

    async def performance(self) -> list[dict[str, Any]]:
        return [{"cluster": 1, "leader": 1, "count": 3}]


class FakeBench:
    """A private bank that reports success for every command of a test set.

    Attributes:
        gate: if not None, test sets and reshards wait for this event.
        opened: all instances that :meth:`open` has returned, in order.
        start_error: if not empty, :meth:`open` fails with this message.
        ran: the numbers of the test sets that this instance has run.
    """

    gate: ClassVar[asyncio.Event | None] = None
    opened: ClassVar[list[FakeBench]] = []
    start_error: ClassVar[str] = ""

    def __init__(self, topology: Topology) -> None:
        self.topology = topology
        self.backend: Any = FakeBackend()
        self.ran: list[int] = []
        self.closed = False

    @classmethod
    async def open(cls, topology: Topology) -> FakeBench:
        if cls.start_error:
            raise StartError(cls.start_error)
        bench = cls(topology)
        cls.opened.append(bench)
        return bench

    async def run(self, test_set: TestSet, on_progress: Callable[[int], None]) -> SetReport:
        on_progress(1)
        if self.gate is not None:
            await self.gate.wait()
        self.ran.append(test_set.number)
        command_results = [
            CommandResult(
                command.text,
                "linearizable",
                command.kind,
                "committed" if command.kind == "transfer" else "ok",
                balance=8 if command.kind == "read" else None,
                latency_ms=2.0,
                answered=True,
                accounts=command.accounts,
            )
            for command in test_set.commands
        ]
        performance = {"throughput_tps": 5.0, "latency_ms": {"mean": 2.0, "p50": 2.0, "p99": 2.0}}
        views = [{"cluster": 1, "ballot": [2, 2], "leader": 2, "slots": 5, "checkpoint": 0}]
        return SetReport(
            test_set.number,
            list(test_set.live),
            command_results,
            {"1": {"1": 7}},
            views,
            performance,
            ["a note of it"],
        )

    async def close(self) -> None:
        self.closed = True
