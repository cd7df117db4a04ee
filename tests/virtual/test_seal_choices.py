"""An interrupted reset or restore is finished or withdrawn for good (docs/protocol/incarnations.md)."""

import asyncio
import json
import logging
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cache
from unittest import mock

import msgspec
import pytest
from django.test import override_settings

from consensus.backups import restoring
from consensus.cli.replace import with_node_replaced
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.operations import formation
from consensus.client.sealing import UnconfirmedError
from consensus.core.step_io import Retire
from consensus.node.runtime import Node
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import with_new_cluster
from tests.virtual.bank import on_virtual_bank, until
from tests.virtual.test_export import kill
from tests.virtual.test_heirs import add_cluster, drain, retire, switch_off
from tests.virtual.test_history_backups import named
from tests.virtual.test_restores import INITIAL, SAVED, THREE, balances, lose_disk, restore, save
from tests.virtual.test_seals import SIX, has_kept_the_payment, leave_seals, losing, part, pays, reset, unseal

pytestmark = pytest.mark.long


async def accept_only_at(bank, nodes, command=reset):
    """The command seals every node, and its "begin" is accepted by ``nodes``. Returns the lost requests."""
    others = [node for node in bank.nodes if node not in nodes]
    with losing("vote", others) as lost, losing("begin", bank.nodes):
        with pytest.raises((UnconfirmedError, restoring.UnconfirmedError)):
            await command(bank)
    return lost


def incarnations(bank):
    return {node.incarnation for node in bank.nodes.values()}


@pytest.mark.parametrize("down", [[], [3], [4, 5, 6]], ids=str)
@on_virtual_bank(SIX)
async def test_one_cluster_withdraws_a_seal_on_which_nobody_has_voted(bank, down):
    assert await pays(bank)
    await accept_only_at(bank, [])
    for node in down:
        bank.kill(node)
    assert await unseal(bank) == ["withdraw"]
    assert not any(node.folder.seals for node in bank.nodes.values()) and incarnations(bank) == {1}


@on_virtual_bank(SIX)
async def test_a_node_that_was_down_learns_the_withdrawal_from_its_peers(bank):
    await save(bank)
    await accept_only_at(bank, [4, 5, 6], restore)
    bank.kill(4), bank.kill(5), bank.kill(6)
    assert await unseal(bank) == ["withdraw"]
    bank.start(4), bank.start(5), bank.start(6)
    await asyncio.sleep(2)
    assert not bank.nodes[4].folder.seals, "it stays sealed"
    assert not list(bank.folder.glob("**/restored-*"))


@on_virtual_bank(SIX)
async def test_a_restore_that_may_have_been_chosen_is_finished_once_every_cluster_has_a_majority(bank):
    await save(bank)
    assert await pays(bank)
    await accept_only_at(bank, [1, 2, 4], restore)
    bank.kill(5), bank.kill(6)
    (obstacle,) = await unseal(bank)
    assert "nodes 5 and 6 cannot take part" in obstacle and incarnations(bank) == {1}
    bank.start(5)
    await asyncio.sleep(1)
    assert await unseal(bank) == ["begin"]
    assert await balances(bank) == SAVED and not await has_kept_the_payment(bank)


@on_virtual_bank(THREE)
async def test_a_node_that_has_missed_the_seal_helps_to_finish_a_restore_without_its_state(bank):
    await save(bank)
    assert await pays(bank)
    with losing("seal", [1]):
        await accept_only_at(bank, [2, 3], restore)
    await lose_disk(bank, 3)
    await asyncio.sleep(1)
    assert await unseal(bank) == ["begin"]
    await bank.healthy()
    assert await balances(bank) == SAVED and not await has_kept_the_payment(bank)
    await bank.caught_up()
    assert len({node.replica.machine.state.digest() for node in bank.nodes.values()}) == 1


@on_virtual_bank(replace(THREE, lease=True))
async def test_whoever_finishes_a_reset_waits_out_the_leases(bank):
    await save(bank)
    with losing("seal", [1]):
        await accept_only_at(bank, [2, 3])
    loop, call, sent_s = asyncio.get_running_loop(), AdminClient.call, {}

    async def timed(admin, node, name, **arguments):
        sent_s[name] = loop.time()
        return await call(admin, node, name, **arguments)

    with mock.patch.object(AdminClient, "call", timed):
        assert await unseal(bank) == ["begin"]
    assert sent_s["begin"] - sent_s["vote"] >= bank.topology.timings.election_min_ms / 1e3


@on_virtual_bank(THREE)
async def test_a_withdrawal_outlives_every_disk(bank):
    assert await pays(bank)
    late = await accept_only_at(bank, [])
    assert await unseal(bank) == ["withdraw"]
    for node in (1, 2, 3):
        await bank.healthy()
        await lose_disk(bank, node)
    await bank.healthy()
    assert all(node.withdrawn for node in bank.nodes.values())
    bank.nodes[1].folder.store_seals((), ())  # as if it had yet to hear its peers
    async with bank.admin() as admin:
        for node, name, arguments in late:
            assert not await admin.ask_one(node, name, **arguments), "a node has accepted a late proposal"
    assert await has_kept_the_payment(bank)


@pytest.mark.parametrize("restarts", [False, True])
@on_virtual_bank(THREE)
async def test_a_learner_knows_the_withdrawals_before_it_votes_again(bank, restarts):
    await accept_only_at(bank, [])
    assert await unseal(bank) == ["withdraw"]
    for node in (1, 2) if restarts else ():
        bank.kill(node), bank.start(node)
    await bank.healthy()
    follow = Node.follow

    def follow_without_withdrawals(node, welcome):
        follow(node, msgspec.structs.replace(welcome, withdrawn={}))

    with mock.patch.object(Node, "follow", follow_without_withdrawals):
        await lose_disk(bank, 3)
        await until(lambda: bank.nodes[3].standing.votes)
        assert bank.nodes[3].withdrawn == bank.nodes[1].withdrawn != {}, "a voter has forgotten it"


@on_virtual_bank(THREE)
async def test_votes_on_a_later_seal_outlast_the_beginning_of_an_earlier_one(bank):
    await accept_only_at(bank, [1, 2, 3])
    later = await leave_seals(bank, [1, 2, 3])
    assert await unseal(bank) == ["withdraw", "begin"]
    bank.kill(1), bank.start(1)
    await bank.healthy()
    assert incarnations(bank) == {2} and bank.nodes[1].withdrawn == {later.id: 3}


async def return_of_the_replaced_host(bank, former):
    """All nodes stop, and the first host of node 3 starts before the others."""
    logging.getLogger("consensus").handlers = [logging.NullHandler()]  # a rejected node logs an error
    bank._on_exit = lambda node, task: task.cancelled() or bank.kill(node, cuts_power=False)
    for node in list(bank.nodes):
        await bank.stop(node)
    bank.wipe(3)
    (bank.folder / "replaced").rename(bank.folder_of(3))
    present, bank.topology = bank.topology, former
    bank.start(3)
    await asyncio.sleep(1)
    bank.topology = present
    bank.start(1), bank.start(2)
    await asyncio.sleep(3)


async def replace_node_3(bank):
    bank.kill(3), bank.network.reset(3)
    bank.folder_of(3).rename(bank.folder / "replaced")
    former, bank.topology = bank.topology, with_node_replaced(bank.topology, 3)
    bank.start(3)
    await asyncio.sleep(2)
    return former


@on_virtual_bank(THREE)
async def test_a_replaced_host_that_had_begun_erases_nothing_when_it_returns(bank):
    await named(bank)
    await save(bank)
    part(bank, [3], [1, 2], 1)
    with losing("begin", [1, 2]), pytest.raises(UnconfirmedError):
        await reset(bank)
    former = await replace_node_3(bank)
    outcome = await unseal(bank)
    await bank.healthy()
    assert await pays(bank)
    await return_of_the_replaced_host(bank, former)
    assert outcome == ["begin"], "a withdrawal has erased an incarnation that had begun"
    assert await has_kept_the_payment(bank) and await balances(bank) == INITIAL


@on_virtual_bank(THREE)
async def test_a_replaced_host_that_had_accepted_revives_no_withdrawn_reset(bank):
    await named(bank)
    await accept_only_at(bank, [3])
    former = await replace_node_3(bank)
    assert await unseal(bank) == ["withdraw"]
    await bank.healthy()
    assert await pays(bank)
    await return_of_the_replaced_host(bank, former)
    assert await unseal(bank) == [] and await has_kept_the_payment(bank)


@pytest.mark.parametrize("is_interrupted", [False, True])
@on_virtual_bank(THREE)
async def test_a_restore_reaches_a_replaced_majority_that_knows_no_bank_yet(bank, is_interrupted):
    await named(bank)
    await save(bank)
    for node in (2, 3):
        bank.kill(node), bank.wipe(node)
        bank.topology = with_node_replaced(bank.topology, node, port=19_000 + node)
    bank.start(2), bank.start(3)
    await asyncio.sleep(3)
    bank.processes[2].pause(0.2), bank.processes[3].pause(0.2)  # the node that knows the bank answers first
    if is_interrupted:
        await accept_only_at(bank, [1, 2], restore)
        assert await unseal(bank) == ["begin"]
    else:
        await restore(bank)
    await bank.healthy()
    assert await balances(bank) == SAVED


async def seal_a_cluster_that_only_node_1_lists(bank, accepted_by):
    """Node 3 is down, and node 2 accepts the addition, but only node 1 learns that it is chosen."""
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    await named(bank)
    assert await pays(bank)
    await save(bank)
    bank.topology = with_new_cluster(bank.topology, ["127.0.0.1"] * 3)
    bank.kill(3), bank.start(4), bank.start(5), bank.start(6)
    await asyncio.sleep(1)
    with mock.patch.object(bank.nodes[2], "_store_list"):
        with suppress(OperatorError):
            await formation.form(bank.topology, bank.secret)
        await accept_only_at(bank, accepted_by, restore)
    assert [len(bank.nodes[node].folder.clusters) for node in (1, 2)] == [2, 1]


@pytest.mark.parametrize("choice", ["withdraw", "begin"])
@on_virtual_bank(replace(THREE, init=True))
async def test_a_seal_is_settled_although_it_names_a_cluster_that_the_nodes_have_forgotten(bank, choice):
    await seal_a_cluster_that_only_node_1_lists(bank, [1, 2, 4, 5, 6] if choice == "begin" else [])
    await lose_disk(bank, 1)
    bank.start(3)
    await asyncio.sleep(3)
    assert (await unseal(bank))[0] == choice
    await asyncio.sleep(3)
    await formation.form(bank.topology, bank.secret)
    assert await has_kept_the_payment(bank)
    await bank.healthy()


@on_virtual_bank(replace(THREE, init=True))
async def test_init_names_the_nodes_to_empty_if_a_later_restore_has_left_their_seal_behind(bank):
    await seal_a_cluster_that_only_node_1_lists(bank, [4, 5, 6])
    await lose_disk(bank, 1, 2)
    bank.start(3)
    await asyncio.sleep(3)
    with mock.patch.object(bank, "topology", bank.setup.topology()):
        await restore(bank)
    await asyncio.sleep(3)
    with pytest.raises(OperatorError, match="empty nodes 4, 5 and 6"):
        await formation.form(bank.topology, bank.secret)
    await lose_disk(bank, 4, 5, 6)
    await formation.form(bank.topology, bank.secret)
    await bank.healthy()
    assert await has_kept_the_payment(bank)


@pytest.mark.parametrize("is_lost", [False, True])
@on_virtual_bank(replace(THREE, init=True))
async def test_a_restore_leaves_no_added_cluster_behind_that_an_earlier_one_may_have_begun(bank, is_lost):
    await seal_a_cluster_that_only_node_1_lists(bank, [1, 2, 4, 5, 6])
    bank.kill(1)
    async with bank.admin() as admin:
        await admin.ask([4, 5, 6], "begin", id=bank.nodes[2].folder.seals[0].id)
    kill(bank, 4, 5, 6), bank.start(3)
    await asyncio.sleep(2)
    with pytest.raises(restoring.BackupError, match=r"nothing was changed: cluster 2.*unseal.*empty node 2"):
        await restore(bank)
    if is_lost:
        bank.wipe(1), bank.start(1)
        await lose_disk(bank, 2)
        bank.topology = bank.setup.topology()
    else:
        bank.start(1), bank.start(4), bank.start(5), bank.start(6)
        await asyncio.sleep(2)
    await restore(bank)
    await asyncio.sleep(2)
    assert len(incarnations(bank)) == 1 and await balances(bank) == SAVED


async def reset_from_a_new_site(bank):
    """Only the site's connections and its action log are stand-ins."""
    from bankweb.orchestration import actions
    from bankweb.orchestration import bank as site
    from bankweb.rest.problems import Problem

    async def call(node, name, deadline_s, **arguments):
        return await admin.call(node, name, timeout_s=deadline_s, **arguments)

    async with bank.admin() as admin:
        wires = mock.MagicMock(call=call, ask=admin.ask_one, incarnation=1, connected=lambda: bank.nodes)
        with (
            override_settings(BANK_SECRET=bank.secret),
            mock.patch.object(topology_file, "load", return_value=bank.topology),
            mock.patch.object(site, "_bank", cache(site._bank.__wrapped__)),
            mock.patch.multiple(actions, connections=lambda: wires, run_logged=lambda *given: given[3]()),
        ):
            await site.look_up(mock.Mock(excludes=lambda _: False))
            try:
                await actions._claim_and_reset("admin", "", None)
            except Problem as problem:
                raise OperatorError(problem.detail) from None


@pytest.mark.parametrize("command", [reset, restore, reset_from_a_new_site])
@on_virtual_bank(replace(THREE, init=True))
async def test_no_cluster_is_left_behind_whose_addition_was_lost_with_a_majority(bank, command):
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    await named(bank)
    await save(bank)
    bank.kill(3)
    with mock.patch.object(bank, "healthy", bank.caught_up):
        await add_cluster(bank)
    await drain(bank, 1, 2)
    bank.kill(4)
    await lose_disk(bank, 1, 2)
    bank.start(3)
    await asyncio.sleep(3)
    with pytest.raises((OperatorError, restoring.BackupError), match=r"nothing was changed.*cluster 2"):
        await command(bank)
    bank.start(4)
    await asyncio.sleep(3)
    await command(bank)
    await bank.healthy()
    assert incarnations(bank) == {2} and await pays(bank) and await has_kept_the_payment(bank)


@on_virtual_bank(SIX)
async def test_no_cluster_is_left_behind_that_a_forgotten_heir_of_the_registrar_has_added(bank):
    """Cluster 1 stops before it stores its retirement, so it still takes itself for the registrar."""
    await named(bank)
    await save(bank)
    bank.kill(6)
    with ExitStack() as stack, mock.patch.object(bank, "healthy", bank.caught_up):
        for node in (1, 2, 3):
            stack.enter_context(mock.patch.object(bank.nodes[node], "_store_list"))
        await retire(bank, 1, 2)
        kill(bank, 1, 2, 3)
        bank.topology = msgspec.structs.replace(bank.topology, init=True)
        await add_cluster(bank)
    await drain(bank, 2, 3)
    bank.kill(7)
    await lose_disk(bank, 4, 5)
    present, bank.topology = bank.topology, bank.setup.topology()
    bank.start(1), bank.start(2), bank.start(3), bank.start(6)
    bank.topology = present
    await asyncio.sleep(3)
    with pytest.raises(restoring.BackupError, match=r"nothing was changed: cluster 3"):
        await restore(bank)
    bank.start(7)
    await asyncio.sleep(3)
    await restore(bank)
    assert {bank.nodes[node].incarnation for node in (4, 5, 6, 7)} == {2} and await balances(bank) == SAVED


@pytest.mark.parametrize("lost", [[], [5, 6]], ids=str)
@on_virtual_bank(SIX)
async def test_a_reset_leaves_no_retired_cluster_behind_that_an_earlier_one_may_have_begun(bank, lost):
    """Only node 4 stores the retirement. The first reset does not hear of it, and only cluster 1 begins."""

    async def stop_the_heir():
        kill(bank, 5, 6)

    await named(bank)
    await drain(bank, 1, 2)
    with ExitStack() as stack:
        for node in (1, 2, 3, 5, 6):
            stack.enter_context(mock.patch.object(bank.nodes[node], "_store_list"))
        while 1 in bank.nodes[4].topology.cluster_by_id:
            bank.leader(1).engine.step(Retire(2))
            await asyncio.sleep(0.02)
        bank.kill(4)
        with losing("begin", [5, 6], stop_the_heir), pytest.raises(UnconfirmedError):
            await reset(bank)
    for node in lost:
        bank.wipe(node)
    kill(bank, 1, 2, 3), bank.start(4), bank.start(5), bank.start(6)
    await asyncio.sleep(2)
    with suppress(OperatorError):
        await reset(bank)
    kill(bank, 4, 5, 6), bank.start(1), bank.start(2), bank.start(3)
    await asyncio.sleep(3)
    assert await pays(bank)
    bank.start(4), bank.start(5), bank.start(6)
    await asyncio.sleep(3)
    assert len({node.folder.begun_by for node in bank.nodes.values()} - {""}) == 1, "two incarnations serve"
    assert await has_kept_the_payment(bank), "a cluster has served an incarnation that the bank had left"
    await reset(bank)
    await bank.healthy()


@on_virtual_bank(replace(THREE, init=True))
async def test_unseal_says_to_repeat_a_first_init_that_has_sealed_one_node(bank):
    await asyncio.sleep(0.5)
    with losing("seal", [2, 3]), losing("unseal", bank.nodes), pytest.raises(OperatorError):
        await formation.form(bank.topology, bank.secret)
    (obstacle,) = await unseal(bank)
    assert "run that command again" in obstacle and "disks" not in obstacle
    assert await formation.form(bank.topology, bank.secret) and await pays(bank)


async def as_in_release_0_12(bank, begun):
    """Every node was sealed, and ``begun`` have begun without a vote. The nodes are stopped."""
    seal = await leave_seals(bank, [1, 2, 3])
    part(bank, begun, [node for node in bank.nodes if node not in begun], 1)
    for node in begun:
        bank.nodes[node].hear_of(seal.number, seal.id)
    for node in (1, 2, 3):
        await stop_with_an_old_seal(bank, node)


async def stop_with_an_old_seal(bank, node):
    await bank.stop(node)
    for path in bank.folder_of(node).glob("incarnation-*/seals.json"):
        (held,) = json.loads(path.read_text())["held"]
        path.write_text(json.dumps([{key: held[key] for key in held if not key.startswith("is_")}]))


@on_virtual_bank(SIX)
async def test_a_cluster_that_was_added_later_withdraws_a_seal_of_release_0_12(bank):
    await named(bank)
    await leave_seals(bank, [6])
    await stop_with_an_old_seal(bank, 6)
    assert await pays(bank)
    with mock.patch.object(bank, "healthy", bank.caught_up):
        await add_cluster(bank)
        await switch_off(bank, 1, 3)
    await lose_disk(bank, 5)
    bank.start(6)
    await asyncio.sleep(2)
    assert await unseal(bank) == ["withdraw"], "cluster 2 stays stopped"
    await until(lambda: bank.leader(2), every_s=0.1)
    assert await has_kept_the_payment(bank)


@pytest.mark.parametrize("begun", [[], [3]], ids=str)
@on_virtual_bank(THREE)
async def test_a_seal_of_release_0_12_waits_for_every_node(bank, begun):
    assert await pays(bank)
    await as_in_release_0_12(bank, begun)
    bank.start(1), bank.start(2)
    await asyncio.sleep(2)
    (obstacle,) = await unseal(bank)
    assert "node 3 cannot take part" in obstacle
    part(bank, [3], [1, 2], 3)
    bank.start(3)
    await asyncio.sleep(0.5)
    assert await unseal(bank) == ["begin" if begun else "withdraw"]
    await bank.healthy()
    assert await has_kept_the_payment(bank) != bool(begun)


@on_virtual_bank(THREE)
async def test_a_replaced_host_that_had_begun_in_release_0_12_is_not_followed(bank):
    await named(bank)
    assert await pays(bank)
    await as_in_release_0_12(bank, [3])
    bank.start(3)
    await asyncio.sleep(1)
    former = await replace_node_3(bank)
    bank.start(1), bank.start(2)
    await asyncio.sleep(2)
    assert await unseal(bank) == ["withdraw"]
    await bank.healthy()
    await return_of_the_replaced_host(bank, former)
    assert await has_kept_the_payment(bank)


@on_virtual_bank(THREE)
async def test_a_node_that_has_voted_to_withdraw_a_seal_of_release_0_12_never_begins(bank):
    """Node 1 has yet to hear the choice when the replaced host, which had begun, returns."""
    await named(bank)
    assert await pays(bank)
    await as_in_release_0_12(bank, [3])
    bank.start(3)
    await asyncio.sleep(1)
    former = await replace_node_3(bank)
    bank.start(1), bank.start(2)
    await asyncio.sleep(2)
    part(bank, [1], [2, 3], 0.5)
    with losing("unseal", [1, 3]):
        await unseal(bank)
    assert bank.nodes[1].folder.seals and not bank.nodes[2].folder.seals
    part(bank, [1], [2], 2.5)
    await return_of_the_replaced_host(bank, former)
    assert bank.nodes[1].incarnation == 1, "it has begun what was withdrawn"
    assert await has_kept_the_payment(bank)


@pytest.mark.parametrize(
    ("step", "has_taken_effect"), [("restore", False), ("seal", False), ("vote", False), ("begin", True)]
)
@on_virtual_bank(SIX)
async def test_after_ctrl_c_a_restore_says_whether_it_has_taken_effect(bank, step, has_taken_effect):
    await save(bank)
    assert await pays(bank)
    call, said = AdminClient.call, []
    books = mock.AsyncMock(failure="")

    async def call_or_interrupt(admin, node, name, **arguments):
        if name == step and node > 1 and not task.cancelling():
            task.cancel()
            await asyncio.Event().wait()
        return await call(admin, node, name, **arguments)

    async with bank.admin() as admin:
        with mock.patch.object(AdminClient, "call", call_or_interrupt):
            restored = restoring.restore(admin, bank.folder / "backup", said.append, books=books)
            await asyncio.wait([task := asyncio.create_task(restored)])
    assert ("may lack" in books.failure) == has_taken_effect
    assert task.cancelled() and restoring.EFFECTS["begin" if has_taken_effect else "withdraw"] in said[-1]
    await until(lambda: not any(node.folder.seals for node in bank.nodes.values()))
    assert await has_kept_the_payment(bank) != has_taken_effect
