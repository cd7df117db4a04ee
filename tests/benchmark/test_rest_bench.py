"""The driver of REST: its loads and its judgement, and the little HTTP it speaks."""

from __future__ import annotations

import asyncio

import pytest

from consensus.benchmark.http import Connection, HttpError, Site
from consensus.cli.rest_bench import TransferGenerator
from consensus.protocol.topology_file import generate


def test_a_fifth_of_the_transfers_crosses() -> None:
    transfers = TransferGenerator(generate(accounts=90), 1)
    drawn = [transfers.next() for _ in range(4_000)]
    assert all(each["sender"] != each["receiver"] and 1 <= each["amount"] <= 10 for each in drawn)
    across = sum((each["sender"] - 1) // 30 != (each["receiver"] - 1) // 30 for each in drawn)
    assert across / 4_000 == pytest.approx(0.2, abs=0.03)


def test_an_address_names_host_port_and_token() -> None:
    assert Site.from_url("http://127.0.0.1:8123/?token=abc") == Site("127.0.0.1", 8123, "abc")


async def test_one_connection_for_many_requests() -> None:
    asked: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while head := await reader.readuntil(b"\r\n\r\n"):
            length = int(head.split(b"Content-Length: ")[1].split(b"\r\n")[0])
            asked.append(head.split(b"\r\n")[0] + b" " + await reader.readexactly(length))
            known = b"CONTENT-LENGTH: 2\r\n" if len(asked) < 3 else b""
            writer.write(b"HTTP/1.1 202 Accepted\r\n" + known + b"\r\nok")
            if not known:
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
    assert asked[:2] == [b"POST /a HTTP/1.1 1", b"POST /a HTTP/1.1 22"]
