"""Three nodes run in this process, and go through restarts, failures, resets and disk faults.

Every account starts with a balance of 100. The command ``fail`` makes a node act as if it had crashed, until
``recover``. The command ``reset`` returns the bank to its initial state, and starts a new *incarnation*.
"""

import asyncio
import errno
from pathlib import Path
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.core.context import FAR_US
from consensus.core.paxos.timers import Heartbeats
from consensus.net.dial import dial
from consensus.net.wire import Wire
from consensus.protocol import codec
from consensus.protocol.messages.client import Leads, WhoLeads
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role, Welcome
from consensus.protocol.messages.paxos import Accepted, Heartbeat
from consensus.protocol.messages.records import SegmentHead
from consensus.protocol.types import BALLOT_NONE, Ballot
from consensus.storage import writer
from consensus.storage.format import scan_segment
from tests.node.cluster import SECRET, Bank, topology
from tests.resets import reset_with
from tests.storage.faulty import flip_bit
from tests.waiting import until


def greeting_of(bank: Bank, node: int) -> dict[str, Any]:
    return {"affiliation": bank.nodes[node].node.membership.affiliation, "clusters": bank.topology.clusters}


async def transfer(bank: Bank, amount: int = 1, deadline_s: float = 15.0) -> str:
    """Send one transfer from account 1 to account 2 with a new client; returns its outcome."""
    client = BankClient(bank.topology, SECRET)
    await client.start()
    try:
        return (await client.transfer(1, 2, amount, deadline_s=deadline_s)).outcome
    finally:
        await client.close()


def balances_by_node(bank: Bank) -> dict[int, list[int]]:
    """Balance of accounts 1 and 2 on every running node."""
    return {
        node_id: [running.node.replica.machine.state.accounts[account].balance for account in (1, 2)]
        for node_id, running in bank.nodes.items()
    }


async def wait_for_balances(bank: Bank, balance_1: int, balance_2: int) -> None:
    """Wait until accounts 1 and 2 have these balances on every running node."""
    await until(lambda: all(pair == [balance_1, balance_2] for pair in balances_by_node(bank).values()))


async def test_transfer_reaches_every_node_and_survives_a_restart_of_all_nodes(bank: Bank) -> None:
    assert await transfer(bank, 30) == "committed"
    assert await transfer(bank, 71) == "aborted"
    await wait_for_balances(bank, 70, 130)
    assert await bank.stop() == {1: 0, 2: 0, 3: 0}  # exit status by node
    bank.start(bootstrap=False)
    await wait_for_balances(bank, 70, 130)
    assert await transfer(bank, 5) == "committed"
    await wait_for_balances(bank, 65, 135)


async def test_state_survives_a_restart_after_checkpoints_and_dropped_segments(tmp_path: Path) -> None:
    bank = Bank(topology(checkpoint_slots=5, retain_slots=10), tmp_path)
    bank.start()
    for _ in range(12):
        assert await transfer(bank) == "committed"
    await wait_for_balances(bank, 88, 112)
    await bank.wait_status(lambda statuses: all(status["checkpoint"] >= 5 for status in statuses.values()))
    await bank.stop()
    bank.start(bootstrap=False)
    await wait_for_balances(bank, 88, 112)
    assert await transfer(bank) == "committed"
    await wait_for_balances(bank, 87, 113)
    await bank.close()


@pytest.mark.usefixtures("short_startup_grace")
async def test_a_failed_leader_is_replaced_and_follows_when_it_recovers(bank: Bank) -> None:
    leader = await bank.leader()
    await bank.call(leader, "fail")
    assert (await bank.call(leader, "status"))["state"] == "failed"
    new_leader = await bank.leader(besides=leader)
    assert await transfer(bank, 10) == "committed"
    assert balances_by_node(bank)[leader] == [100, 100]
    await bank.call(leader, "recover")
    await wait_for_balances(bank, 90, 110)
    status = await bank.call(leader, "status")
    assert (status["state"], status["leader"]) == ("up", new_leader)


async def test_failed_node_ignores_clients_until_it_recovers(bank: Bank) -> None:
    address = bank.topology.nodes[2]
    welcome = Welcome(PROTOCOL_VERSION, node=2, cluster=1, incarnation=1, lives={}, **greeting_of(bank, 2))
    received: list[Any] = []
    wire = await dial(
        address.host, address.port, SECRET, lambda _, messages: received.extend(messages), lambda _: None
    )
    wire.send(codec.encode(Hello(PROTOCOL_VERSION, Role.CLIENT, 0, 0)))
    wire.flush()
    await until(lambda: received == [welcome])
    await bank.call(2, "fail")
    wire.send(codec.encode(WhoLeads()))
    wire.flush()
    wire.incarnation = 9  # even a frame of a wrong incarnation gets no answer
    wire.send(codec.encode(WhoLeads()))
    wire.flush()
    wire.incarnation = 1
    late_wire = await dial(
        address.host, address.port, SECRET, lambda _, messages: received.extend(messages), lambda _: None
    )
    late_wire.send(codec.encode(Hello(PROTOCOL_VERSION, Role.CLIENT, 0, 0)))
    late_wire.flush()
    assert (await bank.call(2, "status"))["state"] == "failed"
    assert len(received) == 1
    await bank.call(2, "recover")
    await until(lambda: received[1:] == [welcome])
    wire.send(codec.encode(WhoLeads()))
    await until(lambda: isinstance(received[-1], Leads))
    wire.close()
    late_wire.close()


@pytest.mark.usefixtures("short_startup_grace")
async def test_failed_node_sends_nothing_to_its_peers(bank: Bank) -> None:
    leader = await bank.leader()
    node = bank.nodes[leader].node
    await until(lambda: len(node._peers.wires) == 2)
    await bank.call(leader, "fail")
    sent_before = [wire.sent for wire in node._peers.wires.values()]
    node.transmit(tuple(bank.nodes), codec.encode(WhoLeads()))
    node._transmit_delayed(2 if leader != 2 else 3, codec.encode(WhoLeads()), 1)
    await bank.leader(besides=leader)
    assert [wire.sent for wire in node._peers.wires.values()] == sent_before


@pytest.mark.usefixtures("short_startup_grace")
async def test_leader_with_cut_links_is_replaced_and_catches_up_after_healing(bank: Bank) -> None:
    leader = await bank.leader()
    followers = [node_id for node_id in bank.nodes if node_id != leader]
    for follower in followers:
        await bank.call(leader, "link", to=follower, cut=True)
    assert sorted((await bank.call(leader, "status"))["links"]) == sorted(map(str, followers))
    await bank.leader(besides=leader)
    assert await transfer(bank, 10) == "committed"
    await bank.call(leader, "heal")
    await wait_for_balances(bank, 90, 110)


async def test_transfer_commits_over_slow_and_lossy_links(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await bank.leader()
    leader_node = bank.nodes[leader].node
    transmit_delayed = leader_node._transmit_delayed
    was_counted: list[bool] = []  # for each delayed message, whether ``delayed_bytes`` included it

    def check_and_transmit(to: int, data: bytes, incarnation: int) -> None:
        was_counted.append(leader_node.faults.delayed_bytes >= len(data))
        transmit_delayed(to, data, incarnation)

    monkeypatch.setattr(leader_node, "_transmit_delayed", check_and_transmit)
    for node_id in bank.nodes:
        if node_id != leader:
            await bank.call(leader, "link", to=node_id, delay_ms=10, loss=0.2)
            await bank.call(node_id, "link", to=leader, delay_ms=10, loss=0.2)
    assert await transfer(bank, 10) == "committed"
    assert was_counted and all(was_counted)
    for node_id in bank.nodes:
        await bank.call(node_id, "heal")
    await wait_for_balances(bank, 90, 110)
    await until(lambda: all(running.node.faults.delayed_bytes == 0 for running in bank.nodes.values()))


# --- incarnations -----------------------------------------------------------------------------------


async def reset(bank: Bank, incarnation: int) -> str:
    async with AdminClient(bank.topology, SECRET) as admin:
        return (await reset_with(admin, bank.nodes, incarnation)).id


async def test_reset_reaches_all_nodes_and_clients(bank: Bank) -> None:
    client = BankClient(bank.topology, SECRET)
    await client.start()
    assert (await client.transfer(1, 2, 10)).outcome == "committed"
    id = await reset(bank, 7)
    await bank.wait_status(lambda statuses: {status["incarnation"] for status in statuses.values()} == {7})
    await wait_for_balances(bank, 100, 100)
    # The client may send this transfer before it learns of the new incarnation.
    first_outcome = (await client.transfer(1, 2, 3, deadline_s=15.0)).outcome
    assert first_outcome in ("unknown", "committed")
    payer_balance = 94 if first_outcome == "committed" else 97
    assert (await client.transfer(1, 2, 3, deadline_s=15.0)).outcome == "committed"
    await client.close()
    await wait_for_balances(bank, payer_balance, 200 - payer_balance)
    assert (await bank.call(1, "begin", id=id)) == {}
    await bank.stop()
    bank.start(bootstrap=False)
    await wait_for_balances(bank, payer_balance, 200 - payer_balance)
    assert {running.node.incarnation for running in bank.nodes.values()} == {7}


async def test_command_just_before_a_new_incarnation_is_answered(bank: Bank) -> None:
    before = await bank.call(2, "status")  # connects, so that the next two commands share a frame
    ticket = (await bank.call(2, "formation"))["ticket"]
    await bank.call(2, "seal", seal={"number": 7, "id": "a" * 16}, ticket=ticket)
    status, _ = await asyncio.gather(bank.call(2, "status"), bank.call(2, "begin", id="a" * 16))
    assert status["incarnation"] == before["incarnation"]
    assert (await bank.call(2, "status"))["incarnation"] == 7


async def test_node_that_was_down_during_a_reset_joins_the_new_incarnation(bank: Bank) -> None:
    await bank.stop(3)
    await reset(bank, 2)
    await bank.wait_status(lambda statuses: {status["incarnation"] for status in statuses.values()} == {2})
    assert await transfer(bank, 10) == "committed"
    bank.start(3, bootstrap=False)
    await wait_for_balances(bank, 90, 110)
    await bank.wait_status(lambda statuses: statuses[3]["role"] == "follower")


async def test_frames_of_an_earlier_incarnation_have_no_effect(bank: Bank) -> None:
    await reset(bank, 2)
    await bank.wait_status(lambda statuses: {status["incarnation"] for status in statuses.values()} == {2})
    await bank.stop(2, 3)  # their frames may be stale too, and node 2 would take its connection back
    stale_before = (await bank.call(1, "counters")).get("frames_stale", 0)
    received: list[tuple[int, Any]] = []  # (incarnation of the frame, message)

    async def send_stale_message(role: Role, node: int, message: Any) -> Wire:
        """Connect to node 1 in the outdated incarnation 1, and send a Hello and then ``message``."""
        address = bank.topology.nodes[1]
        wire = await dial(
            address.host,
            address.port,
            SECRET,
            lambda incarnation, messages: received.extend((incarnation, reply) for reply in messages),
            lambda _: None,
        )
        wire.incarnation = 1
        affiliation = bank.nodes[1].node.membership.affiliation
        wire.send(codec.encode(Hello(PROTOCOL_VERSION, role, node, 1, affiliation=affiliation)))
        wire.flush()
        wire.send(codec.encode(message))
        return wire

    ballot = bank.nodes[1].node.status()["ballot"]
    peer = await send_stale_message(Role.PEER, 2, Heartbeat(Ballot(99, 2), 1, 0, 0, 0))
    client = await send_stale_message(Role.CLIENT, 0, WhoLeads())
    await bank.wait_status(lambda statuses: statuses[1]["counters"].get("frames_stale") == stale_before + 2)
    await until(lambda: len(received) == 3)
    welcome = Welcome(
        PROTOCOL_VERSION,
        node=1,
        cluster=1,
        incarnation=2,
        begun_by=bank.nodes[1].node.begun_by,
        lives={},
        **greeting_of(bank, 1),
    )
    assert received == [(2, welcome)] * 3, (
        "each Hello gets a Welcome, and the client gets another for its stale request"
    )
    assert bank.nodes[1].node.status()["ballot"] == ballot
    peer.close()
    client.close()


async def test_node_that_lost_its_folder_becomes_a_learner_and_then_votes_again(bank: Bank) -> None:
    assert await transfer(bank, 10) == "committed"
    await reset(bank, 4)
    await bank.wait_status(lambda statuses: {status["incarnation"] for status in statuses.values()} == {4})
    assert await transfer(bank, 20) == "committed"
    await bank.stop(3)
    for path in sorted((bank.data / "node-3").rglob("*"), reverse=True):
        path.rmdir() if path.is_dir() else path.unlink()
    bank.start(3, bootstrap=False)
    assert bank.nodes[3].node.status()["role"] == "learner"
    await bank.wait_status(
        lambda statuses: statuses[3]["role"] == "follower" and statuses[3]["incarnation"] == 4
    )
    journal = bank.data / "node-3" / "incarnation-4" / "journal" / "00000001.segment"
    first_record = scan_segment(journal.read_bytes()).records[0]
    assert first_record == SegmentHead(incarnation=4, promised=BALLOT_NONE, watermark=0, learner=True), (
        "the node may have voted in this incarnation already, so it starts as a learner without a promise"
    )
    await wait_for_balances(bank, 80, 120)
    await bank.stop(await bank.leader())
    assert await transfer(bank, 1) == "committed", "the majority now depends on the former learner"


async def test_node_with_a_damaged_journal_becomes_a_learner_and_then_a_follower(bank: Bank) -> None:
    assert await transfer(bank, 10) == "committed"
    await wait_for_balances(bank, 90, 110)
    follower = 3 if await bank.leader() != 3 else 2
    await bank.stop(follower)
    flip_bit(bank.data / f"node-{follower}" / "incarnation-1" / "journal" / "00000001.segment", byte=80)
    bank.start(follower, bootstrap=False)
    assert bank.nodes[follower].node.status()["role"] == "learner"
    await bank.wait_status(lambda statuses: statuses[follower]["role"] == "follower")
    await wait_for_balances(bank, 90, 110)


# --- the disk ---------------------------------------------------------------------------------------


async def test_a_failing_disk_ends_the_node_and_nothing_more_is_promised(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A follower exits after a write error, and catches up when it is restarted."""
    leader = await bank.leader()
    victim = next(node_id for node_id in bank.nodes if node_id != leader)
    running = bank.nodes.pop(victim)
    transmit = running.node.transmit
    accepted_slots: list[int] = []

    def record_and_transmit(to: tuple[int, ...], data: bytes, **options: bool) -> None:
        _, (message,) = codec.decode_frame(codec.frame(1, [data], count=1))
        if isinstance(message, Accepted):
            accepted_slots.append(message.slot)
        transmit(to, data, **options)

    monkeypatch.setattr(running.node, "transmit", record_and_transmit)
    last_slot_before_error = running.node.replica.acceptor.log.last
    running.files.error = errno.EIO
    assert await transfer(bank, 10) == "committed"
    async with asyncio.timeout(20):
        assert await running.task == 3  # the exit status for a disk error
    assert [slot for slot in accepted_slots if slot > last_slot_before_error] == []
    running.folder.close()
    bank.start(victim, bootstrap=False)
    await wait_for_balances(bank, 90, 110)


async def test_exception_in_a_replica_stops_only_its_node(
    bank: Bank, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    leader = await bank.leader()
    victim = next(node_id for node_id in bank.nodes if node_id != leader)
    running = bank.nodes.pop(victim)

    def failing_step(now_us: int, input: object) -> None:
        raise AssertionError("a thing that cannot be")

    monkeypatch.setattr(running.node.replica, "step", failing_step)
    async with asyncio.timeout(20):
        assert await running.task == 1  # the exit status for a failed replica
    assert "a thing that cannot be" in caplog.text
    running.folder.close()
    assert await transfer(bank, 10) == "committed"


async def test_a_stalled_disk_costs_the_leader_its_office(bank: Bank) -> None:
    leader = await bank.leader()
    running = bank.nodes[leader]
    running.files.gate.clear()  # blocks disk writes until the gate is set
    assert await transfer(bank, 10) == "committed"
    await bank.wait_status(lambda statuses: statuses[leader]["disk_wait_ms"] > 0)
    await bank.leader(besides=leader)
    running.files.gate.set()
    await wait_for_balances(bank, 90, 110)


async def test_transfer_does_not_commit_until_a_majority_has_synced_it(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Make every disk count as slow after its first write, so that later writes run on a thread.
    # Otherwise a blocked write would block the event loop, which all nodes share here.
    monkeypatch.setattr(writer, "SLOW_NS", -1)
    monkeypatch.setattr(writer, "SLOW_FOR_NS", 1 << 60)
    leader = await bank.leader()
    followers = [node_id for node_id in bank.nodes if node_id != leader]
    client = BankClient(bank.topology, SECRET)
    await client.start()
    assert (await client.transfer(1, 2, 10, deadline_s=15.0)).outcome == "committed"
    await wait_for_balances(bank, 90, 110)
    for node_id in followers:
        bank.nodes[node_id].files.gate.clear()  # blocks disk writes until the gate is set
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 10, deadline_s=20.0))
    await bank.wait_status(
        lambda statuses: all(statuses[node_id]["disk_wait_ms"] > 0 for node_id in followers)
    )
    status = bank.nodes[leader].node.status()
    assert status["proposed"] > status["watermark"], (
        "the transfer is proposed, but only the leader has synced it"
    )
    assert not pending_transfer.done()
    for node_id in followers:
        bank.nodes[node_id].files.gate.set()
    assert (await pending_transfer).outcome == "committed"
    await client.close()


@pytest.mark.long
async def test_idle_heartbeats_alone_prevent_elections(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    """Followers process idle heartbeats only when their election timers fire."""
    # This patch and ``_ask_us`` below keep the leader from asking for acknowledgements.
    monkeypatch.setattr(Heartbeats, "majority_seen_within", lambda *_: True)
    leader_id = await bank.leader()
    leader = bank.nodes[leader_id].node.replica.leader
    assert leader is not None
    leader.heartbeats._ask_us = FAR_US
    await asyncio.sleep(0.1)
    round_before = leader.heartbeats.round
    await asyncio.sleep(3 * bank.topology.timings.election_max_ms / 1e3)
    assert leader.heartbeats.round > round_before + 20
    assert bank.nodes[leader_id].node.replica.leader is leader
    election_counts = [
        running.node.replica.ctx.counters["elections_started"] for running in bank.nodes.values()
    ]
    assert election_counts == [0, 0, 0]


async def test_node_with_a_backlog_works_on_it_once_in_a_turn(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = bank.nodes[2].node
    turns = []

    def ask_for_another_turn() -> None:
        turns.append(1)
        node.end_turn_soon()

    with monkeypatch.context() as patch:
        patch.setattr(node.engine, "flush_journal", ask_for_another_turn)
        for _ in range(50):
            node.end_turn()  # as each sync of the journal does
        turns.clear()
        await asyncio.sleep(0)
    assert 1 <= len(turns) <= 3  # a real sync and the timer may each add one
