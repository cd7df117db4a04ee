"""The interface between a scenario and its bank, with an implementation for temporary banks."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Protocol

from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.redistribution.reshard import Reshard, reshard
from consensus.supervisor.launcher import LocalBank


class TargetBank(Protocol):
    """A running bank whose nodes, and the network links between them, can be made faulty."""

    topology: Topology
    secret: str

    async def act(self, node: NodeId, what: str) -> None:
        """Apply an action to the node. ``what`` is ``kill``, ``restart``, ``fail`` or ``recover``."""

    async def link(self, source: NodeId, target: NodeId, **fault: Any) -> None:
        """Make the link from ``source`` to ``target`` faulty. The opposite direction is not affected.

        The keywords in ``fault`` are fields of :class:`~consensus.protocol.faults.LinkFault`.
        """

    async def heal(self) -> None: ...

    async def wait_ready(self, timeout_s: float) -> None:
        """Wait until each cluster has a leader.

        Raises:
            StartError, TimeoutError: a cluster still has no leader at the timeout.
        """

    async def reshard(self, on_progress: Callable[[str], None] = lambda text: None) -> Reshard:
        """Compute a redistribution plan from recent traffic, and move the accounts."""


class PrivateTarget:
    def __init__(self, bank: LocalBank, fleet: AdminClient) -> None:
        self.topology, self.secret = bank.topology, bank.secret
        self._bank = bank
        self._admin = fleet
        self._killed_nodes: set[NodeId] = set()

    async def act(self, node: NodeId, what: str) -> None:
        if what == "kill":
            self._bank.kill(node)
            self._killed_nodes.add(node)
        elif what == "restart":
            self._bank.restart(node)
            self._killed_nodes.discard(node)
        else:
            await self._admin.call(node, what)

    async def link(self, source: NodeId, target: NodeId, **fault: Any) -> None:
        await self._admin.call(source, "link", to=target, **fault)

    async def heal(self) -> None:
        # Skip killed nodes, because a call to one would block until it times out.
        running_nodes = [node for node in self.topology.nodes if node not in self._killed_nodes]
        await self._admin.ask(running_nodes, "heal")

    async def wait_ready(self, timeout_s: float) -> None:
        await self._bank.wait_ready(timeout_s)

    async def reshard(self, on_progress: Callable[[str], None] = lambda text: None) -> Reshard:
        return await reshard(self._admin, on_progress=on_progress)


@asynccontextmanager
async def private_target(bank: LocalBank) -> AsyncIterator[PrivateTarget]:
    async with AdminClient(bank.topology, bank.secret) as admin:
        yield PrivateTarget(bank, admin)
