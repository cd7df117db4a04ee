"""What the client reports when a cluster has no majority, or when the bank refuses the secret."""

import asyncio
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import SecretError
from consensus.client.outage import Outage, format_node_names
from consensus.protocol.messages.client import (
    Leads,
    Level,
    Read,
    ReadRefused,
    Refusal,
    Refused,
    Submit,
    WhoLeads,
)
from consensus.protocol.topology import Cluster, Node
from consensus.protocol.types import BALLOT_NONE, TxId
from tests.client.fake_node import FakeBank, FakeNode, start_fake_bank

LONG_DEADLINE_S = 60.0
"""A deadline too long for a test to wait out. Calls that use it are expected to return early."""


def leaderless_script(minority: tuple[int, ...] = (1,)) -> Any:
    """Return the script of a node that knows no leader and can reach only the nodes in ``minority``.

    With an empty ``minority``, the node does not report a lost majority, as during a normal election.
    """

    def answer(node: FakeNode, message: Any) -> list[Any]:
        if isinstance(message, WhoLeads):
            return [Leads(node.cluster, BALLOT_NONE, 0, minority)]
        if isinstance(message, Read):
            if message.items[0].level == Level.EVENTUAL:
                return [node.values(message)]
            return [ReadRefused([item.request for item in message.items], Refusal.NOT_LEADER)]
        numbers = [item.number for item in message.items] if isinstance(message, Submit) else []
        return [Refused(message.session, numbers, Refusal.NOT_LEADER)]

    return answer


def fail_nodes_2_and_3(bank: FakeBank) -> None:
    """Put node 1 in a minority. Nodes 2 and 3 accept connections but never answer, as failed nodes do."""
    bank.nodes[1].script = leaderless_script()
    bank.nodes[2].silent = bank.nodes[3].silent = True


@pytest.mark.parametrize("level", [Level.LINEARIZABLE, Level.LEASE, Level.RYW, Level.BOUNDED])
async def test_reads_without_a_majority_are_refused_with_that_reason(
    bank: FakeBank, connect: Any, level: Level
) -> None:
    client = await connect(bank)
    fail_nodes_2_and_3(bank)
    result = await client.read([12], level, versions=[1], deadline_s=LONG_DEADLINE_S)
    assert (result.outcome, result.reason) == ("refused", "no_majority")
    assert result.detail == "cluster 1 has no majority (of its 3 nodes, only n1 can be reached)"
    assert (await client.read([12], Level.EVENTUAL)).outcome == "ok"


async def test_read_waits_for_an_election(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    fail_nodes_2_and_3(bank)
    bank.nodes[1].script = leaderless_script(minority=())
    read_task = asyncio.create_task(client.read([12], deadline_s=LONG_DEADLINE_S))
    await asyncio.sleep(0.5)
    assert not read_task.done(), "the node knows no leader, but has not reported a lost majority"
    bank.nodes[1].script = None
    assert (await read_task).outcome == "ok"


async def test_read_succeeds_when_only_one_node_is_cut_off(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].script = leaderless_script()
    bank.elect(2, among=(2, 3))
    assert (await client.read([12], deadline_s=LONG_DEADLINE_S)).outcome == "ok", "only n1 is cut off"


@pytest.mark.long
async def test_transfer_and_resolve_report_the_missing_majority(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    fail_nodes_2_and_3(bank)
    result = await client.transfer(1, 2, 3, deadline_s=0.8)
    assert (result.outcome, result.reason) == ("refused", "no_majority")
    assert result.detail == "cluster 1 has no majority (of its 3 nodes, only n1 can be reached)"
    resolution = await client.resolve(TxId(bytes(16), 7), payer=1, deadline_s=0.8)
    assert (resolution.outcome, resolution.reason, resolution.detail) == (
        "unknown",
        "no_majority",
        result.detail,
    )


def test_lost_majority_is_reported_only_after_every_node_had_time_to_answer() -> None:
    members = tuple(Node(number, "nowhere", number) for number in range(4, 9))
    outage = Outage(Cluster(2, members, 1, 10))
    outage.record_probe(now=10.0)
    outage.record_answer(node=4, minority=(4, 5), now=10.0)
    assert outage.no_majority_message(10.1) == "", "the others may be about to answer"
    assert (
        outage.no_majority_message(10.3)
        == "cluster 2 has no majority (of its 5 nodes, only n4, n5 can be reached)"
    )
    outage.record_answer(node=8, minority=(6, 7, 8), now=10.3)
    assert outage.no_majority_message(10.3) == "cluster 2 has no majority (n4–n8 do not reach each other)"
    outage.record_answer(node=8, minority=(), now=10.4)
    assert outage.no_majority_message(10.4) == "", "n8 sees an election, or a leader"
    outage.record_answer(node=8, minority=(8,), now=10.4)
    assert outage.no_majority_message(11.5) == "", "old answers have expired"
    assert format_node_names([3, 1]) == "n1, n3"


# --- the secret ----------------------------------------------------------------------------------


async def test_wrong_secret_is_reported_without_waiting_for_the_deadline() -> None:
    bank = await start_fake_bank()
    async with BankClient(bank.topology, "wrong") as client:
        assert not await client.ready(LONG_DEADLINE_S) and client.secret_refused
        transfer_result = await client.transfer(1, 2, 3, deadline_s=LONG_DEADLINE_S)
        read_result = await client.read([1], deadline_s=LONG_DEADLINE_S)
        resolution = await client.resolve(TxId(bytes(16), 7), cluster=1, deadline_s=LONG_DEADLINE_S)
    results = (transfer_result, read_result, resolution)
    assert [result.outcome for result in results] == ["refused", "refused", "unknown"]
    assert {result.reason for result in results} == {"wrong_secret"}
    assert all("right one is in the file 'secret'" in result.detail for result in results)
    async with AdminClient(bank.topology, "wrong") as admin:
        with pytest.raises(SecretError, match="refuses this secret"):
            await admin.statuses(timeout_s=LONG_DEADLINE_S)
    await bank.stop()


async def test_one_node_refusing_the_secret_does_not_block_the_client(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    client.dispatcher.link(3).unauthorized = True
    assert not client.secret_refused
    assert (await client.transfer(1, 2, 3)).outcome == "committed"
