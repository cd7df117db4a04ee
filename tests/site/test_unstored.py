"""What is said about money while the site's database takes no answers, and after it does again."""

from __future__ import annotations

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
KEYED = {"Idempotency-Key": "k"}


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bankweb.ledger.unstored.RETRY_S", 0.02)
    monkeypatch.setattr("bankweb.ledger.sending.STILL_RUNNING_S", -60.0)


async def stored() -> None:
    from bankweb.ledger.unstored import unstored

    await until(lambda: not unstored(), "everything is in the database")


def judge(answer: Answer, bank: FakeBank) -> str:
    """What an answer says became of the transfer; fails if that is not so. "" for nothing was done."""
    moved = bank.balances[1] != 10
    if answer.status == 503:
        assert not moved, "money moved, and the answer says that nothing was done"
        return ""
    assert answer.status in (200, 202), answer.text
    outcome: str = answer.json["outcome"]
    assert outcome == "unknown" or (outcome == "committed") is moved
    return outcome


@pytest.mark.parametrize("every", [pytest.param(1, marks=pytest.mark.deep), 3], ids=["each", "some"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("headers", [{}, KEYED], ids=["plain", "keyed"])
async def test_an_answer_is_true_whatever_the_database_does(
    site: Site, bank: FakeBank, database: DatabaseFaults, headers: Any, kind: str, every: int
) -> None:
    """At each use of the database; then asked again by id and key, in the same process or in the next one.

    ``make deep`` plays each case with each kind of fault, ``make test`` with at least one kind.
    """
    cases = itertools.product(["commit", "unknown", "lost", "refused:locked"], [False, True], [False, True])
    for verdict, after, is_killed in list(cases)[KINDS.index(kind) % every :: every]:
        use, uses = 1, 1
        while use <= uses:
            case = f"{verdict}, use {use}, after: {after}, killed: {is_killed}"
            bank.balances[1] = bank.balances[2] = 10
            key = dict.fromkeys(headers, case)
            bank.verdicts = [verdict]
            database.fail(kind, use, after=after)
            answer = await site.post(URL, TRANSFER, headers=key)
            uses = len(database.uses)
            bank.verdicts.clear()
            outcome = judge(answer, bank)
            if is_killed:
                await kill_site()
            database.heal()
            if outcome:
                found = judge(await site.get(f"{URL}{answer.json['id']}/"), bank)
                assert found in ("committed", "aborted"), f"the bank knows, so the site does: {case}"
                assert outcome in ("unknown", found), case
            if headers:
                sent = len(bank.submitted)
                while (again := await site.post(URL, TRANSFER, headers=key)).status == 503:
                    pass
                assert judge(again, bank) in ("committed", "aborted"), case
                assert not outcome or (again.json["id"], len(bank.submitted)) == (answer.json["id"], sent), (
                    case
                )
                assert bank.balances[1] in (7, 10), case
            await stored()
            use += 1


async def test_what_is_not_stored_yet_is_answered_from_memory(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    database.fail("locked", 2)
    first = await site.post(URL, TRANSFER, headers=KEYED)
    assert (first.status, first.json["outcome"]) == (200, "committed")
    assert (await site.post(URL, TRANSFER, headers=KEYED)).body == first.body
    assert (await site.post(URL, {**TRANSFER, "amount": 4}, headers=KEYED)).status == 422
    assert (await site.get(f"{URL}{first.json['id']}/")).json["amount"] == 3
    rows = (await site.get(URL)).json["results"]
    assert [row["id"] for row in rows] == [first.json["id"]]
    assert (await site.get(f"{URL}?outcome=aborted")).json["results"] == []
    database.heal()
    await stored()
    assert (await site.post(URL, TRANSFER, headers=KEYED)).body == first.body
    assert [row["id"] for row in (await site.get(URL)).json["results"]] == [first.json["id"]]
    assert len(bank.submitted) == 1


async def test_the_bank_keeps_an_outcome_until_it_is_stored(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    for headers in ({}, KEYED):
        database.fail("full", 1 + len(headers))
        assert (await site.post(URL, TRANSFER, headers=headers)).status == 200
        tx_id = bank.submitted[-1][0]
        assert not bank.has_forgotten(tx_id)
        database.heal()
        await stored()
        assert bank.has_forgotten(tx_id)


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("headers", [{}, KEYED], ids=["plain", "keyed"])
async def test_a_batch_is_answered_truly(
    site: Site, bank: FakeBank, database: DatabaseFaults, headers: Any, is_killed: bool
) -> None:
    bank.verdicts = ["unknown"]
    database.fail("full", 1 + len(headers))
    first = await site.post(f"{URL}batch/", BATCH, headers=headers)
    assert [one["outcome"] for one in first.json["results"]] == ["unknown", "committed"]
    if is_killed:
        await kill_site()
    for one in first.json["results"]:
        assert (await site.get(f"{URL}{one['id']}/")).json["outcome"] == "committed"
    database.heal()
    await stored()
    if headers:
        again = await site.post(f"{URL}batch/", BATCH, headers=headers)
        assert [one["outcome"] for one in again.json["results"]] == ["committed"] * 2
        assert again.json["results"][1] == first.json["results"][1]
    assert (len(bank.submitted), bank.balances[1], bank.balances[3]) == (2, 7, 6)


async def test_a_form_says_what_happened(site: Site, bank: FakeBank, database: DatabaseFaults) -> None:
    await site.sign_in()
    form = {"sender": "1", "receiver": "2", "amount": "3", "next": "transactions"}
    headers = {"hx-request": "true"}
    for use in range(1, 8):
        bank.balances[1] = bank.balances[2] = 10
        database.fail("locked", use)
        answer = await site.form("/transactions/", headers, key=f"f{use}", **form)
        assert ("data-result-ballot" in answer.text) is (bank.balances[1] == 7), "told as it is"
        database.heal()


async def test_no_id_is_given_out_that_the_next_process_could_not_resolve(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither the database nor the file beside it takes anything."""
    from bankweb.ledger.spill import Spill

    def full(self: Spill) -> None:
        raise sqlite3.OperationalError("disk is full")

    monkeypatch.setattr(Spill, "_connect", full)
    bank.verdicts = ["unknown"]
    database.fail("full")
    answer = await site.post(URL, TRANSFER)
    assert (answer.status, answer.json["outcome"]) == (200, "committed")
    assert (await site.get(f"{URL}{answer.json['id']}/")).json["outcome"] == "committed"


@pytest.mark.parametrize("headers", [{}, KEYED], ids=["by id", "by key"])
async def test_an_outcome_is_not_lost_to_a_later_question(site: Site, bank: FakeBank, headers: Any) -> None:
    """Two ask at once. The bank answers one, and has forgotten the outcome when it hears the other."""
    resolve, asked = bank.resolve, asyncio.Event()

    async def the_first_comes_late(*args: Any, **named: Any) -> Any:
        if not asked.is_set():
            asked.set()
            await until(lambda: bank.has_forgotten(bank.submitted[0][0]))
        return await resolve(*args, **named)

    bank.verdicts = ["unknown"]
    location = (await site.post(URL, TRANSFER, headers=headers)).headers["location"]
    bank.resolve = the_first_comes_late  # type: ignore[method-assign]
    late = asyncio.create_task(site.post(URL, TRANSFER, headers=headers) if headers else site.get(location))
    await asked.wait()
    assert (await site.get(location)).json["outcome"] == "committed"
    assert (await late).json["outcome"] == "committed"
    assert (await site.get(location)).json["outcome"] == "committed"


async def test_a_final_answer_in_memory_stays_final(
    site: Site, bank: FakeBank, database: DatabaseFaults
) -> None:
    from bankweb.ledger.records import Ended
    from bankweb.ledger.unstored import unstored

    database.fail("locked")
    answer = await site.post(URL, TRANSFER)
    body = answer.body.replace(b"committed", b"unknown")
    late = Ended(answer.json["id"], "unknown", body, (1, -3, 2, 3), "rest", "local")
    assert await unstored().keep(late)
    known = unstored().find(late.tx)
    assert known is not None
    assert known[0].outcome == "committed"


async def test_the_next_process_goes_on_by_itself(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch, settings: Any
) -> None:
    """Without a request for it; what it cannot read does not keep it from the rest."""
    from bankweb.ledger import resolver, unstored
    from bankweb.ledger.models import Kept
    from bankweb.ledger.spill import Spill

    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    bank.verdicts = ["unknown"]
    database.fail("full")
    assert (await site.post(URL, TRANSFER)).status == 202
    assert (await site.post(URL, TRANSFER)).status == 200
    await kill_site()
    await Spill(settings.BANK_DATA / unstored.FILE).change("of a later release", b"?")
    database.heal()
    await resolver.resolve_inherited()
    await stored()
    await until(lambda: not resolver.outcome_resolver())
    assert [row.outcome async for row in Kept.objects.all()] == ["committed"] * 2


async def test_a_database_file_that_is_gone_or_replaced_is_noticed(site: Site, bank: FakeBank) -> None:
    """SQLite would go on writing to the deleted file, and the next process would run each key once more."""
    from django.db import connection

    file = Path(connection.settings_dict["NAME"])
    first = await site.post(URL, TRANSFER, headers=KEYED)
    parts = [file, *(file.with_name(file.name + end) for end in ("-wal", "-shm"))]
    away = [part.rename(part.with_name(f"away-{part.name}")) for part in parts if part.exists()]
    refused = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "other"})
    assert (refused.status, len(bank.submitted)) == (503, 1)
    assert "cannot be opened" in refused.json["detail"]
    second = await site.post(URL, {**TRANSFER, "amount": 1})
    assert (second.status, second.json["outcome"]) == (200, "committed")
    assert not file.exists(), "an empty one would be worse than none"
    for part in away:
        part.rename(part.with_name(part.name.removeprefix("away-")))
    await stored()
    assert (await site.post(URL, TRANSFER, headers=KEYED)).body == first.body
    assert (await site.get(f"{URL}{second.json['id']}/")).json["amount"] == 1


async def test_nothing_new_is_sent_when_too_much_waits(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bankweb.ledger.unstored.BYTES_MAX", 500)
    database.fail("full")
    answers = [await site.post(URL, {**TRANSFER, "amount": 1}) for _ in range(5)]
    assert {answer.status for answer in answers} == {200, 503}
    assert (answers[0].status, answers[-1].json["code"]) == (200, "overloaded")
    assert 10 - bank.balances[1] == [answer.status for answer in answers].count(200)


async def test_a_key_is_claimed_anew_when_its_release_shares_the_commit(
    site: Site, bank: FakeBank, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another request's claim leads the commit, so all claims of that commit run before the release."""
    from bankweb import store
    from bankweb.ledger import records
    from bankweb.ledger.unstored import unstored

    monkeypatch.setattr("bankweb.ledger.unstored.RETRY_S", 60.0)
    database.fail("locked", 1, after=True)
    assert (await site.post(URL, TRANSFER, headers=KEYED)).status == 503
    await until(lambda: unstored()._to_retry, "the release has failed")
    database.heal()

    writer, may_go_on = store.writer(), threading.Event()
    busy = writer.put(lambda _: [may_go_on.wait(10)], None)
    await until(lambda: not writer._waiting, "the writer is busy")
    other = writer.put(records.claim, records.Claiming("other", "other", "", []))
    again = asyncio.ensure_future(site.post(URL, TRANSFER, headers=KEYED))
    await until(lambda: len(writer._waiting) == 3, "the release and both claims wait")
    may_go_on.set()
    await asyncio.gather(busy, other)

    answer = await again
    assert (answer.status, answer.json.get("outcome")) == (200, "committed")
    assert (await site.post(URL, TRANSFER, headers=KEYED)).body == answer.body
    assert len(bank.submitted) == 1
