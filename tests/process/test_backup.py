"""A backup of a running bank, and the way back to it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.supervisor import backup
from consensus.supervisor.consistent_cut import take_cut
from consensus.supervisor.temporary_bank import private_bank, topology_of

pytestmark = pytest.mark.process
MONEY = 60 * 100


async def test_the_bank_goes_back_to_one_moment_of_its_load(tmp_path: Path) -> None:
    """Saved while transfers go on across clusters; no money is lost or made, and the bank goes on."""
    topology = topology_of(clusters=3, nodes=3, accounts=60, balance=100)
    file = tmp_path / "bank.zip"
    reports: list[str] = []
    async with private_bank(topology) as bank, AdminClient(topology, bank.secret) as fleet:
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 2, 7)).outcome == "committed"
            done = asyncio.Event()

            async def load(first: int) -> int:
                count = 0
                while not done.is_set():
                    result = await client.transfer(first, (first + 19) % 60 + 1, 1)
                    count += result.outcome == "committed"
                return count

            async with asyncio.TaskGroup() as group:
                loads = [group.create_task(load(first)) for first in range(3, 60, 6)]
                await asyncio.sleep(0.3)
                about = await backup.save(fleet, file, reports.append)
                await asyncio.sleep(0.3)
                done.set()
            assert all(task.result() for task in loads)
            assert (await client.transfer(2, 1, 50)).outcome == "committed"
        assert (about.total, about.accounts) == (MONEY, 60) and backup.read_metadata(file) == about

        await backup.restore(fleet, file, reports.append)
        cut = await take_cut(topology, fleet.ask_one, lambda cluster: cluster.members, accounts=True)
        assert cut.total == MONEY and cut.accounts is not None
        held = {row.id: row.balance for row in cut.accounts}
        assert (held[1], held[2]) == (93, 107), "what came after the backup is gone"
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 59, 93)).outcome == "committed"
            assert (await client.read([1])).values[1][1] == 0
        statuses = await fleet.statuses()
        assert len({status["incarnation"] for status in statuses.values()}) == 1
    assert reports[0] == "The clusters agree on a moment." and len(reports) == 8


async def test_every_node_must_be_up(tmp_path: Path) -> None:
    topology = topology_of(clusters=1, nodes=3, accounts=10, balance=100)
    file = tmp_path / "bank.zip"
    async with private_bank(topology) as bank, AdminClient(topology, bank.secret) as fleet:
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 2, 7)).outcome == "committed"
            await backup.save(fleet, file, lambda text: None)
            bank.children[3].kill()
            with pytest.raises(backup.BackupError, match=r"nodes \[3\] do not reply"):
                await backup.restore(fleet, file, lambda text: None)
            assert (await client.read([1])).values[1][1] == 93


async def test_only_a_bank_of_the_same_size_takes_a_backup(tmp_path: Path) -> None:
    small = topology_of(clusters=1, nodes=1, accounts=10, balance=100)
    other = topology_of(clusters=1, nodes=1, accounts=20, balance=100)
    file = tmp_path / "bank.zip"
    async with private_bank(small) as bank, AdminClient(small, bank.secret) as fleet:
        await backup.save(fleet, file, lambda text: None)
    async with private_bank(other) as bank, AdminClient(other, bank.secret) as fleet:
        with pytest.raises(backup.BackupError, match="10 accounts in 1 clusters, 100 initially on each"):
            await backup.restore(fleet, file, lambda text: None)
        file.write_bytes(file.read_bytes()[:200])
        with pytest.raises(backup.BackupError, match="not a backup"):
            await backup.restore(fleet, file, lambda text: None)
