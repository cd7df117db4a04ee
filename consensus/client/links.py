"""A client's connections to the nodes, and the addresses at which the nodes are now."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Protocol

from consensus.client.connection import BankIdentity, LinkOwner, NodeLink
from consensus.client.operator import Operator
from consensus.protocol.messages.control import Role
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import NodeId


class Owner(LinkOwner, Protocol):
    topology: Topology


class Links:
    """A client's connections to the nodes. Each is opened when it is first needed.

    ``is_own_node`` returns False if the process at a link's address belongs to a copy of the bank, and not to
    the bank itself.
    """

    def __init__(self, owner: Owner, secret: str, name: str, is_own_node: Callable[[NodeLink], bool]) -> None:
        self.identity = BankIdentity()
        self.is_open = False
        self._owner = owner
        self._secret = secret
        self._name = name
        self._is_own_node = is_own_node
        self._links: dict[NodeId, NodeLink] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._nodes: dict[NodeId, Node] = {}
        self._added: set[NodeId] = set()
        self.follow(owner.topology)

    def to(self, node: NodeId) -> NodeLink:
        link = self._links.get(node)
        if link is None:
            link = NodeLink(
                self._nodes[node],
                self._secret,
                Role.CLIENT,
                self._owner,
                name=self._name,
                is_wanted=self._is_own_node,
                identity=self.identity,
                is_added=node in self._added,
            )
            self._links[node] = link
            if self.is_open and node in self._owner.topology.nodes:
                link.open()
        return link

    def operator(self, node: NodeId) -> Operator:
        address = self._nodes[node]
        return Operator(
            address.host, address.port, self._secret, name=self._name, tls=self._owner.topology.tls
        )

    def follow(self, topology: Topology) -> None:
        """Adopt the nodes and addresses of ``topology``.

        A node that ``topology`` no longer lists stays known, since a request may still wait for it.
        """
        for node in topology.listed_nodes.values():
            if node.id in self._links and node != self._nodes[node.id]:
                self._links[node.id].move(node.host, node.port)
        self._nodes |= topology.listed_nodes
        self._added |= {node for each in topology.listed if each.begins_empty for node in each.members}

    def drop(self, nodes: Iterable[NodeId]) -> None:
        for link in [self._links.pop(node) for node in nodes if node in self._links]:
            task = asyncio.create_task(link.close())
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)

    @property
    def is_any_up(self) -> bool:
        return any(link.up for link in self._links.values())

    @property
    def secret_refused(self) -> bool:
        return any(link.unauthorized for link in self._links.values()) and not self.is_any_up

    @property
    def failures(self) -> dict[NodeId, str]:
        links = self._links.values()
        return {link.node.id: link.failure for link in links if link.failure and not link.up}

    async def close(self) -> None:
        links = list(self._links.values())
        self._links.clear()
        await asyncio.gather(*(link.close() for link in links), *self._closing)
