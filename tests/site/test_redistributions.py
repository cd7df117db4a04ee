"""Steering a redistribution, and what a site that starts again makes of it; the cluster is a stand-in."""

from __future__ import annotations

import asyncio
import datetime
import re
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from bankweb.identity import action_log
from bankweb.orchestration.experiments import SCENARIO, Experiment, experiments
from tests.site.database_faults import DatabaseFaults
from tests.site.fakes import Site, until

STORY = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
KEY = "ab" * 16
FIGURES = {"cross_shard_pct": 66.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0, "window": 100}


class Leader:
    """Node 1 leads cluster 1. Parts are under way until ``over``; ``asked`` holds their numbers."""

    def __init__(self) -> None:
        self.over = False
        self.asked: list[int] = []

    async def ask(self, node: int, name: str, **arguments: Any) -> Any:
        if name != "move" or node != 1:
            return None
        self.asked.append(arguments["part"])
        taken = arguments["accounts"] if self.over else []
        return {"leads": True, "over": self.over, "phase": "flipped", "taken": taken, "out_ms": None}


@pytest.fixture
async def leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Leader]:
    from bankweb.redistribution import service, traffic

    async def warm() -> bool:
        return True

    standing = Leader()
    monkeypatch.setattr("bankweb.redistribution.planning.is_warm", warm)
    monkeypatch.setattr("bankweb.redistribution.planning.refusal_of", lambda _: "")
    traffic.gatherer.cache_clear()
    service.redistributions.cache_clear()
    monkeypatch.setattr(service, "ask", standing.ask)
    monkeypatch.setattr(service, "VERIFY_S", 0.0)
    yield standing
    await service.redistributions().close()
    service.redistributions.cache_clear()
    traffic.gatherer.cache_clear()


def remembered(transactions: list[list[int]], now_ms: float) -> dict[str, Any]:
    """What a node tells of ``transactions``, by their accounts, that it saw just now."""
    nothing = {"first": 0, "next": 0, "total": 0, "data": b""}
    count = len(transactions)
    sets = {"first": 0, "next": count, "total": count, "rows": transactions}
    return {"started_ms": 1, "now_ms": now_ms, "marks": [], "pairs": nothing, "sets": sets, "reads": nothing}


async def planned(accounts: range) -> None:
    """A plan that takes ``accounts`` from cluster 1 to cluster 2."""
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution

    moves = [[account, 1, 2, 1, 0, 1, 1] for account in accounts]
    plan = records.packed({"moves": moves, "table": [], "method": "flat"})
    row = Redistribution(
        key=KEY, status="planned", origin="hand", actor="", created=records.now(), plan=plan, total=len(moves)
    )
    await records.add(row)


async def said(site: Site) -> dict[str, Any]:
    body: dict[str, Any] = (await site.get(f"/api/redistributions/{KEY}/")).json
    return body


async def starts_again() -> None:
    """The site's process ends and another begins, as far as redistributions know."""
    from bankweb.redistribution import service

    await service.redistributions().close()
    service.redistributions.cache_clear()
    await service.redistributions().resume_unfinished()


async def over(site: Site) -> dict[str, Any]:
    from bankweb.redistribution.service import redistributions

    await until(lambda: redistributions().execution is None)
    return await said(site)


async def test_a_plan_outlives_the_request_that_asked_for_it(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import service

    asked, go = asyncio.Event(), asyncio.Event()

    async def slow_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        asked.set()
        await go.wait()
        return {
            "status": "refused",
            "reason": "r",
            "id": "",
            "moves": [],
            "before": FIGURES,
            "predicted": FIGURES,
        }, []

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", slow_plan)
    request = asyncio.create_task(service.redistributions().plan({}, ""))
    await asked.wait()
    request.cancel()  # the client hung up
    await asyncio.wait([request])
    go.set()
    await until(lambda: not service.redistributions()._tasks)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["status"] == "refused"


async def test_the_first_plan_of_an_installation_says_what_it_waits_for(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import service

    begun: list[bool] = []
    pages: list[str] = []
    await site.sign_in()

    async def cold() -> bool:
        return False

    async def compile_the_rest() -> None:
        begun.append(service.redistributions().planning is None)

    async def plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        planning = service.redistributions().planning
        assert planning is not None
        pages.append((await site.get(f"/redistributions/{planning.key}/", token=None)).text)
        refused = {"status": "refused", "reason": "r", "id": "", "moves": []}
        return {**refused, "before": FIGURES, "predicted": FIGURES}, []

    monkeypatch.setattr("bankweb.redistribution.planning.is_warm", cold)
    monkeypatch.setattr("bankweb.redistribution.planning.warm", compile_the_rest)
    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", plan)
    await service.redistributions().plan({}, "")
    await until(lambda: bool(begun))
    assert begun == [True], "once, when the plan was made"
    assert "compiled first, once per installation" in pages[0]
    assert not service.redistributions().compiling


async def refused_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
    made = {"status": "refused", "reason": "r", "id": "", "moves": []}
    return {**made, "before": dict(FIGURES), "predicted": dict(FIGURES)}, []


async def test_a_plan_ends_once_the_database_takes_it(
    site: Site, leader: Leader, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb import decisions
    from bankweb.redistribution import service

    async def plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        database.fail("full", 1)
        return await refused_plan()

    monkeypatch.setattr(decisions, "RETRY_S", 0.001)
    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", plan)
    await site.sign_in()
    answer = await site.form("/redistributions/", do="plan")
    await until(lambda: service.redistributions().planning is None)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["id"] in answer.headers["location"]
    assert row["status"] == "planning"
    database.heal()
    await until(lambda: not service.redistributions()._tasks)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["status"] == "refused"


async def test_a_plan_that_fails_is_in_the_log(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    from bankweb.redistribution import service

    async def broken(*_: Any) -> None:
        raise RuntimeError("a defect")

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", broken)
    await site.sign_in()
    await site.form("/redistributions/", do="plan")
    await until(lambda: not service.redistributions()._tasks)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert (row["status"], row["reason"]) == ("failed", "the site's log says why")
    assert f"plan {row['id']} failed" in caplog.messages


async def test_the_time_of_an_earlier_search_is_not_that_of_a_new_plan(site: Site, leader: Leader) -> None:
    from bankweb.redistribution import pages, service

    service.redistributions().search_began -= datetime.timedelta(hours=1)
    planning = pages._planning_progress(await service.redistributions().begin_plan({}, ""))
    assert planning is not None
    assert planning["seconds"] < 1_800


async def test_too_little_traffic_is_refused_without_a_search(site: Site) -> None:
    from bankweb.redistribution import service, traffic

    service.redistributions.cache_clear()
    traffic.gatherer.cache_clear()
    traffic.gatherer().traffic.add(1, remembered([[1, 2], [3, 59]], traffic.now_ms()))
    body = (await site.post("/api/redistributions/", {})).json
    assert body["reason"].startswith("window too thin: 2 transactions over 4 accounts")
    assert (body["before"]["cross_shard_pct"], body["before"]["window"]) == (50.0, 2)
    await site.sign_in()
    page = (await site.get(f"/redistributions/{body['id']}/", token=None)).text
    assert "Start the load and plan again" in page
    traffic.gatherer.cache_clear()
    service.redistributions.cache_clear()


async def test_a_plan_without_a_gain_says_what_to_do_next(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def useless(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        reason = "no structure: 26.6 % of the transactions cross clusters now, and …"
        before, after = {**FIGURES, "cross_shard_pct": 25.9}, {**FIGURES, "cross_shard_pct": 28.9}
        made = {"status": "refused", "reason": reason, "id": "", "moves": [], "table": []}
        return {**made, "before": before, "predicted": after}, []

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", useless)
    monkeypatch.setattr(
        "bankweb.redistribution.planning.likely_refusal", lambda *_: "as the page said before"
    )
    key = (await site.post("/api/redistributions/", {})).json["id"]
    await site.sign_in()
    page = (await site.get(f"/redistributions/{key}/", token=None)).text
    assert "25.9 % of the transactions cross clusters now" in page and "28.9 % would" in page
    assert "The likely cause: as the page said before." in page
    assert "26.6" not in page, "the table has the same figures as the text"
    assert 'value="load-plan">Start the load and plan again</button>' in " ".join(page.split())
    assert "The plan is being made" not in page
    state = await site.get(f"/redistributions/{key}/", token=None, headers={"hx-request": "true"})
    assert state.headers["hx-refresh"] == "true", "the rest of an open page still says that it is being made"


async def test_a_search_can_be_stopped(site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    searching, ended = asyncio.Event(), asyncio.Event()

    async def endless(*_: Any) -> Any:
        searching.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", endless)
    asked = asyncio.create_task(site.post("/api/redistributions/", {}))
    await asyncio.wait_for(searching.wait(), 20)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    page = " ".join((await site.get(f"/redistributions/{row['id']}/")).text.split())
    assert "after 5 minutes it is given up" in page and "Stop here" in page
    assert re.search('data-step="now" aria-current="step"> <span[^>]*></span>find groups', page)
    assert (await site.post(f"/api/redistributions/{row['id']}/abort/")).status == 200
    made = (await asyncio.wait_for(asked, 20)).json
    assert ended.is_set(), "the partitioner is ended, too"
    assert (made["status"], made["progress"]["moved"]) == ("aborted", 0)
    assert "stopped while searching for a placement" in made["reason"]


async def test_every_plan_is_in_the_action_log(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import service

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", refused_plan)
    await site.sign_in()
    await site.form("/redistributions/", do="plan")
    await until(lambda: not service.redistributions()._tasks)
    assert await entries() == ["sign-in", "redistribution-plan"]
    await site.post("/api/redistributions/", {})
    assert await entries() == ["sign-in", *["redistribution-plan"] * 2]


@pytest.mark.parametrize("body", [{"seed": None}, {"max_moves": None}, {"epsilon": None}, {"price": "1"}])
async def test_what_is_no_number_is_refused(site: Site, leader: Leader, body: dict[str, Any]) -> None:
    answer = await site.post("/api/redistributions/", body)
    assert (answer.status, [answer.json["field"]]) == (400, list(body))


@pytest.mark.long
async def test_an_abort_outlives_the_site(site: Site, leader: Leader) -> None:
    await planned(range(1, 31))
    assert (await site.post(f"/api/redistributions/{KEY}/apply/")).status == 200
    await until(lambda: bool(leader.asked))
    answer = await site.post(f"/api/redistributions/{KEY}/abort/")
    assert (answer.json["status"], answer.json["ended"]) == ("aborted", None)
    for command in ("pause", "resume", "apply", "rollback"):
        refused = await site.post(f"/api/redistributions/{KEY}/{command}/")
        assert (refused.status, refused.json["code"]) == (409, "conflict"), command

    await starts_again()
    leader.over = True
    body = await over(site)
    assert body["status"] == "aborted"
    assert body["ended"] is not None
    first = len(set(leader.asked))
    assert body["progress"]["moved"] < 30, "no further part was begun"
    assert first == 1
    assert (await site.post(f"/api/redistributions/{KEY}/rollback/")).status == 200


@pytest.mark.long
async def test_a_pause_outlives_the_site_and_a_resume_moves_the_rest(site: Site, leader: Leader) -> None:
    await planned(range(1, 31))
    await site.post(f"/api/redistributions/{KEY}/apply/")
    await until(lambda: bool(leader.asked))
    assert (await site.post(f"/api/redistributions/{KEY}/pause/")).json["status"] == "paused"
    await starts_again()
    leader.over = True
    assert (await said(site))["status"] == "paused"
    assert (await site.post(f"/api/redistributions/{KEY}/resume/")).json["status"] == "running"
    body = await over(site)
    assert (body["status"], body["progress"]["moved"]) == ("done", 30)


async def test_what_was_seen_counts_however_long_the_nodes_take_to_tell(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import service, traffic

    clock_ms = 1_000_000.0
    here = traffic.gatherer()

    async def slowly(**_: Any) -> None:
        nonlocal clock_ms
        here.traffic.add(1, remembered([[1, 2], [1, 2]], clock_ms))
        clock_ms += 8_000

    for module in (service, traffic):
        monkeypatch.setattr(module, "now_ms", lambda: clock_ms)
    monkeypatch.setattr(service, "VERIFY_S", 0.1)
    monkeypatch.setattr(here, "gather", slowly)
    leader.over = True
    await planned(range(1, 3))
    await site.post(f"/api/redistributions/{KEY}/apply/")
    assert (await over(site))["observed"]["window"] == 2


async def test_what_only_watches_cannot_be_paused(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import service

    monkeypatch.setattr(service, "VERIFY_S", 600.0)
    leader.over = True
    await planned(range(1, 3))
    await site.post(f"/api/redistributions/{KEY}/apply/")
    await until(lambda: service.redistributions().execution.phase == "verify")
    refused = await site.post(f"/api/redistributions/{KEY}/pause/")
    assert (refused.status, refused.json["detail"]) == (409, "cannot pause: moving is done")
    assert (await said(site))["status"] == "running"


async def test_it_has_the_bank_while_it_moves_and_not_while_it_is_paused(site: Site, leader: Leader) -> None:
    await planned(range(1, 31))
    experiments().reserve_or_refuse(STORY)
    refused = await site.post(f"/api/redistributions/{KEY}/apply/")
    assert (refused.status, "Kill the leader" in refused.json["detail"]) == (409, True)
    experiments().release_bank(STORY)
    await site.post(f"/api/redistributions/{KEY}/apply/")
    await until(lambda: bool(leader.asked))
    [holder] = experiments().holders
    assert (holder.what, holder.path) == ("redistribution", f"/redistributions/{KEY}/")
    await site.post(f"/api/redistributions/{KEY}/pause/")
    experiments().reserve_or_refuse(STORY)
    assert (await site.post(f"/api/redistributions/{KEY}/resume/")).status == 409
    assert (await said(site))["status"] == "paused"
    experiments().release_bank(STORY)
    await site.post(f"/api/redistributions/{KEY}/resume/")
    assert experiments().holders == [holder]
    leader.over = True
    await over(site)
    assert experiments().holders == []


async def test_a_plan_is_in_the_trace_with_its_trial_and_its_end(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from bankweb.redistribution import service

    moves = [[account, 1, 2, 1, 0, 1, 1] for account in range(1, 31)]
    rows = [[vertex, 0, 1, 8] for vertex in range(100)]
    quality = {"k": "hg.quality", "km1": 7, "imbalance": 0.01}
    events = [
        {"k": "hg.level", "level": 1, "vertices": 40, "trial": True},
        {"k": "hg.moves", "level": 1, "moves": rows, "trial": True},
        quality,
    ]

    async def make(sample: Any, placement: Any, options: Any, heard: Any) -> Any:
        for event in events:
            heard(event)
        after = {**FIGURES, "cross_shard_pct": 10.0}
        return {
            "status": "planned", "reason": "", "id": "d", "moves": moves, "table": [], "method": "flat",
            "before": dict(FIGURES), "predicted": after,
        }, events  # fmt: skip

    monkeypatch.setattr("bankweb.redistribution.planning.make_plan", make)
    monkeypatch.setattr(type(service.watch()), "tps", lambda *_: 100.0)
    body = (await site.post("/api/redistributions/", {"dry_run": True})).json
    assert body["before"]["throughput_tps"] == 100.0
    assert body["predicted"]["throughput_tps"] == pytest.approx(
        100 * (1 + 2.7 * 0.66) / (1 + 2.7 * 0.1), abs=0.1
    )
    state = live_feed().state
    assert state["hg"]["plan"] == body["id"]
    assert (state["hg"]["moved"], state["hg"]["trial"], state["hg"]["is"]) == (100, False, "quality")
    assert [(one["k"], one.get("moves")) for one in state["feed"] if one["k"].startswith("mig")] == [
        ("mig.plan", 30)
    ]
    leader.over = True
    await site.post(f"/api/redistributions/{body['id']}/apply/")
    await until(lambda: service.redistributions().execution is None)
    assert live_feed().state["plans"][0]["state"] == "done"
    ended = (await site.get(f"/api/redistributions/{body['id']}/")).json
    assert [row[0] for row in ended["series"][:10]] == [float(-ago) for ago in range(10, 0, -1)]
    levels = (await site.get(f"/api/redistributions/{body['id']}/levels/")).json
    assert [event.get("trial", False) for event in levels["events"]] == [True, True, False]


async def test_why_an_account_moved(site: Site, leader: Leader) -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.account_moves import moves_of
    from bankweb.redistribution.models import Redistribution
    from bankweb.redistribution.traffic import gatherer

    moves = [[11, 1, 2, 9, 3, 12, 30], [12, 1, 2, 7, 1, 8, 10], [13, 1, 2, 5, 0, 5, 5]]
    plan = {
        "moves": moves,
        "table": [],
        "method": "flat",
        "weights": [[60, 40], [30, 30]],
        "partners": [[[40, 6, 2], [12, 4, 1]], [[11, 4, 2]]],
    }
    row = Redistribution(
        key=KEY, status="planned", origin="hand", actor="", created=records.now(), total=3,
        plan=records.packed(plan), before=FIGURES,
    )  # fmt: skip
    await records.add(row)
    told = (await site.get(f"/api/redistributions/{KEY}/moves/11/")).json
    assert (told["place"], told["saved"], told["partners_there"], told["partners_here"]) == (1, 9, 12, 3)
    assert told["partners"] == [
        {"account": 40, "transactions": 6, "cluster": 2, "follows": False, "preceded": False},
        {"account": 12, "transactions": 4, "cluster": 1, "follows": True, "preceded": False},
    ]
    assert told["load_pct"] == [
        {"cluster": 1, "before": 60.0, "after": 30.0},
        {"cluster": 2, "before": 40.0, "after": 70.0},
    ]
    second = (await site.get(f"/api/redistributions/{KEY}/moves/12/")).json
    assert second["load_pct"][0] == {"cluster": 1, "before": 30.0, "after": 20.0}
    third = (await site.get(f"/api/redistributions/{KEY}/moves/13/")).json
    assert (third["from_plan"], third["partners"], third["part"]) == (False, [], None)
    assert (await site.get(f"/api/redistributions/{KEY}/moves/14/")).status == 404

    leader.over = True
    await site.post(f"/api/redistributions/{KEY}/apply/")
    await over(site)
    told = (await site.get(f"/api/redistributions/{KEY}/moves/11/")).json
    assert (told["moved"], told["phase"], told["together"]) == (True, "flipped", 3)
    (move,) = await moves_of(11)
    assert (move["source"], move["target"], move["phase"]) == (1, 2, "done")
    assert move["text"].startswith("12 of its transactions were with accounts of cluster 2, 3 with")
    assert move["url"] == f"/redistributions/{KEY}/?account=11#why"
    assert await moves_of(14) == []
    await site.sign_in()
    first = (await site.get("/redistributions/", token=None)).text
    assert f'<a href="{move["url"]}">11</a>' in first, "the answer is one click away"
    asked = await site.get("/redistributions/?account=11", token=None)
    assert asked.headers["location"] == move["url"]
    other = (await site.get("/redistributions/?account=14", token=None)).text
    assert "Account 14 has not moved. It lives in cluster 1" in other
    gatherer().placement.update(14, 2, 1)
    other = (await site.get("/redistributions/?account=14", token=None)).text
    assert "Account 14 has moved once, by a scenario or a command" in other
    assert "It began in cluster 1." in other and "It lives in cluster 2" in other
    page = (await site.get(f"/redistributions/{KEY}/?account=11", token=None)).text
    assert "Why account 11 moved" in page
    fragment = await site.get(
        f"/redistributions/{KEY}/?account=x", token=None, headers={"hx-request": "true"}
    )
    assert "an account is a number" in fragment.text
    assert "<html" not in fragment.text
    stays = (await site.get(f"/redistributions/{KEY}/?account=14", token=None)).text
    assert "Why account 14 stays" in stays
    assert "It has had no transactions lately" in stays
    beyond = (await site.get(f"/redistributions/{KEY}/?account=99999999", token=None)).text
    assert "the bank has accounts 1 to" in beyond


async def test_why_an_account_stays(site: Site, leader: Leader) -> None:
    """Its partners count where the plan puts them."""
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution
    from bankweb.redistribution.reasons import explain_staying
    from bankweb.redistribution.traffic import gatherer

    far = gatherer().placement.accounts
    gatherer().traffic.add(1, remembered([[1, 2], [1, 2], [1, 3], [1, far]], 2**50))
    here, there = gatherer().placement.owner(1), gatherer().placement.owner(far)

    def plan(moves: list[list[int]]) -> Redistribution:
        return Redistribution(key=KEY, plan=records.packed({"moves": moves}))

    told = await explain_staying(plan([]), 1)
    assert told == {
        "account": 1,
        "cluster": here,
        "clusters": [{"cluster": here, "transactions": 3}, {"cluster": there, "transactions": 1}],
        "transactions": 4,
        "best": True,
    }
    told = await explain_staying(plan([[2, here, there, 1, 0, 1, 1]]), 1)
    assert told["clusters"][0] == {"cluster": there, "transactions": 3}
    assert not told["best"]


async def test_an_account_that_a_scenario_moved_says_why_and_what_it_saves(
    site: Site, leader: Leader
) -> None:
    from bankweb.redistribution.account_moves import describe_placement
    from bankweb.redistribution.traffic import gatherer, loads, now_ms

    loads.cache_clear()
    far = gatherer().placement.accounts
    rows = [[1, far], [1, far], [1, far - 1], [1, 2]]
    gatherer().traffic.add(1, remembered(rows, now_ms() - 1_000))
    await gatherer().gather()  # the first one reads the map anew
    gatherer().placement.update(1, 2, 1)
    words = await describe_placement(1)
    assert "It began in cluster 1." in words and "It lives in cluster 2" in words
    assert "3 of them would cross clusters; 1 do now, so 2 fewer need two-phase commit" in words


async def test_recent_transactions_are_all_counted_until_the_bank_is_reset(
    site: Site, leader: Leader
) -> None:
    from bankweb import store
    from bankweb.redistribution.account_moves import describe_placement
    from bankweb.redistribution.traffic import gatherer, loads, now_ms

    loads.cache_clear()
    far = gatherer().placement.accounts
    for node in range(1, 7):
        gatherer().traffic.add(node, remembered([[1, 2], [1, far]], now_ms() - 540_000))
    loads().on_report(1, {"incarnation": 1}, [], 0)
    loads().on_event({"k": "experiment", "phase": "begin", "what": "benchmark"})
    words = await describe_placement(1)
    assert "6 with cluster 1, 6 with cluster 2" in words, "a window would have left most of them out"
    assert "reset" not in words
    loads().on_report(1, {"incarnation": 2}, [], 0)
    words = await describe_placement(1)
    assert words.startswith("Account 1 has not moved. It lives in cluster 1, and has no recent transactions.")
    assert re.search(r"The bank was reset on .* UTC: every account went back to its first cluster", words)
    await action_log.record("local", "reset", {"incarnation": 2, "scenario": "Learn and move"}, "ok")
    assert "UTC by the scenario “Learn and move”: every account" in await describe_placement(1)
    noticed = loads().reset_ms
    await store.writer().write(lambda rows: [None] * len(rows), "written after the reset")
    loads.cache_clear()
    await loads().load_last_reset()
    assert loads().reset_ms == noticed, "a site that starts afterwards knows it, too"
    loads.cache_clear()


@pytest.mark.parametrize("use", [1, 2, 3])
async def test_an_apply_is_stored_with_its_entry_in_the_log_or_not_at_all(
    site: Site, leader: Leader, database: DatabaseFaults, use: int
) -> None:
    from bankweb.redistribution.service import redistributions

    await planned(range(1, 3))
    database.fail("full", use)
    answer = await site.post(f"/api/redistributions/{KEY}/apply/")
    begun = redistributions().execution is not None
    database.heal()
    assert (answer.status == 200) == begun
    assert ((await said(site))["status"] != "planned") == begun
    assert await entries() == (["redistribution-apply"] if begun else [])


@pytest.mark.parametrize("use", [1, 2, 3])
async def test_the_trigger_is_switched_with_its_entry_in_the_log_or_not_at_all(
    site: Site, database: DatabaseFaults, use: int
) -> None:
    from bankweb.redistribution import records

    database.fail("full", use)
    answer = await site.post("/api/redistributions/automatic/", {"on": True})
    database.heal()
    on = (await records.trigger()).on
    assert (answer.status == 200) == on
    assert await entries() == (["redistribution-automatic"] if on else [])


async def entries() -> list[str]:
    """Commands in the action log, oldest first."""
    from bankweb import store
    from bankweb.identity.models import Action

    return await store.read(lambda: list(Action.objects.order_by("id").values_list("command", flat=True)))


async def test_a_refused_rollback_does_not_begin_to_store_itself(
    site: Site, leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import records

    await planned(range(1, 3))
    await records.change(await records.find(KEY), status="done", moved=2, ended=records.now())
    add = Mock()
    monkeypatch.setattr(records, "add", add)
    experiments().reserve_or_refuse(STORY)
    try:
        assert (await site.post(f"/api/redistributions/{KEY}/rollback/")).status == 409
    finally:
        experiments().release_bank(STORY)
    add.assert_not_called()
