"""The nodes delete the outcomes that a client has received and stored, and no others."""

import asyncio
from dataclasses import replace

import pytest

from consensus.backups import backup, restoring
from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.settling import FEW
from consensus.core.replica.admission import Admission
from consensus.core.step_io import Move
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_moved_sessions import move, state_of, step

SPAN = 20
QUIET_S = 2
TWO = Setup(clusters=2, nodes=1, accounts=40, balance=10_000)
SHORT = replace(TWO, constants={"consensus.client.delivery.session:SPAN_MAX": SPAN})
FASTER_THAN_A_MOVE = {
    "consensus.client.delivery.settling:ROUND_S": 0.01,
    "consensus.client.dispatcher:TICK_S": 0.01,
}


def held(bank, session=None):
    """The most outcomes that any node has."""
    tables = [state_of(bank, node).sessions.values() for node in bank.nodes]
    return max(sum(len(each.outcomes) for each in table if session in (None, each.id)) for table in tables)


async def held_later(bank, session=None):
    await asyncio.sleep(QUIET_S)
    return held(bank, session)


async def pay(client, ids, payer=1):
    results = await asyncio.gather(*(client.transfer(payer, payer + 1, 1, tx_id=tx) for tx in ids))
    assert {result.outcome for result in results} == {"committed"}
    return results


async def fill_and_replace(client):
    """Returns the guard of a replaced session that is full of outcomes."""
    client.guard_outcomes()
    guard, *ids = (client.new_tx_id() for _ in range(SPAN))
    client.drop_tx_id(client.new_tx_id())
    await pay(client, ids)
    return guard


@on_virtual_bank(SHORT)
async def test_replaced_sessions_lose_their_outcomes_and_the_client_forgets_them(bank):
    async with bank.client() as client:
        await pay(client, [None] * (3 * SPAN + 1))
        assert await held_later(bank) == 1
        assert len(client.dispatcher.sessions.all()) == 1
        slots = [state_of(bank, node).slot for node in bank.nodes]
        await asyncio.sleep(QUIET_S)
        assert slots == [state_of(bank, node).slot for node in bank.nodes]


@on_virtual_bank(SHORT)
async def test_reserved_ids_outlast_any_number_of_later_sessions(bank):
    async with bank.client() as client:
        await pay(client, [client.new_tx_id() for _ in range(20 * SPAN)])


@on_virtual_bank(SHORT)
async def test_a_guard_holds_the_outcomes_and_the_session_keeps_its_highest_number(bank):
    async with bank.client() as client:
        client.guard_outcomes()
        guard, paid, *unused = (client.new_tx_id() for _ in range(SPAN + 1))
        await pay(client, [paid])
        for tx in unused:
            client.drop_tx_id(tx)
        assert await held_later(bank) == 1
        client.drop_tx_id(guard)
        assert await held_later(bank) == 0
        assert state_of(bank, 1).sessions[paid.session].settled_below == paid.number + 1


@pytest.mark.parametrize("is_reserved", [False, True])
@pytest.mark.parametrize("end", ["quiet", "closed"])
@on_virtual_bank(TWO)
async def test_of_a_last_wave_only_the_outcomes_stay_that_a_successor_may_ask_for(bank, end, is_reserved):
    async with bank.client() as client:
        await pay(client, [client.new_tx_id() if is_reserved else None for _ in range(FEW)])
        if end == "closed":
            await client.close()
        assert await held_later(bank) == (FEW if is_reserved else 0)


@on_virtual_bank(SHORT)
async def test_a_program_has_until_its_next_transaction_to_record_the_outcomes_of_a_replaced_session(bank):
    async with bank.client() as client, bank.client() as successor:
        ids = [client.new_tx_id() for _ in range(SPAN + 1)]
        await pay(client, ids)
        assert await held_later(bank, ids[0].session) == SPAN
        assert (await successor.resolve(ids[0], payer=1)).outcome == "committed"
        await client.transfer(21, 22, 1)
        assert await held_later(bank, ids[0].session) == 0


@on_virtual_bank(TWO)
async def test_a_successor_learns_that_refused_ids_have_not_run(bank):
    async with bank.client() as client:
        await client.ready()
        *refused, paid = (client.new_tx_id() for _ in range(FEW + 1))
        bank.kill(1)
        await asyncio.sleep(0.1)
        transfers = [client.transfer(1, 2, 1, tx_id=tx, deadline_s=0.1) for tx in refused]
        results = await asyncio.gather(*transfers, client.transfer(21, 22, 1, tx_id=paid))
        assert [result.outcome for result in results] == ["refused"] * FEW + ["committed"]
        bank.start(1)
        await asyncio.sleep(QUIET_S)
    async with bank.client() as successor:
        assert (await successor.resolve(refused[0], payer=1)).outcome == "aborted"


@on_virtual_bank(TWO)
async def test_requests_that_carry_the_number_need_no_entry_beside_them(bank):
    alone = []
    async with bank.client() as client:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(ClusterChannel, "send_settled_below", lambda *arguments: alone.append(arguments))
            for _ in range(8):
                await asyncio.gather(pay(client, [None] * (FEW // 2)), pay(client, [None] * (FEW // 2), 21))
                await asyncio.sleep(0.1)
    assert not alone


@pytest.mark.parametrize("is_guarded", [False, True])
@on_virtual_bank(SHORT)
async def test_an_unknown_outcome_stays_until_it_is_resolved_and_stored(bank, is_guarded):
    async with bank.client() as client:
        if is_guarded:
            client.guard_outcomes()
        await client.ready()
        bank.processes[1].pause(0.3)
        lost = await client.transfer(1, 2, 1, deadline_s=0.1)
        await pay(client, [None] * SPAN)
        assert (lost.outcome, await held_later(bank, lost.id.session)) == ("unknown", SPAN)
        assert (await client.resolve(lost.id)).outcome == "committed"
        if is_guarded:
            await client.transfer(1, 2, 1)
        assert await held_later(bank, lost.id.session) == SPAN
        if is_guarded:
            client.release_resolved(lost.id)
        else:
            await client.transfer(1, 2, 1)
        assert await held_later(bank, lost.id.session) == 0


@on_virtual_bank(TWO)
async def test_no_outcomes_pile_up_behind_an_unknown_zero_transfer(bank):
    async with bank.client() as client:
        first = await client.submit((1, 0, 2, 0), tx_id=client.new_tx_id(ambient=True))
        bank.processes[1].pause(0.3)
        await client.submit((1, 0, 2, 0), tx_id=client.new_tx_id(ambient=True), deadline_s=0.1)
        assert client.new_tx_id(ambient=True).session != first.id.session


@pytest.mark.long
@pytest.mark.parametrize("fault", ["killed", "deposed", "cut off"])
@on_virtual_bank(replace(SHORT, clusters=1, nodes=3))
async def test_an_idle_client_settles_although_the_leader_fails(bank, fault):
    async def program():
        async with bank.client() as client:
            guard = await fill_and_replace(client)
            leader = bank.leader(1).me
            if fault == "killed":
                bank.kill(leader)
            else:
                others = [node for node in bank.nodes if node != leader]
                bank.network.cut([leader], others if fault == "deposed" else [*others, "program"], 60)
                bank.network.cut(others, [leader], 60)
            client.drop_tx_id(guard)
            await asyncio.sleep(2 * QUIET_S)
            tables = [state_of(bank, node).sessions for node in bank.nodes if node != leader]
            assert [len(table[guard.session].outcomes) for table in tables] == [0, 0]

    await bank.process("program").spawn(program())


@pytest.mark.parametrize("opens_in", [None, [1]])
@pytest.mark.parametrize("has_arrived", [True, False])
@on_virtual_bank(replace(SHORT, constants=SHORT.constants | FASTER_THAN_A_MOVE))
async def test_both_copies_go_if_the_payer_moves(bank, has_arrived, opens_in):
    client = bank.client()
    await client.start(opens_in)
    guard = await fill_and_replace(client)
    bank.network.cut([1], [2], 0 if has_arrived else 0.12)
    step(bank, 1, Move(b"p" * 16, 0, 2, (1,)))
    await until(
        lambda: 1 in (state_of(bank, 2).accounts if has_arrived else state_of(bank, 1).moves.migrating)
    )
    client.drop_tx_id(guard)
    await until(lambda: 1 in state_of(bank, 2).accounts)
    assert await held_later(bank) == 0
    await client.close()


@on_virtual_bank(TWO)
async def test_a_former_owner_loses_the_outcomes_of_a_session_in_use(bank):
    async with bank.client() as client:
        guard = client.new_tx_id()
        await pay(client, [None] * FEW)
        await move(bank, 1, 1, 2)
        await client.transfer(1, 21, 1)
        client.drop_tx_id(guard)
        await client.transfer(1, 21, 1)
        assert await held_later(bank) <= 1


@on_virtual_bank(SHORT)
async def test_a_restored_bank_is_not_told_what_was_settled_before(bank):
    async with bank.client() as client, bank.admin() as admin:
        guard = await fill_and_replace(client)
        await backup.save(admin, bank.folder / "bank.zip", print)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Admission, "_settle", lambda *_: None)
            client.drop_tx_id(guard)
            await asyncio.sleep(1)
            await restoring.restore(admin, bank.folder / "bank.zip", print)
        assert await held_later(bank) == SPAN - 1


@pytest.mark.long
@on_virtual_bank(replace(TWO, clusters=1, nodes=3))
async def test_the_outcome_of_a_last_bulk_goes_although_the_leader_dies(bank):
    async with bank.client() as client:
        await client.transfer_many([1, 2], [2, 1], [1, 1])
        bank.kill(bank.leader(1).me)
        await asyncio.sleep(QUIET_S)
        assert await held_later(bank) == 0


@pytest.mark.parametrize("continued_by", ["transfer_many", "resolve_many"])
@on_virtual_bank(TWO)
async def test_the_outcome_of_a_bulk_stays_until_some_call_has_saved_it(bank, continued_by):
    columns, saved = ([1, 2], [2, 1], [1, 1]), []

    def save_once(progress):
        if saved:
            raise OSError("the disk is full")
        saved.append(progress)

    async with bank.client() as client:
        with pytest.raises(OSError, match="full"):
            await client.transfer_many(*columns, save=save_once)
        assert (await client.resolve_many(saved[0])).complete
        with pytest.raises(OSError, match="full"):
            await client.resolve_many(saved[0], save=save_once)
        assert await held_later(bank) == 1
        if continued_by == "resolve_many":
            await client.resolve_many(saved[0], save=saved.append)
        else:
            await client.transfer_many(*columns, resume=saved[0], save=saved.append)
        assert await held_later(bank) == 0
        assert (await client.resolve_many(saved[-1])).statuses == ["committed"] * 2
