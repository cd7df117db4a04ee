"""What the Cluster page says of hosts that are gone, of a bank that is not formed, and of plain sockets."""

from __future__ import annotations

import pytest

from bankweb.orchestration import hosts, processes
from bankweb.orchestration.liveness import SILENT_S, SLOW_NODE_TIMEOUT_S, WATCHED_SILENT_S, Pulse
from bankweb.orchestration.node_connections import IDLE_HZ, LIVE_HZ, NodeConnections, connections
from bankweb.orchestration.nodes import node_row
from bankweb.rest.problems import Problem
from consensus.protocol.topology_hosts import generate_hosts
from tests.site.fakes import FakeWorker, Site, until

THREE = generate_hosts(["10.20.0.1", "10.20.0.2", "10.20.0.3"], clusters=2, accounts=60)


def shown(page: str, nodes: str) -> bool:
    """Whether the notice of the host with ``nodes`` is visible without a script."""
    return "hidden" not in page.partition(f'data-host="{nodes}"')[2].partition(">")[0]


async def test_a_host_that_is_gone_is_named_with_the_way_back(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.sign_in()
    assert "data-host" not in (await site.get("/", token=None)).text  # one host, which runbank looks after
    monkeypatch.setattr(hosts, "topology", lambda: THREE)
    monkeypatch.setattr(NodeConnections, "_close_if_silent", lambda self, node: None)
    for node in (1, 6, 2):
        await until(lambda node=node: connections().nodes[node].reports)
        connections().nodes[node].pulse.restart_timeout(
            connections().silence_clock.seconds() - SLOW_NODE_TIMEOUT_S - 1
        )
    page = (await site.get("/", token=None)).text
    assert shown(page, "1 6")
    assert "10.20.0.1 is gone" in page
    assert "systemctl restart paxos-bank-node@{1,6}" in page
    assert "paxos-bank replace 1 6 --topology" in page
    assert not shown(page, "2 4")  # node 4 answers


async def test_nodes_that_wait_or_use_plain_sockets_are_named(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    await site.sign_in()
    page = (await site.get("/", token=None)).text
    assert "paxos-bank init" not in page
    assert "plain sockets" not in page
    await until(lambda: connections().nodes[2].reports)
    connections().nodes[2].status |= {"formed": False, "exposed": True}
    page = (await site.get("/", token=None)).text
    assert "n2 had no data and found no bank" in page
    assert "Other machines reach n2 over plain sockets" in page


async def test_a_restarted_node_does_not_inherit_its_role(site: Site, workers: dict[int, FakeWorker]) -> None:
    await until(lambda: node_row(1)["role"] == "leader")
    await workers[1].close()
    workers[1] = FakeWorker(site.application, 1, leader=2)
    status = workers[1].status | {"role": "learner", "note": "catching up to slot 9"}
    workers[1].answers["status"] = lambda: status
    await workers[1].connect()
    await until(lambda: node_row(1)["state"] == "up")
    assert node_row(1)["role"] == ""
    asked = (await site.get("/api/nodes/1/")).json
    assert (asked["role"], asked["note"]) == ("learner", "catching up to slot 9")


async def test_a_node_of_an_earlier_release_is_named(site: Site, workers: dict[int, FakeWorker]) -> None:
    await site.sign_in()
    assert "An earlier release" not in (await site.get("/", token=None)).text
    connections().nodes[2].feature_level = 1
    assert "An earlier release runs on n2." in (await site.get("/", token=None)).text


@pytest.mark.parametrize(
    ("clusters", "remedy"), [(1, "topology of n2; copy the new file"), (3, "restart the site")]
)
async def test_no_accounts_move_until_site_and_nodes_have_the_same_clusters(
    site: Site, workers: dict[int, FakeWorker], clusters: int, remedy: str
) -> None:
    await site.sign_in()
    await until(lambda: connections().nodes[2].reports)
    connections().nodes[2].status |= {"clusters": clusters}
    assert remedy in (await site.get("/", token=None)).text
    refused = await site.post("/api/redistributions/", {})
    assert refused.status == 409 and remedy in refused.json["detail"]


def test_while_a_page_is_open_silence_is_noticed_within_three_seconds(small_topology: None) -> None:
    found = NodeConnections()
    assert found._silent_s == SILENT_S
    found.watch(LIVE_HZ, 0)
    assert found._silent_s == WATCHED_SILENT_S
    pulse = Pulse()
    pulse.beat(100)
    assert pulse.is_silent(102.6, WATCHED_SILENT_S)
    found.watch(IDLE_HZ, 0)
    assert found._silent_s == SILENT_S


async def test_a_node_elsewhere_is_restarted_there(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "topology", lambda: THREE)
    with pytest.raises(Problem, match=r"; on 10\.20\.0\.2: systemctl restart paxos-bank-node@4$"):
        await processes.act("restart", 4)
