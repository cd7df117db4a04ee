"""Inputs and outputs of :meth:`Replica.step`.

Times are microseconds of a monotonic clock (``now_us``). The replica does no I/O. Its caller, which is
``node`` or ``simulation``, carries out the :class:`Outputs` of each step. It appends the records in
``persist`` to the journal, and sends ``replies`` to clients. It sends each message in ``sends`` once the
journal is synced up to that message's ``after`` position. It reports back with the inputs :class:`Persisted`,
:class:`Wake` and :class:`CheckpointDone`.
"""

from __future__ import annotations

from typing import Any, Protocol

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import Record
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import AccountId, ClusterId, NodeId, Position, Slot

# --- start ---------------------------------------------------------------


class Recovered(msgspec.Struct):
    """The contents of a node's disk when its process starts.

    ``rows`` is the last checkpoint; an empty list means the initial state. ``records`` is the journal in
    order. ``incarnation`` is a number that increases with each reset of the bank.
    """

    incarnation: int
    bootstrap: bool
    """Whether the incarnation was just created.

    If so, the node starts as if it had promised the ballot (1, the cluster's first leader).
    """
    learner: bool
    """Whether synced records may have been lost. The node must then not vote until it has caught up."""
    rows: list[Row] = []
    records: list[Record] = []


# --- inputs ---------------------------------------------------------------


class Receive(msgspec.Struct, frozen=True, gc=False):
    """Messages of one frame from another node, in order.

    ``arrived_us`` is their arrival time if they were buffered, or 0 if they have just arrived. ``life`` is
    the sender's generation number, which increases when it is replaced (``core/paxos/lives.py``).
    """

    sender: NodeId
    messages: list[Any]
    arrived_us: int = 0
    life: int = 0


class Requests(msgspec.Struct, frozen=True, gc=False):
    """Messages of one frame from a client. ``connection`` is the caller's number for the connection."""

    connection: int
    messages: list[Any]


class Disconnected(msgspec.Struct, frozen=True, gc=False):
    """A client connection has closed, so replies to it are dropped."""

    connection: int


class Persisted(msgspec.Struct, frozen=True, gc=False):
    """The journal is synced up to ``position``."""

    position: Position


class Wake(msgspec.Struct, frozen=True, gc=False):
    """The clock has reached ``wake_at_us``."""


class CheckpointDone(msgspec.Struct, frozen=True, gc=False):
    """The checkpoint at ``slot`` is durable."""

    slot: Slot


class Freeze(msgspec.Struct, frozen=True, gc=False):
    """Fail the node (``F`` in a test set): it ignores messages and timers, and keeps its state."""


class Thaw(msgspec.Struct, frozen=True, gc=False):
    """Recover the node (``R`` in a test set). Its timers restart, so it does not campaign immediately."""


class Hold(msgspec.Struct, frozen=True, gc=False):
    """Suspend elections for ``span_us``: this node starts none, and a leader does not step down.

    A span of 0 resumes elections, and the node may campaign after a full election timeout.
    """

    span_us: int


class Cut(msgspec.Struct, frozen=True, gc=False):
    """Start audit cut ``number``, a consistent snapshot across all clusters.

    The leader logs the cut, and its later messages carry the number to the other clusters.
    """

    number: int


class Move(msgspec.Struct, frozen=True, gc=False):
    """Start part ``part`` of a redistribution plan: move ``accounts`` to cluster ``destination``.

    Only leaders act on it.
    """

    plan: bytes
    part: int
    destination: ClusterId
    accounts: tuple[AccountId, ...]


class InputGroup(msgspec.Struct, frozen=True, gc=False):
    """All inputs of one event-loop iteration, in order, so that the replica handles them in a single step."""

    inputs: list[Input]


Input = (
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
    | InputGroup
)

# --- outputs --------------------------------------------------------------


class Append(msgspec.Struct, frozen=True, gc=False):
    """A record for the journal. ``slot`` is the slot it belongs to (0 = none)."""

    record: Record
    slot: Slot


class Send(msgspec.Struct, frozen=True, gc=False):
    """A message to nodes ``to``, to be sent once the journal is synced up to ``after``.

    With ``is_idle``, the message only shows that the sender is alive, so the receiver may defer it until it
    next wakes up.
    """

    to: tuple[NodeId, ...]
    message: Message
    after: Position
    is_idle: bool = False


class ReplyTo(msgspec.Struct, frozen=True, gc=False):
    """A reply to a client.

    A non-zero ``until_us`` is the end of the lease that covers the reply. The caller must read the clock
    again after the step, and discard the reply if that time has passed.
    """

    connection: int
    message: Message
    until_us: int = 0


class Event(msgspec.Struct, frozen=True, gc=False):
    """A trace event: kind and fields of the trace schema. The caller adds the node and timestamps."""

    kind: str
    fields: dict[str, Any]


class Capture(Protocol):
    """The state at exactly one slot, read in pieces while the replica continues.

    With ``replace``, the rows are the whole state. Otherwise they are the changes since the last checkpoint.
    """

    slot: Slot
    state_hash: bytes
    replace: bool

    def take(self, limit: int) -> list[Row]:
        """The next rows, at most ``limit``; an empty list ends the capture. Call on the replica's thread."""
        ...


class Outputs(msgspec.Struct):
    """Outputs of one step. Each step returns new lists, which the caller may keep."""

    persist: list[Append] = []
    sends: list[Send] = []
    replies: list[ReplyTo] = []
    events: list[Event] = []
    checkpoint: Capture | None = None
    """Write this as a checkpoint, then step with :class:`CheckpointDone`."""
    truncate_to: Slot = 0
    """Journal segments that hold only slots up to this one may be deleted."""
