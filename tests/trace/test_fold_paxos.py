"""Tests the Paxos part of the fold, which applies trace events to the state that the pages show.

For each cluster, the state lists slots, views (one per election), messages, and the *pace*: each node's last
chosen and last applied slot over time. In these lists, ``at`` holds the data of each node.

Other short keys are ``k`` (kind), ``n`` (node), ``s`` (slot), ``b`` (ballot) and ``w`` (watermark: the slot
up to which the log is chosen). :mod:`consensus.trace.events` explains the rest.
"""

from typing import Any

import pytest

from consensus.trace.events import header
from consensus.trace.fold import begin, empty, fold, fold_all
from consensus.trace.fold_paxos import MESSAGES_MAX, PACE_MAX, PACE_US, SLOT_TX_MAX, SLOTS_MAX, VIEWS_MAX

CLUSTER = {"id": 1, "nodes": [1, 2, 3], "first": 1, "last": 9}
INITIAL_STATE = begin(header(run="r", source="live", t0=0, topology={"clusters": [CLUSTER]}))


def event(kind: str, node: int, ts: int = 1, **fields: Any) -> dict[str, Any]:
    return {"k": kind, "ts": ts, "n": node, "inc": 1, **fields}


def paxos_state_after(*events: dict[str, Any]) -> dict[str, Any]:
    """Fold ``events``, and return the Paxos state of the only cluster."""
    return fold_all(INITIAL_STATE, events)["paxos"]["1"]  # type: ignore[no-any-return]


def accepted(node: int, slot: int, ts: int = 1, ballot: tuple[int, int] = (1, 1)) -> dict[str, Any]:
    """The event that ``node`` accepted a value for ``slot``."""
    return event("paxos.accepted", node, ts, s=slot, b=list(ballot))


def test_slot_records_when_each_node_accepted_chose_and_applied_it() -> None:
    (slot,) = paxos_state_after(
        accepted(1, 4, 10),
        accepted(2, 4, 11),
        event("paxos.chosen", 1, 12, s=4, b=[1, 1]),
        event("paxos.applied", 1, 13, s=4, has=["transfer"], count=3),
    )["slots"]
    assert slot["at"] == {
        "1": {"b": [1, 1], "accepted": 10, "chosen": 12, "applied": 13},
        "2": {"b": [1, 1], "accepted": 11, "chosen": 0, "applied": 0},
    }
    assert (slot["s"], slot["b"], slot["has"], slot["count"]) == (4, [1, 1], ["transfer"], 3)


def test_watermark_covers_lower_slots_without_overwriting_their_times() -> None:
    slots = paxos_state_after(
        *(accepted(2, slot, slot) for slot in (1, 2, 3)),
        event("paxos.chosen", 2, 20, s=1, b=[1, 1]),
        event("paxos.chosen", 2, 30, s=3, b=[1, 1]),
        event("paxos.applied", 2, 40, s=3),
    )["slots"]
    assert [slot["at"]["2"]["chosen"] for slot in slots] == [20, 30, 30]
    assert [slot["at"]["2"]["applied"] for slot in slots] == [40, 40, 40]


def test_reproposed_slot_has_the_higher_ballot_only_on_nodes_that_accepted_it() -> None:
    (slot,) = paxos_state_after(
        accepted(1, 4, 10), accepted(2, 4, 11), accepted(2, 4, 20, (2, 2)), accepted(2, 4, 30, (1, 1))
    )["slots"]
    assert slot["b"] == [2, 2]
    assert slot["at"]["2"] == {"b": [2, 2], "accepted": 20, "chosen": 0, "applied": 0}
    assert slot["at"]["1"]["b"] == [1, 1]


def test_slots_are_sorted_and_bounded_and_evicted_slots_do_not_return() -> None:
    out_of_order = [accepted(1, slot) for slot in range(100, 100 + SLOTS_MAX, 2)] + [accepted(1, 101)]
    assert [slot["s"] for slot in paxos_state_after(*out_of_order)["slots"]][:3] == [100, 101, 102]
    too_many_slots = [accepted(1, slot) for slot in range(1, 3 * SLOTS_MAX)]
    # Slot 5 has already been evicted when node 2 reports it.
    slots = paxos_state_after(*too_many_slots, accepted(2, 5), accepted(2, 3 * SLOTS_MAX - 1))["slots"]
    assert [slot["s"] for slot in slots] == list(range(2 * SLOTS_MAX, 3 * SLOTS_MAX))
    assert "2" in slots[-1]["at"]


def test_status_report_fills_in_slots_of_a_node_that_caught_up() -> None:
    status = {"role": "follower", "state": "up", "watermark": 4, "applied": 4}
    paxos_state = paxos_state_after(
        accepted(1, 3),
        accepted(1, 4),
        accepted(1, 5),
        {"k": "agg", "ts": 9 * PACE_US + 5, "inc": 1, "window": 100, "nodes": {"3": status}},
    )
    caught_up = {"b": [0, 0], "accepted": 0, "chosen": 9 * PACE_US + 5, "applied": 9 * PACE_US + 5}
    assert [slot["at"].get("3") for slot in paxos_state["slots"]] == [caught_up, caught_up, None]
    assert paxos_state["pace"] == [{"ts": 9 * PACE_US, "at": {"3": [4, 4]}}]


def test_slot_lists_a_bounded_number_of_transactions() -> None:
    apply_events = [event("tx.apply", 2, tx=f"a-{n}", s=4, outcome="committed") for n in range(20)]
    (slot,) = paxos_state_after(event("tx.lock", 1, tx="b-1", s=4), *apply_events, apply_events[0])["slots"]
    assert slot["tx"] == ["b-1", *(f"a-{n}" for n in range(SLOT_TX_MAX - 1))]


def test_an_answered_transaction_keeps_the_slot_and_the_reason_of_its_coordinator() -> None:
    reply = event("tx.reply", 1, tx="a-1", s=4, outcome="aborted", why="insufficient_funds", ms=2.5)
    participant = event("tx.apply", 4, tx="a-1", s=9, cl=2, outcome="aborted")
    (entry,) = fold_all(INITIAL_STATE, [reply, participant])["tx"]
    assert (entry["cl"], entry["s"], entry["why"], entry["applied"]) == (1, 4, "insufficient_funds", [4])


def test_view_shows_candidate_reason_and_promises() -> None:
    """``silent`` is the unresponsive old leader, ``led`` when node 2 won, ``again`` the reproposed slots."""
    (view,) = paxos_state_after(
        event("paxos.ballot", 3, 90, b=[2, 2]),
        event("paxos.ballot", 2, 100, q=7, b=[2, 2], why="heartbeat_timeout", since_ms=143.5, silent=1),
        event("paxos.leader", 3, 110, b=[2, 2], leader=2, w=40),
        event("paxos.leader", 2, 120, b=[2, 2], leader=2, w=40, quorum=[2, 3], again=[41]),
        event("paxos.leader", 1, 130, b=[2, 2], leader=0, w=40),
    )["views"]
    assert view == {
        "b": [2, 2],
        "n": 2,
        "ts": 100,
        "q": 7,
        "why": "heartbeat_timeout",
        "since_ms": 143.5,
        "silent": 1,
        "promised": [3, 2],
        "led": 120,
        "w": 40,
        "quorum": [2, 3],
        "again": [41],
    }


def test_views_are_sorted_and_bounded() -> None:
    ballots = [event("paxos.ballot", 2, b=[number, 2]) for number in (5, 3, *range(6, 60))]
    views = paxos_state_after(*ballots)["views"]
    assert len(views) == VIEWS_MAX
    assert [view["b"][0] for view in views] == list(range(60 - VIEWS_MAX, 60))


def message(kind: str, mid: str, ts: int, m: str = "accept", **fields: Any) -> dict[str, Any]:
    """An event about a message from node 1 to node 2. ``mid`` is the message's id and ``m`` its type."""
    return event(f"msg.{kind}", 1, ts, to=2, m=m, mid=mid, bytes=9, **fields)


def test_send_and_receive_are_matched_in_either_order() -> None:
    slot_fields = {"s": 4, "b": [1, 1], "w": 3}
    paxos_state = paxos_state_after(
        message("recv", "x", 12, **slot_fields),
        message("send", "y", 11, m="promise", b=[2, 2], again=[5]),
        message("send", "x", 10, **slot_fields),
        message("recv", "y", 13, m="promise", b=[2, 2], again=[5]),
        message("drop", "", 14, **slot_fields, why="cut"),
        message("send", "z", 15, m="tx.prepare"),
        message("send", "h", 16, m="heartbeat"),
    )
    delivered, dropped = paxos_state["messages"]
    assert delivered == {
        "mid": "x",
        "m": "accept",
        "n": 1,
        "to": 2,
        "sent": 10,
        "got": 12,
        "lost": "",
        **slot_fields,
    }
    assert (dropped["sent"], dropped["got"], dropped["lost"]) == (14, 0, "cut")
    (promise,) = paxos_state["elections"]
    assert (promise["sent"], promise["got"], promise["s"], promise["again"]) == (11, 13, 0, [5])


def test_messages_and_pace_are_bounded() -> None:
    sends = [message("send", str(index), index, s=1, b=[1, 1]) for index in range(2 * MESSAGES_MAX)]
    status_events = [
        {"k": "agg", "ts": index * PACE_US, "inc": 1, "window": 100, "nodes": {"1": {"watermark": index}}}
        for index in range(2 * PACE_MAX)
    ]
    paxos_state = paxos_state_after(*sends, *status_events)
    assert paxos_state["messages"][0]["mid"] == str(MESSAGES_MAX)
    assert len(paxos_state["pace"]) == PACE_MAX


def test_reset_clears_slots_and_views() -> None:
    state = fold_all(INITIAL_STATE, [accepted(1, 4), event("paxos.ballot", 2, b=[2, 2])])
    state = fold(state, {**accepted(1, 1), "inc": 2})
    assert [slot["s"] for slot in state["paxos"]["1"]["slots"]] == [1]
    assert state["paxos"]["1"]["views"] == []


@pytest.mark.parametrize(
    "later", [("owners", "heat"), ("owners", "heat", "moves", "paxos", "plans", "hg", "epoch")]
)
def test_folding_continues_from_an_old_keyframe_that_lacks_newer_keys(later: tuple[str, ...]) -> None:
    """``later`` lists the keys that were added to the state after the keyframe (a snapshot) was stored."""
    old_keyframe = {name: value for name, value in INITIAL_STATE.items() if name not in later}
    flip = event("mig.flip", 1, plan="p", batch=1, to=2, accounts=[7], epochs=[1])
    state = fold_all(old_keyframe, [accepted(1, 4), flip])
    assert [slot["s"] for slot in state["paxos"]["1"]["slots"]] == [4]
    assert state["owners"] == {"7": [2, 1]}
    assert set(state) == set(empty())
    assert "owners" not in old_keyframe


def test_feed_shows_an_election_once_whichever_node_reports_first() -> None:
    candidacy = event("paxos.ballot", 2, 5, b=[2, 2], why="heartbeat_timeout")
    leader_report = event("paxos.leader", 2, 7, b=[2, 2], leader=2, w=4, quorum=[2, 3])
    follower_report = event("paxos.leader", 3, 8, b=[2, 2], leader=2, w=4)
    leader_status = {"role": "leader", "ballot": [2, 2], "state": "up"}
    status_event = {"k": "agg", "ts": 9, "inc": 1, "nodes": {"2": leader_status}}

    def feed_after(*events: dict[str, Any]) -> list[tuple[Any, ...]]:
        feed = fold_all(INITIAL_STATE, [event("node.up", 2), *events])["feed"]
        return sorted(
            (entry["k"], entry["n"], entry.get("quorum")) for entry in feed if entry["k"] != "node.up"
        )

    expected_feed = [("paxos.ballot", 2, None), ("paxos.leader", 2, [2, 3])]
    assert feed_after(candidacy, leader_report, follower_report) == expected_feed
    assert feed_after(follower_report, candidacy, leader_report) == expected_feed
    assert feed_after(candidacy, follower_report, leader_report) == expected_feed
    assert feed_after(status_event, candidacy, leader_report, follower_report) == expected_feed
    stale_election = [
        event("paxos.ballot", 3, 10, b=[1, 3]),
        event("paxos.leader", 3, b=[1, 3], leader=3, w=1),
    ]
    assert feed_after(candidacy, leader_report, *stale_election) == expected_feed
