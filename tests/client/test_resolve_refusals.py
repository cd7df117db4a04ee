"""A resolve gives up only if the cluster that it asks now cannot log an outcome."""

import asyncio

import pytest

from consensus.protocol.messages.client import Open, Opened, Refusal, Refused, ResolveRequest, Submit
from consensus.protocol.types import OPEN_NUMBERS_MAX, TxId
from tests.client.scripted_bank import ignore, in_turn, on_scripted_bank
from tests.mutations import callers

OTHERS = TxId(bytes(16), 7)


def commit(node, request):
    return [node.commit(request, request.numbers)]


def expired(_, request):
    return [Refused(request.session, request.numbers, Refusal.SESSION_EXPIRED, serial=request.serial)]


def opened(node, opener):
    return [Opened(opener.session, node.cluster, 0)]


@on_scripted_bank
async def test_a_number_that_stays_too_far_ahead_has_never_arrived(bank, client):
    bank.answers |= {ResolveRequest: expired, Open: opened}
    result = await client.resolve(TxId(bytes(16), OPEN_NUMBERS_MAX), payer=1)
    assert (result.reason, len(bank.heard(ResolveRequest))) == ("never_arrived", 2)


@pytest.mark.parametrize("is_sent_again", [False, True], ids=["before the next request", "after it"])
@on_scripted_bank
async def test_a_refusal_from_before_the_open_is_ignored(bank, client, is_sent_again):
    def copy(node, _):
        return expired(node, bank.heard(ResolveRequest)[0])

    def first(answer):
        return lambda node, message: answer(node, message) + copy(node, message)

    def last(answer):
        return lambda node, message: copy(node, message) + answer(node, message)

    bank.answers[Open] = opened if is_sent_again else first(opened)
    bank.answers[ResolveRequest] = in_turn(expired, last(commit) if is_sent_again else commit)
    assert (await client.resolve(OTHERS, payer=1)).outcome == "committed", "gave up"


@pytest.mark.parametrize("numbers", [[OTHERS.number], []], ids=["of a resolve", "of an Open"])
@on_scripted_bank
async def test_the_refusal_of_another_cluster_is_ignored(bank, client, numbers):
    def after_a_stray(answer):
        def answer_late(node, message):
            stray = Refused(OTHERS.session, numbers, Refusal.SESSION_EXPIRED)
            bank.loop.call_soon(bank.connections[4].say, stray)
            return answer(node, message)

        return answer_late

    bank.answers[Open] = after_a_stray(opened)
    bank.answers[ResolveRequest] = in_turn(expired, after_a_stray(commit))
    assert (await client.resolve(OTHERS, payer=1)).outcome == "committed", "gave up"


@on_scripted_bank
async def test_the_sender_of_a_high_number_waits_for_a_link_to_the_leader(bank, client):
    def name_the_next_node_and_open(node, opener):
        redirect = Refused(opener.session, [], Refusal.NOT_LEADER, leader=node.id + 1)
        return [redirect] * (node.id < 3) + opened(node, opener)

    for _ in range(OPEN_NUMBERS_MAX):
        client.drop_tx_id(client.new_tx_id())
    bank.answers[Submit] = ignore
    lost = await client.transfer(1, 2, 1, deadline_s=0.01)
    assert bank.connections.keys().isdisjoint((2, 3))
    bank.answers[Open] = name_the_next_node_and_open
    bank.answers[ResolveRequest] = lambda node, request: (commit if node.id == 3 else expired)(node, request)
    for node in (2, 3):
        bank.nodes[node].leader = node
    assert (await client.resolve(lost.id)).outcome == "committed", "gave up"


@on_scripted_bank
async def test_the_answer_to_a_cancelled_resolve_is_kept_for_the_next(bank, client):
    def cancel_and_commit(node, request):
        asking.cancel()
        return commit(node, request)

    bank.answers |= {Submit: ignore, ResolveRequest: in_turn(cancel_and_commit, expired)}
    lost = await client.transfer(1, 2, 1, deadline_s=0.01)
    asking = asyncio.create_task(client.resolve(lost.id))
    await asyncio.sleep(0.1)
    assert asking.cancelled()
    assert (await client.resolve(lost.id, payer=1)).outcome == "committed", "gave up"
    assert client.dispatcher.session(lost.id.session).idle


@pytest.mark.parametrize(
    ("mutation", "test", "arguments"),
    [
        (
            callers.an_answer_settles_although_nobody_waits,
            test_the_answer_to_a_cancelled_resolve_is_kept_for_the_next,
            {},
        ),
        (
            callers.a_late_refusal_ends_a_resolve,
            test_a_refusal_from_before_the_open_is_ignored,
            {"is_sent_again": True},
        ),
        (
            callers.a_late_refusal_ends_a_resolve,
            test_the_refusal_of_another_cluster_is_ignored,
            {"numbers": []},
        ),
        (
            callers.a_missing_link_ends_the_resolve_of_a_high_number,
            test_the_sender_of_a_high_number_waits_for_a_link_to_the_leader,
            {},
        ),
    ],
)
def test_giving_up_too_early_is_detected(mutation, test, arguments, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match="gave up"):
        test(**arguments)
