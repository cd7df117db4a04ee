"""The websocket that streams the bank's events to browsers, and the checks that run while it is open.

The site first sends a "key" message, which is a keyframe with the whole displayed state. Then it sends
"frame" messages with new events. A "gap" message reports events that a slow client has missed.

In these messages, "k" is an event's kind, "q" its sequence number, "n" its node, "ts" its time, "b" a ballot
and "s" a slot. "f" is the number of a frame.
"""

import asyncio
import json
from collections import Counter
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from channels.testing import WebsocketCommunicator

from bankweb.sockets import TRANSPORT_KEY
from consensus.net.framing import find_frame
from consensus.trace import fold
from tests.site.fakes import FakeWorker, Site, until


async def _open_socket(site: Site) -> WebsocketCommunicator:
    if not site.cookies:
        await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    return socket


async def _next_message(socket: WebsocketCommunicator, kind: str | None = None) -> dict[str, Any]:
    """Return the next message, skipping empty keep-alive frames. If ``kind`` is given, it must match."""
    while True:
        message = json.loads(await socket.receive_from(10))
        if message["type"] == "frame" and not message["events"] and not message["dropped"]:
            continue
        assert kind in (None, message["type"]), message
        return message


def _leader_event(round_: int) -> dict[str, Any]:
    return {"k": "paxos.leader", "n": 1, "ts": 1_000, "b": [round_, 1], "leader": 1, "w": 0}


async def test_first_message_is_a_keyframe_of_the_current_state(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    socket = await _open_socket(site)
    keyframe = await _next_message(socket, "key")
    assert keyframe["run"].startswith("live-")
    assert keyframe["q"] == keyframe["state"]["q"] > 0
    assert keyframe["state"]["clusters"]["1"]["leader"] == 1
    assert keyframe["state"]["nodes"]["5"]["applied"] == 7
    assert keyframe["state"]["nodes"]["5"]["up"] == "up"
    await socket.disconnect()


async def test_keyframe_and_frames_fold_to_the_state_of_the_live_feed(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.observatory.live import live_feed

    socket = await _open_socket(site)
    state = (await _next_message(socket, "key"))["state"]
    await workers[1].report(_leader_event(5), {"k": "paxos.applied", "n": 1, "ts": 1_001, "s": 40})
    workers[2].state = "failed"
    await workers[2].report()
    await workers[3].close()
    sequence_numbers: list[int] = []
    while state["nodes"]["3"]["up"] != "down" or state["nodes"]["2"]["up"] != "failed":
        frame = await _next_message(socket, "frame")
        sequence_numbers += [event["q"] for event in frame["events"]]
        state = fold.fold_all(state, frame["events"])
    assert sequence_numbers == list(range(sequence_numbers[0], sequence_numbers[0] + len(sequence_numbers)))
    assert state == json.loads(json.dumps(live_feed().state))
    assert state["clusters"]["1"]["ballot"] == [5, 1]
    assert state["nodes"]["1"]["applied"] == 40
    await socket.disconnect()


async def test_all_browsers_get_the_same_frames(site: Site, workers: dict[int, FakeWorker]) -> None:
    first, second = await _open_socket(site), await _open_socket(site)
    await _next_message(first, "key")
    await _next_message(second, "key")
    await workers[1].report(_leader_event(6))
    assert await _next_message(first, "frame") == await _next_message(second, "frame")
    await first.disconnect()
    await second.disconnect()


async def test_workers_report_faster_and_in_more_detail_only_while_a_page_is_open(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.observatory.live import live_feed

    await until(lambda: workers[1].received("watch"))
    first = await _open_socket(site)
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 10.0, "level": 1})
    second = await _open_socket(site)
    await second.send_to(text_data='{"type":"watch","level":2}')
    await until(lambda: workers[6].received("watch")[-1] == {"hz": 10.0, "level": 2})
    await second.disconnect()
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 10.0, "level": 1})
    await first.disconnect()
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 1.0, "level": 0})
    assert len(workers[1].received("watch")) == 5
    assert live_feed()._ticker is None, "no page is open, so no frames are made"


async def _open_socket_with(site: Site, query: str) -> WebsocketCommunicator:
    await site.sign_in()
    socket = WebsocketCommunicator(site.application, f"/ws/live/?{query}", site.live().scope["headers"])
    assert (await socket.connect())[0]
    return socket


async def test_nodes_trace_the_largest_sample_that_a_socket_wants_and_all_of_it_by_default(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    async def until_watch(**sample: int) -> None:
        await until(lambda: workers[1].received("watch")[-1:] == [{"hz": 10.0, "level": 1, **sample}])

    page = await _open_socket_with(site, "sample=0")
    await until_watch(sample=0)
    await page.send_to(text_data='{"type":"watch","sample":2}')
    await until_watch(sample=2)
    program = await _open_socket(site)
    await until_watch()  # the very command of earlier releases
    await program.disconnect()
    await until_watch(sample=2)
    await page.disconnect()


@pytest.mark.parametrize("sample", ["", "x", "-1", "21", "1.5"])
async def test_invalid_sample_closes_the_connection(site: Site, sample: str) -> None:
    socket = await _open_socket_with(site, f"sample={sample}")
    assert (await socket.receive_output(5))["code"] == 4400
    await socket.disconnect()


async def test_browser_that_stops_acknowledging_gets_a_gap_and_a_keyframe(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.observatory.browser import FRAMES_AHEAD_MAX, QUEUE_FRAMES_MAX
    from bankweb.observatory.live import live_feed

    socket = await _open_socket(site)
    await _next_message(socket, "key")
    feed = live_feed()
    await socket.send_to(text_data='{"type":"ack","f":0}')
    [browser] = feed._browsers
    await until(lambda: browser._acked == 0)
    last_frame_number = feed.frame_number
    for number in range(FRAMES_AHEAD_MAX + QUEUE_FRAMES_MAX + 20):
        feed.on_event({"k": "mark", "text": str(number)})
        feed.tick()
        await asyncio.sleep(0)
    frames = []
    while not await socket.receive_nothing(0.05, 0.01):
        frames.append(await _next_message(socket, "frame"))
    assert [frame["f"] for frame in frames] == list(
        range(last_frame_number + 1, last_frame_number + 1 + len(frames))
    )
    assert len(frames) <= FRAMES_AHEAD_MAX
    await socket.send_to(text_data=json.dumps({"type": "ack", "f": frames[-1]["f"]}))
    gap = await _next_message(socket, "gap")
    keyframe = await _next_message(socket, "key")
    assert gap["from"] == frames[-1]["events"][-1]["q"] + 1
    assert gap["to"] == keyframe["q"]
    feed.on_event({"k": "mark", "text": "after"})
    feed.tick()
    next_frame = await _next_message(socket, "frame")
    assert next_frame["events"][0]["q"] == keyframe["q"] + 1
    await socket.disconnect()


async def test_events_that_do_not_fit_in_a_frame_are_counted_as_dropped(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    """Timer events are dropped first. A caption, exact counts and an election's message are included."""
    from bankweb.observatory.live import EVENTS_PER_FRAME_MAX, live_feed

    socket = await _open_socket(site)
    await _next_message(socket, "key")
    for number in range(EVENTS_PER_FRAME_MAX + 5):
        live_feed().on_event({"k": "timer.fire", "n": 1, "name": str(number)})
    live_feed().on_event({"k": "mark", "text": "dear"})
    live_feed().on_event({"k": "msg.send", "n": 1, "to": 2, "m": "promise", "mid": "1", "bytes": 9})
    live_feed().on_event({"k": "agg", "n": 1, "window": 100, "links": {"1>2": {"accept": 3}}})
    await workers[1].report(dropped=7)
    count_by_kind: Counter[str] = Counter()
    dropped_count = 0
    # 12 = the 5 extra timer events + the 7 events that the worker has dropped.
    while count_by_kind["timer.fire"] + dropped_count < EVENTS_PER_FRAME_MAX + 12:
        frame = await _next_message(socket, "frame")
        count_by_kind.update(event["k"] for event in frame["events"])
        dropped_count += frame["dropped"]
    assert count_by_kind["timer.fire"] <= EVENTS_PER_FRAME_MAX
    assert count_by_kind["mark"] == count_by_kind["msg.send"] == 1
    assert live_feed().state["links"]["1>2"]["m"] == {"accept": 3}
    await socket.disconnect()


async def test_causes_are_translated_to_the_sequence_numbers_of_the_feed(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    """Each node numbers its own events ("ns"), and names an event's cause by such a number ("by").

    The message id ("mid") links a "msg.recv" to its "msg.send". Unknown or malformed causes are ignored.
    """
    socket = await _open_socket(site)
    await _next_message(socket, "key")
    message_fields = {"n": 1, "to": 2, "m": "accept", "mid": "x.1", "bytes": 9, "inc": 1, "s": 8, "b": [1, 1]}
    slot_fields = {"n": 1, "inc": 1, "s": 8, "b": [1, 1]}
    await workers[1].report(
        {"k": "paxos.accepted", "ts": 1, "ns": 4, **slot_fields},
        {"k": "msg.send", "ts": 2, "ns": 5, "by": 4, **message_fields},
        {"k": "paxos.chosen", "ts": 9, "ns": 6, "by": 77, **slot_fields},
    )
    await workers[2].report(
        {"k": "msg.recv", "ts": 3, "ns": 4, **message_fields},
        {"k": "paxos.accepted", "ts": 4, "ns": 5, "by": 4, **slot_fields, "n": 2},
        {"k": "mark", "ts": 5, "text": "a", "by": [], "mid": {}, "ns": "?"},
    )
    events: list[dict[str, Any]] = []
    while not any(event["k"] == "mark" for event in events):
        events += [event for event in (await _next_message(socket, "frame"))["events"] if event["k"] != "agg"]
    sequence_by_time = {event["ts"]: event["q"] for event in events}
    cause_by_time = {event["ts"]: event.get("cause") for event in events}
    assert cause_by_time == {
        1: None,
        2: sequence_by_time[1],
        9: None,
        3: sequence_by_time[2],
        4: sequence_by_time[3],
        5: None,
    }
    assert not any("by" in event for event in events)
    await socket.disconnect()


async def test_malformed_event_is_dropped(site: Site, workers: dict[int, FakeWorker]) -> None:
    socket = await _open_socket(site)
    await _next_message(socket, "key")
    incomplete_event = {"k": "paxos.leader", "n": 1, "ts": 5}
    await workers[1].report(incomplete_event, _leader_event(7))
    frame = await _next_message(socket, "frame")
    while not any(event["k"] == "paxos.leader" for event in frame["events"]):
        frame = await _next_message(socket, "frame")
    assert [event["b"] for event in frame["events"] if event["k"] == "paxos.leader"] == [[7, 1]]
    assert frame["dropped"] == 1
    await socket.disconnect()


@pytest.mark.parametrize(
    "text",
    [
        "x",
        "[]",
        '{"type":"ack","f":-1}',
        '{"type":"ack"}',
        '{"type":"watch","level":3}',
        '{"type":"watch","sample":21}',
        " " * 1_001,
        pytest.param('{"type":"seen","inc":1,"slots":{"' + "1" * 4_301 + '":1}}', id="long cluster"),
        pytest.param('{"type":"seen","inc":' + "1" * 4_301 + ',"slots":{}}', id="long incarnation"),
    ],
)
async def test_invalid_message_closes_the_connection(site: Site, text: str) -> None:
    socket = await _open_socket(site)
    await _next_message(socket, "key")
    await socket.send_to(text_data=text)
    output = await socket.receive_output(5)
    while output["type"] != "websocket.close":
        output = await socket.receive_output(5)
    assert output["code"] == 4400
    await socket.disconnect()


async def test_a_browser_leaves_the_feed_when_its_consumer_fails(site: Site, monkeypatch) -> None:
    from bankweb.observatory.live import live_feed

    socket = await _open_socket(site)
    await _next_message(socket, "key")
    monkeypatch.setattr("bankweb.observatory.consumers._decode", Mock(side_effect=ZeroDivisionError))
    await socket.send_to(text_data="{}")
    with pytest.raises(ZeroDivisionError):
        await socket.wait(5)
    assert not live_feed()._browsers


async def test_socket_without_a_session_is_closed_with_code_4401(site: Site) -> None:
    socket = site.live()
    await socket.connect()
    assert (await socket.receive_output(5))["code"] == 4401


@pytest.mark.parametrize("origin", ["http://evil.example", "", "null", "http://localhost:9999"])
async def test_foreign_origin_is_refused(site: Site, origin: str) -> None:
    await site.sign_in()
    is_connected, _ = await site.live(origin=origin).connect()
    assert not is_connected


async def test_script_may_connect_with_the_token(site: Site) -> None:
    socket = site.live(origin="", authorization="Token the-token")
    assert (await socket.connect())[0]
    await _next_message(socket, "key")
    await socket.disconnect()


async def test_unknown_websocket_path_is_closed_with_code_4404(site: Site) -> None:
    socket = WebsocketCommunicator(site.application, "/ws/other/")
    await socket.connect()
    assert (await socket.receive_output(5))["code"] == 4404


async def test_checks_notice_replicas_that_differ(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.observatory import checks
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    check = checks.Replicas()
    assert await check.run_check() == {
        "k": "check",
        "name": "replicas agree",
        "ok": True,
        "detail": "compared in 2 clusters",
    }
    connections().nodes[5].status["hash"] = {"slot": 1_000, "hash": "cd"}
    assert (await check.run_check())["ok"]  # no other node has a hash for slot 1,000
    connections().nodes[5].status["hash"] = {"slot": 0, "hash": "cd"}
    assert (await check.run_check())["ok"], "a first mismatch is tolerated: a reset may be in progress"
    verdict = await check.run_check()
    assert (verdict["ok"], verdict["detail"]) == (False, "nodes 4, 6 and nodes 5 differ at slot 0")


async def test_checks_ask_the_nodes_for_their_current_hashes(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.observatory import checks
    from bankweb.orchestration.node_connections import connections

    for node, worker in workers.items():
        worker.answers["hash"] = {"slot": 70 + node % 2, "hash": "ef"}
        connections().nodes[node].status.pop("hash", None)
    check = checks.Replicas()
    assert (await check.run_check())["detail"] == "compared in 2 clusters"
    workers[3].answers["hash"] = {"slot": 71, "hash": "00"}
    await check.run_check()
    assert (await check.run_check())["detail"] == "nodes 1 and nodes 3 differ at slot 71"


async def test_busy_cluster_is_compared_by_the_hashes_that_it_reports(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import checks
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    monkeypatch.setattr(connections(), "ask", ask := AsyncMock(return_value=None))
    check, asked, details = checks.Replicas(), [], []
    for slot, third_hash in ((1_000, "ab"), (2_000, "cd"), (3_000, "cd"), (3_000, "cd")):
        for node, digest in enumerate(("ab", "ab", third_hash), 1):
            connections().nodes[node].status["hash"] = {"slot": slot, "hash": digest}
        ask.reset_mock()
        details.append((await check.run_check())["detail"])
        asked.append({call.args[0] for call in ask.call_args_list if call.args[1] == "hash"})
    assert asked == [set(workers), {4, 5, 6}, {4, 5, 6}, set(workers)]
    assert details[2] == "nodes 1, 2 and nodes 3 differ at slot 3000"


async def test_checks_notice_missing_money(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.observatory import checks
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for worker in workers.values():
        worker.set_audit_replies(300)  # the sum of the balances in the worker's cluster
    assert (await checks.balances_constant())["ok"]
    for worker in workers.values():
        worker.set_audit_replies(300 if worker.node < 4 else 299)
    verdict = await checks.balances_constant()
    assert (verdict["ok"], verdict["detail"]) == (
        False,
        "cut 2: all balances add up to 599; it should be 600",
    )


async def test_checks_run_while_a_page_is_open(site: Site, workers: dict[int, FakeWorker]) -> None:
    for worker in workers.values():
        worker.set_audit_replies(300)
    socket = await _open_socket(site)
    await _next_message(socket, "key")
    check_names: set[str] = set()
    while check_names != {"replicas agree", "Σ balances constant"}:
        frame = await _next_message(socket, "frame")
        check_names |= {event["name"] for event in frame["events"] if event["k"] == "check"}
    await socket.disconnect()


class _Transport:
    """A fake of Daphne's transport. It queues what is written. Tests can pause its ``producer``."""

    def __init__(self, outgoing: asyncio.Queue[Any]) -> None:
        self.producer: Any = None
        self._outgoing = outgoing

    def write(self, frame: bytes) -> None:
        first_byte, start, end = find_frame(frame, 0, masked=False, length_max=1 << 30)
        assert (first_byte, end) == (0x81, len(frame)), "one whole text frame"
        self._outgoing.put_nowait({"text": frame[start:].decode()})

    def unregisterProducer(self) -> None:
        self.producer = None

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        assert streaming and self.producer is None
        self.producer = producer


async def test_client_that_never_acknowledges_is_limited_only_by_backpressure(site: Site) -> None:
    """While the connection is full, only a bounded number of frames is queued.

    When there is room again, the client gets a gap and a keyframe, and then new frames.
    """
    from bankweb.observatory.browser import QUEUE_FRAMES_MAX
    from bankweb.observatory.live import live_feed

    outgoing: asyncio.Queue[Any] = asyncio.Queue()
    transport = _Transport(outgoing)

    async def next_message(kind: str) -> dict[str, Any]:
        while True:
            message = json.loads((await asyncio.wait_for(outgoing.get(), 10))["text"])
            if message["type"] == kind and message.get("events", True):
                return message

    def publish_mark(text: str) -> None:
        live_feed().on_event({"k": "mark", "text": text})
        live_feed().tick()

    socket = site.live(origin="", authorization="Token the-token")
    incoming: asyncio.Queue[Any] = asyncio.Queue()
    incoming.put_nowait({"type": "websocket.connect"})
    scope = {**socket.scope, TRANSPORT_KEY: transport}
    server_task = asyncio.create_task(site.application(scope, incoming.get, outgoing.put))
    assert (await asyncio.wait_for(outgoing.get(), 10))["type"] == "websocket.accept"
    await next_message("key")
    for number in range(3 * QUEUE_FRAMES_MAX):
        publish_mark(str(number))
        assert (await next_message("frame"))["events"][-1]["text"] == str(number)
    transport.producer.pauseProducing()
    for number in range(3 * QUEUE_FRAMES_MAX):
        publish_mark(f"late {number}")
        await asyncio.sleep(0)
    [browser] = live_feed()._browsers
    assert len(browser._frames) <= QUEUE_FRAMES_MAX
    assert outgoing.empty()
    transport.producer.resumeProducing()
    gap, keyframe = await next_message("gap"), await next_message("key")
    assert gap["to"] == keyframe["q"] == live_feed().state["q"]
    publish_mark("after")
    assert (await next_message("frame"))["events"][0]["q"] == keyframe["q"] + 1
    incoming.put_nowait({"type": "websocket.disconnect", "code": 1000})
    await server_task
