"""Records a visitor's moves on a stepped cluster as a trace, which the site's trace viewer can play.

In the trace, the moves are one second apart.
"""

from __future__ import annotations

from typing import Final

from consensus.core.step_io import Event
from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.node import SimNode
from consensus.simulation.tracing import Tracer

MOVE_US: Final = 1_000_000
STEP_US: Final = 20_000
"""Time between two steps of one move."""


class Film:
    """The trace of one sequence of moves.

    The tracer expects a simulator with ``now_us`` and ``nodes``, so this class passes itself in that role.
    """

    def __init__(self, topology: Topology, nodes: dict[NodeId, SimNode]) -> None:
        self.now_us = 0
        self.nodes = nodes
        self.lines: list[bytes] = []
        self._move_count = 0
        self._message_numbers: dict[tuple[NodeId, NodeId, int], int] = {}
        """Each sent message's number in the trace, by (source, target, ``id()`` of the message)."""
        self._tracer = Tracer(topology, 0, self.lines.append)

    def begin_move(self, caption: str) -> None:
        self._move_count += 1
        self.now_us = max(self.now_us + STEP_US, self._move_count * MOVE_US)
        self._tracer.mark(self, caption)

    def stepped(self, node: NodeId, events: list[Event], leaving: list[Flight]) -> None:
        """Record a node's step, with its events and the messages that it sent."""
        self.now_us += STEP_US
        self._tracer.stepped(self, self.nodes[node], events)
        for source, target, message in leaving:
            number = self._tracer.sent(self, source, target, encode(message), message, lost=False)
            self._message_numbers[source, target, id(message)] = number

    def received(self, source: NodeId, target: NodeId, message: Message) -> None:
        self.now_us += STEP_US
        self._tracer.received(
            self, source, target, message, self._message_numbers[source, target, id(message)]
        )

    def replied(self, node: NodeId, message: Message) -> None:
        self._tracer.replied(self, node, message)

    def end(self, reason: str) -> None:
        """Record the safety violation that ends the moves."""
        self._tracer.violated(self, "safety", reason)
