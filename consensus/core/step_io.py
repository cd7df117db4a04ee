"""Inputs and outputs of :meth:`Replica.step`.

Times are microseconds of a monotonic clock (``now_us``). The replica does no I/O. Its caller (the worker in
``node``, or ``simulation``) appends ``persist`` to the journal, sends each of ``sends`` once the journal is
synced up to its ``after``, sends ``replies`` to clients, and reports back with :class:`Persisted`,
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

    ``rows`` is the last checkpoint (empty: the genesis state), ``records`` the journal in order.
    """

    incarnation: int
    bootstrap: bool
    """The data folder was just made for a new incarnation: the node has promised ballot (1, first node)."""
    learner: bool
    """Synced records may be lost: the node must not vote until it has caught up with the others."""
    rows: list[Row] = []
    records: list[Record] = []


# --- inputs ---------------------------------------------------------------


class Receive(msgspec.Struct, frozen=True, gc=False):
    """Messages of one frame from another node of the cluster, in order.

    ``arrived_us``: when they arrived, if they had to wait; 0: now.
    ``life``: the sender's life, see ``core/paxos/lives.py``.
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
    """A client connection is closed: replies to it are dropped."""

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
    """Recover the node (``R`` in a test set): timers restart, so it does not campaign at once."""


class Hold(msgspec.Struct, frozen=True, gc=False):
    """Suspend elections for ``span_us``: this node starts none, and a leader does not step down.

    0 resumes them: the node may campaign after a full election timeout.
    """

    span_us: int


class Cut(msgspec.Struct, frozen=True, gc=False):
    """Start audit cut ``number``: a leader logs it, and its messages carry the number to other clusters."""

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
    """All inputs of one turn of the caller's event loop, in order: applying and proposing happen once."""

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

    ``is_idle``: it only shows that the sender is alive, so a receiver may defer it until it next wakes up.
    """

    to: tuple[NodeId, ...]
    message: Message
    after: Position
    is_idle: bool = False


class ReplyTo(msgspec.Struct, frozen=True, gc=False):
    """A reply to a client.

    ``until_us``: discard it if the clock, read again after the step, is later than that (0: send it always).
    """

    connection: int
    message: Message
    until_us: int = 0


class Event(msgspec.Struct, frozen=True, gc=False):
    """A trace event: kind and fields of the trace schema. The caller adds node, clocks and numbers."""

    kind: str
    fields: dict[str, Any]


class Capture(Protocol):
    """The state at exactly one slot, read in pieces while the replica continues.

    ``replace``: the rows are a whole state and replace the previous checkpoint; else they are its changes.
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
