"""Journal records, which a node recovers from after a crash.

A record's position is the number of records appended since the process started. The *watermark* is the slot
up to which the node's log is complete and known to be chosen.
"""

from __future__ import annotations

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, NodeId, Slot


class SegmentHead(Message, tag=1):
    """First record of each segment: repeats the state still needed from older, deleted segments.

    ``lives`` has the generation number of each member that was replaced.
    """

    incarnation: int
    promised: Ballot
    watermark: Slot
    learner: bool
    lives: dict[NodeId, int] = msgspec.field(default_factory=dict)


class Promised(Message, tag=2):
    """The acceptor has promised ``ballot``."""

    ballot: Ballot


class AcceptedValue(Message, tag=3):
    """The acceptor has accepted ``value`` for ``slot`` in ``ballot``, and so promised that ballot.

    ``watermark`` is the node's watermark at that time. Including it here saves most Watermark records.
    """

    ballot: Ballot
    slot: Slot
    value: bytes
    watermark: Slot = 0


class ChosenValue(Message, tag=4):
    """A value that another node reported as chosen."""

    ballot: Ballot
    slot: Slot
    value: bytes


class Watermark(Message, tag=5):
    """The log has every slot up to ``slot``, and they are chosen. No message waits for this record.

    A non-zero ``checkpoint`` means that the node has installed another node's state, and has a durable
    checkpoint at or above that slot. If that checkpoint is lost, the watermark is invalid: lower slots may
    hold values that were accepted but never chosen.
    """

    slot: Slot
    checkpoint: Slot = 0


class LearnerMark(Message, tag=6):
    """Whether the node is a learner, which lost its disk and does not vote until it has caught up."""

    learner: bool


class MemberLife(Message, tag=7):
    """A member was replaced. Its messages with a generation number below ``life`` are ignored."""

    node: NodeId
    life: int


Record = SegmentHead | Promised | AcceptedValue | ChosenValue | Watermark | LearnerMark | MemberLife
