"""Records a visitor's moves on a stepped cluster as a trace, which the site's trace viewer can play.

A move may cause several steps of a replica. In the trace, the moves are one second apart.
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
"""Time in the trace between two replica steps of one move."""


class Film:
    """The trace of one sequence of moves.

    The tracer expects a simulator with ``now_us`` and ``nodes``, so this class passes itself in that role.
    """

    def __init__(self, topology: Topology, nodes: dict[NodeId, SimNode]) -> None:
        self.now_us = 0
        self.nodes = nodes
        self.lines: list[bytes] = []
        """The trace so far, as lines of JSON."""
        self._move_count = 0
        self._message_numbers: dict[tuple[NodeId, NodeId, int], int] = {}
        """The tracer's sequence number for each sent message, by (source, target, ``id(message)``)."""
        self._tracer = Tracer(topology, seed=0, write=self.lines.append)

    def begin_move(self, caption: str) -> None:
        """Advance the time to the start of the next move, and record its caption."""
        self._move_count += 1
        self.now_us = max(self.now_us + STEP_US, self._move_count * MOVE_US)
        self._tracer.mark(self, caption)

    def stepped(self, node: NodeId, events: list[Event], sent_messages: list[Flight]) -> None:
        """Record a node's step, with its events and the messages that it sent."""
        self.now_us += STEP_US
        self._tracer.stepped(self, self.nodes[node], events)
        for source, target, message in sent_messages:
            number = self._tracer.sent(self, source, target, encode(message), message, lost=False)
            self._message_numbers[source, target, id(message)] = number

    def received(self, source: NodeId, target: NodeId, message: Message) -> None:
        """Record the arrival of a message."""
        self.now_us += STEP_US
        number = self._message_numbers[source, target, id(message)]
        self._tracer.received(self, source, target, message, number)

    def replied(self, node: NodeId, message: Message) -> None:
        """Record a node's reply to the client."""
        self._tracer.replied(self, node, message)

    def end(self, reason: str) -> None:
        """Record the safety violation that ends the moves."""
        self._tracer.violated(self, "safety", reason)
