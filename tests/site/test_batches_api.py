"""The REST endpoint for batches of transactions.

``FakeBank.verdicts`` scripts what happens to the next submissions. With ``unknown``, the transaction commits
but its reply is lost. With ``lost``, it never reaches the bank.
"""

import asyncio
from typing import Any

import msgspec
import pytest

from bankweb.ledger.gateway import BATCH_OUTSTANDING_MAX
from tests.mutations import callers
from tests.site.fakes import FakeBank, Site, until
from tests.site.restart import kill_site

TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
URL = "/api/transactions/"


async def test_batch_results_come_in_order(site: Site, bank: FakeBank) -> None:
    items = [{"sender": n, "receiver": n + 1, "amount": 12 if n == 3 else 1} for n in range(1, 25)]
    response = await site.post("/api/transactions/batch/", items)
    assert response.status == 200
    results = response.json["results"]
    assert [str(n) in result["accounts"] for n, result in enumerate(results, 1)] == [True] * 24
    assert results[2]["reason"] == "insufficient_funds"
    lookup = await site.get(f"{URL}{results[7]['id']}/")
    assert (lookup.json["outcome"], lookup.json["source"], lookup.json["id"]) == (
        "committed",
        "batch",
        results[7]["id"],
    )


async def test_long_batch_limits_its_outstanding_transactions(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_answer = asyncio.Event()
    original_answer = bank._answer

    async def delayed_answer(*args: Any) -> None:
        await may_answer.wait()
        await original_answer(*args)

    monkeypatch.setattr(bank, "_answer", delayed_answer)
    count = BATCH_OUTSTANDING_MAX + 300
    request_task = asyncio.create_task(site.post("/api/transactions/batch/", [TRANSFER] * count))
    await until(lambda: len(bank.submitted) >= BATCH_OUTSTANDING_MAX)
    for _ in range(20):
        await asyncio.sleep(0)
    assert len(bank.submitted) == BATCH_OUTSTANDING_MAX
    may_answer.set()
    assert len((await request_task).json["results"]) == count


async def test_batch_may_be_an_object_with_an_items_key(site: Site) -> None:
    response = await site.post("/api/transactions/batch/", {"items": [TRANSFER]})
    assert response.json["results"][0]["outcome"] == "committed"


async def test_batch_may_mix_intra_shard_and_cross_shard_items(site: Site) -> None:
    items = [TRANSFER, {**TRANSFER, "receiver": 60}, TRANSFER]
    results = (await site.post("/api/transactions/batch/", items)).json["results"]
    assert [result["outcome"] for result in results] == ["committed"] * 3
    assert [result["kind"] for result in results] == ["intra", "cross", "intra"]
    assert [position["cluster"] for position in results[1]["positions"]] == [1, 2]
    assert (await site.get(f"{URL}{results[1]['id']}/")).json["kind"] == "cross"


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ([], "items"),
        ({}, "items"),
        ({"items": 5}, "items"),
        ({"items": [TRANSFER], "x": 1}, "x"),
        ([TRANSFER] * 10_001, "items"),
        ([TRANSFER, {**TRANSFER, "amount": 0}], "items[1].amount"),
        ([TRANSFER, 5], "items[1]"),
        ([TRANSFER, {**TRANSFER, "x": 0}], "items[1].x"),
        ([{"legs": [[1, 1], [2, 1]]}], "items[0].legs"),
    ],
    ids=range(9),
)
async def test_invalid_batch_is_rejected_entirely(site: Site, bank: FakeBank, body: Any, field: str) -> None:
    response = await site.post("/api/transactions/batch/", body)
    assert (response.status, response.json["field"]) == (400, field)
    assert not bank.submitted


async def test_batch_with_an_idempotency_key_runs_once(site: Site, bank: FakeBank) -> None:
    items = [{"sender": n, "receiver": n + 1, "amount": 1} for n in range(1, 10)]
    first_response = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    retry = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    assert first_response.status == 200
    assert first_response.body == retry.body
    assert len(bank.submitted) == 9
    assert not bank.reserved
    different_batch = await site.post("/api/transactions/batch/", items[1:], headers={"Idempotency-Key": "b"})
    assert different_batch.status == 422
    single_transfer = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "b"})
    assert single_transfer.status == 422


async def test_retried_batch_resolves_unknown_outcomes(site: Site, bank: FakeBank) -> None:
    bank.verdicts = ["commit", "unknown", "lost"]
    items = [TRANSFER] * 3
    first_response = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    assert [r["outcome"] for r in first_response.json["results"]] == ["committed", "unknown", "unknown"]
    retry = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    results = retry.json["results"]
    assert [r["outcome"] for r in results] == ["committed", "committed", "aborted"]
    assert [r["id"] for r in results] == [r["id"] for r in first_response.json["results"]]
    assert results[0] == first_response.json["results"][0]
    second_retry = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    assert second_retry.body == retry.body
    assert len(bank.submitted) == 3


@pytest.mark.parametrize("outcomes", [("committed", "unknown"), ("unknown", "committed")], ids="-".join)
async def test_of_two_sites_the_one_that_knows_an_outcome_prevails(site: Site, monkeypatch, outcomes) -> None:
    from msgspec.structs import replace

    from bankweb.ledger.paying import sending

    conclude = sending._conclude

    async def conclude_at_two_sites(items, results, claim, on_stored):
        for outcome in outcomes:
            told = results if outcome == "committed" else [replace(results[0], outcome=outcome, stored=None)]
            body = await conclude(items, told, claim, on_stored)
        return body

    async def post() -> Any:
        answer = await site.post("/api/transactions/batch/", [TRANSFER], headers={"Idempotency-Key": "b"})
        return answer.json["results"][0]

    monkeypatch.setattr(sending, "_conclude", conclude_at_two_sites)
    first = await post()
    assert (await site.get(f"{URL}{first['id']}/")).json["outcome"] == "committed"
    assert (await post())["outcome"] == "committed"


async def test_batch_interrupted_by_a_crash_gets_its_outcomes_from_the_bank(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.paying import keys, sending
    from bankweb.store import StoreError

    async def crash(*args: Any) -> None:
        raise StoreError("the process was killed here")

    items = [TRANSFER] * 3
    with monkeypatch.context() as patch:
        patch.setattr(sending, "_conclude", crash)
        assert (
            await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
        ).status == 503
    # A negative margin makes the site treat the first request as dead, rather than as still running.
    monkeypatch.setattr(keys, "STILL_RUNNING_S", -60.0)
    retry = await site.post("/api/transactions/batch/", items, headers={"Idempotency-Key": "b"})
    assert [r["outcome"] for r in retry.json["results"]] == ["committed"] * 3
    assert (len(bank.submitted), bank.balances[1]) == (3, 1)


async def test_retry_resolves_many_unknown_items_without_a_lookup_per_item(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There are more unknown items than the site resolves concurrently.

    The stored response of a batch can be megabytes long, so it must be read once, and not once per item.
    """
    from bankweb.ledger.models import Kept
    from bankweb.ledger.paying import resolver
    from bankweb.ledger.storage import batch_rows

    monkeypatch.setattr(resolver, "RESOLVING_MAX", 100)
    count = 1_050
    bank.verdicts = ["lost", "unknown"] * count
    # Accounts 1 and 2 pay each other. The direction changes after every two items.
    items = [{"sender": 1 + n // 2 % 2, "receiver": 2 - n // 2 % 2, "amount": 1} for n in range(count)]
    headers = {"Idempotency-Key": "b"}
    first_results = (await site.post("/api/transactions/batch/", items, headers=headers)).json["results"]
    assert {result["outcome"] for result in first_results} == {"unknown"}
    item_lookups: list[Any] = []
    monkeypatch.setattr(batch_rows, "find_batch", item_lookups.append)
    retry_results = (await site.post("/api/transactions/batch/", items, headers=headers)).json["results"]
    assert [result["outcome"] for result in retry_results] == ["aborted", "committed"] * (count // 2)
    assert [result["id"] for result in retry_results] == [result["id"] for result in first_results]
    assert item_lookups == []
    await until(lambda: not resolver.outcome_resolver(), "all outcomes are resolved")
    # ``Kept`` is the model of the transactions in the site's history.
    assert await Kept.objects.exclude(outcome="unknown").acount() == count


@pytest.mark.parametrize(("moved", "outcome"), [({}, "committed"), ({1: 2}, "unknown")])
async def test_item_without_a_stored_payer_is_never_called_aborted(site, bank, moved, outcome) -> None:
    """Earlier releases did not store the legs of batch items, so only its first cluster can be asked."""
    from bankweb.ledger.models import Batch, Kept

    bank.verdicts = ["unknown"]
    [result] = (await site.post("/api/transactions/batch/", [TRANSFER])).json["results"]
    await kill_site()
    await Kept.objects.all().adelete()
    await Batch.objects.aupdate(payers=None, legs=None)
    bank.moved = moved
    assert (await site.get(f"{URL}{result['id']}/")).json["outcome"] == outcome


@pytest.mark.parametrize("is_of_release_0_9", [False, True])
async def test_item_is_resolved_at_its_payer_before_any_node_has_reported(
    site: Site, bank: FakeBank, is_of_release_0_9: bool
) -> None:
    from bankweb.ledger.models import Batch, Kept

    bank.verdicts = ["unknown"]
    [result] = (await site.post("/api/transactions/batch/", [TRANSFER])).json["results"]
    await kill_site()
    await Kept.objects.all().adelete()
    if is_of_release_0_9:
        await Batch.objects.aupdate(legs=None, payers=msgspec.msgpack.encode([1]))
    bank.moved[1] = 2
    assert (await site.get(f"{URL}{result['id']}/")).json["outcome"] == "committed"


@pytest.mark.long
async def test_ten_thousand_transfers_in_one_batch(site: Site, bank: FakeBank) -> None:
    items = [{"sender": 1 + n % 29, "receiver": 30, "amount": 1} for n in range(10_000)]
    response = await site.post("/api/transactions/batch/", items)
    results = response.json["results"]
    assert len(results) == 10_000
    # Each of the 29 senders starts with a balance of 10.
    assert sum(result["outcome"] == "committed" for result in results) == 29 * 10
    assert bank.balances[30] == 300
    assert (await site.get(f"{URL}{results[9_999]['id']}/")).json["id"] == results[9_999]["id"]


async def test_overwriting_a_known_outcome_is_detected(site: Site, monkeypatch) -> None:
    callers.the_last_site_decides_the_answer_of_a_batch(monkeypatch)
    with pytest.raises(AssertionError, match="'unknown' == 'committed'"):
        await test_of_two_sites_the_one_that_knows_an_outcome_prevails(
            site, monkeypatch, ("committed", "unknown")
        )


async def test_a_resolve_without_the_payer_is_detected(site: Site, bank: FakeBank, monkeypatch) -> None:
    callers.an_item_of_a_batch_is_resolved_without_its_payer(monkeypatch)
    with pytest.raises(AssertionError, match="'unknown' == 'committed'"):
        await test_item_is_resolved_at_its_payer_before_any_node_has_reported(site, bank, True)


async def test_lookups_of_a_batchs_items_unpack_it_once(site, bank) -> None:
    from bankweb.ledger.storage.batch_rows import _unpacked

    results = (await site.post("/api/transactions/batch/", [TRANSFER] * 20)).json["results"]
    _unpacked.cache_clear()
    for result in results:
        assert (await site.get(f"{URL}{result['id']}/")).json["id"] == result["id"]
    assert _unpacked.cache_info().misses == 1
