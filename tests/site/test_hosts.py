"""The site reports problems of a deployment, such as lost hosts and unencrypted (plain) sockets."""

import re

import pytest

from bankweb.orchestration import hosts, processes
from bankweb.orchestration.liveness import SILENT_S, SLOW_NODE_TIMEOUT_S, WATCHED_SILENT_S, Pulse
from bankweb.orchestration.node_connections import IDLE_HZ, LIVE_HZ, NodeConnections, connections
from bankweb.orchestration.nodes import node_row
from bankweb.rest.problems import Problem
from consensus.protocol.topology_hosts import generate_hosts
from tests.site.fakes import FakeWorker, Site, until

THREE_HOSTS = generate_hosts(["10.20.0.1", "10.20.0.2", "10.20.0.3"], clusters=2, accounts=60)


def is_host_notice_visible(page: str, nodes: str) -> bool:
    """Whether the notice of the host with ``nodes`` is visible without JavaScript."""
    notice_tag = re.search(rf'<[^<>]*data-host="{nodes}"[^<>]*>', page)
    assert notice_tag, f"the page has no notice for the host of nodes {nodes}"
    return "hidden" not in notice_tag[0]


async def test_cluster_page_names_a_lost_host_and_the_commands_to_recover_it(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.sign_in()
    # A bank on a single host has no such notices, because runbank supervises its nodes.
    assert "data-host" not in (await site.get("/", token=None)).text
    monkeypatch.setattr(hosts, "topology", lambda: THREE_HOSTS)
    monkeypatch.setattr(NodeConnections, "_close_if_silent", lambda self, node: None)
    # Backdate the last reports of both nodes of the first host (1 and 6), and of one node of the second (2).
    for node in (1, 6, 2):
        await until(lambda node=node: connections().nodes[node].reports)
        connections().nodes[node].pulse.restart_timeout(
            connections().silence_clock.seconds() - SLOW_NODE_TIMEOUT_S - 1
        )
    page = (await site.get("/", token=None)).text
    assert is_host_notice_visible(page, "1 6")
    assert "10.20.0.1 is gone" in page
    assert "systemctl restart paxos-bank-node@{1,6}" in page
    assert "paxos-bank replace 1 6 --topology" in page
    assert not is_host_notice_visible(page, "2 4")  # node 4 still reports


async def test_cluster_page_names_nodes_that_found_no_bank_or_use_plain_sockets(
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


async def test_restarted_node_does_not_inherit_its_previous_role(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    await until(lambda: node_row(1).role == "leader")
    await workers[1].close()
    workers[1] = FakeWorker(site.application, 1, leader=2)
    status = workers[1].status | {"role": "learner", "note": "catching up to slot 9"}
    workers[1].answers["status"] = lambda: status
    await workers[1].connect()
    await until(lambda: node_row(1).state == "up")
    assert node_row(1).role == ""
    node_details = (await site.get("/api/nodes/1/")).json
    assert (node_details["role"], node_details["note"]) == ("learner", "catching up to slot 9")


def test_silent_node_is_noticed_within_three_seconds_while_a_page_is_open(small_topology: None) -> None:
    node_connections = NodeConnections()
    assert node_connections._silent_s == SILENT_S
    node_connections.watch(LIVE_HZ, 0)  # a page is opened
    assert node_connections._silent_s == WATCHED_SILENT_S
    pulse = Pulse()
    pulse.beat(100)
    assert pulse.is_silent(102.6, WATCHED_SILENT_S)
    node_connections.watch(IDLE_HZ, 0)  # the last page is closed
    assert node_connections._silent_s == SILENT_S


async def test_restart_of_a_remote_node_is_refused_with_the_command_for_its_host(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "topology", lambda: THREE_HOSTS)
    with pytest.raises(Problem, match=r"; on 10\.20\.0\.2: systemctl restart paxos-bank-node@4$"):
        await processes.act("restart", 4)


async def test_site_of_separate_nodes_offers_nothing_that_needs_a_supervisor(
    site: Site, workers: dict[int, FakeWorker], settings
) -> None:
    await site.sign_in()
    assert "Kill the leader" in (await site.get("/", token=None)).text
    settings.BANK_SEPARATE_NODES = True
    await until(lambda: node_row(1).state == "up")
    page = (await site.get("/", token=None)).text
    assert set(re.findall(r'data-act="(\w+)"', page)) == {"fail", "recover"} and "Fail the leader" in page
    assert (await site.get("/api/nodes/1/")).json["actions"] == ["fail"]
    misfits = {row["misfit"] for row in (await site.get("/api/scenarios/")).json["results"]}
    refusal = await site.post("/api/scenarios/", {"name": "first-transfer", "bank": "live"})
    [reason] = misfits
    assert refusal.status == 409 and reason in refusal.json["detail"] and "processes" in reason


async def test_notices_on_kubernetes_name_its_commands(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.sign_in()
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    pods = generate_hosts([f"cluster-{cluster}-{pod}.nodes" for cluster in "12" for pod in "012"], clusters=2)
    monkeypatch.setattr(hosts, "topology", lambda: pods)
    page = (await site.get("/", token=None)).text
    assert "kubectl describe pod cluster-2-1<" in page and "systemctl" not in page
