"""Injects faults wherever the site changes something outside its own process.

Each such place is called a *point*: a database write, a transaction at the bank, a command to a node, or an
operation of the supervisor. A fault strikes just before or just after a point. Either the site's process is
killed (``killed``), or its connection to the other party breaks (``cut``).

For faults of the database itself, see :mod:`tests.site.database_faults`.
"""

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
from tests.site.fakes import SEAL_COMMANDS, FakeBank, FakeSeals
from tests.site.restart import drain_store, kill_site

KILLED, CUT = "killed", "cut"


class FaultInjector:
    """Records the points that the site reaches, and injects a fault at one of them.

    Attributes:
        reached_points: the names of the points reached since the last :meth:`plan`. A repeated name gets a
            suffix, as in ``submit#2``.
        site_killed: set once the site's process counts as killed. From then on, its actions have no effect.
        has_pending_request: whether a request to the site is waiting for its response.
    """

    def __init__(self) -> None:
        self.has_pending_request = False
        self.site_killed = asyncio.Event()
        self.plan()

    def plan(self, fault: str = "", point: str = "", *, after: bool = False) -> None:
        """Inject ``fault`` when ``point`` is next reached. Without arguments, cancel the planned fault."""
        self.reached_points: list[str] = []
        self._planned_fault = (fault, point, after)

    def reach_point(self, name: str) -> tuple[str, str]:
        """Record a point. Return the faults before and after it, each "", :data:`KILLED` or :data:`CUT`."""
        if self.site_killed.is_set():
            raise asyncio.CancelledError
        earlier_visits = sum(point_name.split("#")[0] == name for point_name in self.reached_points)
        self.reached_points.append(f"{name}#{earlier_visits + 1}" if earlier_visits else name)
        fault, point, after = self._planned_fault
        if self.reached_points[-1] != point:
            return "", ""
        return ("", fault) if after else (fault, "")

    async def kill_and_hang(self) -> None:
        """Mark the site as killed, and block the calling task until :func:`end_process` cancels it."""
        self.site_killed.set()
        await asyncio.get_running_loop().create_future()


class Bank(FakeBank):
    """A fake bank in which every submit and every resolve is a point for faults."""

    injector: FaultInjector

    def submit_nowait(self, legs: Any, on_done: Any, *args: Any, **kwargs: Any) -> TxId:
        fault_before, fault_after = self.injector.reach_point("submit")
        if fault_before == KILLED:
            self.injector.site_killed.set()
            return TxId(b"", 0)
        if fault_after == KILLED:
            site_killed = self.injector.site_killed
            return super().submit_nowait(legs, lambda _: site_killed.set(), *args, **kwargs)
        if fault_before:
            self.verdicts = ["lost"]
        elif fault_after:
            self.verdicts = ["unknown"]
        else:
            self.verdicts = []
        return super().submit_nowait(legs, on_done, *args, **kwargs)

    async def resolve(self, tx_id: TxId, **kwargs: Any) -> TxResult:
        fault_before, fault_after = self.injector.reach_point("resolve")
        if fault_before == KILLED:
            await self.injector.kill_and_hang()
        if not fault_before:
            result = await super().resolve(tx_id, **kwargs)
        if fault_after == KILLED:
            await self.injector.kill_and_hang()
        if fault_before or fault_after:
            return TxResult(tx_id, "unknown", "no_answer", (1,), (), None, 0, 1.0)
        return result


class Machines:
    """Six fake nodes and their supervisor. Their state survives a restart of the site."""

    MUTATING_COMMANDS = ("fail", "recover", "begin", "link", "heal", "counters")

    def __init__(self, injector: FaultInjector) -> None:
        self.injector = injector
        self.begin()

    def begin(self) -> None:
        """Put all nodes into their initial state."""
        self.incarnation = 1
        self.seals = {node: FakeSeals(node) for node in range(1, 7)}
        self.states: dict[int, Any] = dict.fromkeys(range(1, 7), "up")
        self.processes = dict.fromkeys(range(1, 7), ("running", "up"))  # (actual state, wanted state)
        self.links: set[tuple[int, int]] = set()  # faulty links, as (from node, to node)
        self.counter_by_node: dict[int, int] = dict.fromkeys(range(1, 7), 5)

    def snapshot(self) -> dict[str, Any]:
        """Return the state of each node, and whether the bank was reset at least once."""
        state_snapshot: dict[str, Any] = {"was_reset": self.incarnation > 1}
        for node, state in self.states.items():
            links = {link for link in self.links if link[0] == node}
            state_snapshot[f"node {node}"] = (state, self.processes[node], links, self.counter_by_node[node])
        return state_snapshot

    def connect(self) -> None:
        """Connect every disconnected node to the site, as real nodes do after the site restarts."""
        from bankweb.orchestration.node_connections import Connection, connections

        for node, state in self.states.items():
            if connections().nodes[node].connection is not None:
                continue
            connection = Connection(node, 1, partial(self._serve, node), self._ignore_close)
            connections().attach(connection)
            status = {"node": node, "state": state, "incarnation": self.incarnation}
            connections().handle_message(connection, Telemetry(1, status, [], 0))

    async def _ignore_close(self, code: int) -> None: ...

    async def _serve(self, node: int, frame: bytes) -> None:
        from bankweb.orchestration.node_connections import connections

        _, [command] = codec.decode_frame(frame)
        # The command "counters" only reads, unless it has the argument "reset".
        is_mutating = command.name in self.MUTATING_COMMANDS and (
            command.name != "counters" or "reset" in command.args
        )
        fault_before, fault_after = (
            self.injector.reach_point(f"{command.name} {node}") if is_mutating else ("", "")
        )
        if fault_before == KILLED:
            await self.injector.kill_and_hang()
        if is_mutating and not fault_before:
            self._apply_command(node, command.name, command.args)
        if fault_after == KILLED:
            await self.injector.kill_and_hang()
        connection = connections().nodes[node].connection
        assert connection is not None
        if fault_before or fault_after:
            connections().detach(connection)
        elif command.name in SEAL_COMMANDS and not is_mutating:
            body = getattr(self.seals[node], command.name)(**command.args)
            connections().handle_message(connection, CommandReply(command.id, True, body))
        else:
            is_supported = is_mutating or command.name == "watch"
            connections().handle_message(connection, CommandReply(command.id, is_supported, {}))

    def _apply_command(self, node: int, name: str, args: dict[str, Any]) -> None:
        match name:
            case "fail" | "recover":
                self.states[node] = "failed" if name == "fail" else "up"
            case "begin":
                self.seals[node].begin(**args)
                self.incarnation = self.seals[node].incarnation
            case "link":
                self.links.add((node, args["to"]))
            case "heal":
                self.links = {link for link in self.links if link[0] != node}
            case "counters":
                self.counter_by_node[node] = 0

    async def answer_as_supervisor(self, path: Path, op: str, node: int = 0, **_: Any) -> Any:
        """Replaces :func:`consensus.supervisor.control_socket.ask`."""
        if op == "status":
            return {"nodes": {str(node_id): self._status(node_id) for node_id in self.processes}}
        fault_before, fault_after = self.injector.reach_point(f"{op} {node}")
        if fault_before == KILLED:
            await self.injector.kill_and_hang()
        if not fault_before:
            state_by_operation = {"kill": ("down", "down"), "pause": ("paused", "up")}
            self.processes[node] = state_by_operation.get(op, ("running", "up"))
        if fault_after == KILLED:
            await self.injector.kill_and_hang()
        if fault_before or fault_after:
            raise control_socket.NoResponseError("the supervisor gives no answer")
        return self._status(node)

    def _status(self, node: int) -> dict[str, Any]:
        state, wanted = self.processes[node]
        return {"state": state, "wanted": wanted}


def watch_writes(patch: pytest.MonkeyPatch, injector: FaultInjector) -> None:
    """Make each write to the site's database a point for faults."""
    real_put = store.Writer.put

    def put_with_faults(self: Any, handler: Callable[..., Any], item: Any) -> asyncio.Future[Any]:
        never_done: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        if injector.site_killed.is_set():
            never_done.cancel()
            return never_done
        fault_before, fault_after = injector.reach_point(
            f"write {handler.__module__.rpartition('.')[2]}.{handler.__name__}"
        )
        if fault_before == KILLED:
            injector.site_killed.set()
            return never_done
        write_future = real_put(self, handler, item)
        if fault_after != KILLED:
            return write_future
        site_killed = injector.site_killed  # a restart may replace the event before the callback runs
        write_future.add_done_callback(lambda _: site_killed.set())
        return never_done

    patch.setattr(store.Writer, "put", put_with_faults)


async def kill_and_restart_site(injector: FaultInjector, machines: Machines) -> None:
    """Simulate ``kill -9`` of the site, and start it again with the same database and bank."""
    from bankweb.benchmarks.models import records as benchmark_records
    from bankweb.lab.models import records as lab_records
    from bankweb.ledger.files import bulks
    from bankweb.ledger.paying import resolver
    from bankweb.redistribution.moving import service

    await end_process(injector)
    await begin_process(
        machines, service.redistributions().resume_unfinished, resolver.resolve_inherited,
        bulks.settle_inherited,
        benchmark_records.fail_unfinished, lab_records.fail_unfinished,
    )  # fmt: skip


async def begin_process(machines: Machines, *recoveries: Callable[[], Awaitable[Any]]) -> None:
    """Simulate the start of the site's process.

    ``recoveries`` handle the unfinished work that earlier processes left in the database. An empty database
    needs no recovery.
    """
    from bankweb.ledger.background.ambient import ambient
    from bankweb.redistribution.moving.trigger import trigger
    from bankweb.runs import records

    records.PROCESS_STARTED = datetime.datetime.now(datetime.UTC)  # type: ignore[misc]
    machines.connect()
    for start_service in (*recoveries, trigger().start_if_enabled, ambient().begin):
        await start_service()


async def end_process(injector: FaultInjector) -> None:
    """Simulate ``kill -9``: cancel all of the site's tasks, and discard its in-memory state."""
    from bankweb.benchmarks.service import benchmarks
    from bankweb.lab.service import lab
    from bankweb.ledger.background import ambient
    from bankweb.observatory import live
    from bankweb.orchestration import experiments, faults, node_connections, processes
    from bankweb.redistribution import drains, latency, traffic
    from bankweb.redistribution.moving import service, trigger
    from bankweb.testsets import runs

    injector.plan()
    injector.site_killed.set()
    while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=0.1)
    await kill_site()
    await drain_store()
    for claim in experiments.experiments()._claims.values():
        claim.release()  # the kernel would release it when a real process exits
    for module in (node_connections, processes, live):
        module.forget()
    faults.forget_links()
    runs.runs.cache_clear()
    for cached_factory in (
        experiments.experiments, ambient.ambient, benchmarks, lab, latency.watch, traffic.gatherer,
        service.redistributions, trigger.trigger, drains.drains,
    ):  # fmt: skip
        cached_factory.cache_clear()
    injector.site_killed = asyncio.Event()
