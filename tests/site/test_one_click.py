"""The button *Redistribute*, a few transfers and uploaded partitions. Only the nodes are fakes."""

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from bankweb.orchestration.experiments import BENCHMARK, SCENARIO, TESTSET, Experiment, experiments
from tests.site.fakes import FakeWorker, Site, until
from tests.site.test_redistributions import (
    OTHER_EXPERIMENT,
    PLAN_KEY,
    restart_service,
    store_plan,
    traffic_report,
)

URL = "/api/redistributions/"
CLICK = {"dry_run": False, "traffic": "auto", "background": True, "quick": True}
TEXT = {"content-type": "text/plain"}


class Nodes:
    """Records transfers, and flips batches once ``flips`` is set. Accounts 1-30 begin in C1."""

    def __init__(self) -> None:
        self.flips = True
        self.loads_running = 0
        self.requests = 0
        self._reports = 0

    def record(self, transfers: list[list[int]], ago_s: float = 0.0) -> None:
        from bankweb.redistribution.traffic import gatherer, now_ms

        self._reports += 1
        gatherer().traffic.add(100 + self._reports, traffic_report(transfers, now_ms() - 1_000 * ago_s))

    def record_groups(self) -> None:
        """Groups of four, with two accounts in each cluster."""
        self.record([[a + x, a + y] for _ in range(7) for a in range(1, 30, 2) for x, y in PAIRS])

    async def send(self, load: Any) -> None:
        self.loads_running += 1
        load.count_anew()
        try:
            while True:
                self.record_groups()
                await asyncio.sleep(0.02)
        finally:
            self.loads_running -= 1

    async def ask(self, node: int, name: str, **arguments: Any) -> Any:
        from bankweb.redistribution.traffic import gatherer

        if name != "move":
            return None
        self.requests += 1
        placement, accounts = gatherer().placement, arguments["accounts"]
        for account in accounts if self.flips else ():
            placement.update(account, arguments["to"], placement.epoch(account) + 1)
        return {
            "leads": True,
            "over": self.flips,
            "phase": "flipped",
            "taken": accounts,
            "batch": 1,
            "out_ms": 1.0,
            "frozen_us": 1,
            "phases_ms": [1.0],
        }


PAIRS = ((0, 1), (0, 30), (0, 31), (1, 30), (1, 31), (30, 31))


@pytest.fixture
async def nodes(site: Site, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Nodes]:
    from bankweb.redistribution.moving.service import redistributions

    async def is_warm() -> bool:
        return False

    fake = Nodes()
    for name, value in {
        "planning.own_load.OwnLoad._send": lambda load: fake.send(load),
        "moving.execution.ask": fake.ask,
        "moving.execution.VERIFY_S": 0.05,
        "moving.execution.LEAD_IN_S": 0.0,
        "moving.service.REST_S": 0.01,
        "planning.observing.RATE_SPAN_S": 0.01,
        "planning.observing.POLL_S": 0.01,
        "planning.observing.OWN_RATE_SPAN_S": 0.01,
    }.items():
        monkeypatch.setattr(f"bankweb.redistribution.{name}", value)
    monkeypatch.setattr("consensus.redistribution.plans.is_warm", is_warm)
    monkeypatch.setattr("consensus.redistribution.mover.BASELINE_WAIT_S", 0.0)
    redistributions.cache_clear()
    yield fake
    await redistributions().close()
    redistributions.cache_clear()
    assert not fake.loads_running


async def settled(site: Site, key: str) -> dict[str, Any]:
    from bankweb.redistribution.moving.service import redistributions

    await until(lambda: not redistributions().jobs)
    body: dict[str, Any] = (await site.get(f"{URL}{key}/")).json
    return body


async def test_one_click_brings_traffic_moves_measures_and_is_taken_back(site: Site, nodes: Nodes) -> None:
    begun = (await site.post(URL, CLICK)).json
    assert (begun["status"], begun["state"], begun["observing"]) == ("planning", "traffic", None)
    second_click = await site.post(URL, CLICK)
    assert (second_click.status, second_click.json["redistribution"]) == (409, begun["id"])
    done = await settled(site, begun["id"])
    assert (done["state"], done["own_traffic"], done["method"]) == ("result", True, "whole groups")
    assert done["before"]["cross_shard_pct"] > 60 and done["predicted"]["cross_shard_pct"] < 10
    assert not nodes.loads_running and not experiments().holders

    picture = (await site.get(f"{URL}{done['id']}/picture/")).json
    assert (picture["group_count"], picture["verdict"]) == (15, "scattered") and picture["division"]["steps"]
    owners = picture["owners"]
    for batch in (await site.get(f"{URL}{done['id']}/batches/")).json["batches"]:
        for dot in batch["dots"]:
            owners[dot] = batch["to"]
    assert picture["ties_after"] and all(
        (owners[a - 1], owners[b - 1]) == (of_a, of_b) for a, b, of_a, of_b in picture["ties_after"]
    )
    live = (await site.get("/api/map/")).json
    assert owners == picture["targets"] == live["owners"] and live["verdict"] == "together"

    again = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert (again["status"], again["cause"]) == ("refused", "together")

    nodes.flips = False
    back = (await site.post(f"{URL}{done['id']}/rollback/")).json
    await until(lambda: nodes.loads_running)
    assert [holder.title for holder in experiments().holders] == ["The undo of a redistribution"]
    assert (back["before"], back["predicted"]) == (done["observed"], done["before"])
    back_picture = (await site.get(f"{URL}{back['id']}/picture/")).json
    assert (back_picture["owners"], back_picture["targets"]) == (owners, [1] * 30 + [2] * 30)
    assert (back_picture["groups"], back_picture["ties"]) == (picture["groups"], picture["ties"])
    assert back_picture["ties_after"] == []


@pytest.mark.parametrize(("limits", "is_planned_for"), [({}, True), ({"max_moves": 8}, False)])
async def test_the_map_knows_when_a_plan_had_to_leave_a_group_torn(
    site: Site, nodes: Nodes, limits: dict[str, int], is_planned_for: bool
) -> None:
    async def last_traffic() -> tuple[str, bool]:
        last = (await site.get("/api/map/now/")).json["last_traffic"]
        return last["verdict"], last["is_planned_for"]

    groups = [range(first, 61, 3) for first in (1, 2, 3)]  # three groups for two clusters
    nodes.record([[a, b] for group in groups for a in group for b in group if a < b], ago_s=15)
    assert await last_traffic() == ("scattered", False)
    await settled(site, (await site.post(URL, CLICK | limits | {"traffic": "recorded"})).json["id"])
    assert await last_traffic() == ("scattered", is_planned_for)


@pytest.mark.parametrize(("what", "is_load"), [(SCENARIO, False), (TESTSET, False), (BENCHMARK, True)])
async def test_click_plans_from_an_earlier_load_but_not_from_a_lesson(
    site: Site, nodes: Nodes, what: str, is_load: bool
) -> None:
    from bankweb.redistribution.traffic import loads

    loads()  # it listens from the site's start
    async with experiments().turn(Experiment(what, "inside each cluster", "/earlier/")):
        nodes.record([[1, 2], [2, 3], [3, 1], [31, 32], [32, 33], [33, 31]] * 25)
    ended = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert (ended["cause"], ended["own_traffic"]) == (("together", False) if is_load else (None, True))


@pytest.mark.long
@pytest.mark.parametrize(("is_slower", "status"), [(True, "planned"), (False, "done")])
async def test_the_button_asks_before_a_plan_that_would_slow_the_bank(site, nodes, is_slower, status):
    from bankweb.redistribution.planning.remarks import SLOWER

    if is_slower:  # all load is in one cluster, where everybody pays everybody
        rng = random.Random(1)
        nodes.record([rng.sample(range(1, 31), 2) for _ in range(2_000)])
    else:
        nodes.record_groups()
    await site.get("/?token=the-token", token=None)
    await site.form("/redistributions/", do="redistribute", traffic="auto")
    row = await settled(site, (await site.get(URL)).json["results"][0]["id"])
    assert (row["status"], SLOWER in row["remarks"]) == (status, is_slower)
    assert not experiments().holders
    if is_slower:
        assert not nodes.requests and not row["continues"]
        await site.form(f"/redistributions/{row['id']}/apply/")
        assert (await settled(site, row["id"]))["status"] == "done"


async def test_a_plan_without_a_load_neither_waits_to_measure_nor_shows_a_measurement(
    site, nodes, monkeypatch
):
    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 3_600.0)
    await store_plan(range(1, 4))
    await site.post(f"{URL}{PLAN_KEY}/apply/")
    assert (await settled(site, PLAN_KEY))["status"] == "done"
    await site.sign_in()
    assert "There was no load" in (await site.get(f"/redistributions/{PLAN_KEY}/", token=None)).text


async def test_load_runs_only_while_it_is_needed(site: Site, nodes: Nodes) -> None:
    key = (await site.post(URL, {**CLICK, "dry_run": True})).json["id"]
    planned = await settled(site, key)
    assert (planned["state"], planned["continues"], nodes.loads_running) == ("plan", False, 0)
    assert not experiments().holders
    nodes.flips = False
    await site.post(f"{URL}{key}/apply/")
    await until(lambda: nodes.loads_running and nodes.requests)
    await site.post(f"{URL}{key}/pause/")
    assert not nodes.loads_running
    await site.post(f"{URL}{key}/resume/")
    await until(lambda: nodes.loads_running)
    await restart_service()
    nodes.flips = True
    assert (await settled(site, key))["status"] == "done" and not nodes.loads_running


@pytest.mark.parametrize(("command", "status"), [("abort", "planned"), ("apply", "done")])
async def test_user_decides_while_the_plan_is_shown(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch, command: str, status: str
) -> None:
    from bankweb import tasks
    from bankweb.redistribution.moving.service import redistributions

    monkeypatch.setattr("bankweb.redistribution.moving.service.REST_S", 600.0)
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: redistributions().active.status == "planned" and not tasks._tasks)
    assert (await site.get("/api/map/now/")).json["redistribution"]["continues"]
    assert (await site.post(f"{URL}{key}/{command}/")).status == 200
    await until(lambda: redistributions().active is None)
    assert (await site.get(f"{URL}{key}/")).json["status"] == status
    assert not nodes.loads_running and not experiments().holders


async def test_click_ends_if_its_transfers_get_nowhere(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes, "record_groups", lambda: None)
    monkeypatch.setattr("bankweb.redistribution.planning.observing.PATIENCE_S", 0.05)
    ended = await settled(site, (await site.post(URL, CLICK)).json["id"])
    assert (ended["cause"], ended["own_traffic"], nodes.loads_running) == ("too_little", True, 0)
    assert not experiments().holders


async def lose_cluster_2(workers: dict[int, FakeWorker]) -> None:
    from bankweb.redistribution.outage import outage

    for node in (4, 5):
        await workers.pop(node).close()
    await until(outage)


async def test_a_cluster_that_is_down_is_named_and_nothing_begins(
    site: Site, nodes: Nodes, workers: dict[int, FakeWorker]
) -> None:
    await store_plan(range(1, 3))
    await lose_cluster_2(workers)
    for answer in await site.post(URL, CLICK), await site.post(f"{URL}{PLAN_KEY}/apply/"):
        assert answer.status == 503 and "cluster 2 is down" in answer.json["detail"]
    assert (await site.post(URL, {})).json["cause"] == "down"
    assert not nodes.loads_running and not nodes.requests and not experiments().holders


async def test_moves_say_which_cluster_they_wait_for_and_spend_nothing_meanwhile(
    site: Site, nodes: Nodes, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bankweb.redistribution.moving.execution.SAMPLE_S", 0.01)
    nodes.flips = False
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: nodes.requests)
    await lose_cluster_2(workers)
    await until(lambda: not nodes.loads_running)
    assert "cluster 2 is down" in (await site.get(f"{URL}{key}/")).json["reason"]
    nodes.flips = True
    done = await settled(site, key)
    assert (done["status"], done["reason"]) == ("done", None)


async def test_the_notice_names_the_cluster_that_keeps_the_moves_from_ending(site, nodes, workers):
    nodes.flips = False
    await site.post(URL, CLICK)
    await until(lambda: nodes.requests)
    await lose_cluster_2(workers)
    (holder,) = experiments().holders
    await site.sign_in()
    answer = await site.form("/experiments/end/", {"HX-Request": "true"}, page=holder.path)
    assert "cannot end yet: cluster 2 is down" in answer.text


async def test_abort_stops_the_own_load_although_a_batch_is_not_over(site: Site, nodes: Nodes) -> None:
    nodes.flips = False
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: nodes.requests)
    aborted = (await site.post(f"{URL}{key}/abort/")).json
    assert (aborted["ended"], nodes.loads_running) == (None, 0)


async def test_taking_back_twice_is_refused_at_once(site: Site, nodes: Nodes) -> None:
    await store_plan(range(1, 4))
    await site.post(f"{URL}{PLAN_KEY}/apply/")
    await settled(site, PLAN_KEY)
    await nodes.ask(4, "move", accounts=[3], to=1)  # somebody else has moved one back
    back = await settled(site, (await site.post(f"{URL}{PLAN_KEY}/rollback/")).json["id"])
    assert back["moves"] == [[2, 2, 1], [1, 2, 1]]
    assert (await site.post(f"{URL}{PLAN_KEY}/rollback/")).status == 409
    assert not experiments().holders


async def test_click_beside_another_experiment_is_refused_before_any_load(site: Site, nodes: Nodes) -> None:
    experiments().reserve_or_refuse(OTHER_EXPERIMENT)
    assert (await site.post(URL, CLICK)).status == 409
    experiments().release_bank(OTHER_EXPERIMENT)
    assert (await site.get(URL)).json["results"] == [] and not nodes.loads_running


async def test_enough_traffic_needs_no_load_but_ambient_transfers_are_not_enough(
    site: Site, nodes: Nodes
) -> None:
    from bankweb.ledger.background.ambient import ambient, ranges

    first, second = ranges()
    ambient().sent = 1
    nodes.record([[first.first, second.first], [first.last, second.last]] * 200)
    assert (await site.get("/api/map/now/")).json["source"] == "ambient"
    assert (await site.post(URL, {})).json["cause"] == "too_little"
    nodes.record_groups()
    assert not (await site.post(URL, {"traffic": "auto"})).json["own_traffic"]


async def test_ambient_transfers_do_not_measure_a_plan(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.background.ambient import ambient, ranges
    from bankweb.redistribution.traffic import gatherer, now_ms

    first, second = ranges()
    ambient().sent = 1
    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 0.0)
    await store_plan(range(1, 3))
    after_the_moves = traffic_report([[first.first, second.first]], now_ms() + 600_000)
    gatherer().traffic.add(1, after_the_moves)
    await site.post(f"{URL}{PLAN_KEY}/apply/")
    done = await settled(site, PLAN_KEY)
    assert (done["status"], done["observed"]) == ("done", None)


async def test_nothing_compiles_beside_a_redistribution(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.moving import service

    compilations: list[asyncio.Task[Any] | None] = []

    async def warm() -> None:
        compilations.append(asyncio.current_task())
        await asyncio.Event().wait()

    monkeypatch.setattr(service, "warm", warm)
    service.redistributions()._may_compile = True
    service.redistributions()._compile_if_idle()
    await until(lambda: compilations)
    nodes.flips = False
    key = (await site.post(URL, CLICK)).json["id"]
    await until(lambda: nodes.requests)
    assert [task.cancelled() for task in compilations] == [True]
    nodes.flips = True
    await settled(site, key)
    await until(lambda: len(compilations) == 2)


async def test_export_has_the_loads_and_does_not_fade(site: Site, nodes: Nodes) -> None:
    from consensus.redistribution.partitioner.hgr import parse

    nodes.record([[1, 31]] * 1_000, ago_s=86_400)
    graph = parse((await site.get("/api/map/traffic/")).text.encode(), "traffic.hgr")
    assert graph.net_weight.tolist() == [800]
    assert graph.vertex_weight.tolist() == [800, *[1] * 29, 800, *[1] * 29]


OTHER_PAIRS = [[a, a + 30] for a in range(1, 11)]


async def test_click_plans_for_the_users_thin_traffic_and_says_what_it_cannot_know(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.redistribution.partitioner.request.TRANSFERS_PER_ACCOUNT_MIN", 10.0)
    nodes.record(OTHER_PAIRS * 14 + [[a, a + 30] for a in range(11, 21)], ago_s=3_600)
    plan = await settled(site, (await site.post(URL, {**CLICK, "dry_run": True, "price": 2})).json["id"])
    assert (plan["status"], plan["own_traffic"], plan["before"]["window"]) == ("planned", False, 150)
    expected = plan["predicted"]
    assert (expected["unseen_pct"], expected["cross_shard_pct"], expected["accounts_seen"]) == (20, 20, 40)
    assert expected["low_pct"] < 20 < expected["high_pct"]
    assert expected["paid_after"] == pytest.approx(2 * len(plan["moves"]) / 0.8, abs=1)
    assert any("40 of 60 accounts" in remark for remark in plan["remarks"])
    asked = await settled(site, (await site.post(URL, {**CLICK, "traffic": "own"})).json["id"])
    assert (asked["status"], asked["own_traffic"]) == ("done", True)


async def test_a_program_that_sends_after_the_own_load_gets_a_window_of_its_own(
    site: Site, nodes: Nodes
) -> None:
    await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    nodes.record(OTHER_PAIRS * 20, ago_s=-1)
    plan = await settled(site, (await site.post(URL, {**CLICK, "dry_run": True})).json["id"])
    assert (plan["own_traffic"], plan["before"]["window"], len(plan["moves"])) == (False, 200, 10)


async def test_plans_follow_a_drift_that_old_traffic_would_hide(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.models import Trigger
    from bankweb.redistribution.moving.trigger import AutomaticTrigger
    from bankweb.redistribution.traffic import gatherer, now_ms

    stopped_ms = now_ms()  # the traffic must not age while a slow machine plans
    monkeypatch.setattr("bankweb.redistribution.traffic.now_ms", lambda: stopped_ms)
    nodes.record([[a, a + 1] for a in range(1, 60, 2)] * 200, ago_s=20)
    nodes.record([[a, a + 30] for a in range(1, 31)] * 40, ago_s=1)
    by_hand = (await site.post(URL, {})).json
    assert by_hand["before"]["cross_shard_pct"] == 100 and by_hand["predicted"]["cross_shard_pct"] < 10
    await AutomaticTrigger().check_window(Trigger(on=True), gatherer().figures(5.0))
    automatic = await settled(site, (await site.get(URL)).json["results"][0]["id"])
    assert (automatic["origin"], automatic["status"]) == ("automatic", "done")
    assert gatherer().figures(5.0)["cross_shard_pct"] < 10


async def test_a_small_window_is_not_judged_by_its_last_few_transfers(site: Site, nodes: Nodes) -> None:
    nodes.record([[1, 2]] * 48 + [[3, 33]] * 72)  # of a bulk, the transfers across clusters end last
    assert (await site.post(URL, {})).json["before"]["cross_shard_pct"] == 60


async def test_few_transfers_are_brought_together_exactly(site: Site, nodes: Nodes) -> None:
    assert (await site.post(URL, {"traffic": "few"})).json["cause"] == "too_little"
    transfers = [[1, 31], [2, 32], [3, 4]]
    nodes.record(transfers)
    assert (await site.get("/api/map/now/")).json["few"] == {"transfers": transfers, "crossing": 2}
    assert (await site.get("/api/map/")).json["verdict"] == "few"
    done = await settled(site, (await site.post(URL, {"traffic": "few", "dry_run": False})).json["id"])
    assert (done["method"], len(done["moves"]), done["own_traffic"]) == ("exact", 2, False)
    assert (done["before"]["cross_shard_pct"], done["observed"]["cross_shard_pct"]) == (66.667, 0.0)
    assert (await site.get("/api/map/now/")).json["few"] is None
    partners = (await site.get("/api/map/accounts/1/")).json
    assert partners["partners"] == [
        {"account": 31, "name": None, "cluster": partners["cluster"], "transactions": 1}
    ]


async def test_names_are_on_the_map_in_moves_and_in_the_export(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    from consensus.redistribution.partitioner.hgr import parse

    for module in ("map.pictures", "planning.making", "planning.exchange"):
        monkeypatch.setattr(f"bankweb.redistribution.{module}.names", lambda: {1: "Zoë\n2", 31: "Bob"})
    nodes.record([[1, 31]] * 9)
    plan = (await site.post(URL, {"traffic": "few"})).json
    [move] = (await site.get(f"{URL}{plan['id']}/moves/")).json["results"]
    assert plan["names"] == {str(move["account"]): move["name"]} and move["name"] in ("Zoë\n2", "Bob")
    nodes.record([[1, other] for other in range(2, 61)])
    card = (await site.get("/api/map/accounts/1/?limit=1")).json
    assert (card["partner_count"], [one["name"] for one in card["partners"]]) == (59, ["Bob"])
    assert (await site.get("/api/map/")).json["names"]["1"] == card["name"] == "Zoë\n2"
    export = (await site.get("/api/map/traffic/")).text
    assert '% 31 "Bob"\n' in export and parse(export.encode(), "traffic.hgr").vertices == 60


async def test_uploaded_partition_is_judged_on_held_back_traffic_and_applied(
    site: Site, nodes: Nodes
) -> None:
    assert (await site.get("/api/map/traffic/")).status == 409
    nodes.record_groups()
    header, *nets = (await site.get("/api/map/traffic/?vertex_weights=false")).text.splitlines()
    shown = sum(int(net.split()[0]) for net in nets)
    assert header == "90 60 1" and shown == pytest.approx(0.8 * 630, abs=3)
    ours = (await site.post(URL, {})).json
    partition = "".join(f"{account % 30 // 2 % 2}\n" for account in range(60)).encode()
    theirs = (await site.post(f"{URL}partition/", partition, headers=TEXT)).json
    assert (theirs["method"], theirs["predicted"]["cross_shard_pct"]) == ("uploaded", 0.0)
    assert theirs["predicted"]["window"] == theirs["ours"]["window"] == pytest.approx(630 - shown, abs=6)
    crowded = (await site.post(f"{URL}partition/", b"0\n" * 60, headers=TEXT)).json
    assert theirs["remarks"] == [] and "100 % more load" in crowded["remarks"][0]
    await site.post(f"{URL}{theirs['id']}/apply/")
    assert (await settled(site, theirs["id"]))["progress"]["moved"] == 30
    assert (await site.post(f"{URL}{ours['id']}/apply/")).status == 409, "its accounts are no longer there"


async def test_uploaded_partition_meets_the_drift_that_its_export_lacks(site: Site, nodes: Nodes) -> None:
    nodes.record([[1, 31]] * 400, ago_s=2)
    nodes.record([[1, 32]] * 100)
    assert (await site.get("/api/map/traffic/?vertex_weights=false")).text.splitlines()[1:] == ["400 1 31"]
    partition = b"0\n" * 31 + b"1\n" * 29
    theirs = (await site.post(f"{URL}partition/", partition, headers=TEXT)).json
    assert theirs["predicted"]["cross_shard_pct"] == theirs["ours"]["cross_shard_pct"] == 100


@pytest.mark.parametrize(
    ("data", "line"),
    [(b"", None), (b"0\n" * 59, None), (b"0\n" * 61, 61), (b"0\n2\n", 2), (b"0\n-1\n", 2), (b"90 60 1\n", 1)],
)
async def test_bad_partition_names_its_line(site: Site, nodes: Nodes, data: bytes, line: int | None) -> None:
    answer = await site.post(f"{URL}partition/", data, headers=TEXT)
    assert (answer.status, answer.json["field"], answer.json.get("line")) == (400, "file", line)


async def test_click_ends_if_its_transfers_flow_but_teach_nothing(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.traffic import loads

    monkeypatch.setattr(loads(), "reset_ms", float("inf"))  # it hides all traffic from the window
    monkeypatch.setattr("bankweb.redistribution.planning.observing.RATE_SPAN_S", 3.0)
    monkeypatch.setattr("bankweb.redistribution.planning.observing.PATIENCE_S", 0.2)
    ended = await settled(site, (await site.post(URL, CLICK | {"traffic": "own"})).json["id"])
    assert (ended["cause"], nodes.loads_running) == ("too_little", 0)


async def test_plan_from_before_a_reset_or_restore_is_not_applied(
    site: Site, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("redistribution.moving.service", "ledger.undone"):
        monkeypatch.setattr(f"bankweb.{module}.incarnation", lambda: present)
    present = 1
    nodes.record([[1, 31], [2, 32]])
    plan = (await site.post(URL, {"traffic": "few", "dry_run": True})).json
    page_url, apply_url = f"/redistributions/{plan['id']}/", f"/redistributions/{plan['id']}/apply/"
    assert plan["status"] == "planned" and apply_url in (await site.get(page_url)).text
    present = 2
    refusal = await site.post(f"/api{apply_url}")
    assert refusal.status == 409 and "reset or restored" in refusal.json["detail"]
    assert apply_url not in (await site.get(page_url)).text and not nodes.requests


@pytest.mark.parametrize("path", ["/", "/shards/"])
async def test_a_bank_of_one_cluster_offers_no_redistribution(site, settings, tmp_path, path):
    from bankweb.orchestration import bank
    from consensus.protocol import topology_file

    assert 'value="redistribute"' in (await site.get(path)).text
    one_cluster = tmp_path / "one.yaml"
    one_cluster.write_text(topology_file.dump(topology_file.generate(clusters=1, nodes=6, accounts=60)))
    settings.BANK_TOPOLOGY = str(one_cluster)
    bank.forget()
    page = await site.get(path)
    assert page.status == 200 and "Redistribute" not in page.text and 'value="plan"' not in page.text


async def test_a_plan_that_is_stopped_has_the_effect_of_the_moves_made(site: Site, nodes: Nodes) -> None:
    from bankweb.redistribution.moving.service import redistributions

    nodes.record([[1, 31], [2, 32], [29, 59], [30, 60]] * 50, ago_s=30.0)
    await store_plan(range(1, 31))
    nodes.flips = False
    await site.post(f"{URL}{PLAN_KEY}/apply/")
    await until(lambda: redistributions().moving())
    await site.post(f"{URL}{PLAN_KEY}/abort/")
    nodes.flips = True
    stopped = await settled(site, PLAN_KEY)
    assert 2 <= stopped["progress"]["moved"] < 29 and stopped["observed"] is None
    effect = stopped["last_traffic"]
    assert (effect["before_pct"], effect["after_pct"]) == (100, pytest.approx(50, abs=15)), "of a sample"
    assert "of 30 moves were made" in stopped["remarks"][0]
