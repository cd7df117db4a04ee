"""The interface through which incoming and outgoing connections check that a peer is of this node's bank."""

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
        """Called with the Welcome of a node that this one has dialled, even if that node then refuses it.

        The Welcome counts as that node's current answer until :meth:`on_silence` is called.
        """

    def on_silence(self, node: NodeId) -> None: ...
