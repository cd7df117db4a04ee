"""The bank holds the outcomes of all reserved ids until the site has stored them."""

import asyncio
from functools import partial

import pytest

from bankweb.ledger import gateway
from consensus.client import BankClient
from consensus.protocol.topology_file import generate
from consensus.protocol.types import parse_tx_id
from tests.virtual.bank import Setup, on_virtual_bank
from tests.virtual.test_settling import held, held_later

URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
KEY = {"Idempotency-Key": "k"}


async def test_ids_that_do_not_fit_their_session_are_held_in_the_next(monkeypatch):
    client = BankClient(generate(1, 3, 10, 10), "")
    monkeypatch.setattr(client, "start", partial(client.start, clusters=[]))  # it connects to no node
    monkeypatch.setattr(gateway, "client_factory", lambda: client)
    monkeypatch.setattr("consensus.client.delivery.session.SPAN_MAX", 8)
    site = gateway.Gateway()
    await site.reserve(4)
    second = await site.reserve(6)
    for tx_id in second.tx_ids:
        client.drop_tx_id(tx_id)  # as its answer does
    assert all(client.dispatcher.session(tx.session).settled_below < tx.number for tx in second.tx_ids)
    await site.close()


@pytest.mark.parametrize("is_keyed", [False, True])
@pytest.mark.parametrize("path", ["", "batch/"])
async def test_a_resolved_outcome_stays_in_the_bank_until_the_database_has_it(
    site, bank, monkeypatch, path, is_keyed
):
    from bankweb.ledger.paying import outcomes
    from bankweb.ledger.storage import stored
    from bankweb.ledger.storage.unstored import unstored

    monkeypatch.setattr("bankweb.ledger.paying.resolver.FIRST_WAIT_S", 60)
    bank.verdicts, send = ["unknown"], partial(site.post, URL + path, headers=KEY if is_keyed else {})
    answer = (await send([TRANSFER] if path else TRANSFER)).json
    tx_id = parse_tx_id((answer["results"][0] if path else answer)["id"])
    writes, store = [], unstored().store

    async def store_later(*write):
        writes.append(write)
        return True

    monkeypatch.setattr(unstored(), "store", store_later)
    if is_keyed:
        await send([TRANSFER] if path else TRANSFER)
    else:
        await outcomes.resolve([(await stored.find(str(tx_id)))[0]])
    assert not bank.has_forgotten(tx_id)
    [write] = writes
    await store(*write)
    assert bank.has_forgotten(tx_id)


async def test_a_key_answers_with_a_resolved_item_after_the_bank_and_the_list_have_dropped_it(site, bank):
    from bankweb.ledger.models import Kept

    bank.verdicts, send = (
        ["commit", "unknown"],
        partial(site.post, f"{URL}batch/", [TRANSFER] * 2, headers=KEY),
    )
    tx = (await send()).json["results"][1]["id"]
    assert (await site.get(f"{URL}{tx}/")).json["outcome"] == "committed"
    assert bank.has_forgotten(parse_tx_id(tx))
    await Kept.objects.all().adelete()
    assert [each["outcome"] for each in (await send()).json["results"]] == ["committed"] * 2


@on_virtual_bank(Setup(clusters=1, nodes=1, constants={"consensus.client.delivery.session:SPAN_MAX": 8}))
async def test_twenty_batches_at_once_run_and_their_outcomes_go_once_they_are_stored(bank, monkeypatch):
    monkeypatch.setattr(gateway, "client_factory", bank.client)
    site, batch = gateway.Gateway(), [((1, -1, 2, 1), ())] * 4
    await (await site.client()).ready()
    reservations = [await site.reserve(len(batch)) for _ in range(20)]
    answers = await asyncio.gather(*(site.submit_all(batch, each.tx_ids) for each in reservations))
    assert {result.outcome for answer in answers for result in answer} == {"committed"}
    assert await held_later(bank) == 80
    for each in reservations:
        each.release()
    assert await held_later(bank) == len(batch)  # of the session in use, whose next request deletes them
    await site.close()


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, nodes=1, constants={"consensus.client.delivery.session:SPAN_MAX": 32}))
async def test_the_bank_holds_the_outcomes_of_only_a_few_large_batches_at_a_time(bank, monkeypatch):
    monkeypatch.setattr(gateway, "client_factory", bank.client)
    monkeypatch.setattr(gateway, "BATCH_OUTSTANDING_MAX", 1)
    monkeypatch.setattr(gateway, "SMALL_BATCH", 1)
    site, large, counts = gateway.Gateway(), [((1, -1, 2, 1), ())] * 30, []

    async def run(batch):
        reservation = await site.reserve(len(batch))
        await site.submit_all(batch, reservation.tx_ids)
        counts.append(held(bank))
        reservation.release()

    all_large = asyncio.gather(*(run(large) for _ in range(30)))
    await run(large[:1])
    assert len(counts) == 1  # a small batch does not wait behind them
    await all_large
    assert max(counts) < 15 * len(large)
    await site.close()


async def test_an_item_that_is_resolved_before_its_batch_is_stored_is_put_into_the_batch(
    site, bank, monkeypatch
):
    from bankweb.ledger.models import Kept
    from bankweb.ledger.paying import outcomes
    from bankweb.ledger.storage.unstored import unstored

    monkeypatch.setattr("bankweb.ledger.paying.resolver.FIRST_WAIT_S", 60)
    bank.verdicts, writes = ["commit", "unknown"], []
    send = partial(site.post, f"{URL}batch/", [TRANSFER] * 2, headers=KEY)

    async def store_later(*write):
        writes.append(write)
        return True

    with monkeypatch.context() as patch:
        patch.setattr(unstored(), "store", store_later)
        await send()
    [(batch, on_stored)] = writes
    [item] = await outcomes.resolve(batch.singles)
    await unstored().store(batch, on_stored)
    assert bank.has_forgotten(parse_tx_id(item.tx))
    await Kept.objects.all().adelete()
    assert [each["outcome"] for each in (await send()).json["results"]] == ["committed"] * 2
