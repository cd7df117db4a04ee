"""A client's connections to the nodes, and the addresses at which the nodes are now."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Protocol

from consensus.client.connection import BankIdentity, LinkOwner, NodeLink
from consensus.client.operator import Operator
from consensus.protocol.messages.control import Place, Role
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId


class Owner(LinkOwner, Protocol):
    topology: Topology


class Links:
    """Dials a node when it is first needed.

    ``is_own_node`` says whether the process at a link's address belongs to this bank, or to a copy of it.
    """

    def __init__(self, owner: Owner, secret: str, name: str, is_own_node: Callable[[NodeLink], bool]) -> None:
        self.identity = BankIdentity()
        self.is_open = False
        self.new_addresses: dict[NodeId, Place] = {}
        """Current addresses of replaced nodes."""
        self._owner = owner
        self._secret = secret
        self._name = name
        self._is_own_node = is_own_node
        self._links: dict[NodeId, NodeLink] = {}

    def to(self, node: NodeId) -> NodeLink:
        link = self._links.get(node)
        if link is None:
            address = self._owner.topology.nodes[node]
            link = NodeLink(
                address,
                self._secret,
                Role.CLIENT,
                self._owner,
                name=self._name,
                is_wanted=self._is_own_node,
                identity=self.identity,
                is_added=self._owner.topology.cluster_by_node[node].begins_empty,
            )
            self._links[node] = link
            if node in self.new_addresses:
                link.move(self.new_addresses[node].host, self.new_addresses[node].port)
            if self.is_open:
                link.open()
        return link

    def operator(self, node: NodeId) -> Operator:
        return Operator(*self.to(node).address, self._secret, name=self._name, tls=self._owner.topology.tls)

    def follow_places(self, places: Iterable[Place]) -> None:
        for place in places:
            if place.node in self._owner.topology.nodes and place.node not in self.new_addresses:
                link = self.to(place.node)
                if link.address != (place.host, place.port):
                    link.move(place.host, place.port)

    def follow_replacements(self, places: Iterable[Place]) -> None:
        for place in places:
            known_address = self.new_addresses.get(place.node) or self._owner.topology.nodes.get(place.node)
            if known_address is not None and place.life > known_address.life:
                self.new_addresses[place.node] = place
                if place.node in self._links:
                    self._links[place.node].move(place.host, place.port)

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
        await asyncio.gather(*(link.close() for link in links))
