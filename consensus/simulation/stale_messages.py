"""Detects messages that can no longer have an effect, so that the exhaustive search can discard them.

A message is *spent* if its arrival can no longer matter, now or in any later state. It changes nothing at its
receiver, and any reply to it changes nothing either.

The detection assumes that three values of a node never decrease: its promise, its accepted ballots, and its
watermark. The search verifies that, and ``tests/simulation/test_exhaustive.py`` compares searches with and
without spent messages.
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
from consensus.simulation.small_world import NodeSnapshot


def spent(source: NodeId, message: Message, target: NodeSnapshot, again: bool) -> bool:
    """Whether ``message`` from ``source`` has no further effect on ``target``.

    ``target`` is the receiver's state. ``again`` is true if the receiver may still restart, and so may forget
    which slots are chosen.
    """
    may_restart = again
    match message:
        case Accept():
            is_already_accepted = target.promised == message.ballot == target.accepted.get(message.slot)
            return message.ballot < target.promised or (
                is_already_accepted and _knows_watermark(message.watermark, target, may_restart)
            )
        case Commit() | Heartbeat() | NewViewNotice():
            is_repeat = message.ballot == target.promised and _knows_watermark(
                message.watermark, target, may_restart
            )
            return message.ballot < target.promised or is_repeat
        case Prepare():
            return message.ballot < target.promised
        case Promise():
            is_collecting_promises = message.ballot == target.preparing
            return not is_collecting_promises or source in target.promises
        case Accepted():
            acceptors = target.counting.get(message.slot)  # None unless votes for the slot are being counted
            return message.ballot != target.ballot or acceptors is None or source in acceptors
        case Chosen():
            knows_all_entries = all(entry.slot in target.chosen for entry in message.entries)
            return knows_all_entries and not may_restart and message.checkpoint <= target.watermark
    return False


def is_answer_unneeded(message: Message, target: NodeSnapshot, sender: NodeSnapshot, again: bool) -> bool:
    """Whether a Fetch or Prepare would only produce an answer that ``sender`` no longer needs.

    ``target`` and ``sender`` are the states of the two nodes. ``again`` is true if a node may still restart.
    """
    match message:
        case Fetch():
            has_all_requested_slots = message.last <= sender.watermark
            return has_all_requested_slots and not again
        case Prepare():
            has_stopped_preparing = sender.preparing != message.ballot
            return has_stopped_preparing and target.promised == message.ballot
    return False


REQUEST_TYPES: Final = (Fetch, Prepare)
"""The types of the requests that :func:`is_answer_unneeded` examines."""


def _knows_watermark(watermark: Slot, target: NodeSnapshot, may_restart: bool) -> bool:
    """Whether ``target`` knows that the log is chosen up to ``watermark``, and cannot forget it."""
    return watermark <= (0 if may_restart else target.watermark)
