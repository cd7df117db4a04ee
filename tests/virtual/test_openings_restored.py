"""An id is given once, whatever a restore undoes. Only a reset returns to the initial accounts."""

import asyncio
from contextlib import suppress
from functools import partial
from unittest import mock

import pytest

from consensus.backups import backup, backup_file, backup_history, restoring
from consensus.backups.backup_file import BackupError
from consensus.client.bulks import bulk_call
from consensus.client.errors import UnknownAccountError
from consensus.client.operations import retirement
from consensus.redistribution import retiring
from consensus.supervisor.audit import audit
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.operators import before_upload
from tests.virtual.test_openings import SINGLES, N, move, opened
from tests.virtual.test_seals import losing, part


async def save(bank):
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", lambda line: None)


async def restore(bank, **options):
    lines = []
    async with bank.admin() as admin:
        await restoring.restore(admin, bank.folder / "backup", lines.append, **options)
    return " ".join(lines)


@on_virtual_bank(SINGLES)
async def test_a_backup_counts_the_opened_accounts(bank):
    async with bank.client(raises=True) as client, bank.admin() as admin:
        await client.open_accounts(3)
        saved = await backup.save(admin, bank.folder / "backup", lambda line: None)
    assert (saved.metadata.accounts, saved.account_count) == (N, N + 3)


@pytest.mark.parametrize("saved", [0, 2])
@on_virtual_bank(SINGLES)
async def test_a_restore_keeps_the_ids_that_were_opened_after_its_backup(bank, saved):
    async with bank.client(raises=True) as client:
        if saved:
            await client.open_accounts(saved)
            await client.transfer(1, 31, 5)
        await save(bank)
        await move(bank, [N], 3, 2)
        await client.open_accounts(4 - saved)
        await client.transfer(1, 34, 7)
        said = await restore(bank)
        assert f"accounts {31 + saved} to 34" in said and "anew" not in said
        assert await client.balances([31, 34]) == {31: 5 if saved else 0, 34: 0}
        assert len((await client.statement(31)).results) == bool(saved)
        assert (await client.open_accounts()).opened == range(35, 36)
    async with bank.client() as client, bank.admin() as admin:
        assert (await client.transfer(11, 34, 1)).outcome == "committed"
        found = await audit(admin)
        assert found["conserved"] and sum(each["totals"][0] for each in found["audit"]["clusters"]) == 100 * N
    await save(bank)


@on_virtual_bank(SINGLES)
async def test_a_repeated_restore_keeps_the_id_and_says_why_it_is_not_sure(bank):
    await save(bank)
    assert await opened(bank) == range(31, 32)
    assert "opened account 31," in await restore(bank)
    said = await restore(bank)
    assert "opened account 31," in said and "was reset, restored or rebuilt" in said
    assert await opened(bank) == range(32, 33)


@on_virtual_bank(SINGLES)
async def test_after_a_reset_the_ids_begin_anew_and_a_restore_says_so(bank):
    async with bank.client(raises=True) as client, bank.admin() as admin:
        await client.open_accounts(2)
        await save(bank)
        await client.open_accounts(5)
        await client.wait_for_incarnation(await admin.reset())
        with pytest.raises(UnknownAccountError):
            await client.balance(31)
        assert (await client.open_accounts()).opened == range(31, 32)
    assert "The ids from 33 on will be given anew" in await restore(bank)
    assert await opened(bank) == range(33, 34)


@on_virtual_bank(SINGLES)
async def test_a_program_that_opens_accounts_all_through_a_restore_gets_no_id_twice(bank):
    ids = []

    async def sign_up(client):
        while True:
            ids.extend((await client.open_accounts()).opened)

    await save(bank)
    async with bank.client() as client, asyncio.TaskGroup() as tasks:
        signing_up = tasks.create_task(sign_up(client))
        await until(lambda: ids)
        await restore(bank, books=before_upload(partial(asyncio.sleep, 0.1)))
        count = len(ids)
        await until(lambda: len(ids) > count + 3, every_s=0.01)
        signing_up.cancel()
    assert ids == sorted(set(ids))


@on_virtual_bank(SINGLES)
async def test_a_restore_gives_up_if_a_restarted_node_has_opened_accounts_meanwhile(bank, monkeypatch):
    upload = backup_history.upload

    async def open_before_the_last_upload(fleet, archive, cluster, *arguments):
        await upload(fleet, archive, cluster, *arguments)
        if cluster == 1:
            bank.kill(3)
            bank.start(3)
            await bank.healthy()
            assert await opened(bank) == range(32, 33)

    await opened(bank)
    await save(bank)
    monkeypatch.setattr(backup_history, "upload", open_before_the_last_upload)
    with pytest.raises(BackupError, match="nothing was changed"):
        await restore(bank)
    assert await opened(bank) == range(33, 34)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_an_opening_that_only_a_dead_leader_has_applied_is_kept(bank):
    await save(bank)
    async with bank.client() as client:
        await client.open_accounts()
        bank.kill(1)
    bank.network.cut([2, 3], [2, 3], 0.5)
    assert {node.replica.machine.state.accounts_total for node in bank.nodes.values()} == {N}
    await restore(bank)
    assert await opened(bank) == range(32, 33)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_openings_that_different_followers_have_accepted_are_all_kept(bank):
    await save(bank)
    bank.kill(2)
    async with bank.client() as client:
        await client.open_accounts()
        with mock.patch.object(type(bank.nodes[1].replica.catchup), "fetch_up_to"):
            bank.start(2)
            await bank.healthy()
            bank.network.cut([1], [3], 60)
            assert (await client.open_accounts()).opened == range(32, 33)
            bank.kill(1)
    bank.network.cut([2, 3], [2, 3], 15)  # a new leader would put the two logs together
    await restore(bank)
    assert await opened(bank) == range(33, 34)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=N))
async def test_the_ids_of_a_retired_opener_are_kept_although_its_heir_has_only_logged_them(bank):
    await save(bank)
    assert await opened(bank) == range(31, 32)
    bank.kill(2)
    await move(bank, [1], 1, 2)
    with mock.patch.object(type(bank.nodes[1].replica.catchup), "fetch_up_to"):
        bank.start(2)
        await bank.healthy()
        bank.kill(3)
        async with bank.admin() as admin:
            with mock.patch.object(retirement, "until_needless"):
                await retiring.retire(admin, 2, 1, lambda text: None)
        bank.kill(1)
    bank.network.cut([2, 3], [2, 3], 15)  # a new leader would put the two logs together
    bank.start(3)
    await asyncio.sleep(1)
    assert {bank.nodes[node].replica.machine.state.accounts_total for node in (2, 3)} == {N}
    await restore(bank)
    assert await opened(bank) == range(32, 33)


@on_virtual_bank(SINGLES)
async def test_a_restore_during_a_bulk_call_makes_no_opened_account_unknown(bank, monkeypatch):
    search = bulk_call.Call._searched_owners

    async def restore_before_the_second_window(call, rows):
        if rows[0] == 1 and client.incarnation == 1:
            await restore(bank)
            await client.wait_for_incarnation(2)
        return await search(call, rows)

    monkeypatch.setattr(bulk_call, "WINDOW", 1)
    monkeypatch.setattr(bulk_call.Call, "_searched_owners", restore_before_the_second_window)
    await opened(bank)
    await save(bank)
    async with bank.client() as client:
        result = await client.transfer_many([1, 1], [32, 31], [1, 1])
    assert result.statuses == ["unknown_account", "not_run"]


@on_virtual_bank(SINGLES)
async def test_a_backup_that_lacks_an_opened_account_is_torn(bank):
    await opened(bank, 2)
    await save(bank)
    contents = backup_file.read(bank.folder / "backup")
    assert not contents.faults()
    contents.states[3].accounts.remove(32)
    assert contents.faults() == ["1 accounts are missing, account 32 first"]


@on_virtual_bank(SINGLES)
async def test_accounts_outlive_their_birthplace_also_in_a_backup_from_before(bank):
    await opened(bank, 2)
    await save(bank)
    await opened(bank)
    async with bank.admin() as admin:
        await retiring.retire(admin, 3, 1, lambda text: None)
    bank.kill(3)
    for last in (34, 35):
        assert await opened(bank) == range(last, last + 1)
        for account in range(N + 1, last + 1):
            async with bank.client(raises=True) as client:
                await client.transfer(11, account, 2)
                await client.transfer(account, 12, 1)
                assert [line.amount for line in (await client.statement(account)).results] == [-1, 2]
        await restore(bank)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_a_restore_warns_if_only_a_minority_has_kept_its_disks(bank):
    await save(bank)
    bank.kill(3)
    assert await opened(bank) == range(31, 32)
    for node in (1, 2):
        bank.kill(node)
        bank.wipe(node)
    for node in (1, 2, 3):
        bank.start(node)
    await asyncio.sleep(2)
    assert "The ids from 31 on will be given anew" in await restore(bank)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_a_slow_answer_after_the_seal_does_not_pass_for_no_further_account(bank):
    async def open_after_a_break():
        bank.network.reset("operator")  # that ends the pause of openings
        await asyncio.sleep(0.5)
        assert await bank.process("customer").spawn(opened(bank)) == range(31, 32)

    async def stall_once_sealed():
        await until(lambda: any(node.folder.seals for node in bank.nodes.values()))
        bank.network.cut(["operator"], list(bank.nodes), 1.2)

    await save(bank)
    command = bank.process("operator").spawn(restore(bank, books=before_upload(open_after_a_break)))
    with pytest.raises(BackupError, match="nothing was changed"):
        await asyncio.gather(stall_once_sealed(), command)
    assert await opened(bank) == range(32, 33)


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_a_repeated_restore_does_not_believe_only_a_node_that_lacks_the_first_ones_state(bank):
    """Node 1 misses the seal, and follows node 3, which alone has begun, and then dies."""
    await save(bank)
    assert await opened(bank) == range(31, 32)
    part(bank, [2], [1, 3], 20)
    with mock.patch.object(bank.nodes[3], "transmit"):
        with losing("seal", [1]), losing("begin", [2]), pytest.raises(restoring.UnconfirmedError):
            await restore(bank)
        await until(lambda: bank.nodes[1].incarnation == 2)
        bank.kill(3)
    assert bank.nodes[1].has_placeholder_state() and bank.nodes[2].incarnation == 1
    with suppress(restoring.UnconfirmedError):  # the two cannot elect a leader yet
        await restore(bank)
    await asyncio.sleep(20)
    assert await opened(bank) == range(32, 33)


@pytest.mark.long
@pytest.mark.parametrize("cause", ["lost disks", "reset"])
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_a_restore_warns_if_the_bank_forgets_an_id_while_it_runs(bank, cause):
    async def open_and_forget():
        bank.kill(3)
        if cause == "reset":
            bank.start(3)
        assert await opened(bank) == range(31, 32)
        if cause == "reset":
            async with bank.admin() as admin:
                await admin.reset()
            return
        for node in (1, 2):
            bank.kill(node)
            bank.wipe(node)
        for node in (1, 2, 3):
            bank.start(node)

    async def after_a_break():
        bank.network.reset("operator")  # that ends the claim, and the pause of openings
        await asyncio.sleep(0.5)
        await bank.process("other").spawn(open_and_forget())
        await asyncio.sleep(2)

    await save(bank)
    said = await bank.process("operator").spawn(restore(bank, books=before_upload(after_a_break)))
    assert await opened(bank) == range(31, 32)
    assert "The ids from 31 on will be given anew" in said
