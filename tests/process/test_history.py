"""Statements of real processes under load: after a power cut, and after replacements."""

import asyncio
import shutil
from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from random import Random

import pytest
from msgspec.structs import replace

from consensus.cli.replace import with_node_replaced
from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.supervisor import ports
from consensus.supervisor.launcher import LocalBank
from tests.process.load import SETTLE_S
from tests.process.small_bank import small_topology

pytestmark = pytest.mark.process
ACCOUNTS, BALANCE = range(1, 41), 10**6


def topology():
    """With frequent checkpoints, so that a node which was away gets a state instead of the slots."""
    small = small_topology(2, 3, len(ACCOUNTS), BALANCE)
    return replace(small, limits=replace(small.limits, checkpoint_slots=100, retain_slots=10))


class Books:
    """``told`` has the partner and amount of each acknowledged commit, by account."""

    def __init__(self, client):
        self.client, self.told, self.count, self.is_open = client, defaultdict(Counter), 0, True
        self._goal = 0

    async def trade(self, random, size):
        while self.is_open:
            rows = [(*random.sample(ACCOUNTS, 2), random.randint(1, 99)) for _ in range(size)]
            for (sender, receiver, amount), status in zip(rows, await self._pay(rows), strict=True):
                self.told[sender][receiver, -amount] += status == "committed"
                self.told[receiver][sender, amount] += status == "committed"
            self.count += 1
            # While nodes start, a trickle is enough, and leaves them the processor.
            await asyncio.sleep((0.01 + size / 1_000) * (1 if self.count < self._goal + 20 else 8))

    async def _pay(self, rows):
        if len(rows) == 1:
            result = await self.client.transfer(*rows[0], deadline_s=SETTLE_S)
            assert result.outcome != "unknown", result
            return [result.outcome]
        result = await self.client.transfer_many(*zip(*rows, strict=True))
        while not result.complete:
            result = await self.client.transfer_many(*zip(*rows, strict=True), resume=result.progress)
        return result.statuses

    async def pay_more(self, count):
        self._goal = self.count + count
        async with asyncio.timeout(SETTLE_S):
            while self.count < self._goal:
                await self.client.balance(1, deadline_s=SETTLE_S)
                await asyncio.sleep(0.02)

    async def statements(self):
        """By account: the lines as in ``told``, and the gaps."""
        for account in ACCOUNTS:
            statement = await self.client.statement(account, deadline_s=SETTLE_S)
            changes = sum(each.amount for each in (*statement.results, *statement.gaps))
            paid = sum(amount * count for (_, amount), count in self.told[account].items())
            assert changes == paid == statement.closing_balance - BALANCE
            yield account, Counter((line.partner, line.amount) for line in statement.results), statement.gaps

    async def check_complete(self):
        async for account, lines, gaps in self.statements():
            assert (lines, gaps) == (+self.told[account], [])


@asynccontextmanager
async def trading(client):
    books = Books(client)
    async with asyncio.TaskGroup() as load:
        for seed, size in enumerate((1, 1, 1, 1, 1, 1, 50)):
            load.create_task(books.trade(Random(seed), size))
        await books.pay_more(300)
        yield books
        await books.pay_more(50)
        books.is_open = False


async def until_filled(bank, node):
    async with AdminClient(bank.topology, bank.secret) as admin:
        await admin.wait([node], lambda found: found and not found[node]["history"]["filling"], SETTLE_S)


async def test_statements_are_complete_after_all_nodes_were_killed_at_once(tmp_path):
    async with LocalBank(topology(), tmp_path) as bank, BankClient(bank.topology, bank.secret) as client:
        async with trading(client) as books:
            for action in (bank.kill, bank.restart):
                for node in bank.topology.nodes:
                    action(node)
            await bank.wait_ready()
        await books.check_complete()


async def test_statements_are_complete_after_each_node_of_a_cluster_was_replaced_in_turn(tmp_path):
    async with LocalBank(topology(), tmp_path) as bank, BankClient(bank.topology, bank.secret) as client:
        async with trading(client) as books:
            for node in (1, 2, 3):
                bank.kill(node)
                shutil.rmtree(tmp_path / f"node-{node}")
                bank.topology = with_node_replaced(bank.topology, node, port=ports.free_ports(1)[0])
                bank.folder.topology_path.write_text(topology_file.dump(bank.topology), encoding="utf-8")
                bank.restart(node)
                await until_filled(bank, node)
                await books.pay_more(50)
        await books.check_complete()
