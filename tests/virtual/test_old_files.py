"""Commands that get the first topology file, whose only cluster has retired since."""

import asyncio
from unittest import mock

import pytest
from msgspec.structs import replace

from consensus.backups import restoring
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.operations import formation
from tests.virtual.bank import on_virtual_bank
from tests.virtual.test_cluster_list import start_with
from tests.virtual.test_heirs import add_cluster, retire
from tests.virtual.test_history_backups import named
from tests.virtual.test_restores import SAVED, THREE, balances, save
from tests.virtual.test_seals import has_kept_the_payment, pays

pytestmark = pytest.mark.long
FIRST = replace(THREE.topology(), init=True)


async def retire_and_empty(bank, *nodes):
    await save(bank)
    await add_cluster(bank)
    await retire(bank, 1, 2)
    for node in nodes:
        bank.kill(node), bank.wipe(node)
        start_with(bank, FIRST if node in FIRST.nodes else replace(bank.topology, init=True), node)
    await asyncio.sleep(1)


@on_virtual_bank(THREE)
async def test_one_node_with_its_disk_keeps_a_retired_cluster_from_serving_again(bank):
    await retire_and_empty(bank, 1, 2)
    assert not await formation.form(FIRST, bank.secret)
    async with AdminClient(FIRST, bank.secret) as admin:
        assert await admin.reset() == 2
    async with AdminClient(FIRST, bank.secret) as admin:
        await restoring.restore(admin, bank.folder / "backup", len)
    assert [node.me for node in bank.nodes.values() if node.incarnation > 1] == [4]
    assert await balances(bank) == SAVED


@on_virtual_bank(THREE)
async def test_a_retired_cluster_without_any_disk_becomes_another_bank_and_leaves_this_one_alone(bank):
    await retire_and_empty(bank, 1, 2, 3)
    assert await pays(bank)
    assert await formation.form(FIRST, bank.secret)
    async with AdminClient(FIRST, bank.secret) as admin:
        await admin.reset()
    await asyncio.sleep(2)
    assert bank.nodes[1].label.bank not in ("", bank.nodes[4].label.bank)
    assert await has_kept_the_payment(bank)


@on_virtual_bank(THREE)
async def test_init_learns_from_a_retired_node_that_an_empty_heir_has_lost_its_data(bank):
    await retire_and_empty(bank, 4)
    with pytest.raises(OperatorError, match=r"cluster 2 have no data.*restore a backup"):
        await formation.form(FIRST, bank.secret)


@on_virtual_bank(THREE)
async def test_a_retired_cluster_whose_last_disk_knows_no_heir_is_reset_alone(bank):
    await named(bank)
    bank.kill(3)
    with mock.patch.object(bank, "healthy", bank.caught_up):
        await retire_and_empty(bank)
    assert await pays(bank)
    for node in (1, 2):
        bank.kill(node), bank.wipe(node)
    for node in (1, 2, 3):
        start_with(bank, FIRST, node)
    async with AdminClient(FIRST, bank.secret) as admin:
        assert await admin.reset() == 2
    await asyncio.sleep(2)
    assert bank.nodes[4].incarnation == 1 and await has_kept_the_payment(bank)
