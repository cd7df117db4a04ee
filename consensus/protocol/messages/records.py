"""The records of a node's journal."""

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, NodeId, Slot


class SegmentHead(Message, tag=1):
    """The first record of each segment (file) of the journal.

    It repeats what the node must remember from older segments, so that those can be deleted.
    """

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
    """Records that the watermark has reached ``slot``. No outgoing message waits for it to be synced.

    ``checkpoint`` is non-zero if the node has taken its state up to that slot from a checkpoint or a state
    transfer. For lower slots, the journal may then hold values that were never chosen, and must not be
    applied. So if that checkpoint is missing at a restart, this and all later watermarks are invalid.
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
