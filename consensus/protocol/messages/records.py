"""The records of a node's journal."""

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, NodeId, Slot


class SegmentHead(Message, tag=1):
    """The first record of each segment. It repeats what is still needed after older ones are deleted."""

    incarnation: int
    promised: Ballot
    watermark: Slot
    learner: bool
    lives: dict[NodeId, int] = msgspec.field(default_factory=dict)


class Promised(Message, tag=2):
    ballot: Ballot


class AcceptedValue(Message, tag=3):
    """The acceptor has accepted ``value`` for ``slot`` in ``ballot``, which implies a promise of that ballot.

    ``watermark`` is the node's watermark at that time. Including it here makes most :class:`Watermark`
    records unnecessary.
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
    """The watermark has reached ``slot``. Outgoing messages never wait for this record to be synced.

    A non-zero ``checkpoint`` says that the journal depends on a checkpoint at that slot. That happens when
    the node starts from a checkpoint, or stores the state from a state transfer. In lower slots, the journal
    may hold values that were never chosen. So without such a checkpoint, this and all later watermarks are
    invalid.
    """

    slot: Slot
    checkpoint: Slot = 0


class LearnerMark(Message, tag=6):
    learner: bool


class MemberLife(Message, tag=7):
    """Member ``node`` was replaced. Messages from its earlier lives are ignored."""

    node: NodeId
    life: int


Record = SegmentHead | Promised | AcceptedValue | ChosenValue | Watermark | LearnerMark | MemberLife
