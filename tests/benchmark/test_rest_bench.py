"""The REST benchmark: the transfers that it generates, and its minimal HTTP client."""

import asyncio

import pytest

from consensus.benchmark.http import Connection, HttpError, Site
from consensus.cli.bench.rest_load import TransferGenerator
from consensus.protocol.topology_file import generate


def test_a_fifth_of_the_transfers_are_cross_cluster() -> None:
    generator = TransferGenerator(generate(accounts=90), seed=1)
    transfers = [generator.next() for _ in range(4_000)]
    assert all(
        transfer["sender"] != transfer["receiver"] and 1 <= transfer["amount"] <= 10 for transfer in transfers
    )
    # Each of the three clusters has 30 consecutive accounts.
    cross_cluster_count = sum(
        (transfer["sender"] - 1) // 30 != (transfer["receiver"] - 1) // 30 for transfer in transfers
    )
    assert cross_cluster_count / 4_000 == pytest.approx(0.2, abs=0.03)


def test_site_url_is_parsed_into_host_port_and_token() -> None:
    assert Site.from_url("http://127.0.0.1:8123/?token=abc") == Site("127.0.0.1", 8123, "abc")


async def test_connection_is_reused_and_requires_content_length() -> None:
    received_requests: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while request_head := await reader.readuntil(b"\r\n\r\n"):
            body_length = int(request_head.split(b"Content-Length: ")[1].split(b"\r\n")[0])
            request_line = request_head.split(b"\r\n")[0]
            received_requests.append(request_line + b" " + await reader.readexactly(body_length))
            # The third response has no Content-Length, so the client must reject it.
            length_header = b"CONTENT-LENGTH: 2\r\n" if len(received_requests) < 3 else b""
            writer.write(b"HTTP/1.1 202 Accepted\r\n" + length_header + b"\r\nok")
            if not length_header:
                writer.close()
                return

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        connection = await Connection.open(Site("127.0.0.1", port, "t"))
        assert [await connection.post("/a", body) for body in (b"1", b"22")] == [(202, b"ok")] * 2
        with pytest.raises(HttpError, match="without Content-Length"):
            await connection.post("/a", b"")
        await connection.close()
    assert received_requests[:2] == [b"POST /a HTTP/1.1 1", b"POST /a HTTP/1.1 22"]
