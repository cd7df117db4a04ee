"""A full disk is said where people and programs look, with its folder and what to do."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.supervisor import control_socket
from tests.site.fakes import FakeWorker, Site, until

Workers = dict[int, FakeWorker]
DIED = {"state": "down", "wanted": "up", "exit": 3, "uptime_s": 0.0, "reason": "stopped with status 3"}
RUNS = {"state": "running", "wanted": "up", "exit": None, "uptime_s": 99.0, "reason": ""}


@pytest.fixture
async def processes(site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Any]:
    """Status of the six node processes, as their supervisor tells it; asked for each time."""
    from bankweb.orchestration import processes

    statuses = {str(node): dict(RUNS) for node in range(1, 7)}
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
    path.unlink()


@pytest.fixture
def free(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """Free bytes of all disks, under ``bytes``."""
    from bankweb.orchestration import disks

    room = {"bytes": 1 << 40}
    monkeypatch.setattr(disks, "_free_bytes", lambda folder: room["bytes"])
    return room


async def _ready(site: Site, workers: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    assert (await site.get("/api/health/ready/")).json["disks"] == []


async def test_a_node_on_a_full_disk_says_why_it_is_down(
    site: Site, workers: Workers, processes: Any, free: dict[str, int], settings: Any
) -> None:
    await _ready(site, workers)
    free["bytes"] = 5 << 20
    await workers[3].close()
    processes["3"] = DIED
    node = (await site.get("/api/nodes/3/")).json
    assert (node["state"], node["reason"]) == ("down", "stopped with status 3")
    assert (await site.get("/api/nodes/2/")).json["reason"] == ""
    ready = await site.get("/api/health/ready/")
    assert ready.status == 200, "the other two are a majority, and the site has room for its database"
    [said] = ready.json["disks"]
    assert said.startswith(
        f"The disk of {settings.BANK_DATA} is full: there is no room for node 3. Free 9 MiB or more"
    )
    stranger = await site.get("/api/health/ready/", token=None)
    assert stranger.json["disks"] == ["no room for node 3"]
    assert str(settings.BANK_DATA) not in stranger.text


async def test_a_disk_that_fails_with_room_on_it_is_told_by_how_the_node_ended(
    site: Site, workers: Workers, processes: Any, free: dict[str, int], settings: Any
) -> None:
    """A quota, a limit of file sizes, a device with errors. It is over when the node takes part again."""
    await _ready(site, workers)
    await workers[3].close()
    processes["3"] = DIED
    expected = [f"Node 3 cannot write to {settings.BANK_DATA}/node-3: stopped with status 3."]
    assert (await site.get("/api/health/ready/")).json["disks"] == expected
    processes["3"] = RUNS | {"uptime_s": 0.5}
    assert (await site.get("/api/health/ready/")).json["disks"] == expected
    again = FakeWorker(site.application, 3, leader=1)
    await again.connect()
    assert (await site.get("/api/health/ready/")).json["disks"] == []
    await again.close()


async def test_a_full_disk_under_the_site_is_on_every_page_and_goes_away(
    site: Site, workers: Workers, processes: Any, free: dict[str, int], settings: Any
) -> None:
    await _ready(site, workers)
    await site.sign_in()
    page = await site.get("/help/", token=None)
    assert "is full" not in page.text
    socket = site.live()
    assert (await socket.connect())[0]

    async def told(*, ok: bool) -> dict[str, Any]:
        while True:
            message = json.loads(await socket.receive_from(10))
            for event in message.get("events", ()):
                if event["k"] == "check" and event["name"] == "disks have room" and event["ok"] is ok:
                    return dict(event)

    free["bytes"] = 0
    said = (
        f"The disk of {settings.BANK_DATA} is full: there is no room for the site and nodes 1, 2, 3, 4, 5, 6."
    )
    assert (await told(ok=False))["detail"].startswith(said)
    for path in ("/", "/help/", "/transactions/", "/nowhere/"):
        assert said in (await site.get(path, token=None)).text, path
    ready = await site.get("/api/health/ready/", token=None)
    assert (ready.status, ready.json["detail"]) == (503, "the disk of the site is full")
    free["bytes"] = 1 << 30
    await told(ok=True)
    assert "is full" not in (await site.get("/", token=None)).text
    assert (await site.get("/api/health/ready/", token=None)).status == 200
    await socket.disconnect()


async def test_a_node_elsewhere_is_down_for_what_the_site_has_seen(site: Site, workers: Workers) -> None:
    await workers[5].close()
    assert (await site.get("/api/nodes/5/")).json["reason"] == "its control connection ended"
