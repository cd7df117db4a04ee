"""Opened accounts with the real client: old maps, moves, lost answers and clusters that are down."""

import asyncio
from itertools import count

import pytest

from consensus.client.errors import AbortedError, ReadError, RefusedError, UnknownAccountError
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Move, Persisted, Recovered, Requests, Wake
from consensus.node import runtime
from consensus.protocol.births import Birth
from consensus.protocol.messages.client import Read, ReadItem, Refusal, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Node
from consensus.protocol.types import ACCOUNTS_MAX
from consensus.redistribution import retiring
from tests.mutations import openings as mutations
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_cluster_list import add

N = 30
SINGLES = Setup(clusters=3, nodes=1, accounts=N)
TRIPLES = Setup(clusters=3, nodes=3, accounts=N)
_PARTS = count()


def state_of(bank, cluster):
    return bank.leader(cluster).replica.machine.state


async def move(bank, accounts, source, destination):
    node, order = bank.leader(source), Move(b"p" * 16, next(_PARTS), destination, tuple(accounts))
    bank.loop.call_soon(node.engine.step, order, context=bank.processes[node.me].context)
    await until(lambda: accounts[0] in state_of(bank, destination).accounts)


async def opened(bank, count=1):
    async with bank.client(raises=True) as client:
        return (await client.open_accounts(count)).opened


@on_virtual_bank(SINGLES)
async def test_ids_continue_from_the_last_one_and_begin_empty(bank):
    async with bank.client(raises=True) as client:
        first, second = await client.open_accounts(), await client.open_accounts(4_096)
        assert (first.opened, second.opened) == (range(31, 32), range(32, 4_128))
        assert first.to_json()["opened"] == {"first": 31, "last": 31} and first.accounts == {}
        assert client.last_account == await client.count_accounts() == 4_127
        assert await client.balances([31, 4_127]) == {31: 0, 4_127: 0}
        assert not (await client.transfer(1, 31, 5)).opened
        with pytest.raises(UnknownAccountError, match=r"4128.* 1 to 4127"):
            await client.transfer(1, 4_128, 5)
        with pytest.raises(UnknownAccountError, match="account 1000000000;"):
            await client.balances([31, 10**9])
        for wrong in (0, 4_097, True, 1.0):
            with pytest.raises(ValueError, match="count"):
                await client.open_accounts(wrong)


@pytest.mark.parametrize("raises", [False, True])
@on_virtual_bank(SINGLES)
async def test_a_new_client_pays_accounts_wherever_they_were_born_or_have_moved(bank, raises):
    await opened(bank, 2)
    await move(bank, [N], 3, 2)
    await opened(bank, 2)
    await move(bank, [32], 3, 1)
    assert state_of(bank, 2).births == (Birth(30, 0), Birth(32, 3), Birth(34, 2))
    for sender, receiver in ((1, 31), (31, 32), (32, 33), (33, 34), (34, 11)):
        async with bank.client(raises=raises) as client:
            assert (await client.transfer(sender, receiver, 7)).outcome == "committed"
    async with bank.client(raises=raises) as client:
        assert (await client.read([31], "eventual")).values == {31: (2, 0)}
        lines = await client.statement(33)
        assert (lines.opening_balance, [line.amount for line in lines.results]) == (0, [-7, 7])


@on_virtual_bank(SINGLES)
async def test_an_id_that_is_not_opened_yet_is_unknown_through_every_cluster(bank):
    await opened(bank)
    await move(bank, [N], 3, 2)
    for sender, receiver in ((1, 32), (32, 1), (21, 32), (32, 33), (31, 32), (1, 10**9), (10**9, 1), (0, 1)):
        async with bank.client() as client:
            await client.transfer(1, 31, 1)
            assert (await client.transfer(sender, receiver, 1)).reason == "unknown_account"
    async with bank.client() as client:
        assert (await client.read([32])).reason == "unknown_account"


@on_virtual_bank(SINGLES)
async def test_a_bulk_of_a_new_client_pays_opened_accounts_and_aborts_the_others(bank):
    await opened(bank, 100)
    async with bank.client() as client:
        receivers = [*range(31, 132), ACCOUNTS_MAX + 1]
        result = await client.transfer_many([1] * 102, receivers, [1] * 102)
    assert result.statuses == ["committed"] * 100 + ["unknown_account"] * 2


@on_virtual_bank(SINGLES)
async def test_without_the_opener_no_id_is_called_unknown_but_moved_accounts_are_served(bank):
    await opened(bank, 2)
    await move(bank, [32], 3, 2)
    bank.kill(3)
    async with bank.client() as client:
        assert (await client.transfer(1, 33, 1)).reason == "participant_unavailable"
        assert (await client.transfer_many([1], [33], [1])).statuses == ["not_run"]
        with pytest.raises(ReadError):
            await client.balance(33)
    async with bank.client(raises=True) as client:
        await client.transfer(1, 32, 1)


@on_virtual_bank(SINGLES)
async def test_a_bank_without_openings_knows_unknown_ids_while_a_cluster_is_down(bank):
    bank.kill(3)
    async with bank.client() as client:
        assert (await client.transfer(1, 31, 1)).reason == "unknown_account"
        assert (await client.transfer_many([1], [31], [1])).statuses == ["unknown_account"]
        with pytest.raises(UnknownAccountError):
            await client.balance(31)
    assert not state_of(bank, 1).births and state_of(bank, 1).level < 9


@on_virtual_bank(SINGLES)
async def test_only_the_first_opening_needs_every_cluster(bank):
    async with bank.client() as client:
        bank.kill(1)
        refused = await client.open_accounts()
        assert (refused.outcome, refused.reason) == ("refused", "unavailable")
        bank.start(1)
        assert (await client.open_accounts(deadline_s=10)).opened == range(31, 32)
        bank.kill(1)
        bank.kill(3)
        bank.start(3)
        assert (await client.open_accounts(deadline_s=10)).opened == range(32, 33)


@pytest.mark.long
@on_virtual_bank(TRIPLES)
async def test_an_opening_whose_answer_is_lost_is_found_after_its_opener_has_changed(bank):
    await opened(bank)
    ids = []

    async def open_unheard():
        async with bank.client() as client:
            ids.append(client.new_tx_id())
            await client.wait_open(ids[0], [N])
            bank.network.cut(bank.topology.nodes, ["caller"], 60)
            await client.open_accounts(3, tx_id=ids[0])

    caller = bank.process("caller")
    caller.spawn(open_unheard())
    await until(lambda: state_of(bank, 3).accounts_total == 34)
    await move(bank, [N], 3, 1)
    caller.kill()
    bank.kill(bank.leader(1).me)
    async with bank.client(raises=True) as client:
        assert (await client.resolve(ids[0], payer=N)).opened == range(32, 35)
        assert (await client.open_accounts()).opened == range(35, 36)


@pytest.mark.parametrize("mutation", [None, mutations.a_payment_from_an_unknown_payer_strays])
@on_virtual_bank(SINGLES)
async def test_an_abort_from_before_the_first_opening_is_not_overtaken(bank, mutation, monkeypatch):
    if mutation:
        mutation(monkeypatch)

    async def pay():
        async with bank.client() as client:
            await client.ready()
            bank.network.cut([1], ["payer"], 2)
            paying = asyncio.create_task(client.transfer(31, 1, 5, deadline_s=10))
            await asyncio.sleep(0.1)
            await client.open_accounts()
            await client.transfer(21, 31, 5)
            return await paying

    result = await bank.process("payer").spawn(pay())
    assert (result.reason, state_of(bank, 3).accounts[31].version > 1) == (
        (None, True) if mutation else ("unknown_account", False)
    )


@pytest.mark.parametrize("mutation", [None, mutations.a_read_is_unknown_without_a_round])
@on_virtual_bank(Setup(clusters=1, nodes=3, accounts=N))
async def test_followers_that_lag_call_no_opened_account_unknown(bank, mutation, monkeypatch):
    if mutation:
        mutation(monkeypatch)
    async with bank.client() as client:
        await client.read([1], "eventual")
        await client.open_accounts()
        assert N + 1 not in bank.nodes[2].replica.machine.state.accounts
        assert (await client.read([N + 1], "eventual")).reason == ("unknown_account" if mutation else None)


@on_virtual_bank(SINGLES)
async def test_a_resolve_aborts_no_transaction_whose_payer_another_cluster_may_open(bank):
    async with bank.client() as owner, bank.client() as other:
        tx_id = owner.new_tx_id()
        await owner.ready()
        assert (await other.resolve(tx_id, cluster=1, payer=N + 1)).reason == "no_payer"
        await owner.open_accounts()
        assert (await other.resolve(tx_id, cluster=1, payer=N + 2)).outcome == "aborted"
        await move(bank, [N], 3, 2)
        await owner.transfer(1, (await owner.open_accounts()).opened[0], 5)
        assert (await owner.transfer(N + 2, 1, 5, tx_id=tx_id)).reason == "coordinator_timeout"


@on_virtual_bank(SINGLES)
async def test_a_busy_payer_has_only_its_payments_to_unknown_ids_aborted(bank):
    await opened(bank, 20)
    async with bank.client() as client:
        results = await asyncio.gather(*(client.transfer(1, id, 1) for id in range(55, 30, -1)))
        assert [each.reason for each in results] == ["unknown_account"] * 5 + [None] * 20
        before = bank.counters()["convoys"]
        await asyncio.gather(*(client.transfer(1, id, 1) for id in range(31, 51)))
    assert bank.counters()["convoys"] > before, "cluster 1 has not learned the births"


def test_an_added_cluster_calls_no_id_unknown():
    topology = SINGLES.topology().with_cluster(4, (Node(4, "localhost", 1),))
    replica = Replica(4, topology, Recovered(1, bootstrap=True, learner=False), seed=0)
    replica.step(0, Wake())
    replica.step(0, Persisted(replica.position))
    payment = Submit(b"s" * 16, 0, [Item(0, (N + 1, -1, N + 2, 1))])
    replies = replica.step(0, Requests(1, [payment, Read([ReadItem(1, (N + 1,))])])).replies
    assert [reply.message.reason for reply in replies] == [Refusal.WRONG_OWNER] * 2


@on_virtual_bank(Setup(1, 1, N, constants={"consensus.core.bank.openings:ACCOUNTS_MAX": 35}))
async def test_an_opening_beyond_the_limit_opens_nothing(bank):
    async with bank.client() as client:
        assert (await client.open_accounts(6)).reason == "account_limit"
        assert (await client.open_accounts(5)).opened == range(31, 36)


@on_virtual_bank(SINGLES)
async def test_a_cluster_that_retired_before_the_first_opening_calls_no_id_unknown(bank):
    async with bank.admin() as admin:
        await retiring.retire(admin, 1, 2, lambda text: None)
    await opened(bank)
    node = bank.nodes[1].replica
    read = Requests(0, [Read([ReadItem(1, (N + 1,))])])
    outputs = [node.step(node.ctx.now_us, each) for each in (read, Wake())]
    assert [reply.message.reason for out in outputs for reply in out.replies] == [Refusal.WRONG_OWNER]


@on_virtual_bank(SINGLES)
async def test_a_payment_whose_accounts_cannot_be_counted_fails_as_a_payment(bank):
    await opened(bank)
    bank.kill(3)
    async with bank.client(raises=True) as client:
        with pytest.raises(AbortedError) as aborted:
            await client.transfer(1, 32, 1, deadline_s=10)
        assert aborted.value.result.reason == "participant_unavailable"
        began_s = bank.loop.now
        with pytest.raises(RefusedError):
            await client.transfer(32, 1, 1, deadline_s=4)
        assert bank.loop.now - began_s < 4.1


@pytest.mark.long
@on_virtual_bank(TRIPLES)
async def test_the_first_opening_waits_for_an_added_cluster_that_only_a_log_knows(bank, monkeypatch):
    for node in (4, 5, 6):
        bank.kill(node)
    async with bank.client() as client:
        assert (await client.open_accounts()).outcome == "refused"  # only cluster 1 has confirmed
    for node in (4, 5, 6):
        bank.start(node)
    await bank.healthy()
    mover, follow = bank.leader(2).me, runtime.Node.follow
    with monkeypatch.context() as patch:  # the news of cluster 4 is late at all other nodes
        informed = (1, 2, 3, mover, 10)
        patch.setattr(runtime.Node, "follow", lambda node, news: node.me in informed and follow(node, news))
        await add(bank, 1)
        await until(lambda: bank.leader(4))
        await move(bank, [11], 2, 4)
        bank.kill(mover)
        bank.network.cut([1, 2, 3], [7, 8, 9], 15)
        async with bank.client() as client:
            assert (await client.open_accounts(deadline_s=10)).outcome == "refused"
    bank.network.reset(bank.leader(3).me)
    async with bank.client(raises=True) as client:
        assert (await client.open_accounts(deadline_s=30)).opened == range(31, 32)
    async with bank.client() as client:
        assert (await client.transfer(11, 31, 1, deadline_s=10)).outcome == "committed"


@on_virtual_bank(SINGLES)
async def test_a_node_sends_only_the_news_of_its_map(bank):
    await opened(bank, 100)
    await move(bank, [31], 3, 1)
    async with bank.admin() as admin:
        mark = (await admin.call(3, "map"))["mark"]
        await move(bank, [130], 3, 2)
        assert (await admin.call(3, "map", since=mark))["rows"] == [[130, 2, 1]]
