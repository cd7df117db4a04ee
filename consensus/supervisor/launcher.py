"""Runs a bank's nodes as processes on this machine, for the ``runbank`` command, benchmarks and tests."""

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, Self

from consensus import project
from consensus.client.admin_client import Status
from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.net.secret import SECRET_VARIABLE
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import ClusterId, NodeId, majority
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.forking import ForkServer
from consensus.supervisor.process import Child, never_raising, start_program
from consensus.supervisor.process_lifetime import CAN_ADOPT_ORPHANS, keep_exit_statuses
from consensus.wording import numbered

PROJECT: Final = project.folder()

READY_TIMEOUT_S: Final = 30.0
STOP_TIMEOUT_S: Final = 5.0
_PROBE_EVERY_S: Final = 0.1
_PROBE_TIMEOUT_S: Final = 2.0

type Probe = Callable[[Node, str], Awaitable[Status]]
"""Requests a node's status; raises OSError or TimeoutError while the node does not respond."""
type Command = Callable[[Node, Path, Path, bool], Sequence[str]]
"""Builds a node's command line from the node, the topology file, the data folder and the bootstrap flag.

With the bootstrap flag, a node that has no data starts as a new voting member. Without it, such a node
assumes that it has lost its disk.
"""


class StartError(RuntimeError):
    """The bank did not start; the text names the node and includes the tail of its log."""


async def probe_status(node: Node, secret: str) -> Status:
    async with Operator(node.host, node.port, secret, name="launcher", tls=node.tls) as operator:
        try:
            status: Status = await operator.call("status", timeout_s=_PROBE_TIMEOUT_S)
        except OperatorError as error:
            raise ConnectionRefusedError(str(error)) from error
        return status


class LocalBank:
    """The processes of all nodes in ``topology`` whose address belongs to this machine.

    ``kill``, ``restart``, ``pause`` and ``resume`` take effect immediately. Call ``wait_ready`` afterwards to
    wait until each cluster has a leader again. All processes die with the thread that started them.

    This class does not restart a node that crashes. :class:`~consensus.supervisor.supervisor.Supervisor` adds
    that.

    Args:
        topology: the bank's clusters and nodes. The nodes' ports must be free.
        data_dir: the data folder. It is created if it does not exist, and locked while the bank runs.
        control_url: the WebSocket URL at which the nodes connect to the Django site, if there is a site.
        command: overrides the command line of a node's process, for tests.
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
        self._report_progress = never_raising(progress)
        self._environment = dict(os.environ if environment is None else environment)
        # The fork server starts nodes faster, but only works if this process can adopt the forked nodes.
        self._use_fork_server = command is None and CAN_ADOPT_ORPHANS
        self._build_command = command or self._default_node_command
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
            # Wait for all nodes, so that a node that has already exited is reported.
            await self._wait_for(set(self.children), set(self.topology.cluster_by_id), timeout_s)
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
            if self.folder.start_over_path.exists():
                raise FolderError(
                    f"the bank in {self.data_dir} is starting over; `{project.command('run')}` completes that"
                )
            self.folder.store_topology(self.topology)
            self.record_created_nodes()
            self.secret = self._environment.get(SECRET_VARIABLE) or self.folder.secret()
            for node in self.local_nodes():
                ports.require_free(node.bind, node.port)
            if self._use_fork_server:
                log_path = self.folder.log_path("forkserver")
                self._fork_server = ForkServer(self._node_environment(), PROJECT, log_path)
        except BaseException:
            self.folder.close()
            raise

    def record_created_nodes(self) -> set[NodeId]:
        """Record which local nodes have created their folder. Return the local nodes that have not yet.

        A node first writes its data completely and durably to a subfolder. Only then does it rename that
        subfolder to ``incarnation-*``. A subfolder with such a name therefore proves that the node has data.
        """
        local_node_ids = {node.id for node in self.local_nodes()}
        for node_id in local_node_ids:
            if any((self.data_dir / f"node-{node_id}").glob("incarnation-*")):
                self.folder.add_created(node_id)
        return local_node_ids - self.folder.created_nodes()

    def local_nodes(self) -> list[Node]:
        hosts = {node.host for node in self.topology.nodes.values()}
        local_hosts = {host for host in hosts if ports.is_local(host)}
        return [node for node in self.topology.nodes.values() if node.host in local_hosts]

    async def spawn_all(self) -> None:
        """Start a process per local node. A node that has no folder yet may bootstrap.

        Raises:
            OSError: as for :meth:`spawn`.
        """
        nodes = self.local_nodes()
        self._report_progress(f"starting {len(nodes)} nodes")
        if self._fork_server is None:
            for node in nodes:
                self.spawn(node.id)
            return
        await self._fork_server.ready()
        loop = asyncio.get_running_loop()
        for node in nodes:
            # The nodes that were already started compete for the CPU, so spawning can be slow. Do it in a
            # thread, because the Django site may be running on this event loop.
            spawn_future = loop.run_in_executor(None, self.spawn, node.id)
            try:
                await asyncio.shield(spawn_future)
            finally:
                # Wait for the thread even after a cancellation, so that stop() finds the new process.
                await asyncio.wait([spawn_future])

    def child(self, node_id: NodeId) -> Child:
        """The node's process, which need not have been started."""
        if node_id not in self.children:
            name = f"node-{node_id}"
            # The command and the environment are set anew for every start.
            log_path = self.folder.log_path(name)
            self.children[node_id] = Child(name, command=(), env={}, cwd=PROJECT, log_path=log_path)
        return self.children[node_id]

    def spawn(self, node_id: NodeId) -> None:
        node = self.topology.nodes[node_id]
        may_bootstrap = node_id not in self.folder.created_nodes()
        child = self.child(node_id)
        child.command = list(
            self._build_command(node, self.folder.topology_path, self.data_dir, may_bootstrap)
        )
        child.env = self._node_environment()
        child.start = start_program if self._fork_server is None else self._fork_server.fork
        child.spawn()

    def _node_environment(self) -> dict[str, str]:
        return {**self._environment, SECRET_VARIABLE: self.secret}

    def _default_node_command(
        self, node: Node, topology_path: Path, data_dir: Path, bootstrap: bool
    ) -> list[str]:
        command = [sys.executable, "-m", "consensus.node"]
        command += ["--node", str(node.id), "--config", str(topology_path), "--data", str(data_dir)]
        if self._control_url:
            command += ["--control", self._control_url]
        if bootstrap:
            command.append("--bootstrap")
        return command

    # --- waiting ------------------------------------------------------------

    async def wait_ready(self, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Wait until every running node responds and every cluster has a leader.

        Paused nodes are ignored.

        Raises:
            StartError: a node has exited, or the timeout has expired.
        """
        running_nodes = {node for node, child in self.children.items() if child.running and not child.paused}
        await self._wait_for(running_nodes, set(self.topology.cluster_by_id), timeout_s)

    async def _wait_for(
        self, nodes: set[NodeId], required_clusters: set[ClusterId], timeout_s: float
    ) -> None:
        deadline = time.monotonic() + timeout_s
        last_progress_line = ""
        while True:
            for node in nodes:
                self.require_alive(node)
            statuses = await self.statuses(nodes)
            ready_clusters = self.clusters_with_leader(statuses)
            silent_nodes = {node for node in nodes if node not in statuses}
            if not silent_nodes and required_clusters <= ready_clusters:
                self.record_created_nodes()
                return
            progress_line = (
                f"{len(statuses)} of {len(nodes)} nodes answer, "
                f"{len(ready_clusters)} of {len(required_clusters)} clusters have a leader"
            )
            if progress_line != last_progress_line:
                self._report_progress(progress_line)
                last_progress_line = progress_line
            if time.monotonic() > deadline:
                raise StartError(
                    self._not_ready_message(timeout_s, silent_nodes, required_clusters - ready_clusters)
                )
            await asyncio.sleep(_PROBE_EVERY_S)

    async def statuses(self, nodes: Iterable[NodeId] | None = None) -> dict[NodeId, Status]:
        node_ids = list(self.children if nodes is None else nodes)
        replies = await asyncio.gather(*(self._try_probe(node) for node in node_ids))
        return {node: status for node, status in zip(node_ids, replies, strict=True) if status is not None}

    def clusters_with_leader(self, statuses: Mapping[NodeId, Status]) -> set[ClusterId]:
        """The clusters that have an established leader, according to ``statuses``."""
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

    async def _try_probe(self, node_id: NodeId) -> Status | None:
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                return await self._probe(self.topology.nodes[node_id], self.secret)
        return None

    def require_alive(self, node_id: NodeId) -> None:
        """Raises StartError, with the end of the node's log, if its process has ended."""
        child = self.children[node_id]
        if not child.running:
            how_it_exited = f"node {node_id} {child.describe_exit()}"
            raise StartError(f"{how_it_exited}; the end of {child.log_path}:\n{child.tail()}")

    def _not_ready_message(
        self, timeout_s: float, silent_nodes: set[NodeId], leaderless_clusters: set[int]
    ) -> str:
        parts = [f"not ready after {timeout_s:g} s"]
        if silent_nodes:
            parts.append(f"no answer from {numbered('node', silent_nodes)}")
        if leaderless_clusters:
            parts.append(f"no leader in {numbered('cluster', leaderless_clusters)}")
        return f"{'; '.join(parts)}; see {self.data_dir / 'logs'}"

    # --- control ------------------------------------------------------------

    def kill(self, node_id: NodeId) -> None:
        self._require_child(node_id).kill()

    def restart(self, node_id: NodeId) -> None:
        """Kill the node's process if it runs, and start it again, without waiting until it responds."""
        self._require_child(node_id).kill()
        self.spawn(node_id)

    def pause(self, node_id: NodeId) -> None:
        self._require_child(node_id).pause()

    def resume(self, node_id: NodeId) -> None:
        self._require_child(node_id).resume()

    async def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Stop every process, first with SIGTERM and then with SIGKILL, and unlock the folder."""
        await asyncio.gather(*(child.stop(timeout_s) for child in self.children.values()))
        if self._fork_server is not None:
            self._fork_server.close()
            self._fork_server = None
        self.folder.close()

    def _require_child(self, node_id: NodeId) -> Child:
        child = self.children.get(node_id)
        if child is None:
            raise KeyError(f"node {node_id} was not started here; there are {sorted(self.children)}")
        return child
