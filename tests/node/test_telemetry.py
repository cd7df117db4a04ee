"""Tests of the telemetry that a node sends to *watchers*, the operators that have called ``watch``.

A watcher chooses how often it gets the node's status (``hz``), and how detailed the trace events are
(``level``, from 0 to 2). An ``agg`` event holds the counts of one time *window*.

Events have short keys, which docs/trace.md describes. The most common ones here are:

* ``k``: the kind of event.
* ``n`` and ``ns``: the node, and its sequence number for the event. In a message event, ``n`` is the sender.
* ``m`` and ``mid``: the type and the id of a message.
* ``s`` and ``b``: the slot, and the ballot as [round, node].
"""

import asyncio
from collections import Counter
from functools import partial
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.operator import Operator
from consensus.node import telemetry as telemetry_module
from consensus.protocol.messages.control import Telemetry
from consensus.trace import schema
from consensus.trace.electiontrace import KINDS as ELECTION_KINDS
from tests.node.cluster import SECRET, Bank
from tests.waiting import until


class Watcher:
    """An operator that watches a node and stores its telemetry."""

    def __init__(self, bank: Bank, node: int) -> None:
        self.messages: list[Telemetry] = []
        address = bank.topology.nodes[node]
        self.operator = Operator(address.host, address.port, SECRET, on_telemetry=self._store_message)

    def _store_message(self, message: Telemetry) -> None:
        self.messages.append(message)

    @property
    def events(self) -> list[dict[str, Any]]:
        return [event for message in self.messages for event in message.events]

    def kinds(self) -> Counter[str]:
        return Counter(event["k"] for event in self.events)

    async def until_kinds(self, *kinds: str) -> None:
        await until(lambda: set(kinds) <= self.kinds().keys())


async def run_transfers(bank: Bank, count: int) -> None:
    client = BankClient(bank.topology, SECRET)
    await client.start()
    for _ in range(count):
        assert (await client.transfer(1, 2, 1, deadline_s=15.0)).outcome == "committed"
    await client.close()


ELECTION_MESSAGES = {"prevote", "prepare", "promise", "newview", "nack"}


async def test_level_0_reports_only_status_counts_and_elections(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=0)
    await run_transfers(bank, 3)
    await until(lambda: len(watcher.messages) >= 5)
    async with asyncio.timeout(20):
        while "agg" not in watcher.kinds():
            await run_transfers(bank, 20)
    election_events = [
        e for e in watcher.events if e["k"] in ELECTION_KINDS or e.get("m") in ELECTION_MESSAGES
    ]
    assert {event["k"] for event in watcher.events if event not in election_events} == {"agg"}
    assert all("links" not in event for event in watcher.events)
    assert [message.seq for message in watcher.messages] == list(range(1, len(watcher.messages) + 1))
    assert watcher.messages[-1].status["node"] == leader
    assert bank.nodes[leader].node.replica.trace_level == 0
    await watcher.operator.call("watch", hz=0.0, level=0)
    count = len(watcher.messages)
    await asyncio.sleep(0.1)
    assert len(watcher.messages) == count
    await watcher.operator.close()


@pytest.mark.usefixtures("short_startup_grace")
async def test_follower_reports_an_election_at_level_0(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, next(node for node in bank.nodes if node != leader))
    await watcher.operator.call("watch", hz=50.0, level=0)
    await bank.call(leader, "fail")
    await watcher.until_kinds("paxos.ballot")
    await bank.call(leader, "recover")
    await watcher.operator.close()


async def test_idle_node_runs_no_window_timer(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=0)
    telemetry = bank.nodes[leader].node.telemetry
    await until(lambda: telemetry._window_timer is None)
    telemetry.count_latency(bucket=3)
    assert telemetry._window_timer is not None, "a reply starts a window"
    await watcher.until_kinds("agg")
    await until(lambda: telemetry._window_timer is None)
    await watcher.operator.close()


async def test_bulks_are_counted_when_they_run_and_not_when_a_page_opens(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=0)
    client = BankClient(bank.topology, SECRET)
    await client.start()
    await until(lambda: bank.nodes[leader].node.telemetry._window_timer is None)
    await client.transfer_many([1, 2] * 4, [2, 1] * 4, [1] * 8, deadline_s=15.0)
    await client.close()

    def committed() -> int:
        return sum(
            event["tx"]["committed"] for event in watcher.events if event["k"] == "agg" and "tx" in event
        )

    await until(lambda: committed() == 8)
    await watcher.operator.call("watch", hz=50.0, level=1)
    await until(lambda: any("links" in event for event in watcher.events))
    assert committed() == 8
    await watcher.operator.close()


async def test_heartbeats_alone_are_counted_over_longer_windows(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=1)
    await until(lambda: any(event.get("links") and event["window"] >= 400 for event in watcher.events))
    await watcher.operator.close()


async def test_second_watcher_does_not_restart_the_window(bank: Bank) -> None:
    leader = await bank.leader()
    watcher, second_watcher = Watcher(bank, leader), Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=0)
    telemetry = bank.nodes[leader].node.telemetry
    await until(lambda: telemetry._window_timer is None)
    totals_at_start = telemetry._totals_at_window_start
    await second_watcher.operator.call("watch", hz=50.0, level=0)
    assert telemetry._totals_at_window_start is totals_at_start
    await second_watcher.operator.call("watch", hz=0.0, level=0)
    await watcher.operator.call("watch", hz=20.0, level=1)
    assert telemetry._totals_at_window_start is totals_at_start, (
        "changing the first watcher's rate and level does not restart the window either"
    )
    await watcher.operator.close()
    await second_watcher.operator.close()


async def test_counter_reset_gives_no_negative_count(bank: Bank) -> None:
    leader = await bank.leader()
    await run_transfers(bank, 3)
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=50.0, level=1)
    await bank.call(leader, "counters", reset=True)
    await run_transfers(bank, 1)

    def committed_per_window() -> list[int]:
        return [event["tx"]["committed"] for event in watcher.events if "tx" in event and event["k"] == "agg"]

    await until(lambda: 1 in committed_per_window())
    assert min(committed_per_window()) >= 0
    await watcher.operator.close()


async def test_level_1_reports_slots_transactions_and_windows(bank: Bank) -> None:
    leader = await bank.leader()
    watcher = Watcher(bank, leader)
    await watcher.operator.call("watch", hz=20.0, level=1)
    await run_transfers(bank, 5)
    await watcher.until_kinds("paxos.accepted", "paxos.chosen", "paxos.applied", "tx.apply", "agg")
    await watcher.until_kinds("tx.submit", "tx.reply")
    await until(lambda: sum(event["tx"]["committed"] for event in watcher.events if "hist" in event) >= 5)
    message_types = {event["m"] for event in watcher.events if event["k"].startswith("msg.")}
    assert message_types <= {"accept", "accepted", "commit", "heartbeat"}, (
        "level 1 traces only the messages that concern slots"
    )
    for event in watcher.events:
        assert schema.problems(event) == [], event
        reporting_node = event["to"] if event["k"] == "msg.recv" else event["n"]
        assert (reporting_node, event["cl"], event["inc"]) == (leader, 1, 1)
    sequence_numbers = [event["ns"] for event in watcher.events]
    assert sequence_numbers == sorted(set(sequence_numbers))
    windows = [event for event in watcher.events if "hist" in event]
    leader_links = {f"{leader}>{node}" for node in bank.nodes if node != leader}
    # In a window, "links" counts messages per link, "hist" latencies, and "heat" account accesses.
    assert set().union(*(window["links"] for window in windows)) == leader_links
    assert sum(window["links"].get(min(leader_links), {}).get("accept", 0) for window in windows) >= 5
    assert sum(sum(window["hist"].values()) for window in windows) == 5
    await until(lambda: sum(sum(event.get("heat", {}).values()) for event in watcher.events) >= 10)
    await watcher.operator.close()
    await until(lambda: bank.nodes[leader].node.replica.trace_level == -1)  # tracing is off
    assert all(wire.on_sent is None for _, wire in bank.nodes[leader].node._peers.connections.values())


def occur_in_order(steps: list[str], *expected_steps: str) -> bool:
    """Whether all of ``expected_steps`` occur in ``steps``, with their first occurrences in this order."""
    first_positions = [steps.index(step) for step in expected_steps if step in steps]
    return len(first_positions) == len(expected_steps) and first_positions == sorted(first_positions)


def has_applied(watcher: Watcher, slot: int) -> bool:
    return any(event["k"] == "tx.apply" and event["s"] == slot for event in watcher.events)


def has_sent(watcher: Watcher, message_ids: set[str]) -> bool:
    return message_ids <= {event["mid"] for event in watcher.events if event["k"] == "msg.send"}


async def test_every_node_reports_the_steps_and_messages_of_a_slot(bank: Bank) -> None:
    leader = await bank.leader()
    watchers = {node: Watcher(bank, node) for node in bank.nodes}
    for watcher in watchers.values():
        await watcher.operator.call("watch", hz=20.0, level=1)
    await run_transfers(bank, 1)

    def slot_steps(node: int, slot: int) -> list[str]:
        """A node's events for a slot, in order. Each is given by its message type, or else by its kind."""
        slot_events = [event for event in watchers[node].events if event.get("s") == slot]
        return [
            event.get("m") or event["k"] for event in sorted(slot_events, key=lambda e: (e["ts"], e["ns"]))
        ]

    slot = bank.nodes[leader].node.replica.machine.state.slot
    for watcher in watchers.values():
        await until(partial(has_applied, watcher, slot))
    # Only first occurrences are compared, because a busy machine may send an Accept again.
    # The slot may also be chosen before the slower follower has written it to disk.
    assert occur_in_order(
        slot_steps(leader, slot), "paxos.accepted", "accept", "accepted", "paxos.chosen", "tx.apply"
    )
    acknowledging_followers = 0
    for node in bank.nodes.keys() - {leader}:
        # A heartbeat can announce the commit too.
        steps = ["commit" if step == "heartbeat" else step for step in slot_steps(node, slot)]
        assert occur_in_order(steps, "accept", "paxos.accepted")
        # The trace of a slot ends when it is applied. A slow disk may finish after that.
        acknowledging_followers += occur_in_order(steps, "paxos.accepted", "accepted")
        assert occur_in_order(steps, "paxos.accepted", "commit", "paxos.chosen", "paxos.applied", "tx.apply")
    assert acknowledging_followers, "a majority has accepted the slot before it was chosen"
    applied_event = next(e for e in watchers[leader].events if e["k"] == "paxos.applied" and e["s"] == slot)
    assert (applied_event["has"], applied_event["count"]) == (["transfer"], 1)
    receive_events = [
        e for watcher in watchers.values() for e in watcher.events if e["k"] == "msg.recv" and e["s"] == slot
    ]
    assert receive_events
    for node, watcher in watchers.items():
        # The sender of a message may report it after the receiver has.
        await until(
            partial(has_sent, watcher, {event["mid"] for event in receive_events if event["n"] == node})
        )
    for watcher in watchers.values():
        await watcher.operator.close()


async def test_election_at_level_0_shows_reason_quorum_and_cause(bank: Bank) -> None:
    leader = await bank.leader()
    watchers = {node: Watcher(bank, node) for node in bank.nodes}
    for watcher in watchers.values():
        await watcher.operator.call("watch", hz=20.0, level=0)
    await run_transfers(bank, 1)
    await bank.call(leader, "fail")
    new_leader = await bank.leader(besides=leader)
    await watchers[new_leader].until_kinds("timer.fire", "paxos.ballot", "paxos.leader", "msg.recv")
    own_ballot_events = [
        event for event in watchers[new_leader].events if event.get("b", [0, 0])[1] == new_leader
    ]
    candidacy = next(event for event in own_ballot_events if event["k"] == "paxos.ballot")
    assert (candidacy["why"], candidacy["silent"]) == ("heartbeat_timeout", leader)
    assert candidacy["since_ms"] >= bank.topology.timings.election_min_ms
    victory = next(event for event in own_ballot_events if event["k"] == "paxos.leader")
    assert (victory["b"], victory["leader"]) == (candidacy["b"], new_leader)
    assert len(victory["quorum"]) == 2 and new_leader in victory["quorum"]
    event_by_number = {event["ns"]: event for event in watchers[new_leader].events}
    assert event_by_number[victory["by"]]["m"] == "promise"  # "by" is the event that caused this one
    assert {e["m"] for e in watchers[new_leader].events if e["k"] == "msg.send"} >= {
        "prevote",
        "prepare",
        "newview",
    }
    for watcher in watchers.values():
        assert [schema.problems(event) for event in watcher.events if schema.problems(event)] == []
        await watcher.operator.close()


async def test_level_2_send_and_receive_events_match(bank: Bank) -> None:
    leader = await bank.leader()
    follower = next(node for node in bank.nodes if node != leader)
    leader_watcher, follower_watcher = Watcher(bank, leader), Watcher(bank, follower)
    await follower_watcher.operator.call("watch", hz=20.0, level=2)
    await leader_watcher.operator.call("watch", hz=20.0, level=2)
    await run_transfers(bank, 3)

    def check_message_pairs() -> set[str]:
        """Check that both nodes describe each message alike. Returns the types of the checked messages."""
        sent_by_id = {
            e["mid"]: e for e in leader_watcher.events if e["k"] == "msg.send" and e["to"] == follower
        }
        received_by_id = {
            e["mid"]: e for e in follower_watcher.events if e["k"] == "msg.recv" and e["n"] == leader
        }
        common_ids = sent_by_id.keys() & received_by_id.keys()
        for message_id in common_ids:
            for field in ("n", "to", "m", "bytes"):
                assert sent_by_id[message_id][field] == received_by_id[message_id][field]
            assert sent_by_id[message_id]["lc"] < received_by_id[message_id]["lc"]  # Lamport clocks
        return {sent_by_id[message_id]["m"] for message_id in common_ids}

    await until(lambda: {"accept", "heartbeat"} <= check_message_pairs())
    for event in [*leader_watcher.events, *follower_watcher.events]:
        assert schema.problems(event) == [], event
    await bank.call(leader, "link", to=follower, cut=True)
    await leader_watcher.until_kinds("link.cut", "msg.drop")
    await bank.call(leader, "heal")
    await leader_watcher.until_kinds("link.heal")
    await leader_watcher.operator.close()
    await follower_watcher.operator.close()


async def test_fail_and_recover_are_reported(bank: Bank) -> None:
    watcher = Watcher(bank, 2)
    await watcher.operator.call("watch", hz=20.0, level=1)
    await bank.call(2, "fail")
    await bank.call(2, "recover")
    await watcher.until_kinds("node.fail", "node.recover")
    await watcher.operator.close()


async def test_events_beyond_the_buffer_limit_are_counted_as_dropped(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(telemetry_module, "BUFFER_EVENTS_MAX", 10)
    monkeypatch.setattr(telemetry_module, "MESSAGE_EVENTS_MAX", 4)
    watcher = Watcher(bank, 1)
    await watcher.operator.call("watch", hz=5.0, level=1)
    node = bank.nodes[1].node
    for number in range(25):
        node.telemetry.note("mark", text=str(number))
    await until(lambda: sum(message.dropped for message in watcher.messages) >= 15)
    assert max(len(message.events) for message in watcher.messages) == 4
    marks = [event["text"] for event in watcher.events if event["k"] == "mark"]
    assert marks == [str(number) for number in range(len(marks))]
    assert len(marks) <= 10
    await watcher.operator.close()


async def test_two_watchers_each_get_their_own_level(bank: Bank) -> None:
    level_0_watcher, level_2_watcher = Watcher(bank, 1), Watcher(bank, 1)
    await level_0_watcher.operator.call("watch", hz=20.0, level=0)
    await level_2_watcher.operator.call("watch", hz=20.0, level=2)
    await level_2_watcher.until_kinds("msg.send")
    assert {event["k"] for event in level_0_watcher.events} <= {"agg"}, "every watcher gets the counters"
    await level_2_watcher.operator.close()
    await until(lambda: bank.nodes[1].node.telemetry.level == 0)
    await level_0_watcher.operator.close()
