"""In an idle cluster, a follower buffers its leader's heartbeats and processes them later."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.core.step_io import Receive
from consensus.node.runtime import Node
from consensus.protocol.messages.paxos import Heartbeat, PreVote
from consensus.protocol.types import Ballot
from tests.node.cluster import Bank, topology
from tests.waiting import until


@pytest.fixture
async def bank(tmp_path: Path) -> AsyncIterator[Bank]:
    bank = Bank(topology(), tmp_path)
    bank.start()
    yield bank
    await bank.close()


async def follower_with_buffered_heartbeat(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> tuple[Node, list[Any]]:
    """Wait until a follower has buffered a heartbeat. Returns the node and a list of its future inputs."""
    leader = await bank.leader()
    node = next(running.node for node_id, running in bank.nodes.items() if node_id != leader)
    await until(lambda: leader in node._server.peers and node._server.peers[leader][1]._idle_messages)
    inputs: list[Any] = []
    monkeypatch.setattr(node.engine, "enqueue", inputs.append)
    return node, inputs


async def test_buffered_heartbeats_are_processed_before_a_pre_vote(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The heartbeats show that the leader is alive, which is a reason to refuse the pre-vote."""
    node, inputs = await follower_with_buffered_heartbeat(bank, monkeypatch)
    candidate = next(node_id for node_id in node._server.peers if node_id != node.replica.acceptor.leader)
    pre_vote = PreVote(Ballot(9, candidate), 0)
    node.peer_frame(candidate, node.incarnation, [pre_vote])
    *heartbeats, last_input = inputs
    assert last_input == Receive(candidate, [pre_vote])
    assert heartbeats and all(
        type(heartbeat.messages[0]) is Heartbeat and heartbeat.arrived_us for heartbeat in heartbeats
    )


async def test_buffered_heartbeats_are_discarded_when_a_node_fails_and_recovers(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, inputs = await follower_with_buffered_heartbeat(bank, monkeypatch)
    _, wire = node._server.peers[node.replica.acceptor.leader]
    heartbeats = list(wire._idle_messages)
    node.fail()
    wire._idle_messages += heartbeats  # as if more heartbeats had arrived during the failure
    node.recover()
    node.process_idle()
    assert not inputs
