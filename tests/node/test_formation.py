"""Forming a bank: nodes without data wait until ``paxos-bank init`` starts them together.

This happens only once, so a node that loses its disk later never votes as if it were new. A node's
incarnation is 0 before it has joined the formed bank, and 1 afterwards.
"""

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.operations import formation
from consensus.client.operations.formation import form
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until

SEAL = {"number": 1, "id": "a" * 16}


@pytest.fixture
async def bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Bank]:
    """Three nodes whose topology has ``init: true``, not started."""
    bank = Bank(msgspec.structs.replace(topology(), init=True), tmp_path)
    original_call = AdminClient.call

    async def call_with_short_timeout_if_down(admin: AdminClient, node: int, name: str, **args: Any) -> Any:
        """Save time: a node that is not running will never answer."""
        if node not in bank.nodes:
            args["timeout_s"] = 0.1
        return await original_call(admin, node, name, **args)

    monkeypatch.setattr(AdminClient, "call", call_with_short_timeout_if_down)
    yield bank
    await bank.close()


def incarnations(bank: Bank) -> list[int]:
    return [running.node.incarnation for running in bank.nodes.values()]


async def test_nodes_wait_for_formation_which_happens_only_once(bank: Bank) -> None:
    bank.start(bootstrap=True)
    status = await bank.call(1, "status")
    assert (status["formed"], status["role"], status["incarnation"]) == (False, "learner", 0)
    assert "init` forms it" in status["note"]
    assert await form(bank.topology, SECRET)
    await bank.leader()
    assert incarnations(bank) == [1, 1, 1]
    statuses = [await bank.call(node, "status") for node in (1, 2, 3)]
    assert all(status["formed"] and status["role"] != "learner" for status in statuses)
    assert not await form(bank.topology, SECRET)
    assert incarnations(bank) == [1, 1, 1]


async def test_formation_fails_while_a_node_is_down(bank: Bank) -> None:
    bank.start(1, 2)
    with pytest.raises(OperatorError, match=r"nothing was changed.*node 3 cannot take part"):
        await form(bank.topology, SECRET)
    assert incarnations(bank) == [0, 0]
    bank.start(3)
    assert await form(bank.topology, SECRET)
    await bank.leader()


async def test_init_waits_for_a_late_node_if_it_is_told_to(
    bank: Bank, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(formation, "RETRY_S", 0.01)
    bank.start(1, 2)
    with pytest.raises(OperatorError, match="node 3 cannot take part"):
        await form(bank.topology, SECRET)
    forming = asyncio.create_task(form(bank.topology, SECRET, 60, print))
    await until(lambda: "waiting for node 3" in capsys.readouterr().out)
    bank.start(3)
    assert await forming


async def test_init_sees_the_leaders_while_a_node_is_away(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank.start()
    await form(bank.topology, SECRET)
    await bank.leader()
    await bank.stop(3)
    monkeypatch.undo()  # the call to node 3 takes its real time
    await formation.wait_for_leaders(bank.topology, SECRET, bank.topology.clusters)


async def test_node_that_lost_its_disk_returns_as_a_learner(bank: Bank) -> None:
    bank.start()
    await form(bank.topology, SECRET)
    await bank.identity()
    await bank.stop()
    shutil.rmtree(bank.data / "node-2")
    bank.start(2, 3)  # if node 2 voted like a new node, these two would be a majority
    await until(lambda: "majority names its bank" in bank.nodes[2].node.status()["note"])
    assert bank.nodes[2].node.replica.acceptor.learner
    assert not await form(bank.topology, SECRET)
    assert bank.nodes[2].node.replica.acceptor.learner
    bank.start(1)
    await bank.wait_status(lambda statuses: statuses[2]["role"] in ("follower", "leader"))


async def test_node_that_was_sealed_but_missed_the_begin_command_votes(bank: Bank) -> None:
    bank.start()
    for node in (1, 2, 3):
        await bank.call(node, "seal", seal=SEAL, ticket=(await bank.call(node, "formation"))["ticket"])
    await bank.stop(3)
    await bank.call(1, "begin", id=SEAL["id"])
    await until(lambda: incarnations(bank) == [1, 1])
    await bank.stop(1)
    bank.start(3)
    # Node 3 learns from node 2 that the bank is formed.
    await until(lambda: incarnations(bank) == [1, 1])
    assert not any(running.node.replica.acceptor.learner for running in bank.nodes.values())
    await bank.leader()


async def test_node_that_restarts_during_formation_refuses_to_continue(bank: Bank) -> None:
    bank.start()
    old_ticket = (await bank.call(2, "formation"))["ticket"]
    await bank.stop(2)
    bank.start(2)
    from consensus.client.errors import OperatorError

    with pytest.raises(OperatorError, match="restarted since"):
        await bank.call(2, "seal", seal=SEAL, ticket=old_ticket)
    with pytest.raises(OperatorError, match="lost that command's seal"):
        await bank.call(2, "begin", id=SEAL["id"])
    assert incarnations(bank) == [0, 0, 0]


async def test_formation_fails_if_the_nodes_have_a_different_topology(bank: Bank) -> None:
    bank.start()
    other_topology = msgspec.structs.replace(bank.topology, initial_balance=7)
    with pytest.raises(OperatorError, match="nodes 1, 2 and 3 started with another topology"):
        await form(other_topology, SECRET)
    assert incarnations(bank) == [0, 0, 0]


async def test_bank_without_init_starts_without_formation(tmp_path: Path) -> None:
    bank = Bank(topology(), tmp_path)
    bank.start()
    try:
        await bank.leader()
        with pytest.raises(OperatorError, match="start on their own"):
            await form(bank.topology, SECRET)
    finally:
        await bank.close()
