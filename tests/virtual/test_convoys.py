"""Convoys against audits, backups and restores."""

import asyncio

from consensus.backups import backup, backup_file, restoring
from consensus.supervisor.consistent_cut import take_cut
from tests.virtual.bank import Setup, on_virtual_bank, until

FAR = Setup(clusters=2, nodes=1, accounts=20, far_s=0.15)


def state_of(bank, cluster):
    return bank.leader(cluster).replica.machine.state


async def start_convoy(bank, client):
    await asyncio.sleep(3)  # the distant nodes agree on their feature level
    await client.transfer(9, 19, 1)
    paying = asyncio.gather(*[client.transfer(sender, 20, 5) for sender in (1, 1, 2)])
    await until(lambda: len(state_of(bank, 1).cross.in_convoy) == 3)
    return paying


@on_virtual_bank(FAR)
async def test_a_cut_counts_a_version_for_each_member_of_a_half_applied_convoy(bank, tmp_path):
    async with bank.client() as client, bank.admin() as admin:
        await (await start_convoy(bank, client))
        cut = await take_cut(admin.topology, admin.ask_one, lambda cluster: cluster.members, accounts=True)
        await backup.save(admin, tmp_path / "bank.zip", print)
    saved = backup_file.read(tmp_path / "bank.zip")
    assert saved.states[2].cross.prepared
    assert {(1, 90, 2), (20, 115, 3)} <= set(saved.accounts())
    assert [(row.id, row.balance, row.version) for row in cut.accounts] == sorted(saved.accounts())


@on_virtual_bank(FAR)
async def test_a_restored_convoy_ends_and_its_members_can_be_resolved(bank, tmp_path):
    async with bank.client() as client, bank.admin() as admin:
        paying = await start_convoy(bank, client)
        await backup.save(admin, tmp_path / "bank.zip", print)
        results, incarnation = await paying, client.incarnation
        await restoring.restore(admin, tmp_path / "bank.zip", print)
    await bank.healthy()
    origin = state_of(bank, 1).origin
    assert [origin.holds(str(each.id), incarnation, 10**6) for each in results] == [False] * 3
    async with bank.client() as client:
        resolved = [
            await client.resolve(each.id, payer=payer) for each, payer in zip(results, (1, 1, 2), strict=True)
        ]
        assert [each.outcome for each in resolved] == ["aborted"] * 3
        assert await client.balances([1, 2, 20]) == {1: 100, 2: 100, 20: 100}
