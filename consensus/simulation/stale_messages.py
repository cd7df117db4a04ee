"""Detects messages that can no longer have an effect, so that the exhaustive search can discard them.

A message is *spent* if, now and in every later state, its arrival changes nothing at its receiver and causes
no message that has an effect. This relies on three values that never decrease: a node's promise, its accepted
ballots, and its watermark (the slot up to which it knows the log is chosen). The search verifies that
assumption. ``tests/simulation/test_exhaustive.py`` compares searches with and without spent messages.
"""

from __future__ import annotations

from typing import Final

from consensus.protocol.messages.base import Message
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
)
from consensus.protocol.types import NodeId, Slot
from consensus.simulation.small_world import Local


def spent(source: NodeId, message: Message, target: Local, again: bool) -> bool:
    """Whether ``message`` from ``source`` has no further effect on ``target``.

    ``again`` is true if the target may still restart, and so may forget which slots are chosen.
    """
    match message:
        case Accept():
            already_accepted = target.promised == message.ballot == target.accepted.get(message.slot)
            return message.ballot < target.promised or (
                already_accepted and _is_known(message.watermark, target, again)
            )
        case Commit() | Heartbeat() | NewViewNotice():
            is_repeat = message.ballot == target.promised and _is_known(message.watermark, target, again)
            return message.ballot < target.promised or is_repeat
        case Prepare():
            return message.ballot < target.promised
        case Promise():
            return message.ballot != target.preparing or source in target.promises
        case Accepted():
            acceptors = target.counting.get(message.slot)
            return message.ballot != target.ballot or acceptors is None or source in acceptors
        case Chosen():
            all_known = all(entry.slot in target.chosen for entry in message.entries)
            return all_known and not again and message.checkpoint <= target.watermark
    return False


def unwanted(message: Message, target: Local, sender: Local, again: bool) -> bool:
    """Whether a Fetch or Prepare would only produce an answer that ``sender`` no longer needs.

    ``again`` is true if a node may still restart.
    """
    match message:
        case Fetch():
            return message.last <= sender.watermark and not again
        case Prepare():
            return sender.preparing != message.ballot and target.promised == message.ballot
    return False


QUESTIONS: Final = (Fetch, Prepare)
"""The message types that :func:`unwanted` examines."""


def _is_known(watermark: Slot, target: Local, may_restart: bool) -> bool:
    """Whether ``target`` knows that the log is chosen up to ``watermark``, and cannot forget it."""
    return watermark <= (0 if may_restart else target.watermark)
