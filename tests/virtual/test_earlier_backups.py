"""The ``backup`` of release 0.5 cannot decode a prepared convoy, and does not say what it can decode."""

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.supervisor import backup, backup_file
from tests.virtual.bank import on_virtual_bank, until
from tests.virtual.test_convoys import FAR, start_convoy, state_of


class EarlierCommand(AdminClient):
    async def call(self, node, name, **arguments):
        arguments.pop("feature_level", None)
        return await super().call(node, name, **arguments)


@on_virtual_bank(FAR)
async def test_an_earlier_command_gets_a_state_in_which_the_convoy_has_aborted(bank, tmp_path):
    async with bank.client() as client, EarlierCommand(bank.topology, bank.secret) as admin:
        paying = await start_convoy(bank, client)
        await backup.save(admin, tmp_path / "bank.zip", print)
        results, incarnation = await paying, client.incarnation
        assert await client.balances([1, 2, 20]) == {1: 90, 2: 95, 20: 115}, "the live convoy has committed"
        live = state_of(bank, 1)
        assert type(live).restore(live.capture(everything=True).take(10_000)).slot == live.slot
        saved = backup_file.read(tmp_path / "bank.zip").states
        assert saved[2].cross.prepared and not saved[1].cross.in_convoy
        await backup.restore(admin, tmp_path / "bank.zip", print)
    await until(lambda: not (state_of(bank, 2).cross.prepared or state_of(bank, 1).cross.unfinished), 0.01)
    origin = state_of(bank, 1).origin
    assert [origin.holds(str(each.id), incarnation, each.stored.slot) for each in results] == [False] * 3
    async with bank.client() as client:
        assert (await client.resolve(results[0].id, payer=1)).outcome == "aborted"
        assert await client.balances([1, 2, 20]) == {1: 100, 2: 100, 20: 100}
        assert (await client.transfer(1, 20, 100)).outcome == "committed"


@pytest.mark.parametrize("refused", ["feature_level", "number"])
@on_virtual_bank(FAR)
async def test_a_node_that_does_not_know_the_level_is_asked_without_it(bank, tmp_path, refused):
    class ToEarlierNodes(AdminClient):
        async def call(self, node, name, **arguments):
            if name == "snapshot" and refused in arguments:
                raise OperatorError("refused")
            return await super().call(node, name, **arguments)

    async with ToEarlierNodes(bank.topology, bank.secret) as admin:
        if refused == "number":
            with pytest.raises(OperatorError):
                await backup.save(admin, tmp_path / "bank.zip", print)
        else:
            assert (await backup.save(admin, tmp_path / "bank.zip", print)).total == 2_000
