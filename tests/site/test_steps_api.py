"""The steps (trace events) of a transaction: reported by workers, served over REST, and stored with it.

Steps exist only for *kept* transactions, which the nodes trace in full. The steps are "settled" once no more
are expected.
"""

from typing import Any
from unittest.mock import AsyncMock

import pytest

from bankweb.ledger.paying.sending import Allowance
from consensus.protocol.types import CONVOY_SUFFIX, KEPT_PREFIX
from tests.site.fakes import FakeBank, FakeWorker, Site, until

type Workers = dict[int, FakeWorker]


@pytest.fixture
async def kept_id(site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch) -> str:
    """The id of a kept transfer from cluster 1 to cluster 2."""
    from bankweb.ledger.lookup import steps

    monkeypatch.setattr(steps, "QUIET_S", 0.05)
    bank.session = KEPT_PREFIX + bytes(range(12))
    answer = await site.post("/api/transactions/", {"sender": 1, "receiver": 33, "amount": 3})
    return str(answer.json["id"])


def _make_step(kind: str, node: int, timestamp: int, tx_id: str, **fields: Any) -> dict[str, Any]:
    return {"k": kind, "n": node, "ns": timestamp, "ts": timestamp, "tx": tx_id, **fields}


async def test_steps_are_served_in_time_order_and_stored(site: Site, workers: Workers, kept_id: str) -> None:
    from bankweb.ledger.lookup import steps

    initial_body = (await site.get(f"/api/transactions/{kept_id}/steps/")).json
    assert (initial_body["steps"], initial_body["settled"]) == ([], False)
    assert initial_body["clusters"] == [{"id": 1, "nodes": [1, 2, 3]}, {"id": 2, "nodes": [4, 5, 6]}]
    lock_step = _make_step("tx.lock", 4, 30, kept_id, s=9, accounts=[33])
    submit_step = _make_step("tx.submit", 1, 20, kept_id, **{"from": 1, "to": 33}, amt=3, keep=True)
    other_tx_step = _make_step("tx.lock", 4, 31, "ab" * 16 + "-1")
    malformed_step = {"k": "tx.lock", "tx": kept_id, "ts": 1}
    await workers[4].report(lock_step, other_tx_step, malformed_step)
    await workers[1].report(submit_step)

    async def get_steps() -> dict[str, Any]:
        return dict((await site.get(f"/api/transactions/{kept_id}/steps/")).json)

    while not (body := await get_steps())["settled"]:
        pass
    assert body["steps"] == [submit_step, lock_step]
    await steps.close()
    assert await get_steps() == body, "the database must return the same steps"


async def test_late_steps_are_added_to_the_stored_ones(site: Site, workers: Workers, kept_id: str) -> None:
    first_step = _make_step("tx.submit", 1, 20, kept_id, **{"from": 1, "to": 33}, amt=3)
    await workers[1].report(first_step)
    while not (await site.get(f"/api/transactions/{kept_id}/steps/")).json["settled"]:
        pass
    late_step = _make_step("tx.apply", 5, 90, kept_id, s=4, outcome="committed")
    await workers[5].report(late_step)
    from bankweb.ledger.lookup.steps import steps

    await until(lambda: steps()._buffers[kept_id].is_stored and len(steps()._buffers[kept_id].events) == 2)
    body = (await site.get(f"/api/transactions/{kept_id}/steps/")).json
    assert (body["steps"], body["settled"]) == ([first_step, late_step], True)


@pytest.mark.parametrize("is_site_restarted", [False, True])
async def test_a_node_that_applies_its_log_again_adds_no_step_and_loses_none(
    site: Site, kept_id: str, is_site_restarted: bool
) -> None:
    from bankweb.ledger.lookup import steps

    def applying(node: int, ts: int) -> list[dict[str, Any]]:
        return [
            _make_step("tx.lock", node, ts, kept_id, s=3, accounts=[33]),
            _make_step("tx.apply", node, ts + 1, kept_id, s=4, outcome="committed"),
        ]

    first = [_make_step("tx.submit", 1, 20, kept_id, **{"from": 1, "to": 33}, amt=3), *applying(5, 30)]
    late = applying(6, 60_000)
    for reported in (first, applying(5, 50_000) + late):
        steps.steps().on_report(5, {}, reported, 0)
        await steps.steps()._jobs.join()
        if is_site_restarted:
            await steps.close()
    assert (await site.get(f"/api/transactions/{kept_id}/steps/")).json["steps"] == first + late


async def test_a_member_is_stored_with_the_steps_of_its_convoy(
    site: Site, workers: Workers, kept_id: str
) -> None:
    from bankweb.ledger.lookup import steps

    convoy = f"{(KEPT_PREFIX + bytes(6) + CONVOY_SUFFIX).hex()}-7"
    membership = {"convoy": convoy, "members": 2, "participant": 2}
    lock = _make_step("tx.lock", 1, 10, convoy, s=3, accounts=[1])
    own = _make_step("tx.apply", 1, 20, kept_id, s=4, outcome="committed", **membership)
    late = _make_step("tx.apply", 4, 30, convoy, s=9, outcome="committed", cl=2)
    await workers[1].report(lock, own, _make_step("tx.apply", 1, 21, convoy, s=4, outcome="committed"))
    while not (await site.get(f"/api/transactions/{kept_id}/steps/")).json["settled"]:
        pass
    await workers[4].report(late)
    await until(
        lambda: len(steps.steps()._buffers[convoy].events) == 3 and steps.steps()._buffers[kept_id].is_stored
    )
    await steps.close()
    stored = (await site.get(f"/api/transactions/{kept_id}/steps/")).json["steps"]
    assert stored == [lock, own, late | membership | {"tx": kept_id}]


async def test_steps_per_transaction_and_buffered_transactions_are_limited(
    site: Site, workers: Workers, kept_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.lookup import steps

    monkeypatch.setattr(steps, "STEPS_MAX", 3)
    monkeypatch.setattr(steps, "HELD_MAX", 2)
    for number in range(5):
        await workers[1].report(_make_step("tx.lock", 1, number, kept_id))
    buffers = steps.steps()._buffers
    await until(lambda: kept_id in buffers and len(buffers[kept_id].events) == 3)
    for number in range(3):
        await workers[1].report(_make_step("tx.lock", 1, number, f"{kept_id}{number}"))
    await until(lambda: f"{kept_id}2" in buffers)
    assert list(buffers) == [f"{kept_id}1", f"{kept_id}2"]


async def test_tracing_of_rest_calls_is_rate_limited(site: Site, bank: FakeBank) -> None:
    """The limit keeps a client that floods the site from causing more and more traces."""
    allowance = Allowance()  # a burst of 30, then one per second
    assert all(allowance.should_trace("rest", now_s=50.0) for _ in range(30))
    assert not allowance.should_trace("rest", now_s=50.0)
    assert allowance.should_trace("form", now_s=50.0), "transactions from forms are always traced"
    assert [allowance.should_trace("rest", now_s=53.0) for _ in range(9)].count(True) == 3

    answer = await site.post("/api/transactions/", {"sender": 1, "receiver": 33, "amount": 3})
    assert bank.keep_flags == [True]
    body = (await site.get(f"/api/transactions/{answer.json['id']}/steps/")).json
    assert (body["steps"], body["settled"]) == ([], True), (
        "the fake bank's id lacks KEPT_PREFIX, so no steps are expected"
    )


async def test_a_call_that_asks_is_traced_beyond_the_limit(site, bank, monkeypatch, settings) -> None:
    monkeypatch.setattr(Allowance, "should_trace", lambda *_: False)
    transfer = {"sender": 1, "receiver": 33, "amount": 3}
    untraced = (await site.post("/api/transactions/", transfer)).json["id"]
    await site.post("/api/transactions/?trace=true", transfer)
    await site.sign_in()
    await site.get("/reset/", token=None)  # sets the CSRF cookie
    csrf = {"x-csrftoken": site.cookies[settings.CSRF_COOKIE_NAME]}
    await site.post("/api/transactions/", transfer, headers=csrf, token=None)  # as the API's page does
    assert bank.keep_flags == [False, True, True]
    assert "?trace=true" in (await site.get(f"/api/transactions/{untraced}/steps/")).json["why_untraced"]
    assert "?trace=true" in (await site.get(f"/transactions/{untraced}/")).text


async def test_steps_of_an_unknown_transaction_are_a_404(site: Site) -> None:
    assert (await site.get("/api/transactions/nonsense/steps/")).status == 404


async def test_late_step_is_stored_even_after_earlier_attempts_failed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.lookup import steps

    database = AsyncMock()
    monkeypatch.setattr(steps, "QUIET_S", 0.0)
    monkeypatch.setattr(steps, "writer", lambda: database)
    collector, tx_id = steps.StepCollector(), f"{KEPT_PREFIX.hex()}-1"
    for row_exists in (False, True):
        database.write.return_value = row_exists
        collector._add_event(tx_id, _make_step("tx.lock", 4, 30, tx_id))
        await collector._jobs.join()
        assert (await collector.find(tx_id)).settled is row_exists
