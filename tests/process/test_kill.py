"""Kills, pauses and stops nodes while transfers run.

Each test ends with ``verify``. It checks that every acknowledged transfer happened exactly once, that the
total money is unchanged, and that the replicas are equal.
"""

import asyncio
import os
import shutil
import signal

import pytest

from consensus.supervisor.launcher import LocalBank
from tests.process.load import Load, leader_of, verify

# How many more transfers each cluster must commit before ``load.wait_for_commits`` returns.
COMMITS_BEFORE_FAULT = 100
COMMITS_AFTER_FAULT = 150


async def test_bank_survives_killing_a_follower_and_another_clusters_leader(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        follower = 2 if await leader_of(bank, 1) != 2 else 3
        leader = await leader_of(bank, 2)
        bank.kill(follower)
        bank.kill(leader)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        assert await leader_of(bank, 2) != leader
        bank.restart(follower)
        bank.restart(leader)
        await bank.wait_ready()
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await verify(load)


async def test_bank_survives_killing_each_leader_in_quick_succession(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        for cluster in (1, 2, 3, 1, 2, 3):
            leader = await leader_of(bank, cluster)
            bank.kill(leader)
            bank.restart(leader)
            await load.wait_for_commits(20, {cluster})
        await bank.wait_ready()
        await verify(load)


async def test_all_nine_at_once(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        for child in bank.children.values():
            child.signal(signal.SIGKILL)
        for node in bank.children:
            bank.kill(node)
        assert not any(child.running for child in bank.children.values())
        for node in bank.children:
            bank.restart(node)
        await bank.wait_ready()
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await verify(load)


@pytest.mark.deep
async def test_bank_survives_repeated_restarts_of_all_nodes(bank: LocalBank) -> None:
    """The data that a node writes during recovery must itself be recoverable."""
    async with Load(bank) as load:
        for _ in range(4):
            await load.wait_for_commits(40)
            for node in bank.children:
                bank.restart(node)
            await bank.wait_ready()
        await load.wait_for_commits(40)
        await verify(load)


async def test_losing_a_majority_stops_only_that_cluster(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        leader = await leader_of(bank, 3)
        followers = [node for node in (7, 8, 9) if node != leader]
        for node in followers:
            bank.kill(node)
        await load.wait_for_commits(COMMITS_AFTER_FAULT, {1, 2})
        commits_at_stall = load.committed[3]
        await load.wait_for_commits(COMMITS_AFTER_FAULT, {1, 2})
        # Replies that were in flight at the kill may have arrived during the first wait, but none since.
        assert load.committed[3] == commits_at_stall
        for node in followers:
            bank.restart(node)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await verify(load)


async def test_paused_leader_is_replaced(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        leader = await leader_of(bank, 1)
        bank.pause(leader)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        bank.resume(leader)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await verify(load)


async def test_a_lost_disk_is_rebuilt_before_the_node_votes(bank: LocalBank) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        leader = await leader_of(bank, 1)
        wiped_node, other_follower = (node for node in (1, 2, 3) if node != leader)
        bank.kill(wiped_node)
        shutil.rmtree(bank.data_dir / f"node-{wiped_node}")
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        bank.restart(wiped_node)
        assert "--bootstrap" not in bank.children[wiped_node].command
        await bank.wait_ready()
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        await wait_until_no_learner(load, (1, 2, 3))
        # Now the rebuilt node is needed for a majority.
        bank.kill(other_follower)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        bank.restart(other_follower)
        await bank.wait_ready()
        await verify(load)


async def wait_until_no_learner(load: Load, members: tuple[int, ...]) -> None:
    """Wait, with the load still running, until all members reply and none is a learner."""
    async with asyncio.timeout(40):
        while True:
            statuses = await load.bank.statuses(members)
            if len(statuses) == len(members) and all(row["role"] != "learner" for row in statuses.values()):
                return
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("nodes", [(1, 5, 9), pytest.param(tuple(range(1, 10)), marks=pytest.mark.deep)])
async def test_graceful_stop_loses_nothing(bank: LocalBank, nodes: tuple[int, ...]) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        for node in nodes:
            child = bank.children[node]
            await child.stop(10)
            assert child.exit_status == 0, f"node {node} {child.describe_exit()}: {child.tail()}"
            bank.restart(node)
            await bank.wait_ready()
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await verify(load)


@pytest.mark.deep
@pytest.mark.parametrize("victims", [(1, 4, 7), (1, 2, 3)])
async def test_bank_survives_killing_several_nodes_simultaneously(
    bank: LocalBank, victims: tuple[int, ...]
) -> None:
    async with Load(bank) as load:
        await load.wait_for_commits(COMMITS_BEFORE_FAULT)
        pids = [bank.children[node].pid for node in victims]
        for pid in pids:
            assert pid is not None
            os.kill(pid, signal.SIGKILL)
        for node in victims:
            bank.restart(node)
        await load.wait_for_commits(COMMITS_AFTER_FAULT)
        await bank.wait_ready()
        await verify(load)
