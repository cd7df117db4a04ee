"""Resets and restores that meet learners.

A learner gets no vote that could contradict what an intact member knows, and a lost majority is mended.
"""

import asyncio

import pytest
from msgspec.structs import replace

from consensus.client.admin_client import leaders_in
from consensus.core.replica.replica import STARTUP_GRACE_US
from consensus.supervisor import backup, backup_file
from tests.sweeps import sweep
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_restores import (
    INITIAL,
    SAVED,
    THREE,
    balances,
    lose_disk,
    loses_command,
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


@on_virtual_bank(THREE)
async def test_a_late_reset_does_not_erase_the_votes_of_a_node_that_has_lost_its_disk(bank):
    async with bank.admin() as admin:
        await admin.call(1, "reset", incarnation=2)
        await until(lambda: all(node.incarnation == 2 for node in bank.nodes.values()))
        bank.kill(2)
        assert await spend_all(bank, receiver=2)  # with the votes of nodes 1 and 3
        bank.kill(1), bank.kill(3), bank.wipe(3)
        bank.start(2), bank.start(3)
        await admin.call(3, "reset", incarnation=2)
    bank.nodes[3].relabel(bank.nodes[2].label)  # as if node 1 had named the bank before it died
    assert not await spend_all(bank, receiver=1), "the same money is spent twice"
    bank.start(1)
    await bank.healthy()
    assert await balances(bank) == {1: 100, 2: 200}


@pytest.mark.parametrize("is_restore", [False, True], ids=["reset", "restore"])
@on_virtual_bank(THREE)
async def test_a_replacement_does_not_vote_beside_the_old_node_after(bank, is_restore):
    """Node 2 never hears of the replacement. The two nodes 3 take turns at one address."""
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
    incarnation = 2_000_000_000 if is_restore else 2
    async with bank.admin() as admin:
        if is_restore:
            await backup._upload_state(admin, backup_file.read(bank.folder / "backup"), 1, incarnation)
        await asyncio.gather(*(admin.call(node, "reset", incarnation=incarnation) for node in (1, 2, 3)))
    bank.network.reset(3)
    restart("old", 1, 2)
    await asyncio.sleep(2)  # the old node follows the others, and votes
    restart("new", 1)
    has_paid_with_the_new_node = await spend_all(bank, receiver=4)
    restart("old", 2)
    assert await spend_all(bank, receiver=5)
    assert not has_paid_with_the_new_node, "the same money is spent twice"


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
async def test_a_reset_to_a_given_incarnation_holds_no_election_that_it_needs(bank):
    await make_learner(bank, 1)
    async with bank.admin() as admin:
        assert await admin.reset(hold_s=60, incarnation=2) == 2


@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=10))
async def test_a_reset_mends_learners_that_have_followed_their_peer_already(bank):
    await lose_disk(bank, 5, 6)
    async with bank.admin() as admin:
        await admin.call(4, "reset", incarnation=2)
        await until(lambda: all(node.incarnation == 2 for node in bank.nodes.values()))
        await admin.ask((5, 6), "reset", incarnation=2)
    await asyncio.sleep(2)
    assert not any(node.replica.acceptor.learner for node in bank.nodes.values()), "they stay learners"


@on_virtual_bank(THREE)
async def test_a_reset_goes_to_the_learners_first(bank):
    await make_learner(bank, 3)
    async with bank.admin() as admin:
        call, order = admin.call, []

        async def slow_to_the_learner(node, name, **arguments):
            if name == "reset":
                await asyncio.sleep(0.05 if node == 3 else 0)
                order.append(node)
            return await call(node, name, **arguments)

        admin.call = slow_to_the_learner
        await admin.reset()
    assert order[0] == 3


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
async def test_a_reset_fails_in_time_if_a_learner_cannot_catch_up(bank):
    await make_learner(bank, 3)
    bank.network.cut([3], [2], span_s=10)
    async with bank.admin() as admin:
        with pytest.raises(TimeoutError, match=r"within 2 s.*a learner cannot catch up"):
            await admin.reset(timeout_s=2)


@pytest.mark.parametrize("losers", [(1,), (1, 2), (1, 2, 3)], ids=str)
@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=10))
async def test_a_hold_does_not_keep_a_learner_as_the_first_leader(bank, losers):
    """All nodes get one reset with a hold at once."""
    if len(losers) == 1:
        await make_learner(bank, 1)
    else:
        await lose_disk(bank, *losers)
    async with bank.admin() as admin:
        await admin.ask(bank.nodes, "reset", incarnation=2, hold_ms=60_000)
    await asyncio.sleep(2)
    assert bank.leader(1), "nobody is elected"
    assert all(bank.nodes[node].replica.paxos.timer.held for node in (4, 5, 6))


@pytest.mark.parametrize("has_later_upload", [(1,), (2, 3)], ids=["itself", "its peers"])
@on_virtual_bank(THREE)
async def test_the_late_reset_of_a_restore_does_not_bring_the_initial_balances(bank, has_later_upload):
    """The upload of a later restore has replaced that for incarnation 2,000,000,000."""
    await save(bank)
    for node in has_later_upload:
        bank.nodes[node].folder.restore(2_000_000_005, [])
    async with bank.admin() as admin:
        await admin.call(1, "reset", incarnation=2_000_000_000)
        await asyncio.sleep(1)
        assert await balances(bank) == SAVED, "the restore is taken for a reset"
        await admin.reset()
    assert await balances(bank) == INITIAL


AHEAD_OF_THE_CLOCK = 1_900_000_000


async def leave_uploads(bank, admin, incarnation):
    await backup._upload_state(admin, backup_file.read(bank.folder / "backup"), 1, incarnation)


@on_virtual_bank(THREE)
async def test_a_reset_does_not_take_the_number_of_an_upload(bank):
    await save(bank)
    async with bank.admin() as admin:
        await admin.reset(incarnation=AHEAD_OF_THE_CLOCK)
        await leave_uploads(bank, admin, AHEAD_OF_THE_CLOCK + 2)
        bank.network.cut([1, 2], [3], span_s=0.5)
        await admin.call(1, "reset", incarnation=AHEAD_OF_THE_CLOCK + 1)
        await admin.reset()
    seen = [node.replica.machine.state.accounts[1].balance for node in bank.nodes.values()]
    assert seen == [INITIAL[1]] * 3, "a node begins with the upload"


@on_virtual_bank(THREE)
async def test_a_restore_outnumbers_an_interrupted_one_whose_clock_was_ahead(bank):
    await save(bank)
    async with bank.admin() as admin:
        await leave_uploads(bank, admin, AHEAD_OF_THE_CLOCK)
        await restore(bank)
        await admin.ask_one(1, "reset", incarnation=AHEAD_OF_THE_CLOCK)
    await asyncio.sleep(0.5)
    assert await balances(bank) == SAVED, "the late reset undoes the restore"


@on_virtual_bank(THREE)
async def test_a_reset_does_not_overlook_the_upload_of_a_node_whose_answer_is_lost(bank):
    await save(bank)
    async with bank.admin() as admin:
        await admin.reset(incarnation=AHEAD_OF_THE_CLOCK)
        await leave_uploads(bank, admin, AHEAD_OF_THE_CLOCK + 2)
        bank.network.cut([1, 2], [3], span_s=0.5)
        await admin.call(1, "reset", incarnation=AHEAD_OF_THE_CLOCK + 1)
        with loses_command(3, "origin"), pytest.raises(ConnectionError):
            await admin.reset()
        await admin.reset()
    assert [node.replica.machine.state.accounts[1].balance for node in bank.nodes.values()] == [
        INITIAL[1]
    ] * 3
