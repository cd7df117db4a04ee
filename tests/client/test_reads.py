"""Reads by the client: results, refusals, consistency levels and leader failures.

A result maps each account to (version, balance). By default, a fake node answers (0, 10).
"""

import asyncio
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.delivery import reads as reads_module
from consensus.client.errors import CrossClusterError
from consensus.protocol.messages.client import Level, Read, ReadRefused, Refusal, Status
from tests.client.fake_node import FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


def received_reads(node: FakeNode) -> list[Read]:
    return [message for message in node.heard if isinstance(message, Read)]


def script_refusing_reads(reason: int, times: int, **fields: Any) -> Any:
    """Return a node script that refuses the first ``times`` Read messages."""
    refusals_left = [times]

    def script(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, Read) and refusals_left[0] > 0:
            refusals_left[0] -= 1
            return [ReadRefused([item.request for item in message.items], reason, **fields)]
        return None

    return script


async def test_read_returns_versions_and_balances(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    result = await client.read([1, 2])
    assert (result.outcome, result.values) == ("ok", {1: (0, 10), 2: (0, 10)})


async def test_reads_in_one_event_loop_iteration_share_a_message(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    results = await asyncio.gather(*(client.read([account]) for account in range(1, 21)))
    assert len(received_reads(bank.nodes[1])) == 1
    assert [list(result.values) for result in results] == [[account] for account in range(1, 21)]


async def test_level_and_its_options_are_sent_to_the_node(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    await client.read([1], Level.LEASE, deadline_s=2.0)
    await client.read([1], Level.RYW, versions=[3])
    await client.read([1], Level.BOUNDED, bound_ms=200)
    items = [
        item for node in bank.nodes.values() for message in received_reads(node) for item in message.items
    ]
    # A read that is answered late is sent again, so take the first copy of each.
    items = [item for _, item in sorted({item.request: item for item in reversed(items)}.items())]
    assert [(i.level, i.versions, i.bound) for i in items] == [(1, (), 0), (2, (3,), 0), (3, (), 200)]
    # A node may wait for 90 % of the deadline, which is 2 s for the first read and 3 s for the others.
    assert [item.wait_ms for item in items] == [1_800, 2_700, 2_700]


def serve_reads(node: FakeNode, message: Any) -> list[Any] | None:
    """A script for followers: serve every read. The balance of 7 shows that a follower answered."""
    return [node.values(message, balance=7)] if isinstance(message, Read) else None


async def connect_to_all_nodes(bank: FakeBank, connect: Any) -> BankClient:
    """Return a client that is connected to every node, and clear the nodes' received messages."""
    client: BankClient = await connect(bank)
    await client.read([1], Level.EVENTUAL)  # goes to the leader, and starts connecting to the others
    await until(lambda: all(client.dispatcher.link(node).up for node in bank.nodes))
    for node in bank.nodes.values():
        node.heard.clear()
    return client


@pytest.mark.parametrize("level", [Level.RYW, Level.BOUNDED, Level.EVENTUAL])
async def test_weakly_consistent_reads_are_spread_over_the_followers(
    bank: FakeBank, connect: Any, level: Level
) -> None:
    for node in (bank.nodes[2], bank.nodes[3]):
        node.script = serve_reads
    client = await connect_to_all_nodes(bank, connect)
    results = await asyncio.gather(*(client.read([account], level) for account in range(1, 21)))
    assert {result.values[account] for account, result in enumerate(results, 1)} == {(0, 7)}
    batch_sizes_by_node = {
        node.id: [len(message.items) for message in received_reads(node)] for node in bank.nodes.values()
    }
    assert batch_sizes_by_node == {1: [], 2: [10], 3: [10]}


@pytest.mark.parametrize("level", [Level.RYW, Level.BOUNDED])
async def test_read_refused_by_a_follower_goes_to_the_leader_immediately(
    bank: FakeBank, connect: Any, level: Level, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reads_module, "REFUSED_WAIT_S", 60.0)
    monkeypatch.setattr(reads_module, "RESEND_S", 60.0)
    for node in (bank.nodes[2], bank.nodes[3]):
        node.script = script_refusing_reads(Refusal.NOT_LEADER, times=100, leader=1)
    client = await connect_to_all_nodes(bank, connect)
    assert (await client.read([1], level)).values == {1: (0, 10)}
    assert len(received_reads(bank.nodes[1])) == 1 and client.leaders == {1: 1}


@pytest.mark.parametrize("level", [Level.RYW, Level.BOUNDED, Level.EVENTUAL])
async def test_silent_followers_are_skipped(bank: FakeBank, connect: Any, level: Level) -> None:
    client = await connect_to_all_nodes(bank, connect)
    bank.nodes[2].silent = bank.nodes[3].silent = True
    results = await asyncio.gather(*(client.read([account], level) for account in (1, 2, 3)))
    assert {result.outcome for result in results} == {"ok"}


async def test_read_goes_to_a_follower_when_the_leader_is_unreachable(bank: FakeBank, connect: Any) -> None:
    client = await connect_to_all_nodes(bank, connect)
    for node in (bank.nodes[2], bank.nodes[3]):
        node.script = serve_reads
    await bank.nodes[1].stop()
    await until(lambda: not client.dispatcher.link(1).up)
    assert (await client.read([1])).values == {1: (0, 7)}


async def test_read_blocked_by_an_undecided_commit_reports_in_doubt_at_the_deadline(
    bank: FakeBank, connect: Any
) -> None:
    client = await connect(bank)
    bank.nodes[1].script = script_refusing_reads(Refusal.IN_DOUBT, times=1_000)
    result = await client.read([1], deadline_s=0.2)
    assert (result.outcome, result.reason) == ("refused", "in_doubt")


async def test_unknown_account_is_not_retried(bank: FakeBank, connect: Any) -> None:
    # A negated Status as the reason makes a refusal final.
    bank.nodes[1].script = script_refusing_reads(-Status.UNKNOWN_ACCOUNT, times=100)
    client = await connect(bank)
    result = await client.read([999])
    assert (result.outcome, result.reason) == ("refused", "unknown_account")
    assert len(received_reads(bank.nodes[1])) == 1


async def test_temporary_refusal_is_retried(bank: FakeBank, connect: Any) -> None:
    bank.nodes[1].script = script_refusing_reads(Refusal.UNAVAILABLE, times=2)
    client = await connect(bank)
    assert (await client.read([1])).outcome == "ok"
    assert len(received_reads(bank.nodes[1])) == 3


async def test_read_follows_a_redirect(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.elect(3)
    bank.nodes[1].script = script_refusing_reads(Refusal.NOT_LEADER, times=1, leader=3)
    assert (await client.read([1])).outcome == "ok"
    assert client.leaders == {1: 3}


async def test_read_finds_the_new_leader_when_the_old_one_is_silent(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].silent = True
    bank.elect(2, among=(2, 3))
    assert (await client.read([1])).outcome == "ok"


async def test_unanswered_read_is_refused_as_unavailable(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    for node in bank.nodes.values():
        node.silent = True
    result = await client.read([1], deadline_s=0.2)
    assert (result.outcome, result.reason, result.values) == ("refused", "unavailable", {})


async def test_eventual_reads_need_no_leader(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].silent = True
    bank.elect(1)
    for node in (bank.nodes[2], bank.nodes[3]):
        node.script = lambda node, message: (
            [node.values(message, balance=7)] if isinstance(message, Read) else None
        )
    result = await client.read([1], Level.EVENTUAL)
    assert result.values == {1: (0, 7)}


async def test_read_across_two_clusters_raises(connect: Any) -> None:
    bank = await start_fake_bank(2)
    try:
        client = await connect(bank)
        with pytest.raises(CrossClusterError):
            await client.read([1, 150])
        assert (await client.read([150])).cluster == 2
    finally:
        await bank.stop()


@pytest.mark.parametrize("accounts", [[], ["1"], [1.5], list(range(1001)), [2**63]])
async def test_invalid_account_list_raises_value_error(bank: FakeBank, connect: Any, accounts: Any) -> None:
    client = await connect(bank)
    with pytest.raises(ValueError, match=r"^accounts: "):
        await client.read(accounts)


async def test_closing_the_client_refuses_pending_reads(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].silent = True
    read_task = asyncio.create_task(client.read([1]))
    await until(lambda: received_reads(bank.nodes[1]))
    await client.close()
    assert (await read_task).outcome == "refused"
