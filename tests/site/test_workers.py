"""The websocket on which workers (node processes) connect to the site, and the site's calls over it."""

import asyncio
import re
import time
from pathlib import Path
from typing import Any

import msgspec
import pytest
from channels.testing import WebsocketCommunicator

import bankweb
from consensus.protocol import codec
from consensus.protocol.messages.control import (
    PROTOCOL_VERSION,
    Affiliation,
    Command,
    CommandReply,
    Hello,
    Role,
    Telemetry,
)
from consensus.protocol.messages.paxos import Commit
from consensus.protocol.types import Ballot
from tests.net.test_releases import HELLOS_OF_0_10, OLDER, THIS
from tests.site.fakes import FakeWorker, Site, until

VALID_AUTHORIZATION = (b"authorization", b"Bearer the-secret")
HELLO = Hello(PROTOCOL_VERSION, Role.OPERATOR, 1, 1)

CLOSE_MALFORMED = 4400
CLOSE_BAD_HELLO = 4401
CLOSE_TOO_LARGE = 4413
CLOSE_REPLACED = 4409


def _socket(site: Site, *headers: tuple[bytes, bytes]) -> WebsocketCommunicator:
    return WebsocketCommunicator(site.application, "/ws/worker/", [(b"host", b"localhost"), *headers])


def _frame(*messages: Any) -> bytes:
    return codec.frame(1, [codec.encode(message) for message in messages], len(messages))


@pytest.mark.parametrize(
    "headers",
    [
        (),
        ((b"authorization", b"Bearer wrong"),),
        ((b"authorization", b"Token the-secret"),),
        ((b"authorization", b""),),
        (VALID_AUTHORIZATION, (b"origin", b"http://localhost")),
        (VALID_AUTHORIZATION, (b"origin", b"")),
    ],
)
async def test_handshake_with_bad_authorization_or_an_origin_is_refused(
    site: Site, headers: tuple[tuple[bytes, bytes], ...]
) -> None:
    connected, _ = await _socket(site, *headers).connect()
    assert not connected


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"nonsense", CLOSE_MALFORMED),
        (_frame(HELLO)[:-3], CLOSE_MALFORMED),
        (_frame(HELLO) + b"x", CLOSE_MALFORMED),
        (codec.frame(1, [b"\x92\xcd\x03\xe7\x01"], 1), CLOSE_MALFORMED),  # unknown message tag
        (b"\xc1" * (codec.FRAME_BYTES_MAX + 1), CLOSE_TOO_LARGE),
        (_frame(Command(1, "status")), CLOSE_BAD_HELLO),
        (_frame(Hello(99, Role.OPERATOR, 1, 1)), CLOSE_BAD_HELLO),  # unknown protocol version
        (_frame(Hello(PROTOCOL_VERSION, Role.PEER, 1, 1)), CLOSE_BAD_HELLO),
        (_frame(HELLO, Commit(Ballot(1, 1), 3)), CLOSE_MALFORMED),
        (_frame(HELLO, HELLO), CLOSE_MALFORMED),
    ],
    ids=range(10),
)
async def test_bad_frames_close_with_a_code_and_are_counted(site: Site, data: bytes, code: int) -> None:
    from bankweb.orchestration.node_connections import connections

    socket = _socket(site, VALID_AUTHORIZATION)
    assert (await socket.connect())[0]
    await socket.send_to(bytes_data=data)
    output = await socket.receive_output(5)
    while output["type"] != "websocket.close":
        output = await socket.receive_output(5)
    assert output["code"] == code
    assert connections().bad_frames == 1
    await socket.disconnect()
    assert connections().connected() == []


async def test_a_node_is_detached_when_its_consumer_fails(site: Site, monkeypatch) -> None:
    from bankweb.orchestration.node_connections import connections

    socket = _socket(site, VALID_AUTHORIZATION)
    await socket.connect()
    await socket.send_to(bytes_data=_frame(HELLO))
    await until(connections().connected)
    monkeypatch.setattr(connections(), "handle_message", lambda *_: 1 / 0)
    await socket.send_to(bytes_data=_frame(HELLO))
    with pytest.raises(ZeroDivisionError):
        await socket.wait(5)
    assert connections().connected() == []


def test_daphne_can_send_every_close_code_of_the_site() -> None:
    sources = "".join(path.read_text("utf-8") for path in Path(bankweb.__file__).parent.rglob("*.py"))
    codes = {int(code) for code in re.findall(r"(?:CLOSE_\w+: Final = |\.close\()(\d+)", sources)}
    assert CLOSE_REPLACED in codes and codes <= {1000, *range(3000, 5000)}


async def test_text_message_closes_the_connection(site: Site) -> None:
    socket = _socket(site, VALID_AUTHORIZATION)
    await socket.connect()
    await socket.send_to(text_data="hello")
    assert (await socket.receive_output(5))["code"] == CLOSE_MALFORMED


async def test_connection_without_a_hello_is_closed(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.orchestration import consumers

    monkeypatch.setattr(consumers, "HELLO_WITHIN_S", 0.01)
    socket = _socket(site, VALID_AUTHORIZATION)
    await socket.connect()
    assert (await socket.receive_output(5))["code"] == CLOSE_BAD_HELLO


async def test_calls_are_answered_in_any_order(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.orchestration.node_connections import connections

    workers[1].silent.add("slow")
    slow_call = asyncio.create_task(connections().call(1, "slow"))
    await until(lambda: workers[1].received("slow"))
    workers[1].answers["quick"] = lambda **args: {"seen": args}
    assert await connections().call(1, "quick", a=1) == {"seen": {"a": 1}}
    [command] = [command for command in workers[1].commands if command.name == "slow"]
    await workers[1].send(CommandReply(command.id, True, {"late": True}))
    assert await slow_call == {"late": True}


async def test_call_has_a_deadline_and_a_late_answer_is_ignored(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.orchestration.node_connections import connections
    from bankweb.rest.problems import Problem

    workers[1].silent.add("status")
    with pytest.raises(Problem, match=r"node 1 did not answer `status` within 0\.05 s"):
        await connections().call(1, "status", deadline_s=0.05)
    command = workers[1].commands[-1]
    await workers[1].send(CommandReply(command.id, True, {}))
    workers[1].silent.clear()
    assert (await connections().call(1, "status"))["node"] == 1


async def test_refusal_includes_the_reason_from_the_node(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.orchestration.node_connections import connections
    from bankweb.rest.problems import Problem

    with pytest.raises(Problem, match="node 1 refused dance: unknown command dance"):
        await connections().call(1, "dance")


async def test_calls_fail_immediately_when_the_worker_disconnects(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.orchestration.node_connections import connections
    from bankweb.rest.problems import Problem

    workers[2].silent.add("status")
    call = asyncio.create_task(connections().call(2, "status", deadline_s=60))
    await until(lambda: workers[2].received("status"))
    await workers[2].close()
    with pytest.raises(Problem, match="node 2 is not connected"):
        await call
    with pytest.raises(Problem, match="node 2 is not connected"):
        await connections().call(2, "status")
    with pytest.raises(Problem, match="no node 99"):
        await connections().call(99, "status")


async def test_newer_connection_of_a_node_replaces_the_older(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.orchestration.node_connections import connections

    newer_worker = FakeWorker(site.application, 1, leader=1)
    await newer_worker.connect()
    newer_worker.answers["who"] = "newer"
    assert await connections().call(1, "who") == "newer"
    await until(lambda: workers[1].closed_with is not None)
    assert workers[1].closed_with == CLOSE_REPLACED
    await workers[1].close()
    assert await connections().call(1, "who") == "newer"
    assert 1 in connections().connected()
    await newer_worker.close()
    assert 1 not in connections().connected()


async def test_telemetry_updates_node_status_and_age(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: connections().nodes[3].reports == 1)
    node_view = connections().nodes[3]
    assert node_view.status["applied"] == 7
    assert node_view.age_s is not None
    sent_s = time.monotonic()
    await workers[3].send(Telemetry(2, {**workers[3].status, "applied": 9}, events=[], dropped=4))
    await until(lambda: node_view.reports == 2)
    assert (node_view.status["applied"], node_view.dropped) == (9, 4)
    assert 0 <= node_view.age_s <= time.monotonic() - sent_s


async def test_new_workers_receive_a_watch_command(site: Site, workers: dict[int, FakeWorker]) -> None:
    await until(lambda: all(worker.received("watch") for worker in workers.values()))
    assert workers[4].received("watch") == [{"hz": 1.0, "level": 0}]


async def test_a_node_of_another_bank_is_refused_at_its_hello_or_its_next_report(site, workers):
    from bankweb.orchestration.node_connections import connections

    connections().identity.name = "ours"
    own_connection = connections().nodes[1].connection
    socket = _socket(site, VALID_AUTHORIZATION)
    await socket.connect()
    hello = Hello(PROTOCOL_VERSION, Role.OPERATOR, 1, 1, affiliation=Affiliation("theirs"))
    await socket.send_to(bytes_data=_frame(hello))
    assert (await socket.receive_output(5)).get("code") == CLOSE_BAD_HELLO
    await socket.disconnect()
    for node, bank in ((1, "ours"), (2, "theirs")):
        await workers[node].send(Telemetry(9, {**workers[node].status, "bank": bank}, []))
    await until(lambda: workers[2].closed_with == CLOSE_BAD_HELLO)
    assert connections().nodes[1].connection is own_connection


async def test_a_node_of_an_earlier_release_is_refused_by_name(site: Site, caplog: pytest.LogCaptureFixture):
    from bankweb.orchestration.node_connections import connections

    socket = _socket(site, VALID_AUTHORIZATION)
    assert (await socket.connect())[0]
    await socket.send_to(bytes_data=msgspec.msgpack.encode([9, [HELLOS_OF_0_10["node to site"]]]))
    assert (await socket.receive_output(5))["code"] == CLOSE_BAD_HELLO
    assert f"node 2 of {OLDER} cannot work with the site of {THIS}" in caplog.text
    assert connections().connected() == []
    await socket.disconnect()
