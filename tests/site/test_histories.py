"""An older backup under open pages: slots that run backwards are another history, and pages say so."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import FakeWorker, Site, until


class Standing(FakeWorker):
    """A worker whose status can be said."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.said: dict[str, Any] = {}

    @property
    def status(self) -> dict[str, Any]:
        return {**super().status, **self.said}


Workers = dict[int, Standing]


@pytest.fixture
async def workers(site: Site) -> AsyncIterator[Workers]:
    """Six of them, connected; 1 and 4 lead."""
    found = {node: Standing(site.application, node, leader=1 if node < 4 else 4) for node in range(1, 7)}
    for worker in found.values():
        await worker.connect()
    yield found
    for worker in found.values():
        await worker.close()


def _stand(workers: Workers, slot: int, *, incarnation: int = 1) -> None:
    """Let all nodes be at ``slot``."""
    for worker in workers.values():
        slots = dict.fromkeys(("watermark", "applied", "proposed"), slot)
        worker.said = {"incarnation": incarnation, **slots}


async def _report(workers: Workers) -> None:
    for worker in workers.values():
        await worker.report()


async def _watch(site: Site) -> WebsocketCommunicator:
    if not site.cookies:
        await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    return socket


async def _next(socket: WebsocketCommunicator, kind: str) -> dict[str, Any]:
    while True:
        message = json.loads(await socket.receive_from(10))
        if message["type"] == kind:
            return dict(message)


@pytest.mark.parametrize(("slot", "incarnation"), [(20, 2), (9_000, 1)], ids=["slots", "incarnation"])
async def test_nodes_restored_under_a_running_site_begin_a_picture_of_their_own(
    site: Site, workers: Workers, slot: int, incarnation: int
) -> None:
    from bankweb.observatory.live import live_feed

    _stand(workers, 5_000, incarnation=2)
    await _report(workers)
    await until(lambda: live_feed().state["clusters"]["2"]["watermark"] == 5_000)
    socket = await _watch(site)
    before = await _next(socket, "key")
    _stand(workers, slot, incarnation=incarnation)
    await _report(workers)
    after = await _next(socket, "key")
    assert after["run"] != before["run"]
    assert after["state"]["clusters"]["1"]["watermark"] < 5_000
    assert after["state"]["nodes"]["1"]["up"] == "up"
    await _report(workers)
    await until(lambda: live_feed().state["clusters"]["2"]["watermark"] == slot)
    [told] = [event["text"] for event in live_feed().state["feed"] if event["k"] == "mark"]
    assert told.startswith("The bank has gone back to an earlier state")
    await socket.disconnect()


async def test_a_page_that_was_open_before_is_told_after_the_site_came_back(
    site: Site, workers: Workers
) -> None:
    """The site itself is new and remembers nothing; the page does."""
    _stand(workers, 20)
    await _report(workers)
    for slots, inc, said in (
        ({"1": 5_000, "2": 20}, 1, "cluster 1 was at slot 5,000 and is now at slot 20"),
        ({"1": 7, "2": 7}, 3, "it was in incarnation 3 and is now in incarnation 1"),
    ):
        socket = await _watch(site)
        await socket.send_to(text_data=json.dumps({"type": "seen", "inc": inc, "slots": slots}))
        assert said in (await _next(socket, "history"))["text"]
        await socket.disconnect()


async def test_elections_and_restarts_are_the_same_history(site: Site, workers: Workers) -> None:
    """A deposed leader that reports on, nodes that do not answer, a leader that is ahead."""
    from bankweb.observatory.bank_identity import Past, describe_change

    _stand(workers, 20)
    past = Past(1, {1: 20, 2: 20})
    assert await describe_change(past) == ""
    workers[1].said |= {"proposed": 12, "watermark": 12}
    workers[2].said |= {"role": "leader", "ballot": [2, 2], "leader": 2, "proposed": 25}
    workers[3].said |= {"ballot": [2, 2], "leader": 2}
    assert await describe_change(past) == ""
    await workers[3].close()
    assert await describe_change(past) is None, "no majority follows either"
    text = await describe_change(Past(1, {1: 20, 2: 21}))
    assert text is not None
    assert "cluster 2 was at slot 21 and is now at slot 20. An older backup was restored" in text


async def test_a_reset_is_told_as_one(site: Site, workers: Workers) -> None:
    from bankweb.observatory.bank_identity import RESET, Past, describe_change

    _stand(workers, 3, incarnation=2)
    assert await describe_change(Past(1, {1: 20, 2: 20})) == RESET


async def test_a_recording_that_a_full_disk_ended_goes_on_when_there_is_room(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import always_on, recordings
    from bankweb.observatory import live as lives
    from bankweb.orchestration import disks

    def full(*args: Any) -> None:
        raise OSError(28, "No space left on device")

    trouble = [disks.Trouble("the site", "full")]
    monkeypatch.setattr(disks, "troubles", lambda: trouble)
    monkeypatch.setattr(lives, "RECORD_AGAIN_S", 0.0)
    with monkeypatch.context() as patched:
        patched.setattr(always_on, "Recorder", full)
        await lives.live_feed().record()
        first = lives.live_feed().recording
        assert first is not None
        await until(lambda: not first.is_writing)
        await _report(workers)
        assert lives.live_feed().recording is first
    trouble.clear()
    await _report(workers)
    await until(lambda: lives.live_feed().recording is not first)
    await until(lambda: recordings.find(lives.live_feed().run))
    await lives.live_feed().close()
