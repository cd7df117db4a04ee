"""``refused`` means that nothing has run, and an error must not hide what has."""

import asyncio

import pytest

from consensus.client import dispatcher
from consensus.client.errors import ClientSaturatedError
from consensus.protocol.messages.bulk import SubmitPackedBulk
from consensus.protocol.messages.client import Outcome, Refusal, Refused, Replies, ResolveRequest, Submit
from consensus.protocol.types import BALLOT_NONE
from tests.client.scripted_bank import ignore, in_turn, on_scripted_bank
from tests.mutations import callers


def refusal_of(request):
    number = request.items[0].number if isinstance(request, Submit) else request.number
    return Refused(request.session, [number], Refusal.MIGRATING, serial=request.serial)


@on_scripted_bank
async def test_a_transfer_is_refused_if_each_try_is(bank, client):
    bank.answers[Submit] = lambda node, request: [refusal_of(request)]
    assert (await client.transfer(1, 2, 5, deadline_s=0.32)).outcome == "refused"
    assert len(bank.heard(Submit)) > 2


@on_scripted_bank
async def test_the_copy_of_a_refusal_does_not_answer_another_try(bank, client):
    bank.answers[Submit] = in_turn(ignore, lambda node, request: [refusal_of(request)] * 2)
    assert (await client.transfer(1, 2, 5, deadline_s=1.02)).outcome == "unknown"
    assert len(bank.heard(Submit)) > 2


@on_scripted_bank
async def test_a_node_cannot_refuse_the_try_that_another_node_got(bank, client):
    def refuse_elsewhere(node, request):
        bank.loop.call_later(0.001, bank.connections[4].say, refusal_of(request))
        return []

    bank.answers[Submit] = refuse_elsewhere
    assert (await client.transfer(1, 2, 5, deadline_s=0.1)).outcome == "unknown"


@pytest.mark.parametrize(
    "test",
    [
        test_the_copy_of_a_refusal_does_not_answer_another_try,
        test_a_node_cannot_refuse_the_try_that_another_node_got,
    ],
)
def test_counting_refusals_is_detected(test, monkeypatch):
    callers.refusals_are_counted(monkeypatch)
    with pytest.raises(AssertionError, match="'refused' == 'unknown'"):
        test()


@on_scripted_bank
async def test_a_client_vouches_only_for_what_it_has_given_up_and_sent_nowhere_else(bank, client):
    bank.answers |= {Submit: ignore, ResolveRequest: ignore}
    tx = client.new_tx_id()
    paying = asyncio.create_task(client.transfer(1, 2, 5, tx_id=tx, deadline_s=0.2))
    await asyncio.sleep(0.01)
    assert client.dispatcher.session(tx.session).pending[tx.number].unanswered == 1

    async def is_vouched_for(node=1):
        await client.resolve(tx, deadline_s=0.01)
        return bank.heard(ResolveRequest, node)[-1].only_here == (tx.number,)

    assert not await is_vouched_for(), "vouched"
    await paying
    assert await is_vouched_for()
    client.directory.update_all((1, 2, 1))
    assert not await is_vouched_for(node=4), "vouched"


@pytest.mark.parametrize(
    "mutation",
    [
        callers.a_client_vouches_for_every_transaction,
        callers.a_client_vouches_for_a_transaction_that_it_still_tries,
    ],
)
def test_vouching_too_much_is_detected(mutation, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match="vouched"):
        test_a_client_vouches_only_for_what_it_has_given_up_and_sent_nowhere_else()


@on_scripted_bank
async def test_a_saturated_client_returns_the_progress_of_a_call(bank, client, monkeypatch):
    def commit(node, bulk):
        outcome = Outcome(0, 1, 0, BALLOT_NONE, (1, 9, 1, 11), statuses=bytes(1))
        return [Replies(bulk.session, [bulk.number], [outcome])]

    bank.answers |= {SubmitPackedBulk: commit, Submit: ignore}
    await client.transfer_many([1], [2], [1])  # so only cluster 2 needs a further session
    monkeypatch.setattr(dispatcher, "OUTSTANDING_MAX", 1)
    client.submit_nowait((201, -1, 202, 1), ignore)
    result = await client.transfer_many([1, 101], [2, 102], [1, 1])
    assert (result.statuses, result.reason) == (["committed", "not_run"], "overloaded")
    assert (await client.resolve_many(result.progress)).statuses == result.statuses


def test_a_call_that_raises_when_it_is_saturated_is_detected(monkeypatch):
    callers.saturation_ends_a_call_without_a_progress(monkeypatch)
    with pytest.raises(ClientSaturatedError):
        test_a_saturated_client_returns_the_progress_of_a_call(monkeypatch=monkeypatch)
