"""The bank knows its own clusters, and all follow its list as they run (docs/protocol/cluster-list.md)."""

import asyncio
from contextlib import suppress
from itertools import pairwise

import pytest

from consensus.backups import backup, backup_file, folding
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.client.operations import formation
from consensus.client.operations.retirement import retire_drained
from consensus.client.sealing import Sealing, UnconfirmedError
from consensus.protocol.seals import Seal
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.supervisor import audit
from consensus.supervisor.consistent_cut import CutError
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_restores import quiet, restore, save
from tests.virtual.test_seals import has_kept_the_payment, losing, pays, reset

pytestmark = pytest.mark.long
ONE = Setup(clusters=1, nodes=1, accounts=10)
THREE = Setup(clusters=1, nodes=3, accounts=10)


async def start_new(bank, *sizes):
    """Only the new nodes get the new file. Returns the former one."""
    former = bank.topology
    for size in sizes:
        bank.topology = with_new_cluster(bank.topology, ["127.0.0.1"] * size)
    for node in bank.topology.nodes.keys() - former.nodes.keys():
        bank.start(node)
    await asyncio.sleep(0.5)
    return former


async def init(bank):
    return await formation.form(bank.topology, bank.secret)


async def add(bank, *sizes):
    former = await start_new(bank, *sizes)
    assert await init(bank)
    return former


def start_with(bank, file, node):
    present, bank.topology = bank.topology, file
    bank.start(node)
    bank.topology = present


async def move(bank, source, to, account, plan="01"):
    async with bank.admin() as admin:
        await admin.call(bank.leader(source).me, "move", plan=plan, part=0, to=to, accounts=[account])
    await until(lambda: account in bank.leader(to).replica.machine.state.accounts)


def lists(bank):
    return {tuple(node.topology.cluster_by_id) for node in bank.nodes.values()}


@on_virtual_bank(THREE)
async def test_a_larger_cluster_is_added_and_nobody_restarts(bank):
    before = dict(bank.nodes)
    async with bank.client() as client, bank.admin() as admin:
        await add(bank, 5)
        await bank.healthy()
        await move(bank, 1, 2, 3)
        assert (await client.transfer(3, 4, 40)).outcome == "committed"
        assert len(await admin.statuses()) == 8
        assert list(client.topology.cluster_by_id) == list(admin.topology.cluster_by_id) == [1, 2]
    assert bank.nodes.items() >= before.items()
    assert len({node.label.bank for node in bank.nodes.values()}) == 1
    assert not await init(bank)


@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=10))
async def test_a_cluster_that_was_down_catches_up_and_keeps_the_list_beside_an_old_file(bank):
    await until(lambda: all(node.label.bank for node in bank.nodes.values()))
    for node in (3, 4, 5, 6):
        bank.kill(node)
    former = await add(bank, 1)
    for node in (3, 4, 5, 6):
        start_with(bank, former, node)
    await bank.healthy()
    assert lists(bank) == {(1, 2, 3)}
    for node in list(bank.nodes):
        bank.kill(node)
    start_with(bank, former, 4)
    await until(lambda: 4 in bank.nodes)
    assert lists(bank) == {(1, 2, 3)}


@on_virtual_bank(THREE)
async def test_commands_with_the_old_file_find_the_added_cluster(bank):
    former = await add(bank, 3)
    await bank.healthy()
    await move(bank, 1, 2, 3)
    grown, bank.topology = bank.topology, former
    assert await pays(bank)
    async with bank.admin() as admin:
        assert (await audit.audit(admin))["conserved"]
    await save(bank)
    await reset(bank)
    await restore(bank)
    bank.topology = grown
    assert {node.incarnation for node in bank.nodes.values()} == {3}


@on_virtual_bank(THREE)
async def test_a_reset_with_the_old_file_leaves_no_cluster_behind(bank):
    former = await add(bank, 3)
    bank.kill(2)
    async with AdminClient(former, bank.secret) as old:
        await old.reset()
    start_with(bank, former, 2)
    await bank.healthy()
    assert {node.incarnation for node in bank.nodes.values()} == {2}
    assert lists(bank) == {(1, 2)}


@on_virtual_bank(THREE)
async def test_a_client_finds_the_bank_while_one_address_of_its_file_answers(bank):
    former = await add(bank, 1)
    await bank.healthy()
    await move(bank, 1, 2, 3)
    await move(bank, 1, 2, 4, "02")
    bank.kill(1), bank.kill(2)
    async with BankClient(former, bank.secret) as client:
        assert (await client.transfer(3, 4, 40, deadline_s=10)).outcome == "committed"


@on_virtual_bank(THREE)
async def test_init_does_not_form_a_drained_cluster_anew_that_has_lost_its_disks(bank):
    await add(bank, 3)
    await bank.healthy()
    await move(bank, 1, 2, 1)
    await move(bank, 2, 1, 1, "02")
    for node in (4, 5, 6):
        bank.kill(node), bank.wipe(node), bank.start(node)
    with pytest.raises(OperatorError, match=r"cluster 2 have no data.*restore a backup"):
        await init(bank)


@pytest.mark.parametrize("has_begun", [False, True])
@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=10))
async def test_a_cluster_that_dies_before_its_first_account_costs_no_payment(bank, has_begun):
    await move(bank, 1, 2, 3)
    await move(bank, 2, 1, 3)
    former = await start_new(bank, 3)
    with losing("begin", [] if has_begun else [3, 4, 5]), suppress(OperatorError):
        await init(bank)
    assert await pays(bank)
    for node in (3, 4):
        bank.kill(node), bank.wipe(node)
    await save(bank)
    bank.start(3), bank.start(4)
    async with bank.admin() as admin:
        await admin.call(1, "move", plan="02", part=0, to=3, accounts=[5])
    await asyncio.sleep(1)
    await save(bank)
    in_a_new_bank = folding.first_states(backup_file.read(bank.folder / "backup"), former)
    assert bank.leader(1).replica.machine.state.moves.batches and not in_a_new_bank[1].moves.batches
    await restore(bank)
    await bank.healthy()
    await move(bank, 1, 3, 3, "03")
    assert await has_kept_the_payment(bank)


@pytest.mark.parametrize("past", ["owns", "gave back", "gave to a retired cluster", "inherited"])
@on_virtual_bank(ONE)
async def test_no_backup_leaves_out_a_cluster_that_has_had_something(bank, past):
    await add(bank, 1, 1)
    await bank.healthy()
    await save(bank)  # account 1 is empty now, so the total does not show that it is missing
    owners = {"owns": [1, 2], "gave back": [1, 2, 1], "inherited": []}.get(past, [1, 2, 3, 1])
    for source, to in pairwise(owners):
        await move(bank, source, to, 1)
    if heir := {"gave to a retired cluster": 1, "inherited": 2}.get(past):
        async with bank.admin() as admin:
            await retire_drained(admin, 3, heir)
    bank.kill(2)
    async with bank.admin() as admin:
        with pytest.raises(CutError, match="cluster 2"):
            await backup.save(admin, bank.folder / "backup", quiet)


@pytest.mark.parametrize("step", ["seal", "enrol", "begin"])
@pytest.mark.parametrize("is_reset", [False, True])
@on_virtual_bank(ONE)
async def test_an_interrupted_init_adds_its_clusters_when_it_is_repeated(bank, step, is_reset):
    await reset(bank)
    await start_new(bank, 3, 1)
    with losing(step, [3] if step == "seal" else bank.nodes), pytest.raises(OperatorError):
        await init(bank)
    if is_reset:
        await reset(bank)
    assert await pays(bank)
    assert await init(bank)
    await bank.healthy()
    assert {node.incarnation for node in bank.nodes.values()} == {2 + is_reset}
    assert await has_kept_the_payment(bank)


@on_virtual_bank(ONE)
async def test_init_adds_no_cluster_to_a_sealed_bank(bank):
    await start_new(bank, 3)
    with losing("begin", bank.nodes), pytest.raises(UnconfirmedError):
        await reset(bank)
    with pytest.raises(OperatorError, match="unseal"):
        await init(bank)


@on_virtual_bank(ONE)
async def test_init_names_a_new_node_that_is_missing_and_can_wait_for_it(bank):
    await start_new(bank, 3)
    bank.kill(3)
    with pytest.raises(OperatorError, match="node 3 cannot take part"):
        await init(bank)
    forming = asyncio.create_task(formation.form(bank.topology, bank.secret, wait_s=60))
    await asyncio.sleep(15)
    bank.start(3)
    assert await forming


@on_virtual_bank(ONE)
async def test_two_files_cannot_give_one_id(bank):
    former = await add(bank, 1)
    rival = with_new_cluster(former, ["127.0.0.1"] * 3)
    with pytest.raises(OperatorError, match="id above 2, and its nodes ids above 2"):
        await formation.form(rival, bank.secret)


@on_virtual_bank(THREE)
async def test_no_cluster_begins_before_its_addition_counts_and_a_reset_may_drop_it(bank):
    """Only the leader stores the change, and the reset does not reach the leader."""
    former, stores = await start_new(bank, 1), {}
    for node in (2, 3):
        stores[node], bank.nodes[node]._store_list = bank.nodes[node]._store_list, lambda clusters: None
    with pytest.raises(OperatorError, match="to store it"):
        await init(bank)
    assert (bank.nodes[4].incarnation, len(bank.nodes[1].folder.clusters)) == (0, 2)
    bank.kill(1)
    async with AdminClient(former, bank.secret) as admin:
        await admin.reset()
    for node, store in stores.items():
        bank.nodes[node]._store_list = store
    bank.start(1)
    await until(lambda: 1 in bank.nodes and bank.nodes[1].incarnation == 2)
    assert {len(bank.nodes[node].folder.clusters) for node in (1, 2, 3)} == {1}
    assert await init(bank)
    await bank.healthy()


@on_virtual_bank(THREE)
async def test_a_change_ends_the_tickets_of_a_reset(bank):
    await start_new(bank, 1)
    async with bank.admin() as admin:
        with losing("enrol", bank.nodes) as lost, pytest.raises(OperatorError):
            await init(bank)
        sealing = Sealing(await admin.follow(), admin.call, "A reset")
        answers = await sealing.ask()
        for node, command, arguments in lost[:3]:
            await admin.call(node, command, **arguments)
        await until(lambda: all(len(bank.nodes[node].folder.clusters) == 2 for node in (1, 2, 3)))
        with pytest.raises(OperatorError, match="nothing was changed"):
            await sealing.begin(answers, 2)


@on_virtual_bank(THREE)
async def test_a_sealed_node_stores_no_change_until_it_is_freed(bank):
    await start_new(bank, 1)
    async with bank.admin() as admin:
        with losing("enrol", bank.nodes) as lost, pytest.raises(OperatorError):
            await init(bank)
        sealing = Sealing(await admin.follow(), admin.call, "A reset")
        await sealing.put_seal(Seal(2, sealing.id), {3: (await sealing.ask())[3]})
        for node, command, arguments in lost[:3]:
            await admin.call(node, command, **arguments)
        await asyncio.sleep(1)
        assert [len(bank.nodes[node].folder.clusters) for node in (1, 2, 3)] == [2, 2, 1]
        await admin.call(3, "unseal", id=sealing.id, number=2)
        await until(lambda: len(bank.nodes[3].folder.clusters) == 2)
