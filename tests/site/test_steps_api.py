"""Steps of kept transactions: heard from workers, told over REST, stored beside the transaction."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from bankweb.ledger.allowance import Allowance
from consensus.protocol.types import KEPT_PREFIX
from tests.site.fakes import FakeBank, FakeWorker, Site, until

Workers = dict[int, FakeWorker]


@pytest.fixture
async def kept(site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch) -> str:
    """The id of a kept transfer across both clusters."""
    from bankweb.ledger import steps

    monkeypatch.setattr(steps, "QUIET_S", 0.05)
    bank.session = KEPT_PREFIX + bytes(range(12))
    sent = await site.post("/api/transactions/", {"sender": 1, "receiver": 33, "amount": 3})
    return str(sent.json["id"])


def _step(kind: str, node: int, ts: int, tx: str, **fields: Any) -> dict[str, Any]:
    return {"k": kind, "n": node, "ns": ts, "ts": ts, "tx": tx, **fields}


async def test_steps_are_told_by_time_and_stored(site: Site, workers: Workers, kept: str) -> None:
    from bankweb.ledger import steps

    empty = (await site.get(f"/api/transactions/{kept}/steps/")).json
    assert (empty["steps"], empty["settled"]) == ([], False)
    assert empty["clusters"] == [{"id": 1, "nodes": [1, 2, 3]}, {"id": 2, "nodes": [4, 5, 6]}]
    lock = _step("tx.lock", 4, 30, kept, s=9, accounts=[33])
    submit = _step("tx.submit", 1, 20, kept, **{"from": 1, "to": 33}, amt=3, keep=True)
    await workers[4].report(
        lock, _step("tx.lock", 4, 31, "ab" * 16 + "-1"), {"k": "tx.lock", "tx": kept, "ts": 1}
    )
    await workers[1].report(submit)

    async def told() -> dict[str, Any]:
        return dict((await site.get(f"/api/transactions/{kept}/steps/")).json)

    while not (body := await told())["settled"]:
        pass
    assert body["steps"] == [submit, lock]
    await steps.close()
    assert await told() == body, "the same from the database"


async def test_late_steps_are_added(site: Site, workers: Workers, kept: str) -> None:
    first = _step("tx.submit", 1, 20, kept, **{"from": 1, "to": 33}, amt=3)
    await workers[1].report(first)
    while not (await site.get(f"/api/transactions/{kept}/steps/")).json["settled"]:
        pass
    late = _step("tx.apply", 5, 90, kept, s=4, outcome="committed")
    await workers[5].report(late)
    from bankweb.ledger.steps import steps

    await until(lambda: steps()._buffers[kept].is_stored and len(steps()._buffers[kept].events) == 2)
    body = (await site.get(f"/api/transactions/{kept}/steps/")).json
    assert (body["steps"], body["settled"]) == ([first, late], True)


async def test_one_transaction_and_all_of_them_are_bounded(
    site: Site, workers: Workers, kept: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import steps

    monkeypatch.setattr(steps, "STEPS_MAX", 3)
    monkeypatch.setattr(steps, "HELD_MAX", 2)
    for number in range(5):
        await workers[1].report(_step("tx.lock", 1, number, kept))
    held = steps.steps()._buffers
    await until(lambda: kept in held and len(held[kept].events) == 3)
    for number in range(3):
        await workers[1].report(_step("tx.lock", 1, number, f"{kept}{number}"))
    await until(lambda: f"{kept}2" in held)
    assert list(held) == [f"{kept}1", f"{kept}2"]


async def test_of_many_single_calls_some_are_recorded(site: Site, bank: FakeBank) -> None:
    """A program that floods the site costs no more records than one that does not."""
    allowance = Allowance()
    assert all(allowance.should_trace("rest", 50.0) for _ in range(100))
    assert not allowance.should_trace("rest", 50.0)
    assert allowance.should_trace("form", 50.0), "people are always followed"
    assert [allowance.should_trace("rest", 51.0) for _ in range(51)].count(True) == 50

    sent = await site.post("/api/transactions/", {"sender": 1, "receiver": 33, "amount": 3})
    assert bank.kept == [True]
    told = (await site.get(f"/api/transactions/{sent.json['id']}/steps/")).json
    assert (told["steps"], told["settled"]) == ([], True), (
        "its id tells that it is not kept: nothing will come"
    )


async def test_steps_of_what_is_not_known_here(site: Site) -> None:
    assert (await site.get("/api/transactions/nonsense/steps/")).status == 404


async def test_a_late_step_is_stored_after_all_attempts_have_failed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import steps

    database = AsyncMock()
    monkeypatch.setattr(steps, "QUIET_S", 0.0)
    monkeypatch.setattr(steps, "writer", lambda: database)
    collector, tx = steps.StepCollector(), f"{KEPT_PREFIX.hex()}-1"
    for row_exists in (False, True):
        database.write.return_value = row_exists
        collector._add_event(tx, _step("tx.lock", 4, 30, tx))
        await asyncio.gather(*collector._tasks)
        assert (await collector.find(tx)).settled is row_exists
