"""Simulated network faults of a node: disconnection, and links that cut, delay or lose messages.

The faults are injected between the replica and the network. Link faults affect only messages to other nodes,
not those to clients and operators. :attr:`Faults.failed` disconnects peers and clients, but not operators.
"""

from __future__ import annotations

import random

from consensus.protocol.faults import LinkFault
from consensus.protocol.types import NodeId

DELAYED_BYTES_MAX = 8 << 20
"""Maximum size of all delayed messages; above it, messages are lost."""


class Faults:
    """The simulated faults of one node.

    Attributes:
        failed: whether the node ignores peers and clients (the ``fail`` command; ``F`` in a test set).
        links: faulty links by destination.
        delayed_bytes: size of the messages that are delayed now.
    """

    def __init__(self) -> None:
        self.failed = False
        self.links: dict[NodeId, LinkFault] = {}
        self.delayed_bytes = 0
        self._random = random.Random()

    def set_link(self, to: NodeId, fault: LinkFault) -> None:
        """Replace the fault of a link; a default ``LinkFault()`` heals the link."""
        if fault == LinkFault():
            self.links.pop(to, None)
        else:
            self.links[to] = fault

    def decide(self, to: NodeId, size: int) -> tuple[str, float]:
        """Apply the link's fault to a message.

        Returns the reason why the message is lost ("" if it is not), and its delay in seconds.
        """
        fault = self.links.get(to)
        if fault is None:
            return "", 0.0
        if fault.cut:
            return "cut", 0.0
        if fault.loss and self._random.random() < fault.loss:
            return "loss", 0.0
        if fault.delay_ms and self.delayed_bytes + size > DELAYED_BYTES_MAX:
            return "delay", 0.0
        return "", fault.delay_ms / 1e3
