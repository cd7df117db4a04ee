"""Answers that end with a list which grows with the bank, and so is not held in memory."""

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
    """Collects the list in a temporary file, before anything is sent.

    A failure halfway then still gets its status, and a slow reader holds up nothing but its own answer.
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
        """``body`` with the list in place of its last member, which is an empty list."""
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
