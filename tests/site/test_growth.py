"""The site's part in adding a cluster: it asks the supervisor, and follows the bank's list."""

import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient
from consensus.protocol import codec, topology_file
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.supervisor import control_socket
from consensus.trace import fold
from tests.site.fakes import FakeWorker, Site, until

SMALL = topology_file.generate(clusters=2, nodes=3, accounts=60, balance=10)
GROWN = with_new_cluster(SMALL, ["127.0.0.1"] * 3)


@pytest.fixture
def list_clusters(site: Site, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Sets what the nodes answer when the site dials them."""
    answer = {"topology": SMALL, "bank": ""}

    async def follow(admin: AdminClient) -> None:
        vars(admin).update(answer)

    monkeypatch.setattr(AdminClient, "follow", follow)
    monkeypatch.setattr("bankweb.orchestration.node_connections.LOOK_UP_PAUSE_S", 0)
    return lambda topology, bank="": answer.update(topology=topology, bank=bank)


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


async def test_the_site_and_its_pages_follow_the_list_in_one_recording(
    site: Site, workers: dict[int, FakeWorker], list_clusters: Callable[..., None]
) -> None:
    from bankweb.orchestration.node_connections import connections
    from bankweb.redistribution.traffic import gatherer

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    assert gatherer().placement.clusters == [1, 2]
    await site.sign_in()
    page = site.live()
    await page.connect()
    first = json.loads(await page.receive_from(10))

    list_clusters(GROWN)
    assert not await is_welcome(site, 7, incarnation=0)
    assert (await cluster_ids(site), connections().bad_frames) == ([1, 2], 0)
    assert not await is_welcome(site, 7, incarnation=1)
    await until(lambda: 7 in connections().nodes)
    assert await is_welcome(site, 7, incarnation=1)
    assert await cluster_ids(site) == gatherer().placement.clusters == [1, 2, 3]
    assert 'bank_node_up{cluster="3",node="9"}' in (await site.get("/api/metrics/")).text

    list_clusters(GROWN.with_retired(1, 3))
    await connections().follow_topology()
    assert await cluster_ids(site) == gatherer().placement.clusters == [2, 3]
    assert (gatherer().placement.owner(1), await is_welcome(site, 1, incarnation=1)) == (3, False)

    events: list[dict[str, Any]] = []
    while not any(event["k"] == "cluster.remove" for event in events):
        frame = json.loads(await page.receive_from(10))
        assert frame["type"] == "frame", "a new run has begun"
        events += frame["events"]
    await page.disconnect()
    state = fold.fold_all(first["state"], events)
    assert (list(state["clusters"]), list(state["paxos"]), min(state["nodes"])) == (
        ["2", "3"],
        ["2", "3"],
        "4",
    )
    assert state["nodes"]["5"]["applied"] == 7


async def test_the_site_takes_no_list_from_another_bank(
    site: Site, list_clusters: Callable[..., None]
) -> None:
    from bankweb.orchestration.node_connections import connections

    connections().identity.name = "ours"
    list_clusters(GROWN, bank="another")
    await connections().follow_topology()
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
    def __init__(self, list_clusters: Callable[..., None]) -> None:
        self.keys: list[str] = []
        self.growth: dict[str, Any] = {}
        self._list_clusters = list_clusters

    def handle(self, request: dict[str, Any]) -> Any:
        if request["op"] == "status":
            return {"nodes": {}, "site": None, "growth": self.growth}
        self.keys.append(request.get("key", ""))
        self._list_clusters(GROWN)
        return 3


@pytest.fixture
async def supervisor(
    list_clusters: Callable[..., None], settings: Any, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[FakeSupervisor]:
    monkeypatch.setattr("bankweb.orchestration.growth.REPORTS_WAIT_S", 0)
    fake, path = FakeSupervisor(list_clusters), Path(settings.BANK_DATA) / "supervisor.sock"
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
