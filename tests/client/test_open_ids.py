"""An id is used once, and can be resolved for as long as its outcome is open."""

import asyncio

import pytest

from consensus.client.bank import BankClient
from consensus.client.delivery.session import Sessions, Unsettled
from consensus.client.errors import ClientError, ClientSaturatedError
from consensus.protocol.messages.client import Open, Opened, Refusal, ResolveRequest, Submit
from consensus.protocol.types import AMBIENT_PREFIX, OPEN_NUMBERS_MAX, TxId
from tests.client.fake_node import SECRET
from tests.client.scripted_bank import ignore, in_turn, on_scripted_bank, refuse


def commit(node, request):
    return [node.commit(request, request.numbers)]


@on_scripted_bank
async def test_an_id_that_may_have_run_is_not_used_again_and_puts_its_session_in_doubt(bank, client):
    bank.answers = {Submit: ignore, Open: lambda node, opener: node.answer(opener) * (node.id == 1)}
    tx = client.new_tx_id(keep=True)
    assert not bank.heard(Open, 4)[-1].in_doubt
    client.submit_nowait((1, -1, 2, 1), ignore, deadline_s=0.5, tx_id=tx)
    for _ in ("pending", "unknown"):
        await asyncio.sleep(0.45)
        assert bank.heard(Open, 4)[-1].in_doubt
        with pytest.raises(ClientError):
            await client.transfer(1, 2, 1, tx_id=tx)
    assert min(bank.pauses_s(Open, 4)[1:]) > 0.1


@on_scripted_bank
async def test_resolve_retries_while_the_transaction_is_in_doubt(bank, client):
    bank.answers = {Submit: ignore, ResolveRequest: in_turn(*[refuse(Refusal.IN_DOUBT)] * 2, commit)}
    lost = await client.transfer(1, 2, 1, deadline_s=0.1)
    assert (lost.outcome, (await client.resolve(lost.id)).outcome) == ("unknown", "committed")
    await asyncio.sleep(1)
    assert len(bank.heard(ResolveRequest)) == 3


@pytest.mark.parametrize("answer", [None, "just before", "just after"])
@on_scripted_bank
async def test_a_cancelled_transfer_is_not_sent_again_and_can_be_resolved(bank, other_client, answer):
    bank.answers = {Submit: refuse(Refusal.MIGRATING), ResolveRequest: ignore if answer else commit}
    async with BankClient(bank.topology, SECRET, raises=True) as client:
        tx = client.new_tx_id()
        paying = asyncio.create_task(client.transfer(1, 2, 1, tx_id=tx))
        await asyncio.sleep(0.01)
        if answer == "just after":
            paying.cancel()
        if answer:
            bank.connections[1].say(bank.nodes[1].commit(tx, [tx.number]))
        paying.cancel()
        await asyncio.sleep(0.5)
        assert (await client.resolve(tx)).outcome == "committed"
        assert len(bank.heard(Submit)) == 1 and client.dispatcher.session(tx.session).idle


@pytest.mark.parametrize(
    ("number", "reason"),
    [
        (4, "session_expired"),
        (5, None),
        (4 + OPEN_NUMBERS_MAX, None),
    ],
)
@on_scripted_bank
async def test_a_resolve_that_opens_a_session_asks_only_about_its_open_numbers(bank, client, number, reason):
    bank.answers[ResolveRequest] = in_turn(refuse(Refusal.SESSION_EXPIRED), commit)
    strays = Opened(bytes(16), 2, 99), Opened(b"x" * 16, 1, 99)
    bank.answers[Open] = lambda _, opener: [
        *strays,
        Opened(opener.session, 1, 5),
        Opened(opener.session, 1, 99),
    ]
    result = await client.resolve(TxId(bytes(16), number), payer=1)
    assert (result.reason, round(result.latency_ms)) == (reason, 2 if reason else 3)


@on_scripted_bank
async def test_a_full_or_lost_session_is_replaced_unless_too_much_is_pending(bank, client, monkeypatch):
    monkeypatch.setattr("consensus.client.delivery.session.SPAN_MAX", 2)
    monkeypatch.setattr("consensus.client.dispatcher.OUTSTANDING_MAX", 4)
    ids = [
        client.submit_nowait((1, -1, 2, 1), ignore, tx_id=client.new_tx_id(ambient=True)) for _ in range(4)
    ]
    assert [tx.number for tx in ids if tx.session.startswith(AMBIENT_PREFIX)] == [1, 2, 1, 2]
    with pytest.raises(ClientSaturatedError):
        client.new_tx_id(ambient=True)
    await asyncio.sleep(0.01)
    bank.answers[Submit] = refuse(Refusal.SESSION_EXPIRED)
    assert (await client.transfer(1, 2, 1, tx_id=client.new_tx_id(ambient=True))).id.number == 3
    assert client.new_tx_id(ambient=True).number == 1
    bank.nodes[1].incarnation += 1
    bank.connections[1].welcome()
    assert client.new_tx_id(ambient=True).number == 1


@pytest.mark.parametrize(("limit", "kept"), [(2, [1, 2, 3, 4]), (1, [1, 3, 4]), (0, [1, 4])])
def test_the_oldest_sessions_are_dropped_unless_they_wait_or_are_in_use_or_have_reserved_ids(limit, kept):
    sessions = Sessions()
    marked, earlier = sessions.begin(b"mark", 9), [sessions.current]
    for _ in range(4):
        earlier.append(sessions.begin(b"", 9))
        earlier[-1].hold_unknown(earlier[-1].take_number(), Unsettled((), ()))
    earlier[1].pending[2] = object()
    earlier[2].abandoned.add(earlier[2].reserve())
    earlier[4].reserve()
    newest = sessions.begin(b"", limit)
    assert set(sessions.all()) == {marked, newest, *(earlier[index] for index in kept)}
