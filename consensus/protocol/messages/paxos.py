"""Messages inside a cluster (numbers 1–39). Names follow Lamport's; see docs/protocol/paxos.md.

A node's ``watermark`` is the slot up to which its log is complete and known to be chosen.
"""

from __future__ import annotations

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, Slot


class SlotValue(Message):
    """An acceptor's value for a slot. ``value`` is an encoded batch."""

    slot: Slot
    ballot: Ballot
    chosen: bool
    value: bytes


class PreVote(Message, tag=1):
    """Asks whether the receiver would promise ``ballot``. It changes no state."""

    ballot: Ballot
    watermark: Slot


class PreVoteReply(Message, tag=2):
    """Answer to a pre-vote. ``promised`` is the ballot that a refused candidate has to exceed."""

    ballot: Ballot
    granted: bool
    promised: Ballot


class Prepare(Message, tag=3):
    """Phase 1a. ``watermark`` is the candidate's chosen watermark."""

    ballot: Ballot
    watermark: Slot


class Promise(Message, tag=4):
    """Phase 1b, split into ``parts`` messages of bounded size.

    * ``entries``: all values above the acceptor's ``watermark``. It also has the chosen values between the
      candidate's watermark and the acceptor's, as far as the log still holds them.
    * ``checkpoint``: the slot up to which the acceptor's log is truncated.
    * ``answer``: identifies the parts that belong together. A repeated Prepare may get a second answer, whose
      parts must not be mixed with those of the first.
    """

    ballot: Ballot
    part: int
    parts: int
    watermark: Slot
    checkpoint: Slot
    entries: list[SlotValue]
    answer: int = 0


class NewViewNotice(Message, tag=5):
    """NEW-VIEW: announces a new leader's ballot and watermark, and the slots that it proposes again.

    These are the slots ``first..last``. Ordinary :class:`Accept` messages for them follow.
    """

    ballot: Ballot
    watermark: Slot
    first: Slot
    last: Slot


class Accept(Message, tag=6):
    """Phase 2a. It also announces that every slot up to ``watermark`` is chosen.

    ``traced`` means that the slot holds a traced transaction, so all nodes trace the slot.
    """

    ballot: Ballot
    slot: Slot
    watermark: Slot
    value: bytes
    traced: bool = False


class Accepted(Message, tag=7):
    """Phase 2b. Sent only once the accepted value is synced."""

    ballot: Ballot
    slot: Slot


class Commit(Message, tag=8):
    """Every slot up to ``watermark`` is chosen."""

    ballot: Ballot
    watermark: Slot


class Nack(Message, tag=9):
    """Refuses a message of a lower ballot. ``ballot`` is the promised one."""

    ballot: Ballot


class Heartbeat(Message, tag=10):
    """The leader's heartbeat, with a round number.

    * ``confirmed``: the highest round that a majority has acknowledged.
    * ``last``: the highest slot that the leader has proposed.
    * ``ask``: whether followers must acknowledge this heartbeat.
    * ``echoes``: the ``mark`` of each member's newest acknowledgement (0 if none), in the cluster's order. It
      is empty until the leader's NEW-VIEW entry is chosen.
    * ``urgent``: whether reads depend on the acknowledgement, so that it must not be deferred.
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
    """Acknowledges ``round``. ``watermark`` and ``applied`` are the follower's.

    ``mark`` is a sequence number that the leader echoes in later heartbeats. The follower uses the echo to
    bound the age of its state. A node never reuses a mark, even after a restart.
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
    """Answer to a fetch: chosen values in slot order.

    The sender's log is truncated up to ``checkpoint``. If that includes the first requested slot, the
    receiver needs a state transfer.
    """

    watermark: Slot
    checkpoint: Slot
    entries: list[SlotValue]


class StateRequest(Message, tag=14):
    """Asks for chunk ``index`` of the state at ``slot``; slot 0 means the current state."""

    slot: Slot
    index: int


class StateChunk(Message, tag=15):
    """Encoded rows of the state at exactly ``slot``; ``last`` ends the transfer.

    With ``slot`` 0 the sender refuses: it no longer has that state.
    """

    slot: Slot
    index: int
    last: bool
    rows: bytes


class LearnerQuery(Message, tag=16):
    """A node that lost its disk asks the other members for their promises."""

    nonce: int


class LearnerReply(Message, tag=17):
    """The answer to a :class:`LearnerQuery`, with the sender's promise.

    * ``learner``: whether the sender has lost its disk too, so that its answer does not count.
    * ``round``: the sender's last heartbeat round as leader of ``promised``, or 0 if it does not lead.
    * ``lives``: the generation numbers of replaced members, which the querying node may have lost.
    """

    nonce: int
    promised: Ballot
    learner: bool
    round: int = 0
    lives: dict[int, int] = msgspec.field(default_factory=dict)


class IndexQuery(Message, tag=18):
    """A follower asks which slot it must have applied to answer linearizable reads.

    A repeated query has the same ``nonce``.
    """

    nonce: int


class IndexReply(Message, tag=19):
    """The leader's watermark when the query arrived, sent once a majority has confirmed its leadership."""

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

TRACE_NAMES: dict[type[Message], str] = {
    PreVote: "prevote",
    PreVoteReply: "prevote",
    Prepare: "prepare",
    Promise: "promise",
    NewViewNotice: "newview",
    Accept: "accept",
    Accepted: "accepted",
    Commit: "commit",
    Nack: "nack",
    Heartbeat: "heartbeat",
    HeartbeatAck: "heartbeat",
    Fetch: "catchup",
    Chosen: "catchup",
    StateRequest: "snapshot",
    StateChunk: "snapshot",
    LearnerQuery: "catchup",
    LearnerReply: "catchup",
    IndexQuery: "heartbeat",
    IndexReply: "heartbeat",
}
"""The name of each message type in the trace, used as the field ``m`` of ``msg.*`` events."""
