"""A small HTTP client for REST benchmarks: one request at a time on a persistent connection."""

import asyncio
from typing import Final, NamedTuple, Self
from urllib.parse import parse_qs, urlsplit

HEAD_BYTES_MAX: Final = 64 << 10
CONTENT_LENGTH_PREFIX: Final = b"content-length:"


class HttpError(Exception): ...


class Site(NamedTuple):
    host: str
    port: int
    token: str

    @classmethod
    def from_url(cls, url: str) -> Self:
        """Parse a URL that contains ``?token=…``, like the one that the ``runbank`` command prints."""
        parts = urlsplit(url)
        return cls(parts.hostname or "127.0.0.1", parts.port or 80, parse_qs(parts.query)["token"][0])


class Connection:
    def __init__(self, site: Site, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        authorization = site.token and f"Authorization: Token {site.token}\r\n"
        # The last header is left open: post() appends the length of each body.
        self._request_headers = (
            f"Host: {site.host}:{site.port}\r\n{authorization}"
            "Content-Type: application/json\r\nContent-Length: "
        )

    @classmethod
    async def open(cls, site: Site) -> Self:
        reader, writer = await asyncio.open_connection(site.host, site.port, limit=HEAD_BYTES_MAX)
        return cls(site, reader, writer)

    async def post(self, path: str, body: bytes, key: str = "") -> tuple[int, bytes]:
        """Send a POST request, with ``key`` as its Idempotency-Key if given, and return status and body."""
        key_line = key and f"Idempotency-Key: {key}\r\n"
        self._writer.write(
            f"POST {path} HTTP/1.1\r\n{key_line}{self._request_headers}{len(body)}\r\n\r\n".encode() + body
        )
        head = await self._reader.readuntil(b"\r\n\r\n")
        status = int(head[9:12])  # the three digits after "HTTP/1.1 "
        for line in head.lower().split(b"\r\n"):
            if line.startswith(CONTENT_LENGTH_PREFIX):
                length = int(line[len(CONTENT_LENGTH_PREFIX) :])
                return status, await self._reader.readexactly(length)
            if line == b"transfer-encoding: chunked":
                return status, await self._read_chunks()
        raise HttpError("an answer without Content-Length")

    async def _read_chunks(self) -> bytes:
        body = b""
        while size := int(await self._reader.readline(), 16):
            body += (await self._reader.readexactly(size + 2))[:size]
        while (await self._reader.readline()).strip():  # trailers
            pass
        return body

    async def close(self) -> None:
        self._writer.close()
        await self._writer.wait_closed()
