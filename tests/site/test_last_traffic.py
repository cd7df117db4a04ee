"""The map at rest judges the last real traffic against the present owners."""

import asyncio
import random
import re

import pytest

from bankweb.orchestration.experiments import BENCHMARK, Experiment, experiments
from consensus.protocol.births import Birth
from tests.site.restart import drain_store
from tests.site.test_redistributions import traffic_report
from tests.site.test_steering import ACCOUNTS, nodes, restart_site, scattered_groups, topology_path  # noqa: F401

pytestmark = pytest.mark.usefixtures("nodes")
GROUPS = [range(first, first + 6) for first in range(1, ACCOUNTS, 6)]
TOGETHER = [[a, b] for _ in range(3) for group in GROUPS for a in group for b in group if a < b]
"""Thirty groups of six, each in one cluster."""
TEARING = {"accounts": [group[0] for group in GROUPS[:10]], "to": 2}
TORN_PCT = round(100 * (10 * 5) / (30 * 15), 2)


@pytest.fixture(autouse=True)
def nothing_fades(site, monkeypatch):
    monkeypatch.setattr("bankweb.redistribution.traffic.HALF_LIVES_S", ())


@pytest.fixture
def bank_nodes(nodes):  # noqa: F811
    return nodes


@pytest.fixture
def ambient_pair():
    """Two ambient accounts of different clusters."""
    from bankweb.ledger.background.ambient import ambient, ranges

    ambient().sent = 1
    return [accounts.first for accounts in ranges()[:2]]


def record(transactions, ago_s):
    from bankweb.redistribution import traffic

    traffic.gatherer().traffic.add(
        random.random(), traffic_report(transactions, traffic.now_ms() - 1_000 * ago_s)
    )


async def now(site):
    return (await site.get("/api/map/now/")).json


async def headline(site):
    shown = (await now(site))["headline"]
    return shown["of"], shown["cross_shard_pct"]


async def restart():
    """The nodes forget their traffic too."""
    from bankweb.redistribution.planning.last_traffic import keeper

    await keeper().close()
    await drain_store()
    keeper.cache_clear()
    await restart_site()


async def test_ambient_transfers_make_the_headline_only_without_real_ones(site, ambient_pair):
    assert await headline(site) == ("none", None)
    record([ambient_pair] * 150, ago_s=0)
    assert await headline(site) == ("ambient", 100)
    record([[1, 2], [1, 61]], ago_s=50)
    assert await headline(site) == ("few", 50)
    record(TOGETHER, ago_s=40)
    answer = await now(site)
    assert (answer["headline"]["of"], answer["headline"]["cross_shard_pct"] < 1) == ("last_traffic", True)
    assert (answer["source"], answer["cross_shard_pct"]) == ("ambient", 100)
    assert {tuple(tie) for tie in answer["ambient_ties"]} <= {(*ambient_pair, 1, 2)}
    assert answer["last_traffic"]["age_s"] >= 40


async def test_the_share_of_the_work_says_how_much_of_it_is_ambient(site, ambient_pair):
    await site.sign_in()
    record([[1, 2], [1, 61]], ago_s=0)
    assert "in the last 2 transactions</p>" in (await site.get("/shards/")).text
    record([ambient_pair] * 150, ago_s=0)
    assert "in the last 152 transactions, 150 of them ambient" in (await site.get("/shards/")).text


async def test_a_move_and_its_undo_change_the_share_also_after_a_restart(site, bank_nodes):
    record(TOGETHER, ago_s=30)
    before = (await now(site))["last_traffic"]
    assert (before["origin"], before["cross_shard_pct"], before["verdict"]) == ("user", 0, "together")
    assert not (await now(site))["needs_trial"]
    await restart()
    after = await now(site)
    assert after["last_traffic"] | {"age_s": 0} == before | {"age_s": 0}
    assert after["needs_trial"]
    assert (await site.get("/api/map/?last_traffic=true")).json["group_count"] == 30
    assert (await site.get("/api/map/")).json["group_count"] == 0

    move = await bank_nodes.run("redistributions/move", TEARING)
    assert move["last_traffic"] == {"origin": "user", "before_pct": 0, "after_pct": TORN_PCT}
    assert (move["before"]["window"], move["predicted"]["window"]) == (0, 0)
    assert await headline(site) == ("last_traffic", TORN_PCT)
    assert (await now(site))["last_traffic"]["verdict"] == "scattered"
    assert (await site.get("/api/map/?last_traffic=true")).json["owners"][0] == 2
    undo = await bank_nodes.run(f"redistributions/{move['id']}/rollback")
    assert undo["last_traffic"] == {"origin": "user", "before_pct": TORN_PCT, "after_pct": 0}
    assert await headline(site) == ("last_traffic", 0)


async def test_the_sample_has_the_share_across_of_the_whole_traffic(site):
    record(([[1, 2]] * 37 + [[1, 61]] * 3) * 1_000, ago_s=30)
    shown = (await now(site))["headline"]
    assert (shown["transactions"], shown["cross_shard_pct"]) == (10_000, 7.5)


async def test_the_sample_feeds_no_plan(site, bank_nodes):
    async def planned_moves():
        plan = await bank_nodes.post("clusters/1/fill", {"dry_run": True})
        return plan["moves"], plan["before"], plan["predicted"]

    await bank_nodes.run("redistributions/move", {"ranges": [[1, 30]], "to": 2})
    without_sample = await planned_moves()
    record(TOGETHER, ago_s=30)
    await now(site)
    await restart()
    assert (await now(site))["last_traffic"]
    assert await planned_moves() == without_sample
    assert (await bank_nodes.post("redistributions", {}))["cause"] == "too_little"


async def test_a_few_transfers_are_listed_beside_the_sample_and_a_small_file_renews_it(site):
    record(TOGETHER, ago_s=30)
    kept = (await now(site))["last_traffic"]
    record([[1, 61], [2, 3]], ago_s=20)
    last = (await now(site))["last_traffic"]
    assert (last["ended"], last["newer_ties"]) == (kept["ended"], [[1, 61, 1, 2], [2, 3, 1, 1]])
    await restart()
    record([[1, 61 + other] for other in range(101)], ago_s=15)
    last = (await now(site))["last_traffic"]
    assert (last["transactions"], last["cross_shard_pct"], last["newer_ties"]) == (101, 100, [])


async def test_a_load_is_live_while_it_flows_and_is_kept_afterwards(site, monkeypatch):
    from bankweb.redistribution import traffic
    from bankweb.redistribution.moving import present

    traffic.loads()
    async with experiments().turn(Experiment(BENCHMARK, "A benchmark", "")):
        record(TOGETHER, ago_s=0)
    monkeypatch.setattr(present, "SPANS_S", (600.0, 600.0))
    assert await headline(site) == ("flowing", 0)
    monkeypatch.setattr(present, "SPANS_S", (1e-6, 1e-6))
    assert await headline(site) == ("last_traffic", 0)
    assert (await now(site))["last_traffic"]["origin"] == "load"


async def test_the_last_transfers_of_a_load_are_not_newer_ones_if_the_nodes_report_them_late(site):
    from bankweb.redistribution import traffic

    loads = traffic.loads()
    loads.began_ms = loads.flowing_ms = traffic.now_ms() - 40_000
    loads.ended_ms = traffic.now_ms() - 20_000
    record(TOGETHER, ago_s=25)
    assert (await now(site))["last_traffic"]["origin"] == "load"
    record([[1, 61]] * 50, ago_s=21)
    record([[2, 3]], ago_s=15)
    assert (await now(site))["last_traffic"]["newer_ties"] == [[2, 3, 1, 1]]


async def test_the_end_of_a_redistribution_stores_the_sample_without_an_open_map(
    site, bank_nodes, monkeypatch
):
    from bankweb.redistribution.moving import present

    monkeypatch.setattr(present, "SPANS_S", (600.0, 600.0))  # so the move itself takes none
    record(TOGETHER, ago_s=1)
    assert (await bank_nodes.run("redistributions/move", TEARING))["last_traffic"] is None
    await restart()
    assert await headline(site) == ("last_traffic", TORN_PCT)


@pytest.mark.parametrize("change", ["reset", "reset while the site is down", "another bank"])
async def test_the_sample_ends_with_its_bank(site, bank_nodes, monkeypatch, change):
    from bankweb.redistribution import traffic

    monkeypatch.setattr("bankweb.ledger.gateway.bank_identity", lambda: "first")
    traffic.loads()
    await bank_nodes.report()
    await bank_nodes.report()
    record(TOGETHER, ago_s=30)
    assert await headline(site) == ("last_traffic", 0)
    if change == "another bank":
        monkeypatch.setattr("bankweb.ledger.gateway.bank_identity", lambda: "second")
    else:
        bank_nodes.incarnation += 1
        await bank_nodes.report()
    if change != "reset":
        await restart()
    assert ((await now(site))["last_traffic"], await headline(site)) == (None, ("none", None))


@pytest.mark.parametrize("path", ["/api/map/now/", "/shards/move/effect/"])
async def test_a_reset_in_mid_answer_takes_opened_accounts_away(site, bank_nodes, monkeypatch, path):
    from bankweb.redistribution import traffic
    from bankweb.redistribution.planning import last_traffic

    await site.sign_in()
    await now(site)
    gatherer, keeper = traffic.gatherer(), last_traffic.keeper()
    gatherer.placement.learn_births((Birth(ACCOUNTS, 0), Birth(ACCOUNTS + 10, 2)))
    gatherer.traffic.accounts = ACCOUNTS + 10
    record([[1, ACCOUNTS + 10]] * 300, ago_s=0)
    stored = keeper.stored

    async def stored_during_a_reset():
        monkeypatch.setattr(keeper, "stored", stored)
        bank_nodes.incarnation += 1
        await bank_nodes.report()
        await gatherer.gather(fresh_s=0.0)
        assert gatherer.placement.accounts == ACCOUNTS
        return await stored()

    monkeypatch.setattr(keeper, "stored", stored_during_a_reset)
    answer = await (site.get(path) if "api" in path else site.form(path, accounts="1", to=2))
    assert answer.status == 200 and keeper.stored == stored


async def test_open_maps_share_one_answer_and_programs_get_their_own(site, monkeypatch):
    from bankweb.redistribution.map import map_now

    made, answer = [], map_now._answer
    monkeypatch.setattr(map_now, "SHARED_S", 600.0)
    monkeypatch.setattr(map_now, "_answer", lambda: made.append(1) or answer())
    await asyncio.gather(*(site.get("/api/map/now/?shared=true") for _ in range(20)))
    assert len(made) == 1
    await now(site)
    assert len(made) == 2


async def test_the_card_of_a_move_and_the_list_of_plans_agree_with_the_headline(
    site, bank_nodes, ambient_pair
):
    await site.sign_in()
    record(TOGETHER, ago_s=30)
    await now(site)
    await restart()
    record([ambient_pair] * 50, ago_s=0)
    card = await site.form("/shards/move/effect/", accounts=",".join(map(str, TEARING["accounts"])), to=2)
    move = await bank_nodes.run("redistributions/move", TEARING)
    _, torn_pct = await headline(site)
    assert f"0.0 % → {torn_pct:.1f} %" in card.text and "your last transfers" in card.text
    for path in ("/shards/", f"/redistributions/{move['id']}/"):
        bars = re.findall(r'data-of="(\w+)".*?<strong>(\d+)', (await site.get(path)).text, re.DOTALL)
        assert bars == [("before", "0"), ("after", "11")]


def at_random(count, seed):
    rng = random.Random(seed)
    return [rng.sample(range(1, ACCOUNTS + 1), 2) for _ in range(count)]


async def test_after_moves_that_were_fitted_to_the_last_traffic_the_headline_is_predicted(site, bank_nodes):
    """Random transfers cross two clusters half of the time, and three clusters two times in three."""
    await site.sign_in()
    record(at_random(1_500, seed=1), ago_s=30)
    assert "expected_pct" not in (await now(site))["headline"]
    for path, chance_pct in (("clusters/3/drain", 50), ("clusters/3/fill", 66.7)):
        if path.endswith("fill"):
            await bank_nodes.post("clusters/3/rejoin")
        run = await bank_nodes.run(path)
        shown = (await now(site))["headline"]
        assert shown["cross_shard_pct"] < chance_pct - 5
        assert shown["expected_pct"] == pytest.approx(chance_pct, abs=4)
        assert shown["expected_pct"] == pytest.approx(run["predicted"]["cross_shard_pct"], abs=0.01)
        assert shown["expected_pct"] == run["last_traffic"]["expected_pcts"][1]
    page = (await site.get(f"/redistributions/{run['id']}/")).text
    assert re.findall(r'data-of="predicted".*?<strong>(\d+)', page, re.DOTALL) == [
        f"{shown['expected_pct']:.0f}"
    ]
    await restart()
    assert (await now(site))["headline"] == shown
    undo = await bank_nodes.run(f"redistributions/{run['id']}/rollback")
    assert undo["last_traffic"]["expected_pcts"] == pytest.approx([66.7, 50], abs=4)
    assert (await now(site))["headline"]["expected_pct"] == pytest.approx(50, abs=4)


@pytest.mark.parametrize("has_newer_traffic", [False, True])
async def test_a_drain_into_an_empty_cluster_changes_no_share(site, bank_nodes, has_newer_traffic):
    record(at_random(1_500, seed=1), ago_s=30)
    await bank_nodes.run("clusters/3/drain")
    await bank_nodes.post("clusters/3/rejoin")
    if has_newer_traffic:
        record(at_random(500, seed=2), ago_s=0.001)
    before = (await now(site))["headline"]
    run = await bank_nodes.run("clusters/1/drain", {"into": 3})
    assert run["before"]["cross_shard_pct"] == run["predicted"]["cross_shard_pct"]
    assert (await now(site))["headline"].get("expected_pct") == before.get("expected_pct")


async def test_transfers_after_a_plan_replace_its_prediction_and_those_that_it_has_seen(
    site, bank_nodes, monkeypatch
):
    from bankweb.redistribution.moving import present

    monkeypatch.setattr(present, "SPANS_S", (1e-6, 1e-6))
    record(scattered_groups(), ago_s=30)
    plan = await bank_nodes.run("redistributions", {"quick": True, "dry_run": False})
    shown = (await now(site))["headline"]
    assert shown["expected_pct"] == pytest.approx(plan["predicted"]["cross_shard_pct"], abs=0.01)
    await bank_nodes.run("redistributions/move", {"ranges": [[1, 20]], "to": 3})
    assert (await now(site))["headline"]["expected_pct"] > shown["expected_pct"] + 5
    record(at_random(200, seed=2), ago_s=0.001)
    shown = (await now(site))["headline"]
    assert (shown["transactions"], "expected_pct" in shown) == (200, False)
