"""Results of clients of real nodes without a majority, or with a wrong secret."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from consensus.client.bank import BankClient
from consensus.protocol.messages.client import Level
from tests.node.cluster import SECRET, Bank, topology

LONG_S = 60.0
"""No answer of these tests waits for its deadline."""


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Bank]:
    bank = Bank(topology(), tmp_path)
    bank.start()
    await bank.leader()
    yield bank
    await bank.close()


@pytest.mark.long
async def test_a_lost_majority_is_named_until_it_is_back(running: Bank) -> None:
    async with BankClient(running.topology, SECRET) as client:
        assert (await client.transfer(11, 12, 1)).outcome == "committed"
        for node in (2, 3):
            await running.call(node, "fail")
        for level in (Level.LINEARIZABLE, Level.LEASE):
            values = await client.read([12], level, deadline_s=LONG_S)
            assert (values.outcome, values.reason) == ("refused", "no_majority")
            assert values.detail == "cluster 1 has no majority (n1 of n1–n3)"
        assert (await client.read([12], Level.EVENTUAL)).values[12] == (1, 101)
        await running.call(3, "recover")
        await running.leader()
        assert (await client.transfer(11, 12, 1, deadline_s=LONG_S)).outcome == "committed"
        assert (await client.read([12], deadline_s=LONG_S)).values[12] == (2, 102)


async def test_a_wrong_secret_does_not_look_like_a_bank_that_is_down(running: Bank) -> None:
    async with BankClient(running.topology, "another") as client:
        values = await client.read([12], deadline_s=LONG_S)
        result = await client.transfer(11, 12, 1, deadline_s=LONG_S)
    assert {values.reason, result.reason} == {"wrong_secret"}
    assert "refuses this secret" in values.detail
