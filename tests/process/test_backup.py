"""Backing up a running bank, and restoring it from the backup."""

import asyncio
from pathlib import Path

import pytest

from consensus.backups import backup, backup_file, restoring
from consensus.backups.backup_file import BackupError
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.supervisor.consistent_cut import take_cut
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.temporary_bank import private_bank
from tests.process.small_bank import small_topology
from tests.waiting import until

pytestmark = pytest.mark.process
TOTAL_MONEY = 60 * 1_000  # the fixture ``bank`` has 60 accounts with 1,000 each


async def test_backup_under_load_restores_a_consistent_state(bank: LocalBank, tmp_path: Path) -> None:
    """The backup is made during cross-cluster transfers. The restored bank has all its money and works."""
    topology = bank.topology
    backup_path = tmp_path / "bank.zip"
    progress_messages: list[str] = []
    async with AdminClient(topology, bank.secret) as admin:
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 2, 7)).outcome == "committed"
            stop_load = asyncio.Event()
            commits_by_sender = dict.fromkeys(range(3, 60, 6), 0)

            async def send_transfers(sender: int) -> None:
                while not stop_load.is_set():
                    result = await client.transfer(sender, (sender + 19) % 60 + 1, 1)
                    commits_by_sender[sender] += result.outcome == "committed"

            async def wait_until_every_sender_commits() -> None:
                commits_before = dict(commits_by_sender)
                await until(
                    lambda: all(
                        commits_by_sender[sender] > commits_before[sender] for sender in commits_by_sender
                    ),
                    "commits",
                )

            async with asyncio.TaskGroup() as group:
                for sender in commits_by_sender:
                    group.create_task(send_transfers(sender))
                await wait_until_every_sender_commits()
                metadata, *_ = await backup.save(admin, backup_path, progress_messages.append)
                await wait_until_every_sender_commits()
                stop_load.set()
            assert (await client.transfer(2, 1, 50)).outcome == "committed"
        assert (metadata.total, metadata.accounts) == (TOTAL_MONEY, 60)
        assert backup_file.read(backup_path).metadata == metadata

        await restoring.restore(admin, backup_path, progress_messages.append)
        cut = await take_cut(topology, admin.ask_one, lambda cluster: cluster.members, accounts=True)
        assert cut.total == TOTAL_MONEY and cut.accounts is not None
        balance_by_account = {row.id: row.balance for row in cut.accounts}
        assert (balance_by_account[1], balance_by_account[2]) == (993, 1_007), (
            "the transfer after the backup must be undone"
        )
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 59, 993)).outcome == "committed"
            _version, balance = (await client.read([1])).values[1]
            assert balance == 0
        statuses = await admin.statuses()
        assert len({status["incarnation"] for status in statuses.values()}) == 1
    steps = [message for message in progress_messages if "%" not in message]
    assert steps[0] == "The clusters agree on a moment." and len(steps) == 9


async def test_restore_needs_a_majority(tmp_path: Path) -> None:
    topology = small_topology(clusters=1, nodes=3, accounts=10, balance=100)
    backup_path = tmp_path / "bank.zip"
    async with private_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:
        async with BankClient(topology, bank.secret) as client:
            assert (await client.transfer(1, 2, 7)).outcome == "committed"
            await backup.save(admin, backup_path, lambda text: None)
            bank.children[3].kill()
            bank.children[2].kill()
            with pytest.raises(backup_file.BackupError, match="nodes 2 and 3 cannot take part"):
                await restoring.restore(admin, backup_path, lambda text: None)
            status = await admin.call(1, "status")
            assert (status["incarnation"], status["sealed"]) == (1, "")


async def test_restore_refuses_a_bank_of_another_size_and_a_truncated_file(tmp_path: Path) -> None:
    smaller = small_topology(clusters=1, nodes=1, accounts=10, balance=100)
    larger = small_topology(clusters=1, nodes=1, accounts=20, balance=100)
    backup_path = tmp_path / "bank.zip"
    async with private_bank(smaller) as bank, AdminClient(smaller, bank.secret) as admin:
        await backup.save(admin, backup_path, lambda text: None)
    async with private_bank(larger) as bank, AdminClient(larger, bank.secret) as admin:
        with pytest.raises(BackupError, match="--clusters 1 --accounts 10 --balance 100,"):
            await restoring.restore(admin, backup_path, lambda text: None)
        backup_path.write_bytes(backup_path.read_bytes()[:200])
        with pytest.raises(BackupError, match="not a backup"):
            await restoring.restore(admin, backup_path, lambda text: None)
