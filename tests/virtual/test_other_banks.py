"""A progress of ``transfer_many`` belongs to one bank, although all banks number their slots alike."""

import asyncio
from dataclasses import replace
from functools import partial

import msgspec
import pytest

from consensus.backups import backup, restoring
from consensus.client.bulks.shared import decode_progress, encode_progress
from consensus.client.operations.formation import form
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import with_new_cluster
from tests.virtual.bank import Setup, on_virtual_bank, until

SETUP = Setup(clusters=2, nodes=1, accounts=20, constants={"consensus.client.bulks.bulk_call:BULK_MAX": 2})
COLUMNS = [1, 2, 11, 12], [3, 4, 13, 14], [1] * 4
RECEIVERS = COLUMNS[1]


async def have_identity(bank):
    await until(
        lambda: sum(bool(node.label.bank) for node in bank.nodes.values()) == len(bank.topology.nodes), 0.01
    )
    await bank.healthy()


async def form_anew(bank):
    for node in list(bank.nodes):
        bank.kill(node)
    for node in bank.topology.nodes:
        bank.wipe(node)
        bank.start(node, bootstrap=True)
    if bank.topology.init:
        await asyncio.sleep(1)  # the clients have connected, and use the bank before it has its identity
        await form(bank.topology, bank.secret)
    await have_identity(bank)


async def pay_half(bank):
    await have_identity(bank)
    bank.kill(2)
    async with bank.client() as client:
        result = await client.transfer_many(*COLUMNS, deadline_s=1)
    bank.start(2)
    await bank.healthy()
    assert result.committed == 2
    return result.progress


async def operate(bank, command, name="backup"):
    async with bank.admin() as admin:
        await command(admin, bank.folder / name, lambda line: None)


async def resume(bank, progress):
    async with bank.client() as client:
        result = await client.transfer_many(*COLUMNS, resume=progress)
        balances = await client.balances(RECEIVERS)
    return result, [balances[account] - 100 for account in RECEIVERS]


@pytest.mark.parametrize("resets", [(0, 0), (1, 0), (0, 1)])
@on_virtual_bank(SETUP)
async def test_another_bank_runs_nothing_and_knows_nothing(bank, resets):
    async def reset(count):
        async with bank.admin() as admin:
            for _ in range(count):
                await admin.reset()

    await reset(resets[0])
    progress = await pay_half(bank)
    await form_anew(bank)
    await reset(resets[1])
    for _ in range(2):  # the result's progress is still that of the first bank
        result, paid = await resume(bank, progress)
        assert (result.reason, result.statuses, paid) == ("other_bank", ["unknown"] * 4, [0] * 4)
        progress = result.progress
    async with bank.client() as client:
        assert (await client.resolve_many(progress)).statuses == ["unknown"] * 4


@pytest.mark.parametrize("is_saved", [True, False])
@on_virtual_bank(SETUP)
async def test_a_bank_that_was_restored_from_the_first_knows_what_it_holds(bank, is_saved):
    await have_identity(bank)
    await operate(bank, backup.save)
    progress = await pay_half(bank)
    if is_saved:
        await operate(bank, backup.save)
    await form_anew(bank)
    await operate(bank, restoring.restore)
    result, paid = await resume(bank, progress)
    assert paid == [is_saved, is_saved, 0, 0]
    assert (result.reason, result.statuses) == (
        "reset",
        ["committed" if each else "not_run" for each in paid],
    )


@pytest.mark.parametrize(("is_same_bank", "status"), [(True, "not_run"), (False, "unknown")])
@on_virtual_bank(SETUP)
async def test_the_backup_of_a_stranger_holds_no_transfer_of_the_call(bank, is_same_bank, status):
    await have_identity(bank)
    async with bank.client() as client:
        for _ in range(20):  # its log is longer than the one in which the call runs
            await client.transfer(9, 10, 1)
    await operate(bank, backup.save)
    await form_anew(bank)
    progress = await pay_half(bank)
    if not is_same_bank:
        await form_anew(bank)
    await operate(bank, partial(restoring.restore, overwrite=True))
    result, paid = await resume(bank, progress)
    assert (result.statuses, paid) == ([status] * 4, [0] * 4)


@on_virtual_bank(replace(SETUP, init=True, far_s=0.05))
async def test_a_running_call_does_not_follow_its_client_into_another_bank(bank):
    await form(bank.topology, bank.secret)
    await have_identity(bank)
    bank.kill(2)
    async with bank.client() as client:
        call = asyncio.create_task(client.transfer_many(*COLUMNS, deadline_s=30))
        await asyncio.sleep(1)
        await form_anew(bank)
        result = await call
        assert (result.reason, result.statuses) == ("other_bank", ["unknown"] * 4)
        assert set((await client.balances(RECEIVERS)).values()) == {100}
        assert (await client.transfer_many(*COLUMNS)).committed == 4


@on_virtual_bank(SETUP)
async def test_a_call_keeps_its_incarnation_when_its_client_changes_banks(bank):
    await have_identity(bank)
    async with bank.admin() as admin:
        await admin.reset()
    bank.kill(2)
    async with bank.client() as client:
        assert not client.incarnation, "the call begins before any node has answered"
        saves = []
        call = asyncio.create_task(client.transfer_many(*COLUMNS, deadline_s=30, save=saves.append))
        await asyncio.sleep(1)
        await form_anew(bank)
        result = await call
    assert result.reason == "other_bank"
    # With another number, a bank restored from the first one's backup would report paid rows as not run.
    assert [decode_progress(each).incarnation for each in (saves[0], result.progress)] == [2, 2]


@pytest.mark.parametrize("nameless", ["nothing", "progress", "bank"])
@on_virtual_bank(SETUP)
async def test_a_missing_identity_is_no_mismatch(bank, monkeypatch, nameless):
    progress = await pay_half(bank)
    if nameless == "progress":
        progress = encode_progress(decode_progress(progress))
    elif nameless == "bank":
        monkeypatch.setattr("consensus.client.connection.BankIdentity.hear", lambda *_: True)
    result, paid = await resume(bank, progress)
    assert (result.committed, paid) == (4, [1] * 4)


async def replace_bank(bank, topology, resets=0):
    """A bank that starts over has a later incarnation than the one before."""
    for node in list(bank.nodes):
        bank.kill(node)
        bank.wipe(node)
    bank.topology = msgspec.structs.replace(topology, init=False)
    for node in topology.nodes:
        bank.start(node, bootstrap=True)
    await have_identity(bank)
    for _ in range(resets):
        async with bank.admin() as admin:
            await admin.reset()


async def hear_all_nodes(client):
    links = [client.dispatcher.link(node) for node in client.topology.nodes]
    await until(lambda: all(link.up for link in links), 0.01)


@on_virtual_bank(replace(SETUP, clusters=1))
async def test_a_client_follows_a_bank_that_drops_half_of_its_nodes_and_adds_them_at_other_ports(bank):
    first = bank.topology
    grown = with_new_cluster(first, ["127.0.0.1"])
    await replace_bank(bank, grown)
    async with bank.client() as client:
        await hear_all_nodes(client)
        await replace_bank(bank, first, resets=1)
        await asyncio.sleep(5)
        assert (await client.transfer(1, 2, 1)).outcome == "committed"
        await replace_bank(bank, topology_file.with_ports(grown, [first.nodes[1].port, 9_999]), resets=2)
        await hear_all_nodes(client)


@pytest.mark.parametrize("is_added", [True, False])
@on_virtual_bank(SETUP)
async def test_a_client_does_not_follow_a_stranger_at_one_address(bank, is_added):
    """The other node is an added one that answers, or one of the first that is down."""
    alone = topology_file.generate(clusters=1, nodes=1, accounts=20)
    await replace_bank(bank, with_new_cluster(alone, ["127.0.0.1"]) if is_added else bank.topology)
    async with bank.client() as client:
        await hear_all_nodes(client)
        own = client.identity.name
        for node in (1,) if is_added else (1, 2):
            bank.kill(node)
        bank.wipe(1)
        bank.network.cut([2], [1], 10)
        bank.topology = alone
        bank.start(1, bootstrap=True)
        async with bank.admin() as admin:
            await admin.reset()  # its incarnation is then like that of a bank that has started over
        await asyncio.sleep(5)
        assert bank.nodes[1].label.bank not in ("", own) and client.identity.name == own


@pytest.mark.parametrize("resets", [0, 1])
@on_virtual_bank(replace(SETUP, clusters=1))
async def test_a_client_of_a_stopped_grown_bank_does_not_follow_a_stranger_at_one_address(bank, resets):
    first = bank.topology
    await replace_bank(bank, with_new_cluster(first, ["127.0.0.1"]), resets)
    async with bank.client() as client:
        await hear_all_nodes(client)
        own = client.identity.name
        await replace_bank(bank, first, resets)
        await asyncio.sleep(5)
        assert client.identity.name == own
