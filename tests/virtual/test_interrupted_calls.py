"""A ``transfer_many`` that is cancelled says what it has paid, and can be resumed."""

import asyncio
import itertools

import pytest

from consensus.simulation.small_limits import SESSION_LIMIT_NAMES
from tests.virtual.bank import Setup, on_virtual_bank

SENDERS = [1, 101, 201] * 4
RECEIVERS = [2, 102, 202, 103, 203, 3, 204, 4, 104, 5, 105, 205]
COLUMNS = SENDERS, RECEIVERS, [1] * 12
SMALL_BULKS = {"consensus.client.bulks.bulk_call:BULK_MAX": 2}


async def cancelled_after(delay_s, client, **options):
    call = asyncio.create_task(client.transfer_many(*COLUMNS, **options))
    await asyncio.sleep(delay_s)
    call.cancel()
    try:
        return await call
    except asyncio.CancelledError as error:
        result = error.result
    assert result is client.interrupted
    return result


@pytest.mark.long
@pytest.mark.parametrize("save", [None, lambda _: asyncio.sleep(0.002), len], ids=["none", "slow", "plain"])
@on_virtual_bank(Setup(nodes=1, balance=1_000, constants=SMALL_BULKS))
async def test_a_call_and_its_resume_are_cancelled_at_any_time(bank, save):
    seen = set()
    for calls in itertools.count():
        async with bank.client() as client:
            first = await cancelled_after(0.003 * calls, client, save=save)
            await client.transfer_many([9, 109, 209], [8, 108, 208], [1] * 3)  # must delete no outcome
            known = await client.resolve_many(first.progress)
            balances = (await client.balances(RECEIVERS)).values()
            assert known.statuses == [("not_run", "committed")[each - 1_000 - calls] for each in balances]
            seen |= {*zip(first.statuses, known.statuses, strict=True)}
            second = await cancelled_after(0.002 * calls, client, save=save, resume=first.progress)
        async with bank.client() as other:
            assert (await other.transfer_many(*COLUMNS, resume=second.progress)).committed == 12
            assert {*(await other.balances(RECEIVERS)).values()} == {1_001 + calls}
        if first.complete:
            break
    assert ("unknown", "committed") in seen
    assert all(said in (true, "unknown") for said, true in seen)


@on_virtual_bank(Setup(nodes=1, constants=dict.fromkeys(SESSION_LIMIT_NAMES, 20)))
async def test_a_call_that_waited_for_a_dead_cluster_is_resumed_in_a_full_table(bank):
    for _ in range(20):
        async with bank.client() as client:
            await client.ready()
    bank.kill(1)
    async with bank.client() as client:
        result = await cancelled_after(0.5, client)
    assert result.statuses[::3] == ["not_run"] * 4
    bank.start(1)
    async with bank.client() as client:
        assert (await client.transfer_many(*COLUMNS, resume=result.progress)).committed == 12
        assert {*(await client.balances(RECEIVERS)).values()} == {101}


@pytest.mark.parametrize(
    ("delay_s", "deadline_s", "dead"),
    [(0, None, ()), (8, 0, ()), (8, None, (1,)), (8, None, (1, 2, 3))],
    ids=["cancelled", "deadline", "dead cluster", "dead bank"],
)
@on_virtual_bank(Setup(nodes=1))
async def test_a_second_resume_that_ends_early_calls_nothing_unpaid(bank, delay_s, deadline_s, dead):
    async with bank.client() as client:
        used = (await client.transfer_many(*COLUMNS, deadline_s=0)).progress
        assert (await client.transfer_many(*COLUMNS, resume=used)).committed == 12
    for node in dead:
        bank.kill(node)
    async with bank.client() as client:
        result = await cancelled_after(delay_s, client, deadline_s=deadline_s, resume=used)
    assert result.counts == {"unknown": 12}
