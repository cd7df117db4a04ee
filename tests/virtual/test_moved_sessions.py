"""The real client, in a bank whose clusters have evicted sessions and move accounts."""

import asyncio
from functools import partial

import pytest

from consensus.core.bank.migration_rules import session_chunks
from consensus.core.bank.sessions import unpack
from consensus.core.step_io import Move, Requests
from consensus.protocol.messages.client import Open
from consensus.protocol.messages.entries import MovePrepare
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES
from tests.core.bank.batches import apply, copy_of
from tests.mutations import migration
from tests.virtual.bank import Setup, on_virtual_bank, until

LIMIT = 24
OLD = Setup(clusters=2, nodes=1, accounts=40, constants=dict.fromkeys(SESSION_LIMIT_NAMES, LIMIT))


def state_of(bank, node):
    return bank.nodes[node].replica.machine.state


async def come_and_go(bank, count, payer):
    for _ in range(count):
        async with bank.client() as client:
            await client.transfer(payer, payer + 1, 1)


def step(bank, node, input):
    bank.loop.call_soon(bank.nodes[node].engine.step, input, context=bank.processes[node].context)


async def move(bank, account, source, destination):
    step(bank, source, Move(b"p" * 16, 0, destination, (account,)))
    await until(lambda: account in state_of(bank, destination).accounts)


@on_virtual_bank(OLD)
async def test_a_move_from_an_old_cluster_pushes_out_no_session_in_use(bank):
    await come_and_go(bank, LIMIT, payer=18)
    async with bank.client() as client:
        await client.transfer(23, 24, 1)
        progress = (await client.transfer_many([21], [22], [100], deadline_s=0)).progress
    await move(bank, 5, 1, 2)
    assert len(state_of(bank, 2).sessions) == LIMIT
    await come_and_go(bank, 5, payer=30)
    async with bank.client() as client:
        resumed = await client.transfer_many([21], [22], [100], resume=progress)
    assert list(resumed.statuses) == ["committed"], "the progress is forgotten"


@pytest.mark.parametrize(("others", "outcome"), [(0, "committed"), (LIMIT, "unknown")])
@on_virtual_bank(OLD)
async def test_a_retry_at_the_new_owner_does_not_repeat_what_the_former_has_forgotten(bank, others, outcome):
    async def pay():
        async with bank.client() as client:
            await client.transfer(1, 2, 1)
            await client.transfer(23, 24, 1)
            bank.network.cut([2], ["payer"], 60)
            return await client.transfer(21, 22, 30, deadline_s=20)

    paying = bank.process("payer").spawn(pay())
    await until(lambda: state_of(bank, 2).accounts[21].balance == 70)
    for number in range(others):  # a real client would open its session in cluster 1 too
        step(bank, 2, Requests(0, [Open(number.to_bytes(16))]))
        await asyncio.sleep(0.01)
    await move(bank, 21, 2, 1)
    result = await paying
    await asyncio.sleep(1)
    assert state_of(bank, 1).accounts[21].balance == 70, "paid twice"
    assert result.outcome == outcome, result


@on_virtual_bank(OLD)
async def test_a_resolve_without_a_payer_hides_no_commit(bank):
    async with bank.client() as client:
        await client.transfer(3, 4, 1)
        await move(bank, 1, 1, 2)
        paid = await client.transfer(1, 21, 100)
    async with bank.client() as successor:
        blind = await successor.resolve(paid.id, cluster=1)
        await move(bank, 1, 2, 1)
        assert (await successor.resolve(paid.id, payer=1)).outcome == "committed", "the commit is hidden"
    assert (blind.outcome, blind.reason) == ("unknown", "no_payer")


@on_virtual_bank(Setup(clusters=1, nodes=1, accounts=40))
async def test_in_a_bank_of_one_cluster_it_aborts_and_the_abort_will_follow_any_account(bank):
    async with bank.client() as client, bank.client() as successor:
        await client.transfer(3, 4, 1)
        tx = client.new_tx_id()
        assert (await successor.resolve(tx, cluster=1)).outcome == "aborted"
    machine = copy_of(bank.nodes[1].replica.machine)
    apply(machine, MovePrepare(b"p" * 16, 0, 2, (7,)))
    (chunk,) = session_chunks(machine.state, 1, 10**6, 0)
    assert [list(unpack(each.outcomes)) for each in chunk if each.id == tx.session] == [[tx.number]]


DETECTIONS = [
    (migration.a_resolve_without_a_payer_aborts, test_a_resolve_without_a_payer_hides_no_commit, "is hidden"),
    (
        migration.every_arriving_session_counts_as_used,
        test_a_move_from_an_old_cluster_pushes_out_no_session_in_use,
        "is forgotten",
    ),
    (
        migration.a_retry_does_not_say_that_it_has_strayed,
        partial(
            test_a_retry_at_the_new_owner_does_not_repeat_what_the_former_has_forgotten,
            others=LIMIT,
            outcome="",
        ),
        "paid twice",
    ),
]


@pytest.mark.parametrize(
    ("mutation", "test", "finding"), DETECTIONS, ids=[row[0].__name__ for row in DETECTIONS]
)
def test_a_mutation_is_detected(mutation, test, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match=finding):
        test()
