"""Planning and controlling a redistribution of accounts, also across a site restart. The nodes are fakes."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from bankweb.identity import action_log
from bankweb.orchestration.experiments import SCENARIO, Experiment, experiments
from tests.site.database_faults import DatabaseFaults
from tests.site.fakes import Site, until

OTHER_EXPERIMENT = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
PLAN_KEY = "ab" * 16
FIGURES = {"cross_shard_pct": 66.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0, "window": 100}


class FakeLeader:
    """Plays node 1, the leader of cluster 1, which is asked to move each part (batch) of a plan."""

    def __init__(self) -> None:
        self.finishes_parts = False
        self.requested_parts: list[int] = []

    async def ask(self, node: int, name: str, **arguments: Any) -> Any:
        from bankweb.redistribution.traffic import gatherer

        if name != "move" or node != 1:
            return None
        self.requested_parts.append(arguments["part"])
        moved_accounts = arguments["accounts"] if self.finishes_parts else []
        for account in moved_accounts:
            gatherer().placement.update(account, arguments["to"], 1)
        return {
            "leads": True,
            "over": self.finishes_parts,
            "phase": "flipped",  # the accounts now belong to the target cluster
            "taken": moved_accounts,
            "batch": 1,
            "out_ms": None,
        }


@pytest.fixture
async def leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[FakeLeader]:
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import service

    fake_leader = FakeLeader()
    monkeypatch.setattr("bankweb.redistribution.planning.making.refusal_of", lambda _: "")
    traffic.gatherer.cache_clear()
    service.redistributions.cache_clear()
    monkeypatch.setattr("bankweb.redistribution.moving.execution.ask", fake_leader.ask)
    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 0.0)
    yield fake_leader
    await service.redistributions().close()
    service.redistributions.cache_clear()
    traffic.gatherer.cache_clear()


def traffic_report(transactions: list[list[int]], now_ms: float) -> dict[str, Any]:
    """A node's traffic report at ``now_ms``. Each of the ``transactions`` is a list of account numbers."""
    no_rows = {"first": 0, "next": 0, "total": 0, "data": b""}
    count = len(transactions)
    sets = {"first": 0, "next": count, "total": count, "rows": transactions}
    return {"started_ms": 1, "now_ms": now_ms, "marks": [], "pairs": no_rows, "sets": sets, "reads": no_rows}


async def store_plan(accounts: range) -> None:
    """Store a plan that moves ``accounts`` from cluster 1 to cluster 2."""
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution

    # The fields are those of the planner's ``Move``: account, source, target, saved, here, there, load.
    moves = [[account, 1, 2, 1, 0, 1, 1] for account in accounts]
    plan = records.packed({"moves": moves, "table": [], "method": "flat"})
    row = Redistribution(
        key=PLAN_KEY, status="planned", origin="hand", actor="", created=records.now(),
        plan=plan, total=len(moves),
    )  # fmt: skip
    await records.add(row)


async def get_redistribution(site: Site) -> dict[str, Any]:
    body: dict[str, Any] = (await site.get(f"/api/redistributions/{PLAN_KEY}/")).json
    return body


async def restart_service() -> None:
    """Simulate a restart of the site by replacing its redistribution service."""
    from bankweb.redistribution.moving import service

    await service.redistributions().close()
    service.redistributions.cache_clear()
    await service.redistributions().resume_unfinished()


async def wait_for_result(site: Site) -> dict[str, Any]:
    from bankweb.redistribution.moving.service import redistributions

    await until(lambda: redistributions().execution is None)
    return await get_redistribution(site)


async def test_planning_continues_after_the_client_disconnects(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.moving import service

    search_started, may_finish = asyncio.Event(), asyncio.Event()

    async def slow_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        search_started.set()
        await may_finish.wait()
        refusal = {"status": "refused", "reason": "r", "id": "", "moves": []}
        return {**refusal, "before": FIGURES, "predicted": FIGURES}, []

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", slow_plan)
    request = asyncio.create_task(service.redistributions().plan({}, ""))
    await search_started.wait()
    request.cancel()  # the client hung up
    await asyncio.wait([request])
    may_finish.set()
    await until(lambda: not service.redistributions().jobs)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["status"] == "refused"


async def refused_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
    refusal = {"status": "refused", "reason": "r", "id": "", "moves": []}
    return {**refusal, "before": dict(FIGURES), "predicted": dict(FIGURES)}, []


async def test_plan_keeps_the_status_planning_until_its_result_can_be_stored(
    site: Site, leader: FakeLeader, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb import decisions
    from bankweb.redistribution.moving import service

    async def plan_and_fill_database(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        database.fail("full", 1)
        return await refused_plan()

    monkeypatch.setattr(decisions, "RETRY_S", 0.001)
    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", plan_and_fill_database)
    await site.sign_in()
    answer = await site.form("/redistributions/", do="plan")
    await until(lambda: service.redistributions().planning is None)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["id"] in answer.headers["location"]
    assert row["status"] == "planning"
    database.heal()
    await until(lambda: not service.redistributions().jobs)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert row["status"] == "refused"


async def test_exception_in_planning_fails_the_plan_and_is_logged(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    from bankweb.redistribution.moving import service

    async def broken_plan(*_: Any) -> None:
        raise RuntimeError("a defect")

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", broken_plan)
    await site.sign_in()
    await site.form("/redistributions/", do="plan")
    await until(lambda: not service.redistributions().jobs)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    assert (row["status"], row["reason"]) == ("failed", "the site's log says why")
    assert f"redistribution {row['id']} failed" in caplog.messages


def shown_commands(page: str) -> list[str]:
    """The buttons below the map that are not hidden."""
    return re.findall(r'<button[^>]* data-command="(\w+)"(?![^>]*hidden)', page)


async def test_too_little_traffic_is_refused_without_a_search(site: Site) -> None:
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import service

    service.redistributions.cache_clear()
    traffic.gatherer.cache_clear()
    traffic.gatherer().traffic.add(1, traffic_report([[1, 2], [3, 59]], traffic.now_ms()))
    body = (await site.post("/api/redistributions/", {})).json
    assert body["reason"].startswith("window too thin: 2 transactions over 4 accounts")
    assert (body["before"]["cross_shard_pct"], body["before"]["window"]) == (50.0, 2)
    await site.sign_in()
    page = (await site.get(f"/redistributions/{body['id']}/", token=None)).text
    assert "redistribute" in shown_commands(page)
    traffic.gatherer.cache_clear()
    service.redistributions.cache_clear()


async def test_page_of_a_plan_without_gain_suggests_the_next_step(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def plan_without_gain(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        reason = "no structure: 26.6 % of the transactions cross clusters now, and …"
        before, after = {**FIGURES, "cross_shard_pct": 25.9}, {**FIGURES, "cross_shard_pct": 28.9}
        refusal = {"status": "refused", "reason": reason, "id": "", "moves": [], "table": []}
        return {**refusal, "before": before, "predicted": after}, []

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", plan_without_gain)
    key = (await site.post("/api/redistributions/", {})).json["id"]
    await site.sign_in()
    page = (await site.get(f"/redistributions/{key}/", token=None)).text
    assert "25.9 % of the transactions cross clusters now" in page and "28.9 % would" in page
    assert "26.6" not in page, "the text must use the figures of the table"
    assert shown_commands(page) == ["redistribute"]
    fragment = await site.get(f"/redistributions/{key}/", token=None, headers={"hx-request": "true"})
    assert "28.9 % would" in fragment.text and "<html" not in fragment.text


@pytest.mark.parametrize(
    ("cause", "sentence"),
    [
        ("no_groups", "The transfers until then showed no groups"),
        ("hubs", "A few hubs traded with everyone"),
        ("together", "Those who paid each other shared a cluster already"),
        ("", "No structure: the best plan gains little."),
    ],
)
async def test_list_of_plans_says_why_nothing_moved(
    site: Site, leader: FakeLeader, cause: str, sentence: str
) -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution

    reason = "no structure: the best plan gains little"
    await records.add(
        Redistribution(key=PLAN_KEY, status="refused", created=records.now(), reason=reason, cause=cause)
    )
    page = " ".join((await site.get("/shards/")).text.split())
    assert f"Nothing was moved.</strong> {sentence}" in page


async def test_abort_stops_the_search_for_a_placement(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    search_started, search_ended = asyncio.Event(), asyncio.Event()

    async def endless_search(*_: Any) -> Any:
        search_started.set()
        try:
            await asyncio.Event().wait()
        finally:
            search_ended.set()

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", endless_search)
    request = asyncio.create_task(site.post("/api/redistributions/", {}))
    await asyncio.wait_for(search_started.wait(), 20)
    (row,) = (await site.get("/api/redistributions/")).json["results"]
    page = " ".join((await site.get(f"/redistributions/{row['id']}/")).text.split())
    assert shown_commands(page) == ["abort"]
    assert (await site.post(f"/api/redistributions/{row['id']}/abort/")).status == 200
    plan = (await asyncio.wait_for(request, 20)).json
    assert search_ended.is_set(), "the partitioner must be stopped too"
    assert (plan["status"], plan["progress"]["moved"]) == ("aborted", 0)
    assert "stopped while searching for a placement" in plan["reason"]


async def test_every_plan_is_in_the_action_log(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.moving import service

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", refused_plan)
    await site.sign_in()
    await site.form("/redistributions/", do="plan")
    await until(lambda: not service.redistributions().jobs)
    assert await logged_commands() == ["sign-in", "redistribution-plan"]
    await site.post("/api/redistributions/", {})
    assert await logged_commands() == ["sign-in", *["redistribution-plan"] * 2]


@pytest.mark.parametrize("body", [{"seed": None}, {"max_moves": None}, {"epsilon": None}, {"price": "1"}])
async def test_option_that_is_not_a_number_is_refused(
    site: Site, leader: FakeLeader, body: dict[str, Any]
) -> None:
    answer = await site.post("/api/redistributions/", body)
    assert (answer.status, [answer.json["field"]]) == (400, list(body))


async def test_notice_stops_the_moves_and_frees_the_bank(site: Site, leader: FakeLeader) -> None:
    await store_plan(range(1, 31))
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await until(lambda: bool(leader.requested_parts))
    (holder,) = experiments().holders
    await site.sign_in()
    await site.form("/experiments/end/", page=holder.path)
    leader.finishes_parts = True
    assert (await wait_for_result(site))["status"] == "aborted"
    await until(lambda: not experiments().holders)


@pytest.mark.long
async def test_abort_survives_a_site_restart(site: Site, leader: FakeLeader) -> None:
    await store_plan(range(1, 31))
    assert (await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")).status == 200
    await until(lambda: bool(leader.requested_parts))
    answer = await site.post(f"/api/redistributions/{PLAN_KEY}/abort/")
    assert (answer.json["status"], answer.json["ended"]) == ("aborted", None)
    for command in ("pause", "resume", "apply", "rollback"):
        refusal = await site.post(f"/api/redistributions/{PLAN_KEY}/{command}/")
        assert (refusal.status, refusal.json["code"]) == (409, "conflict"), command

    await restart_service()
    leader.finishes_parts = True
    body = await wait_for_result(site)
    assert body["status"] == "aborted"
    assert body["ended"] is not None
    part_count = len(set(leader.requested_parts))
    assert body["progress"]["moved"] < 30, "no further part may start after the abort"
    assert part_count == 1
    assert (await site.post(f"/api/redistributions/{PLAN_KEY}/rollback/")).status == 200


@pytest.mark.long
async def test_pause_survives_a_restart_and_resume_moves_the_rest(site: Site, leader: FakeLeader) -> None:
    await store_plan(range(1, 31))
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await until(lambda: bool(leader.requested_parts))
    assert (await site.post(f"/api/redistributions/{PLAN_KEY}/pause/")).json["status"] == "paused"
    await restart_service()
    leader.finishes_parts = True
    assert (await get_redistribution(site))["status"] == "paused"
    assert (await site.post(f"/api/redistributions/{PLAN_KEY}/resume/")).json["status"] == "running"
    body = await wait_for_result(site)
    assert (body["status"], body["progress"]["moved"]) == ("done", 30)


async def test_traffic_after_the_move_is_counted_even_if_nodes_report_it_slowly(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import execution

    clock_ms = 1_000_000.0
    gatherer = traffic.gatherer()

    async def gather_slowly(**_: Any) -> None:
        nonlocal clock_ms
        gatherer.traffic.add(1, traffic_report([[1, 2], [1, 2]], clock_ms))
        clock_ms += 8_000

    for module in (execution, traffic):
        monkeypatch.setattr(module, "now_ms", lambda: clock_ms)
    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 0.1)
    monkeypatch.setattr(gatherer, "gather", gather_slowly)
    leader.finishes_parts = True
    await store_plan(range(1, 3))
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    assert (await wait_for_result(site))["observed"]["window"] == 4, "two reports follow the move"


async def test_pause_is_refused_in_the_verify_phase(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import service

    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 600.0)
    traffic.gatherer().traffic.add(1, traffic_report([[1, 2]], traffic.now_ms()))
    leader.finishes_parts = True
    await store_plan(range(1, 3))
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await until(lambda: service.redistributions().execution.is_measuring)
    refusal = await site.post(f"/api/redistributions/{PLAN_KEY}/pause/")
    assert (refusal.status, refusal.json["detail"]) == (409, "cannot pause: moving is done")
    assert (await get_redistribution(site))["status"] == "running"


async def test_bank_is_reserved_while_moving_but_not_while_paused(site: Site, leader: FakeLeader) -> None:
    await store_plan(range(1, 31))
    experiments().reserve_or_refuse(OTHER_EXPERIMENT)
    refusal = await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    assert (refusal.status, "Kill the leader" in refusal.json["detail"]) == (409, True)
    experiments().release_bank(OTHER_EXPERIMENT)
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await until(lambda: bool(leader.requested_parts))
    [holder] = experiments().holders
    assert (holder.what, holder.path) == ("redistribution", f"/redistributions/{PLAN_KEY}/")
    await site.post(f"/api/redistributions/{PLAN_KEY}/pause/")
    experiments().reserve_or_refuse(OTHER_EXPERIMENT)
    assert (await site.post(f"/api/redistributions/{PLAN_KEY}/resume/")).status == 409
    assert (await get_redistribution(site))["status"] == "paused"
    experiments().release_bank(OTHER_EXPERIMENT)
    await site.post(f"/api/redistributions/{PLAN_KEY}/resume/")
    assert experiments().holders == [holder]
    leader.finishes_parts = True
    await wait_for_result(site)
    assert experiments().holders == []


async def test_live_feed_and_api_show_the_search_and_the_result_of_a_plan(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import service

    moves = [[account, 1, 2, 1, 0, 1, 1] for account in range(1, 31)]
    # "hg" stands for the hypergraph that the partitioner works on, and "mig" for migration.
    vertex_moves = [[vertex, 0, 1, 8] for vertex in range(100)]
    events = [
        {"k": "hg.level", "level": 1, "vertices": 40, "trial": True},
        {"k": "hg.moves", "level": 1, "moves": vertex_moves, "trial": True},
        {"k": "hg.quality", "km1": 7, "imbalance": 0.01},
    ]

    async def make_plan(sample: Any, placement: Any, options: Any, on_event: Any) -> Any:
        for event in events:
            on_event(event)
        after = {**FIGURES, "cross_shard_pct": 10.0}
        return {
            "status": "planned", "reason": "", "id": "d", "moves": moves, "table": [], "method": "flat",
            "before": dict(FIGURES), "predicted": after,
        }, events  # fmt: skip

    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", make_plan)
    monkeypatch.setattr("bankweb.redistribution.latency.LatencyWatch.tps", lambda *_: 100.0)
    idle = (await site.post("/api/redistributions/", {"dry_run": True})).json
    assert idle["before"]["throughput_tps"] is None, "only the traffic that a plan is for has a throughput"
    traffic.gatherer().traffic.add(1, traffic_report([[1, 2]], traffic.now_ms() + 600_000))
    body = (await site.post("/api/redistributions/", {"dry_run": True})).json
    assert body["before"]["throughput_tps"] == 100.0
    # A cross-cluster transaction costs 3.7 local ones (``CROSS_CLUSTER_COST``), which is 2.7 extra.
    assert body["predicted"]["throughput_tps"] == pytest.approx(
        100 * (1 + 2.7 * 0.66) / (1 + 2.7 * 0.1), abs=0.1
    )
    state = live_feed().state
    assert state["hg"]["plan"] == body["id"]
    assert (state["hg"]["moved"], state["hg"]["trial"], state["hg"]["is"]) == (100, False, "quality")
    migration_events = [
        event for event in state["feed"] if event.get("plan") == body["id"] and "mig" in event["k"]
    ]
    assert [(event["k"], event.get("moves")) for event in migration_events] == [("mig.plan", 30)]
    leader.finishes_parts = True
    await site.post(f"/api/redistributions/{body['id']}/apply/")
    await until(lambda: service.redistributions().execution is None)
    assert live_feed().state["plans"][-1]["state"] == "done"
    result = (await site.get(f"/api/redistributions/{body['id']}/")).json
    times_s = [point[0] for point in result["series"][:10]]  # the series starts 10 s before the first move
    assert times_s == [float(-seconds_ago) for seconds_ago in range(10, 0, -1)]
    levels = (await site.get(f"/api/redistributions/{body['id']}/levels/")).json
    assert [event.get("trial", False) for event in levels["events"]] == [True, True, False]


async def test_api_and_pages_explain_why_an_account_moved(site: Site, leader: FakeLeader) -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution
    from bankweb.redistribution.moving.account_moves import moves_of
    from bankweb.redistribution.traffic import gatherer

    # Each move has: account, source, target, saved, here, there, load.
    moves = [[11, 1, 2, 9, 3, 12, 30], [12, 1, 2, 7, 1, 8, 10], [13, 1, 2, -5, 5, 0, 5]]
    plan = {
        "moves": moves,
        "table": [],
        "method": "flat",
        "clusters": [1, 2],
        "weights": [[60, 40], [30, 30]],  # the clusters' loads, then their numbers of accounts
        "partners": [[[40, 6, 2], [12, 4, 1]], [[11, 4, 2]]],  # per move: [partner, transactions, cluster]
    }
    row = Redistribution(
        key=PLAN_KEY, status="planned", origin="hand", actor="", created=records.now(), total=3,
        plan=records.packed(plan), before=FIGURES,
    )  # fmt: skip
    await records.add(row)
    reason = (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/11/")).json
    assert (reason["place"], reason["saved"]) == (1, 9)
    assert (reason["partners_there"], reason["partners_here"]) == (12, 3)
    assert reason["partners"] == [
        {"account": 40, "transactions": 6, "cluster": 2, "follows": False, "preceded": False},
        {"account": 12, "transactions": 4, "cluster": 1, "follows": True, "preceded": False},
    ]
    assert reason["load_pct"] == [
        {"cluster": 1, "before": 60.0, "after": 30.0},
        {"cluster": 2, "before": 40.0, "after": 70.0},
    ]
    second_reason = (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/12/")).json
    assert second_reason["load_pct"][0] == {"cluster": 1, "before": 30.0, "after": 20.0}
    third_reason = (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/13/")).json
    assert (third_reason["from_plan"], third_reason["partners"], third_reason["part"]) == (False, [], None)
    assert (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/14/")).status == 404

    leader.finishes_parts = True
    await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    await wait_for_result(site)
    reason = (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/11/")).json
    assert (reason["moved"], reason["phase"], reason["together"]) == (True, "flipped", 3)
    (move,) = await moves_of(11)
    assert (move["source"], move["target"], move["phase"]) == (1, 2, "done")
    assert move["text"].startswith("The plan counted its transactions: 12 with cluster 2 and 3 with")
    assert move["url"] == f"/redistributions/{PLAN_KEY}/?account=11#why"
    assert "-5" not in (await moves_of(13))[0]["text"], "a move that costs saves nothing"
    assert await moves_of(14) == []
    await site.sign_in()
    overview_page = (await site.get("/shards/", token=None)).text
    assert f'<a href="{move["url"]}">11</a>' in overview_page, "the overview links to the explanation"
    redirect = await site.get("/redistributions/?account=11", token=None)
    assert redirect.headers["location"] == move["url"]
    account_page = (await site.get("/redistributions/?account=14", token=None)).text
    assert "Account 14 has not moved. It lives in cluster 1" in account_page
    gatherer().placement.update(14, 2, 1)
    account_page = (await site.get("/redistributions/?account=14", token=None)).text
    assert "Account 14 has moved once. The site lists only its own recent plans" in account_page
    assert "It began in cluster 1." in account_page and "It lives in cluster 2" in account_page
    page = (await site.get(f"/redistributions/{PLAN_KEY}/?account=11", token=None)).text
    assert "Why account 11 moved" in page
    fragment = await site.get(
        f"/redistributions/{PLAN_KEY}/?account=x", token=None, headers={"hx-request": "true"}
    )
    assert "an account is a number" in fragment.text
    assert "<html" not in fragment.text
    staying_page = (await site.get(f"/redistributions/{PLAN_KEY}/?account=14", token=None)).text
    assert "Why account 14 stayed" in staying_page
    assert "none of the transactions" not in staying_page, "this plan has not stored them"
    unknown_account_page = (await site.get(f"/redistributions/{PLAN_KEY}/?account=99999999", token=None)).text
    assert "the bank has accounts 1 to" in unknown_account_page


def test_a_move_says_that_trial_transfers_were_counted() -> None:
    from bankweb.redistribution.models import Redistribution
    from bankweb.redistribution.moving.account_moves import _reason_text

    assert _reason_text(Redistribution(own_traffic=True), [7, 4, 1, 1, 4, 5, 9]) == (
        "The plan counted its transactions, including the site's trial transfers of 0: 5 with cluster 1 and "
        "4 with cluster 4, where it was. After the move, one fewer crosses clusters."
    )


async def test_moves_that_a_stopped_plan_did_not_make_are_not_told(site: Site, leader: FakeLeader) -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.moving.account_moves import moves_of
    from consensus.redistribution.mover import MoveBatch

    await store_plan(range(1, 5))
    row = await records.find(PLAN_KEY)
    await records.save_part(row, MoveBatch(0, 1, 2, (1, 2), "flipped", (1,)))
    await records.save_part(row, MoveBatch(1, 1, 2, (3,), "rolled_back", (3,)))
    assert (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/4/")).json["pending"]
    predicted = FIGURES | {"cross_shard_pct": 10.0}
    times = {"started": records.now(), "ended": records.now()}
    await records.change(row, status="aborted", moved=1, before=FIGURES, predicted=predicted, **times)
    assert [len(await moves_of(account)) for account in range(1, 5)] == [1, 0, 0, 0]
    await site.sign_in()
    for account, result in {2: "left it out", 3: "was rolled back", 4: "ended before its turn"}.items():
        assert not (await site.get(f"/api/redistributions/{PLAN_KEY}/moves/{account}/")).json["pending"]
        page = (await site.get(f"/redistributions/{PLAN_KEY}/?account={account}", token=None)).text
        assert result in page and "will move" not in page and 'data-of="predicted' not in page
    assert 'data-of="predicted' not in (await site.get("/shards/", token=None)).text


def test_a_place_is_explained_from_the_window_of_the_plan() -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Redistribution
    from bankweb.redistribution.moving.reasons import explain_place

    picture = {
        "per_dot": 1,
        "clusters": [1, 2, 3],
        "dots": [1, 2, 3, 4, 5],
        "groups": [0, 0, 0, -1, -1],
        "owners": [1, 1, 1, 3, 3],
        "targets": [1, 2, 1, 3, 3],
    }
    row = Redistribution(picture=records.packed(picture))
    plan = {"window": "[[1, 2], [2, 1], [1, 3], [1, 2, 4], [3, 4]]"}
    place = explain_place(row, plan, 1)
    assert place["nets"][0] == {"accounts": (1, 2), "transactions": 2}
    assert (place["members"], place["group"]) == (3, [[(1, 3)], [(1, 2), (2, 1)]])
    assert (place["transactions"], place["across"], place["best"], place["least"]) == (4, 3, 2, 2)
    assert explain_place(row, plan, 5) == {"method": None, "nets": [], "transactions": 0}
    assert "transactions" not in explain_place(row, {}, 1)


async def test_moved_account_is_described_with_its_savings(site: Site, leader: FakeLeader) -> None:
    from bankweb.redistribution.moving.account_moves import describe_placement
    from bankweb.redistribution.traffic import gatherer, loads, now_ms

    loads.cache_clear()
    last_account = gatherer().placement.accounts
    transactions = [[1, last_account], [1, last_account], [1, last_account - 1], [1, 2]]
    gatherer().traffic.add(1, traffic_report(transactions, now_ms() - 1_000))
    await gatherer().gather()  # the first call reloads the placement, so it must precede the update
    gatherer().placement.update(1, 2, 1)
    description = await describe_placement(1)
    assert "It began in cluster 1." in description and "It lives in cluster 2" in description
    assert "3 of them would cross; 1 do now" in description


async def test_recent_transactions_are_all_counted_until_the_bank_is_reset(
    site: Site, leader: FakeLeader
) -> None:
    from bankweb import store
    from bankweb.redistribution.moving.account_moves import describe_placement
    from bankweb.redistribution.traffic import gatherer, loads, now_ms

    loads.cache_clear()
    last_account = gatherer().placement.accounts
    for node in range(1, 7):
        gatherer().traffic.add(node, traffic_report([[1, 2], [1, last_account]], now_ms() - 540_000))
    loads().on_report(1, {"incarnation": 1}, [], 0)
    loads().on_event({"k": "experiment", "phase": "begin", "what": "benchmark"})
    description = await describe_placement(1)
    assert "6 with cluster 1, 6 with cluster 2" in description, "all are counted, not just a window"
    assert "reset" not in description
    loads().on_report(1, {"incarnation": 2}, [], 0)
    description = await describe_placement(1)
    assert description.startswith(
        "Account 1 has not moved. It lives in cluster 1. Its transfers of the last ten minutes: none."
    )
    assert re.search(
        r"The bank was reset on .* UTC: every account went back to its first cluster", description
    )
    await action_log.record("local", "reset", {"incarnation": 2, "scenario": "Learn and move"}, "ok")
    assert "UTC by the scenario “Learn and move”: every account" in await describe_placement(1)
    reset_at = loads().reset_at
    await store.writer().write(lambda rows: [None] * len(rows), "written after the reset")
    loads.cache_clear()
    await loads().load_last_reset()
    assert loads().reset_at == reset_at, "the time of the reset survives a restart of the site"
    loads.cache_clear()


@pytest.mark.parametrize("failing_access", [1, 2, 3])
async def test_apply_and_its_action_log_entry_are_stored_atomically(
    site: Site, leader: FakeLeader, database: DatabaseFaults, failing_access: int
) -> None:
    from bankweb.redistribution.moving.service import redistributions

    await store_plan(range(1, 3))
    database.fail("full", failing_access)
    answer = await site.post(f"/api/redistributions/{PLAN_KEY}/apply/")
    has_started = redistributions().execution is not None
    database.heal()
    assert (answer.status == 200) == has_started
    assert ((await get_redistribution(site))["status"] != "planned") == has_started
    assert await logged_commands() == (["redistribution-apply"] if has_started else [])


@pytest.mark.parametrize("failing_access", [1, 2, 3])
async def test_automatic_mode_and_its_action_log_entry_are_stored_atomically(
    site: Site, database: DatabaseFaults, failing_access: int
) -> None:
    from bankweb.redistribution import records

    database.fail("full", failing_access)
    answer = await site.post("/api/redistributions/automatic/", {"on": True})
    database.heal()
    is_on = (await records.trigger()).on
    assert (answer.status == 200) == is_on
    assert await logged_commands() == (["redistribution-automatic"] if is_on else [])


async def logged_commands() -> list[str]:
    """Commands in the action log, oldest first."""
    from bankweb import store
    from bankweb.identity.models import Action

    return await store.read(lambda: list(Action.objects.order_by("id").values_list("command", flat=True)))


async def test_refused_rollback_stores_no_record(
    site: Site, leader: FakeLeader, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import records

    await store_plan(range(1, 3))
    await records.change(await records.find(PLAN_KEY), status="done", moved=2, ended=records.now())
    add_record = Mock()
    monkeypatch.setattr(records, "add", add_record)
    experiments().reserve_or_refuse(OTHER_EXPERIMENT)
    try:
        assert (await site.post(f"/api/redistributions/{PLAN_KEY}/rollback/")).status == 409
    finally:
        experiments().release_bank(OTHER_EXPERIMENT)
    add_record.assert_not_called()
