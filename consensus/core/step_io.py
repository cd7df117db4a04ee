"""Inputs and outputs of :meth:`Replica.step`.

The replica does no I/O. Its caller, the package ``node`` or ``simulation``, passes one input to each step and
carries out the :class:`Outputs` that the step returns. The caller:

* appends the records in ``persist`` to the journal;
* sends each message in ``sends`` once the journal is synced up to that message's ``after`` position;
* sends ``replies`` to clients;
* reports back with the inputs :class:`Persisted`, :class:`Wake` and :class:`CheckpointDone`.

Times are in microseconds, on a monotonic clock.
"""

from typing import Any, Protocol

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import Enrol
from consensus.protocol.messages.records import Record
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import AccountId, ClusterId, NodeId, Position, Slot

# --- start ---------------------------------------------------------------


class Recovered(msgspec.Struct):
    """The contents of a node's disk when its process starts.

    ``rows`` is the last checkpoint; an empty list means the initial state. ``records`` is the journal in
    order.
    """

    incarnation: int
    bootstrap: bool
    """Whether the incarnation was just created, so that the node has no history yet.

    If so, the node starts as if it had promised the ballot of round 1 to the cluster's initial leader.
    """
    learner: bool
    """Whether synced records may have been lost. The node must then not vote until it has caught up."""
    rows: list[Row] = []
    records: list[Record] = []


# --- inputs ---------------------------------------------------------------


class Receive(msgspec.Struct, frozen=True, gc=False):
    """The messages of one network frame from another node, in order.

    ``arrived_us`` is their arrival time if they were buffered, or 0 if they have just arrived.
    """

    sender: NodeId
    messages: list[Any]
    arrived_us: int = 0
    life: int = 0


class Requests(msgspec.Struct, frozen=True, gc=False):
    """The messages of one network frame from a client. ``connection`` is the id of its connection."""

    connection: int
    messages: list[Any]


class Disconnected(msgspec.Struct, frozen=True, gc=False):
    """A client connection has closed, so replies to it are dropped."""

    connection: int


class Persisted(msgspec.Struct, frozen=True, gc=False):
    """The journal is synced up to ``position``."""

    position: Position


class Wake(msgspec.Struct, frozen=True, gc=False):
    """The clock has reached the time at which the replica asked to be woken, its ``wake_at_us``."""


class CheckpointDone(msgspec.Struct, frozen=True, gc=False):
    """The checkpoint at ``slot`` is durable."""

    slot: Slot


class Freeze(msgspec.Struct, frozen=True, gc=False):
    """Simulate a failure (a test set's command ``F``): ignore messages and timers, but keep the state."""

    is_fault: bool = True
    """Whether the trace reports this as a failure. It is False if the node is stopped by a seal."""


class Thaw(msgspec.Struct, frozen=True, gc=False):
    """Recover from :class:`Freeze` (a test set's command ``R``).

    The node's timers restart, so it does not campaign immediately.
    """

    is_fault: bool = True


class Hold(msgspec.Struct, frozen=True, gc=False):
    """Suspend elections for ``span_us``: this node does not campaign and, if it leads, does not step down.

    A span of 0 resumes elections, and the node may campaign after a full election timeout.
    """

    span_us: int


class Cut(msgspec.Struct, frozen=True, gc=False):
    """Start an audit cut."""

    number: int


class Move(msgspec.Struct, frozen=True, gc=False):
    """Start to migrate ``accounts``, as ``part`` of a ``plan``. Only a leader acts on this input."""

    plan: bytes
    part: int
    destination: ClusterId
    accounts: tuple[AccountId, ...]
    may_wait: bool = True
    """Whether the batch may queue for an account that is often locked.

    In the sandbox, a batch starts at once.
    """


class Retire(msgspec.Struct, frozen=True, gc=False):
    """Start the last batch, which retires this cluster into ``heir``. Only a leader acts on this input.

    It is ignored while the cluster owns accounts, or has unfinished transactions or migrations.
    """

    heir: ClusterId


class InputGroup(msgspec.Struct, frozen=True, gc=False):
    """All inputs of one event-loop iteration, in order, so that the replica handles them in a single step."""

    inputs: list[Input]


type Input = (
    Receive
    | Requests
    | Disconnected
    | Persisted
    | Wake
    | CheckpointDone
    | Freeze
    | Thaw
    | Hold
    | Cut
    | Move
    | Retire
    | Enrol
    | InputGroup
)

# --- outputs --------------------------------------------------------------


class Append(msgspec.Struct, frozen=True, gc=False):
    """A record for the journal. ``slot`` is the log slot that the record belongs to, or 0 if none."""

    record: Record
    slot: Slot


class Send(msgspec.Struct, frozen=True, gc=False):
    """A message for the nodes in ``to``. Send it once the journal is synced up to the position ``after``.

    An *idle* message (``is_idle``) only shows that the sender is alive. The receiver need not wake up for it,
    and may handle it later.
    """

    to: tuple[NodeId, ...]
    message: Message
    after: Position
    is_idle: bool = False


class ReplyTo(msgspec.Struct, frozen=True, gc=False):
    """A reply to a client.

    If ``until_us`` is not 0, the reply relies on the leader's lease, which expires at that time. The caller
    of the step must then read the clock again afterwards, and discard the reply if the lease has expired.
    ``is_repeat`` marks outcomes that were stored already when their request came.
    """

    connection: int
    message: Message
    until_us: int = 0
    is_repeat: bool = False


class Event(msgspec.Struct, frozen=True, gc=False):
    """An event for the trace, as the trace schema defines it. The caller adds the node id and timestamps."""

    kind: str
    fields: dict[str, Any]


class Capture(Protocol):
    """A snapshot of the state at one slot. It is read in pieces while the replica keeps running.

    If ``replace`` is true, the rows are the whole state. Otherwise they are only the changes since the last
    checkpoint.
    """

    slot: Slot
    state_hash: bytes
    replace: bool

    def take(self, limit: int) -> list[Row]:
        """Return up to ``limit`` more rows, or an empty list once all rows have been read.

        Call this on the replica's thread.
        """
        ...


class Outputs(msgspec.Struct):
    """Outputs of one step. Each step returns new lists, which the caller may keep."""

    persist: list[Append] = []
    sends: list[Send] = []
    replies: list[ReplyTo] = []
    events: list[Event] = []
    checkpoint: Capture | None = None
    """Write this as a checkpoint, then pass :class:`CheckpointDone` to the replica."""
    truncate_to: Slot = 0
    """Journal segments that hold only slots up to this one may be deleted."""
