"""Nodes trace every step of a kept transaction.

These events reach even a watcher (an operator that receives telemetry) at the lowest trace level, 0.
Events have short keys: ``k`` is the kind, ``n`` the node, ``m`` the message type and ``mid`` the message id.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED
from consensus.protocol.types import KEPT_PREFIX, NodeId, TxId, parse_tx_id
from consensus.trace import schema
from tests.node.cluster import SECRET, Bank, topology
from tests.node.test_telemetry import Watcher
from tests.waiting import until


@pytest.fixture
async def two_clusters(tmp_path: Path) -> AsyncIterator[Bank]:
    bank = Bank(topology(clusters=2), tmp_path)
    bank.start()
    yield bank
    await bank.close()


async def _watch_all_nodes(bank: Bank, level: int) -> dict[NodeId, Watcher]:
    watchers = {node: Watcher(bank, node) for node in bank.nodes}
    for watcher in watchers.values():
        await watcher.operator.call("watch", hz=50.0, level=level)
    return watchers


async def _close_watchers(watchers: dict[NodeId, Watcher]) -> None:
    for watcher in watchers.values():
        await watcher.operator.close()


async def _wait_for_event_kinds(
    watchers: dict[NodeId, Watcher], kinds_by_node: dict[NodeId, set[str]]
) -> None:
    async with asyncio.timeout(15):
        for node, kinds in kinds_by_node.items():
            await watchers[node].until_kinds(*kinds)


async def test_every_step_of_a_kept_transaction_is_traced_at_level_0(two_clusters: Bank) -> None:
    watchers = await _watch_all_nodes(two_clusters, level=0)
    async with BankClient(two_clusters.topology, SECRET) as client:
        # The tuple alternates account and change: account 3 (cluster 1) pays 7 to account 33 (cluster 2).
        result = await client.submit((3, -7, 33, 7), keep=True, deadline_s=15.0)
    assert result.outcome == COMMITTED
    assert result.id.session.startswith(KEPT_PREFIX)
    coordinator, participant = two_clusters.topology.clusters
    leader_by_cluster = {
        cluster.id: next(n for n in cluster.members if two_clusters.nodes[n].node.replica.leads)
        for cluster in (coordinator, participant)
    }
    kinds_by_node = {node: {"tx.lock", "tx.apply"} for node in two_clusters.nodes}
    kinds_by_node[leader_by_cluster[1]] |= {"tx.submit", "tx.decide", "tx.reply", "msg.send", "msg.recv"}
    kinds_by_node[leader_by_cluster[2]] |= {"tx.vote", "msg.send", "msg.recv"}
    await _wait_for_event_kinds(watchers, kinds_by_node)

    def is_decision_acknowledged() -> bool:
        return any(e["k"] == "msg.recv" and e["m"] == "tx.ack" for e in watchers[leader_by_cluster[1]].events)

    await until(is_decision_acknowledged)
    all_events = [event for watcher in watchers.values() for event in watcher.events]
    assert [schema.problems(event) for event in all_events if schema.problems(event)] == []
    tx_events = [event for event in all_events if isinstance(event.get("tx"), str)]
    assert {event["tx"] for event in tx_events} == {str(result.id)}
    submit_event = next(event for event in tx_events if event["k"] == "tx.submit")
    submit_fields = (submit_event["from"], submit_event["to"], submit_event["amt"], submit_event["keep"])
    assert submit_fields == (3, 33, 7, True)
    node_account_locks = {(event["n"], *event["accounts"]) for event in tx_events if event["k"] == "tx.lock"}
    expected_locks = {(n, 3) for n in coordinator.members} | {(n, 33) for n in participant.members}
    assert node_account_locks == expected_locks
    assert all(event["outcome"] == "committed" for event in tx_events if "outcome" in event)
    _check_commit_messages(tx_events, leader_by_cluster)
    await _close_watchers(watchers)


def _check_commit_messages(tx_events: list[dict[str, Any]], leader_by_cluster: dict[int, NodeId]) -> None:
    """Check that each type of two-phase commit message went from one cluster's leader to the other's."""
    sent_type_by_id = {e["mid"]: e["m"] for e in tx_events if e["k"] == "msg.send"}
    received_by_id = {e["mid"]: (e["m"], e["n"], e["to"]) for e in tx_events if e["k"] == "msg.recv"}
    assert set(sent_type_by_id.values()) == {"tx.prepare", "tx.vote", "tx.decision", "tx.ack"}
    to_participant = (leader_by_cluster[1], leader_by_cluster[2])
    to_coordinator = (leader_by_cluster[2], leader_by_cluster[1])
    route_by_type = {
        "tx.prepare": to_participant,
        "tx.vote": to_coordinator,
        "tx.decision": to_participant,
        "tx.ack": to_coordinator,
    }
    for message_type, route in route_by_type.items():
        assert any(
            (received_type, sender, receiver) == (message_type, *route)
            and sent_type_by_id[message_id] == message_type
            for message_id, (received_type, sender, receiver) in received_by_id.items()
        )


async def test_only_kept_transactions_are_traced_at_level_0(two_clusters: Bank) -> None:
    watchers = await _watch_all_nodes(two_clusters, level=0)
    async with BankClient(two_clusters.topology, SECRET) as client:
        for keep in (False, True):
            cross_result = await client.submit((3, -7, 33, 7), keep=keep, deadline_s=15.0)
            assert cross_result.outcome == COMMITTED
            local_result = await client.submit((4, -7, 5, 7), keep=keep, deadline_s=15.0)
            assert local_result.outcome == COMMITTED
    leader = next(
        n for n in two_clusters.topology.clusters[0].members if two_clusters.nodes[n].node.replica.leads
    )
    await until(lambda: sum(e["k"] == "tx.reply" for e in watchers[leader].events) >= 2)
    traced_ids = {
        e["tx"] for watcher in watchers.values() for e in watcher.events if e["k"].startswith("tx.")
    }
    assert traced_ids == {str(cross_result.id), str(local_result.id)}
    await _close_watchers(watchers)


async def test_kept_transaction_that_aborts_traces_the_no_vote_and_its_reason(two_clusters: Bank) -> None:
    watchers = await _watch_all_nodes(two_clusters, level=0)
    async with BankClient(two_clusters.topology, SECRET) as client:
        overdraft = await client.submit((3, -3, 33, -900, 4, 903), keep=True, deadline_s=15.0)
    assert (overdraft.outcome, overdraft.reason) == ("aborted", "insufficient_funds")

    participant_nodes = two_clusters.topology.clusters[1].members
    voter = next(node for node in participant_nodes if two_clusters.nodes[node].node.replica.leads)
    await _wait_for_event_kinds(watchers, {voter: {"tx.vote"}})
    votes = [e for e in watchers[voter].events if e["k"] == "tx.vote" and e["tx"] == str(overdraft.id)]
    # If the vote is late, the coordinator repeats its prepare, and gets the same vote again.
    prepares = [e for e in watchers[voter].events if e["k"] == "msg.recv" and e["m"] == "tx.prepare"]
    assert {(e["yes"], e["why"]) for e in votes} == {(False, "insufficient_funds")}
    assert len(votes) <= len(prepares)
    await _close_watchers(watchers)


async def test_vote_that_a_cut_link_drops_is_traced_at_level_0(two_clusters: Bank) -> None:
    watchers = await _watch_all_nodes(two_clusters, level=0)
    coordinator, participant = two_clusters.topology.clusters
    for source in participant.members:
        for target in coordinator.members:
            await two_clusters.call(source, "link", to=target, cut=True)
    async with BankClient(two_clusters.topology, SECRET) as client:
        result = await client.submit((3, -7, 33, 7), keep=True, deadline_s=15.0)

    def is_traced() -> bool:
        seen = (event for watcher in watchers.values() for event in watcher.events)
        return any((e["k"], e.get("m"), e.get("tx")) == ("msg.drop", "tx.vote", str(result.id)) for e in seen)

    await until(is_traced)
    await _close_watchers(watchers)


async def test_one_client_creates_both_plain_and_kept_transaction_ids(two_clusters: Bank) -> None:
    async with BankClient(two_clusters.topology, SECRET) as client:
        plain_id, kept_id = client.new_tx_id(), client.new_tx_id(keep=True)
        assert (plain_id.session[:4] == KEPT_PREFIX, kept_id.session[:4] == KEPT_PREFIX) == (False, True)
        assert parse_tx_id(str(kept_id)) == kept_id == TxId(kept_id.session, kept_id.number)
        result = await client.submit((3, -1, 4, 1), tx_id=kept_id, deadline_s=15.0)
        assert (result.outcome, result.id) == (COMMITTED, kept_id)
        assert client.new_tx_id(keep=True).session == kept_id.session


async def test_a_read_is_traced_with_the_round_that_confirms_it(two_clusters: Bank) -> None:
    watchers = await _watch_all_nodes(two_clusters, level=1)
    async with BankClient(two_clusters.topology, SECRET) as client:
        read = await client.read([3], deadline_s=15.0)

    def find(**fields: Any) -> list[dict[str, Any]]:
        reported = (event for watcher in watchers.values() for event in watcher.events)
        return [event for event in reported if fields.items() <= event.items()]

    await until(lambda: bool(find(k="read.reply", outcome="answered")))
    (reply,) = find(k="read.reply", outcome="answered")
    assert reply["balances"] == [read.values[3][1]]
    assert find(k="read.ask", read=reply["read"], accounts=[3], level="linearizable")
    ack = find(k="msg.recv", m="read.ack", to=reply["n"])[-1]
    await until(lambda: bool(find(k="msg.send", mid=ack["mid"])))
    assert find(k="msg.recv", m="read.confirm", to=ack["n"], round=ack["round"])
    assert [problem for event in find() for problem in schema.problems(event)] == []
    await _close_watchers(watchers)
