"""``transfer_many`` on real nodes: statuses, order, moves and killed nodes."""

import asyncio
import random
from array import array

import numpy as np
import pytest

from consensus.client import BankClient, BulkResult, Level, SyncBankClient
from consensus.protocol.types import AMOUNT_MAX
from consensus.supervisor.launcher import LocalBank
from tests.process.conftest import NewBank
from tests.process.load import SETTLE_S, check_replicas_agree, leader_of
from tests.process.test_migration import move_accounts

type Columns = tuple[list[int], list[int], list[int]]


class Books:
    """The balances that follow from the statuses."""

    def __init__(self, bank: LocalBank) -> None:
        self.bank = bank
        self.balances = dict.fromkeys(range(1, bank.topology.accounts + 1), bank.topology.initial_balance)
        self._random = random.Random(1)

    def draw(self, count: int) -> Columns:
        pairs = [self._random.sample(range(1, len(self.balances) + 1), 2) for _ in range(count)]
        return [s for s, _ in pairs], [r for _, r in pairs], [self._random.randint(1, 400) for _ in pairs]

    def enter(self, columns: Columns, result: BulkResult) -> None:
        assert result.complete, (result, result.reason)
        for sender, receiver, amount, status in zip(*columns, result.statuses, strict=True):
            assert status in ("committed", "insufficient_funds")
            if status == "committed":
                self.balances[sender] -= amount
                self.balances[receiver] += amount

    async def pay(self, client: BankClient, count: int) -> BulkResult:
        columns = self.draw(count)
        result = await client.transfer_many(*columns, deadline_s=SETTLE_S)
        self.enter(columns, result)
        return result

    async def check(self) -> None:
        async with BankClient(self.bank.topology, self.bank.secret) as client:
            assert await client.balances(self.balances, deadline_s=SETTLE_S) == self.balances


async def test_each_transfer_gets_its_status_in_the_order_given(bank: LocalBank) -> None:
    rows = [
        (1, 2, 1_000, "committed"),
        (2, 3, 2_000, "committed"),  # only with the money of the first
        (1, 3, 1, "insufficient_funds"),
        (1, 61, 1, "unknown_account"),
        (-4, 1, 1, "unknown_account"),
        (4, 21, 600, "committed"),
        (4, 22, 600, "insufficient_funds"),
        (4, 21, 400, "committed"),
        (41, 5, AMOUNT_MAX, "insufficient_funds"),
    ]
    senders, receivers, amounts, statuses = zip(*rows, strict=True)
    async with BankClient(bank.topology, bank.secret) as client:
        result = await client.transfer_many(np.array(senders), array("i", receivers), amounts, deadline_s=30)
        assert result.statuses == list(statuses)
        assert result.versions == {1: 1, 2: 1, 3: 1, 4: 1, 21: 1}
        assert sorted(run.result.clusters for run in result.runs if run.is_bulk) == [(1, 2), (3,)]
        assert sorted(list(run.destinations) for run in result.runs) == [[1], [1, 1, 1, 2, 2, 2]]
        assert type(result.runs) is list and {type(run.result.stored.states) for run in result.runs} == {
            tuple
        }
        for account, balance in {1: 0, 2: 0, 3: 3_000, 4: 0, 21: 2_000}.items():
            read = await client.read([account], Level.RYW, versions=[result.versions[account]])
            assert read.values == {account: (1, balance)}
        assert len(await client.transfer_many([], [], [])) == 0


async def test_a_call_is_cut_into_bulks_that_a_leader_takes_whole(new_bank: NewBank) -> None:
    bank = await new_bank(2, 1, 14_000, 1_000)
    books = Books(bank)
    async with BankClient(bank.topology, bank.secret) as client, asyncio.timeout(SETTLE_S):
        while not all(run.is_bulk for run in (await books.pay(client, 20)).runs):
            pass
        result = await books.pay(client, 70_000)
    assert all(len(run.result.stored.statuses) == len(run.rows) for run in result.runs)
    assert max(len(run.rows) for run in result.runs) > 3_000
    await books.check()


async def test_blocking_client_saves_its_progress(bank: LocalBank) -> None:
    def pay() -> None:
        saved: list[bytes] = []
        with SyncBankClient(bank.topology, bank.secret) as client:
            result = client.transfer_many([1, 2], [2, 30], [5, 5_000], deadline_s=30, save=saved.append)
            assert result.counts == {"committed": 1, "insufficient_funds": 1}
            assert client.resolve_many(saved[-1]).codes == result.codes
            with pytest.raises(ValueError, match="other transfers"):
                client.transfer_many([1, 2], [2, 30], [5, 5_001], resume=saved[-1])
            with pytest.raises(ValueError, match="damaged"):
                client.resolve_many(saved[-1][:-1])

    await asyncio.to_thread(pay)


async def test_outcomes_are_deleted_when_the_client_is_done(bank: LocalBank) -> None:
    async with BankClient(bank.topology, bank.secret) as client:
        result = await client.transfer_many([1], [2], [1], deadline_s=SETTLE_S)
    async with BankClient(bank.topology, bank.secret) as other, asyncio.timeout(SETTLE_S):
        while (await other.resolve(result.runs[0].result.id, cluster=1)).reason != "session_expired":
            pass


async def test_bulks_beside_singles_moves_and_a_killed_leader(bank: LocalBank) -> None:
    books = Books(bank)
    is_over = False

    async def pay_bulks() -> None:
        async with BankClient(bank.topology, bank.secret) as client:
            while not is_over:
                await books.pay(client, 400)

    async def pay_singles() -> None:
        async with BankClient(bank.topology, bank.secret) as client:
            while not is_over:
                (sender,), (receiver,), (amount,) = columns = books.draw(1)
                result = await client.transfer(sender, receiver, amount, deadline_s=SETTLE_S)
                assert result.final
                if result.outcome == "committed":
                    books.enter(columns, BulkResult(b"\0"))

    async def disturb() -> None:
        nonlocal is_over
        part = await move_accounts(bank, 0, 1, 2, {1, 2, 3})
        bank.restart(await leader_of(bank, 2))
        part = await move_accounts(bank, part, 2, 3, {1, 2, 21})
        await move_accounts(bank, part, 3, 1, {1, 41})
        is_over = True

    await asyncio.gather(pay_bulks(), pay_bulks(), pay_singles(), disturb())
    async with BankClient(bank.topology, bank.secret) as newcomer:  # it knows of no move
        await books.pay(newcomer, 3_000)
    await books.check()
    for cluster in bank.topology.clusters:
        await check_replicas_agree(bank, cluster.members)


@pytest.mark.parametrize("accounts", [600, 30_000])
async def test_callers_that_share_turns_outlive_a_killed_cluster(new_bank, accounts):
    bank = await new_bank(3, 1, accounts, 1_000)
    books = Books(bank)
    async with BankClient(bank.topology, bank.secret) as client:
        while len((await books.pay(client, 60)).runs) > 3:
            pass
        calls = [asyncio.create_task(books.pay(client, 900)) for _ in range(8)]
        await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        bank.kill(1)
        bank.spawn(1)
        await asyncio.gather(*calls)
    await books.check()
