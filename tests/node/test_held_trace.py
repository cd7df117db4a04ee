"""What a node holds of a migration's slots, and what it makes of that when it is asked."""

import msgspec
import pytest

from consensus.node import held_trace
from consensus.node.held_trace import HeldTrace
from consensus.node.operator import REPLY_BYTES_MAX
from consensus.protocol import codec
from consensus.protocol.messages.entries import Batch, Item, MoveFlip, Transact
from consensus.protocol.messages.paxos import HELD, UNTRACED, Accept, Accepted, Commit
from consensus.protocol.types import Ballot

BALLOT = Ballot(1, 1)
FLIP = codec.encode_batch(Batch(BALLOT, 0, [MoveFlip(7)]))


def told(held, move):
    events, next_after = held.page(move, 1e9, 0)
    assert next_after is None
    return [(event.get("m", event["k"]), event["s"], event.get("to")) for event in events]


def follow(held, slot, move):
    """Node 2 follows ``slot``, and hears that it is chosen with the Accept of an ordinary one."""
    held.received(1, "c", [Accept(BALLOT, slot, slot - 1, FLIP, HELD)], 0)
    held.accepted(slot, BALLOT, FLIP)
    held.sent(1, "c", [codec.encode(Accepted(BALLOT, slot))], 0)
    held.received(1, "c", [Accept(BALLOT, slot + 1, slot, b"", UNTRACED), Commit(BALLOT, slot + 1)], 1)
    held.chosen(slot + 1, BALLOT)
    held.applied(slot, FLIP, {move: "flipped"})
    held.applied(slot + 1, b"", {})


def test_a_follower_tells_the_round_of_the_batch_that_is_asked_for():
    held = HeldTrace(2, (1, 3))
    for slot, move in ((10, "1.6"), (20, "1.7"), (30, "1.8")):
        follow(held, slot, move)
    assert told(held, "1.7") == [
        ("accept", 20, 2),
        ("paxos.accepted", 20, None),
        ("accepted", 20, 1),
        ("accept", 21, 2),
        ("paxos.chosen", 21, None),
        ("paxos.applied", 20, None),
    ]
    applied = held.page("1.7", 1e9, 0)[0][-1]
    assert (applied["value"], applied["batches"]) == ("flip", {"1.7": "flipped"})
    assert held.page("1.7", -1e3, 0) == ([], None)


def test_a_leader_tells_a_late_vote_a_loss_and_a_slot_that_it_never_applied():
    held = HeldTrace(1, (2, 3))
    accept = codec.encode(Accept(BALLOT, 5, 4, FLIP, HELD))
    held.accepted(5, BALLOT, FLIP)
    held.lost(2, accept, "cut")
    held.sent(3, "c", [accept, codec.encode(Commit(BALLOT, 5))], 0)
    held.received(3, "c", [Accepted(BALLOT, 5)], 0)
    assert told(held, "1.7") == [
        ("paxos.accepted", 5, None),
        ("accept", 5, 2),
        ("accept", 5, 3),
        ("commit", 5, 3),
        ("accepted", 5, 1),
    ]


def test_a_slot_is_told_as_chosen_although_an_earlier_one_arrived_after_it():
    held = HeldTrace(2, (1, 3))
    for slot in (12, 10):
        held.accepted(slot, BALLOT, FLIP)
    for watermark in (10, 12):
        held.received(1, "c", [Commit(BALLOT, watermark)], watermark)
        held.chosen(watermark, BALLOT)
    assert told(held, "1.7")[-2:] == [("commit", 12, 2), ("paxos.chosen", 12, None)]


def test_no_message_is_read_once_the_held_slots_are_over(monkeypatch):
    held = HeldTrace(2, (1, 3))
    follow(held, 10, "1.6")
    monkeypatch.setattr(held, "_slots_of", lambda message, peer: pytest.fail(f"read {message}"))
    held.received(1, "c", [Accept(BALLOT, 12, 11, b"", UNTRACED)], 3)
    held.sent(1, "c", [codec.encode(Accepted(BALLOT, 12))], 1)


def test_notes_are_bounded_and_come_in_pages_that_fit():
    items = [Item(10**17 + number, (10**9, -1, 10**9 + 1, 1)) for number in range(500)]
    value = codec.encode_batch(Batch(BALLOT, 0, [Transact(bytes(16), 0, items), MoveFlip(7)]))
    held, room = HeldTrace(1, ()), held_trace.BYTES_MAX // (held_trace.NOTE_BYTES + len(value))
    for slot in range(1, room + 6):
        held.accepted(slot, BALLOT, value)
    slots, after = [], 0
    while after is not None:
        events, after = held.page("1.7", 1e9, after)
        assert len(msgspec.msgpack.encode(events)) <= REPLY_BYTES_MAX
        slots += [event["s"] for event in events]
    assert room > held_trace.PAGE_EVENTS
    assert slots == list(range(6, room + 6))
