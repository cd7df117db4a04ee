"""Enumerates the points at which a test can crash a node during two-phase commit.

There is a point before and after every message, and before, during and after every disk write. A point is
identified by an event and a count, such as "before node 1 sends its second TxPrepare to node 4".

A test first runs the simulation without faults, and records all points. It then repeats the run and crashes a
node at one of them. The simulator is deterministic, so the repeated run is sure to reach that point.
"""

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import CrossPrepare, Decide, Finish, PartDecide, PartPrepare
from consensus.protocol.messages.paxos import Accept, Accepted
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.messages.txn import TxAck, TxDecision, TxPending, TxPrepare, TxResolve, TxVote
from consensus.protocol.types import NodeId, Slot
from consensus.simulation.world import Moment

BETWEEN_CLUSTERS = (TxPrepare, TxVote, TxDecision, TxAck, TxResolve, TxPending)
ENTRY_NAMES = {CrossPrepare: "P", PartPrepare: "P", Decide: "CA", PartDecide: "CA", Finish: "F"}
"""Labels of log entries: P is prepare, CA is commit or abort, and F is finish."""


class Point(NamedTuple):
    """The ``nth`` occurrence, from 1, of a :class:`Moment`. ``label`` is like "TxPrepare" or "Accept P"."""

    act: str
    phase: str
    node: NodeId
    other: NodeId
    label: str
    nth: int

    def __str__(self) -> str:
        direction = "to" if self.act == "send" else "from"
        peer = f" {direction} n{self.other}" if self.other else ""
        return f"{self.phase} n{self.node} {self.act}s {self.label}{peer}, no. {self.nth}"


class CrashPoints:
    """Detects the crash points of two-phase commit, and passes each :class:`Point` to the callback ``act``.

    Messages and writes that concern only heartbeats, sessions or elections are ignored.
    """

    def __init__(self, cluster_of: dict[NodeId, int], act: Callable[[Point], None]) -> None:
        self._on_point = act
        self._cluster_by_node = cluster_of
        self._occurrences: Counter[tuple[str, str, NodeId, NodeId, str]] = Counter()
        self._slot_labels: dict[tuple[int, Slot], str] = {}

    def moment(self, moment: Moment) -> None:
        """Handle one :class:`Moment`. Assign this method to ``World.hook``."""
        cluster = self._cluster_by_node[moment.node]
        if moment.act == "persist":
            record_labels = [self._record_label(cluster, record) for record in moment.about]
            label = "+".join(filter(None, record_labels))
        else:
            label = self._message_label(cluster, moment.about)
        if not label:
            return
        key = (moment.act, moment.phase, moment.node, moment.other, label)
        self._occurrences[key] += 1
        self._on_point(Point(*key, self._occurrences[key]))

    def _record_label(self, cluster: int, record: Record) -> str:
        if isinstance(record, AcceptedValue):
            return self._value_label(cluster, record.slot, record.value)
        return ""

    def _message_label(self, cluster: int, message: Message) -> str:
        if isinstance(message, BETWEEN_CLUSTERS):
            return type(message).__name__
        if isinstance(message, Accept):
            label = self._value_label(cluster, message.slot, message.value)
        elif isinstance(message, Accepted):
            label = self._slot_labels.get((cluster, message.slot), "")
        else:
            return ""
        return f"{type(message).__name__} {label}" if label else ""

    def _value_label(self, cluster: int, slot: Slot, value: bytes) -> str:
        """Label the batch of log entries that ``value`` encodes, such as "P+CA"; "" if none is relevant."""
        label = self._slot_labels.get((cluster, slot))
        if label is None:
            entries = decode_batch(value).entries
            entry_labels = [name for entry in entries if (name := ENTRY_NAMES.get(type(entry)))]
            label = "+".join(dict.fromkeys(entry_labels))  # without duplicates, in order
            self._slot_labels[cluster, slot] = label
        return label
