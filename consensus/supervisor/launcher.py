"""A bank of local node processes, for runbank, benchmarks and tests."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Self

from consensus import project
from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import ClusterId, NodeId, majority
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.forking import ForkServer
from consensus.supervisor.process import Child, start_program
from consensus.supervisor.process_lifetime import ADOPTS, keep_exit_statuses
from consensus.supervisor.progress import unfailing

SECRET_VARIABLE: Final = "PAXOS_BANK_SECRET"
PROJECT: Final = project.folder()

READY_TIMEOUT_S: Final = 30.0
STOP_TIMEOUT_S: Final = 5.0
_PROBE_EVERY_S: Final = 0.1
_PROBE_TIMEOUT_S: Final = 2.0

Status = dict[str, Any]
Probe = Callable[[Node, str], Awaitable[Status]]
"""Requests a node's status; raises OSError or TimeoutError while the node does not respond."""
Command = Callable[[Node, Path, Path, bool], Sequence[str]]
"""Builds a node's command line from the node, the topology file, the data folder and the bootstrap flag."""


class StartError(RuntimeError):
    """The bank did not start; the text names the node and includes the tail of its log."""


async def probe_status(node: Node, secret: str) -> Status:
    """Request a node's status over an operator connection."""
    async with Operator(node.host, node.port, secret, name="launcher", tls=node.tls) as operator:
        try:
            status: Status = await operator.call("status", timeout_s=_PROBE_TIMEOUT_S)
        except OperatorError as error:
            raise ConnectionRefusedError(str(error)) from error
        return status


class LocalBank:
    """The processes of all nodes in ``topology`` whose address belongs to this machine.

    ``kill``, ``restart``, ``pause`` and ``resume`` take effect immediately. Call ``wait_ready`` afterwards to
    wait until each cluster has a leader again. A node that crashes stays down;
    :class:`~consensus.supervisor.supervisor.Supervisor` restarts such nodes. All processes die with the
    thread that started them.

    Args:
        topology: the bank; its ports must be free.
        data_dir: the data folder. It is created if it does not exist, and locked while the bank runs.
        control_url: the WebSocket URL of the site, if there is one.
        progress: called with each line of startup progress.
        environment: the environment of the processes; None to inherit it.
        command: overrides the command line of a node's process, for tests.
        probe: requests a node's status.
    """

    def __init__(
        self,
        topology: Topology,
        data_dir: str | Path,
        *,
        control_url: str | None = None,
        progress: Callable[[str], None] | None = None,
        environment: Mapping[str, str] | None = None,
        command: Command | None = None,
        probe: Probe = probe_status,
    ) -> None:
        self.topology = topology
        self.folder = DataFolder(data_dir)
        self.data_dir = self.folder.path
        self.secret = ""
        self.children: dict[NodeId, Child] = {}
        self._control_url = control_url
        self._progress = unfailing(progress)
        self._environment = dict(os.environ if environment is None else environment)
        self._use_fork_server = command is None and ADOPTS  # this process must adopt the forked nodes
        self._command = command or self._worker_command
        self._fork_server: ForkServer | None = None
        self._probe = probe

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def start(self, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Prepare the folder, start every local node, and wait until each cluster has a leader.

        Raises:
            FolderError: the data folder cannot be used.
            PortBusyError: a node's port is in use.
            StartError: a process could not be started or has exited, or a cluster had no leader in time. All
                processes are stopped.
        """
        self.prepare()
        try:
            await self.spawn_all()
            await self.wait_ready(timeout_s=timeout_s)
        except OSError as error:
            await self.stop()
            raise StartError(f"the nodes cannot be started: {error}") from error
        except BaseException:
            await self.stop()
            raise

    def prepare(self) -> None:
        """Lock and initialize the data folder, and check the ports, without starting a process."""
        keep_exit_statuses()
        self.folder.open()
        try:
            self.folder.store_topology(self.topology)
            self.note_created()
            self.secret = self._environment.get(SECRET_VARIABLE) or self.folder.secret()
            for node in self.local_nodes():
                ports.require_free(node.bind, node.port)
            if self._use_fork_server:
                log_path = self.folder.log_path("forkserver")
                self._fork_server = ForkServer(self._worker_environment(), PROJECT, log_path)
        except BaseException:
            self.folder.close()
            raise

    def note_created(self) -> set[NodeId]:
        """Record the nodes that have created their folder; returns the local nodes that have not.

        A node renames its data subfolder to ``incarnation-*`` only after writing it completely and durably. A
        folder with that name therefore proves that the node has data.
        """
        local = {node.id for node in self.local_nodes()}
        for node_id in local:
            if any((self.data_dir / f"node-{node_id}").glob("incarnation-*")):
                self.folder.add_created(node_id)
        return local - self.folder.created()

    def local_nodes(self) -> list[Node]:
        """The nodes of the topology whose host is this machine."""
        hosts = {node.host for node in self.topology.nodes.values()}
        local_hosts = {host for host in hosts if ports.is_local(host)}
        return [node for node in self.topology.nodes.values() if node.host in local_hosts]

    async def spawn_all(self) -> None:
        """Start a process per local node. A node that has no folder yet may bootstrap.

        Raises:
            OSError: as for :meth:`spawn`.
        """
        nodes = self.local_nodes()
        self._progress(f"starting {len(nodes)} nodes")
        if self._fork_server is None:
            for node in nodes:
                self.spawn(node.id)
            return
        await self._fork_server.ready()
        loop = asyncio.get_running_loop()
        for node in nodes:
            # The nodes that were already started compete for the CPU, so this can be slow. Run it in a
            # thread, because a site may be running on this event loop.
            spawning = loop.run_in_executor(None, self.spawn, node.id)
            try:
                await asyncio.shield(spawning)
            finally:
                await asyncio.wait([spawning])  # even when cancelled, so that stop() finds the process

    def spawn(self, node_id: NodeId) -> None:
        """Start the process of one node.

        Raises:
            OSError: the system cannot create another process.
        """
        node = self.topology.nodes[node_id]
        bootstrap = node_id not in self.folder.created()
        child = self.children.get(node_id)
        if child is None:
            name = f"node-{node_id}"
            child = Child(name, (), env={}, cwd=PROJECT, log_path=self.folder.log_path(name))
            self.children[node_id] = child
        child.command = list(self._command(node, self.folder.topology_path, self.data_dir, bootstrap))
        child.env = self._worker_environment()
        child.start = start_program if self._fork_server is None else self._fork_server.fork
        child.spawn()

    def _worker_environment(self) -> dict[str, str]:
        return {**self._environment, SECRET_VARIABLE: self.secret}

    def _worker_command(self, node: Node, config: Path, data: Path, bootstrap: bool) -> list[str]:
        command = [sys.executable, "-m", "consensus.node"]
        command += ["--node", str(node.id), "--config", str(config), "--data", str(data)]
        if self._control_url:
            command += ["--control", self._control_url]
        if bootstrap:
            command.append("--bootstrap")
        return command

    # --- waiting ------------------------------------------------------------

    async def wait_ready(
        self, timeout_s: float = READY_TIMEOUT_S, *, clusters: Iterable[ClusterId] | None = None
    ) -> None:
        """Wait until every running node responds and each cluster (or each of ``clusters``) has a leader.

        Raises:
            StartError: a node has exited, or the timeout has expired.
        """
        wanted_clusters = set(self.topology.cluster_by_id if clusters is None else clusters)
        running_nodes = {node for node, child in self.children.items() if child.running and not child.paused}
        deadline = time.monotonic() + timeout_s
        last_text = ""
        while True:
            for node in running_nodes:
                self._require_alive(node)
            statuses = await self.statuses(running_nodes)
            with_leader = self.led_clusters(statuses)
            silent_nodes = {node for node in running_nodes if node not in statuses}
            if not silent_nodes and wanted_clusters <= with_leader:
                self.note_created()
                return
            text = (
                f"{len(statuses)} of {len(running_nodes)} nodes answer, "
                f"{len(with_leader)} of {len(wanted_clusters)} clusters have a leader"
            )
            if text != last_text:
                self._progress(text)
                last_text = text
            if time.monotonic() > deadline:
                raise StartError(
                    self._not_ready_message(timeout_s, silent_nodes, wanted_clusters - with_leader)
                )
            await asyncio.sleep(_PROBE_EVERY_S)

    async def statuses(self, nodes: Iterable[NodeId] | None = None) -> dict[NodeId, Status]:
        """The status of each node that responds."""
        node_ids = list(self.children if nodes is None else nodes)
        answers = await asyncio.gather(*(self._status_of(node) for node in node_ids))
        return {node: answer for node, answer in zip(node_ids, answers, strict=True) if answer is not None}

    def led_clusters(self, statuses: Mapping[NodeId, Status]) -> set[ClusterId]:
        """The clusters with an established leader among these nodes."""
        return {
            self.topology.cluster_by_node[node].id
            for node, status in statuses.items()
            if status.get("role") == "leader" and status.get("established", True)
        }

    def local_clusters(self) -> set[ClusterId]:
        """The clusters with a majority of their nodes on this machine."""
        return {
            cluster.id
            for cluster in self.topology.clusters
            if sum(node in self.children for node in cluster.members) >= majority(len(cluster.members))
        }

    async def _status_of(self, node_id: NodeId) -> Status | None:
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                return await self._probe(self.topology.nodes[node_id], self.secret)
        return None

    def _require_alive(self, node_id: NodeId) -> None:
        child = self.children[node_id]
        if not child.running:
            how_it_exited = f"node {node_id} {child.describe_end()}"
            raise StartError(f"{how_it_exited}; the end of {child.log_path}:\n{child.tail()}")

    def _not_ready_message(self, timeout_s: float, silent: set[NodeId], leaderless: set[int]) -> str:
        parts = [f"not ready after {timeout_s:g} s"]
        if silent:
            parts.append(f"nodes {sorted(silent)} do not answer")
        if leaderless:
            parts.append(f"clusters {sorted(leaderless)} have no leader")
        return f"{'; '.join(parts)}; see {self.data_dir / 'logs'}"

    # --- control ------------------------------------------------------------

    def kill(self, node_id: NodeId) -> None:
        """Kill the node with SIGKILL; returns when its process has exited."""
        self._child(node_id).kill()

    def restart(self, node_id: NodeId) -> None:
        """Kill the node's process if it runs, and start it again, without waiting until it responds."""
        self._child(node_id).kill()
        self.spawn(node_id)

    def pause(self, node_id: NodeId) -> None:
        """Suspend the node with SIGSTOP; its connections stay open."""
        self._child(node_id).pause()

    def resume(self, node_id: NodeId) -> None:
        """Continue a suspended node with SIGCONT."""
        self._child(node_id).resume()

    async def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Stop every process, first with SIGTERM and then with SIGKILL, and unlock the folder."""
        await asyncio.gather(*(child.stop(timeout_s) for child in self.children.values()))
        if self._fork_server is not None:
            self._fork_server.close()
            self._fork_server = None
        self.folder.close()

    def _child(self, node_id: NodeId) -> Child:
        child = self.children.get(node_id)
        if child is None:
            raise KeyError(f"node {node_id} was not started here; there are {sorted(self.children)}")
        return child
