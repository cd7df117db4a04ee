"""Nodes go back to an earlier release, and forward again."""

import asyncio
import os
import subprocess

import pytest
from msgspec.structs import replace

from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.storage import checkpoint, label
from consensus.storage.files import Files
from consensus.supervisor import backup
from consensus.supervisor.launcher import LocalBank
from tests.process.releases import COMMITS, LEVELS, node_command, unpack_release
from tests.process.served import ROOT
from tests.process.small_bank import small_topology
from tests.storage.test_label import contents

pytestmark = [pytest.mark.deep, pytest.mark.timeout(400)]
NODES = (1, 2, 3)


def bank_of(checkouts, path):
    topology = small_topology(1, 3, 60, 1_000)
    topology = replace(topology, limits=replace(topology.limits, checkpoint_slots=1))
    return LocalBank(topology, path / "bank", command=node_command(checkouts.get))


async def wait_for_all(bank, condition):
    async with asyncio.timeout(90):
        while True:
            statuses = await bank.statuses()
            if len(statuses) == len(NODES) and all(map(condition, statuses.values())):
                return statuses
            await asyncio.sleep(0.1)


def votes(status):
    return status["role"] != "learner" and status["leader"] and not status.get("one_way")


async def pay(bank):
    """Pay 20 from account 1, and return its balance."""
    async with BankClient(bank.topology, bank.secret) as client:
        assert (await client.transfer_many([1] * 20, range(2, 22), [1] * 20, deadline_s=60)).committed == 20
        return await client.balance(1, deadline_s=60)


@pytest.mark.parametrize("release", ["0.4", "0.5"])
async def test_going_back_works_during_an_upgrade_and_changes_nothing_after_it(tmp_path, release):
    lower = [name for name in COMMITS if LEVELS[name] < FEATURE_LEVEL]
    releases = {name: unpack_release(COMMITS[name], tmp_path) for name in lower}
    old = releases[release]
    checkouts = dict.fromkeys(NODES, old)
    async with bank_of(checkouts, tmp_path) as bank:
        balance = await pay(bank)
        for node, checkout in [(1, ROOT), (2, ROOT), (1, old), (2, old), (3, ROOT), (2, ROOT), (1, ROOT)]:
            assert not any(status.get("bank") for status in (await bank.statuses()).values())
            checkouts[node] = checkout
            bank.restart(node)
            await wait_for_all(bank, votes)
            balance -= 20
            assert await pay(bank) == balance
        statuses = await wait_for_all(bank, lambda status: status["bank"])
        (identity,) = {status["bank"] for status in statuses.values()}
        folder = bank.data_dir / "node-1"
        assert label.read(Files(), folder).level == FEATURE_LEVEL

    def journal_and_rows():
        rows = checkpoint.load(folder / "incarnation-1" / "checkpoint.sqlite3")
        return rows, {path: data for path, data in contents(folder).items() if path.suffix == ".segment"}

    before = journal_and_rows()
    for name, checkout in releases.items():
        command = node_command({1: checkout}.get)(
            bank.topology.nodes[1], bank.folder.topology_path, bank.data_dir, False
        )
        environment = os.environ | {"PAXOS_BANK_SECRET": bank.secret}
        ended = await asyncio.to_thread(
            subprocess.run, command, env=environment, capture_output=True, timeout=90
        )
        assert ended.returncode == 3, (name, ended.stderr)
        assert journal_and_rows() == before, name
    async with bank_of(checkouts, tmp_path) as bank:
        await wait_for_all(bank, lambda status: votes(status) and status["bank"] == identity)
        assert await pay(bank) == balance - 20


async def test_a_bank_of_0_6_keeps_its_identity_while_nodes_go_forward_and_back(tmp_path):
    old = unpack_release(COMMITS["0.6"], tmp_path)
    checkouts = dict.fromkeys(NODES, old)
    async with bank_of(checkouts, tmp_path) as bank:
        balance = await pay(bank)
        identity = (await wait_for_all(bank, lambda status: status["bank"]))[1]["bank"]
        for node, checkout in [(1, ROOT), (2, ROOT), (1, old), (2, old), (3, ROOT), (2, ROOT), (1, ROOT)]:
            checkouts[node] = checkout
            bank.restart(node)
            await wait_for_all(bank, lambda status: votes(status) and status["bank"] == identity)
            balance -= 20
            assert await pay(bank) == balance


async def test_a_bank_of_0_5_that_0_4_has_made_learners_shows_its_balances_and_is_restored(tmp_path):
    checkouts = dict.fromkeys(NODES, unpack_release(COMMITS["0.5"], tmp_path))
    async with bank_of(checkouts, tmp_path) as bank, AdminClient(bank.topology, bank.secret) as admin:
        await wait_for_all(bank, votes)
        await backup.save(admin, tmp_path / "backup.zip", print)
        async with BankClient(bank.topology, bank.secret) as client:
            # With ``save``, the bank keeps the packed outcome while the client is open.
            await client.transfer_many([1], [2], [5], save=lambda _: asyncio.sleep(0), deadline_s=60)
            applied = max(status["applied"] for status in (await bank.statuses()).values())
            while (
                min(status["checkpoint"] for status in (await wait_for_all(bank, votes)).values()) < applied
            ):
                await client.transfer(3, 4, 1, deadline_s=60)
            for node in NODES:
                bank.kill(node)
        for checkout in (unpack_release(COMMITS["0.4"], tmp_path), ROOT):
            for node in NODES:
                bank.kill(node)
            for node in NODES:
                checkouts[node] = checkout
                bank.spawn(node)
            await wait_for_all(bank, lambda status: status["role"] == "learner")
        assert (await admin.call(1, "accounts", ids=[1]))["accounts"][0][:2] == [1, 995]
        await backup.restore(admin, tmp_path / "backup.zip", print)
        assert await pay(bank) == 980
