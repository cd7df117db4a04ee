"""Request and response bodies under a real Daphne server: no client can fill the site's disk or memory.

The server is :mod:`tests.site.daphne_site`, which adds some URLs under ``/test/`` to the site.
"""

import http.client
import os
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from consensus.protocol.codec import FRAME_BYTES_MAX

pytestmark = pytest.mark.process
TIMEOUT_S = 20
MIB = 1 << 20
TOKEN_HEADER = "Authorization: Token the-token"
PIECE_BYTES = 64 << 10
LAST_CHUNK = b"\r\n0\r\n\r\n"
"""The end of a response with chunked encoding."""
type Address = tuple[str, int]


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Address]:
    """Start a site that has no bank behind it, and yield its address."""
    data_folder = tmp_path_factory.mktemp("data")
    environment = {**os.environ, "PAXOS_BANK_DATA": str(data_folder), "PAXOS_BANK_TOKEN": "the-token"}
    environment["PAXOS_BANK_SECRET"] = "the-secret"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "tests.site.daphne_site", str(listener.fileno())]
        root = Path(__file__).parents[2]
        process = subprocess.Popen(command, env=environment, cwd=root, pass_fds=[listener.fileno()])
        address = listener.getsockname()
    try:
        assert get(address, "/api/health/live/").status == 200
        yield address
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)


def get(address: Address, path: str, **headers: str) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection(*address, timeout=60)
    connection.request("GET", path, headers=headers)
    return connection.getresponse()


def send_head(address: Address, path: str, *headers: str, method: str = "POST") -> socket.socket:
    """Open a connection with a small receive buffer, and send a request's line and headers but no body."""
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    client.settimeout(TIMEOUT_S)
    client.connect(address)
    client.sendall("\r\n".join([f"{method} {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode())
    return client


def read_refusal(client: socket.socket) -> tuple[int, bytes]:
    """Read the status and body of the response to a request whose body the site refuses."""
    response = http.client.HTTPResponse(client)
    response.begin()
    assert response.getheader("connection") == "close"
    return response.status, response.read()


def session_cookie_header(address: Address) -> str:
    cookie = get(address, "/?token=the-token").getheader("set-cookie") or ""
    return f"Cookie: {cookie.partition(';')[0]}"


@pytest.mark.parametrize("expect_headers", [(), ("Expect: 100-continue",)])
def test_a_body_over_the_limit_is_refused_before_it_is_sent(
    address: Address, expect_headers: tuple[str, ...]
) -> None:
    length_header = f"Content-Length: {300 * MIB}"
    for path, limit_bytes in (("/api/transactions/", 4 * MIB), ("/api/recordings/", 192 * MIB)):
        with closing(send_head(address, path, TOKEN_HEADER, length_header, *expect_headers)) as client:
            status, body = read_refusal(client)
            assert (status, str(limit_bytes).encode() in body) == (413, True)
    with closing(
        send_head(address, "/testsets/", session_cookie_header(address), length_header, *expect_headers)
    ) as client:
        status, body = read_refusal(client)
        assert (status, b"takes 4.0\xc2\xa0MB at most" in body) == (413, True)


def test_unauthenticated_upload_is_refused_before_it_is_sent(address: Address) -> None:
    for path, length, expected_status in (
        ("/api/recordings/", 10, 401),
        ("/api/recordings", 10, 401),
        ("/api/transactions/", 100_000, 401),
        ("/testsets/", 100_000, 302),
        ("/sign-in/", 100_000, 413),
    ):
        for headers in ((), ("Cookie: bank_session=none",), ("Authorization: Token wrong",)):
            with closing(send_head(address, path, f"Content-Length: {length}", *headers)) as client:
                assert read_refusal(client)[0] == expected_status, path


def test_chunked_body_is_refused_once_it_exceeds_the_limit(address: Address) -> None:
    chunk = b"%x\r\n%s\r\n" % (PIECE_BYTES, b" " * PIECE_BYTES)
    for headers, max_bytes, expected_status in (((), 12 * MIB, 401), ((TOKEN_HEADER,), 20 * MIB, 413)):
        with closing(
            send_head(address, "/api/transactions/", "Transfer-Encoding: chunked", *headers)
        ) as client:
            client.settimeout(0)
            sent_bytes = 0
            # Send chunks until the response arrives, which must happen before max_bytes are sent.
            while True:
                readable, writable, _ = select.select([client], [client], [], TIMEOUT_S)
                if readable or sent_bytes >= max_bytes:
                    break
                assert writable, "the site neither reads nor answers"
                sent_bytes += client.send(chunk[sent_bytes % len(chunk) :])
            assert sent_bytes < max_bytes
            client.settimeout(TIMEOUT_S)
            response = http.client.HTTPResponse(client)
            response.begin()
            assert response.status == expected_status


def test_authenticated_client_may_send_a_large_body(address: Address) -> None:
    connection = http.client.HTTPConnection(*address, timeout=TIMEOUT_S)
    header_name, _, cookie = session_cookie_header(address).partition(": ")
    for headers in ({"Authorization": "Token the-token"}, {header_name: cookie}):
        for body in (b"x" * 3 * MIB, iter([b"x" * MIB] * 3)):
            connection.request(
                "POST", "/api/recordings/", body, {"Content-Type": "application/gzip", **headers}
            )
            response = connection.getresponse()
            text = response.read()
            if header_name in headers:
                # A request with a session cookie also needs a CSRF token, which this one lacks.
                assert (response.status, b"The form is older" in text) == (403, True), text
            else:
                # The body reached the view, which finds that it is not a valid recording.
                assert (response.status, b"line 1" in text) == (400, True), text


def test_a_stream_waits_for_a_client_that_does_not_read(address: Address) -> None:
    piece_count = 16 * MIB // PIECE_BYTES
    with closing(send_head(address, f"/test/stream?pieces={piece_count}", method="GET")) as idle_client:
        assert idle_client.recv(1) == b"H"
        # Meanwhile a second client reads a whole stream, so the site had time to send the first one too.
        # Yet less than half of the first stream may have been sent.
        assert len(get(address, f"/test/stream?pieces={piece_count}").read()) == 16 * MIB
        assert int(get(address, "/test/sent").read()) < 1.5 * piece_count
        assert idle_client.recv(11).startswith(b"TTP/1.1 200")
        idle_client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, MIB)
        tail = b""
        while not tail.endswith(LAST_CHUNK):
            tail = tail[-8:] + idle_client.recv(MIB)
    assert int(get(address, "/test/sent").read()) == 2 * piece_count


def test_a_stream_that_fails_halfway_is_cut_off(address: Address) -> None:
    for _ in ("first", "the server still notices failures"):
        with pytest.raises(ConnectionResetError):
            get(address, "/test/failing").read()


def test_refused_client_that_keeps_sending_is_disconnected(address: Address) -> None:
    with closing(send_head(address, "/api/recordings/", f"Content-Length: {90 * MIB}")) as client:
        assert read_refusal(client)[0] == 401
        assert send_until_closed(client, b" " * MIB) < 30 * MIB


def test_client_that_never_reads_is_disconnected(address: Address) -> None:
    get(address, "/test/patience?s=0.2").read()
    try:
        with closing(send_head(address, "/test/stream?pieces=1000", method="GET")) as stuck_client:
            assert send_until_closed(stuck_client, b"\r\n") > 0
    finally:
        get(address, "/test/patience?s=60").read()


def test_client_that_reads_slowly_stays_connected(address: Address) -> None:
    get(address, "/test/patience?s=0.5").read()
    try:
        with closing(send_head(address, "/test/stream?pieces=400", method="GET")) as slow_client:
            for _ in range(40):
                assert slow_client.recv(PIECE_BYTES)
                time.sleep(0.05)  # in total, these pauses exceed the stall timeout
            tail = b""
            while not tail.endswith(LAST_CHUNK):
                tail = tail[-8:] + slow_client.recv(MIB)
    finally:
        get(address, "/test/patience?s=60").read()


def test_an_idle_connection_is_closed_but_not_while_it_waits_for_an_answer(address: Address) -> None:
    with closing(send_head(address, "/test/idle?s=0.05", method="GET")) as client:
        answer = b"".join(iter(lambda: client.recv(PIECE_BYTES), b""))
    assert answer.startswith(b"HTTP/1.1 200") and answer.endswith(LAST_CHUNK)


def test_answered_requests_are_freed_without_the_garbage_collector(address: Address) -> None:
    for _ in range(20):
        assert get(address, "/api/ambient/", Authorization="Token the-token").status == 200
    assert int(get(address, "/test/held").read()) <= 2  # the last may be on its way out


@pytest.mark.parametrize(
    "path", ["/test/stream?pieces=3", "/api/schema/", "/static/vendor/plotly/plotly-basic.min.js"]
)
def test_head_gets_no_body_so_the_connection_can_be_used_again(address: Address, path: str) -> None:
    with (
        closing(send_head(address, path, TOKEN_HEADER, method="HEAD")) as client,
        client.makefile("rb") as answers,
    ):
        assert b" 200 " in answers.readline()
        http.client.parse_headers(answers)
        client.sendall(b"GET /api/health/live/ HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert answers.readline(100) == b"HTTP/1.1 200 OK\r\n"


def test_head_does_not_produce_the_rest_of_a_stream(address: Address) -> None:
    sent_before = int(get(address, "/test/sent").read())
    with closing(send_head(address, "/test/stream?pieces=1000", method="HEAD")) as client:
        assert client.recv(100)
        assert int(get(address, "/test/sent").read()) == sent_before


def send_until_closed(client: socket.socket, data: bytes) -> int:
    """Send ``data`` repeatedly until the connection breaks.

    Returns the number of bytes sent, including those that only reached the kernel's buffers.
    """
    sent_bytes = 0
    try:
        while True:
            sent_bytes += client.send(data)
    except ConnectionError:
        return sent_bytes


def test_a_node_is_told_that_its_frame_is_too_large(address: Address) -> None:
    url, secret = f"ws://{address[0]}:{address[1]}/ws/worker/", {"Authorization": "Bearer the-secret"}
    with connect(url, additional_headers=secret, proxy=None) as node:
        node.send(bytes(FRAME_BYTES_MAX + 1))
        with pytest.raises(ConnectionClosed) as closed:
            node.recv(TIMEOUT_S)
    assert closed.value.rcvd.code == 4413


def test_answers_with_and_without_a_body_leave_in_order(address: Address) -> None:
    script, live = "/static/js/main.js", "/api/health/live/"
    etag = get(address, script).getheader("etag")
    requests = [
        f"GET {script} HTTP/1.1\r\nIf-None-Match: {etag}",
        f"GET {live} HTTP/1.1",
        f"HEAD {live} HTTP/1.1",
        "HEAD /api/nodes/ HTTP/1.1\r\nConnection: close",
    ]
    with closing(socket.create_connection(address, TIMEOUT_S)) as client:
        client.sendall("".join(f"{each}\r\nHost: localhost\r\n\r\n" for each in requests).encode())
        answers = b"".join(iter(lambda: client.recv(PIECE_BYTES), b"")).split(b"HTTP/1.1 ")[1:]
    statuses_and_bodies = [(each[:3], each.partition(b"\r\n\r\n")[2]) for each in answers]
    assert statuses_and_bodies == [(b"304", b""), (b"200", b'{"status":"ok"}'), (b"200", b""), (b"401", b"")]
