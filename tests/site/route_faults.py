"""The outside of the site's process, which a test breaks at any point where the site meets it.

A *point* is an await at which the site changes something outside of its memory: a write to its database, a
transaction at the bank, a command to a node, an operation of the supervisor. Before or after it the process
ends (``killed``), or the connection to the other side does (``cut``). Faults of the database itself are those
of :mod:`tests.site.database_faults`.
"""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from bankweb import store
from consensus.client.results import TxResult
from consensus.protocol import codec
from consensus.protocol.messages.control import CommandReply, Telemetry
from consensus.protocol.types import TxId
from consensus.supervisor import control_socket
from tests.site.fakes import FakeBank
from tests.site.restart import drain_store, kill_site

KILLED, CUT = "killed", "cut"


class Outside:
    """Names the points that the site meets, and breaks one of them.

    Attributes:
        met: names of the points since the last :meth:`plan`; a name that comes again has a number.
        died: set once the process was killed; nothing that it still does has an effect.
        is_asked: a request has no answer yet.
    """

    def __init__(self) -> None:
        self.is_asked = False
        self.died = asyncio.Event()
        self.plan()

    def plan(self, fault: str = "", point: str = "", *, after: bool = False) -> None:
        """Break ``point`` when it is met next; without arguments nothing."""
        self.met: list[str] = []
        self._planned = (fault, point, after)

    def meet(self, name: str) -> tuple[str, str]:
        """What happens before and after a point: "", :data:`KILLED` or :data:`CUT`."""
        if self.died.is_set():
            raise asyncio.CancelledError
        count = sum(one.split("#")[0] == name for one in self.met)
        self.met.append(f"{name}#{count + 1}" if count else name)
        fault, point, after = self._planned
        if self.met[-1] != point:
            return "", ""
        return ("", fault) if after else (fault, "")

    async def die(self) -> None:
        """The process ends here: whoever awaits this waits until the next one begins."""
        self.died.set()
        await asyncio.get_running_loop().create_future()


class Bank(FakeBank):
    """A bank whose client can be cut off, or end with its process."""

    outside: Outside

    def submit_nowait(self, legs: Any, on_done: Any, *args: Any, **named: Any) -> TxId:
        before, after = self.outside.meet("submit")
        if before == KILLED:
            self.outside.died.set()
            return TxId(b"", 0)
        if after == KILLED:
            died = self.outside.died
            return super().submit_nowait(legs, lambda _: died.set(), *args, **named)
        self.verdicts = ["lost" if before else "unknown"] if before or after else []
        return super().submit_nowait(legs, on_done, *args, **named)

    async def resolve(self, tx_id: TxId, **named: Any) -> TxResult:
        before, after = self.outside.meet("resolve")
        if before == KILLED:
            await self.outside.die()
        if not before:
            result = await super().resolve(tx_id, **named)
        if after == KILLED:
            await self.outside.die()
        return TxResult(tx_id, "unknown", "no_answer", (1,), (), None, 0, 1.0) if before or after else result


class Machines:
    """Six nodes and their supervisor: what the site made of them, whatever becomes of the site."""

    ACTS = ("fail", "recover", "reset", "link", "heal", "counters")

    def __init__(self, outside: Outside) -> None:
        self.outside = outside
        self.begin()

    def begin(self) -> None:
        self.incarnation = 1
        self.states: dict[int, Any] = dict.fromkeys(range(1, 7), "up")
        self.processes = dict.fromkeys(range(1, 7), ("running", "up"))
        self.links: set[tuple[int, int]] = set()
        self.counted: dict[int, int] = dict.fromkeys(range(1, 7), 5)

    def seen(self) -> dict[str, Any]:
        """By node; and whether the bank began anew, however often."""
        found: dict[str, Any] = {"anew": self.incarnation > 1}
        for node, state in self.states.items():
            links = {link for link in self.links if link[0] == node}
            found[f"node {node}"] = (state, self.processes[node], links, self.counted[node])
        return found

    def connect(self) -> None:
        """Dial in at the site's process, as nodes do when there is another."""
        from bankweb.orchestration.node_connections import Connection, connections

        for node, state in self.states.items():
            if connections().nodes[node].connection is not None:
                continue
            connection = Connection(node, 1, partial(self._serve, node), self._closed)
            connections().attach(connection)
            status = {"node": node, "state": state, "incarnation": self.incarnation}
            connections().handle_message(connection, Telemetry(1, status, [], 0))

    async def _closed(self, code: int) -> None: ...

    async def _serve(self, node: int, frame: bytes) -> None:
        from bankweb.orchestration.node_connections import connections

        _, [command] = codec.decode_frame(frame)
        is_act = command.name in self.ACTS and (command.name != "counters" or "reset" in command.args)
        before, after = self.outside.meet(f"{command.name} {node}") if is_act else ("", "")
        if before == KILLED:
            await self.outside.die()
        if is_act and not before:
            self._act(node, command.name, command.args)
        if after == KILLED:
            await self.outside.die()
        connection = connections().nodes[node].connection
        assert connection is not None
        if before or after:
            connections().detach(connection)
        else:
            is_known = is_act or command.name == "watch"
            connections().handle_message(connection, CommandReply(command.id, is_known, {}))

    def _act(self, node: int, name: str, args: dict[str, Any]) -> None:
        match name:
            case "fail" | "recover":
                self.states[node] = "failed" if name == "fail" else "up"
            case "reset":
                self.incarnation = max(self.incarnation, args["incarnation"])
            case "link":
                self.links.add((node, args["to"]))
            case "heal":
                self.links = {link for link in self.links if link[0] != node}
            case "counters":
                self.counted[node] = 0

    async def steer(self, path: Path, op: str, node: int = 0, **_: Any) -> Any:
        """In place of :func:`consensus.supervisor.control_socket.ask`."""
        if op == "status":
            return {"nodes": {str(one): self._status(one) for one in self.processes}}
        before, after = self.outside.meet(f"{op} {node}")
        if before == KILLED:
            await self.outside.die()
        if not before:
            states = {"kill": ("down", "down"), "pause": ("paused", "up")}
            self.processes[node] = states.get(op, ("running", "up"))
        if after == KILLED:
            await self.outside.die()
        if before or after:
            raise control_socket.NoResponseError("the supervisor gives no answer")
        return self._status(node)

    def _status(self, node: int) -> dict[str, Any]:
        state, wanted = self.processes[node]
        return {"state": state, "wanted": wanted}


def watch_writes(patch: pytest.MonkeyPatch, outside: Outside) -> None:
    """Make each write to the site's database a point."""
    put = store.Writer.put

    def met(self: Any, handler: Callable[..., Any], item: Any) -> asyncio.Future[Any]:
        never: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        if outside.died.is_set():
            never.cancel()
            return never
        before, after = outside.meet(f"write {handler.__module__.rpartition('.')[2]}.{handler.__name__}")
        if before == KILLED:
            outside.died.set()
            return never
        written = put(self, handler, item)
        if after != KILLED:
            return written
        died = outside.died  # of this process, not of one that has begun by then
        written.add_done_callback(lambda _: died.set())
        return never

    patch.setattr(store.Writer, "put", met)


async def next_process(outside: Outside, machines: Machines) -> None:
    """End the site's process as ``kill -9`` does, and begin the next one on the same database and bank."""
    from bankweb.benchmarks.records import records as benchmark_records
    from bankweb.lab.records import records as lab_records
    from bankweb.ledger import resolver
    from bankweb.redistribution import service

    await end_process(outside)
    await begin_process(
        machines, service.redistributions().resume_unfinished, resolver.resolve_inherited,
        benchmark_records.fail_unfinished, lab_records.fail_unfinished,
    )  # fmt: skip


async def begin_process(machines: Machines, *recoveries: Callable[[], Awaitable[Any]]) -> None:
    """``recoveries`` take up what earlier processes left in the database; an empty one needs none."""
    from bankweb.ledger.ambient import ambient
    from bankweb.redistribution.trigger import trigger
    from bankweb.runs import records

    records.PROCESS_STARTED = datetime.datetime.now(datetime.UTC)  # type: ignore[misc]
    machines.connect()
    for begin in (*recoveries, trigger().start_if_enabled, ambient().begin):
        await begin()


async def end_process(outside: Outside) -> None:
    """Cut off all that the site does, and forget all that it holds in memory."""
    from bankweb.benchmarks.service import benchmarks
    from bankweb.lab.service import lab
    from bankweb.ledger import ambient
    from bankweb.observatory import live
    from bankweb.orchestration import experiments, faults, node_connections, processes
    from bankweb.redistribution import latency, service, traffic, trigger
    from bankweb.testsets import runs

    outside.plan()
    outside.died.set()
    while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=0.1)
    await kill_site()
    await drain_store()
    for claim in experiments.experiments()._claims.values():
        claim.release()  # the kernel does
    for module in (node_connections, processes, live):
        module.forget()
    faults.forget_links()
    runs._runs = None
    for held in (
        experiments.experiments, ambient.ambient, benchmarks, lab, latency.watch, traffic.gatherer,
        service.redistributions, trigger.trigger,
    ):  # fmt: skip
        held.cache_clear()
    outside.died = asyncio.Event()
