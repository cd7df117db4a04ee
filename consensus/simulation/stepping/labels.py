"""The few words that fit on a cell, a message or a move of the board. :mod:`words` has the sentences."""

from __future__ import annotations

from typing import Final

from consensus.protocol.messages import paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot
from consensus.simulation.scene import deeds_of

CARGO_MAX: Final = 2
_MESSAGE_LABELS: Final = {
    "NewViewNotice": "NEW-VIEW",
    "TxPrepare": "can commit?",
    "TxVote": "vote",
    "TxDecision": "decision",
    "TxAck": "ack",
    "TxResolve": "decided?",
    "TxPending": "not yet",
}
_MESSAGE_NAMES: Final = {
    "NewViewNotice": "NEW-VIEW",
    "PreVote": "pre-vote",
    "PreVoteReply": "answer to a pre-vote",
    "Heartbeat": "heartbeat",
    "HeartbeatAck": "answer to a heartbeat",
    "Chosen": "chosen values",
    "TxPrepare": "request for a vote",
    "TxVote": "vote",
    "TxDecision": "decision",
    "TxAck": "acknowledgement",
    "TxResolve": "question",
    "TxPending": "answer",
    "MoveInstall": "copy",
    "MoveReply": "confirmation",
    "MoveFlip": "news of the flip",
    "MoveActivate": "confirmation",
    "MoveRollback": "news of the rollback",
}
_NODE_MOVES: Final = {
    "stand": "Fire its timer: stand for election",
    "announce": "Announce what is chosen",
    "restart": "Crash and restart",
    "retry": "The client asks again",
    "wait": "Let ten seconds pass",
    "timer": "Fire its timer",
    "written": "Finish its disk write",
    "checkpoint": "Continue its checkpoint",
    "turn": "Process what has arrived",
    "disconnect": "Lose a client's connection",
}


def of_ballot(ballot: Ballot) -> str:
    return f"({ballot.round}, n{ballot.node})"


def of_value(value: bytes) -> str:
    """As its cell reads on the stage."""
    deed, *others = deeds_of(value)
    words = {"transfer": f"pay {deed.amount:,}", "prepare": "lock"}.get(deed.word, deed.word)
    return f"{words} and {len(others)} more" if others else words


def _either(answers: set[bool], yes: str, no: str, mixed: str) -> str:
    return yes if answers == {True} else no if answers == {False} else mixed


def name_of_message(message: Message) -> str:
    """The kind of a message, for a sentence."""
    kind = type(message).__name__
    return _MESSAGE_NAMES.get(kind, kind)


def of_message(message: Message, is_short: bool = False) -> str:
    kind = type(message).__name__
    match message:
        case paxos.Prepare() | paxos.Promise() if not is_short:
            return f"{kind} {of_ballot(message.ballot)}"
        case paxos.Accept():
            return f"Accept slot {message.slot}"
        case paxos.Accepted():
            return f"Accepted slot {message.slot}"
        case paxos.Commit():
            return f"Chosen up to {message.watermark}"
        case txn.TxVote():
            return _either({not row.status for row in message.rows}, "vote: yes", "vote: no", "votes")
        case txn.TxDecision():
            return _either({row.commit for row in message.rows}, "commit!", "abort!", "decisions")
    return _MESSAGE_LABELS.get(kind, kind)


def of_cargo(message: Message, first_slot: int) -> list[str]:
    """The values from ``first_slot`` on that a Promise reports or a Chosen brings."""
    if not isinstance(message, paxos.Promise | paxos.Chosen):
        return []
    cargo = [
        f"{entry.slot}: {of_value(entry.value)} {'chosen' if entry.chosen else of_ballot(entry.ballot)}"
        for entry in message.entries
        if entry.slot >= first_slot
    ]
    if len(cargo) > CARGO_MAX:
        cargo[CARGO_MAX - 1 :] = [f"and {len(cargo) - CARGO_MAX + 1} more"]
    return cargo


def of_node_move(move: str) -> str:
    return _NODE_MOVES[move.partition(" ")[0]]


def of_turn(move: str) -> str:
    """A move in the tree of tries, such as ``Accept→n2``."""
    verb, subject, kind = [*move.split(" "), "", ""][:3]
    arrow = f"{_MESSAGE_LABELS.get(kind, kind)}→n{subject.partition('-')[2]}"
    if verb in ("deliver", "request"):
        return arrow + (", crash" if move.endswith(" crash") else "")
    if verb in ("drop", "double"):
        return f"{verb} {arrow}"
    if verb in _NODE_MOVES:
        return f"n{subject} {({'stand': 'timer', 'restart': 'crash'}).get(verb, verb)}"
    return verb[:12]
