"""The load that *Redistribute* brings: its bulks, its pause, and what it measures. The client is a fake."""

import asyncio
from itertools import cycle
from types import SimpleNamespace

import pytest

from bankweb.orchestration.experiments import experiments
from consensus.client.results import COMMITTED, BulkResult
from consensus.protocol.messages.bulk import NOT_RUN
from consensus.redistribution.plans import PlanError
from tests.site.fakes import until
from tests.site.test_one_click import CLICK, PAIRS, URL, Nodes, settled

GROUPS = [[a + x, a + y] for a in range(1, 30, 2) for x, y in PAIRS]


class Client:
    """Reports what it is sent, as nodes do. A bulk ends once ``bulks_end`` is set."""

    def __init__(self):
        self.nodes = Nodes()
        self.in_bulks = self.singles = self.in_flight = self.open = 0
        self.do_bulks_fail = False
        self.bulks_end = asyncio.Event()
        self.bulks_end.set()

    async def start(self):
        self.open += 1

    async def close(self):
        self.open -= 1

    async def transfer_many(self, payers, payees, amounts, *, deadline_s):
        self.in_bulks += len(amounts)
        await self.bulks_end.wait()
        if self.do_bulks_fail:
            return BulkResult(bytes([NOT_RUN]) * len(amounts))
        self.nodes.record([*map(list, zip(payers, payees, strict=True))])
        return BulkResult(bytes(len(amounts)))

    async def submit(self, legs):
        self.singles += 1
        self.in_flight += 1
        await asyncio.sleep(0.001)
        self.in_flight -= 1
        self.nodes.record([list(legs[::2])])
        return SimpleNamespace(outcome=COMMITTED)


@pytest.fixture
async def client(site, monkeypatch):
    from bankweb.redistribution.service import redistributions

    fake = Client()
    monkeypatch.setattr("bankweb.ledger.gateway.client_factory", lambda: fake)
    for name, value in {
        "own_load._transfers": lambda _: cycle(GROUPS), "own_load.CLIENTS": 4, "own_load.TRANSFERS_MIN": 500,
        "own_load.CALL_SIZE": 150, "execution.ask": fake.nodes.ask, "execution.VERIFY_S": 0.05,
        "execution.LEAD_IN_S": 0.0, "service.REST_S": 0.01, "observing.OWN_RATE_SPAN_S": 0.01,
        "observing.POLL_S": 0.01,
    }.items():  # fmt: skip
        monkeypatch.setattr(f"bankweb.redistribution.{name}", value)
    redistributions.cache_clear()
    yield fake
    await redistributions().close()
    redistributions.cache_clear()
    assert not fake.open and not experiments().holders


@pytest.fixture
def planner(monkeypatch):
    """It waits until ``may_end`` is set."""
    from bankweb.redistribution import planning

    gate, make_plan = SimpleNamespace(has_begun=False, may_end=asyncio.Event()), planning.make_plan

    async def held(*arguments):
        gate.has_begun = True
        await gate.may_end.wait()
        return await make_plan(*arguments)

    monkeypatch.setattr(planning, "make_plan", held)
    return gate


async def test_bulks_fill_the_window_the_planner_is_alone_and_accounts_move_under_load(site, client, planner):
    client.nodes.flips = False
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: planner.has_begun and not client.in_flight)
    singles = client.singles
    assert client.in_bulks == 400 and singles >= 100
    assert (await site.get("/api/map/now/")).json["source"] == "own"
    assert client.singles == singles
    planner.may_end.set()
    await until(lambda: client.nodes.requests)
    singles = client.singles
    await until(lambda: client.singles > singles)
    client.nodes.flips = True
    done = await settled(site, key)
    assert (done["status"], client.in_bulks) == ("done", 400)
    assert done["before"]["throughput_tps"] > 0 and done["observed"]["throughput_tps"] > 0


async def test_only_single_transfers_count_for_the_throughput(client, monkeypatch):
    from bankweb.redistribution.conditions import measured_tps
    from bankweb.redistribution.own_load import OwnLoad

    clock_ms = 0.0
    monkeypatch.setattr("bankweb.redistribution.own_load.now_ms", lambda: clock_ms)
    client.bulks_end.clear()
    load = OwnLoad()
    load.start(with_bulks=True)
    await until(lambda: client.in_bulks)
    clock_ms = 7_000.0
    client.bulks_end.set()
    await until(lambda: client.singles)
    load.pause()
    await until(lambda: not client.in_flight)
    clock_ms = 9_000.0
    assert measured_tps(load, 5.0) == client.singles / 2
    await load.stop()


async def test_the_series_begins_after_the_bulks(client):
    from bankweb.redistribution.execution import recent_measurements
    from bankweb.redistribution.traffic import loads, now_ms

    assert len(recent_measurements()) == 10
    loads().bulks_until_ms = now_ms() - 5_001
    assert [row[0] for row in recent_measurements()][-2:] == [-2.0, -1.0] and len(recent_measurements()) < 5


@pytest.mark.parametrize("stage", ["bulks", "pause"])
async def test_an_abort_ends_the_load_and_the_next_click_keeps_the_window(site, client, planner, stage):
    if stage == "bulks":
        client.bulks_end.clear()
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: client.in_bulks if stage == "bulks" else planner.has_begun and not client.in_flight)
    singles, in_bulks = client.singles, client.in_bulks
    await site.post(f"{URL}{key}/abort/")
    aborted = await settled(site, key)
    assert (aborted["status"], aborted["own_traffic"]) == ("aborted", True)
    assert (client.open, client.singles, client.nodes.requests) == (0, singles, 0)
    client.bulks_end.set()
    planner.may_end.set()
    again = await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    assert (again["status"], client.in_bulks - in_bulks) == ("planned", 400 if stage == "bulks" else 0)


async def test_a_failed_plan_says_that_it_has_sent_transfers(site, client, monkeypatch):
    async def fail(*_):
        raise PlanError("out of memory")

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", fail)
    failed = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert (failed["status"], failed["own_traffic"], client.open) == ("failed", True, 0)


async def test_the_count_goes_on_if_no_account_has_moved(site, client, monkeypatch):
    """Nothing is waited for then, so a new count would cover only an instant."""
    from bankweb.redistribution.service import redistributions

    counted = []

    async def move_none(_):
        load = redistributions().execution.load
        await until(lambda: load.tps)
        monkeypatch.setattr(load, "count_anew", lambda: counted.append("anew"))
        return "done"

    monkeypatch.setattr("consensus.redistribution.mover.Mover.run", move_none)
    done = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert not counted and done["observed"]["throughput_tps"] > 0


async def test_single_transfers_take_the_place_of_a_failed_bulk(site, client):
    client.do_bulks_fail = True
    plan = await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    assert (plan["status"], client.in_bulks) == ("planned", 150) and client.singles >= 500


async def test_no_bulks_disturb_a_benchmark(site, client, monkeypatch):
    benchmark = SimpleNamespace(name="mine", progress={"ended": 1})
    for module in ("observing", "conditions"):
        monkeypatch.setattr(f"bankweb.redistribution.{module}.current_load", lambda: benchmark)
    plan = await settled(
        site, (await site.post(URL, {**CLICK, "dry_run": True, "traffic": "own"})).json["id"]
    )
    assert (plan["status"], plan["before"]["load"], client.in_bulks) == ("planned", "mine", 0)
