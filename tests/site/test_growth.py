"""The site's part in adding a cluster: it asks the supervisor, and takes up the grown topology."""

import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol import codec, topology_file
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.supervisor import control_socket
from tests.site.fakes import FakeWorker, Site, until

SMALL = topology_file.generate(clusters=2, nodes=3, accounts=60, balance=10)
GROWN = with_new_cluster(SMALL, ["127.0.0.1"] * 3)


@pytest.fixture
def write_topology(
    site: Site, tmp_path: Path, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> Callable[[str], Any]:
    from bankweb.orchestration import bank

    monkeypatch.setattr(bank, "topology_file", topology_file)  # not the one that caches
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(SMALL))
    settings.BANK_TOPOLOGY = str(path)
    return path.write_text


async def cluster_ids(site: Site) -> list[int]:
    return [row["id"] for row in (await site.get("/api/clusters/")).json["results"]]


async def is_welcome(site: Site, node: int, incarnation: int) -> bool:
    worker = FakeWorker(site.application, node, leader=node)
    await worker.socket.connect()
    hello = Hello(PROTOCOL_VERSION, Role.OPERATOR, node, incarnation, f"node {node}")
    await worker.socket.send_to(bytes_data=codec.frame(incarnation, [codec.encode(hello)], 1))
    answer = await worker.socket.receive_output(10)
    await worker.close()
    return answer["type"] == "websocket.send"


async def test_the_site_and_its_pages_take_up_a_cluster_once_it_is_formed(
    site: Site, workers: dict[int, FakeWorker], write_topology: Callable[[str], Any]
) -> None:
    from bankweb.orchestration.node_connections import connections
    from bankweb.redistribution.traffic import gatherer

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    assert gatherer().placement.clusters == [1, 2]
    await site.sign_in()
    page = site.live()
    await page.connect()
    first = json.loads(await page.receive_from(10))

    write_topology(topology_file.dump(GROWN))
    assert not await is_welcome(site, 7, incarnation=0)
    assert (await cluster_ids(site), connections().bad_frames) == ([1, 2], 0)
    assert await is_welcome(site, 7, incarnation=1)
    assert await cluster_ids(site) == gatherer().placement.clusters == [1, 2, 3]
    assert 'bank_node_up{cluster="3",node="9"}' in (await site.get("/api/metrics/")).text

    while (second := json.loads(await page.receive_from(10)))["type"] != "key":
        pass
    await page.disconnect()
    state = second["state"]
    assert second["run"] != first["run"] and second["q"] >= first["q"]
    assert (sorted(state["clusters"]), sorted(state["paxos"]), len(state["nodes"])) == (
        ["1", "2", "3"],
    ) * 2 + (9,)
    assert state["clusters"]["1"]["leader"] == 1 and state["nodes"]["5"]["applied"] == 7


@pytest.mark.parametrize("text", ["[oops", topology_file.dump(topology_file.generate(3, 3, 60))])
async def test_the_site_keeps_its_topology_if_the_file_is_not_that_bank_grown(
    text: str, site: Site, write_topology: Callable[[str], Any]
) -> None:
    write_topology(text)
    assert not await is_welcome(site, 7, incarnation=1)
    assert await cluster_ids(site) == [1, 2]


@pytest.mark.parametrize(("is_pod", "command"), [(False, "paxos-bank grow"), (True, "helm upgrade")])
async def test_without_a_supervisor_the_refusal_gives_the_commands(
    is_pod: bool, command: str, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    if is_pod:
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "cluster.example")
    answer = await site.post("/api/clusters/")
    assert (answer.status, command in answer.json["detail"]) == (409, True), answer.text


class FakeSupervisor:
    def __init__(self, write_topology: Callable[[str], Any]) -> None:
        self.keys: list[str] = []
        self.growth: dict[str, Any] = {}
        self._write_topology = write_topology

    def handle(self, request: dict[str, Any]) -> Any:
        if request["op"] == "status":
            return {"nodes": {}, "site": None, "growth": self.growth}
        self.keys.append(request.get("key", ""))
        self._write_topology(topology_file.dump(GROWN))
        return 3


@pytest.fixture
async def supervisor(
    write_topology: Callable[[str], Any], settings: Any, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[FakeSupervisor]:
    monkeypatch.setattr("bankweb.orchestration.growth.REPORTS_WAIT_S", 0)
    fake, path = FakeSupervisor(write_topology), Path(settings.BANK_DATA) / "supervisor.sock"
    server = await control_socket.serve(path, fake.handle)
    yield fake
    server.close()


async def logged_actions() -> list[tuple[str, str, dict[str, Any], str]]:
    from bankweb.identity.models import Action
    from bankweb.store import read

    return await read(lambda: list(Action.objects.values_list("actor", "command", "arguments", "result")))


async def test_the_answer_is_the_cluster_and_the_log_says_who_asked(
    site: Site, supervisor: FakeSupervisor, settings: Any
) -> None:
    answer = await site.post("/api/clusters/")
    assert (answer.status, answer.json["id"], len(answer.json["nodes"])) == (201, 3, 3), answer.text
    assert await logged_actions() == [(settings.BANK_ACTOR, "add-cluster", {"cluster": 3}, "ok")]


async def test_a_key_reaches_the_supervisor_with_or_without_quotes(
    site: Site, supervisor: FakeSupervisor
) -> None:
    for key in ("k", '"k"', "other"):
        assert (await site.post("/api/clusters/", headers={"Idempotency-Key": key})).status == 201
    assert (await site.post("/api/clusters/", headers={"Idempotency-Key": "k" * 201})).status == 400
    plain, quoted, other = supervisor.keys
    assert plain == quoted != other


async def test_an_adding_that_has_stopped_is_unconfirmed_and_holds_up_redistributions(
    site: Site, supervisor: FakeSupervisor
) -> None:
    supervisor.growth = {"cluster": 3, "failure": "adding cluster 3 has stopped"}
    answer = await site.post("/api/clusters/")
    assert (answer.status, answer.json["detail"]) == (504, "adding cluster 3 has stopped")
    answer = await site.post("/api/redistributions/", {"dry_run": True})
    assert (answer.status, answer.json["detail"]) == (409, "adding cluster 3 has stopped")


@pytest.mark.parametrize("growth", [{}, {"cluster": 3, "step": "restarting n2"}])
async def test_a_node_that_stops_is_planned_only_while_a_cluster_is_added(
    growth: dict[str, Any],
    site: Site,
    workers: dict[int, FakeWorker],
    supervisor: FakeSupervisor,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("bankweb.orchestration.processes.FRESH_S", 0)
    supervisor.growth = growth
    await site.get("/api/nodes/")  # asks the supervisor
    await site.sign_in()
    page = site.live()
    await page.connect()
    await page.receive_from(10)
    await workers[2].close()
    stops: list[dict[str, Any]] = []
    while not stops:
        events = json.loads(await page.receive_from(10)).get("events", [])
        stops = [event for event in events if event["k"] == "node.down"]
    await page.disconnect()
    assert stops[0].get("planned", False) == bool(growth)
