"""The short labels of a board's log slots, messages and moves. :mod:`words` has the full sentences."""

from typing import Final

from consensus.protocol.messages import migration, paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.vocabulary import ENTRIES_BY_WORD, MESSAGES, TRANSFER
from consensus.sandbox.scene import deeds_of
from consensus.sandbox.words import ballot_words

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


def of_value(value: bytes) -> str:
    """The label of a slot's value, such as ``pay 5``, as it reads in a log's cell on the stage."""
    deed, *others = deeds_of(value)
    labels = {word: each.label for word, each in ENTRIES_BY_WORD.items()}
    words = f"pay {deed.amount:,}" if deed.word == TRANSFER.word else labels.get(deed.word) or deed.word
    return f"{words} and {len(others)} more" if others else words


def of_message(message: Message) -> str:
    if type(message) not in MESSAGES:  # a client's request, or the answer to one
        return type(message).__name__
    label = MESSAGES[type(message)].label
    match message:
        case paxos.Prepare() | paxos.Promise() | paxos.Nack():
            return f"{label} {ballot_words(message.ballot)}"
        case paxos.Accept() | paxos.Accepted():
            return f"{label} slot {message.slot}"
        case paxos.Commit():
            return f"{label} up to {message.watermark}"
        case paxos.PreVoteReply():
            return _verdict(message, {message.granted})
        case txn.TxVote():
            return _verdict(message, {not row.status for row in message.rows})
        case txn.TxDecision():
            return _verdict(message, {row.commit for row in message.rows})
        case migration.MoveReply():
            return migration.STEP_NAMES.get(message.step, label)
    return label


def _verdict(message: Message, answers: set[bool]) -> str:
    words = MESSAGES[type(message)]
    assert words.verdicts is not None
    yes, no = words.verdicts
    return yes if answers == {True} else no if answers == {False} else f"{words.label}s"


def of_node_move(move: str) -> str:
    return _NODE_MOVES[move.partition(" ")[0]]
