"""Decides for the connections in both directions whether a peer is of this node's bank."""

from typing import Protocol

from consensus.protocol.messages.control import Affiliation, Hello, Welcome
from consensus.protocol.types import NodeId


class Doorkeeper(Protocol):
    """Checks which bank a peer belongs to. :class:`consensus.node.membership.Membership` implements it."""

    @property
    def affiliation(self) -> Affiliation: ...

    def objection(self, greeting: Hello | Welcome) -> str:
        """Why this node must not talk to the sender; empty if it may."""

    def on_hello(self, hello: Hello) -> None: ...

    def on_answer(self, welcome: Welcome) -> None:
        """A dialled node has answered, even if only to refuse. The answer holds until :meth:`on_silence`."""

    def on_silence(self, node: NodeId) -> None: ...
