"""Runs a bank of real nodes inside the test process, with real sockets and data folders."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from consensus.client.operator import Operator
from consensus.node.runtime import Node
from consensus.protocol import topology_file
from consensus.protocol.topology import Limits, Timings, Topology
from consensus.protocol.types import Ballot, NodeId
from consensus.storage.folder import NodeFolder
from consensus.supervisor import ports
from tests.storage.faulty import FaultyFiles
from tests.waiting import until

SECRET = "open sesame"


def topology(clusters: int = 1, **limits: int) -> Topology:
    """Clusters of three nodes on free ports, with 30 accounts per cluster.

    The election timeouts are long enough for a busy machine.
    """
    base_topology = topology_file.generate(clusters, 3, 30 * clusters, 100)
    base_topology = topology_file.with_ports(base_topology, ports.free_ports(3 * clusters))
    return msgspec.structs.replace(
        base_topology,
        limits=Limits(segment_bytes=1 << 16, **limits),
        timings=Timings(election_min_ms=300, election_max_ms=600),
    )


class RunningNode:
    """One node with its disk and the task that runs it."""

    def __init__(self, node: Node, folder: NodeFolder, files: FaultyFiles) -> None:
        self.node = node
        self.folder = folder
        self.files = files
        self.task = asyncio.get_running_loop().create_task(node.run())


class Bank:
    """Starts and stops the nodes of a topology, and sends them operator commands."""

    def __init__(self, topology: Topology, data: Path) -> None:
        self.topology = topology
        self.data = data
        self.nodes: dict[NodeId, RunningNode] = {}
        self._operators: dict[NodeId, Operator] = {}

    def start(self, *ids: NodeId, bootstrap: bool = True) -> None:
        """Start the given nodes, or all nodes if none is given."""
        for node_id in ids or self.topology.nodes:
            files = FaultyFiles()
            first_ballot = Ballot(1, self.topology.cluster_by_node[node_id].first_leader)
            folder = NodeFolder(self.data, node_id, first_ballot, self.topology.limits.segment_bytes, files)
            node = Node(node_id, self.topology, folder, bootstrap, SECRET)
            self.nodes[node_id] = RunningNode(node, folder, files)

    async def stop(self, *ids: NodeId) -> dict[NodeId, int]:
        """Gracefully stop the given nodes, or all running nodes. Returns their exit statuses."""
        statuses = {}
        for node_id in ids or list(self.nodes):
            running = self.nodes.pop(node_id)
            running.node.stop()
            running.files.gate.set()  # unblock the disk, in case the test has stalled it
            async with asyncio.timeout(20):
                statuses[node_id] = await running.task
            running.folder.close()
            # A stopping node only begins to close its connections. The next call must not take one.
            if operator := self._operators.pop(node_id, None):
                await operator.close()
        return statuses

    async def close(self) -> None:
        for operator in self._operators.values():
            await operator.close()
        await self.stop()

    async def call(self, node: NodeId, name: str, **args: Any) -> Any:
        """Send a command over a real operator connection."""
        operator = self._operators.get(node)
        if operator is None:
            address = self.topology.nodes[node]
            operator = self._operators[node] = Operator(address.host, address.port, SECRET)
        return await operator.call(name, **args)

    async def wait_status(self, condition: Callable[[dict[NodeId, dict[str, Any]]], bool]) -> None:
        """Wait until the statuses of the running nodes satisfy ``condition``."""
        await until(
            lambda: condition({node_id: running.node.status() for node_id, running in self.nodes.items()})
        )

    async def identity(self) -> str:
        """Wait until all running nodes have the same identity, and return it."""

        def identities() -> set[str]:
            return {running.folder.label.bank for running in self.nodes.values()}

        await until(lambda: len(identities()) == 1 and all(identities()))
        return identities().pop()

    async def leader(self, besides: NodeId = 0) -> NodeId:
        """Wait until a node other than ``besides`` is up and is an established leader. Returns its id."""
        leaders: list[NodeId] = []

        def has_wanted_leader(statuses: dict[NodeId, dict[str, Any]]) -> bool:
            leaders[:] = [
                node_id
                for node_id, status in statuses.items()
                if status["established"] and status["state"] == "up"
            ]
            return bool(leaders) and leaders[0] != besides

        await self.wait_status(has_wanted_leader)
        return leaders[0]
