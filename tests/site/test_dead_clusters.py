"""What the site does while a cluster without accounts is down, and before it knows where the accounts are."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec import convert

from consensus.cli.shell.steering import state_text
from consensus.client.site_clusters import ClusterState
from tests.site.fakes import until
from tests.site.test_steering import ACCOUNTS, nodes, record, restart_site, scattered_groups, topology_path

__all__ = ["nodes", "topology_path"]

NO_BATCHES = {"leaving": [], "arriving": []}
FIGURES = ("bank_cluster_accounts{", "bank_cluster_state{", "bank_account_moves_total")


async def empty_and_kill_third(nodes):
    await nodes.run("redistributions/move", {"ranges": [[121, ACCOUNTS]], "to": 1})
    await nodes.kill(3)


async def test_a_dead_cluster_without_accounts_is_closed_and_then_blocks_no_plan(nodes):
    await empty_and_kill_third(nodes)
    await nodes.post("clusters/2/fill", status=503)
    nodes[2].answers["locks"] = {"locks": [{"coordinator": 3}]}
    assert (await nodes.run("clusters/3/drain"))["status"] == "done"
    assert (await nodes.standings())[2] == (0, "draining")
    nodes[2].answers["locks"] = {"locks": []}
    assert (await nodes.standings())[2] == (0, "drained")
    record(scattered_groups())
    assert (await nodes.run("clusters/2/fill"))["status"] == "done"


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        ("summary", {"count": 59}),  # it has given one to the dead cluster, and no map shows that yet
        ("summary", None),
        ("batches", None),
        ("batches", NO_BATCHES | {"leaving": [{"to": 3}]}),
        ("batches", NO_BATCHES | {"arriving": [{"from": 3, "step": "installed"}]}),
    ],
)
async def test_a_dead_cluster_stays_active_unless_all_others_confirm_now(nodes, command, answer):
    await empty_and_kill_third(nodes)
    confirming = nodes[2].answers.pop(command)
    if answer is not None:
        nodes[2].answers[command] = answer
    await nodes.post("clusters/3/drain", status=503)
    assert (await nodes.standings())[2] == (0, "active")
    nodes[2].answers[command] = confirming
    await nodes.run("clusters/3/drain")


async def test_a_dead_cluster_stays_active_while_another_active_one_is_down(nodes):
    await empty_and_kill_third(nodes)
    await nodes.kill(2)
    assert "cluster 2 is down" in (await nodes.post("clusters/3/drain", status=503))["detail"]


async def test_accounts_are_listed_without_a_cluster_that_owns_none_of_them(nodes):
    await empty_and_kill_third(nodes)
    assert (await nodes.site.get("/api/accounts/summary/")).json["count"] == ACCOUNTS
    rows = (await nodes.site.get("/api/accounts/?from=120&to=121")).json["results"]
    assert [(row["id"], row["cluster"]) for row in rows] == [(120, 2), (121, 1)]
    await nodes.kill(2)
    assert (await nodes.site.get("/api/accounts/?from=121")).status == 200
    for path in ("/api/accounts/?from=120", "/api/accounts/summary/"):
        assert (await nodes.site.get(path)).status == 503


async def test_accounts_are_listed_before_any_node_has_reported_their_move(nodes):
    nodes.moved |= dict.fromkeys(range(121, ACCOUNTS + 1), (1, 1))
    await nodes.kill(3)
    assert (await nodes.site.get("/api/accounts/summary/")).json.get("count") == ACCOUNTS


async def knowledge(nodes):
    """Whether REST, the shell, the metrics and a cluster's menu give figures."""
    rows = (await nodes.site.get("/api/clusters/")).json["results"]
    metrics = (await nodes.site.get("/api/metrics/")).text
    menu = (await nodes.site.get("/shards/clusters/1/")).text
    in_words = ("not known" not in text for text in (menu, state_text(convert(rows[0], ClusterState))))
    return {*(row["known"] for row in rows), *(name in metrics for name in FIGURES), *in_words}


async def test_a_restarted_site_gives_no_figures_until_a_node_has_told_the_placement(nodes):
    from bankweb.orchestration.node_connections import connections

    await nodes.run("clusters/1/drain")
    await restart_site()
    for view in connections().nodes.values():
        view.status = {}
    maps = [node.answers.pop("map") for node in nodes.values()]
    assert await knowledge(nodes) == {False}
    await nodes.report()
    assert await knowledge(nodes) == {False}
    nodes[2].answers["map"] = maps[1]
    assert await knowledge(nodes) == {True}
    assert "bank_account_moves_total 60.0" in (await nodes.site.get("/api/metrics/")).text


async def test_the_last_report_of_a_dead_node_does_not_hide_the_figures_after_a_reset(nodes):
    await empty_and_kill_third(nodes)
    nodes.incarnation, nodes.moved = 2, {}
    await nodes.report()
    assert await knowledge(nodes) == {True}


async def test_a_paused_move_out_of_a_dropped_cluster_ends_with_its_bank(nodes, settings, tmp_path):
    from bankweb.orchestration import bank
    from bankweb.orchestration.node_connections import connections
    from bankweb.redistribution.moving.service import redistributions
    from consensus.protocol import topology_file

    nodes.is_stuck = True
    row = await nodes.post("redistributions/move", {"accounts": [ACCOUNTS], "to": 1})
    await until(lambda: nodes[3].received("move"))
    await nodes.post(f"redistributions/{row['id']}/pause")
    await redistributions().close()

    await nodes.kill(3)
    settings.BANK_TOPOLOGY = str(tmp_path / "nodes.yaml")
    (tmp_path / "nodes.yaml").write_text(topology_file.dump(topology_file.generate(2, 1, ACCOUNTS)))
    bank.forget()
    del connections().nodes[3]
    for view in connections().nodes.values():  # the new site takes it up before the first report
        view.status = {}
    await restart_site()
    assert (await nodes.ended(row["id"]))["status"] == "aborted"


async def test_the_clusters_are_listed_if_one_retires_during_the_request(nodes, monkeypatch):
    from bankweb.orchestration import bank
    from bankweb.redistribution.clusters import states

    async def count_and_retire():
        counted = await count()
        bank._bank().topology = bank.topology().with_retired(3, 1)
        return counted

    await nodes.run("clusters/3/drain")
    states.drains().known_drained.clear()
    count = states._sizes
    monkeypatch.setattr(states, "_sizes", count_and_retire)
    assert [row["id"] for row in (await nodes.site.get("/api/clusters/")).json["results"]] == [1, 2]


@pytest.mark.parametrize("is_retired", [False, True])
async def test_a_resize_waits_for_one_that_is_listed_as_over(nodes, monkeypatch, is_retired):
    from bankweb.orchestration import bank
    from bankweb.redistribution.clusters import resizing

    async def has_earlier_ended(*_):
        return earlier.done()

    if is_retired:
        bank._bank().topology = bank.topology().with_retired(1, 3)
    monkeypatch.setattr(resizing.processes, "fresh_growth", AsyncMock(return_value=Mock(resizing=(1, 3))))
    monkeypatch.setattr(resizing.growth, "add_in_place_of", has_earlier_ended)
    resizer = resizing.Resizing()
    earlier = resizer._task = asyncio.create_task(asyncio.sleep(0))
    assert await resizer.begin(2, 5, "ann") is is_retired
    await earlier
