"""Two banks with one secret stay apart, and a node without data finds its own."""

import shutil

import pytest
from msgspec.structs import replace

from consensus.backups import backup, restoring
from consensus.backups.backup_file import BackupError
from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.operations.formation import form
from consensus.node.health_file import readiness
from consensus.node.runtime import Node
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.supervisor import ports
from tests.net.nodes import hello_frame, raw_connection, wait_for_close
from tests.node.cluster import SECRET, Bank, topology
from tests.node.test_runtime import transfer, wait_for_balances
from tests.waiting import until

pytestmark = pytest.mark.long


@pytest.fixture
async def other(tmp_path):
    """A second bank, in a later incarnation, in which 7 have been paid."""
    bank = Bank(replace(topology(), init=True), tmp_path / "other")
    bank.start()
    await form(bank.topology, SECRET)
    await bank.identity()
    async with AdminClient(bank.topology, SECRET) as admin:
        await admin.reset()
    assert await transfer(bank, 7) == "committed"
    yield bank
    await bank.close()


def with_address_of(bank, other, node):
    nodes = tuple((other if each == node else bank).topology.nodes[each] for each in bank.topology.nodes)
    return replace(bank.topology, clusters=(replace(bank.topology.clusters[0], nodes=nodes),))


async def wipe(bank, *nodes):
    await bank.stop(*nodes)
    for node in nodes:
        shutil.rmtree(bank.data / f"node-{node}")


@pytest.mark.parametrize("is_empty", [False, True])
async def test_a_node_that_inherits_an_address_of_another_bank_stays_in_its_own(bank, other, is_empty):
    identity = await bank.identity()
    await (wipe(bank, 3) if is_empty else bank.stop(3))
    await bank.stop()
    await other.stop(3)
    bank.topology = with_address_of(bank, other, 3)
    bank.start(3, bootstrap=False)
    await bank.wait_status(lambda statuses: statuses[3]["counters"].get("connections_refused", 0) > 4)
    bank.start(1, 2)
    await bank.wait_status(lambda statuses: readiness(statuses[3]) == "ready")
    assert await transfer(bank, 1) == "committed"
    await wait_for_balances(bank, 99, 101)
    assert await bank.identity() == identity != await other.identity()


async def test_an_empty_node_believes_neither_one_stale_address_nor_a_caller_without_an_identity(bank, other):
    await wipe(bank, 3)
    await bank.stop(2)
    bank.topology = with_address_of(bank, other, 1)
    bank.start(3, bootstrap=False)
    await bank.wait_status(lambda statuses: statuses[3]["shut_out"])
    async with raw_connection(bank.topology.nodes[3].port) as socket:
        await socket.send(hello_frame("peer", node=2, incarnation=9))
        await socket.recv()
    assert (bank.nodes[3].node.incarnation, bank.nodes[3].folder.label.bank) == (0, "")


async def test_a_peer_without_an_identity_is_refused_once_the_bank_has_one(bank):
    async with raw_connection(bank.topology.nodes[1].port) as socket:
        await socket.send(hello_frame("peer", node=2, incarnation=9))
        assert (await wait_for_close(socket))[0] == 4404
    assert bank.nodes[1].node.incarnation == 1


async def test_a_node_on_the_volume_of_another_bank_is_not_ready_and_names_both(bank, other):
    names = await bank.identity(), await other.identity()
    async with BankClient(bank.topology, SECRET) as client:
        await client.transfer(1, 2, 1, deadline_s=15)
        await wipe(bank, 3)
        await other.stop()
        shutil.move(other.data / "node-3", bank.data)
        bank.start(3)
        await bank.wait_status(lambda statuses: all(name in readiness(statuses[3]) for name in names))
        await until(lambda: names[1] in client.dispatcher.link(3).failure)
        assert (await client.transfer(1, 2, 1, deadline_s=15)).outcome == "committed"
    async with AdminClient(bank.topology, SECRET) as admin:
        with pytest.raises(OperatorError, match="nodes of the banks"):
            await admin.reset()


async def test_a_client_outlives_a_bank_that_is_formed_anew(bank):
    async with BankClient(bank.topology, SECRET) as client:
        await client.transfer(1, 2, 1, deadline_s=15)
        await wipe(bank, 1, 2, 3)
        bank.start()
        identity = await bank.identity()
        await until(lambda: client.identity.name == identity)
        assert await client.balance(1, deadline_s=15) == 100


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_after_losing_a_majority_a_bank_keeps_its_identity_with_any_backup(bank, other, is_replaced):
    identity, path = await bank.identity(), bank.data / "other.zip"
    async with AdminClient(other.topology, SECRET) as admin:
        await backup.save(admin, path, print)
    await wipe(bank, 1, 2)
    if is_replaced:
        (cluster,) = bank.topology.clusters
        new = [replace(node, life=1, port=ports.free_ports(1)[0]) for node in cluster.nodes[:2]]
        bank.topology = replace(bank.topology, clusters=(replace(cluster, nodes=(*new, cluster.nodes[2])),))
    bank.start(1, 2, bootstrap=False)
    await bank.wait_status(lambda statuses: "lost their disks" in statuses[1]["note"])
    async with AdminClient(bank.topology, SECRET) as admin:
        await restoring.restore(admin, path, print)
    await wait_for_balances(bank, 93, 107)
    assert await bank.identity() == identity


async def test_empty_nodes_that_join_in_the_middle_of_a_restore_keep_their_uploads(bank, monkeypatch):
    path = bank.data / "backup.zip"
    await transfer(bank, 7)
    async with AdminClient(bank.topology, SECRET) as admin:
        await backup.save(admin, path, print)
    await wipe(bank, 1, 2)
    monkeypatch.setattr(Node, "_seeks_its_bank", lambda node: not node.incarnation)
    bank.start(1, 2, bootstrap=False)
    await bank.identity()
    begin_anew = AdminClient.begin_anew

    async def after_they_have_joined(admin, *arguments, **options):
        monkeypatch.undo()
        for node in (1, 2):
            bank.nodes[node].node.hear_of(1, "", lives={})
        return await begin_anew(admin, *arguments, **options)

    monkeypatch.setattr(AdminClient, "begin_anew", after_they_have_joined)
    async with AdminClient(bank.topology, SECRET) as admin:
        await restoring.restore(admin, path, print)
    await wait_for_balances(bank, 93, 107)


async def test_an_added_cluster_takes_the_identity_of_the_bank(other):
    identity = await other.identity()
    nodes = [replace(node, id=node.id + 3) for node in topology().nodes.values()]
    other.topology = other.topology.with_cluster(2, tuple(nodes))
    other.start(4, 5, 6)
    assert await form(other.topology, SECRET)
    for node in (1, 2, 3):
        await other.stop(node)
        other.start(node)
    assert await other.identity() == identity


async def test_an_empty_node_does_not_replay_the_log_of_its_peers_with_another_balance(bank):
    await wipe(bank, 3)
    right, bank.topology = bank.topology, replace(bank.topology, initial_balance=5)
    bank.start(3, bootstrap=False)
    await bank.wait_status(lambda statuses: "100 in the data, but 5" in statuses[3]["note"])
    assert bank.nodes[3].node.incarnation == 0
    await bank.stop(3)
    bank.topology = right
    bank.start(3, bootstrap=False)
    await wait_for_balances(bank, 100, 100)
    await bank.wait_status(lambda statuses: readiness(statuses[3]) == "ready")


async def test_a_backup_of_a_later_level_is_called_newer(bank):
    for each in bank.nodes.values():
        each.node.replica.machine.state.level = FEATURE_LEVEL + 1
    async with AdminClient(bank.topology, SECRET) as admin:
        with pytest.raises(BackupError, match="newer release"):
            await backup.save(admin, bank.data / "later.zip", print)
