"""Idle heartbeats, which a real node stores and processes later."""

from __future__ import annotations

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


async def follower_with_heartbeats(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> tuple[Node, list[Any]]:
    """A follower that has stored a heartbeat, and what it receives from now on."""
    leader = await bank.leader()
    node = next(running.node for me, running in bank.nodes.items() if me != leader)
    await until(lambda: leader in node._server.peers and node._server.peers[leader][1]._idle_messages)
    inputs: list[Any] = []
    monkeypatch.setattr(node._engine, "enqueue", inputs.append)
    return node, inputs


async def test_a_pre_vote_comes_after_the_heartbeats_that_speak_against_it(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, inputs = await follower_with_heartbeats(bank, monkeypatch)
    other = next(me for me in node._server.peers if me != node.replica.acceptor.leader)
    vote = PreVote(Ballot(9, other), 0)
    node.peer_frame(other, node.incarnation, [vote])
    *beats, last = inputs
    assert last == Receive(other, [vote])
    assert beats and all(type(beat.messages[0]) is Heartbeat and beat.arrived_us for beat in beats)


async def test_a_failed_node_never_processes_heartbeats_that_arrived_meanwhile(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, inputs = await follower_with_heartbeats(bank, monkeypatch)
    node.fail()
    node.recover()
    node.process_idle()
    assert not inputs
