"""The remedies in docs/operations.md for a node that has recorded a mistaken topology."""

import asyncio
import json
import shutil

import pytest
from msgspec.structs import replace

from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.supervisor import backup
from consensus.supervisor.launcher import LocalBank
from tests.process.releases import COMMITS, node_command, unpack_release
from tests.process.served import ROOT
from tests.process.small_bank import small_topology
from tests.process.test_going_back import NODES, bank_of, pay, votes, wait_for_all

pytestmark = [pytest.mark.deep, pytest.mark.timeout(400)]


def restart(bank, topology, nodes):
    bank.folder.topology_path.write_text(topology_file.dump(topology))
    for node in nodes:
        bank.restart(node)


async def assert_refused(bank, node, words):
    restart(bank, bank.topology, [node])
    while True:
        if not bank.children[node].running:
            break
        await asyncio.sleep(0.1)
    assert words in bank.children[node].tail()


def clear_shape(bank, node):
    bank.kill(node)
    path = bank.data_dir / f"node-{node}" / "label.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"shape": {}}))


async def test_a_cluster_that_was_never_formed_is_taken_back(tmp_path):
    async with bank_of(dict.fromkeys(NODES, ROOT), tmp_path) as bank:
        identity = (await wait_for_all(bank, lambda status: status["bank"]))[1]["bank"]
        unused_nodes = small_topology(2, 3, 60, 1_000).clusters[1].nodes
        restart(bank, replace(bank.topology, init=True).with_cluster(2, unused_nodes), NODES)
        await wait_for_all(bank, votes)
        assert await pay(bank) == 980
        await assert_refused(bank, 1, "missing in the topology")
        for node in NODES:
            clear_shape(bank, node)
            bank.spawn(node)
            await wait_for_all(bank, lambda status: votes(status) and status["bank"] == identity)
        assert await pay(bank) == 960
        async with AdminClient(bank.topology, bank.secret) as admin:
            await backup.save(admin, tmp_path / "backup.zip", print)


@pytest.mark.parametrize("mistaken", [(1,), NODES], ids=["minority", "all"])
async def test_an_upgrade_with_a_wrong_initial_balance_is_mended(tmp_path, mistaken):
    checkouts = dict.fromkeys(NODES, unpack_release(COMMITS["0.5"], tmp_path))
    bank = LocalBank(small_topology(1, 3, 60, 1_000), tmp_path / "bank", command=node_command(checkouts.get))
    async with bank, AdminClient(bank.topology, bank.secret) as admin:
        assert await pay(bank) == 980
        await backup.save(admin, tmp_path / "backup.zip", print)
        checkouts.update(dict.fromkeys(mistaken, ROOT))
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
            await backup.restore(admin, tmp_path / "backup.zip", print)
        assert (await admin.call(1, "accounts", ids=[1]))["accounts"][0][:2] == [1, 980]
        assert await pay(bank) == 960
