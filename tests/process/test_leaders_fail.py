"""When a leader fails during a cross-cluster transfer, both clusters reach the same outcome."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.results import TxResult
from consensus.course.testset.settling import settle
from tests.process.conftest import NewBank

TOPOLOGY_SIZES = (2, 3, 2_000, 10)  # clusters, nodes per cluster, accounts, initial balance
TRANSFER_COUNT = 120
"""The number of transfers in the test under load. No two of them share an account."""
TIMEOUT_S = 30.0


class BankDriver:
    """Injects faults into a running bank, and checks its state."""

    def __init__(self, admin: AdminClient, client: BankClient) -> None:
        self.admin = admin
        self.client = client
        self.members = {cluster.id: cluster.members for cluster in admin.topology.clusters}

    async def leader(self, cluster: int) -> int:
        return leaders_in(await self.admin.statuses())[cluster]

    async def cut_links(self, source_cluster: int, target_cluster: int, *, cut: bool = True) -> None:
        """Drop all messages from one cluster to another. ``cut=False`` restores the links."""
        for node in self.members[source_cluster]:
            for peer in self.members[target_cluster]:
                await self.admin.call(node, "link", to=peer, cut=cut)

    async def wait_until_nonempty(self, nodes: tuple[int, ...], command: str, key: str) -> None:
        """Wait until every node's reply to the admin command has a non-empty list under ``key``."""
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                bodies = await self.admin.ask(nodes, command)
                if all(body[key] for body in bodies.values()):
                    return
                await asyncio.sleep(0.01)

    async def check_outcomes(self, results: list[TxResult], first_sender: int) -> None:
        """Resolve unknown outcomes, then check that every replica has the right balances and an empty WAL.

        Transfer ``i`` must be a transfer of 1 from account ``first_sender + i`` in cluster 1 to account
        ``first_sender + 1000 + i`` in cluster 2.
        """
        final_results = [
            result if result.final else await self.client.resolve(result.id, deadline_s=TIMEOUT_S)
            for result in results
        ]
        assert all(result.final for result in final_results)
        nodes = [node for group in self.members.values() for node in group]
        await settle(
            self.admin,
            self.admin.topology.clusters,
            set(nodes),
            {str(result.id) for result in final_results},
            TIMEOUT_S,
        )
        for cluster, sign in ((1, -1), (2, 1)):
            first_account = first_sender if cluster == 1 else first_sender + 1_000
            account_ids = [first_account + i for i in range(len(final_results))]
            expected_balances = [10 + sign * (result.outcome == "committed") for result in final_results]
            bodies = await self.admin.ask(self.members[cluster], "accounts", ids=account_ids)
            for node in self.members[cluster]:
                balances = [balance for _account, balance, *_ in bodies[node]["accounts"]]
                assert balances == expected_balances, f"n{node}"
        for node, body in (await self.admin.ask(nodes, "wal")).items():
            assert body["records"] == [], f"n{node}"


@pytest.fixture
async def bank(new_bank: NewBank) -> AsyncIterator[BankDriver]:
    local_bank = await new_bank(*TOPOLOGY_SIZES)
    async with (
        AdminClient(local_bank.topology, local_bank.secret) as admin,
        BankClient(local_bank.topology, local_bank.secret) as client,
    ):
        await client.ready(TIMEOUT_S)
        yield BankDriver(admin, client)


@pytest.mark.parametrize("cluster", [1, 2], ids=["coordinator", "participant"])
async def test_outcomes_agree_when_a_leader_fails_under_load(bank: BankDriver, cluster: int) -> None:
    leader = await bank.leader(cluster)

    def start_transfer(i: int) -> asyncio.Task[TxResult]:
        return asyncio.create_task(bank.client.transfer(1 + i, 1_001 + i, 1, deadline_s=TIMEOUT_S))

    tasks = [start_transfer(i) for i in range(TRANSFER_COUNT // 2)]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for i in range(TRANSFER_COUNT // 2, TRANSFER_COUNT):
        tasks.append(start_transfer(i))
        if i == 3 * TRANSFER_COUNT // 4:
            # The transfers so far are sent before the failure. The rest reach a cluster without a leader.
            await asyncio.sleep(0)
            fail_task = asyncio.create_task(bank.admin.call(leader, "fail"))
            await asyncio.sleep(0)
    await fail_task
    results = await asyncio.gather(*tasks)
    assert await bank.leader(cluster) != leader
    await bank.admin.call(leader, "recover")
    await bank.check_outcomes(results, first_sender=1)


@pytest.mark.deep
@pytest.mark.parametrize("cluster", [1, 2], ids=["coordinator", "participant"])
async def test_outcomes_agree_when_a_leader_fails_between_vote_and_decision(
    bank: BankDriver, cluster: int
) -> None:
    """Both clusters have prepared, but the vote has not reached the coordinator when the leader fails."""
    await bank.cut_links(2, 1)
    transfer_task = asyncio.create_task(bank.client.transfer(1, 1_001, 1, deadline_s=TIMEOUT_S))
    await bank.wait_until_nonempty(bank.members[1], command="locks", key="locks")
    await bank.wait_until_nonempty(bank.members[2], command="locks", key="locks")
    leader = await bank.leader(cluster)
    await bank.admin.call(leader, "fail")
    await bank.cut_links(2, 1, cut=False)
    result = await transfer_task
    await bank.admin.call(leader, "recover")
    await bank.check_outcomes([result], first_sender=1)


@pytest.mark.deep
@pytest.mark.parametrize("cluster", [1, 2], ids=["coordinator", "participant"])
async def test_outcomes_agree_when_a_leader_fails_before_the_decision_is_delivered(
    bank: BankDriver, cluster: int
) -> None:
    """The coordinator has decided. The participant holds its locks until it receives the decision."""
    await bank.cut_links(2, 1)
    transfer_task = asyncio.create_task(bank.client.transfer(1, 1_001, 1, deadline_s=TIMEOUT_S))
    await bank.wait_until_nonempty(bank.members[2], command="locks", key="locks")
    await bank.cut_links(1, 2)
    await bank.wait_until_nonempty(bank.members[1], command="wal", key="unfinished")
    result: Any = await transfer_task
    assert (result.outcome, result.reason) == ("aborted", "participant_unavailable")
    locks_by_node = await bank.admin.ask(bank.members[2], "locks")
    assert all(body["locks"] for body in locks_by_node.values())
    leader = await bank.leader(cluster)
    await bank.admin.call(leader, "fail")
    await bank.cut_links(1, 2, cut=False)
    await bank.cut_links(2, 1, cut=False)
    await bank.admin.wait_leaders([cluster], set(bank.members[cluster]) - {leader}, TIMEOUT_S)
    await bank.admin.call(leader, "recover")
    await bank.check_outcomes([result], first_sender=1)
