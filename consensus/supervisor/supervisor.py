"""The parent process of a local bank. It starts the nodes and the Django site, and restarts them on a crash.

:mod:`~consensus.supervisor.supervised_process` does the restarts. The site and scripts control the supervisor
through the Unix socket ``supervisor.sock`` (:mod:`~consensus.supervisor.control_socket`).
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

from consensus import renamed
from consensus.protocol.types import NodeId
from consensus.supervisor import control_socket
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.launcher import PROJECT, READY_TIMEOUT_S, LocalBank, StartError
from consensus.supervisor.process import Child, StartupProgress
from consensus.supervisor.progress import Report, never_raising
from consensus.supervisor.supervised_process import CONFIG_ERROR, SupervisedProcess

DISK_FAILURE: Final = 3
_POLL_S: Final = 0.1
_FOLDER_POLL_S: Final = 0.5
_NEW_NODE_RESTARTS_MAX: Final = 2
"""Starting the bank fails if a node that has no data yet still exits after this many restarts."""
_SITE_STOP_TIMEOUT_S: Final = 5.0
_REPORT_EVERY_S: Final = 5.0
SITE_START_CPU_MAX_S: Final = 300.0
"""Starting the site fails once it has used this much CPU time. It normally needs about three seconds."""
_HANG_MESSAGE: Final = (
    "it has used no CPU time and logged nothing for {:g} s. Find out what it waits for, such as a database "
    "or a disk that does not respond, and start again"
)


class Site:
    """Describes how to start the Django site's server process, and how to check that it is up.

    Args:
        answers: returns whether the server responds to requests.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        answers: Callable[[], Awaitable[bool]],
    ) -> None:
        self.command = list(command)
        self.environment = dict(environment)
        self.answers = answers

    def child(self, folder: DataFolder) -> Child:
        """The site's process, not started yet."""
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
    """The environment of the site of the bank in ``folder``, from which the site reads its secrets."""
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
    """

    @renamed.arguments(told="report")
    def __init__(self, bank: LocalBank, site: Site | None = None, *, report: Report | None = None) -> None:
        self.bank = bank
        self.processes: dict[NodeId, SupervisedProcess] = {}
        self.site_process: SupervisedProcess | None = None
        self._site = site
        self._report = never_raising(report)
        self._background_tasks: list[asyncio.Task[None]] = []
        self._control_server: asyncio.Server | None = None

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
            self._control_server = await control_socket.serve(self.bank.folder.socket_path, self.handle)
            self._spawn_site()  # first, because its imports take longest
            await self._start_nodes()
            if self._site is not None and self.site_process is not None:
                await self._site.wait_for(self.site_process.child, timeout_s, self._report)
            await self._wait_for_leaders(timeout_s)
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
        for node, child in self.bank.children.items():
            process = SupervisedProcess(child, lambda node=node: self.bank.spawn(node), self._report)  # type: ignore[misc]
            self.processes[node] = process
            self._start_watching(process)

    def _start_watching(self, process: SupervisedProcess) -> None:
        self._background_tasks.append(
            asyncio.create_task(process.watch(), name=f"watch {process.child.name}")
        )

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

        A cluster is local if a majority of its nodes run on this machine.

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
            if not leaderless_clusters and not nodes_without_folder:
                return
            if time.monotonic() > deadline:
                if leaderless_clusters:
                    log_folder = self.bank.data_dir / "logs"
                    self._report(
                        f"clusters {leaderless_clusters} have no leader; "
                        f"see the site and {log_folder} for the reason"
                    )
                self._background_tasks.append(
                    asyncio.create_task(self._record_folders_when_created(), name="note created nodes")
                )
                return
            progress_line = (
                f"{len(statuses)} of {len(self.processes)} nodes respond; "
                f"no leader yet in clusters {leaderless_clusters}"
            )
            if progress_line != last_progress_line:
                self._report(progress_line)
                last_progress_line = progress_line
            await asyncio.sleep(_POLL_S)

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

    async def stop(self) -> None:
        """Stop the site, then the nodes, and unlock the data folder."""
        for task in self._background_tasks:
            task.cancel()
        if self._background_tasks:
            await asyncio.wait(self._background_tasks)  # if a task has failed, asyncio logs its exception
        self._background_tasks.clear()
        if self._control_server is not None:
            self._control_server.close()
            self._control_server = None
            self.bank.folder.socket_path.unlink(missing_ok=True)
        if self.site_process is not None:
            await self.site_process.child.stop(_SITE_STOP_TIMEOUT_S)
        await self.bank.stop()

    # --- control ------------------------------------------------------------

    def handle(self, request: dict[str, Any]) -> dict[str, Any]:
        """Execute a request from the control socket; returns the status of the node, or of all processes.

        Raises:
            ValueError: the operation does not exist.
            LookupError: the node does not exist here.
        """
        op = request.get("op")
        if op == "status":
            return self.status()
        actions: dict[str, Callable[[SupervisedProcess], None]] = {
            "kill": SupervisedProcess.kill,
            "restart": SupervisedProcess.restart,
            "pause": lambda process: process.child.pause(),
            "resume": lambda process: process.child.resume(),
        }
        action = actions.get(op) if isinstance(op, str) else None
        if action is None:
            raise ValueError(f"op: must be one of {', '.join(actions)} or status, not {op!r}")
        node = request.get("node")
        if not isinstance(node, int) or node not in self.processes:
            raise LookupError(f"node: must be one of {sorted(self.processes)}, not {node!r}")
        action(self.processes[node])
        return self.processes[node].status()

    def status(self) -> dict[str, Any]:
        """The :meth:`SupervisedProcess.status` of every node, by id, and of the site."""
        return {
            "nodes": {str(node): process.status() for node, process in self.processes.items()},
            "site": None if self.site_process is None else self.site_process.status(),
        }


def _end_of_log(child: Child) -> str:
    return f"the end of {child.log_path}:\n{child.tail()}"
