"""Describes slot values, messages, moves and their effects in plain English, for the stepping page."""

from __future__ import annotations

from typing import Any, Final

from consensus.core.step_io import Event
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open, Read, Replies, ResolveRequest, Status, Submit
from consensus.protocol.messages.entries import (
    Audit,
    CrossPrepare,
    Decide,
    Finish,
    Item,
    NewView,
    OpenSession,
    PartDecide,
    PartPrepare,
    Transact,
)
from consensus.protocol.messages.paxos import (
    Accept,
    Accepted,
    Chosen,
    Commit,
    Fetch,
    Heartbeat,
    NewViewNotice,
    Prepare,
    Promise,
    SlotValue,
)
from consensus.protocol.messages.records import AcceptedValue, Promised, Record
from consensus.protocol.messages.txn import TxAck, TxDecision, TxPending, TxPrepare, TxResolve, TxVote

NOTHING: Final = "nothing"
SESSION: Final = "a client begins"


def value(batch: bytes) -> str:
    """Describe the content of a slot, for example ``5 from account 1 to 2``."""
    return ", ".join(filter(None, map(_entry, decode_batch(batch).entries))) or NOTHING


def _entry(entry: Any) -> str:
    if isinstance(entry, Transact):
        return ", ".join(_payment(item) for item in entry.items)
    if isinstance(entry, NewView):
        return f"n{entry.ballot.node} begins to lead"
    if isinstance(entry, CrossPrepare | PartPrepare):
        rows: list[Any] = entry.items if isinstance(entry, CrossPrepare) else entry.rows
        return "prepare: " + ", ".join(_legs(row.legs) for row in rows)
    if isinstance(entry, Decide):
        return ", ".join("abort" if row.status else "commit" for row in entry.rows)
    if isinstance(entry, PartDecide):
        return ", ".join("commit" if row.commit else "abort" for row in entry.rows)
    names: dict[type, str] = {OpenSession: SESSION, Finish: "the payment is over", Audit: "audit"}
    return names.get(type(entry), type(entry).__name__)


def _payment(item: Item) -> str:
    payer, _, payee, amount = item.legs[:4]
    return f"{amount} from account {payer} to {payee}"


def _accounts(accounts: tuple[int, ...]) -> str:
    noun = "accounts" if len(accounts) > 1 else "account"
    return f"{noun} {', '.join(map(str, accounts))}"


def _legs(legs: tuple[int, ...]) -> str:
    return ", ".join(
        f"account {account} {change:+}" for account, change in zip(legs[::2], legs[1::2], strict=True)
    )


def _values(entries: list[SlotValue]) -> str:
    parts = [
        f"slot {entry.slot}: {value(entry.value)}" + (" (chosen)" if entry.chosen else f" in {entry.ballot}")
        for entry in entries
    ]
    return "; ".join(parts) or NOTHING


def message(sent: Message) -> str:
    """Describe a message as a sentence that its sender says to its receiver."""
    match sent:
        case Prepare():
            return f"Promise me ballot {sent.ballot}."
        case Promise():
            return f"I promise {sent.ballot}. I have accepted {_values(sent.entries)}."
        case Accept():
            return f"Accept in {sent.ballot}, slot {sent.slot}: {value(sent.value)}."
        case Accepted():
            return f"I have accepted slot {sent.slot} in {sent.ballot}."
        case Commit() | Heartbeat() | NewViewNotice():
            return f"I lead in {sent.ballot}. Everything up to slot {sent.watermark} is chosen."
        case Fetch():
            return f"Send me what is chosen in slots {sent.first} to {sent.last}."
        case Chosen():
            return f"Chosen: {_values(sent.entries)}."
        case TxPrepare():
            return f"Can you commit {'; '.join(_legs(row.legs) for row in sent.rows)}?"
        case TxVote():
            return " ".join("No, I cannot." if row.status else "Yes, I can." for row in sent.rows)
        case TxDecision():
            return " ".join(
                "Commit the payment." if row.commit else "Abort the payment." for row in sent.rows
            )
        case TxAck():
            return "I have applied the decision."
        case TxResolve():
            return "What was decided about the payment?"
        case Submit():
            return f"Change {'; '.join(_legs(item.legs) for item in sent.items)}."
        case Read():
            return f"Read {'; '.join(_accounts(item.accounts) for item in sent.items)}."
        case ResolveRequest():
            return f"What became of {', '.join(map(str, sent.numbers))}?"
        case Open():
            return "Begin a session."
        case TxPending():
            return "The payment is not decided yet."
        case _:
            return type(sent).__name__


def move_in_words(move: str) -> str:
    """Describe a move from the page's URL."""
    name, _, rest = move.partition(" ")
    if name == "deliver":
        link, _, kind = rest.removesuffix(" crash").partition(" ")
        source, _, target = link.partition("-")
        crash = f", then n{target} crashes before syncing its disk" if rest.endswith(" crash") else ""
        return f"{kind} from n{source} arrives at n{target}{crash}"
    if name == "pay":
        node, accounts, amount = [*rest.split(" "), "", ""][:3]  # padded, since the move may be malformed
        return f"A client asks n{node} to move {amount} from account {accounts.replace('-', ' to ')}"
    node_actions = {
        "stand": "stands for election",
        "announce": "announces what is chosen",
        "restart": "crashes and restarts",
        "wait": "waits for ten seconds",
        "retry": "is asked for the last payment again",
    }
    if name in node_actions:
        return f"n{rest} {node_actions[name]}"
    return _event_in_words(name, rest) or move


def _event_in_words(name: str, rest: str) -> str:
    """Describe a move that triggers an event of a simulated run; empty for any other move."""
    who, _, what = rest.partition(" ")
    source, _, target = who.partition("-")
    sentences = {
        "timer": f"A timer of n{who} expires",
        "written": f"The disk of n{who} finishes a write",
        "checkpoint": f"n{who} continues its checkpoint",
        "turn": f"n{who} processes what has arrived",
        "disconnect": f"n{who} loses a client's connection",
        "request": f"{what} from client {source} arrives at n{target}",
        "reply": f"{what} from n{source} arrives at client {target}",
        "client": f"Client {who} sends its due requests",
        "fault": f"Fault: {who.replace('-', ' ')}",
        "heal": "A fault ends",
        "audit": "An audit begins",
        "migrate": "Accounts begin to move",
    }
    return sentences.get(name, "")


def record(written: Record) -> str:
    """Describe the effect of a journal record; empty for bookkeeping records."""
    if isinstance(written, Promised):
        return f"promises {written.ballot}"
    if isinstance(written, AcceptedValue):
        return f"accepts in {written.ballot}, slot {written.slot}: {value(written.value)}"
    return ""


def event(node: int, traced: Event) -> str:
    """Describe a trace event; empty for events that only repeat a record or a message."""
    fields = dict(traced.fields)
    if traced.kind == "paxos.chosen":
        return f"considers everything up to slot {fields['s']} chosen"
    if traced.kind == "paxos.leader" and fields["leader"] == node:
        return "leads"
    return ""


def reply(sent: Message) -> str:
    """Describe a reply that carries outcomes of payments; empty for any other message."""
    if not isinstance(sent, Replies):
        return ""
    statuses = [Status(outcome.status).name.lower().replace("_", " ") for outcome in sent.outcomes]
    return f"answers the client: {', '.join(statuses)}" if statuses else ""
