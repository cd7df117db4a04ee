"""Reads the transfers of a bank as CSV, with the clusters merged by time. Internal."""

from collections.abc import AsyncIterator, Callable
from itertools import groupby, islice
from operator import attrgetter
from typing import Final

from consensus.client.bank import BankClient
from consensus.client.exports.history_position import Position
from consensus.client.exports.history_reading import Reading, by_time, text_of
from consensus.client.history import Replicas
from consensus.client.statements.statement import time_of

HEADER: Final = b"time,sender,receiver,amount,id\n"
SILENCE_MAX_S: Final = 10.0
LINES_MAX: Final = 200
"""The most CSV lines that an export writes at once, so that the writer can pause within a large bulk."""


class Export(Reading):
    """One export of the bank's transfers. ``on_progress`` is called with the fraction that is done."""

    def __init__(
        self,
        client: BankClient,
        on_progress: Callable[[float], None],
        partial: bool,
        start: Position | None = None,
    ) -> None:
        super().__init__(client, partial, start, SILENCE_MAX_S)
        self.transfers = 0
        self._on_progress = on_progress
        self._slots = self._slots_done = 0

    async def write(self, write: Callable[[bytes], object]) -> None:
        """Pass the bank's transfers to ``write``, as CSV in the order of their times."""
        async with self.clusters() as clusters:
            self._slots = sum(max(0, each.applied - self.first_slot(each) + 1) for each in clusters)
            write(HEADER)
            async for lines in by_time([self._lines_of(replicas) for replicas in clusters]):
                write(lines)

    async def _lines_of(self, replicas: Replicas) -> AsyncIterator[tuple[int, bytes]]:
        done = self.first_slot(replicas) - 1
        async for block in self.blocks_of(replicas):
            for time_ms, transfers in groupby(block.transfers(), attrgetter("time_ms")):
                when = text_of(time_of(time_ms))
                while piece := list(islice(transfers, LINES_MAX)):
                    self.transfers += len(piece)
                    lines = [f"{when},{t.sender},{t.receiver},{t.amount},{t.id}\n" for t in piece]
                    yield time_ms, "".join(lines).encode()
            self._slots_done += block.span.last - done
            done = block.span.last
            self._on_progress(self._slots_done / self._slots)
