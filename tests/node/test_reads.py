"""Tests of reads on real nodes: which node answers at each consistency level, and when a lease expires."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from consensus.client.bank import BankClient
from consensus.core.step_io import ReplyTo
from consensus.node import runtime
from consensus.protocol.codec import decode_frame, frame
from consensus.protocol.messages.client import Level, ReadReplies, ReadResult
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until


@pytest.fixture(params=[False, True], ids=["no leases", "leases"])
async def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Bank]:
    """A running cluster of three, once without and once with leader leases."""
    bank = Bank(msgspec.structs.replace(topology(), lease=request.param), tmp_path)
    bank.start()
    await bank.leader()
    yield bank
    await bank.close()


@pytest.fixture
async def client(cluster: Bank) -> AsyncIterator[BankClient]:
    async with BankClient(cluster.topology, SECRET) as client:
        assert await client.ready()
        await client.read([1], Level.EVENTUAL)
        await until(lambda: all(client.dispatcher.link(node).up for node in cluster.nodes))
        yield client


def record_answering_nodes(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Returns a list to which a node's id is appended whenever that node answers a read."""
    answering_nodes: list[int] = []
    for node_id, running in bank.nodes.items():
        real_reply = running.node.reply

        def spy(
            replies: list[ReplyTo], now_us: int, node_id: int = node_id, real_reply: Any = real_reply
        ) -> None:
            answering_nodes.extend(
                node_id for reply_to in replies if isinstance(reply_to.message, ReadReplies)
            )
            real_reply(replies, now_us)

        monkeypatch.setattr(running.node, "reply", spy)
    return answering_nodes


async def test_each_consistency_level_is_served_by_the_expected_role(
    cluster: Bank, client: BankClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    result = await client.transfer(1, 2, 5)
    version = result.accounts[2]["version"]
    follower_freshness = [
        running.node.replica.paxos.freshness
        for node_id, running in cluster.nodes.items()
        if node_id != leader
    ]
    await until(lambda: all(freshness.since_us is not None for freshness in follower_freshness))
    answering_nodes = record_answering_nodes(cluster, monkeypatch)
    for level, options, is_served_by_follower in (
        (Level.LINEARIZABLE, {}, False),
        (Level.LEASE, {}, False),
        (Level.BOUNDED, {"bound_ms": 30_000}, True),
        (Level.RYW, {"versions": [version]}, True),
        (Level.EVENTUAL, {}, True),
    ):
        answering_nodes.clear()
        rows = [(await client.read([2], level, **options)).values[2] for _ in range(2)]  # type: ignore[arg-type]
        if level in (Level.LINEARIZABLE, Level.LEASE, Level.RYW):
            assert rows == [(version, 105)] * 2  # (version, balance)
        # RYW (read your writes) is exempt, because a busy follower may take too long to reach the version.
        if level != Level.RYW:
            assert {node == leader for node in answering_nodes} == {not is_served_by_follower}


async def test_a_follower_answers_a_linearizable_read(
    cluster: Bank, client: BankClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    await client.transfer(1, 2, 5)
    answering_nodes = record_answering_nodes(cluster, monkeypatch)
    client._channels[1].leadership.leader = 0  # the client does not know the leader
    results = await asyncio.gather(*(client.read([2]) for _ in range(6)))
    assert {result.values[2] for result in results} == {(1, 105)}
    assert set(answering_nodes) - {leader}


async def test_reply_is_discarded_if_its_lease_has_expired(
    cluster: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = cluster.nodes[1].node

    sent_data: list[bytes] = []
    # Add a fake client connection with the id 999, and freeze the clock at 5,000 µs.
    monkeypatch.setitem(node._clients, 999, SimpleNamespace(send=sent_data.append))  # type: ignore[arg-type]
    monkeypatch.setattr(runtime, "read_us", lambda: 5_000)
    # An expiry time of 0 means that the reply does not rely on a lease.
    for request, lease_expiry_us in ((1, 0), (2, 5_000), (3, 5_001), (4, 4_999)):
        reply = ReadReplies([ReadResult(request, 1, (0, 0))])
        node.reply([ReplyTo(999, reply, lease_expiry_us)], 1)
    sent_replies = [decode_frame(frame(1, [data], 1))[1][0] for data in sent_data]
    answered_requests = [sent_reply.results[0].request for sent_reply in sent_replies]
    assert answered_requests == [1, 3]
