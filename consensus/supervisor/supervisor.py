"""The parent process of a local bank. It starts the nodes and the Django site, and restarts them on a crash.

:class:`SupervisedProcess` does the restarts. The site and scripts control the supervisor
through the Unix socket ``supervisor.sock`` (:mod:`~consensus.supervisor.control_socket`).
"""

import asyncio
import contextlib
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from consensus import project
from consensus.client.admin_client import Status
from consensus.protocol.types import NodeId
from consensus.supervisor import control_socket, retired_nodes
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.growth import Growth
from consensus.supervisor.launcher import PROJECT, READY_TIMEOUT_S, LocalBank, StartError
from consensus.supervisor.process import Child, Report, StartupProgress, never_raising
from consensus.wording import numbered

DISK_FAILURE: Final = 3
_POLL_S: Final = 0.1
_FOLDER_POLL_S: Final = 0.5
_DELETION_POLL_S: Final = 0.2
"""How often the supervisor checks whether the data folder was deleted.

This is shorter than the first delay before a restart. So if a node exits because of the deletion, the
supervisor notices the deletion before it would restart that node.
"""
_NEW_NODE_RESTARTS_MAX: Final = 2
"""Starting the bank fails if a node that has no data yet still exits after this many restarts."""
_SITE_STOP_TIMEOUT_S: Final = 5.0
_SITE_ANSWER_TIMEOUT_S: Final = 10.0
"""How long the site gets to tell its user that the bank starts over."""
_REPORT_EVERY_S: Final = 5.0
SITE_START_CPU_MAX_S: Final = 300.0
"""Starting the site fails once it has used this much CPU time. It normally needs about three seconds."""
_HANG_MESSAGE: Final = (
    "it has used no CPU time and logged nothing for {:g} s. Find out what it waits for, such as a database "
    "or a disk that does not respond, and start again"
)


BACKOFF_FIRST_S: Final = 0.25
BACKOFF_MAX_S: Final = 10.0
BACKOFF_RESET_AFTER_S: Final = 30.0
"""If a process has run for longer than this when it crashes, the back-off starts at the minimum again."""
CONFIG_ERROR: Final = 2
"""Exit status of a process with a wrong configuration. Restarting it does not help."""


class SupervisedProcess:
    """Keeps a :class:`Child` in its desired state, up or down.

    After :meth:`kill` or a configuration error, the process stays down until :meth:`restart`.

    Args:
        child: the process; it need not be running yet.
        report: called with a line of text on each crash. If it raises, the error is only logged.
    """

    def __init__(self, child: Child, spawn: Callable[[], None], report: Report) -> None:
        self.child = child
        self.should_run = True
        self.restarts = 0
        self.reason = ""
        """Why the process is down although it should be up."""
        self._spawn = spawn
        self._report = never_raising(report)
        self._backoff_s = BACKOFF_FIRST_S
        self._command_received = asyncio.Event()
        self._restart_requested = False
        """True from a call of :meth:`restart` until the next start. An exit in that time is not a crash."""

    async def watch(self) -> None:
        while True:
            if self.should_run and not self.child.running:
                has_started = self._try_start()
                if not has_started:
                    await self._wait_for_command(self._advance_backoff())
                    continue
            if self.child.running:
                await self.child.wait()
            self._command_received.clear()
            if not self.should_run:
                await self._command_received.wait()
            elif not self._restart_requested:
                await self._handle_crash()

    def _try_start(self) -> bool:
        self._command_received.clear()
        self._restart_requested = False
        self.reason = ""
        try:
            self._spawn()
        except OSError as error:
            self.reason = f"cannot be started: {error}"
            self._report(f"{self.child.name} {self.reason}")
            return False
        return True

    async def _handle_crash(self) -> None:
        how_it_exited = self.child.describe_exit()
        error_line = self.child.exit_reason_from_log()
        exited_with_error = (self.child.exit_status or 0) > 0  # a signal gives a negative status
        cause = f"{how_it_exited}: {error_line}" if error_line and exited_with_error else how_it_exited
        if self.child.exit_status == CONFIG_ERROR:
            self.reason = cause
            self._report(f"{self.child.name} {self.reason}; it stays down until restart")
            await self._command_received.wait()
            return
        if time.monotonic() - self.child.started_at > BACKOFF_RESET_AFTER_S:
            self._backoff_s = BACKOFF_FIRST_S
        delay_s = self._advance_backoff()
        restart_note = f"starting it again in {delay_s:g} s"
        self.reason = f"{cause}; {restart_note}"
        self._report(
            f"{self.child.name} {how_it_exited}; {restart_note}"
            + (f"; its last line: {error_line}" if error_line else "")
        )
        await self._wait_for_command(delay_s)
        if self.should_run and not self._restart_requested:
            self.restarts += 1

    def _advance_backoff(self) -> float:
        delay_s = self._backoff_s
        self._backoff_s = min(2 * delay_s, BACKOFF_MAX_S)
        return delay_s

    async def _wait_for_command(self, timeout_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._command_received.wait(), timeout_s)

    def kill(self) -> None:
        self.should_run = False
        self.child.kill()
        self._command_received.set()

    def restart(self) -> None:
        """Kill the process if it is running, and have :meth:`watch` start it again."""
        self.should_run = True
        self._restart_requested = True
        self._backoff_s = BACKOFF_FIRST_S
        self.child.kill()
        self._command_received.set()

    def status(self) -> dict[str, Any]:
        child = self.child
        if not child.running:
            state = "down"
        elif child.paused:
            state = "paused"
        else:
            state = "running"
        return {
            "state": state,
            "pid": child.pid,
            "wanted": "up" if self.should_run else "down",
            "restarts": self.restarts,
            "exit": child.exit_status,
            "uptime_s": round(time.monotonic() - child.started_at, 3) if child.running else 0.0,
            "reason": self.reason,
        }


class Site(NamedTuple):
    """Describes how to start the Django site's server process, and how to check that it is up."""

    command: Sequence[str]
    environment: Mapping[str, str]
    answers: Callable[[], Awaitable[bool]]

    def child(self, folder: DataFolder) -> Child:
        return Child(
            "site", self.command, env=self.environment, cwd=PROJECT, log_path=folder.log_path("site")
        )

    async def wait_for(self, child: Child, timeout_s: float, report: Report) -> None:
        """Wait until the site answers.

        Raises:
            StartError: it exits, or makes no progress for ``timeout_s``.
        """
        progress = StartupProgress(child)
        next_report_at = time.monotonic() + _REPORT_EVERY_S
        while not await self.answers():
            if not child.running:
                raise StartError(f"the site {child.describe_exit()}; {_end_of_log(child)}")
            if progress.idle_s() > timeout_s:
                raise StartError(f"the site hangs: {_HANG_MESSAGE.format(timeout_s)}; {_end_of_log(child)}")
            if progress.cpu_time_s > SITE_START_CPU_MAX_S:
                raise StartError(
                    f"the site does not finish its start ({progress.describe()}); {_end_of_log(child)}"
                )
            if time.monotonic() > next_report_at:
                last_line = child.tail(1)
                log_note = f"; its last line: {last_line}" if last_line else ""
                report(f"waiting for the site to start: {progress.describe()}{log_note}")
                next_report_at += _REPORT_EVERY_S
            await asyncio.sleep(_POLL_S)


def site_command(host: str, port: int) -> list[str]:
    return [sys.executable, str(PROJECT / "manage.py"), "runsite", "--host", host, "--port", str(port)]


def site_environment(folder: DataFolder, inherited: Mapping[str, str]) -> dict[str, str]:
    return {
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
        **inherited,
        "PAXOS_BANK_DATA": str(folder.path),
        "PAXOS_BANK_TOPOLOGY": str(folder.topology_path),
    }


class Supervisor:
    """Runs a bank and its site until :meth:`stop`.

    Args:
        bank: the bank, not started yet.
        report: called with a line of text for each step of the startup and for each crash. If it raises,
            the error is only logged.
        topology_file: the user's file from which the bank's topology was read. Such a bank gains a cluster
            only through that file.
    """

    def __init__(
        self,
        bank: LocalBank,
        site: Site | None = None,
        *,
        report: Report | None = None,
        topology_file: Path | None = None,
    ) -> None:
        self.bank = bank
        self.processes: dict[NodeId, SupervisedProcess] = {}
        self.site_process: SupervisedProcess | None = None
        self._site = site
        self._report = never_raising(report)
        self._growth = Growth(bank, self, self._report, topology_file)
        self._background_tasks: list[asyncio.Task[None]] = []
        self._control_server: asyncio.Server | None = None
        self._starts_over = asyncio.Event()
        self._site_has_answered = asyncio.Event()

    async def start(self, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Start the bank and the site; returns when both respond.

        If a cluster has no leader after ``timeout_s``, the start still succeeds, with a warning, so that the
        user can look up the reason on the site.

        The site may take longer than ``timeout_s`` to start, but it must not go that long without progress.

        Raises:
            FolderError: the data folder cannot be used.
            PortBusyError: a node's port is in use.
            StartError: a node reports a wrong configuration or a disk failure, or the site does not start.
        """
        self.bank.prepare()
        try:
            self._growth.review()
            self._control_server = await control_socket.serve(self.bank.folder.socket_path, self.handle)
            self._spawn_site()  # first, because its imports take longest
            await self._start_nodes()
            self._growth.resume()
            if self._site is not None and self.site_process is not None:
                await self._site.wait_for(self.site_process.child, timeout_s, self._report)
            await self._wait_for_leaders(timeout_s)
            watching = retired_nodes.watch(self.bank, self._drop_node, self._report)
            self._background_tasks.append(asyncio.create_task(watching, name="stop retired nodes"))
        except OSError as error:
            await self.stop()
            if isinstance(error, FolderError):
                raise
            raise StartError(f"the bank cannot be started: {error}") from error
        except BaseException:
            await self.stop()
            raise

    async def _start_nodes(self) -> None:
        await self.bank.spawn_all()
        for node in self.bank.children:
            self._supervise(node)

    def _supervise(self, node: NodeId) -> None:
        process = SupervisedProcess(self.bank.child(node), lambda: self.bank.spawn(node), self._report)
        self.processes[node] = process
        self._start_watching(process)

    def run_node(self, node: NodeId) -> None:
        """Start the process of ``node``, whether the node is new or is down. A running node is left alone."""
        if node not in self.processes:
            self._supervise(node)
        elif not self.processes[node].child.running:
            self.processes[node].restart()

    async def _drop_node(self, node: NodeId) -> None:
        if (process := self.processes.pop(node, None)) is not None:
            process.should_run = False
            await process.child.stop(_SITE_STOP_TIMEOUT_S)
            del self.bank.children[node]

    def _start_watching(self, process: SupervisedProcess) -> None:
        self._background_tasks.append(
            asyncio.create_task(process.watch(), name=f"watch {process.child.name}")
        )
        self._background_tasks.append(asyncio.create_task(process.child.keep_log_short()))

    def _spawn_site(self) -> None:
        if self._site is None:
            return
        child = self._site.child(self.bank.folder)
        self.site_process = SupervisedProcess(child, child.spawn, self._report)
        self._report("starting the site")
        child.spawn()
        self._start_watching(self.site_process)

    async def _wait_for_leaders(self, timeout_s: float) -> None:
        """Wait until each local cluster has a leader and each node has created its folder.

        A timeout is not an error. After a timeout, a background task keeps waiting for the missing folders.
        """
        deadline = time.monotonic() + timeout_s
        last_progress_line = ""
        while True:
            self._check_failed_nodes()
            statuses = await self.bank.statuses()
            ready_clusters = self.bank.clusters_with_leader(statuses)
            leaderless_clusters = sorted(self.bank.local_clusters() - ready_clusters)
            nodes_without_folder = self.bank.record_created_nodes()
            if self._starts_over.is_set() or not (leaderless_clusters or nodes_without_folder):
                return
            waits_for_init = self._waits_for_init(statuses)
            if waits_for_init or time.monotonic() > deadline:
                if waits_for_init:
                    path = project.shell_path(self.bank.folder.topology_path)
                    self._report(
                        "the topology has `init: true`, so the nodes of this new bank wait until you run "
                        f"`{project.command('init')} --topology {path}`"
                    )
                elif leaderless_clusters:
                    log_folder = self.bank.data_dir / "logs"
                    self._report(
                        f"no leader in {numbered('cluster', leaderless_clusters)}; "
                        f"see the site and {log_folder} for the reason"
                    )
                self._background_tasks.append(
                    asyncio.create_task(self._record_folders_when_created(), name="note created nodes")
                )
                return
            progress_line = f"{len(statuses)} of {len(self.processes)} nodes respond"
            if leaderless_clusters:
                progress_line += f"; no leader yet in {numbered('cluster', leaderless_clusters)}"
            if progress_line != last_progress_line:
                self._report(progress_line)
                last_progress_line = progress_line
            await asyncio.sleep(_POLL_S)

    def _waits_for_init(self, statuses: Mapping[NodeId, Status]) -> bool:
        unformed = {node for node, status in statuses.items() if status.get("formed") is False}
        return unformed == self.bank.topology.nodes.keys()

    async def _record_folders_when_created(self) -> None:
        """Record each node's folder as soon as it exists.

        If a recorded folder is lost later, its node is not allowed to bootstrap.
        """
        last_error = ""
        while True:
            try:
                nodes_without_folder = self.bank.record_created_nodes()
                if not nodes_without_folder:
                    return
            except FolderError as error:  # may be transient, such as a full disk
                if str(error) != last_error:
                    last_error = str(error)
                    self._report(last_error)
            await asyncio.sleep(_FOLDER_POLL_S)

    def _check_failed_nodes(self) -> None:
        """Make the start fail if a node cannot run at all, instead of restarting it forever."""
        for node, process in self.processes.items():
            is_new = node not in self.bank.folder.created_nodes()
            exit_status = process.child.exit_status
            keeps_crashing = exit_status is not None and process.restarts >= _NEW_NODE_RESTARTS_MAX
            fails_first_start = is_new and (exit_status == DISK_FAILURE or keeps_crashing)
            if exit_status == CONFIG_ERROR or fails_first_start:
                raise StartError(f"node {node} {process.child.describe_exit()}; {_end_of_log(process.child)}")

    async def kill_once_deleted(self) -> str:
        """Wait until the data folder is deleted, and return a sentence that says so.

        The processes are killed, since at an orderly stop they would write into a new folder of that name.
        """
        assert self.bank.folder.held is not None
        reason = await self.bank.folder.held.until_deleted(_DELETION_POLL_S)
        for process in filter(None, (*self.processes.values(), self.site_process)):
            process.kill()
        return reason

    async def until_start_over(self) -> None:
        """Wait until a user has asked to replace the bank by a new one (to *start over*).

        The caller then stops the bank, and starts it again from the same folder, which creates the new one.
        """
        await self._starts_over.wait()
        if self.site_process is not None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._site_has_answered.wait(), _SITE_ANSWER_TIMEOUT_S)

    async def _start_over(self, bank: str) -> dict[str, Any]:
        def kill_nodes() -> None:
            """Kill the nodes before the request is answered, so that the old bank confirms nothing later."""
            self._starts_over.set()
            for process in self.processes.values():
                try:
                    process.kill()
                except TimeoutError as error:  # it runs no more code, and this request can no longer fail
                    self._report(str(error))

        return msgspec.structs.asdict(await self._growth.decide_start_over(bank, kill_nodes))

    async def stop(self) -> None:
        await self._growth.interrupt()
        for task in self._background_tasks:
            task.cancel()
        if self._background_tasks:
            await asyncio.wait(self._background_tasks)  # if a task has failed, asyncio logs its exception
        self._background_tasks.clear()
        if self._control_server is not None:
            self._control_server.close()
            self._control_server = None
            if (held := self.bank.folder.held) is not None:
                held.remove(self.bank.folder.socket_path.name)
        if self.site_process is not None:
            await self.site_process.child.stop(_SITE_STOP_TIMEOUT_S)
        await self.bank.stop()

    # --- control ------------------------------------------------------------

    def handle(self, request: dict[str, Any]) -> Any:
        """Execute a request from the control socket; returns the status of the node, or of all processes.

        For ``grow``, ``resize`` and ``start-over``, it returns an awaitable of the new cluster or bank.

        Raises:
            ValueError: the operation does not exist.
            LookupError: the node does not exist here.
        """
        op = request.get("op")
        if op == "status":
            return self.status()
        if self._starts_over.is_set():
            if op != "answered":
                raise ValueError("the bank is starting over; try again when it runs")
            return self._site_has_answered.set()
        if op == "start-over":
            return self._start_over(str(request.get("key", "")))
        if op == "grow":
            return self._growth.begin(str(request.get("key", "")), int(request.get("size", 0)))
        if op == "resize":
            return self._growth.begin_resizing(int(request["cluster"]), int(request["size"]))
        if op == "end-resize":
            return self._growth.end_resizing(int(request["cluster"]))
        actions: dict[str, Callable[[SupervisedProcess], None]] = {
            "kill": SupervisedProcess.kill,
            "restart": SupervisedProcess.restart,
            "pause": lambda process: process.child.pause(),
            "resume": lambda process: process.child.resume(),
        }
        action = actions.get(op) if isinstance(op, str) else None
        if action is None:
            raise ValueError(
                f"op: must be one of {', '.join(actions)}, grow, start-over or status, not {op!r}"
            )
        node = request.get("node")
        if not isinstance(node, int) or node not in self.processes:
            raise LookupError(f"node: must be one of {sorted(self.processes)}, not {node!r}")
        action(self.processes[node])
        return self.processes[node].status()

    def status(self) -> dict[str, Any]:
        return {
            "nodes": {str(node): process.status() for node, process in self.processes.items()},
            "site": None if self.site_process is None else self.site_process.status(),
            "growth": msgspec.to_builtins(self._growth.status()),
        }


def _end_of_log(child: Child) -> str:
    return f"the end of {child.log_path}:\n{child.tail()}"
