"""Simulated network faults of a node: disconnection, and links that block, delay or lose messages.

The faults are injected between the replica and the network. Link faults affect only messages to other nodes,
and a disconnection also affects clients. Neither affects operators.
"""

import random

from consensus.protocol.faults import LinkFault
from consensus.protocol.types import NodeId

DELAYED_BYTES_MAX = 8 << 20
"""Maximum total size of the messages that are being delayed. A message that would exceed it is lost."""


class Faults:
    """The simulated faults of one node.

    Attributes:
        failed: whether the node is disconnected, as it is after the operator command ``fail``.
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
        """Decide whether a message of ``size`` bytes to node ``to`` is lost or delayed.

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
            return "delay", 0.0  # lost, because too many bytes are being delayed already
        return "", fault.delay_ms / 1e3
