"""Sends JSON responses that end with a list too long to hold in memory, such as that of all accounts."""

import asyncio
import tempfile
from collections.abc import AsyncIterable, AsyncIterator, Sequence
from typing import Final

import msgspec
from django.http import StreamingHttpResponse

from bankweb.rest.bodies import Body

PIECE_BYTES: Final = 1 << 18
_END: Final = b"]}"


class LongList:
    """Collects the whole list in a temporary file, before any of the response is sent.

    A failure halfway can then still be answered with an error status, and a slow client delays nothing but
    its own response.
    """

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(PIECE_BYTES)  # noqa: SIM115  (it outlives the view)

    def __del__(self) -> None:
        self._file.close()

    async def fill(self, pages: AsyncIterable[Sequence[Body]]) -> None:
        """Write the items of ``pages`` to the temporary file, in place of any earlier items."""
        self._file.seek(0)
        self._file.truncate()
        async for page in pages:
            if page:
                separator = b"," if self._file.tell() else b""
                await asyncio.to_thread(self._file.write, separator + msgspec.json.encode(page)[1:-1])

    def answer(self, body: Body, headers: dict[str, str] | None = None) -> StreamingHttpResponse:
        """Stream ``body`` as JSON, with the collected list as its last field.

        That field must be an empty list in ``body``.
        """
        start = msgspec.json.encode(body).removesuffix(_END)
        assert start.endswith(b"["), type(body)
        length = {"Content-Length": str(len(start) + self._file.tell() + len(_END))}
        return StreamingHttpResponse(
            self._pieces(start), "application/json", headers=length | (headers or {})
        )

    async def _pieces(self, start: bytes) -> AsyncIterator[bytes]:
        yield start
        self._file.seek(0)
        while piece := await asyncio.to_thread(self._file.read, PIECE_BYTES):
            yield piece
        yield _END
