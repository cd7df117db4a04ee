"""Formats messages, journal records and trace events as one short line each, for transcripts."""

from typing import Any, Final

from consensus.core.step_io import Event
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Outcome, ReadItem, ReadResult, Refusal, Status
from consensus.protocol.messages.entries import Item, NewView, OpenSession, Transact, ViewSlot
from consensus.protocol.messages.paxos import SlotValue
from consensus.protocol.types import Ballot, NodeId

FIELD_LABELS: Final = {"watermark": "chosen", "confirmed": "conf"}
"""Fields that transcripts print under a shorter name."""
OMITTED_FIELDS: Final = frozenset(
    (
        "session",
        "settled_below",
        "cluster",
        "epoch",
        "nonce",
        "traced",
        "mark",
        "echoes",
        "wait_ms",
        "retry_after_ms",
        "part",
        "parts",
        "incarnation",
        "urgent",
        "is_forgetful",
        "is_fenced",
    )
)
"""Fields that are irrelevant to all transcripts."""
PRINTED_EVENT_KINDS: Final = (
    "paxos.ballot",
    "paxos.chosen",
    "paxos.leader",
    "tx.apply",
    "timer.fire",
    "node.fail",
    "node.recover",
)
"""Other events are not printed, because they only repeat what records and messages show."""


def _session_name(session: bytes) -> str:
    return session.rstrip(b".").decode()


def format_message(struct: Message) -> str:
    """Format a message or journal record, such as ``Accept (1,1) slot=2 chosen=1 {alice 1: 1->2:5}``."""
    fields = [name for name in struct.__struct_fields__ if name not in OMITTED_FIELDS]
    parts = [type(struct).__name__, *(_format_field(struct, name, getattr(struct, name)) for name in fields)]
    return " ".join(part for part in parts if part)


def _format_field(struct: Message, field: str, value: Any) -> str:
    """Format one field of ``struct``. Returns "" if the field should not be printed."""
    label = FIELD_LABELS.get(field, field)
    type_name = type(struct).__name__
    if isinstance(value, Ballot):
        return str(value) if field == "ballot" else f"{label}={value}"
    if field in ("owners", "minority", "serial", "canary", "only_here", "strayed") and not value:
        return ""
    if type_name == "LearnerReply" and field in ("process", "withdrawn"):
        return ""
    if field == "ask":
        return "ask" if value else ""
    if isinstance(value, bytes):
        return _format_batch(value) if field == "value" else f"{label}=…"
    if field == "reason" and type_name in ("Refused", "ReadRefused"):
        # A positive reason is a Refusal. Any other is a negated Status.
        return Refusal(value).name.lower() if value > 0 else Status(-value).name.lower()
    if isinstance(value, bool):
        return label if value else f"not-{label}"
    if isinstance(value, (list, tuple)):
        return f"{label}=[{', '.join(_format_element(element) for element in value)}]"
    return f"{label}={value}"


def _format_element(element: Any) -> str:
    if isinstance(element, SlotValue):
        slot_status = "chosen" if element.chosen else f"accepted {element.ballot}"
        return f"{element.slot} {slot_status} {_format_batch(element.value)}"
    if isinstance(element, Outcome):
        return f"{Status(element.status).name.lower()} in slot {element.slot}"
    if isinstance(element, Item):
        return f"{element.number}: {_format_legs(element.legs)}"
    if isinstance(element, ReadItem):
        return f"read {element.request} of {', '.join(map(str, element.accounts))}"
    if isinstance(element, ReadResult):
        balances = element.values[1::2]  # versions and balances alternate
        return f"read {element.request}: {', '.join(map(str, balances))} as of slot {element.slot}"
    if isinstance(element, Message):
        return format_message(element)
    return str(element)


def _format_batch(value: bytes) -> str:
    """Format the log entries that are encoded in a slot's value."""
    entries = "; ".join(_format_entry(entry) for entry in decode_batch(value).entries)
    return "{" + (entries or "no-op") + "}"


def _format_entry(entry: Any) -> str:
    if isinstance(entry, OpenSession):
        return f"open {_session_name(entry.session)}"
    if isinstance(entry, Transact):
        items = ", ".join(f"{item.number}: {_format_legs(item.legs)}" for item in entry.items)
        return f"{_session_name(entry.session)} {items}"
    if isinstance(entry, NewView):
        return f"view {entry.ballot} slots=[{', '.join(_format_view_slot(slot) for slot in entry.slots)}]"
    return format_message(entry)


def _format_view_slot(slot: ViewSlot) -> str:
    return f"{slot.slot} of {slot.accepted}" if slot.size_bytes else f"{slot.slot} no-op"


def _format_legs(legs: tuple[int, ...]) -> str:
    """Format a transaction's legs, a flat tuple in which accounts and their balance changes alternate."""
    if len(legs) == 4 and legs[1] < 0:
        sender, _, receiver, amount = legs
        return f"{sender}->{receiver}:{amount}"
    return ",".join(f"{account}{delta:+}" for account, delta in zip(legs[::2], legs[1::2], strict=True))


def format_event(node: NodeId, trace_event: Event) -> str:
    """Describe an event of ``node``, or return "" if its kind is not printed.

    Among the event's fields, ``b`` is a ballot and ``s`` is a slot.
    """
    fields = dict(trace_event.fields)
    if trace_event.kind not in PRINTED_EVENT_KINDS:
        return ""
    if trace_event.kind == "paxos.ballot":
        return f"promises {Ballot(*fields['b'])}"
    if trace_event.kind == "paxos.chosen":
        return f"knows as chosen: up to {fields['s']}"
    if trace_event.kind == "paxos.leader":
        leader, ballot = fields["leader"], Ballot(*fields["b"])
        if leader == node:
            return f"leads in {ballot}"
        return f"follows n{leader} in {ballot}" if leader else "follows nobody"
    if trace_event.kind == "tx.apply":
        number = fields["tx"].rpartition("-")[2]
        reason_suffix = f" ({fields['why']})" if fields["why"] else ""
        return f"applies slot {fields['s']}: tx {number} {fields['outcome']}{reason_suffix}"
    if trace_event.kind == "timer.fire":
        return f"timer {fields['name']}"
    # The remaining kinds, node.fail and node.recover, become "fails" and "recovers".
    verb = trace_event.kind.removeprefix("node.") + "s"
    return f"{verb}: {fields['why']}" if "why" in fields else verb
