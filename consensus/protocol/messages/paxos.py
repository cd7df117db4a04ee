"""The Multi-Paxos messages that the nodes of one cluster exchange (tags 1–39; docs/protocol/paxos.md)."""

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, Slot


class SlotValue(Message):
    """An acceptor's value for a slot. ``value`` is an encoded batch of log entries."""

    slot: Slot
    ballot: Ballot
    chosen: bool
    value: bytes


class PreVote(Message, tag=1):
    """Asks whether the receiver would promise ``ballot``. It changes no state."""

    ballot: Ballot
    watermark: Slot


class PreVoteReply(Message, tag=2):
    """Answer to a pre-vote. If it is not granted, the candidate needs a ballot above ``promised``."""

    ballot: Ballot
    granted: bool
    promised: Ballot


class Prepare(Message, tag=3):
    """Phase 1a: a candidate asks for a promise of ``ballot``.

    ``watermark`` is the candidate's watermark. ``nonce`` changes whenever the candidate restarts.
    """

    ballot: Ballot
    watermark: Slot
    nonce: int = 0


class Promise(Message, tag=4):
    """Phase 1b, split into several messages of bounded size.

    * ``part``, ``parts``: the number of this message, and the total number of messages.
    * ``entries``: the acceptor's values for all slots above its ``watermark``. If the candidate's watermark
      is lower, the chosen values in between are included too, as far as the log still holds them.
    * ``checkpoint``: the slot up to which the acceptor's log is truncated.
    * ``answer``: identifies the parts that belong together. A repeated Prepare may get a second answer, whose
      parts must not be mixed with those of the first.
    * ``nonce``: that of the Prepare.
    """

    ballot: Ballot
    part: int
    parts: int
    watermark: Slot
    checkpoint: Slot
    entries: list[SlotValue]
    answer: int = 0
    nonce: int = 0


class NewViewNotice(Message, tag=5):
    """A new leader announces its ballot and watermark. The course calls this message NEW-VIEW.

    It proposes the slots ``first..last`` again. Ordinary :class:`Accept` messages for these slots follow.
    """

    ballot: Ballot
    watermark: Slot
    first: Slot
    last: Slot


UNTRACED, TRACED, HELD = 0, 1, 2
"""The flags of ``Accept.traced``, which tell all nodes what to do with the trace events of a slot.

With ``TRACED`` they report the events, and with ``HELD`` they keep them until they are asked for them.
"""


class Accept(Message, tag=6):
    """Phase 2a: proposes ``value`` for ``slot``, and announces that all slots to ``watermark`` are chosen.

    In ``traced``, the leader tells the followers whether to trace this slot, so that all nodes trace the same
    ones. These are the slots with a traced transaction or a step of a migration.
    """

    ballot: Ballot
    slot: Slot
    watermark: Slot
    value: bytes
    traced: int = UNTRACED


class Accepted(Message, tag=7):
    """Phase 2b. Sent only once the accepted value is synced to disk."""

    ballot: Ballot
    slot: Slot


class Commit(Message, tag=8):
    """Every slot up to ``watermark`` is chosen."""

    ballot: Ballot
    watermark: Slot


class Nack(Message, tag=9):
    """Refuses a message because its ballot is lower than ``ballot``, which the sender has promised."""

    ballot: Ballot


class Heartbeat(Message, tag=10):
    """The leader's heartbeat. ``round`` is its sequence number.

    * ``confirmed``: the highest round that a majority has acknowledged.
    * ``last``: the highest slot that the leader has proposed.
    * ``ask``: whether followers must acknowledge this heartbeat.
    * ``echoes``: for each member of the cluster, in order, the ``mark`` of its newest :class:`HeartbeatAck`,
      or 0 if there is none. The tuple is empty until the leader's first log entry (NewView) is chosen.
    * ``urgent``: whether reads depend on the acknowledgement. If so, the follower must not defer it.
    """

    ballot: Ballot
    round: int
    confirmed: int
    watermark: Slot
    last: Slot
    ask: bool = True
    echoes: tuple[int, ...] = ()
    urgent: bool = True


class HeartbeatAck(Message, tag=11):
    """Acknowledges ``round``. ``applied`` is the last slot that the follower has applied to its state.

    ``mark`` is a sequence number that the leader echoes in later heartbeats. From the echo, the follower
    computes how stale its state can be at most. A node never reuses a mark, even after a restart.
    """

    ballot: Ballot
    round: int
    watermark: Slot
    applied: Slot
    mark: int = 0


class Fetch(Message, tag=12):
    """Asks for the chosen values of slots ``first..last``."""

    first: Slot
    last: Slot


class Chosen(Message, tag=13):
    """Answer to a :class:`Fetch`: chosen values in slot order.

    The sender's log is truncated up to ``checkpoint``. If the first requested slot is in the truncated part,
    the receiver must ask for a snapshot of the state instead (:class:`StateRequest`).
    """

    watermark: Slot
    checkpoint: Slot
    entries: list[SlotValue]


class StateRequest(Message, tag=14):
    """Asks for chunk ``index`` of a snapshot of the state at ``slot``. Slot 0 means the current state."""

    slot: Slot
    index: int


class StateChunk(Message, tag=15):
    """One chunk of the state at exactly ``slot``, as encoded table rows. ``last`` marks the final chunk.

    If ``slot`` is 0, the message is a refusal: the sender no longer has the requested state.
    """

    slot: Slot
    index: int
    last: bool
    rows: bytes


class LearnerQuery(Message, tag=16):
    """A learner asks the other members which ballots they promised."""

    nonce: int


class LearnerReply(Message, tag=17):
    """The answer to a :class:`LearnerQuery`, with the sender's promise.

    * ``learner``: whether the sender has lost its disk too. If so, its answer does not count.
    * ``round``: the sender's last heartbeat round if it leads in the ballot ``promised``; otherwise 0.
    * ``lives``: those of the replaced members, which the learner may have lost with its disk.
    * ``process``: a random number that changes when the sender restarts.
    * ``withdrawn``: the withdrawn seals, as in a Welcome. The learner may have forgotten its vote on one.
    """

    nonce: int
    promised: Ballot
    learner: bool
    round: int = 0
    lives: dict[int, int] = msgspec.field(default_factory=dict)
    process: int = 0
    withdrawn: dict[str, int] = msgspec.field(default_factory=dict)


class IndexQuery(Message, tag=18):
    """A follower asks which slot it must have applied to answer linearizable reads.

    A repeated query has the same ``nonce``.
    """

    nonce: int


class IndexReply(Message, tag=19):
    """The answer to an :class:`IndexQuery`. ``index`` is the leader's watermark when the query arrived.

    As in Raft's ReadIndex, the leader answers only after a majority has confirmed that it still leads.
    """

    nonce: int
    index: Slot


PaxosMessage = (
    PreVote
    | PreVoteReply
    | Prepare
    | Promise
    | NewViewNotice
    | Accept
    | Accepted
    | Commit
    | Nack
    | Heartbeat
    | HeartbeatAck
    | Fetch
    | Chosen
    | StateRequest
    | StateChunk
    | LearnerQuery
    | LearnerReply
    | IndexQuery
    | IndexReply
)
