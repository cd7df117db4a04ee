"""The remedies in docs/operations.md for a node that has recorded a mistaken topology."""

import asyncio
import json
import shutil

import pytest
from msgspec.structs import replace

from consensus.backups import backup, restoring
from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.supervisor.launcher import LocalBank
from tests.process.small_bank import small_topology
from tests.waiting import until

pytestmark = [pytest.mark.deep, pytest.mark.timeout(400)]
NODES = (1, 2, 3)


def bank_in(path):
    topology = small_topology(1, 3, 60, 1_000)
    return LocalBank(replace(topology, limits=replace(topology.limits, checkpoint_slots=1)), path / "bank")


async def wait_for_all(bank, condition):
    async with asyncio.timeout(90):
        while True:
            statuses = await bank.statuses()
            if len(statuses) == len(NODES) and all(map(condition, statuses.values())):
                return statuses
            await asyncio.sleep(0.1)


def votes(status):
    return status["role"] != "learner" and status["leader"] and not status["one_way"]


async def pay(bank):
    """Pay 20 from account 1, and return its balance."""
    async with BankClient(bank.topology, bank.secret) as client:
        assert (await client.transfer_many([1] * 20, range(2, 22), [1] * 20, deadline_s=60)).committed == 20
        return await client.balance(1, deadline_s=60)


def restart(bank, topology, nodes):
    bank.folder.topology_path.write_text(topology_file.dump(topology))
    for node in nodes:
        bank.restart(node)


async def assert_refused(bank, node, words):
    restart(bank, bank.topology, [node])
    await until(lambda: not bank.children[node].running, f"node {node} has ended", timeout_s=90)
    assert words in bank.children[node].tail()


def clear_shape(bank, node):
    bank.kill(node)
    path = bank.data_dir / f"node-{node}" / "label.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"shape": {}}))


async def test_a_cluster_that_was_never_formed_is_taken_back(tmp_path):
    async with bank_in(tmp_path) as bank:
        identity = (await wait_for_all(bank, lambda status: status["bank"]))[1]["bank"]
        unused_nodes = small_topology(2, 3, 60, 1_000).clusters[1].nodes
        restart(bank, replace(bank.topology, init=True).with_cluster(2, unused_nodes), NODES)
        await wait_for_all(bank, votes)
        assert await pay(bank) == 980
        for node in NODES:
            restart(bank, bank.topology, [node])
            await wait_for_all(bank, lambda status: votes(status) and status["bank"] == identity)
        assert await pay(bank) == 960
        async with AdminClient(bank.topology, bank.secret) as admin:
            await backup.save(admin, tmp_path / "backup.zip", print)


@pytest.mark.parametrize("mistaken", [(1,), NODES], ids=["minority", "all"])
async def test_an_upgrade_with_a_wrong_initial_balance_is_mended(tmp_path, mistaken):
    """A folder of release 0.5 or earlier has no shape, like one whose shape was cleared."""
    bank = LocalBank(small_topology(1, 3, 60, 1_000), tmp_path / "bank")
    async with bank, AdminClient(bank.topology, bank.secret) as admin:
        assert await pay(bank) == 980
        await backup.save(admin, tmp_path / "backup.zip", print)
        for node in mistaken:
            clear_shape(bank, node)
        restart(bank, replace(bank.topology, initial_balance=5), mistaken)
        await wait_for_all(bank, votes)
        await assert_refused(bank, 1, "initial_balance is 5 in the data, but 1000")
        if mistaken == NODES:
            for node in NODES:
                clear_shape(bank, node)
        else:
            shutil.rmtree(bank.data_dir / "node-1")
        restart(bank, bank.topology, mistaken)
        await wait_for_all(bank, votes)
        if mistaken == NODES:
            await restoring.restore(admin, tmp_path / "backup.zip", print)
        assert (await admin.call(1, "accounts", ids=[1]))["accounts"][0][:2] == [1, 980]
        assert await pay(bank) == 960
