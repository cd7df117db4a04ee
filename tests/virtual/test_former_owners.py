"""An account that has moved does not need the cluster that it has left."""

import asyncio
from collections import Counter

import pytest

from consensus.client.delivery.rerouting import ASK_AGAIN_S
from consensus.client.informant import Informant
from consensus.node.missed_moves import ROUND_S, START_ROUNDS
from consensus.protocol.messages.client import Level
from consensus.protocol.seals import Seal
from tests.sweeps import sweep
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.former_owners import kill_a_majority_with_its_leader, move

SETUP = Setup(accounts=30)
"""Cluster 1 begins with the accounts 1 to 10, cluster 2 with 11 to 20, and cluster 3 with the rest."""


def kill(bank):
    for node in (1, 2, 3):
        bank.kill(node)


def kill_a_majority(bank):
    for node in (1, 2):
        bank.kill(node)


def kill_the_followers(bank):
    for node in (2, 3):
        bank.kill(node)


def fail(bank):
    for node in (1, 2, 3):
        bank.nodes[node].fail()


def pause(bank):
    for node in (1, 2, 3):
        bank.processes[node].pause(60)


ENDS = pytest.mark.parametrize(
    "end", sweep([kill, kill_a_majority, kill_the_followers, fail, pause], [kill_a_majority, pause])
)


async def read_at_each_level(client):
    return {await client.balance(1, level) for level in Level} == {100}


async def read_with_another_cluster(client):
    return await client.balances([1, 2, 3]) == {1: 100, 2: 100, 3: 100}


async def read_one_and_then_both(client):
    return [(await client.read(accounts)).outcome for accounts in ([1], [1, 2])] == ["ok"] * 2


async def pay(client):
    return (await client.transfer(1, 3, 5)).outcome == "committed"


async def pay_under_a_stored_id(client):
    tx = client.new_tx_id(keep=True)
    return (
        await client.wait_open(tx, [1]) and (await client.transfer(1, 3, 5, tx_id=tx)).outcome == "committed"
    )


async def pay_in_bulk(client):
    return (await client.transfer_many([1, 2, 3, 11, 21], [2, 3, 21, 3, 1], [1] * 5)).committed == 5


async def pay_in_bulk_with_saves(client):
    result = await client.transfer_many([1, 3], [3, 21], [1, 1], save=lambda progress: asyncio.sleep(0))
    return result.committed == 2


async def pay_in_bulk_in_a_hurry(client):
    return (await client.transfer_many([1, 1], [2, 2], [1, 1], deadline_s=0.4)).committed == 2


async def resolve(client):
    tx = client.new_tx_id()
    return (await client.resolve(tx, payer=1)).reason == "coordinator_timeout"


async def read_a_statement(client):
    return (await client.statement(1)).closing_balance == 100


@ENDS
@pytest.mark.parametrize("is_client_new", [True, False])
@on_virtual_bank(SETUP)
@pytest.mark.long
async def test_a_client_that_has_missed_the_moves_is_served(bank, end, is_client_new):
    uses = [read_at_each_level, read_with_another_cluster, read_one_and_then_both, read_a_statement, resolve]
    uses += [pay, pay_under_a_stored_id, pay_in_bulk, pay_in_bulk_with_saves, pay_in_bulk_in_a_hurry]
    clients = [bank.client() for _ in uses]
    for client in [] if is_client_new else clients:
        await client.start()
        await client.ready()
    await move(bank, {1: 2, 2: 2, 3: 3}, source=1)
    end(bank)
    await asyncio.sleep(5)  # a node then knows that it lacks a majority
    for client, use in zip(clients, uses, strict=True):
        began_s = bank.loop.now
        if is_client_new:
            await client.start()
        assert await use(client), use.__name__
        assert bank.loop.now - began_s < (0.7 if use is not read_a_statement else 10), use.__name__
        await client.close()


@on_virtual_bank(SETUP)
async def test_a_payment_that_ran_before_its_payer_moved_does_not_run_again(bank):
    async def pay_without_hearing_the_answer():
        async with bank.client() as client:
            await client.ready()
            bank.network.cut([1, 2, 3], ["teller"], 60)
            return await client.transfer(1, 2, 5)

    paying = bank.process("teller").spawn(pay_without_hearing_the_answer())
    await until(lambda: bank.leader(1).replica.machine.state.accounts[1].version)
    await move(bank, {1: 2}, source=1)
    kill(bank)
    assert (await paying).outcome == "committed"
    async with bank.client() as client:
        assert await client.balance(1) == 95


@on_virtual_bank(SETUP)
async def test_a_payment_that_ran_is_not_called_refused_when_the_new_owner_is_down_too(bank):
    async def pay_without_hearing_the_answer():
        async with bank.client() as client:
            await client.ready()
            bank.network.cut([1, 2, 3], ["teller"], 60)
            return await client.transfer(1, 2, 5)

    paying = bank.process("teller").spawn(pay_without_hearing_the_answer())
    await until(lambda: bank.leader(1).replica.machine.state.accounts[1].version)
    await move(bank, {1: 2}, source=1)
    await until(lambda: all(1 in bank.nodes[node].replica.machine.state.accounts for node in (4, 5, 6)))
    kill(bank)
    dead = kill_a_majority_with_its_leader(bank, 2)
    result = await paying
    assert (result.outcome, result.clusters[0]) == ("unknown", 2)
    for node in dead:
        bank.start(node)
    async with bank.client() as client:
        assert (await client.resolve(result.id, payer=1)).outcome == "committed"


@on_virtual_bank(SETUP)
async def test_a_bulk_that_may_have_run_stays_unknown(bank):
    async def pay_without_hearing_the_answer():
        async with bank.client() as client:
            await client.transfer_many([3, 3], [4, 4], [1, 1])
            bank.network.cut([1, 2, 3], ["payer"], 60)
            first = await client.transfer_many([1, 1], [2, 2], [5, 5])
            return first, await client.transfer_many([1, 1], [2, 2], [5, 5], resume=first.progress)

    paying = bank.process("payer").spawn(pay_without_hearing_the_answer())
    await until(lambda: bank.leader(1).replica.machine.state.accounts[1].version)
    await move(bank, {1: 2, 2: 2}, source=1)
    kill(bank)
    assert [list(result.statuses) for result in await paying] == [["unknown"] * 2] * 2
    async with bank.client() as client:
        assert await client.balance(1) == 90


@on_virtual_bank(SETUP)
async def test_moved_accounts_are_paid_from_in_a_call_that_also_needs_the_dead_cluster(bank):
    await move(bank, {1: 2}, source=1)
    kill(bank)
    async with bank.client() as client:
        began_s = bank.loop.now
        result = await client.transfer_many([5, 1], [6, 21], [1, 1])
    assert list(result.statuses) == ["not_run", "committed"]
    assert bank.loop.now - began_s < 3.1


@on_virtual_bank(SETUP)
async def test_an_account_of_a_cluster_without_a_majority_is_still_refused_at_once(bank):
    kill_a_majority(bank)
    await asyncio.sleep(5)  # a node then knows that it lacks a majority
    async with bank.client() as client:
        first = await client.read([1])
        later = [await client.read([account]) for account in range(2, 11)]
    assert {each.reason for each in (first, *later)} == {"no_majority"}
    assert first.latency_ms < 410 and max(each.latency_ms for each in later) < 51


@on_virtual_bank(SETUP)
async def test_the_others_are_asked_about_an_account_twice_a_second_however_many_requests_wait(
    bank, monkeypatch
):
    questions, claims = Counter(), Informant.claims

    async def counted(informant, accounts, nodes):
        questions[informant.cluster.id] += 1
        return await claims(informant, accounts, nodes)

    monkeypatch.setattr(Informant, "claims", counted)
    kill(bank)
    async with bank.client() as client, asyncio.TaskGroup() as group:
        for _ in range(300):
            group.create_task(client.transfer(1, 2, 1, deadline_s=1))
            await asyncio.sleep(0.01)
    assert questions.keys() == {2, 3} and max(questions.values()) <= 4 / ASK_AGAIN_S


@on_virtual_bank(SETUP)
async def test_a_node_from_before_a_reset_tells_nobody_of_its_moves(bank):
    await move(bank, {1: 2}, source=1)
    bank.network.cut([1, 2, 3, 7, 8, 9], [4, 5, 6], 60)
    for node in (1, 2, 3, 7, 8, 9):
        bank.nodes[node]._switch_incarnation(Seal(2, ""), "voter")
    await asyncio.sleep(0.1)
    kill(bank)
    async with bank.client() as client:
        assert (await client.read([1])).outcome == "refused"
        assert client.owner_of(1) == bank.leader(3).replica.shards.owner(1) == 1


@ENDS
@on_virtual_bank(SETUP)
async def test_a_coordinator_that_has_restarted_needs_no_former_owner(bank, end):
    await move(bank, {1: 2}, source=1)
    await move(bank, {11: 1}, source=2)
    await move(bank, {11: 2}, source=1)
    for node in (7, 8, 9):
        bank.kill(node)
        bank.start(node)
    await asyncio.sleep(2 * ROUND_S)
    end(bank)
    await until(lambda: bank.leader(3))
    async with bank.client() as client:
        assert [(await client.transfer(21, to, 1)).outcome for to in (1, 11)] == ["committed"] * 2


@ENDS
@on_virtual_bank(SETUP)
@pytest.mark.long
async def test_a_coordinator_that_did_not_get_the_news_learns_it_while_the_former_owner_is_down(bank, end):
    await asyncio.sleep((START_ROUNDS + 2) * ROUND_S)
    bank.network.cut([1, 2, 3], [7, 8, 9], 1)
    await move(bank, {1: 2}, source=1)
    for node in (7, 8, 9):
        bank.nodes[node].fail()
    await asyncio.sleep(1.1)
    end(bank)
    for node in (7, 8, 9):
        bank.nodes[node].recover()
    assert bank.nodes[7].replica.shards.owner(1) == 1
    async with bank.client() as client:
        await client.transfer(21, 1, 1)  # where connections stay open, only this shows the silence
        await asyncio.sleep(4 * ROUND_S)
        assert (await client.transfer(21, 1, 1)).outcome == "committed"


@on_virtual_bank(SETUP)
async def test_a_call_that_began_after_the_move_is_resumed_without_the_former_owner(bank):
    saved = []

    async def save(progress):
        saved.append(progress)
        raise ConnectionError

    await move(bank, {1: 2, 2: 2}, source=1)
    async with bank.client() as client:
        await client.transfer_many([1, 1], [2, 2], [1, 1])
        with pytest.raises(ConnectionError):
            await client.transfer_many([1, 1], [2, 2], [5, 5], save=save)
    kill(bank)
    async with bank.client() as client:
        assert (await client.transfer_many([1, 1], [2, 2], [5, 5], resume=saved[0])).committed == 2


@on_virtual_bank(SETUP)
async def test_closing_the_client_ends_a_call_that_looks_for_owners(bank):
    async with bank.client() as client:
        await asyncio.sleep(1)
        paying = asyncio.create_task(client.transfer_many([1], [2], [1], deadline_s=60))
        await asyncio.sleep(0)
    async with asyncio.timeout(0.1):
        assert (await paying).reason == "closed"
