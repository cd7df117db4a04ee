"""``connect()`` as programs use it: how it finds a bank, and which errors and advice it gives."""

import asyncio
import socket
import threading
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace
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
from consensus.supervisor.folder import DataFolder, FolderError, require_running
from tests.client.fake_node import SECRET, FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


def write_data_folder(folder: Path, topology: Topology, secret: str = SECRET) -> None:
    folder.mkdir(exist_ok=True)
    (folder / "nodes.yaml").write_text(topology_file.dump(topology), encoding="utf-8")
    (folder / "secret").write_text(f"{secret}\n", encoding="utf-8")


@pytest.fixture
def mark_running():
    """Lock a data folder as its supervisor does."""
    with ExitStack() as stack:

        def lock(path: Path) -> None:
            folder = DataFolder(path)
            folder.open()
            stack.callback(folder.close)

        yield lock


@pytest.fixture
async def fake_bank(tmp_path: Path) -> AsyncIterator[FakeBank]:
    """Two clusters that own accounts 1–100 and 101–200. The data folder is ``var`` in ``tmp_path``."""
    bank = await start_fake_bank(2, client_deadline_ms=1000)
    write_data_folder(tmp_path / "var", bank.topology)
    yield bank
    await bank.stop()


def script_for(message_type: type[Any], answer: Any) -> Any:
    """Return a node script that replies to one type of message with ``answer(node, message)``."""
    return lambda node, message: [answer(node, message)] if isinstance(message, message_type) else None


# --- finding a bank -------------------------------------------------------


async def test_default_data_folder_is_var_in_the_working_directory(
    fake_bank: FakeBank, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PAXOS_BANK_DATA")
    monkeypatch.chdir(tmp_path)
    async with connect() as bank:
        result = await bank.transfer(21, 150, amount=2)
        assert (result.outcome, result.kind) == ("committed", "cross")
        assert await bank.balance(21) == 10
        assert await bank.balances([150, 21, 150]) == {150: 10, 21: 10}


async def test_data_folder_comes_from_the_environment_or_the_argument(
    fake_bank: FakeBank, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PAXOS_BANK_DATA", str(tmp_path / "var"))
    bank = await connect()
    assert isinstance(bank, BankClient)
    await bank.close()
    monkeypatch.setenv("PAXOS_BANK_DATA", "/nowhere")
    async with connect(tmp_path / "var") as bank:
        assert await bank.balance(1) == 10


async def test_folder_without_a_bank_raises_with_advice(tmp_path: Path, fake_bank: FakeBank) -> None:
    with pytest.raises(UnreachableError, match=r"no bank in .*/empty; start one with `make run`"):
        await connect(tmp_path / "empty")
    with pytest.raises(UnreachableError, match=r"did you mean .*/var\?"):
        await connect(tmp_path)
    (tmp_path / "var" / "secret").unlink()
    with pytest.raises(UnreachableError, match=r"No such file.*secret"):
        await connect(tmp_path / "var")


async def test_stopped_bank_is_not_waited_for(fake_bank: FakeBank, tmp_path: Path, monkeypatch) -> None:
    await fake_bank.stop()
    monkeypatch.setattr("consensus.client.connecting.TIMEOUT_S", 86_400)  # a call that waits would never end
    with pytest.raises(UnreachableError, match=r"no bank runs in .*Connect call failed.*start one"):
        await connect(tmp_path / "var")


@pytest.mark.parametrize(("free_bytes", "cause"), [(4_096, "its disk is full"), (1 << 40, "logs")])
async def test_a_bank_whose_nodes_are_all_down_is_not_called_stopped(
    fake_bank: FakeBank, tmp_path: Path, mark_running, monkeypatch, free_bytes: int, cause: str
) -> None:
    folder = tmp_path / "var"
    mark_running(folder)
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=free_bytes))
    async with connect(folder) as bank:
        (folder / "node-1").mkdir()
        (folder / "node-1" / "lock").touch()
        await fake_bank.stop()
        with pytest.raises(ClientError, match=f"runs, but all its nodes are down.*{cause}"):
            await bank.transfer(1, 2, 1, deadline_s=1)
    with pytest.raises(UnreachableError, match=cause):
        await connect(folder, timeout_s=0.1)
    with pytest.raises(FolderError, match=cause):
        require_running(folder)


async def test_starting_bank_is_waited_for(fake_bank: FakeBank, tmp_path: Path, mark_running) -> None:
    await fake_bank.stop()
    mark_running(tmp_path / "var")
    connect_task = asyncio.create_task(connect(tmp_path / "var").__aenter__())
    await asyncio.sleep(0.5)
    assert not connect_task.done()
    for node in fake_bank.nodes.values():
        await node.start()
    bank = await connect_task
    assert await bank.balance(1) == 10
    await bank.close()


async def test_connect_waits_for_a_new_folder_and_follows_changed_ports(
    fake_bank: FakeBank, tmp_path: Path
) -> None:
    folder = tmp_path / "new"
    connect_task = asyncio.create_task(connect(folder, timeout_s=20).__aenter__())
    await asyncio.sleep(0.2)
    with ExitStack() as stack:
        bound_sockets = [stack.enter_context(socket.socket()) for _ in fake_bank.topology.nodes]
        for bound_socket in bound_sockets:
            bound_socket.bind(("127.0.0.1", 0))  # it does not listen, so it refuses connections
        refusing_ports = [bound_socket.getsockname()[1] for bound_socket in bound_sockets]
        write_data_folder(folder, topology_file.with_ports(fake_bank.topology, refusing_ports))
        await asyncio.sleep(0.3)
        assert not connect_task.done()
        write_data_folder(folder, fake_bank.topology)
        bank = await connect_task
    assert await bank.balance(1) == 10
    await bank.close()


async def test_node_that_never_answers_is_named_in_the_timeout(tmp_path: Path, fake_bank: FakeBank) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent_server:
        port = silent_server.getsockname()[1]
        topology = topology_file.with_ports(topology_file.generate(clusters=1, nodes=1, accounts=9), [port])
        write_data_folder(tmp_path / "silent", topology)
        with pytest.raises(
            UnreachableError, match=rf"answered in time \(node 1 at 127\.0\.0\.1:{port}: no answer"
        ):
            await connect(tmp_path / "silent", timeout_s=0.3)


async def test_wrong_secret_error_depends_on_whether_the_bank_is_running(
    fake_bank: FakeBank, tmp_path: Path, mark_running
) -> None:
    write_data_folder(tmp_path / "other", fake_bank.topology, secret="another")
    with pytest.raises(UnreachableError, match="another one uses the ports"):
        await connect(tmp_path / "other")
    mark_running(tmp_path / "other")
    with pytest.raises(SecretError, match="refuses the secret in its folder"):
        await connect(tmp_path / "other")


# --- calls ----------------------------------------------------------------


@pytest.fixture
async def client(fake_bank: FakeBank, tmp_path: Path) -> AsyncIterator[BankClient]:
    async with connect(tmp_path / "var") as client:
        yield client


async def test_insufficient_funds_raise_aborted_error(fake_bank: FakeBank, client: BankClient) -> None:
    def abort_for_insufficient_funds(node: FakeNode, message: Submit) -> Any:
        return node.commit(message, [message.items[0].number], Status.INSUFFICIENT_FUNDS)

    fake_bank.nodes[1].script = script_for(Submit, abort_for_insufficient_funds)
    with pytest.raises(AbortedError, match=r"too little money \(account 1 has 9\)$") as raised:
        await client.transfer(1, 2, 100)
    assert raised.value.result.reason == "insufficient_funds"


async def test_unknown_accounts_are_rejected_by_the_client(fake_bank: FakeBank, client: BankClient) -> None:
    for call in (client.transfer(1, 201, 1), client.balance(0), client.balances(range(199, 203))):
        with pytest.raises(UnknownAccountError, match="this bank has the accounts 1 to 200"):
            await call
    assert fake_bank.nodes[1].submits() == []


async def test_unknown_outcome_can_be_resolved(fake_bank: FakeBank, client: BankClient) -> None:
    fake_bank.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    with pytest.raises(
        OutcomeUnknownError, match=r"may have committed; resolve\(error.result.id\)"
    ) as raised:
        await client.transfer(1, 2, 1, deadline_s=0.3)
    fake_bank.nodes[1].script = script_for(
        ResolveRequest, lambda node, message: node.commit(message, list(message.numbers))
    )
    assert (await client.resolve(raised.value.result.id)).outcome == "committed"


async def test_overloaded_or_silent_cluster_raises_with_advice(
    fake_bank: FakeBank, client: BankClient
) -> None:
    def refuse_as_overloaded(node: FakeNode, message: Submit) -> Any:
        return Refused(message.session, [item.number for item in message.items], Refusal.OVERLOADED)

    fake_bank.nodes[1].script = script_for(Submit, refuse_as_overloaded)
    with pytest.raises(RefusedError, match=r"too much to do at the moment; nothing was done, call again$"):
        await client.transfer(1, 2, 1, deadline_s=0.3)
    for node in fake_bank.nodes.values():
        node.silent = True
    with pytest.raises(ReadError, match=r"cluster 2 did not answer in time.*read again once its nodes run$"):
        await client.balance(150, deadline_s=0.2)


async def test_read_follows_an_account_that_moved(fake_bank: FakeBank, client: BankClient) -> None:
    """Account 2 has moved to cluster 2. The client learns this when cluster 1 refuses the read."""

    def refuse_moved_account(node: FakeNode, message: Read) -> Any:
        if any(2 in item.accounts for item in message.items):
            requests = [item.request for item in message.items]
            new_owner = (2, 2, 1)  # account, cluster, epoch
            return ReadRefused(requests, Refusal.WRONG_OWNER, 0, new_owner)
        return node.values(message, balance=5)

    fake_bank.nodes[1].script = script_for(Read, refuse_moved_account)
    assert await client.balances([1, 2, 3]) == {1: 5, 2: 10, 3: 5}


@pytest.mark.parametrize("reply_arrives", [True, False])
async def test_cancelled_transfer_can_be_resolved(
    fake_bank: FakeBank, client: BankClient, reply_arrives: bool
) -> None:
    """The reply to the transfer either arrives after the task is cancelled, or never arrives."""

    def ignore_submit_and_abort_on_resolve(node: FakeNode, message: Any) -> Any:
        if isinstance(message, ResolveRequest):
            return [node.commit(message, list(message.numbers), Status.COORDINATOR_TIMEOUT)]
        return [] if isinstance(message, Submit) else None

    fake_bank.nodes[1].script = ignore_submit_and_abort_on_resolve
    tx_id = client.new_tx_id()
    task = asyncio.create_task(client.transfer(1, 2, 1, tx_id=tx_id))
    (submit,) = await until(fake_bank.nodes[1].submits)
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task
    if reply_arrives:
        await fake_bank.nodes[1].send_to_clients(fake_bank.nodes[1].commit(submit, [tx_id.number]))
        await asyncio.sleep(0.05)
    assert (await client.resolve(tx_id)).outcome == ("committed" if reply_arrives else "aborted")


async def test_concurrent_transfers_are_batched(fake_bank: FakeBank, client: BankClient) -> None:
    results = await asyncio.gather(*(client.transfer(1, receiver, 1) for receiver in range(2, 102)))
    assert {result.outcome for result in results} == {"committed"}
    assert len(fake_bank.nodes[1].submits()) <= 2


async def test_transfer_waits_for_nodes_to_restart(fake_bank: FakeBank, client: BankClient) -> None:
    await fake_bank.stop()
    transfer_task = asyncio.create_task(client.transfer(1, 2, 1, deadline_s=5))
    await asyncio.sleep(0.1)
    for node in fake_bank.nodes.values():
        await node.start()
    assert (await transfer_task).outcome == "committed"


async def test_closed_client_rejects_calls(fake_bank: FakeBank, client: BankClient) -> None:
    await client.close()
    for call in (client.transfer(1, 2, 1), client.balance(1)):
        with pytest.raises(ClientError, match="closed; connect again"):
            await call


# --- without an event loop ------------------------------------------------


async def test_blocking_client_works_until_it_is_closed(fake_bank: FakeBank, tmp_path: Path) -> None:
    def program() -> Any:
        with connect(tmp_path / "var") as bank:
            results = bank.transfer(1, 2, 1).outcome, bank.balance(1), bank.balances([1, 150])
        with pytest.raises(ClientError, match="closed"):
            bank.balance(1)
        return results

    assert await asyncio.to_thread(program) == ("committed", 10, {1: 10, 150: 10})


def test_a_blocking_client_that_cannot_connect_leaves_no_thread(tmp_path: Path) -> None:
    thread_count_before = threading.active_count()
    with pytest.raises(UnreachableError), connect(tmp_path):
        pass
    assert threading.active_count() == thread_count_before
