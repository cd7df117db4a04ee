"""A reset, a restore or ``init`` happens everywhere or nowhere (docs/protocol/incarnations.md)."""

import asyncio
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from unittest import mock

import msgspec
import pytest

from consensus.backups import backup, backup_file, restoring
from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError, OperatorError
from consensus.client.operations import formation
from consensus.client.sealing import NoQuorumError, Sealing, UnconfirmedError
from consensus.node.health_file import readiness
from consensus.protocol.types import BALLOT_NONE
from consensus.storage.errors import WrongFolder
from consensus.storage.folder import NodeFolder
from tests.resets import reset_with
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_restores import INITIAL, SAVED, THREE, TWO_SINGLES, balances, lose_disk, restore, save

pytestmark = pytest.mark.long
SIX = Setup(clusters=2, nodes=3, accounts=10)


@contextmanager
def losing(name, nodes, before=None):
    """Operators' connections to ``nodes`` break at that command. Yields the commands, to send them late."""
    call, lost = AdminClient.call, []

    async def call_or_break(admin, node, command, **arguments):
        if command == name and node in nodes:
            lost.append((node, command, arguments))
            if before and len(lost) == 1:
                await before()
            raise ConnectionError("the connection broke")
        return await call(admin, node, command, **arguments)

    with mock.patch.object(AdminClient, "call", call_or_break):
        yield lost


def part(bank, these, those, span_s):
    bank.network.cut(these, those, span_s)
    bank.network.cut(those, these, span_s)


async def pays(bank):
    """Whether 40 from account 3 to account 4 are acknowledged."""
    with suppress(ClientError):
        async with bank.client() as client:
            return (await client.transfer(3, 4, 40, deadline_s=5)).outcome == "committed"
    return False


async def has_kept_the_payment(bank):
    with suppress(ClientError):
        async with bank.client() as client:
            return await client.balances([3, 4], deadline_s=10) == {3: 60, 4: 140}
    return False


async def reset(bank):
    async with bank.admin() as admin:
        return await admin.reset()


async def unseal(bank):
    """The choice for each seal, or why nodes stay sealed."""
    async with bank.admin() as admin, admin.exclusive("An unsealing"):
        results = await Sealing(admin.topology, admin.call, "An unsealing").unseal()
    return [each.obstacle or each.choice for each in results]


async def leave_seals(bank, nodes, command=reset):
    """The command dies when it has sealed ``nodes``. Returns the seal."""
    others = [node for node in bank.nodes if node not in nodes]
    with losing("seal", others), losing("vote", bank.nodes), losing("unseal", bank.nodes):
        with pytest.raises((UnconfirmedError, restoring.UnconfirmedError)):
            await command(bank)
    return bank.nodes[nodes[0]].folder.seals[-1]


async def begin_a_restore_only_at_node_3(bank):
    await save(bank)
    others = [node for node in bank.nodes if node != 3]
    part(bank, [3], others, 1)
    with losing("begin", others), pytest.raises(restoring.UnconfirmedError):
        await restore(bank)
    assert bank.nodes[3].incarnation == 2
    bank.kill(3)
    bank.network.reset(3)
    await asyncio.sleep(2)


@on_virtual_bank(SIX)
async def test_a_reset_that_reaches_a_minority_is_refused_and_changes_nothing(bank):
    await save(bank)
    part(bank, [1, 4], [2, 3, 5, 6], 3)
    refusal = None
    async with bank.admin() as admin:
        try:
            await reset_with(admin, [1, 4])
        except OperatorError as error:
            refusal = error
    await asyncio.sleep(4)
    assert {node.incarnation for node in bank.nodes.values()} == {1}, "a minority has reset the bank"
    assert await balances(bank) == SAVED
    assert isinstance(refusal, NoQuorumError) and refusal.nodes == [2, 3, 5, 6]


@on_virtual_bank(THREE)
async def test_an_interrupted_restore_erases_nothing_that_was_acknowledged_after_it(bank):
    await begin_a_restore_only_at_node_3(bank)
    assert not await pays(bank), "the former incarnation acknowledges a transfer"
    bank.kill(1), bank.kill(2)
    bank.start(1), bank.start(2)
    await asyncio.sleep(1)
    assert not await pays(bank), "a restart has broken the seal"
    assert "restore` has sealed this node" in readiness(bank.nodes[1].status())
    bank.start(3)
    await bank.healthy()
    assert await balances(bank) == SAVED


@on_virtual_bank(THREE)
async def test_the_late_commands_of_a_restore_do_nothing_after_a_reset(bank):
    await save(bank)
    with (
        losing("seal", bank.nodes) as seals,
        pytest.raises(backup_file.BackupError, match="nothing was changed"),
    ):
        await restore(bank)
    with losing("begin", bank.nodes) as begins, pytest.raises(restoring.UnconfirmedError):
        await restore(bank)
    await reset(bank)
    assert await pays(bank)
    async with bank.admin() as admin:
        for node, name, arguments in seals + begins:
            await admin.ask_one(node, name, **arguments)
    await asyncio.sleep(1)
    assert await has_kept_the_payment(bank), "a late command has erased a transfer"


@on_virtual_bank(SIX)
async def test_a_node_of_an_interrupted_restore_follows_a_later_reset(bank):
    await begin_a_restore_only_at_node_3(bank)
    assert await reset(bank) > 2, "two commands begin one incarnation"
    assert await pays(bank)
    bank.start(3)
    await bank.healthy()
    assert await has_kept_the_payment(bank) and await balances(bank) == INITIAL


@on_virtual_bank(SIX)
async def test_a_node_that_has_lost_its_seal_and_upload_does_not_vote_with_the_initial_balances(bank):
    """Cluster 2 is idle, so its state in the backup is that of a reset."""
    client = bank.client()
    await client.start(clusters=[1])
    await client.transfer(1, 2, 100)
    await client.close()
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", lambda line: None)
    part(bank, [1, 2, 3], [4, 5, 6], 3)
    with losing("begin", (1, 2, 3)), pytest.raises(restoring.UnconfirmedError):
        await restore(bank)
    await lose_disk(bank, 1)
    await asyncio.sleep(5)
    await lose_disk(bank, 6)
    await until(lambda: not any(node.replica.acceptor.learner for node in bank.nodes.values()))
    seen = [bank.nodes[node].replica.machine.state.accounts[1].balance for node in (1, 2, 3)]
    assert seen == [0] * 3, "a node votes with the initial balances"


@on_virtual_bank(THREE)
async def test_a_seal_that_was_lost_with_its_disk_does_not_count(bank):
    """Node 1 takes the seal, loses its disk and votes again, all before node 2 is sealed."""
    async with bank.admin() as admin:

        async def call(node, name, **arguments):
            if (node, name) == (2, "seal"):
                await until(lambda: bank.nodes[1].folder.seals)
                await asyncio.sleep(0.1)
                await lose_disk(bank, 1)
                await bank.healthy()
            return await admin.call(node, name, **arguments)

        sealing = Sealing(bank.topology, call, "A reset")
        sealing.nodes = [1, 2]
        with suppress(OperatorError):
            await sealing.begin(await sealing.ask(), 2)
    assert bank.nodes[2].incarnation == 1, "it begins while a majority serves"
    assert not bank.nodes[2].folder.seals and await pays(bank)


@on_virtual_bank(THREE)
async def test_a_late_seal_does_not_let_a_node_vote_again_that_has_lost_its_disk(bank):
    with losing("seal", [3]) as lost:
        await reset(bank)
    await lose_disk(bank, 3)
    await bank.healthy()
    bank.kill(1), bank.kill(2)
    await lose_disk(bank, 3)
    ((_, _, arguments),) = lost
    async with bank.admin() as admin:
        await admin.ask_one(3, "seal", **arguments)
        await admin.ask_one(3, "begin", id=arguments["seal"]["id"])
    assert bank.nodes[3].replica.acceptor.learner, "it votes without its earlier votes"


@on_virtual_bank(THREE)
async def test_a_withdrawn_seal_leaves_an_earlier_one_and_its_upload(bank):
    await begin_a_restore_only_at_node_3(bank)
    with losing("seal", [2]), pytest.raises(backup_file.BackupError, match="nodes 2 and 3 cannot take part"):
        await restore(bank)
    assert not await pays(bank)
    bank.start(3)
    await bank.healthy()
    assert await balances(bank) == SAVED


@on_virtual_bank(THREE)
async def test_a_restore_can_be_repeated_while_a_node_is_down(bank):
    await begin_a_restore_only_at_node_3(bank)
    await restore(bank)
    assert await pays(bank)
    bank.start(3)
    await bank.healthy()
    assert await has_kept_the_payment(bank) and await balances(bank) == SAVED


@on_virtual_bank(replace(THREE, lease=True))
async def test_a_leader_that_has_missed_a_reset_has_no_lease_when_it_returns(bank):
    """The command's topology file is from before leases were turned on."""

    async def reset_the_followers():
        async with AdminClient(THREE.topology(), bank.secret) as admin:
            await reset_with(admin, [2, 3])

    await save(bank)
    async with bank.client() as client:
        await client.read([1], level="lease")
        part(bank, [1, "main"], [2, 3], 5)
        await bank.process("operator").spawn(reset_the_followers())
        assert not (await client.read([1], level="lease", deadline_s=0.05)).values, "a stale read"


@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=10, init=True))
async def test_a_slow_init_does_not_erase_the_bank_that_another_has_formed(bank):
    async def form_and_pay():
        patch.stop()
        assert await formation.form(bank.topology, bank.secret)
        assert await pays(bank)
        is_formed.set()

    async def call_late(admin, node, name, **arguments):
        if (node, name) == (3, "seal"):
            await form_and_pay()
        if name == "seal":
            await is_formed.wait()
        return await call(admin, node, name, **arguments)

    call, is_formed = AdminClient.call, asyncio.Event()
    patch = mock.patch.object(AdminClient, "call", call_late)
    await asyncio.sleep(0.5)
    patch.start()
    with pytest.raises(OperatorError):
        await formation.form(bank.topology, bank.secret)
    assert await has_kept_the_payment(bank)


@on_virtual_bank(SIX)
async def test_a_reset_refuses_a_topology_with_other_members(bank):
    """Its two clusters are nodes 1 and 2, so it would reset cluster 1 alone."""
    await save(bank)
    part(bank, [1, 2], [3, 4, 5, 6], 5)  # a node that heard of such a reset would crash before the test ends
    async with AdminClient(TWO_SINGLES.topology(), bank.secret) as admin:
        with pytest.raises(OperatorError, match="nodes 1 and 2 started with another topology"):
            await admin.reset()
    assert await balances(bank) == SAVED


async def start_empty_and_richer(bank, node):
    topology = bank.topology
    bank.topology = msgspec.structs.replace(topology, initial_balance=1_000)
    await lose_disk(bank, node)
    bank.topology = topology


@on_virtual_bank(THREE)
async def test_a_reset_makes_no_voter_of_an_empty_node_with_another_topology(bank):
    await start_empty_and_richer(bank, 1)
    with pytest.raises(OperatorError, match=r"node 1 started with another topology .*initial_balance"):
        await reset(bank)


@on_virtual_bank(THREE)
async def test_a_restore_makes_no_voter_of_an_empty_node_with_another_topology(bank):
    await save(bank)
    await start_empty_and_richer(bank, 1)
    with pytest.raises(backup_file.BackupError, match="node 1 started with another topology"):
        await restore(bank)
    assert await balances(bank) == SAVED


@on_virtual_bank(THREE)
async def test_a_reset_that_finds_another_topology_only_after_sealing_takes_its_seals_back(bank):
    confirm = Sealing._confirm

    async def confirm_late(sealing):
        await start_empty_and_richer(bank, 3)
        return await confirm(sealing)

    await save(bank)
    with mock.patch.object(Sealing, "_confirm", confirm_late):
        with pytest.raises(OperatorError, match="node 3 started with another topology"):
            await reset(bank)
    assert await balances(bank) == SAVED


@on_virtual_bank(replace(THREE, init=True))
async def test_an_empty_node_that_is_sealed_does_not_start_with_another_topology(bank):
    await asyncio.sleep(0.5)
    with losing("begin", bank.nodes), pytest.raises(OperatorError):
        await formation.form(bank.topology, bank.secret)
    bank.kill(1)
    richer = msgspec.structs.replace(bank.topology, initial_balance=1_000)
    with closing(NodeFolder(bank.folder, 1, BALLOT_NONE, 0)) as folder:
        with pytest.raises(WrongFolder, match="initial_balance"):
            folder.start(bootstrap=False, topology=richer)


@on_virtual_bank(THREE)
async def test_a_replaced_node_makes_no_quorum_with_one_that_knows_its_successor_only_from_a_seal(bank):
    former, (cluster,) = bank.topology, bank.topology.clusters
    nodes = (*cluster.nodes[:2], msgspec.structs.replace(cluster.nodes[2], life=1))
    await until(lambda: all(node.label.bank for node in bank.nodes.values()), every_s=0.01)
    part(bank, [1], [2, 3], 20)
    bank.kill(3)
    bank.folder_of(3).rename(bank.folder / "replaced")
    bank.topology = msgspec.structs.replace(former, clusters=(msgspec.structs.replace(cluster, nodes=nodes),))
    bank.start(3)
    await asyncio.sleep(1)
    async with bank.admin() as admin:
        with losing("begin", [1]):
            await reset_with(admin, [1, 2, 3])
    bank.kill(2), bank.kill(3), bank.wipe(3)
    (bank.folder / "replaced").rename(bank.folder_of(3))
    bank.topology = former
    bank.start(3)
    await asyncio.sleep(0.5)
    with pytest.raises(NoQuorumError, match="nodes 2 and 3 cannot take part"):
        await reset(bank)
