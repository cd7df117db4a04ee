"""Reads all transfers of a bank as CSV, with the clusters merged by time. Internal."""

from __future__ import annotations

import asyncio
import heapq
import time
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import datetime
from itertools import groupby, islice
from operator import attrgetter
from typing import Final

import msgspec

from consensus.client.bank import BankClient
from consensus.client.errors import HistoryError, OperatorError
from consensus.client.history import PAUSE_S, Missing, Replicas, replicas_of
from consensus.client.outage import SECRET_REFUSED
from consensus.client.statement import time_of
from consensus.history.holdings import CAUSES, Cause
from consensus.protocol.types import ClusterId

HEADER: Final = b"time,sender,receiver,amount,id\n"
PATIENCE_S: Final = 10.0
"""How long to wait for a leader, or for nodes that have stopped answering."""
LINES_MAX: Final = 200
"""A bulk is written in pieces, so that the writer can rest between them."""

Rows = tuple[int, bytes]
"""A time in milliseconds, and some of one cluster's lines of that time."""


class Gap(msgspec.Struct):
    """``after`` and ``before`` are the times of the cluster's transfers around it; None if there is none."""

    cluster: ClusterId
    cause: Cause
    detail: str
    after: datetime | None = None
    before: datetime | None = None

    def __str__(self) -> str:
        ends = (("after", self.after), ("before", self.before))
        when = " and".join(f" {word} {_text_of(end)}" for word, end in ends if end)
        return f"transfers of cluster {self.cluster}{when} may be missing: {self.detail}"


class Export:
    """``on_progress`` gets the share that is done. ``partial`` accepts gaps that may yet close."""

    def __init__(self, client: BankClient, on_progress: Callable[[float], None], partial: bool) -> None:
        self.transfers = 0
        self.gaps: list[Gap] = []
        self._client, self._on_progress, self._partial = client, on_progress, partial
        self._slots = self._slots_done = 0

    async def write(self, write: Callable[[bytes], object]) -> None:
        """Raises ClientError if the bank is reset meanwhile, or a part of it does not answer."""
        client, until_s = self._client, time.monotonic() + PATIENCE_S
        await client.ready(PATIENCE_S)  # opening a session shows that a leader still has its majority
        if not client.incarnation:
            raise OperatorError(SECRET_REFUSED if client.secret_refused else "no node of the bank answers")
        async with replicas_of(client) as clusters:
            await asyncio.gather(*(_await_leader(replicas, until_s) for replicas in clusters))
            self._slots = sum(replicas.applied for replicas in clusters)
            write(HEADER)
            await _merge([self._rows_of(replicas) for replicas in clusters], write)
        self.gaps.sort(key=attrgetter("cluster"))

    async def _rows_of(self, replicas: Replicas) -> AsyncIterator[Rows]:
        cluster, open_end = replicas.source.cluster, _open_end(replicas)
        if open_end:
            self._require_acceptable(open_end, replicas)
        latest: datetime | None = None
        open_gaps: list[Gap] = []
        async for part in replicas.all_blocks(replicas.applied, PATIENCE_S):
            if isinstance(part, Missing):
                gap = Gap(cluster, part.cause, CAUSES[part.cause], latest)
                if gap.cause == "unreachable":
                    self._require_acceptable(gap, replicas)
                if gap not in open_gaps:
                    open_gaps.append(gap)
                    self.gaps.append(gap)
            else:
                for time_ms, transfers in groupby(part.transfers(), attrgetter("time_ms")):
                    latest = time_of(time_ms)
                    while open_gaps:
                        open_gaps.pop().before = latest
                    when = _text_of(latest)
                    while piece := list(islice(transfers, LINES_MAX)):
                        self.transfers += len(piece)
                        lines = [f"{when},{t.sender},{t.receiver},{t.amount},{t.id}\n" for t in piece]
                        yield time_ms, "".join(lines).encode()
            self._slots_done += part.span.last - part.span.first + 1
            self._on_progress(self._slots_done / self._slots)
        if open_end:
            self.gaps.append(msgspec.structs.replace(open_end, after=latest))

    def _require_acceptable(self, gap: Gap, replicas: Replicas) -> None:
        """After a reset, the nodes refuse to answer about the earlier history."""
        client, source = self._client, replicas.source
        if client.incarnation != source.incarnation or source.bank not in (None, client.identity.name):
            raise HistoryError("the bank was reset or restored, and its history has begun anew", "reset")
        if not self._partial:
            raise OperatorError(f"cluster {gap.cluster}: {gap.detail}. To export the rest, add --partial")


async def _await_leader(replicas: Replicas, until_s: float) -> None:
    await replicas.survey()
    while not replicas.has_leader and time.monotonic() < until_s:
        await asyncio.sleep(PAUSE_S)
        await replicas.survey_again()


def _open_end(replicas: Replicas) -> Gap | None:
    """Only a leader is sure to have applied everything that was acknowledged."""
    cluster = replicas.source.cluster
    if replicas.has_leader:
        return None
    if replicas.outdated:
        nodes = sorted(replicas.outdated)
        return Gap(cluster, "upgrade", f"nodes {nodes} run an earlier release, which keeps no history")
    return Gap(
        cluster, "unreachable", "it has no leader" if replicas.holdings else "none of its nodes answers"
    )


async def _merge(streams: Sequence[AsyncIterator[Rows]], write: Callable[[bytes], object]) -> None:
    """Each stream keeps its own order, even where its times go back."""
    heap: list[tuple[int, int, bytes]] = []

    async def advance(index: int) -> None:
        if rows := await anext(streams[index], None):
            heapq.heappush(heap, (rows[0], index, rows[1]))

    for index in range(len(streams)):
        await advance(index)
    while heap:
        _, index, lines = heapq.heappop(heap)
        write(lines)
        await advance(index)


def _text_of(moment: datetime) -> str:
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
