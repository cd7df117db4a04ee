"""Transactions over REST: idempotency keys, refusals, and outcomes that are unknown at first.

``bank.verdicts`` sets what the fake bank does with the next submissions. With "unknown", the transaction
commits but the reply is lost. With "lost", the request never arrives. If ``bank.gate`` holds an event,
submissions wait for that event. ``bank.reserved`` holds the transaction ids that are reserved but unused.
"""

import asyncio
from typing import Any

import pytest

from consensus.client.errors import ClientSaturatedError
from tests.site.fakes import FakeBank, Site, until
from tests.site.restart import kill_site

TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
URL = "/api/transactions/"


async def test_repeated_key_gives_the_same_answer_and_moves_money_once(site: Site, bank: FakeBank) -> None:
    first = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert first.status == retry.status == 200
    assert first.body == retry.body
    assert first.headers["session-position"] == retry.headers["session-position"]
    assert bank.balances[1] == 7
    assert not bank.reserved


async def test_transfer_and_its_equivalent_legs_count_as_the_same_request(site: Site, bank: FakeBank) -> None:
    first = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    retry = await site.post(URL, {"legs": [[1, -3], [2, 3]]}, headers={"Idempotency-Key": "k1"})
    assert first.body == retry.body
    assert len(bank.submitted) == 1


async def test_repeated_key_with_another_body_is_refused(site: Site, bank: FakeBank) -> None:
    await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    answer = await site.post(URL, {**TRANSFER, "amount": 4}, headers={"Idempotency-Key": "k1"})
    assert (answer.status, answer.json["field"]) == (422, "Idempotency-Key")
    assert len(bank.submitted) == 1


async def test_concurrent_requests_with_the_same_key_run_once(site: Site, bank: FakeBank) -> None:
    bank.gate = asyncio.Event()
    requests = [
        asyncio.create_task(site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})) for _ in range(5)
    ]
    await until(lambda: bank.submitted)
    other_body_answer = await site.post(URL, {**TRANSFER, "amount": 4}, headers={"Idempotency-Key": "k1"})
    assert other_body_answer.status == 422
    bank.gate.set()
    answers = await asyncio.gather(*requests)
    assert {answer.body for answer in answers} == {answers[0].body}
    assert len(bank.submitted) == 1


@pytest.mark.parametrize("is_batch", [False, True])
async def test_new_key_is_refused_while_no_session_can_be_opened(
    site: Site, bank: FakeBank, is_batch: bool
) -> None:
    """A key may be stored only with transaction ids that the site could resolve after a restart."""
    url, body = (f"{URL}batch/", [TRANSFER]) if is_batch else (URL, TRANSFER)
    await site.post(url, body, headers={"Idempotency-Key": "before"})
    bank.closed = {1}  # the site cannot open its session in cluster 1
    refusal = await site.post(url, body, headers={"Idempotency-Key": "k1"})
    assert refusal.status == 503 and "nothing was sent" in refusal.json["detail"]
    assert refusal.json["reason"] == "unavailable", "without a reason, a client cannot report a refusal"
    assert (await site.post(url, body, headers={"Idempotency-Key": "before"})).status == 200
    assert len(bank.submitted) == 1 and not bank.reserved
    bank.closed = set()
    assert (await site.post(url, body, headers={"Idempotency-Key": "k1"})).status == 200
    assert bank.balances[1] == 4


@pytest.mark.parametrize("key", ["", "x" * 201, "ä"])
async def test_malformed_key_is_refused(site: Site, bank: FakeBank, key: str) -> None:
    answer = await site.post(URL, TRANSFER, headers={"Idempotency-Key": key})
    assert (answer.status, answer.json["field"]) == (400, "Idempotency-Key")
    assert not bank.submitted


async def test_a_refused_request_may_run_again_under_its_key(site: Site, bank: FakeBank) -> None:
    bank.verdicts = ["refused:unavailable"]
    refusal = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (refusal.status, refusal.json["reason"]) == (503, "unavailable")
    assert refusal.headers["retry-after"] == "1"
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (retry.status, retry.json["outcome"]) == (200, "committed")
    assert retry.json["id"] != refusal.json["id"]


async def test_a_saturated_site_gives_a_reason(site: Site, bank: FakeBank, monkeypatch) -> None:
    def saturated(**options):
        raise ClientSaturatedError("too many are pending")

    monkeypatch.setattr(bank, "new_tx_id", saturated)
    answer = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (answer.status, answer.json["reason"], bank.submitted) == (503, "overloaded", [])


async def test_overload_refusal_has_a_retry_after_header(site: Site, bank: FakeBank) -> None:
    bank.verdicts = ["refused:overloaded"]
    answer = await site.post(URL, TRANSFER)
    assert (answer.status, answer.json["code"]) == (503, "overloaded")
    assert answer.headers["retry-after"] == "1"


@pytest.mark.parametrize(
    ("verdict", "outcome", "reason"),
    [("unknown", "committed", None), ("lost", "aborted", "coordinator_timeout")],
)
async def test_unknown_outcome_is_resolved_when_its_location_is_fetched(
    site: Site, bank: FakeBank, verdict: str, outcome: str, reason: str | None
) -> None:
    bank.verdicts = [verdict]
    answer = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (answer.status, answer.json["outcome"]) == (202, "unknown")
    lookup = await site.get(answer.headers["location"])
    assert (lookup.json["outcome"], lookup.json["reason"]) == (outcome, reason)
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (retry.status, retry.json["outcome"], retry.json["id"]) == (200, outcome, answer.json["id"])
    assert len(bank.submitted) == 1


async def test_repeated_key_resolves_an_unknown_outcome(site: Site, bank: FakeBank) -> None:
    bank.verdicts = ["unknown"]
    await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert retry.json["outcome"] == "committed"
    assert retry.json["accounts"]["1"] == {"version": 1, "balance": 7}
    second_retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert second_retry.body == retry.body
    assert bank.balances[1] == 7


async def test_bank_must_not_forget_an_outcome_before_the_site_has_stored_it(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The bank may forget an outcome once all lower transaction numbers of the session are settled.

    So the site keeps a lower number reserved until the answer is on disk.
    """
    from bankweb.ledger.storage import outcome_rows

    reserved_numbers_at_store: list[set[int]] = []
    original_store = outcome_rows.store_transactions

    def spy_on_store(transactions: list[Any]) -> list[None]:
        reserved_numbers_at_store.append({tx_id.number for tx_id in bank.reserved})
        return original_store(transactions)

    monkeypatch.setattr(outcome_rows, "store_transactions", spy_on_store)
    await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    submitted_tx_id = bank.submitted[0][0]
    assert min(reserved_numbers_at_store[0]) < submitted_tx_id.number
    assert not bank.reserved


async def test_unknown_outcomes_are_resolved_in_the_background(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.models import Kept
    from bankweb.ledger.paying import resolver

    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    bank.verdicts = ["unknown", "lost"]
    single = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    batch = await site.post("/api/transactions/batch/", [TRANSFER])
    assert single.json["outcome"] == batch.json["results"][0]["outcome"] == "unknown"
    await asyncio.wait_for(resolver._jobs.join(), 10)
    outcome_by_tx = {row.tx: row.outcome async for row in Kept.objects.all()}
    assert outcome_by_tx == {single.json["id"]: "committed", batch.json["results"][0]["id"]: "aborted"}
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (retry.status, retry.json["outcome"]) == (200, "committed")


async def test_key_left_without_an_answer_by_a_crash_is_resolved_by_the_bank(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The site dies after the transfer has committed, but before it has stored the answer."""
    from bankweb.ledger.paying import keys, sending
    from bankweb.store import StoreError

    async def crash(*args: Any) -> None:
        raise StoreError("the process was killed here")

    with monkeypatch.context() as patch:
        patch.setattr(sending, "_conclude", crash)
        assert (await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})).status == 503
    early_retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (early_retry.status, early_retry.headers["retry-after"]) == (409, "1")
    monkeypatch.setattr(keys, "STILL_RUNNING_S", -60.0)  # the first request now counts as abandoned
    late_retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (late_retry.status, late_retry.json["outcome"]) == (200, "committed")
    assert bank.balances[1] == 7
    assert len(bank.submitted) == 1


async def test_client_disconnect_does_not_stop_the_transfer(site: Site, bank: FakeBank) -> None:
    from channels.testing import HttpCommunicator

    bank.gate = asyncio.Event()
    headers = [
        (b"host", b"localhost"),
        (b"authorization", b"Token the-token"),
        (b"content-type", b"application/json"),
        (b"idempotency-key", b"k1"),
    ]
    body = b'{"sender":1,"receiver":2,"amount":3}'
    client = HttpCommunicator(site.application, "POST", URL, body, headers)
    await client.send_input({"type": "http.request", "body": body})
    await until(lambda: bank.submitted)
    await client.send_input({"type": "http.disconnect"})
    await client.wait(0)  # cancels the request's task, as Daphne does after a disconnect
    bank.gate.set()
    retry = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    assert (retry.status, retry.json["outcome"]) == (200, "committed")
    assert len(bank.submitted) == 1


@pytest.mark.parametrize("is_batch", [False, True])
async def test_retry_after_the_payer_moved_is_resolved_at_its_new_cluster(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch, is_batch: bool
) -> None:
    """The site dies before it stores the answer. Asking the payer's former cluster would yield an abort."""
    from bankweb.ledger.paying import keys, sending

    async def crash(*args: Any) -> None:
        raise RuntimeError("the process was killed here")

    url, body = (f"{URL}batch/", [TRANSFER]) if is_batch else (URL, TRANSFER)
    with monkeypatch.context() as patch:
        patch.setattr(sending, "_conclude", crash)
        assert (await site.post(url, body, headers={"Idempotency-Key": "k1"})).status == 500
    await kill_site()
    bank.moved = {1: 2}  # account 1 now belongs to cluster 2
    monkeypatch.setattr(keys, "STILL_RUNNING_S", -60.0)  # the first request now counts as abandoned
    retry_body = (await site.post(url, body, headers={"Idempotency-Key": "k1"})).json
    result = retry_body["results"][0] if is_batch else retry_body
    assert (result["outcome"], result["clusters"][0], bank.balances[1]) == ("committed", 2, 7)


@pytest.mark.parametrize("by_key", [False, True])
async def test_outcome_that_was_unknown_before_the_payer_moved_is_resolved(
    site: Site, bank: FakeBank, by_key: bool
) -> None:
    bank.verdicts = ["unknown"]
    first = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})
    await kill_site()
    bank.moved = {1: 2}  # account 1 now belongs to cluster 2
    if by_key:
        result = (await site.post(URL, TRANSFER, headers={"Idempotency-Key": "k1"})).json
    else:
        result = (await site.get(first.headers["location"])).json
    assert (result["outcome"], result["id"]) == ("committed", first.json["id"])


async def test_unknown_outcome_left_by_an_earlier_site_process_is_resolved(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.models import Kept
    from bankweb.ledger.paying import resolver

    bank.verdicts = ["unknown"]
    await site.post(URL, TRANSFER)
    await kill_site()
    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    await resolver.resolve_inherited()
    await asyncio.wait_for(resolver._jobs.join(), 10)
    assert [row.outcome async for row in Kept.objects.all()] == ["committed"]


@pytest.mark.parametrize("is_batch", [False, True])
async def test_unknown_outcome_that_cannot_be_stored_is_resolved_before_the_answer(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch, is_batch: bool
) -> None:
    """Otherwise the caller would hold an id that no process knows after a crash."""
    from bankweb.ledger.storage.unstored import Unstored
    from consensus.client.results import TxResult

    async def keep_in_memory_only(*_: Any) -> bool:
        return False

    async def cut_off_once(tx_id: Any, **_: Any) -> TxResult:
        monkeypatch.setattr(bank, "resolve", resolve)
        return TxResult(tx_id, "unknown", "no_majority", (1,), (), None, 0, 2.0)

    resolve = bank.resolve
    monkeypatch.setattr(Unstored, "store", keep_in_memory_only)
    monkeypatch.setattr(bank, "resolve", cut_off_once)
    bank.verdicts = ["unknown"]
    answer = await (site.post(f"{URL}batch/", [TRANSFER]) if is_batch else site.post(URL, TRANSFER))
    assert (answer.json["results"][0] if is_batch else answer.json)["outcome"] == "committed"
    assert bank.balances[1] == 7


@pytest.mark.parametrize("closed", [set(), {1}])
@pytest.mark.parametrize(("url", "body"), [(URL, TRANSFER), (f"{URL}batch/", [TRANSFER])])
async def test_repeat_gets_an_answer_that_the_database_has_not_stored(
    site, bank, database, url, body, closed
):
    bank.gate = asyncio.Event()
    request = asyncio.create_task(site.post(url, body, headers={"Idempotency-Key": "k1"}))
    await until(lambda: bank.submitted)
    database.fail("full", 1)
    bank.gate.set()
    first = await request
    bank.closed = closed
    repeat = await site.post(url, body, headers={"Idempotency-Key": "k1"})
    database.heal()
    assert (repeat.status, repeat.body, bank.balances[1]) == (200, first.body, 7)
