"""Open pages are notified when the bank goes back to an earlier state, as after a restore from a backup.

The site detects this when a slot number or the incarnation number decreases. Each reset of the bank starts a
new incarnation.

A "key" message on the live socket is a keyframe: all the state that pages display.
"""

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import FakeWorker, Site, until


class AdjustableWorker(FakeWorker):
    """A worker whose status fields a test can override."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.status_overrides: dict[str, Any] = {}

    @property
    def status(self) -> dict[str, Any]:
        return {**super().status, **self.status_overrides}


type Workers = dict[int, AdjustableWorker]


@pytest.fixture
async def workers(site: Site) -> AsyncIterator[Workers]:
    """Six connected workers in two clusters, led by nodes 1 and 4."""
    worker_by_node = {
        node: AdjustableWorker(site.application, node, leader=1 if node < 4 else 4) for node in range(1, 7)
    }
    for worker in worker_by_node.values():
        await worker.connect()
    yield worker_by_node
    for worker in worker_by_node.values():
        await worker.close()


def _set_slots(workers: Workers, slot: int, *, incarnation: int = 1) -> None:
    """Make all nodes report that they have proposed, chosen and applied everything up to ``slot``."""
    for worker in workers.values():
        slots = dict.fromkeys(("watermark", "applied", "proposed"), slot)
        worker.status_overrides = {"incarnation": incarnation, **slots}


async def _send_reports(workers: Workers) -> None:
    for worker in workers.values():
        await worker.report()


async def _open_socket(site: Site) -> WebsocketCommunicator:
    if not site.cookies:
        await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    return socket


async def _next_message(socket: WebsocketCommunicator, kind: str) -> dict[str, Any]:
    while True:
        message = json.loads(await socket.receive_from(10))
        if message["type"] == kind:
            return dict(message)


@pytest.mark.parametrize(("slot", "incarnation"), [(20, 2), (9_000, 1)], ids=["slots", "incarnation"])
async def test_restoring_nodes_under_a_running_site_starts_a_new_run_with_a_new_keyframe(
    site: Site, workers: Workers, slot: int, incarnation: int
) -> None:
    from bankweb.observatory.live import live_feed

    _set_slots(workers, 5_000, incarnation=2)
    await _send_reports(workers)
    await until(lambda: live_feed().state["clusters"]["2"]["watermark"] == 5_000)
    socket = await _open_socket(site)
    old_keyframe = await _next_message(socket, "key")
    _set_slots(workers, slot, incarnation=incarnation)
    await _send_reports(workers)
    new_keyframe = await _next_message(socket, "key")
    assert new_keyframe["run"] != old_keyframe["run"]
    assert new_keyframe["state"]["clusters"]["1"]["watermark"] < 5_000
    assert new_keyframe["state"]["nodes"]["1"]["up"] == "up"
    await _send_reports(workers)
    await until(lambda: live_feed().state["clusters"]["2"]["watermark"] == slot)
    [notice] = [event["text"] for event in live_feed().state["feed"] if event["k"] == "mark"]
    assert notice.startswith("The bank has gone back to an earlier state")
    await socket.disconnect()


async def test_page_that_reconnects_to_a_restarted_site_is_notified_of_the_restore(
    site: Site, workers: Workers
) -> None:
    """The restarted site remembers nothing, so the page sends what it last saw in a "seen" message."""
    _set_slots(workers, 20)
    await _send_reports(workers)
    for page_slots, page_incarnation, expected_text in (
        ({"1": 5_000, "2": 20}, 1, "cluster 1 was at slot 5,000 and is now at slot 20"),
        ({"1": 7, "2": 7}, 3, "it was in incarnation 3 and is now in incarnation 1"),
    ):
        socket = await _open_socket(site)
        await socket.send_to(
            text_data=json.dumps({"type": "seen", "inc": page_incarnation, "slots": page_slots})
        )
        assert expected_text in (await _next_message(socket, "history"))["text"]
        await socket.disconnect()


async def test_elections_and_restarts_are_not_mistaken_for_a_restore(site: Site, workers: Workers) -> None:
    """``describe_change`` returns "" if the history is unchanged, and None if it cannot decide."""
    from bankweb.observatory.bank_identity import Past, describe_change

    _set_slots(workers, 20)
    past = Past(1, {1: 20, 2: 20})  # incarnation 1, with both clusters at slot 20
    assert await describe_change(past) == ""
    # Node 1 is deposed and behind, but still reports as leader. Node 2 is the new leader, and is ahead.
    workers[1].status_overrides |= {"proposed": 12, "watermark": 12}
    workers[2].status_overrides |= {"role": "leader", "ballot": [2, 2], "leader": 2, "proposed": 25}
    workers[3].status_overrides |= {"ballot": [2, 2], "leader": 2}
    assert await describe_change(past) == ""
    await workers[3].close()
    assert await describe_change(past) is None, "neither leader has a majority"
    text = await describe_change(Past(1, {1: 20, 2: 21}))
    assert text is not None
    assert "cluster 2 was at slot 21 and is now at slot 20. An older backup was restored" in text


async def test_higher_incarnation_is_reported_as_a_reset(site: Site, workers: Workers) -> None:
    from bankweb.observatory.bank_identity import RESET, Past, describe_change

    _set_slots(workers, 3, incarnation=2)
    assert await describe_change(Past(1, {1: 20, 2: 20})) == RESET


async def test_recording_stopped_by_a_full_disk_restarts_when_there_is_room(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import always_on, recordings
    from bankweb.observatory import live as live_module
    from bankweb.orchestration import disks

    def raise_disk_full(*args: Any) -> None:
        raise OSError(28, "No space left on device")

    disk_troubles = [disks.Trouble("the site", "full")]
    monkeypatch.setattr(disks, "troubles", lambda: disk_troubles)
    monkeypatch.setattr(live_module, "RECORD_AGAIN_S", 0.0)
    with monkeypatch.context() as patch:
        patch.setattr(always_on, "Recorder", raise_disk_full)
        await live_module.live_feed().record()
        first_recording = live_module.live_feed().recording
        assert first_recording is not None
        await until(lambda: not first_recording.is_writing)
        await _send_reports(workers)
        assert live_module.live_feed().recording is first_recording
    disk_troubles.clear()
    await _send_reports(workers)
    await until(lambda: live_module.live_feed().recording is not first_recording)
    await until(lambda: recordings.find(live_module.live_feed().run))
    await live_module.live_feed().close()
