"""What a client reports when a cluster of real nodes has no majority, or when its own secret is wrong."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from consensus.client.bank import BankClient
from consensus.protocol.messages.client import Level
from tests.node.cluster import SECRET, Bank, topology

LONG_DEADLINE_S = 60.0
"""A deadline that these tests never reach, because every request is answered or refused before it."""


@pytest.fixture
async def running_bank(tmp_path: Path) -> AsyncIterator[Bank]:
    bank = Bank(topology(), tmp_path)
    bank.start()
    await bank.leader()
    yield bank
    await bank.close()


@pytest.mark.long
async def test_reads_are_refused_with_no_majority_until_a_node_recovers(running_bank: Bank) -> None:
    async with BankClient(running_bank.topology, SECRET) as client:
        assert (await client.transfer(11, 12, 1)).outcome == "committed"
        for node in (2, 3):
            await running_bank.call(node, "fail")
        for level in (Level.LINEARIZABLE, Level.LEASE):
            read_result = await client.read([12], level, deadline_s=LONG_DEADLINE_S)
            assert (read_result.outcome, read_result.reason) == ("refused", "no_majority")
            assert read_result.detail == "cluster 1 has no majority (of its 3 nodes, only n1 can be reached)"
        assert (await client.read([12], Level.EVENTUAL)).values[12] == (1, 101)  # (version, balance)
        await running_bank.call(3, "recover")
        await running_bank.leader()
        assert (await client.transfer(11, 12, 1, deadline_s=LONG_DEADLINE_S)).outcome == "committed"
        assert (await client.read([12], deadline_s=LONG_DEADLINE_S)).values[12] == (2, 102)


async def test_wrong_secret_is_not_reported_as_an_outage(running_bank: Bank) -> None:
    async with BankClient(running_bank.topology, "another") as client:
        read_result = await client.read([12], deadline_s=LONG_DEADLINE_S)
        transfer_result = await client.transfer(11, 12, 1, deadline_s=LONG_DEADLINE_S)
    assert {read_result.reason, transfer_result.reason} == {"wrong_secret"}
    assert "refuses this secret" in read_result.detail
