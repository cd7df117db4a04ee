"""The forms that move accounts, and drain, rejoin or fill a cluster."""

import html
import re
from urllib.parse import quote

import pytest

from tests.site.test_last_traffic import record as record_ago
from tests.site.test_steering import nodes, record, topology_path  # noqa: F401


@pytest.fixture
async def site_of(nodes):  # noqa: F811
    await nodes.site.sign_in()
    return nodes.site


async def effect(site, accounts, to=""):
    return (await site.form("/shards/move/effect/", accounts=quote(accounts), to=to)).text


@pytest.mark.parametrize(
    "accounts", ["", ",", "x", "3-", "1-2-3", "0", "181", "5-999", "9" * 30, "\u0663", "1,100-1,120", "3,001"]
)
async def test_accounts_that_cannot_be_read_are_refused_and_nothing_moves(site_of, nodes, accounts):  # noqa: F811
    assert 'class="errors"' in await effect(site_of, accounts)
    answer = await site_of.form(
        "/shards/move/", {"accept": "application/json"}, accounts=quote(accounts), to=2
    )
    assert (answer.status, nodes.moved) == (400, {})


async def test_typed_ranges_move_and_lead_to_their_flight(site_of, nodes):  # noqa: F811
    answer = await site_of.form("/shards/move/", accounts=quote(" 7,9 \u2013 11 62..63, "), to=3)
    await nodes.ended(re.fullmatch(r"/redistributions/(\w+)/\?play=1", answer.headers["location"])[1])
    assert sorted(nodes.moved) == [7, 9, 10, 11, 62, 63]


async def test_the_preview_shows_the_ranges_that_it_has_understood_without_overlaps(site_of):
    text = html.unescape(await effect(site_of, "5..9, 1,100, 3-6"))
    assert "9 accounts: 1, 3–9, 100" in text
    assert '"accounts": [1, 100], "ranges": [[3, 9]]' in text


async def test_a_proposed_cluster_does_not_pass_for_the_choice_of_the_user(site_of, nodes):  # noqa: F811
    async def preview(**fields):
        text = (await site_of.form("/shards/move/effect/", accounts="1", **fields)).text
        return re.findall(r"selected>cluster (\d)", text), re.findall(r'"proposed" value="(\d)"', text)

    assert await preview(to=3, proposed=3) == (["2"], ["2"])
    assert await preview(to=3, proposed=2) == await preview(to=3) == (["3"], [])


async def test_a_drained_cluster_is_offered_no_account_until_it_rejoins(site_of, nodes):  # noqa: F811
    async def offered():
        return re.findall(r'<option value="(\d)"', await effect(site_of, "1"))

    assert await offered() == ["2", "3"]
    answer = await site_of.form("/shards/clusters/3/drain/", {"accept": "application/json"})
    await nodes.ended(answer.json["redistribution"])
    assert await offered() == ["2"]
    assert "/shards/clusters/3/rejoin/" in (await site_of.get("/shards/clusters/3/")).text
    assert (await site_of.form("/shards/clusters/3/rejoin/")).headers["location"] == "/shards/"
    assert await offered() == ["2", "3"]
    assert (await site_of.get("/shards/clusters/9/")).status == 404


async def test_a_bank_that_the_site_cannot_grow_gets_the_commands_instead_of_a_button(site_of):
    page = (await site_of.get("/shards/clusters/")).text
    assert "<span>paxos-bank</span> <span>" in page and "Add it" not in page


async def test_a_bank_that_the_site_cannot_resize_says_why_in_the_menu_and_over_rest(site_of):
    menu = (await site_of.get("/shards/clusters/1/")).text
    assert "so a cluster is resized there" in menu and "/resize/" not in menu
    refusal = await site_of.post("/api/clusters/1/resize/", {"nodes": 5})
    assert refusal.status == 409 and "so a cluster is resized there" in refusal.json["detail"]


async def test_refreshing_the_parts_of_a_page_leaves_its_messages(site_of):
    await site_of.form("/shards/clusters/9/rejoin/")
    assert (
        "no cluster 9" not in (await site_of.request("GET", "/shards/", headers={"x-refresh": "parts"})).text
    )
    assert "no cluster 9" in (await site_of.get("/shards/")).text


async def test_every_plan_is_listed_under_a_title(site_of, nodes, monkeypatch):  # noqa: F811
    monkeypatch.setattr("bankweb.redistribution.pages.LISTED_MAX", 2)
    await nodes.run("redistributions", {})
    move = await nodes.run("redistributions/move", {"accounts": [1], "to": 2})
    await nodes.run(f"redistributions/{move['id']}/rollback")
    newest = (await site_of.get("/shards/")).text
    whole = (await site_of.get(re.search(r'href="([^"#]*plans=all)', newest)[1])).text
    titles = [re.findall(r"<h3>(\w+ \w+)", page) for page in (newest, whole)]
    assert titles == [["Undoing the", "A move"], ["Undoing the", "A move", "A redistribution"]]
    assert "plans=all#" not in whole


@pytest.mark.parametrize("path", ["", "?account=1", "?account=2"])
async def test_a_plan_of_an_earlier_bank_opens_although_its_cluster_is_gone(site_of, nodes, path):  # noqa: F811
    from bankweb.redistribution import records

    move = await nodes.run("redistributions/move", {"accounts": [1], "to": 2})
    plan = records.packed({"moves": [[1, 9, 8, 0, 0, 0, 0]], "table": [], "method": "by hand"})
    await records.change(await records.find(move["id"]), plan=plan, picture=None, cluster=8)
    nodes.incarnation += 1
    await nodes.report()
    assert (await site_of.get(f"/redistributions/{move['id']}/{path}")).status == 200
    batches = await site_of.get(f"/api/redistributions/{move['id']}/batches/")
    assert batches.json["redistribution"]["outlived"]


async def test_an_undo_counts_a_few_transfers_under_the_present_owners(site_of, nodes):  # noqa: F811
    record([[21, 180], [21, 22], [21, 70]])
    plan = await nodes.run("redistributions", {"traffic": "few", "dry_run": False})
    assert sorted(plan["moves"]) == [[70, 2, 1], [180, 3, 1]]
    await nodes.run("redistributions/move", {"accounts": [21], "to": 2})
    back = await nodes.run(f"redistributions/{plan['id']}/rollback")
    shares = [round(back[name]["cross_shard_pct"]) for name in ("before", "predicted", "observed")]
    assert shares == [100, 67, 67]
    page = (await site_of.get(f"/redistributions/{back['id']}/")).text
    assert "went from 100\xa0% to 67\xa0%" in page


@pytest.mark.parametrize("has_another_moved", [False, True])
async def test_an_undo_takes_the_figures_of_its_plan_only_while_they_hold(nodes, has_another_moved):  # noqa: F811
    record([[1, 2], [2, 3]])
    move = await nodes.run("redistributions/move", {"accounts": [1], "to": 2})
    if has_another_moved:
        await nodes.run("redistributions/move", {"accounts": [2], "to": 3})
    back = await nodes.run(f"redistributions/{move['id']}/rollback")
    assert back["predicted"] == (None if has_another_moved else move["before"])


async def test_a_partial_undo_accounts_for_all_that_stay(site_of, nodes):  # noqa: F811
    move = await nodes.run("redistributions/move", {"accounts": [1, 2, 121, 122], "to": 2})
    await nodes.run("redistributions/move", {"accounts": [122], "to": 3})
    await nodes.run("clusters/1/drain")
    back = await nodes.run(f"redistributions/{move['id']}/rollback")
    assert back["options"] == {"kept_out": 2, "not_undone": 3}
    assert [remark.split()[-2:] for remark in back["remarks"]] == [["closed:", "2."], ["again:", "1."]]
    assert "1 of 1 accounts moved; 3 more stayed" in (await site_of.get("/shards/")).text


async def test_the_preview_is_renewed_when_a_partner_moves_or_a_transfer_comes(site_of, nodes):  # noqa: F811
    async def poll(shown):
        seen = re.search(r'"seen": "([^"]*)"', shown.text)[1]
        return await site_of.form("/shards/move/effect/", accounts="21", to=2, seen=quote(seen))

    record([[21, 70]])
    first = await site_of.form("/shards/move/effect/", accounts="21", to=2)
    assert "100.0 % → 0.0 %" in first.text and (await poll(first)).status == 204
    await nodes.run("redistributions/move", {"accounts": [70], "to": 1})
    second = await poll(first)
    assert "0.0 % → 100.0 %" in second.text
    record_ago([[1, 2]], ago_s=0)
    assert "0.0 % → 50.0 %" in (await poll(second)).text


async def test_the_accounts_that_moved_last_are_those_of_an_undo_too(site_of, nodes):  # noqa: F811
    first = await nodes.run("redistributions/move", {"accounts": [1], "to": 2})
    await nodes.run("redistributions/move", {"accounts": [21], "to": 2})
    back = await nodes.run(f"redistributions/{first['id']}/rollback")
    links = re.findall(r'href="([^"]*\?account=\d+)#why"', (await site_of.get("/shards/")).text)
    assert links == [f"/redistributions/{back['id']}/?account=1"]
    assert (await site_of.get(links[0])).status == 200
