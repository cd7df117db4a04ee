"""What the client says when a cluster cannot answer: no majority, or a secret that the bank refuses."""

from __future__ import annotations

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

LONG_S = 60.0
"""A deadline that a test does not live to see: what ends before it ended at once."""


def without_majority(minority: tuple[int, ...] = (1,)) -> Any:
    """The script of a node that has no leader, and reaches ``minority`` only."""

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


def lose_the_others(bank: FakeBank) -> None:
    """Node 1 is alone: nodes 2 and 3 take connections and say nothing, as failed nodes do."""
    bank.nodes[1].script = without_majority()
    bank.nodes[2].silent = bank.nodes[3].silent = True


@pytest.mark.parametrize("level", [Level.LINEARIZABLE, Level.LEASE, Level.RYW, Level.BOUNDED])
async def test_reads_without_a_majority_say_so(bank: FakeBank, connect: Any, level: Level) -> None:
    client = await connect(bank)
    lose_the_others(bank)
    values = await client.read([12], level, versions=[1], deadline_s=LONG_S)
    assert (values.outcome, values.reason) == ("refused", "no_majority")
    assert values.detail == "cluster 1 has no majority (n1 of n1–n3)"
    assert (await client.read([12], Level.EVENTUAL)).outcome == "ok"


async def test_an_election_is_waited_for(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    lose_the_others(bank)
    bank.nodes[1].script = without_majority(())
    read = asyncio.create_task(client.read([12], deadline_s=LONG_S))
    await asyncio.sleep(0.5)
    assert not read.done(), "the node has no leader, but does not say that there can be none"
    bank.nodes[1].script = None
    assert (await read).outcome == "ok"


async def test_a_node_that_has_a_leader_is_believed(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].script = without_majority()
    bank.elect(2, among=(2, 3))
    assert (await client.read([12], deadline_s=LONG_S)).outcome == "ok", "only n1 is cut off"


@pytest.mark.long
async def test_transactions_wait_for_a_majority_and_say_what_was_missing(
    bank: FakeBank, connect: Any
) -> None:
    client = await connect(bank)
    lose_the_others(bank)
    result = await client.transfer(1, 2, 3, deadline_s=0.8)
    assert (result.outcome, result.reason) == ("refused", "no_majority")
    assert result.detail == "cluster 1 has no majority (n1 of n1–n3)"
    asked = await client.resolve(TxId(bytes(16), 7), payer=1, deadline_s=0.8)
    assert (asked.outcome, asked.reason, asked.detail) == ("unknown", "no_majority", result.detail)


def test_every_node_is_asked_before_a_majority_counts_as_missing() -> None:
    members = tuple(Node(number, "nowhere", number) for number in range(4, 9))
    outage = Outage(Cluster(2, members, 1, 10))
    outage.record_probe(10.0)
    outage.record_answer(4, (4, 5), 10.0)
    assert outage.no_majority_message(10.1) == "", "the others may be about to answer"
    assert outage.no_majority_message(10.3) == "cluster 2 has no majority (n4, n5 of n4–n8)"
    outage.record_answer(8, (6, 7, 8), 10.3)
    assert outage.no_majority_message(10.3) == "cluster 2 has no majority (n4–n8 do not reach each other)"
    outage.record_answer(8, (), 10.4)
    assert outage.no_majority_message(10.4) == "", "n8 sees an election, or a leader"
    outage.record_answer(8, (8,), 10.4)
    assert outage.no_majority_message(11.5) == "", "what was said long ago does not count"
    assert format_node_names([3, 1]) == "n1, n3"


# --- the secret ----------------------------------------------------------------------------------


async def test_a_wrong_secret_is_named_at_once() -> None:
    bank = await start_fake_bank()
    async with BankClient(bank.topology, "wrong") as client:
        assert not await client.ready(LONG_S) and client.secret_refused
        paid = await client.transfer(1, 2, 3, deadline_s=LONG_S)
        read = await client.read([1], deadline_s=LONG_S)
        asked = await client.resolve(TxId(bytes(16), 7), cluster=1, deadline_s=LONG_S)
    assert [result.outcome for result in (paid, read, asked)] == ["refused", "refused", "unknown"]
    assert {result.reason for result in (paid, read, asked)} == {"wrong_secret"}
    assert all("right one is in the file 'secret'" in result.detail for result in (paid, read, asked))
    async with AdminClient(bank.topology, "wrong") as fleet:
        with pytest.raises(SecretError, match="refuses this secret"):
            await fleet.statuses(timeout_s=LONG_S)
    await bank.stop()


async def test_one_node_with_another_secret_stops_nobody(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    client.link(3).unauthorized = True
    assert not client.secret_refused
    assert (await client.transfer(1, 2, 3)).outcome == "committed"
