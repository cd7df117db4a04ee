"""``connect()`` as programs use it: where it finds a bank, what it raises, and what its texts advise."""

from __future__ import annotations

import asyncio
import os
import socket
import threading
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from consensus.client import (
    AbortedError,
    BankClient,
    ClientError,
    OutcomeUnknownError,
    ReadError,
    RefusedError,
    SecretError,
    UnknownAccountError,
    UnreachableError,
    connect,
)
from consensus.protocol import topology_file
from consensus.protocol.messages.client import (
    Read,
    ReadRefused,
    Refusal,
    Refused,
    ResolveRequest,
    Status,
    Submit,
)
from consensus.protocol.topology import Topology
from tests.client.fake_node import SECRET, FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


def write_folder(folder: Path, topology: Topology, secret: str = SECRET) -> None:
    folder.mkdir(exist_ok=True)
    (folder / "nodes.yaml").write_text(topology_file.dump(topology), encoding="utf-8")
    (folder / "secret").write_text(f"{secret}\n", encoding="utf-8")


def mark_running(folder: Path) -> None:
    """Name this process as the one that runs the bank in ``folder``."""
    (folder / "supervisor.pid").write_text(f"{os.getpid()}\n", encoding="utf-8")


@pytest.fixture
async def two(tmp_path: Path) -> AsyncIterator[FakeBank]:
    """Two clusters with the accounts 1–100 and 101–200, and their data folder ``var``."""
    bank = await start_fake_bank(2, client_deadline_ms=1000)
    write_folder(tmp_path / "var", bank.topology)
    yield bank
    await bank.stop()


def answering(kind: type[Any], answer: Any) -> Any:
    """A script that answers one kind of message."""
    return lambda node, message: [answer(node, message)] if isinstance(message, kind) else None


# --- finding a bank -------------------------------------------------------


async def test_the_folder_var_of_the_current_folder(
    two: FakeBank, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PAXOS_BANK_DATA")
    monkeypatch.chdir(tmp_path)
    async with connect() as bank:
        paid = await bank.transfer(21, 150, amount=2)
        assert (paid.outcome, paid.kind) == ("committed", "cross")
        assert await bank.balance(21) == 10
        assert await bank.balances([150, 21, 150]) == {150: 10, 21: 10}


async def test_the_folder_of_the_environment_and_a_given_one(
    two: FakeBank, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PAXOS_BANK_DATA", str(tmp_path / "var"))
    bank = await connect()
    assert isinstance(bank, BankClient)
    await bank.close()
    monkeypatch.setenv("PAXOS_BANK_DATA", "/nowhere")
    async with connect(tmp_path / "var") as bank:
        assert await bank.balance(1) == 10


async def test_a_folder_without_a_bank(tmp_path: Path, two: FakeBank) -> None:
    with pytest.raises(UnreachableError, match=r"no bank in .*/empty; start one with `make run`"):
        await connect(tmp_path / "empty")
    with pytest.raises(UnreachableError, match=r"did you mean .*/var\?"):
        await connect(tmp_path)
    (tmp_path / "var" / "secret").unlink()
    with pytest.raises(UnreachableError, match=r"No such file.*secret"):
        await connect(tmp_path / "var")


async def test_a_bank_that_does_not_run_is_not_waited_for(two: FakeBank, tmp_path: Path) -> None:
    await two.stop()
    started = time.monotonic()
    with pytest.raises(UnreachableError, match=r"no bank runs in .*Connect call failed.*start one"):
        await connect(tmp_path / "var")
    assert time.monotonic() - started < 3


async def test_a_bank_that_is_starting_is(two: FakeBank, tmp_path: Path) -> None:
    await two.stop()
    mark_running(tmp_path / "var")
    connecting = asyncio.create_task(connect(tmp_path / "var").__aenter__())
    await asyncio.sleep(0.5)
    assert not connecting.done()
    for node in two.nodes.values():
        await node.start()
    bank = await connecting
    assert await bank.balance(1) == 10
    await bank.close()


async def test_a_bank_that_will_be_made_later_on_other_ports(two: FakeBank, tmp_path: Path) -> None:
    folder = tmp_path / "new"
    connecting = asyncio.create_task(connect(folder, timeout_s=20).__aenter__())
    await asyncio.sleep(0.2)
    with ExitStack() as stack:
        away = [stack.enter_context(socket.socket()) for _ in two.topology.nodes]
        for one in away:
            one.bind(("127.0.0.1", 0))  # it does not listen, so it refuses connections
        write_folder(folder, topology_file.with_ports(two.topology, [one.getsockname()[1] for one in away]))
        await asyncio.sleep(0.3)
        assert not connecting.done()
        write_folder(folder, two.topology)
        bank = await connecting
    assert await bank.balance(1) == 10
    await bank.close()


async def test_a_network_that_drops_everything(tmp_path: Path, two: FakeBank) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        topology = topology_file.with_ports(topology_file.generate(clusters=1, nodes=1, accounts=9), [port])
        write_folder(tmp_path / "silent", topology)
        with pytest.raises(
            UnreachableError, match=rf"answered in time \(node 1 at 127\.0\.0\.1:{port}: no answer"
        ):
            await connect(tmp_path / "silent", timeout_s=0.3)


async def test_a_wrong_secret(two: FakeBank, tmp_path: Path) -> None:
    write_folder(tmp_path / "other", two.topology, "another")
    with pytest.raises(UnreachableError, match="another one uses the ports"):
        await connect(tmp_path / "other")
    mark_running(tmp_path / "other")
    with pytest.raises(SecretError, match="refuses the secret in its folder"):
        await connect(tmp_path / "other")


# --- calls ----------------------------------------------------------------


@pytest.fixture
async def bank(two: FakeBank, tmp_path: Path) -> AsyncIterator[BankClient]:
    async with connect(tmp_path / "var") as client:
        yield client


async def test_missing_money(two: FakeBank, bank: BankClient) -> None:
    def poor(node: FakeNode, message: Submit) -> Any:
        return node.commit(message, [message.items[0].number], Status.INSUFFICIENT_FUNDS)

    two.nodes[1].script = answering(Submit, poor)
    with pytest.raises(AbortedError, match=r"too little money \(account 1 has 9\)$") as raised:
        await bank.transfer(1, 2, 100)
    assert raised.value.result.reason == "insufficient_funds"


async def test_accounts_that_do_not_exist(two: FakeBank, bank: BankClient) -> None:
    for call in (bank.transfer(1, 201, 1), bank.balance(0), bank.balances(range(199, 203))):
        with pytest.raises(UnknownAccountError, match="this bank has the accounts 1 to 200"):
            await call
    assert two.nodes[1].submits() == []


async def test_an_unknown_outcome_is_found_out(two: FakeBank, bank: BankClient) -> None:
    two.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    with pytest.raises(
        OutcomeUnknownError, match=r"may have committed; resolve\(error.result.id\)"
    ) as raised:
        await bank.transfer(1, 2, 1, deadline_s=0.3)
    two.nodes[1].script = answering(
        ResolveRequest, lambda node, message: node.commit(message, list(message.numbers))
    )
    assert (await bank.resolve(raised.value.result.id)).outcome == "committed"


async def test_a_cluster_that_refuses(two: FakeBank, bank: BankClient) -> None:
    def busy(node: FakeNode, message: Submit) -> Any:
        return Refused(message.session, [item.number for item in message.items], Refusal.OVERLOADED)

    two.nodes[1].script = answering(Submit, busy)
    with pytest.raises(RefusedError, match=r"too much to do at the moment; nothing was done, call again$"):
        await bank.transfer(1, 2, 1, deadline_s=0.3)
    for node in two.nodes.values():
        node.silent = True
    with pytest.raises(ReadError, match=r"cluster 2 did not answer in time.*read again once its nodes run$"):
        await bank.balance(150, deadline_s=0.2)


async def test_accounts_that_move_apart_during_a_read(two: FakeBank, bank: BankClient) -> None:
    """Account 2 belongs to cluster 2 by now; the client hears of it from the refusal."""

    def moved(node: FakeNode, message: Read) -> Any:
        if any(2 in item.accounts for item in message.items):
            return ReadRefused([item.request for item in message.items], Refusal.WRONG_OWNER, 0, (2, 2, 1))
        return node.values(message, 5)

    two.nodes[1].script = answering(Read, moved)
    assert await bank.balances([1, 2, 3]) == {1: 5, 2: 10, 3: 5}


@pytest.mark.parametrize("answers", [True, False])
async def test_a_cancelled_transfer_can_be_asked_for(two: FakeBank, bank: BankClient, answers: bool) -> None:
    """Its answer may arrive later, or never."""

    def later(node: FakeNode, message: Any) -> Any:
        if isinstance(message, ResolveRequest):
            return [node.commit(message, list(message.numbers), Status.COORDINATOR_TIMEOUT)]
        return [] if isinstance(message, Submit) else None

    two.nodes[1].script = later
    tx_id = bank.new_tx_id()
    task = asyncio.create_task(bank.transfer(1, 2, 1, tx_id=tx_id))
    (submit,) = await until(two.nodes[1].submits)
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task
    if answers:
        await two.nodes[1].say(two.nodes[1].commit(submit, [tx_id.number]))
        await asyncio.sleep(0.05)
    assert (await bank.resolve(tx_id)).outcome == ("committed" if answers else "aborted")


async def test_many_tasks_share_a_client(two: FakeBank, bank: BankClient) -> None:
    results = await asyncio.gather(*(bank.transfer(1, to, 1) for to in range(2, 102)))
    assert {result.outcome for result in results} == {"committed"}
    assert len(two.nodes[1].submits()) <= 2


async def test_nodes_that_restart(two: FakeBank, bank: BankClient) -> None:
    await two.stop()
    waiting = asyncio.create_task(bank.transfer(1, 2, 1, deadline_s=5))
    await asyncio.sleep(0.1)
    for node in two.nodes.values():
        await node.start()
    assert (await waiting).outcome == "committed"


async def test_a_closed_client(two: FakeBank, bank: BankClient) -> None:
    await bank.close()
    for call in (bank.transfer(1, 2, 1), bank.balance(1)):
        with pytest.raises(ClientError, match="closed; connect again"):
            await call


# --- without an event loop ------------------------------------------------


async def test_blocking_calls(two: FakeBank, tmp_path: Path) -> None:
    def program() -> Any:
        with connect(tmp_path / "var") as bank:
            found = bank.transfer(1, 2, 1).outcome, bank.balance(1), bank.balances([1, 150])
        with pytest.raises(ClientError, match="closed"):
            bank.balance(1)
        return found

    assert await asyncio.to_thread(program) == ("committed", 10, {1: 10, 150: 10})


def test_a_blocking_client_that_cannot_connect_leaves_no_thread(tmp_path: Path) -> None:
    before = threading.active_count()
    with pytest.raises(UnreachableError), connect(tmp_path):
        pass
    assert threading.active_count() == before
