"""Pages and the REST API report a full disk, and name the folder and the remedy."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol.messages.control import Telemetry
from consensus.supervisor import control_socket
from tests.site.fakes import FakeWorker, Site, until

type Workers = dict[int, FakeWorker]
CRASHED_STATUS = {
    "state": "down",
    "wanted": "up",
    "exit": 3,
    "uptime_s": 0.0,
    "reason": "stopped with status 3",
}
RUNNING_STATUS = {"state": "running", "wanted": "up", "exit": None, "uptime_s": 99.0, "reason": ""}


@pytest.fixture
async def process_statuses(site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Any]:
    """The status of the six node processes, as a fake supervisor reports it. The site's cache is disabled."""
    from bankweb.orchestration import processes

    statuses = {str(node): dict(RUNNING_STATUS) for node in range(1, 7)}
    path = Path(settings.BANK_DATA) / "supervisor.sock"
    server = await control_socket.serve(path, lambda request: {"nodes": statuses, "site": None})
    monkeypatch.setattr(processes, "FRESH_S", 0.0)
    folders = [path.with_name(f"node-{node}") for node in range(1, 7)]
    for folder in folders:
        folder.mkdir()
    yield statuses
    for folder in folders:
        folder.rmdir()
    server.close()


@pytest.fixture
def free_space(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """A dict whose entry ``bytes`` sets the free space of all disks."""
    from bankweb.orchestration import disks

    space = {"bytes": 1 << 40}
    monkeypatch.setattr(disks, "_free_bytes", lambda folder: space["bytes"])
    return space


async def _wait_until_ready(site: Site, workers: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    assert (await site.get("/api/health/ready/")).json["disks"] == []


async def test_trouble_with_a_history_is_shown_and_leaves_the_bank_ready(
    site: Site, workers: Workers
) -> None:
    from bankweb.orchestration import disks

    history = {"filling": True, "missing_slots": 4, "bytes": 2048, "trouble": "writing x failed"}
    await workers[2].send(Telemetry(99, {**workers[2].status, "history": history}, [], 0))
    await until(disks.history_warnings)
    await _wait_until_ready(site, workers)
    nodes = (await site.get("/api/nodes/")).json["results"]
    assert [node["history"] for node in nodes[:2]] == [None, history | {"gives_way": False}]
    page, metrics = (await site.get("/")).text, (await site.get("/api/metrics/")).text
    assert "KB, filling" in page and "writing x failed" in page
    assert await disks.Watch().event_if_changed() is None, "the disks still have room"
    for name in ("filling", "trouble"):
        assert f'bank_node_history_{name}{{cluster="1",node="2"}} 1' in metrics


async def test_histories_that_give_way_are_shown_in_one_warning(site: Site, workers: Workers) -> None:
    from bankweb.orchestration import disks

    history = {"filling": False, "missing_slots": 0, "bytes": 2048, "trouble": "", "gives_way": True}
    for node in (2, 3):
        await workers[node].send(Telemetry(99, {**workers[node].status, "history": history}, [], 0))
    await until(lambda: ["nodes 2, 3" in text for text in disks.history_warnings()] == [True])
    await _wait_until_ready(site, workers)
    page, metrics = (await site.get("/")).text, (await site.get("/api/metrics/")).text
    assert "KB, disk nearly full" in page and "is nearly full" in page
    assert 'bank_node_history_gives_way{cluster="1",node="2"} 1' in metrics


async def test_a_node_on_a_full_disk_says_why_it_is_down(
    site: Site, workers: Workers, process_statuses: Any, free_space: dict[str, int], settings: Any
) -> None:
    await _wait_until_ready(site, workers)
    free_space["bytes"] = 5 << 20
    await workers[3].close()
    process_statuses["3"] = CRASHED_STATUS
    node = (await site.get("/api/nodes/3/")).json
    assert (node["state"], node["reason"]) == ("down", "stopped with status 3")
    assert (await site.get("/api/nodes/2/")).json["reason"] == ""
    readiness = await site.get("/api/health/ready/")
    assert readiness.status == 200, "two of three nodes are up, and the site's database still has room"
    [warning] = readiness.json["disks"]
    assert warning.startswith(
        f"The disk of {settings.BANK_DATA} is full: there is no room for node 3. Free 9 MiB or more"
    )
    anonymous_response = await site.get("/api/health/ready/", token=None)
    assert anonymous_response.json["disks"] == ["no room for node 3"]
    assert str(settings.BANK_DATA) not in anonymous_response.text


async def test_write_failure_with_free_space_is_detected_from_the_exit_status(
    site: Site, workers: Workers, process_statuses: Any, free_space: dict[str, int], settings: Any
) -> None:
    """The cause may be a quota, a file size limit or a faulty device.

    The warning stays after the process has restarted, until the node has reconnected to the site.
    """
    await _wait_until_ready(site, workers)
    await workers[3].close()
    process_statuses["3"] = CRASHED_STATUS
    expected_warnings = [f"Node 3 cannot write to {settings.BANK_DATA}/node-3: stopped with status 3."]
    assert (await site.get("/api/health/ready/")).json["disks"] == expected_warnings
    process_statuses["3"] = RUNNING_STATUS | {"uptime_s": 0.5}
    assert (await site.get("/api/health/ready/")).json["disks"] == expected_warnings
    restarted_worker = FakeWorker(site.application, 3, leader=1)
    await restarted_worker.connect()
    assert (await site.get("/api/health/ready/")).json["disks"] == []
    await restarted_worker.close()


async def test_full_site_disk_is_shown_on_every_page_until_space_is_freed(
    site: Site, workers: Workers, process_statuses: Any, free_space: dict[str, int], settings: Any
) -> None:
    await _wait_until_ready(site, workers)
    await site.sign_in()
    page = await site.get("/help/", token=None)
    assert "is full" not in page.text
    socket = site.live()
    assert (await socket.connect())[0]

    async def next_disk_check(*, ok: bool) -> dict[str, Any]:
        while True:
            message = json.loads(await socket.receive_from(10))
            for event in message.get("events", ()):
                if event["k"] == "check" and event["name"] == "disks have room" and event["ok"] is ok:
                    return dict(event)

    free_space["bytes"] = 0
    warning = (
        f"The disk of {settings.BANK_DATA} is full: there is no room for the site and nodes 1, 2, 3, 4, 5, 6."
    )
    assert (await next_disk_check(ok=False))["detail"].startswith(warning)
    for path in ("/", "/help/", "/transactions/", "/nowhere/"):
        assert warning in (await site.get(path, token=None)).text, path
    readiness = await site.get("/api/health/ready/", token=None)
    assert (readiness.status, readiness.json["detail"]) == (503, "the disk of the site is full")
    free_space["bytes"] = 1 << 30
    await next_disk_check(ok=True)
    assert "is full" not in (await site.get("/", token=None)).text
    assert (await site.get("/api/health/ready/", token=None)).status == 200
    await socket.disconnect()


async def test_node_without_a_local_supervisor_reports_the_lost_connection(
    site: Site, workers: Workers
) -> None:
    await workers[5].close()
    assert (await site.get("/api/nodes/5/")).json["reason"] == "its control connection ended"


async def test_messages_name_a_folder_whose_name_is_not_utf8(
    site: Site, workers: Workers, free_space: dict[str, int], settings: Any, tmp_path: Path
) -> None:
    from bankweb.orchestration import disks

    settings.BANK_DATA = tmp_path / "\udcdcbung"
    settings.BANK_DATA.mkdir()
    assert "\\udcdcbung" in (await site.post("/api/nodes/1/kill/")).json["detail"]
    free_space["bytes"] = 0
    assert [b"\\udcdcbung is full" in trouble.text.encode() for trouble in disks.troubles()] == [True]


def test_printed_benchmark_names_a_folder_whose_name_is_not_utf8(small_topology: None, settings: Any) -> None:
    from bankweb.benchmarks.service import SHOWN, shell_command

    settings.BANK_DATA = Path("/\udcdcbung")
    assert shell_command({}, SHOWN).encode().endswith(b"""--bank "$(printf '/\\334bung')\"""")
