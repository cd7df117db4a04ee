"""A backup of a running bank, and the way back to it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.supervisor import backup
from consensus.supervisor.consistent_cut import take_cut
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.temporary_bank import private_bank
from tests.process.small_bank import small_topology
from tests.waiting import until

pytestmark = pytest.mark.process
MONEY = 60 * 1_000


async def test_the_bank_goes_back_to_one_moment_of_its_load(bank: LocalBank, tmp_path: Path) -> None:
    """Saved while transfers go on across clusters; no money is lost or made, and the bank goes on."""
    topology = bank.topology
    file = tmp_path / "bank.zip"
    reports: list[str] = []
    async with AdminClient(topology, bank.secret) as fleet:
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 2, 7)).outcome == "committed"
            done = asyncio.Event()
            commits = dict.fromkeys(range(3, 60, 6), 0)

            async def load(first: int) -> None:
                while not done.is_set():
                    result = await client.transfer(first, (first + 19) % 60 + 1, 1)
                    commits[first] += result.outcome == "committed"

            async def each_commits_again() -> None:
                before = dict(commits)
                await until(lambda: all(commits[first] > before[first] for first in commits), "commits")

            async with asyncio.TaskGroup() as group:
                for first in commits:
                    group.create_task(load(first))
                await each_commits_again()
                about = await backup.save(fleet, file, reports.append)
                await each_commits_again()
                done.set()
            assert (await client.transfer(2, 1, 50)).outcome == "committed"
        assert (about.total, about.accounts) == (MONEY, 60) and backup.read_metadata(file) == about

        await backup.restore(fleet, file, reports.append)
        cut = await take_cut(topology, fleet.ask_one, lambda cluster: cluster.members, accounts=True)
        assert cut.total == MONEY and cut.accounts is not None
        held = {row.id: row.balance for row in cut.accounts}
        assert (held[1], held[2]) == (993, 1_007), "what came after the backup is gone"
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 59, 993)).outcome == "committed"
            assert (await client.read([1])).values[1][1] == 0
        statuses = await fleet.statuses()
        assert len({status["incarnation"] for status in statuses.values()}) == 1
    assert reports[0] == "The clusters agree on a moment." and len(reports) == 8


async def test_every_node_must_be_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "CALL_TIMEOUT_S", 2.0)  # the test waits this long for the dead node
    topology = small_topology(clusters=1, nodes=3, accounts=10, balance=100)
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
    small = small_topology(clusters=1, nodes=1, accounts=10, balance=100)
    other = small_topology(clusters=1, nodes=1, accounts=20, balance=100)
    file = tmp_path / "bank.zip"
    async with private_bank(small) as bank, AdminClient(small, bank.secret) as fleet:
        await backup.save(fleet, file, lambda text: None)
    async with private_bank(other) as bank, AdminClient(other, bank.secret) as fleet:
        with pytest.raises(backup.BackupError, match="10 accounts in 1 clusters, 100 initially on each"):
            await backup.restore(fleet, file, lambda text: None)
        file.write_bytes(file.read_bytes()[:200])
        with pytest.raises(backup.BackupError, match="not a backup"):
            await backup.restore(fleet, file, lambda text: None)
