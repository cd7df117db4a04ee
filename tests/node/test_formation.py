"""A bank that begins once: nodes without data wait, and one that lost its disk never votes like a new one."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.formation import FormationError, form
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until


@pytest.fixture
async def bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Bank]:
    """Three nodes whose topology has ``init: true``, not started."""
    bank = Bank(msgspec.structs.replace(topology(), init=True), tmp_path)
    call = AdminClient.call

    async def call_briefly_if_down(admin: AdminClient, node: int, name: str, **args: Any) -> Any:
        """A node that is not running cannot answer, however long it is waited for."""
        if node not in bank.nodes:
            args["timeout_s"] = 0.1
        return await call(admin, node, name, **args)

    monkeypatch.setattr(AdminClient, "call", call_briefly_if_down)
    yield bank
    await bank.close()


def incarnations(bank: Bank) -> list[int]:
    return [running.node.incarnation for running in bank.nodes.values()]


async def test_nodes_wait_until_the_bank_is_formed_once(bank: Bank) -> None:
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


async def test_nothing_begins_while_a_node_is_missing(bank: Bank) -> None:
    bank.start(1, 2)
    with pytest.raises(FormationError, match="node 3 cannot take part, so nothing was formed"):
        await form(bank.topology, SECRET)
    assert incarnations(bank) == [0, 0]
    bank.start(3)
    assert await form(bank.topology, SECRET)
    await bank.leader()


async def test_a_lost_disk_comes_back_as_a_learner(bank: Bank) -> None:
    bank.start()
    await form(bank.topology, SECRET)
    await bank.leader()
    await bank.stop()
    shutil.rmtree(bank.data / "node-2")
    bank.start(2, 3)  # a new node 2 and node 3 would be a majority
    await until(lambda: bank.nodes[2].node.incarnation == 1)
    assert bank.nodes[2].node.replica.acceptor.learner
    assert not await form(bank.topology, SECRET)
    assert bank.nodes[2].node.replica.acceptor.learner
    bank.start(1)
    await bank.wait_status(lambda found: found[2]["role"] in ("follower", "leader"))


async def test_a_node_that_missed_the_command_votes_because_of_its_record(bank: Bank) -> None:
    bank.start()
    for node in (1, 2, 3):
        process = (await bank.call(node, "formation"))["process"]
        await bank.call(node, "allow_formation", process=process)
    await bank.stop(3)
    await bank.call(1, "form")
    await until(lambda: incarnations(bank) == [1, 1])
    await bank.stop(1)
    bank.start(3)
    await until(lambda: incarnations(bank) == [1, 1])  # node 2 has told node 3
    assert not any(running.node.replica.acceptor.learner for running in bank.nodes.values())
    await bank.leader()


async def test_a_node_restarted_since_it_was_asked_gives_no_leave(bank: Bank) -> None:
    bank.start()
    before = (await bank.call(2, "formation"))["process"]
    await bank.stop(2)
    bank.start(2)
    from consensus.client.errors import OperatorError

    with pytest.raises(OperatorError, match="restarted during formation"):
        await bank.call(2, "allow_formation", process=before)
    with pytest.raises(OperatorError, match="not every node is known to be empty"):
        await bank.call(2, "form")
    with pytest.raises(OperatorError, match="not formed"):
        await bank.call(2, "reset", incarnation=1)
    assert incarnations(bank) == [0, 0, 0]


async def test_another_topology_on_a_host_is_noticed(bank: Bank) -> None:
    bank.start()
    other = msgspec.structs.replace(bank.topology, initial_balance=7)
    with pytest.raises(FormationError, match="nodes 1, 2, 3 started with another topology"):
        await form(other, SECRET)
    assert incarnations(bank) == [0, 0, 0]


async def test_other_banks_begin_by_themselves(tmp_path: Path) -> None:
    bank = Bank(topology(), tmp_path)
    bank.start()
    try:
        await bank.leader()
        with pytest.raises(FormationError, match="start on their own"):
            await form(bank.topology, SECRET)
    finally:
        await bank.close()
