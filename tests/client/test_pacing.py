"""When the client asks again, whom it asks, and when it gives up."""

import asyncio
from unittest.mock import patch

import pytest

from consensus.client.errors import ReadError
from consensus.protocol.messages.bulk import SubmitBulk, SubmitPackedBulk
from consensus.protocol.messages.client import (
    Leads,
    Open,
    Read,
    Refusal,
    ResolveRequest,
    Status,
    Submit,
    WhoLeads,
)
from consensus.protocol.messages.control import Place
from consensus.protocol.types import Ballot, TxId
from tests.client.fake_node import FakeNode
from tests.client.scripted_bank import ignore, in_turn, on_scripted_bank, refuse

FOREIGN = TxId(bytes(16), 5)


@pytest.mark.parametrize(
    ("reason", "asked_ms", "pauses_ms"),
    [
        (Refusal.MIGRATING, 0, [50, 50]),
        (Refusal.MIGRATING, 1, [5, 5]),
        (Refusal.MIGRATING, 9_000, [500, 500]),
        (Refusal.OVERLOADED, 20, [25, 50, 100, 200, 200]),
    ],
)
@on_scripted_bank
async def test_a_refusal_sets_the_pause_within_bounds(bank, client, monkeypatch, reason, asked_ms, pauses_ms):
    monkeypatch.setattr("random.uniform", lambda low, high: (low + high) / 2)
    bank.answers[Submit] = in_turn(
        *[refuse(reason, retry_after_ms=asked_ms)] * len(pauses_ms), FakeNode.answer
    )
    result = await client.transfer(1, 2, 1)
    assert [round(1e3 * each) - 1 for each in bank.pauses_s(Submit)] == pauses_ms
    assert round(result.latency_ms) == sum(pauses_ms) + len(pauses_ms) + 1


@on_scripted_bank
async def test_a_silent_cluster_is_asked_ever_less_often_until_the_deadline(bank, client):
    bank.answers = dict.fromkeys((Submit, WhoLeads), ignore)
    result = await client.transfer(1, 2, 1, deadline_s=4)
    await asyncio.sleep(2)
    assert result.latency_ms == pytest.approx(4_025, abs=26)
    assert bank.pauses_s(Submit) == pytest.approx([0.15, 0.3, 0.6, 1.2, 1.2], abs=0.051)
    assert bank.pauses_s(WhoLeads, 2)[:4] == pytest.approx([0.2, 0.4, 0.4, 0.4], abs=0.051)


@pytest.mark.parametrize("event", ["reconnection", "re-election", "successor", "redirect"])
@on_scripted_bank
async def test_all_that_waits_is_sent_at_once_when_its_leader_is_back(bank, client, event):
    client.dispatcher.link(2)
    kinds = Submit, Read, ResolveRequest, Open
    bank.answers = dict.fromkeys(kinds, ignore)
    client.new_tx_id(keep=True)
    for account in (1, 101):
        client.submit_nowait((account, -1, 2, 1), ignore)
        client.read_nowait((account,), ignore)
        bank.loop.create_task(client.resolve(TxId(bytes(16), account), payer=account))
    await asyncio.sleep(0.01)
    (submit,) = bank.heard(Submit)
    for node in bank.nodes.values():
        node.heard.clear()
    if event == "re-election":
        bank.connections[1].say(Leads(1, Ballot(2, 1), 1))
    elif event == "redirect":
        bank.connections[1].say(*refuse(Refusal.NOT_LEADER, leader=2)(None, submit))
    else:
        bank.connections[1].drop()
    if event == "reconnection":
        bank.connections[1].start()
    elif event == "successor":
        bank.nodes[3].leader, bank.nodes[3].ballot = 2, Ballot(2, 2)
    await asyncio.sleep(0.01)
    leader = 2 if event in ("successor", "redirect") else 1
    assert [len(bank.heard(kind, leader)) for kind in kinds] == [1] * 4
    assert len(bank.heard(Submit, leader)[0].items) == 1 and not bank.heard(kinds, 4)


@pytest.mark.parametrize("kind", [Open, Submit])
@on_scripted_bank
async def test_a_transfer_that_was_reported_as_refused_is_never_sent_afterwards(bank, client, kind):
    bank.answers[kind] = in_turn(refuse(Refusal.OVERLOADED, retry_after_ms=200), FakeNode.answer)
    assert (await client.submit((1, -1, 2, 1), keep=True, deadline_s=0.01)).outcome == "refused"
    bank.nodes[1].heard.clear()
    await asyncio.sleep(0.5)
    await client.submit((1, -1, 2, 1), keep=True)
    assert [(each.settled_below, len(each.items)) for each in bank.heard(Submit)] == [(2, 1)]


@on_scripted_bank
async def test_many_transactions_are_cut_into_messages_of_limited_size(bank, client, monkeypatch):
    monkeypatch.setattr("consensus.client.delivery.cluster_channel.SUBMIT_INTS_MAX", 39)
    await asyncio.gather(*(client.submit((1, -1, 2, 1), (1, 0, 0)) for _ in range(12)))
    assert [len(each.items) for each in bank.heard(Submit)] == [5, 5, 2]


@on_scripted_bank
async def test_merged_resolves_use_the_known_payer_and_the_later_deadline(bank, client):
    bank.answers[ResolveRequest] = ignore
    calls = (
        client.resolve(FOREIGN, cluster=1, deadline_s=0.1),
        client.resolve(FOREIGN, payer=101, deadline_s=1),
    )
    _, result = await asyncio.gather(*calls)
    assert (result.outcome, result.latency_ms) == ("unknown", pytest.approx(1_025, abs=26))
    assert {each.payers for each in bank.heard(ResolveRequest, 4)} == {(101,)}
    assert bank.pauses_s(ResolveRequest, 4)[:4] == pytest.approx([0.175] * 4, abs=0.026)


@pytest.mark.parametrize(
    ("payer", "owners", "asked"),
    [(1, (), [1, 1, 0]), (201, (), [1, 0, 1]), (1, (1, 3, 1), [2, 0, 1]), (None, (), [1, 0, 0])],
)
@on_scripted_bank
async def test_only_a_resolve_with_a_payer_goes_on_to_other_clusters(bank, client, payer, owners, asked):
    bank.answers[ResolveRequest] = refuse(Refusal.WRONG_OWNER, owners=owners)
    assert (await client.resolve(FOREIGN, cluster=1, payer=payer, deadline_s=0.07)).reason == "wrong_owner"
    assert [len(bank.heard(ResolveRequest, node)) for node in (1, 4, 7)] == asked


@pytest.mark.parametrize(("answered", "deadline_s", "count"), [(8, 0.1, 8), (24, 0.0015, 16), (0, 0.1, 0)])
@on_scripted_bank
async def test_balances_say_how_far_they_got_by_the_deadline(bank, client, answered, deadline_s, count):
    client.accounts_per_read = 1
    bank.answers[Read] = lambda node, read: node.answer(read) * (read.items[0].accounts[0] <= answered)
    with pytest.raises(ReadError) as caught:
        await client.balances(range(1, 25), deadline_s=deadline_s)
    assert (f"only {count} of 24" in str(caught.value)) == bool(count)
    bank.answers.clear()
    assert await client.balances(range(1, 9), deadline_s=0) == dict.fromkeys(range(1, 9), 10)
    assert bank.heard(Read)[-1].items[0].wait_ms == 1


@on_scripted_bank
async def test_a_replaced_node_is_dialled_at_the_address_of_its_latest_life(bank, client):
    client.dispatcher.link(5)  # the scripted bank finds a node by its first port
    for life, port in [(2, 20), (3, 30), (3, 31), (2, 20)]:
        bank.connections[1].welcome(places=tuple(Place(node, life, "127.0.0.1", port) for node in (4, 5, 99)))
    assert client.dispatcher.link(4).address == client.dispatcher.link(5).address == ("127.0.0.1", 30)


@on_scripted_bank
async def test_a_bulk_that_gets_no_locks_shrinks_keeps_its_age_and_is_given_up(bank, client):
    bank.answers[SubmitPackedBulk] = lambda node, bulk: [
        node.commit(bulk, [bulk.number], Status.LOCK_CONFLICT)
    ]
    bank.answers[Submit] = lambda node, sent: [
        node.commit(sent, [sent.items[0].number], Status.LOCK_CONFLICT)
    ]
    result = await client.transfer_many([1] * 32, [2] * 32, [1] * 32)
    assert (result.counts, result.reason) == ({"not_run": 32}, "lock_conflict")
    assert result.latency_ms == pytest.approx(3_000, abs=100)
    bulks, singles = bank.heard(SubmitPackedBulk), [each.items[0] for each in bank.heard(Submit)]
    assert [len(bulk.amounts) for bulk in bulks] == [32, 32, 32, 32, 8, 2]
    assert len({each.began_us for each in bulks[2:] + singles}) == 1
    assert max(bank.pauses_s(Submit)) == pytest.approx(0.1, abs=0.002)


@on_scripted_bank
async def test_a_cluster_that_refuses_bulks_gets_single_transfers_in_their_order(bank, client):
    bank.answers = {SubmitPackedBulk: refuse(Refusal.UNSUPPORTED), SubmitBulk: ignore}
    assert (await client.transfer_many([1, 3, 4, 6, 8], [2, 4, 5, 7, 7], [1] * 5)).committed == 5
    assert [item.legs[0] for each in bank.heard(Submit) for item in each.items] == [1, 3, 4, 6, 8]
    bank.answers[Submit] = refuse(Refusal.UNSUPPORTED)
    assert (await client.transfer_many([1], [2], [1])).reason == "unsupported"
    bank.connections[1].drop()  # closing has outcomes to release, and no leader


@pytest.mark.parametrize("was_closed", [False, True])
@on_scripted_bank
async def test_requests_leave_a_silent_cluster_as_soon_as_another_claims_their_payer(
    bank, client, was_closed
):
    if was_closed:
        await client.close()
        await client.start()
        assert await client.ready()

    async def claims(informant, accounts, nodes):
        assert (sorted(accounts), nodes[0]) == ([1, 2, 3], informant.cluster.first_leader)
        await asyncio.sleep(0.01)
        found_at_s.append(bank.loop.now)
        return (1, 2, 1, 2, 2, 1, 3, 2, 1) if informant.cluster.id == 2 else ()

    found_at_s, bank.nodes[1].silent = [], True
    bank.answers[ResolveRequest] = lambda node, request: [node.commit(request, request.numbers)]
    with patch("consensus.client.informant.Informant.claims", claims):
        results = await asyncio.gather(
            client.transfer(1, 101, 1), client.resolve(FOREIGN, payer=2), client.read([3])
        )
    assert [each.outcome for each in results] == ["committed", "committed", "ok"]
    assert found_at_s == pytest.approx([bank.loop.now] * 2, abs=0.002) and results[0].latency_ms < 450
