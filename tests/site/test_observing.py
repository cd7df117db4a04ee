"""Estimating when there will be enough traffic for a redistribution plan, and waiting for that traffic.

The *window* is the sample of recent transactions from which a plan is computed. A ``Readiness`` says how full
the window is and when it will be large enough. A *load* is a benchmark that runs on the live bank.
"""

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import numpy as np
import pytest

from bankweb.redistribution.planning import observing
from bankweb.redistribution.planning.observing import Readiness, readiness_now, readiness_of
from bankweb.redistribution.traffic import coverage_of, gatherer
from consensus.redistribution.partitioner.planner import Options, plan
from consensus.redistribution.partitioner.request import TOO_THIN
from consensus.redistribution.partitioner.traffic import Sample
from tests.site.fakes import Site, until
from tests.site.test_redistributions import traffic_report

ACCOUNTS = 3_000
ENOUGH_SOON = Readiness(transactions=500, needed=6_000, eta_s=12.5, enough=False)
NEVER_ENOUGH = Readiness(transactions=500, needed=6_000, eta_s=None, enough=False)
ENOUGH = Readiness(transactions=6_100, needed=6_000, eta_s=0.0, enough=True)


def random_window(transactions: int, seed: int = 1, accounts: int = ACCOUNTS) -> Sample:
    """A window of transfers whose senders and receivers are drawn uniformly at random."""
    account_ids = np.random.default_rng(seed).integers(0, accounts, 2 * transactions).astype(np.int32)
    return Sample(accounts, np.arange(transactions + 1) * 2, account_ids, np.zeros(accounts, dtype=np.int64))


@pytest.mark.parametrize("transactions", [300, 1_000, 3_000, 5_000])
def test_needed_transactions_allow_for_accounts_not_yet_seen(transactions: int) -> None:
    estimate = readiness_of(random_window(transactions), rate=1_000.0)
    assert not estimate.enough
    # A plan needs about two transactions per account.
    assert 0.9 * 2 * ACCOUNTS < estimate.needed <= 2 * ACCOUNTS


def test_eta_allows_for_old_transactions_leaving_the_window() -> None:
    estimate = readiness_of(random_window(3_000), rate=2.0)
    assert estimate.eta_s is not None
    # The missing 3,000 transactions would arrive in 1,500 s, but meanwhile older ones leave the window.
    assert 1_700 < estimate.eta_s < 2_300
    mean_lifetime_s = 6_000 / np.log(2)  # the longest half-life of a window is 6,000 s
    steady_size = 2 * mean_lifetime_s  # the size that the window approaches at 2 transactions per second
    size_at_eta = steady_size - (steady_size - 3_000) * np.exp(-estimate.eta_s / mean_lifetime_s)
    assert size_at_eta == pytest.approx(estimate.needed, rel=0.01)


def test_too_slow_traffic_has_no_eta() -> None:
    assert readiness_of(random_window(500), rate=0.6).eta_s is None
    assert readiness_of(random_window(0), rate=0.0) == Readiness(
        transactions=0, needed=0, eta_s=None, enough=False
    )


def test_window_is_not_enough_once_many_new_accounts_start_to_appear() -> None:
    regular_ids = np.repeat(np.arange(8, dtype=np.int32), 16)  # eight accounts, each used 16 times
    account_ids = np.concatenate((regular_ids, np.arange(100, 140, dtype=np.int32)))  # plus 40 new accounts
    zeros = np.zeros(ACCOUNTS, dtype=np.int64)
    mixed_window = Sample(ACCOUNTS, np.arange(len(account_ids) // 2 + 1) * 2, account_ids, zeros)
    assert not readiness_of(mixed_window, rate=500.0).enough
    regular_window = Sample(ACCOUNTS, np.arange(len(regular_ids) // 2 + 1) * 2, regular_ids, zeros)
    assert readiness_of(regular_window, rate=500.0).enough


@pytest.mark.parametrize("transactions", [5_500, 5_800, 6_200])
def test_readiness_and_planner_agree_on_what_is_enough(transactions: int) -> None:
    sample = random_window(transactions)
    plan_result = plan(
        sample,
        (np.arange(ACCOUNTS) % 3).astype(np.int32),  # the current owner of each account
        Options(3),  # three clusters
    )
    estimate = readiness_of(sample, rate=1_000.0)
    planner_lacks_traffic = plan_result.reason.startswith(TOO_THIN)
    assert estimate.enough is not planner_lacks_traffic
    assert (estimate.eta_s == 0.0) is estimate.enough


async def test_window_excludes_transactions_from_before_a_load(site: Site) -> None:
    """Earlier transfers among a few accounts would count as enough, so the plan would miss the load."""
    from bankweb.orchestration.node_connections import connections
    from bankweb.redistribution.traffic import Gatherer, loads, now_ms

    loads.cache_clear()
    local_gatherer = Gatherer()
    earlier_transfers = [[1, 2], [2, 3], [1, 3]] * 40
    loads()  # starts listening for the event that announces a load
    local_gatherer.traffic.add(1, traffic_report(earlier_transfers, now_ms() - 60_000))
    assert coverage_of(await local_gatherer.window()).is_enough
    connections().on_event(
        {"k": "experiment", "n": 0, "phase": "begin", "what": "benchmark", "title": "", "path": ""}
    )
    assert (await local_gatherer.window()).count == 0
    local_gatherer.traffic.add(2, traffic_report([[5, 6], [7, 8]], now_ms() + 1))
    load_window = await local_gatherer.window()
    assert (load_window.count, coverage_of(load_window).is_enough) == (2, False)
    connections().on_event(
        {"k": "experiment", "n": 0, "phase": "begin", "what": "redistribution", "title": "", "path": ""}
    )
    assert (await local_gatherer.window()).count == 2, "unlike a benchmark, a redistribution keeps the window"


async def test_light_traffic_gets_a_window_with_a_longer_half_life(site: Site) -> None:
    from bankweb.redistribution.traffic import HALF_LIVES_S, Gatherer, loads, now_ms

    loads.cache_clear()
    local_gatherer = Gatherer()
    pairs = np.random.default_rng(1).integers(1, 61, (300, 2)).tolist()
    at_ms = now_ms()
    # Four transfers every 20 s, over the last 1,500 s. A different node reports each group of four.
    for node, ago_s in enumerate(range(0, 1_500, 20)):
        report = traffic_report(pairs[4 * node : 4 * node + 4], at_ms - 1_000 * ago_s)
        local_gatherer.traffic.add(node, report)
    assert not coverage_of(local_gatherer.traffic.window(at_ms, HALF_LIVES_S[0])).is_enough
    assert coverage_of(await local_gatherer.window()).is_enough
    assert (await local_gatherer.stats()).half_life_s > HALF_LIVES_S[0], (
        "the stats report the half-life in use"
    )


async def test_the_map_of_the_present_does_not_read_older_traffic(site: Site, monkeypatch) -> None:
    from bankweb.redistribution.traffic import FEW_MAX, now_ms
    from consensus.redistribution.partitioner import traffic

    monkeypatch.setattr(traffic, "CHUNK", 1)  # so each report is a chunk
    pairs = np.random.default_rng(1).integers(1, 61, (FEW_MAX + 1, 2)).tolist()
    for node in range(100, 120):
        gatherer().traffic.add(node, traffic_report(pairs, now_ms() - 60_000))
    first = (await site.get("/api/map/now/")).json
    assert first["last_traffic"]["transactions"] > FEW_MAX and first["few"] is None
    for chunk in gatherer().traffic._sets.chunks(gatherer().traffic.accounts)[:10]:
        del chunk.at_ms, chunk.accounts  # reading them now fails
    assert (await site.get("/api/map/now/")).json["headline"] == first["headline"]


class FakeTraffic:
    """Replaces ``readiness_now``: returns the readiness that the test has set, and counts the polls."""

    def __init__(self) -> None:
        self.readiness = ENOUGH_SOON
        self.poll_count = 0

    async def poll(self, seed: int = 0) -> tuple[Readiness, Sample]:
        self.poll_count += 1
        return self.readiness, random_window(1, accounts=60)


@pytest.fixture
async def traffic(site: Site, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[FakeTraffic]:
    """Fake traffic, and a planner that refuses every plan. The status "refused" thus means that it ran."""
    from bankweb.redistribution.moving import service

    async def make_refused_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        figures = {
            "cross_shard_pct": 1.0,
            "load_imbalance_pct": 0.0,
            "account_imbalance_pct": 0.0,
            "window": 1,
        }
        refused_plan = {"status": "refused", "reason": "no structure", "id": "", "moves": [], "table": []}
        return {**refused_plan, "before": figures, "predicted": figures}, []

    fake_traffic = FakeTraffic()
    monkeypatch.setattr(observing, "POLL_S", 0.001)
    monkeypatch.setattr(observing, "readiness_now", fake_traffic.poll)
    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", make_refused_plan)
    monkeypatch.setattr("bankweb.redistribution.planning.making.refusal_of", lambda _: "")
    service.redistributions.cache_clear()
    yield fake_traffic
    await service.redistributions().close()
    service.redistributions.cache_clear()


async def test_planning_waits_until_the_window_is_large_enough(site: Site, traffic: FakeTraffic) -> None:
    plan_request = asyncio.create_task(site.post("/api/redistributions/", {"wait_s": 60}))
    await until(lambda: traffic.poll_count > 2)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["status"] == "planning"
    assert row["observing"] == {"transactions": 500, "needed": 6_000, "eta_s": 12.5}
    page = await site.get(f"/redistributions/{row['id']}/")
    assert "500 of about 6,000 transactions that a plan needs have been seen" in page.text
    assert "Stop here" in page.text

    traffic.readiness = ENOUGH
    answer = (await plan_request).json
    assert (answer["status"], answer["observing"]) == ("refused", None)


async def test_planning_does_not_wait_if_enough_traffic_will_never_come(
    site: Site, traffic: FakeTraffic
) -> None:
    traffic.readiness = NEVER_ENOUGH
    assert (await site.post("/api/redistributions/", {"wait_s": 60})).json["status"] == "refused"
    assert traffic.poll_count == 1


async def test_planning_waits_while_a_load_is_starting_or_running(
    site: Site, traffic: FakeTraffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.service import SHOWN, benchmarks

    benchmark = Benchmark(bank=SHOWN)  # a benchmark on the live bank
    monkeypatch.setattr(benchmarks(), "running", benchmark)
    traffic.readiness = ENOUGH  # but only of traffic from before the load
    plan_request = asyncio.create_task(site.post("/api/redistributions/", {"wait_s": 60}))
    await until(lambda: traffic.poll_count > 2)
    assert not plan_request.done()
    (redistribution,) = (await site.get("/api/redistributions/")).json["results"]
    assert redistribution["observing"]["eta_s"] is None, "the rate from before the load must not be used"
    benchmark.progress = {"ended": 3}  # the load has completed its first transactions
    traffic.readiness = NEVER_ENOUGH  # judging by the rate so far
    earlier_poll_count = traffic.poll_count
    await until(lambda: traffic.poll_count > earlier_poll_count + 2)
    assert not plan_request.done()
    traffic.readiness = ENOUGH
    assert (await plan_request).json["status"] == "refused"


async def test_a_stall_of_the_own_load_does_not_end_the_wait(
    site: Site, traffic: FakeTraffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observing.Observing, "_bring_own_traffic", lambda *_: True)
    monkeypatch.setattr(observing.loads(), "flowing_ms", 0.0)  # it has run for long
    waiting = asyncio.create_task(observing.Observing(600).wait())
    await until(lambda: traffic.poll_count > 1)
    traffic.readiness, polls = NEVER_ENOUGH, traffic.poll_count
    await until(lambda: waiting.done() or traffic.poll_count > polls + 2)
    assert not waiting.done()
    monkeypatch.setattr(observing, "PATIENCE_S", 0.0)
    await waiting


@pytest.mark.parametrize("is_own", [True, False])
async def test_one_click_listens_for_as_long_as_a_slow_load_flows(
    site: Site, traffic: FakeTraffic, monkeypatch: pytest.MonkeyPatch, is_own: bool
) -> None:
    """The own load will not bring enough in time, and the user's needs two minutes."""
    monkeypatch.setattr(observing, "now_ms", lambda: 1e15 + 5_000 * traffic.poll_count)
    load = SimpleNamespace(is_running=is_own, tps=1.0, counted_s=60.0, transfers_needed=lambda: 6_000)
    waiting = asyncio.create_task(observing.Observing(300, own_load=load).wait())
    monkeypatch.setattr(observing, "outage", lambda: "")
    for count in range(500, 510):
        traffic.readiness, polls = Readiness(count, 6_000, eta_s=120.0, enough=False), traffic.poll_count
        await until(lambda polls=polls: waiting.done() or traffic.poll_count > polls)
        assert not waiting.done()
    traffic.readiness = ENOUGH
    await waiting


async def test_one_click_waits_for_a_good_window_from_any_program(site: Site, traffic: FakeTraffic) -> None:
    traffic.readiness = ENOUGH._replace(rate=1_000.0)
    plan_request = asyncio.create_task(site.post("/api/redistributions/", {"traffic": "auto"}))
    await until(lambda: plan_request.done() or traffic.poll_count > 2)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert (row["observing"]["needed"], row["own_traffic"]) == (9_750, False)
    traffic.readiness = ENOUGH  # the program has ended
    assert (await plan_request).json["status"] == "refused"


async def test_ambient_transfers_promise_no_traffic_for_a_plan(site: Site) -> None:
    from bankweb.ledger.background.ambient import ambient, ranges

    first, second = ranges()
    ambient().sent = 1
    transfers = [[first.first, second.first]] * 300
    gatherer().traffic.add(1, traffic_report(transfers, observing.now_ms()))
    assert (await readiness_now())[0].rate == 0


async def test_request_without_wait_s_does_not_poll_the_traffic(site: Site, traffic: FakeTraffic) -> None:
    assert (await site.post("/api/redistributions/", {})).json["status"] == "refused"
    assert traffic.poll_count == 0


async def test_abort_stops_the_wait_for_traffic(site: Site, traffic: FakeTraffic) -> None:
    plan_request = asyncio.create_task(site.post("/api/redistributions/", {"wait_s": 60, "dry_run": False}))
    await until(lambda: traffic.poll_count > 0)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert (await site.post(f"/api/redistributions/{row['id']}/abort/")).status == 200
    answer = (await plan_request).json
    assert answer["status"] == "aborted"
    assert "nothing moved" in answer["reason"]
    assert (await site.post(f"/api/redistributions/{row['id']}/abort/")).status == 409
    page = await site.get(f"/redistributions/{row['id']}/")
    assert "nothing moved" in page.text


async def test_waiting_plan_samples_the_window_with_the_requested_seed(
    site: Site, traffic: FakeTraffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    sample_window = AsyncMock(return_value=random_window(1, accounts=60))
    monkeypatch.setattr(observing, "readiness_now", readiness_now)
    monkeypatch.setattr(gatherer(), "window", sample_window)
    await site.post("/api/redistributions/", {"wait_s": 60, "seed": 7})
    assert sample_window.call_args_list[0].args == (7,)
