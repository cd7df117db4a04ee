"""Describes slot values, moves and their effects in plain English, for the stepping page."""

from typing import Any, Final

from consensus.core.step_io import Event
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Replies, reason_name
from consensus.protocol.messages.entries import (
    CrossPrepare,
    Decide,
    Item,
    NewView,
    OpenSession,
    PartDecide,
    PartPrepare,
    Transact,
)
from consensus.protocol.messages.records import AcceptedValue, Promised, Record
from consensus.protocol.vocabulary import ENTRIES, word_of_decision

NOTHING: Final = "nothing"
SESSION: Final = "a client begins"


def describe_value(batch: bytes) -> str:
    """Describe the content of a slot, for example ``5 from account 1 to 2``."""
    descriptions = map(_describe_entry, decode_batch(batch).entries)
    return ", ".join(filter(None, descriptions)) or NOTHING


def _describe_entry(entry: Any) -> str:
    if isinstance(entry, Transact):
        return ", ".join(_describe_payment(item) for item in entry.items)
    if isinstance(entry, NewView):
        return f"n{entry.ballot.node} begins to lead"
    if isinstance(entry, CrossPrepare | PartPrepare):
        rows: list[Any] = entry.items if isinstance(entry, CrossPrepare) else entry.rows
        return "prepare: " + ", ".join(_describe_legs(row.legs) for row in rows)
    if isinstance(entry, Decide | PartDecide):
        return ", ".join(map(word_of_decision, entry.rows))
    return SESSION if isinstance(entry, OpenSession) else ENTRIES[type(entry)].word


def _describe_payment(item: Item) -> str:
    match item.legs:
        case (payer, debit, payee, amount) if -debit == amount > 0:
            return f"{amount} from account {payer} to {payee}"
    return _describe_legs(item.legs)


def _describe_legs(legs: tuple[int, ...]) -> str:
    if not legs or len(legs) % 2:  # simulated clients send such requests on purpose
        return "a malformed transfer"
    return ", ".join(
        f"account {account} {change:+}" for account, change in zip(legs[::2], legs[1::2], strict=True)
    )


def move_in_words(move: str) -> str:
    """Describe a move that is written as in the page's URL.

    Examples are ``deliver 1-2 Accept``, ``pay 1 3-4 5`` and ``restart 2``.
    """
    verb, _, arguments = move.partition(" ")
    # Depending on the verb, the subject is a node, a client, a kind of fault, or a link such as "1-2".
    subject, _, rest = arguments.partition(" ")
    source, _, target = subject.partition("-")
    accounts, _, amount = rest.partition(" ")
    crash = f", then n{target} crashes before syncing its disk" if rest.endswith(" crash") else ""
    sentences = {
        "deliver": f"{rest.removesuffix(' crash')} from n{source} arrives at n{target}{crash}",
        "drop": f"{rest} from n{source} to n{target} is lost",
        "double": f"{rest} from n{source} to n{target} is doubled",
        "pay": f"A client asks n{subject} to move {amount} from account {accounts.replace('-', ' to ')}",
        "stand": f"n{subject} stands for election",
        "announce": f"n{subject} announces what is chosen",
        "restart": f"n{subject} crashes and restarts",
        "wait": f"n{subject} waits for ten seconds",
        "retry": f"n{subject} is asked for the last payment again",
        # The remaining moves trigger the events of a simulated run.
        "timer": f"A timer of n{subject} expires",
        "written": f"The disk of n{subject} finishes a write",
        "checkpoint": f"n{subject} continues its checkpoint",
        "turn": f"n{subject} processes what has arrived",
        "disconnect": f"n{subject} loses a client's connection",
        "request": f"{rest} from client {source} arrives at n{target}",
        "reply": f"{rest} from n{source} arrives at client {target}",
        "client": f"Client {subject} sends its due requests",
        "fault": f"Fault: {subject.replace('-', ' ')}",
        "heal": "A fault ends",
        "audit": "An audit begins",
        "migrate": "Accounts begin to move",
    }
    return sentences.get(verb, move)


def describe_record(record: Record) -> str:
    """Describe the effect of a journal record; empty for bookkeeping records."""
    if isinstance(record, Promised):
        return f"promises {record.ballot}"
    if isinstance(record, AcceptedValue):
        return f"accepts in {record.ballot}, slot {record.slot}: {describe_value(record.value)}"
    return ""


def describe_event(node: int, event: Event) -> str:
    """Describe a trace event of ``node``; empty for events that only repeat a record or a message."""
    if event.kind == "paxos.chosen":
        return f"considers everything up to slot {event.fields['s']} chosen"
    if event.kind == "paxos.leader" and event.fields["leader"] == node:
        return "leads"
    return ""


def describe_reply(sent_message: Message) -> str:
    """Describe a reply that carries outcomes of payments; empty for any other message."""
    if not isinstance(sent_message, Replies):
        return ""
    statuses = [reason_name(outcome.status).replace("_", " ") for outcome in sent_message.outcomes]
    return f"answers the client: {', '.join(statuses)}" if statuses else ""
