"""Every audit finds the exact total of money, even while cross-cluster transfers run at full speed."""

import asyncio
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient
from consensus.protocol.types import ClusterId
from consensus.supervisor.consistent_cut import BankCut, take_cut
from consensus.supervisor.launcher import LocalBank
from tests.process.load import Load, leader_of


class CrossClusterLoad(Load):
    """A load of cross-cluster transfers only. It uses all accounts, so transfers run into locks."""

    async def _run(self, cluster_id: ClusterId) -> None:
        topology = self.bank.topology
        while not self._stopping:
            sender = self._random.choice(_account_ids(topology.cluster_by_id[cluster_id]))
            other_cluster = self._random.choice([c for c in topology.clusters if c.id != cluster_id])
            receiver = self._random.choice(_account_ids(other_cluster))
            await self._pay(cluster_id, sender, receiver)


def _account_ids(cluster: Any) -> range:
    return range(cluster.first_account, cluster.last_account + 1)


async def _audit_and_check(bank: LocalBank, admin: AdminClient) -> BankCut:
    """Take a consistent cut of the bank, and check that it has every account and all the money."""
    cut = await take_cut(
        bank.topology, admin.ask_one, lambda cluster: cluster.members, accounts=True, timeout_s=30.0
    )
    expected_total = bank.topology.initial_balance * bank.topology.accounts
    assert cut.total == expected_total, cut.reports
    assert cut.accounts is not None
    assert [row.id for row in cut.accounts] == list(range(1, bank.topology.accounts + 1))
    assert sum(row.balance for row in cut.accounts) == expected_total
    return cut


@pytest.mark.parametrize("audits", [12, pytest.param(40, marks=pytest.mark.deep)])
async def test_the_total_is_exact_at_full_speed(bank: LocalBank, audits: int) -> None:
    async with (
        Load(bank, clients=15) as intra_load,
        CrossClusterLoad(bank, clients=60, seed=2) as cross_load,
    ):
        async with AdminClient(bank.topology, bank.secret) as admin:
            await cross_load.wait_for_commits(20)
            cuts = []
            for _ in range(audits):
                cuts.append(await _audit_and_check(bank, admin))
                await cross_load.wait_for_commits(2)
            await asyncio.gather(intra_load.stop(), cross_load.stop())
            final_cut = await _audit_and_check(bank, admin)
        assert [cut.number for cut in cuts] == sorted({cut.number for cut in cuts})
        assert any(report.prepared for cut in cuts for report in cut.reports), (
            "no cut included a prepared transaction"
        )
        assert final_cut.in_flight == 0
        assert final_cut.accounts is not None
        # Each load predicts an account's (balance, version) from its own transfers only, so add them up.
        expected_by_load = intra_load.expected_accounts(), cross_load.expected_accounts()
        initial_balance = bank.topology.initial_balance
        for row in final_cut.accounts:
            states = [expected[row.id] for expected in expected_by_load]
            assert row.balance == initial_balance + sum(balance - initial_balance for balance, _ in states)
            assert row.version == sum(version for _, version in states)


async def test_the_total_is_exact_while_a_leader_dies(bank: LocalBank) -> None:
    async with (
        CrossClusterLoad(bank, clients=30) as cross_load,
        AdminClient(bank.topology, bank.secret) as admin,
    ):
        await cross_load.wait_for_commits(20)
        leader = await leader_of(bank, 2)
        bank.kill(leader)
        await asyncio.gather(_audit_and_check(bank, admin), cross_load.wait_for_commits(20))
        bank.restart(leader)
        await bank.wait_ready()
        await _audit_and_check(bank, admin)
