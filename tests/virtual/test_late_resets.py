"""Resets and restores that meet learners.

A learner gets no vote that could contradict what an intact member knows, and a lost majority is mended.
"""

import asyncio
from functools import partial

import pytest
from msgspec.structs import replace

from consensus.backups import backup_file, folding, restoring
from consensus.client.admin_client import leaders_in
from consensus.client.errors import OperatorError
from consensus.client.sealing import Sealing
from consensus.core.replica.replica import STARTUP_GRACE_US
from tests.resets import reset_with
from tests.sweeps import sweep
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_restores import (
    INITIAL,
    SAVED,
    THREE,
    balances,
    lose_disk,
    restore,
    save,
)

pytestmark = pytest.mark.long


async def spend_all(bank, receiver):
    """Whether account 3 pays its whole balance."""
    async with bank.client() as client:
        return (await client.transfer(3, receiver, 100, deadline_s=5)).outcome == "committed"


def replaced(topology, *nodes):
    (cluster,) = topology.clusters
    members = tuple(replace(node, life=1) if node.id in nodes else node for node in cluster.nodes)
    return replace(topology, clusters=(replace(cluster, nodes=members),))


@pytest.mark.parametrize("is_restore", [False, True], ids=["reset", "restore"])
@on_virtual_bank(THREE)
async def test_a_replacement_does_not_vote_beside_the_old_node_after(bank, is_restore):
    """Node 2 hears of the replacement only from the seal. The two nodes 3 take turns at one address."""
    topologies, running = {"old": bank.topology, "new": replaced(bank.topology, 3)}, "old"

    def restart(third, *others):
        nonlocal running
        for node in list(bank.processes):
            bank.kill(node)
        bank.folder_of(3).rename(bank.folder / running)
        (bank.folder / third).rename(bank.folder_of(3))
        bank.topology, running = topologies[third], third
        for node in (3, *others):
            bank.start(node)

    await save(bank)
    (bank.folder / "new").mkdir()
    restart("new", 1, 2)
    await until(lambda: 3 in bank.nodes and bank.nodes[3].label.bank)
    bank.network.cut([3], [1, 2], span_s=1)
    async with bank.admin() as admin:
        sealing = Sealing(bank.topology, admin.call, "A command")
        if is_restore:
            state = folding.first_states(backup_file.read(bank.folder / "backup"), bank.topology)[1]
            await restoring._upload_state(partial(restoring._store, admin, sealing.id, sealing.nodes), state)
        await sealing.begin(await sealing.ask(), 2, has_upload=is_restore)
    bank.network.reset(3)
    assert [node.life_of(3) for node in bank.nodes.values()] == [1] * 3, "the old node would count"
    restart("new", 1)
    assert await spend_all(bank, receiver=4)


@pytest.mark.parametrize("losers", sweep([(1,), (1, 2), (2, 3), (1, 2, 3)], [(1, 2)]))
@pytest.mark.parametrize("is_replaced", [False, True], ids=["empty", "replaced"])
@on_virtual_bank(THREE)
async def test_a_restore_mends_a_cluster_of_learners(bank, is_replaced, losers):
    await save(bank)
    if is_replaced:
        bank.topology = replaced(bank.topology, *losers)
    await lose_disk(bank, *losers)
    await restore(bank)
    await bank.healthy()
    assert await balances(bank) == SAVED


@pytest.mark.parametrize("losers", sweep([(4, 5), (5, 6), (4, 5, 6)], [(5, 6)]))
@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=10))
async def test_a_reset_mends_a_cluster_of_learners(bank, losers):
    await save(bank)
    await lose_disk(bank, *losers)
    async with bank.admin() as admin:
        await admin.reset()
    await bank.healthy()
    assert await balances(bank) == INITIAL


async def make_learner(bank, node):
    bank.kill(node), bank.wipe(node), bank.start(node)
    await until(lambda: node in bank.nodes and bank.nodes[node].incarnation == 1)
    assert bank.nodes[node].replica.acceptor.learner


@pytest.mark.parametrize("hold_s", [0, 60])
@on_virtual_bank(THREE)
async def test_the_first_leader_leads_after_a_reset_that_found_it_a_learner(bank, hold_s):
    await make_learner(bank, 1)
    began = bank.loop.now
    async with bank.admin() as admin:
        await admin.reset(hold_s=hold_s)
        assert leaders_in(await admin.statuses()) == {1: 1}, "another node leads"
    assert bank.loop.now - began < STARTUP_GRACE_US / 1e6, "the others wait for a learner to lead"
    assert all(node.replica.paxos.timer.held == bool(hold_s) for node in bank.nodes.values())


@on_virtual_bank(THREE)
async def test_a_former_learner_votes_and_is_held_when_a_reset_returns(bank):
    await make_learner(bank, 3)
    async with bank.admin() as admin:
        await admin.reset(hold_s=60)
        assert not bank.nodes[3].replica.acceptor.learner, "it does not vote yet"
        assert bank.nodes[3].replica.paxos.timer.held, "it may campaign"
        await admin.call(2, "fail")
    assert await spend_all(bank, receiver=2)


@on_virtual_bank(THREE)
async def test_a_learner_is_held_once_it_votes(bank):
    await make_learner(bank, 3)
    async with bank.admin() as admin:
        await admin.hold([3], 60)
    await bank.healthy()
    assert bank.nodes[3].replica.paxos.timer.held, "it may campaign"


@on_virtual_bank(THREE)
async def test_a_reset_fails_in_time_if_no_leader_is_elected(bank):
    bank.kill(1)
    bank.network.cut([3], [2], span_s=20)
    async with bank.admin() as admin:
        with pytest.raises(TimeoutError, match=r"after 2 s.*a leader is still missing"):
            await admin.reset(timeout_s=2)
        with pytest.raises(OperatorError, match="needs every node; no reply came from node 1"):
            await admin.reset(timeout_s=2, hold_s=60)


@pytest.mark.parametrize("is_learner", [True, False])
@pytest.mark.parametrize("hold_s", [0, 60])
@on_virtual_bank(THREE)
async def test_a_first_leader_that_has_missed_the_seal_is_not_waited_for(bank, hold_s, is_learner):
    if is_learner:
        bank.kill(1), bank.wipe(1)
    async with bank.admin() as admin:
        await reset_with(admin, (2, 3), hold_s=hold_s)
    if is_learner:
        bank.start(1)
    await asyncio.sleep(STARTUP_GRACE_US / 2e6)
    assert bank.leader(1), "the others wait for a learner to lead"
