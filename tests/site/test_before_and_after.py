"""A benchmark that redistributes under its load. The nodes are fakes, and the tests send its reports."""

import asyncio
import json
import re
import sys
from collections import Counter
from itertools import islice

import pytest

from bankweb.orchestration.experiments import experiments
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import build_options
from consensus.benchmark.population import Population
from consensus.protocol.topology_file import generate
from tests.site.fakes import until
from tests.site.test_benchmark_course import report
from tests.site.test_one_click import nodes
from tests.site.test_people import create_user, sign_in_with_password
from tests.site.test_redistributions import FIGURES, PLAN_KEY, store_plan

__all__ = ["nodes"]

URL = "/api/benchmarks/"
RESULT = RunMetrics().report(1.0) | {"parameters": {}, "conserved": True, "replicas_agree": True}
RESULT["timeline"] = {"bin_ms": 1_000, "succeeded": [100] * 10_000}  # it outlasts the slowest planning


@pytest.fixture(autouse=True)
def load_that_ends_with_its_input(monkeypatch):
    command = [sys.executable, "-S", "-c", f"import sys; sys.stdin.read(); print({json.dumps(RESULT)!r})"]
    monkeypatch.setattr("bankweb.benchmarks.service.Benchmarks.command", lambda self, row: command)


class Run:
    """Each report adds half a second and 100 transfers, or 200 after the moves."""

    def __init__(self, site, nodes):
        from bankweb.benchmarks.service import benchmarks

        self.site, self.nodes, self.service = site, nodes, benchmarks()
        self.counts, self.seconds, self.phase = Counter(), 0.0, ""

    async def begin(self):
        self.id = (await self.site.post(URL, {"redistribute": True, "transactions": 300})).json["id"]
        await until(lambda: self.service._process is not None)
        self.nodes.record_groups()
        return self

    async def report_until(self, phase, **more):
        async with asyncio.timeout(30):
            while self.phase != phase and (row := self.service.running) is not None:
                is_after = self.service._conductor._phase == "after"
                self.counts.update(
                    {"succeeded": 200, "intra": 200} if is_after else {"succeeded": 100, "cross": 100}
                )
                self.counts.update(more)
                self.seconds += 0.5
                self.service.on_progress(row, {"progress": report(self.seconds, **self.counts)})
                self.phase = row.progress["redistribute"]["phase"]
                await asyncio.sleep(0.01)

    async def end(self, **more):
        """The run, and the statuses of all plans, once both have ended."""
        from bankweb.redistribution.moving.service import redistributions

        await self.report_until(None, **more)
        await until(lambda: not redistributions().jobs)
        assert not experiments().holders
        plans = (await self.site.get("/api/redistributions/")).json["results"]
        return (await self.site.get(f"{URL}{self.id}/")).json, [plan["status"] for plan in plans]


@pytest.fixture
async def run(site, nodes, monkeypatch):
    from bankweb.redistribution import traffic
    from bankweb.redistribution.planning import making

    make_plan = making.make_plan

    async def quick_plan(sample, placement, options, on_event):
        return await make_plan(sample, placement, options | {"quick": True}, on_event)

    monkeypatch.setattr(making, "make_plan", quick_plan)
    traffic.loads()  # it listens from the site's start
    return await Run(site, nodes).begin()


async def test_one_run_gives_the_ratio_and_a_second_finds_the_bank_well_placed(site, nodes, run):
    row, plans = await run.end()
    gain = row["result"]["redistribute"]
    assert (row["status"], plans, gain["ratio"], gain["reason"]) == ("done", ["done"], 2.0, "")
    assert (gain["before"]["transfers"], gain["after"]["transfers"]) == (300, 600)
    assert (gain["before"]["cross_shard_pct"], gain["after"]["cross_shard_pct"]) == (100, 0)
    assert [mark["text"] for mark in row["marks"]][:5] == [
        "before",
        "planning",
        "moving",
        "settling",
        "after",
    ]
    second_of = {mark["text"]: mark["seconds"] for mark in row["marks"]}
    assert [gain["during"][end] for end in ("began_s", "ended_s")] == [
        second_of["planning"],
        second_of["settling"],
    ]
    await site.sign_in()
    page = (await site.get(f"/benchmarks/{run.id}/", token=None)).text
    assert "2.00 times" in page and "pay each other" in page and "settling at" not in page
    assert (
        f'href="/benchmarks/{run.id}/"'
        in (await site.get(f"/redistributions/{gain['plan']}/", token=None)).text
    )
    assert "× 2.00" in (await site.get("/benchmarks/", token=None)).text
    assert "redistribute,ratio,2.0" in (await site.get(f"{URL}{run.id}/results.csv")).text

    row, plans = await (await Run(site, nodes).begin()).end()
    assert row["redistribute"]["ratio"] is None and "already well placed" in row["redistribute"]["reason"]
    assert plans == ["refused", "done"]
    for path in (f"/redistributions/{row['redistribute']['plan']}/", "/shards/"):
        page = (await site.get(path, token=None)).text
        assert "nothing to move" in page and ">refused<" not in page and "a plan that works" not in page


@pytest.mark.parametrize(("predicted_pct", "words"), [(70.0, "slow the bank"), (62.0, "already well placed")])
async def test_a_plan_that_gains_nothing_is_not_applied(nodes, run, monkeypatch, predicted_pct, words):
    async def plan(*_):
        figures = {"before": dict(FIGURES), "predicted": FIGURES | {"cross_shard_pct": predicted_pct}}
        return {"status": "planned", "reason": "", "id": "", "moves": [[1, 1, 2, 1, 0, 1, 1]], **figures}, []

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", plan)
    monkeypatch.setattr("consensus.redistribution.reservations.reservations", lambda *_: {})
    row, plans = await run.end()
    assert words in row["redistribute"]["reason"] and (plans, nodes.requests) == (["planned"], 0)


@pytest.mark.parametrize(
    ("phase", "statuses"),
    [
        ("before", []),
        ("planning", ["aborted"]),
        ("moving", ["aborted"]),
        ("settling", ["done"]),
        ("after", ["done"]),
    ],
)
async def test_cancelling_stops_the_load_and_ends_the_plan(site, nodes, run, monkeypatch, phase, statuses):
    from bankweb.redistribution.moving.service import redistributions

    if phase == "planning":
        monkeypatch.setattr(
            "bankweb.redistribution.planning.making.make_plan", lambda *_: asyncio.Event().wait()
        )
    nodes.flips = phase != "moving"
    await run.report_until(phase)
    if phase == "moving":
        await until(lambda: nodes.requests)
    await site.request("DELETE", f"{URL}{run.id}/")
    await until(lambda: run.service.running is None)
    nodes.flips = True
    row, plans = await run.end()
    assert (row["status"], row["result"], plans) == ("cancelled", None, statuses)
    assert not redistributions()._is_compiler_held
    if phase != "planning":  # its first report may come before the plan
        await site.sign_in()
        assert ("stay moved" in (await site.get(f"/benchmarks/{run.id}/", token=None)).text) == bool(statuses)


async def test_with_one_active_cluster_nobody_works_for_a_plan(site, nodes, run):
    from bankweb.redistribution.traffic import gatherer

    await site.request("DELETE", f"{URL}{run.id}/")
    await until(lambda: run.service.running is None)
    await site.sign_in()
    assert "Divide it into 2 blocks" in (await site.get("/shards/", token=None)).text
    assert (await site.post("/api/clusters/2/drain/", {})).status < 300
    await until(lambda: gatherer().emptied() and not experiments().holders)
    refusal = await site.post(URL, {"redistribute": True})
    assert (refusal.status, "only one cluster is active" in refusal.json["detail"]) == (409, True)
    assert "nothing to divide" in (await site.get("/shards/", token=None)).text


async def test_a_site_that_stops_leaves_the_moves_to_its_next_start(site, nodes, run):
    nodes.flips = False
    await run.report_until("moving")
    await until(lambda: nodes.requests)
    await run.service.close()
    assert (await site.get("/api/redistributions/")).json["results"][0]["status"] == "running"


async def test_there_is_no_ratio_if_the_aborts_differ(run):
    await run.report_until("after")
    row, _ = await run.end(aborted=100)
    assert row["redistribute"]["ratio"] is None and "would mislead" in row["redistribute"]["reason"]


async def test_a_dead_cluster_stops_the_run_and_refuses_the_next(site, workers, run):
    from bankweb.redistribution.outage import outage

    for node in (4, 5):
        await workers[node].close()
    await until(outage)
    row, plans = await run.end()
    assert "Cluster 2 is down" in row["redistribute"]["reason"] and not plans
    assert (await site.post(URL, {"redistribute": True})).status == 503


async def test_another_plan_stops_the_run_and_refuses_the_next(site, nodes, run):
    nodes.flips = False
    await store_plan(range(1, 3))
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await run.report_until(None)
    assert (await site.post(URL, {"redistribute": True})).status == 409
    nodes.flips = True
    row, plans = await run.end()
    assert "Another redistribution" in row["redistribute"]["reason"] and plans == ["done"]


async def test_a_second_click_leads_to_the_first_run_and_each_run_draws_new_transfers(site, run):
    await site.sign_in()
    assert (await site.form("/benchmarks/", redistribute="1")).headers["location"] == f"/benchmarks/{run.id}/"
    commands = [run.service.options(run.service.running) for _ in range(3)]
    assert len({command[command.index("--transfer-seed") + 1] for command in commands}) > 1
    assert "--seed" not in commands[0] and "--transactions" not in commands[0]


async def test_a_viewer_may_watch_but_neither_start_nor_cancel(site, run):
    await create_user(site, "ann", "viewer")
    viewer, _ = await sign_in_with_password(site, "ann")
    await run.report_until("before")
    assert "Measuring before" in (await viewer.get(f"/benchmarks/{run.id}/", token=None)).text
    page = (await viewer.get("/benchmarks/", token=None)).text
    assert re.search(r'name="redistribute"[^>]*disabled', page)
    for path in ("/benchmarks/", f"/benchmarks/{run.id}/cancel/"):
        assert (await viewer.form(path, redistribute="1")).status == 403


@pytest.mark.parametrize("fields", [{"bank": "private"}, {"rate": 5.0}, {"amount": 9}, {"sweep": True}])
async def test_another_load_is_refused(site, fields):
    assert (await site.post(URL, {"redistribute": True, **fields})).status == 400


@pytest.mark.long
def test_the_default_bank_aborts_alike_before_and_after(monkeypatch):
    from bankweb.benchmarks.api import REDISTRIBUTED_LOAD
    from bankweb.redistribution.moving import before_and_after

    bank = generate()
    monkeypatch.setattr(before_and_after, "topology", lambda: bank)
    count, balances = before_and_after.transfers_before(), [bank.initial_balance] * (bank.accounts + 1)
    operations = Population(bank, build_options(REDISTRIBUTED_LOAD)).operations()

    def aborted_pct(transfers):
        aborted = 0
        for operation in islice(operations, transfers):
            changes = dict(zip(operation.legs[::2], operation.legs[1::2], strict=True))
            is_paid = all(balances[account] + change >= 0 for account, change in changes.items())
            for account, change in changes.items():
                balances[account] += change * is_paid
            aborted += not is_paid
        return 100 * aborted / transfers

    # Planning and moving take a time, not a count. Here a fast machine pays four phases' worth in it.
    before, _, after = map(aborted_pct, (count, 4 * count, 2 * count))
    assert after - before < before_and_after.POINTS_MAX
