"""The load that *Redistribute* brings: its zero transfers, its pause, and its rate. The client is a fake."""

import asyncio
import time
from itertools import cycle
from types import SimpleNamespace

import pytest

from bankweb.orchestration.experiments import experiments
from consensus.client.results import COMMITTED
from consensus.redistribution.plans import PlanError
from tests.site.fakes import until
from tests.site.test_one_click import CLICK, PAIRS, URL, Nodes, settled

GROUPS = [[a + x, a + y] for a in range(1, 30, 2) for x, y in PAIRS]


class Client:
    """Reports what it is sent, as nodes do."""

    def __init__(self):
        self.nodes = Nodes()
        self.singles = self.in_flight = self.open = 0
        self.amounts = set()

    async def start(self):
        self.open += 1

    async def close(self):
        self.open -= 1

    def owner_of(self, account):
        return 1 + (account > 30)

    def new_tx_id(self, *, ambient):
        assert ambient

    async def submit(self, legs, *, tx_id):
        self.amounts.update(legs[1::2])
        self.singles += 1
        self.in_flight += 1
        await asyncio.sleep(0.001)
        self.in_flight -= 1
        self.nodes.record([list(legs[::2])])
        return SimpleNamespace(outcome=COMMITTED, latency_ms=1.0)


@pytest.fixture
async def client(site, monkeypatch):
    from bankweb.redistribution.moving.service import redistributions

    fake = Client()
    monkeypatch.setattr("bankweb.ledger.gateway.client_factory", lambda: fake)
    for name, value in {
        "planning.own_load._transfers": lambda _: cycle(GROUPS),
        "planning.own_load.CLIENTS": 4,
        "planning.own_load.TRANSFERS_MIN": 500,
        "moving.execution.ask": fake.nodes.ask,
        "moving.execution.VERIFY_S": 0.05,
        "moving.execution.LEAD_IN_S": 0.0,
        "moving.service.REST_S": 0.01,
        "planning.observing.OWN_RATE_SPAN_S": 0.01,
        "planning.observing.POLL_S": 0.01,
    }.items():
        monkeypatch.setattr(f"bankweb.redistribution.{name}", value)
    redistributions.cache_clear()
    yield fake
    await redistributions().close()
    redistributions.cache_clear()
    assert not fake.open and not experiments().holders


@pytest.fixture
def planner(monkeypatch):
    """It waits until ``may_end`` is set."""
    from bankweb.redistribution.planning import making

    gate, make_plan = SimpleNamespace(has_begun=False, may_end=asyncio.Event()), making.make_plan

    async def held(*arguments):
        gate.has_begun = True
        await gate.may_end.wait()
        return await make_plan(*arguments)

    monkeypatch.setattr(making, "make_plan", held)
    return gate


async def test_zero_transfers_fill_the_window_the_planner_is_alone_and_accounts_move_under_load(
    site, client, planner
):
    client.nodes.flips = False
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: planner.has_begun and not client.in_flight)
    singles = client.singles
    assert singles >= 500
    assert (await site.get("/api/map/now/")).json["source"] == "own"
    assert client.singles == singles
    planner.may_end.set()
    await until(lambda: client.nodes.requests)
    singles = client.singles
    await until(lambda: client.singles > singles)
    client.nodes.flips = True
    done = await settled(site, key)
    assert (done["status"], client.amounts) == ("done", {0})
    assert done["before"]["throughput_tps"] > 0 and done["observed"]["throughput_tps"] > 0


async def test_the_load_thins_out_while_the_site_is_late_and_then_grows_again(client, monkeypatch):
    from bankweb.redistribution.planning import own_load

    monkeypatch.setattr(own_load, "CLIENTS", 32)
    monkeypatch.setattr(own_load, "PACE_S", 0.01)
    load = own_load.OwnLoad()
    load.start()
    try:
        await until(lambda: client.singles)
        for _ in range(20):
            time.sleep(0.03)  # noqa: ASYNC251  (the site is short of processor time)
            await asyncio.sleep(0)
        assert load._clients == own_load.CLIENTS_MIN
        monkeypatch.setattr(own_load, "PACE_S", 0.1)
        await until(lambda: load._clients == 32)
    finally:
        await load.stop()


@pytest.mark.parametrize(("second", "most"), [((31, 2), 1), ((1, 2), 1), ((2, 32), 2)])
async def test_a_zero_transfer_waits_where_a_payment_would_meet_a_lock(client, second, most):
    from bankweb.redistribution.planning.own_load import ZeroSender

    sender = ZeroSender(client)
    both = asyncio.gather(sender.send(1, 31), sender.send(*second))
    await asyncio.sleep(0)
    assert client.in_flight == most
    await both
    assert client.singles == 2


async def test_a_plan_does_not_move_the_accounts_that_a_user_has_just_used(site, client, monkeypatch):
    from bankweb.ledger.spared import spared
    from bankweb.redistribution.planning import making
    from bankweb.redistribution.traffic import gatherer

    locked, make_plan = [], making.make_plan

    async def noting(sample, placement, options, observer):
        locked.extend(options["locked"])
        return await make_plan(sample, placement, options, observer)

    monkeypatch.setattr(making, "make_plan", noting)
    spared().note([3, 33])
    client.nodes.record([[5, 40]])  # from a shell
    await gatherer().gather(fresh_s=0.0)
    await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    assert locked == [2, 4, 32, 39]


async def test_an_abort_ends_the_load_and_the_next_click_keeps_the_window(site, client, planner):
    from bankweb.redistribution.traffic import loads

    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: planner.has_begun and not client.in_flight)
    singles, window_from_ms = client.singles, loads().window_from_ms
    await site.post(f"{URL}{key}/abort/")
    aborted = await settled(site, key)
    assert (aborted["status"], aborted["own_traffic"]) == ("aborted", True)
    assert (client.open, client.singles, client.nodes.requests) == (0, singles, 0)
    planner.may_end.set()
    again = await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    assert (again["status"], loads().window_from_ms) == ("planned", window_from_ms)


async def test_a_failed_plan_says_that_it_has_sent_transfers(site, client, monkeypatch):
    async def fail(*_):
        raise PlanError("out of memory")

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", fail)
    failed = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert (failed["status"], failed["own_traffic"], client.open) == ("failed", True, 0)


async def test_the_count_goes_on_if_no_account_has_moved(site, client, monkeypatch):
    """Nothing is waited for then, so a new count would cover only an instant."""
    from bankweb.redistribution.moving.service import redistributions

    counted = []

    async def move_none(_):
        load = redistributions().execution.load
        await until(lambda: load.tps)
        monkeypatch.setattr(load, "count_anew", lambda: counted.append("anew"))
        return "done"

    monkeypatch.setattr("consensus.redistribution.mover.Mover.run", move_none)
    done = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert not counted and done["observed"]["throughput_tps"] > 0


async def test_a_benchmark_is_the_load_that_a_plan_names(site, client, monkeypatch):
    benchmark = SimpleNamespace(name="mine", progress={"ended": 1})
    for module in ("observing", "conditions"):
        monkeypatch.setattr(f"bankweb.redistribution.planning.{module}.current_load", lambda: benchmark)
    plan = await settled(
        site, (await site.post(URL, {**CLICK, "dry_run": True, "traffic": "own"})).json["id"]
    )
    assert (plan["status"], plan["before"]["load"]) == ("planned", "mine")
