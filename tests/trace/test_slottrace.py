"""A node traces selected log slots and elections, links each event to its cause, and limits the event rate.

Subscribers to the trace are called *watchers*. A watcher at level 0 gets only the slots of users'
transactions, and one at level 1 gets other slots too. A slot is *open* while its messages are being recorded.

Event fields: ``k`` is the kind, ``s`` the slot, ``b`` the ballot, ``m`` the message type, and ``w`` the
watermark, up to which the log is chosen. ``by`` is the number of the causing event; numbers start at 1.

The arguments of ``sent`` and ``received`` are the peer, a connection id, the messages, and the sequence
number of the first message. The last argument of ``on_event`` is true if a watcher wants every transaction.
"""

from collections.abc import Mapping
from typing import Any

import pytest

from consensus.protocol import codec
from consensus.protocol.messages import paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.message_summary import ELECTION_KINDS, SLOT_KINDS, head_of
from consensus.trace.slottrace import EVENTS_PER_S, OPEN_MAX, SLOTS_PER_S, SlotTrace

BALLOT = Ballot(1, 1)


class FakeRecorder:
    """Stores the events that a trace reports, counts the dropped ones, and serves as the trace's clock."""

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []
        self.dropped = 0
        self.now_us = 1_000_000_000

    def wall_us(self) -> int:
        return self.now_us

    def steady_s(self) -> float:
        return self.now_us / 1e6

    def __call__(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int:
        self.events.append({"k": kind, "min_level": min_level, "ts": ts, **fields})
        return len(self.events)

    def drop(self, min_level: int) -> None:
        self.dropped += 1

    def wait(self, ms: float) -> None:
        self.now_us += int(ms * 1_000)

    def summaries(self, start: int = 0) -> list[tuple[str, int, int | None]]:
        """The events from index ``start`` on, as (message type or event kind, slot, number of the cause)."""
        kind_start = len("paxos.")
        return [
            (event.get("m") or event["k"][kind_start:], event.get("s"), event.get("by"))
            for event in self.events[start:]
        ]


@pytest.fixture
def recorder() -> FakeRecorder:
    return FakeRecorder()


def follower_trace(recorder: FakeRecorder, level: int = 1) -> SlotTrace:
    """The trace of node 2, whose peers are nodes 1 and 3. Node 1 is the leader in these tests."""
    trace = SlotTrace(2, (1, 3), recorder, recorder.drop, recorder)
    trace.set_watcher_level(level)
    return trace


def accept(slot: int, watermark: int = 0, value: bytes = b"v") -> paxos.Accept:
    return paxos.Accept(BALLOT, slot, watermark, value)


def replicate_slot(
    trace: SlotTrace,
    recorder: FakeRecorder,
    slot: int,
    watches_all: bool = True,
    keep: bool | None = None,
    traced: bool | None = None,
) -> None:
    """Play a follower that receives Accept, sends Accepted and receives Commit, one millisecond apart.

    ``watches_all`` says that a watcher wants every transaction. ``traced`` says that the leader has flagged
    the Accept for tracing. ``keep`` says that the slot contains a user's transaction.
    """
    trace.received(1, "c", [accept(slot)], 10 * slot)
    trace.on_event("paxos.accepted", {"s": slot, "b": [1, 1], "traced": traced, "keep": keep}, watches_all)
    recorder.wait(1)
    trace.sent(1, "d", [codec.encode(paxos.Accepted(BALLOT, slot))], 10 * slot)
    recorder.wait(1)
    trace.received(1, "c", [paxos.Commit(BALLOT, slot)], 10 * slot + 1)
    if trace.level > 0 or keep:
        trace.on_event("paxos.chosen", {"s": slot, "b": [1, 1]}, watches_all)
        trace.on_event("paxos.applied", {"s": slot}, watches_all)


FULL_SLOT_TRACE = [
    ("accept", 7),
    ("accepted", 7),
    ("accepted", 7),
    ("commit", 7),
    ("chosen", 7),
    ("applied", 7),
]
"""The events of slot 7 at a follower. The first "accepted" is the local event, the second is the message."""


def test_light_traffic_records_every_slot_starting_with_its_accept(recorder: FakeRecorder) -> None:
    replicate_slot(follower_trace(recorder), recorder, 7)
    assert recorder.summaries() == [
        ("accept", 7, None),
        ("accepted", 7, 1),
        ("accepted", 7, 2),
        ("commit", 7, None),
        ("chosen", 7, 4),
        ("applied", 7, 5),
    ]
    assert [event["k"] for event in recorder.events[:4]] == [
        "msg.recv",
        "paxos.accepted",
        "msg.send",
        "msg.recv",
    ]
    assert {event["min_level"] for event in recorder.events} == {1}
    assert recorder.events[0] == {
        "k": "msg.recv",
        "min_level": 1,
        "ts": 1_000_000_000,
        "mid": "c.1.2.70",
        "n": 1,
        "to": 2,
        "m": "accept",
        "bytes": len(codec.encode(accept(7))),
        "b": [1, 1],
        "s": 7,
        "w": None,
    }


def simulate_heavy_traffic(trace: SlotTrace, recorder: FakeRecorder) -> None:
    """Let one second pass with so many slots that traffic no longer counts as light."""
    trace.count_slots(0)
    trace.count_slots(SLOTS_PER_S + 1)
    recorder.wait(1_000)
    trace.count_slots(0)
    assert not trace.light_traffic


def test_heavy_traffic_records_only_slots_whose_accept_is_flagged(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    simulate_heavy_traffic(trace, recorder)
    for slot in (6, 7, 8):
        replicate_slot(trace, recorder, slot, watches_all=False, traced=slot == 7 or None)
    assert [(name, slot) for name, slot, _ in recorder.summaries()] == FULL_SLOT_TRACE
    first_ts = recorder.events[0]["ts"]
    assert [event["ts"] - first_ts for event in recorder.events] == [0, 0, 1_000, 2_000, 2_000, 2_000]
    assert {event.get("traced") for event in recorder.events} == {None}, (
        "the flag is not copied into the events"
    )


def test_only_flagged_slots_include_messages_if_no_watcher_wants_everything(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    replicate_slot(trace, recorder, 7, watches_all=False)
    assert [(name, slot) for name, slot, _ in recorder.summaries()] == [
        ("accepted", 7),
        ("chosen", 7),
        ("applied", 7),
    ]
    replicate_slot(trace, recorder, 8, watches_all=False, traced=True)
    assert [(name, slot) for name, slot, _ in recorder.summaries(3)] == [
        (name, 8) for name, _ in FULL_SLOT_TRACE
    ]


def test_traffic_counts_as_light_again_after_a_second_with_few_slots(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    simulate_heavy_traffic(trace, recorder)
    recorder.wait(1_000)
    trace.count_slots(3)
    assert trace.light_traffic


def test_slots_of_user_transactions_are_recorded_at_level_0(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder, level=0)
    replicate_slot(trace, recorder, 6)
    recorder.events.clear()
    replicate_slot(trace, recorder, 7, keep=True)
    assert [(name, slot) for name, slot, _ in recorder.summaries()] == FULL_SLOT_TRACE
    assert {event["min_level"] for event in recorder.events} == {0}


def test_other_slots_are_not_recorded_at_level_0(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder, level=0)
    for slot in range(1, 50):
        trace.received(1, "c", [accept(slot, slot - 1)], slot)
        trace.sent(1, "d", [codec.encode(paxos.Accepted(BALLOT, slot))], slot)
    assert recorder.events == []
    assert not trace.open


def test_leader_links_each_sent_message_to_its_cause(recorder: FakeRecorder) -> None:
    trace = SlotTrace(1, (2, 3), recorder, recorder.drop, recorder)
    trace.set_watcher_level(1)
    trace.on_event("paxos.accepted", {"s": 5, "b": [1, 1]}, True)
    for to in (2, 3):
        trace.sent(to, "a", [codec.encode(accept(5))], 1)
    trace.received(3, "b", [paxos.Accepted(BALLOT, 5)], 1)
    trace.on_event("paxos.chosen", {"s": 5, "b": [1, 1]}, True)
    trace.on_event("paxos.applied", {"s": 5}, True)
    for to in (2, 3):
        trace.sent(to, "a", [codec.encode(paxos.Commit(BALLOT, 5))], 2)
        trace.sent(to, "a", [codec.encode(paxos.Heartbeat(BALLOT, 9, 8, 5, 5))], 3)
    assert recorder.summaries() == [
        ("accepted", 5, None),
        ("accept", 5, 1),
        ("accept", 5, 1),
        ("accepted", 5, None),
        ("chosen", 5, 4),
        ("applied", 5, 5),
        ("commit", 5, 5),
        ("commit", 5, 5),
    ], "heartbeats are not recorded, because the Commits already reported the slot as chosen"
    assert trace.open, "one follower has not answered yet"
    trace.received(2, "b", [paxos.Accepted(BALLOT, 5)], 1)
    assert recorder.summaries(8) == [("accepted", 5, None)]
    assert not trace.open


def test_first_message_that_reports_a_slot_as_chosen_is_recorded(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    trace.received(1, "c", [accept(7)], 1)
    trace.on_event("paxos.accepted", {"s": 7, "b": [1, 1]}, True)
    # The heartbeat's watermark is 6, so only the next Accept reports slot 7 as chosen.
    trace.received(1, "c", [paxos.Heartbeat(BALLOT, 9, 8, 6, 7)], 2)
    trace.received(1, "c", [accept(8, watermark=7)], 3)
    trace.on_event("paxos.accepted", {"s": 8, "b": [1, 1]}, True)
    trace.on_event("paxos.chosen", {"s": 7, "b": [1, 1]}, True)
    assert recorder.summaries(2) == [("accept", 8, None), ("accepted", 8, 3), ("chosen", 7, 3)]


def test_a_follower_closes_a_slot_once_it_is_applied(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    replicate_slot(trace, recorder, 7)
    trace.sent(1, "d", [codec.encode(paxos.Accepted(BALLOT, 7))], 99)
    assert not trace.open
    assert len(recorder.events) == len(FULL_SLOT_TRACE)


def test_lost_message_is_recorded_only_if_its_slot_is_open(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    vote = codec.encode(paxos.Accepted(BALLOT, 7))
    assert not trace.lost(1, vote, "cut")
    trace.received(1, "c", [accept(7)], 1)
    trace.on_event("paxos.accepted", {"s": 7, "b": [1, 1]}, True)
    assert trace.lost(1, vote, "cut")
    assert not trace.lost(1, codec.encode(paxos.IndexQuery(1)), "cut")
    event = recorder.events[-1]
    assert (event["k"], event["m"], event["s"], event["why"]) == ("msg.drop", "accepted", 7, "cut")


def test_events_beyond_the_rate_limit_are_dropped_and_counted(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    for slot in range(1, EVENTS_PER_S):
        trace.on_event("paxos.accepted", {"s": slot, "b": [1, 1]}, False)
        trace.on_event("paxos.applied", {"s": slot}, False)
    assert len(recorder.events) == EVENTS_PER_S
    assert recorder.dropped == EVENTS_PER_S - 2
    recorder.wait(20_000)
    trace.on_event("paxos.applied", {"s": 9_999}, False)
    assert len(recorder.events) == EVENTS_PER_S + 1


def test_leader_closes_an_applied_slot_after_a_timeout_if_a_follower_is_down(recorder: FakeRecorder) -> None:
    trace = SlotTrace(1, (2, 3), recorder, recorder.drop, recorder)
    trace.set_watcher_level(1)
    trace.on_event("paxos.accepted", {"s": 5, "b": [1, 1]}, True)
    trace.sent(2, "a", [codec.encode(accept(5))], 1)
    trace.on_event("paxos.applied", {"s": 5}, True)
    recorder.wait(1_000)
    trace.sent(3, "a", [codec.encode(accept(6))], 1)
    assert not trace.open


def test_number_of_open_slots_is_bounded(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    for slot in range(1, 3 * OPEN_MAX):
        trace.received(1, "c", [accept(slot)], slot)
        trace.on_event("paxos.accepted", {"s": slot, "b": [1, 1]}, True)
    assert len(trace.open) == OPEN_MAX and min(trace.open) == 2 * OPEN_MAX


def test_earlier_slot_is_recorded_after_a_reset(recorder: FakeRecorder) -> None:
    trace = follower_trace(recorder)
    replicate_slot(trace, recorder, 7)
    trace.forget()
    replicate_slot(trace, recorder, 3)
    assert [(name, slot) for name, slot, _ in recorder.summaries(len(FULL_SLOT_TRACE))] == [
        (name, 3) for name, _ in FULL_SLOT_TRACE
    ]


SAMPLE_MESSAGES: list[Message] = [
    accept(9, 8),
    paxos.Accepted(BALLOT, 9),
    paxos.Commit(BALLOT, 9),
    paxos.Heartbeat(BALLOT, 4, 3, 9, 10),
    paxos.PreVote(BALLOT, 9),
    paxos.PreVoteReply(BALLOT, True, BALLOT),
    paxos.Prepare(BALLOT, 9),
    paxos.Promise(
        BALLOT, 0, 1, 9, 0, [paxos.SlotValue(9, BALLOT, True, b""), paxos.SlotValue(10, BALLOT, False, b"")]
    ),
    paxos.NewViewNotice(BALLOT, 9, 10, 11),
    paxos.Nack(BALLOT),
    paxos.Fetch(8, 9),
    paxos.Chosen(9, 0, [paxos.SlotValue(8, BALLOT, True, b"")]),
    paxos.StateRequest(0, 0),
    paxos.StateChunk(9, 2, True, b"rows"),
]


@pytest.mark.parametrize("message", SAMPLE_MESSAGES, ids=lambda message: type(message).__name__)
def test_encoded_and_decoded_messages_have_the_same_summary(message: Message) -> None:
    assert head_of(codec.encode(message)) == head_of(message)


def test_there_is_a_sample_of_each_traced_paxos_message() -> None:
    kinds = {kind for kind in SLOT_KINDS | ELECTION_KINDS if kind.__module__ == paxos.__name__}
    assert {type(message) for message in SAMPLE_MESSAGES} == kinds


def test_summaries_list_the_unchosen_slots_of_a_promise_and_the_range_of_a_new_view() -> None:
    promise, new_view = SAMPLE_MESSAGES[7], SAMPLE_MESSAGES[8]
    assert head_of(promise).fields() == {"b": [1, 1], "s": None, "w": 9, "again": [10]}
    assert head_of(new_view).fields() == {"b": [1, 1], "s": None, "w": 9, "first": 10, "last": 11}


def test_election_events_are_linked_to_their_causes(recorder: FakeRecorder) -> None:
    new_ballot = Ballot(2, 2)
    trace = ElectionTrace(2, recorder, recorder.drop, recorder)
    trace.on_event("timer.fire", {"name": "election"})
    trace.sent(3, "a", codec.encode(paxos.PreVote(new_ballot, 4)))
    trace.received(3, "b", paxos.PreVoteReply(new_ballot, True, BALLOT))
    trace.on_event("paxos.ballot", {"b": [2, 2]})
    trace.sent(3, "c", codec.encode(paxos.Prepare(new_ballot, 4)))
    trace.received(3, "d", paxos.Promise(new_ballot, 0, 1, 4, 0, []))
    trace.on_event("paxos.leader", {"b": [2, 2], "leader": 2, "w": 4})
    trace.sent(3, "e", codec.encode(paxos.NewViewNotice(new_ballot, 4, 5, 5)))
    trace.lost(1, codec.encode(paxos.NewViewNotice(new_ballot, 4, 5, 5)), "cut")
    assert [event.get("by") for event in recorder.events] == [None, 1, None, 3, 4, None, 6, 7, None]
    assert {event["min_level"] for event in recorder.events} == {0}
    assert [event["k"] for event in recorder.events[-2:]] == ["msg.send", "msg.drop"]


def test_election_events_are_rate_limited(recorder: FakeRecorder, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus.trace.electiontrace.EVENTS_PER_S", 10)
    trace = ElectionTrace(2, recorder, recorder.drop, recorder)
    for number in range(1, 25):
        trace.on_event("paxos.ballot", {"b": [number, 1]})
    assert (len(recorder.events), recorder.dropped) == (10, 14)
