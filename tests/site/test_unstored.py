"""The site reports transfers truthfully while its database fails, and after the database has recovered.

An answer of the bank that the database cannot store is *unstored*. The site holds it in memory and in a spill
file, and retries the write. ``database.fail(kind, n)`` makes the database fail from the site's n-th *use* of
it, which is a read or a write. ``bank.verdicts`` scripts what the fake bank does with the next submissions.
"""

import asyncio
import itertools
import sqlite3
import threading
from pathlib import Path
from typing import Any

import pytest

from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fakes import Answer, FakeBank, Site, until
from tests.site.restart import kill_site

URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
BATCH = [TRANSFER, {"sender": 3, "receiver": 40, "amount": 4}]
KEY_HEADER = {"Idempotency-Key": "k"}


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bankweb.ledger.storage.unstored.RETRY_S", 0.02)
    monkeypatch.setattr("bankweb.ledger.paying.keys.STILL_RUNNING_S", -60.0)


async def wait_until_stored() -> None:
    from bankweb.ledger.storage.unstored import unstored

    await until(lambda: not unstored(), "everything is in the database")


def checked_outcome(answer: Answer, bank: FakeBank) -> str:
    """Assert that the answer agrees with the bank's balances, and return the outcome that it reports.

    Returns an empty string for a 503, which claims that nothing was done.
    """
    has_money_moved = bank.balances[1] != 10
    if answer.status == 503:
        assert not has_money_moved, "money moved, and the answer says that nothing was done"
        return ""
    assert answer.status in (200, 202), answer.text
    outcome: str = answer.json["outcome"]
    assert outcome == "unknown" or (outcome == "committed") is has_money_moved
    return outcome


@pytest.mark.parametrize("stride", [pytest.param(1, marks=pytest.mark.deep), 3], ids=["each", "some"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("headers", [{}, KEY_HEADER], ids=["plain", "keyed"])
async def test_answer_is_true_under_every_database_fault(
    site: Site, bank: FakeBank, database: DatabaseFaults, headers: Any, kind: str, stride: int
) -> None:
    """Fail each use of the database in turn. Then ask for the outcome again, by id and by idempotency key.

    In half of the cases, the site is killed and restarted in between. ``make deep`` runs each case with every
    kind of fault. ``make test`` runs every third case per kind, so each case gets at least one kind.
    """
    cases = itertools.product(["commit", "unknown", "lost", "refused:locked"], [False, True], [False, True])
    for verdict, fails_after_commit, is_killed in list(cases)[KINDS.index(kind) % stride :: stride]:
        failing_use, use_count = 1, 1
        while failing_use <= use_count:
            case = f"{verdict}, use {failing_use}, after: {fails_after_commit}, killed: {is_killed}"
            bank.balances[1] = bank.balances[2] = 10
            case_headers = dict.fromkeys(headers, case)  # a new idempotency key, if keys are used
            bank.verdicts = [verdict]
            database.fail(kind, failing_use, after=fails_after_commit)
            answer = await site.post(URL, TRANSFER, headers=case_headers)
            use_count = len(database.uses)
            bank.verdicts.clear()
            outcome = checked_outcome(answer, bank)
            if is_killed:
                await kill_site()
            database.heal()
            if outcome:
                looked_up_outcome = checked_outcome(await site.get(f"{URL}{answer.json['id']}/"), bank)
                assert looked_up_outcome in ("committed", "aborted"), (
                    f"the site must get the outcome from the bank: {case}"
                )
                assert outcome in ("unknown", looked_up_outcome), case
            if headers:
                submitted_count = len(bank.submitted)
                while (retry := await site.post(URL, TRANSFER, headers=case_headers)).status == 503:
                    pass
                assert checked_outcome(retry, bank) in ("committed", "aborted"), case
                # If the first answer had an outcome, the retry gets the same id and submits nothing.
                assert not outcome or (retry.json["id"], len(bank.submitted)) == (
                    answer.json["id"],
                    submitted_count,
                ), case
                assert bank.balances[1] in (7, 10), case
            await wait_until_stored()
            failing_use += 1


async def test_unstored_outcome_is_answered_from_memory(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    database.fail("locked", 2)  # use 1 claims the key, use 2 stores the answer
    first = await site.post(URL, TRANSFER, headers=KEY_HEADER)
    assert (first.status, first.json["outcome"]) == (200, "committed")
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).body == first.body
    assert (await site.post(URL, {**TRANSFER, "amount": 4}, headers=KEY_HEADER)).status == 422
    assert (await site.get(f"{URL}{first.json['id']}/")).json["amount"] == 3
    rows = (await site.get(URL)).json["results"]
    assert [row["id"] for row in rows] == [first.json["id"]]
    assert (await site.get(f"{URL}?outcome=aborted")).json["results"] == []
    database.heal()
    await wait_until_stored()
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).body == first.body
    assert [row["id"] for row in (await site.get(URL)).json["results"]] == [first.json["id"]]
    assert len(bank.submitted) == 1


async def test_bank_keeps_an_outcome_until_the_site_has_stored_it(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    for headers in ({}, KEY_HEADER):
        database.fail("full", 1 + len(headers))  # with a key, use 1 claims the key and must succeed
        assert (await site.post(URL, TRANSFER, headers=headers)).status == 200
        tx_id = bank.submitted[-1][0]
        assert not bank.has_forgotten(tx_id)
        database.heal()
        await wait_until_stored()
        assert bank.has_forgotten(tx_id)


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("headers", [{}, KEY_HEADER], ids=["plain", "keyed"])
async def test_batch_answer_is_true_while_the_database_is_full(
    site: Site, bank: FakeBank, database: DatabaseFaults, headers: Any, is_killed: bool
) -> None:
    bank.verdicts = ["unknown"]
    database.fail("full", 1 + len(headers))  # with a key, use 1 claims the key and must succeed
    first = await site.post(f"{URL}batch/", BATCH, headers=headers)
    assert [result["outcome"] for result in first.json["results"]] == ["unknown", "committed"]
    if is_killed:
        await kill_site()
    for result in first.json["results"]:
        assert (await site.get(f"{URL}{result['id']}/")).json["outcome"] == "committed"
    database.heal()
    await wait_until_stored()
    if headers:
        retry = await site.post(f"{URL}batch/", BATCH, headers=headers)
        assert [result["outcome"] for result in retry.json["results"]] == ["committed"] * 2
        assert retry.json["results"][1] == first.json["results"][1]
    assert (len(bank.submitted), bank.balances[1], bank.balances[3]) == (2, 7, 6)


async def test_form_shows_a_commit_only_if_money_moved(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    await site.sign_in()
    form = {"sender": "1", "receiver": "2", "amount": "3", "next": "transactions"}
    headers = {"hx-request": "true"}
    for failing_use in range(1, 8):
        bank.balances[1] = bank.balances[2] = 10
        database.fail("locked", failing_use)
        answer = await site.form("/transactions/", headers, key=f"f{failing_use}", **form)
        assert ('data-result="committed"' in answer.text) is (bank.balances[1] == 7), (
            "the page matches the balance"
        )
        database.heal()


async def test_outcome_is_resolved_before_answering_if_nothing_can_be_stored(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both the database and the spill file fail.

    The site must not answer ``unknown``, because it could not resolve the transaction's id after a restart.
    """
    from bankweb.ledger.storage.unstored import Spill

    def raise_disk_full(self: Spill) -> None:
        raise sqlite3.OperationalError("disk is full")

    monkeypatch.setattr(Spill, "_connect", raise_disk_full)
    bank.verdicts = ["unknown"]
    database.fail("full")
    answer = await site.post(URL, TRANSFER)
    assert (answer.status, answer.json["outcome"]) == (200, "committed")
    assert (await site.get(f"{URL}{answer.json['id']}/")).json["outcome"] == "committed"


@pytest.mark.parametrize("headers", [{}, KEY_HEADER], ids=["by id", "by key"])
async def test_late_concurrent_lookup_does_not_lose_the_outcome(
    site: Site, bank: FakeBank, headers: Any
) -> None:
    """Two requests ask for an outcome. The delayed one reaches the bank after the bank has forgotten it."""
    real_resolve, first_resolve_started = bank.resolve, asyncio.Event()

    async def delay_first_resolve(*args: Any, **kwargs: Any) -> Any:
        if not first_resolve_started.is_set():
            first_resolve_started.set()
            await until(lambda: bank.has_forgotten(bank.submitted[0][0]))
        return await real_resolve(*args, **kwargs)

    bank.verdicts = ["unknown"]
    location = (await site.post(URL, TRANSFER, headers=headers)).headers["location"]
    bank.resolve = delay_first_resolve  # type: ignore[method-assign]
    late_request = asyncio.create_task(
        site.post(URL, TRANSFER, headers=headers) if headers else site.get(location)
    )
    await first_resolve_started.wait()
    assert (await site.get(location)).json["outcome"] == "committed"
    assert (await late_request).json["outcome"] == "committed"
    assert (await site.get(location)).json["outcome"] == "committed"


async def test_final_outcome_in_memory_is_not_replaced_by_unknown(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    from bankweb.ledger.storage.records import Record
    from bankweb.ledger.storage.unstored import unstored

    database.fail("locked")
    answer = await site.post(URL, TRANSFER)
    body = unstored().find(answer.json["id"])[0].body.replace(b"committed", b"unknown")
    late_unknown = Record((1, -3, 2, 3), "rest", "local", body=body)
    assert await unstored().store(late_unknown)
    entry = unstored().find(late_unknown.tx)
    assert entry is not None
    held_answer = entry[0]
    assert held_answer.result.outcome == "committed"


async def test_restarted_site_stores_spilled_answers_by_itself(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch, settings: Any
) -> None:
    """No request is needed. An unreadable entry in the spill file does not block the other entries."""
    from bankweb.ledger.models import Kept
    from bankweb.ledger.paying import resolver
    from bankweb.ledger.storage import unstored
    from bankweb.ledger.storage.unstored import Spill

    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    bank.verdicts = ["unknown"]
    database.fail("full")
    assert (await site.post(URL, TRANSFER)).status == 202
    assert (await site.post(URL, TRANSFER)).status == 200
    await kill_site()
    await Spill(settings.BANK_DATA / unstored.FILE).change("of a later release", b"?")
    database.heal()
    await resolver.resolve_inherited()
    await wait_until_stored()
    await until(lambda: not resolver.outcome_resolver())
    assert [row.outcome async for row in Kept.objects.all()] == ["committed"] * 2


async def test_missing_database_file_is_noticed(site: Site, bank: FakeBank) -> None:
    """Unnoticed, SQLite would keep writing to the deleted file. A restart would then lose the keys in it."""
    from django.db import connection

    file = Path(connection.settings_dict["NAME"])
    first = await site.post(URL, TRANSFER, headers=KEY_HEADER)
    database_files = [file, *(file.with_name(file.name + suffix) for suffix in ("-wal", "-shm"))]
    moved_files = [
        path.rename(path.with_name(f"away-{path.name}")) for path in database_files if path.exists()
    ]
    refused = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "other"})
    assert (refused.status, len(bank.submitted)) == (503, 1)
    assert "site.sqlite3 is gone; put it back" in refused.json["detail"]
    second = await site.post(URL, {**TRANSFER, "amount": 1})
    assert (second.status, second.json["outcome"]) == (200, "committed")
    assert not file.exists(), "the site must not create an empty database"
    for path in moved_files:
        path.rename(path.with_name(path.name.removeprefix("away-")))
    await wait_until_stored()
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).body == first.body
    assert (await site.get(f"{URL}{second.json['id']}/")).json["amount"] == 1


async def test_new_transfers_are_refused_when_too_much_is_unstored(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bankweb.ledger.storage.unstored.BYTES_MAX", 500)
    database.fail("full")
    answers = [await site.post(URL, {**TRANSFER, "amount": 1}) for _ in range(5)]
    assert {answer.status for answer in answers} == {200, 503}
    assert (answers[0].status, answers[-1].json["code"]) == (200, "overloaded")
    assert answers[-1].json["reason"] == "overloaded"
    assert 10 - bank.balances[1] == [answer.status for answer in answers].count(200)


async def test_key_is_claimed_again_in_the_commit_that_releases_it(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The release of a key and a retry's new claim of that key are written in the same database commit.

    The first write of that commit is another request's claim, so all its claims run before the release.
    """
    from bankweb import store
    from bankweb.ledger.paying import keys
    from bankweb.ledger.storage import records
    from bankweb.ledger.storage.unstored import unstored

    monkeypatch.setattr("bankweb.ledger.storage.unstored.RETRY_S", 60.0)
    database.fail("locked", 1, after=True)
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).status == 503
    await until(lambda: unstored()._to_retry, "the release has failed")
    database.heal()

    writer, unblock_writer = store.writer(), threading.Event()
    blocking_write = writer.put(lambda _: [unblock_writer.wait(10)], None)
    await until(lambda: not writer._waiting, "the writer is busy")
    other_claim = writer.put(keys._claim_all, records.Claiming("other", "other", "", []))
    retry = asyncio.ensure_future(site.post(URL, TRANSFER, headers=KEY_HEADER))
    await until(lambda: len(writer._waiting) == 3, "the release and both claims wait")
    unblock_writer.set()
    await asyncio.gather(blocking_write, other_claim)

    answer = await retry
    assert (answer.status, answer.json.get("outcome")) == (200, "committed")
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).body == answer.body
    assert len(bank.submitted) == 1


@pytest.mark.parametrize("limit", [2, 3, 10])
async def test_payments_that_are_stored_while_a_page_is_read_are_listed_once(
    site: Site, monkeypatch: pytest.MonkeyPatch, limit: int
) -> None:
    from bankweb.ledger.storage import stored
    from bankweb.ledger.storage.unstored import unstored

    ids = [(await site.post(URL, TRANSFER | {"amount": 1})).json["id"] for _ in range(5)]
    pending_a_moment_ago = [await stored.find(each) for each in (ids[4], ids[1])]
    monkeypatch.setattr(unstored(), "newest", lambda: pending_a_moment_ago)
    listed, url = [], f"{URL}?limit={limit}"
    while url:
        page = (await site.get(url[url.index(URL) :])).json
        listed, url = listed + [row["id"] for row in page["results"]], page["next"]
    assert listed == ids[::-1]
