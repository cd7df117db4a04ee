"""Reads the transfers of a bank as CSV, with the clusters merged by time. Internal."""

import asyncio
import heapq
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from datetime import datetime
from itertools import groupby, islice
from operator import attrgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus.client.bank import BankClient
from consensus.client.errors import HistoryError, OperatorError
from consensus.client.history import PAUSE_S, Missing, Replicas, replicas_of
from consensus.client.history_position import Bookmark, Position
from consensus.client.outage import SECRET_REFUSED
from consensus.client.statement import time_of
from consensus.core.bank.origin import Origin
from consensus.history.blocks import Block, Transfer
from consensus.history.holdings import CAUSES, Cause, Span
from consensus.protocol.types import ClusterId

HEADER: Final = b"time,sender,receiver,amount,id\n"
SILENCE_MAX_S: Final = 10.0
"""How long to wait for a leader, or for nodes that have stopped answering."""
LINES_MAX: Final = 200
"""The most CSV lines that an export writes at once, so that the writer can pause within a large bulk."""
RESET_OR_RESTORED: Final = "the bank was reset or restored"
BEGAN_ANEW: Final = f"{RESET_OR_RESTORED}, and its history has begun anew"

type Rows = tuple[int, bytes]
"""A time in milliseconds, and the CSV lines of some transfers that one cluster decided at that time."""


class Gap(msgspec.Struct):
    """A stretch in which transfers of ``cluster`` may be missing from the export.

    ``after`` and ``before`` are the times of the cluster's transfers on either side; None if there is none.
    """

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
    """One export of the bank's transfers. ``on_progress`` is called with the fraction that is done.

    A gap in the history that may still be filled is an error, unless ``partial`` is set. With ``start``, the
    export continues an earlier one from that position, and leaves the transfers behind such a gap to the next
    export. Afterwards, the attribute ``end`` is the position at which the next export starts.
    """

    def __init__(
        self,
        client: BankClient,
        on_progress: Callable[[float], None],
        partial: bool,
        start: Position | None = None,
    ) -> None:
        self.transfers = 0
        self.gaps: list[Gap] = []
        self.began_anew = False
        self.end = Position()
        self._client, self._on_progress, self._partial = client, on_progress, partial
        self._start, self._is_continued = start or Position(), start is not None
        self._slots = self._slots_done = 0
        self._origins: dict[ClusterId, Origin] = {}
        self._is_history_new = False

    async def write(self, write: Callable[[bytes], object]) -> None:
        """Pass the bank's transfers to ``write``, as CSV in the order of their times.

        Raises ClientError if the bank is reset meanwhile or does not answer, or if its history does not
        continue the earlier export that ended at ``start``.
        """
        client, until_s = self._client, time.monotonic() + SILENCE_MAX_S
        await client.ready(SILENCE_MAX_S)  # opening a session shows that a leader still has its majority
        if not client.incarnation:
            raise OperatorError(SECRET_REFUSED if client.secret_refused else "no node of the bank answers")
        start, now = self._start, (client.identity.name, client.incarnation)
        self.began_anew = start.incarnation > 0 and not start.is_in(*now)
        self.end = start.moved_to(*now)
        async with replicas_of(client) as clusters:
            await asyncio.gather(*(_await_leader(replicas, until_s) for replicas in clusters))
            for replicas in clusters:
                if origin := await replicas.origin() if self._is_continued else Origin():
                    self._origins[replicas.source.cluster] = origin
            _require_same_bank(start, client, self._origins.values())
            self._is_history_new = self.began_anew and not any(map(self._continues_history, clusters))
            for replicas in clusters:
                self._place_bookmark(replicas)
            write(HEADER)
            await _merge([self._rows_of(replicas) for replicas in clusters], write)
            for replicas in clusters:
                if origin := self._origins.get(cluster := replicas.source.cluster):
                    self.end.note_ancestors(cluster, origin, replicas.restored_without_history)
        self.gaps.sort(key=attrgetter("cluster"))

    def _continues_history(self, replicas: Replicas) -> bool:
        """Whether the cluster was restored with its history, and earlier exports have read part of that."""
        cluster = replicas.source.cluster
        origin = self._origins.get(cluster)
        if origin is None or self.end.inherited_by(cluster, origin) is None:
            return False
        return replicas.restored_without_history < origin.ancestors[0].slot

    def _place_bookmark(self, replicas: Replicas) -> None:
        """Find the slot from which this export reads the cluster's log, and note it in a *bookmark*.

        After a restore, that slot depends on the cluster's origin. If the origin is not known, a later export
        sets the bookmark.
        """
        cluster, bookmarks = replicas.source.cluster, self.end.clusters
        if origin := self._origins.get(cluster):
            bookmark = bookmarks.get(cluster) or self.end.inherited_by(cluster, origin) or Bookmark()
            bookmarks[cluster] = _fitted(bookmark, replicas)
            self._slots += max(0, replicas.applied - bookmarks[cluster].first_to_read + 1)

    async def _rows_of(self, replicas: Replicas) -> AsyncIterator[Rows]:
        cluster, open_end = replicas.source.cluster, _open_end(replicas)
        is_readable = cluster in self._origins
        if not is_readable:
            open_end = open_end or Gap(cluster, "unreachable", CAUSES["unreachable"])
        if open_end:
            self._require_acceptable(open_end, replicas)
        start = reached = self.end.clusters.get(cluster, Bookmark())
        open_gaps: list[Gap] = []
        if self._is_history_new:
            earlier = self._start.clusters.get(cluster, Bookmark())
            self._note(Gap(cluster, "restore", BEGAN_ANEW, earlier.time), open_gaps)
        last_slot = replicas.applied if is_readable else 0
        async for part in replicas.all_blocks(last_slot, SILENCE_MAX_S, start.first_to_read):
            last = reached.last
            if isinstance(part, Missing):
                gap = Gap(cluster, part.cause, CAUSES[part.cause], reached.time)
                if gap.cause == "unreachable":
                    self._require_acceptable(gap, replicas)
                    if self._is_continued:
                        open_end = gap
                        break
                is_named = part.span.last <= start.slot or (self._is_history_new and gap.cause == "restore")
                if not is_named:
                    self._note(gap, open_gaps)
            else:
                new_transfers = _after(start.last, part, cluster).transfers()
                for time_ms, transfers in groupby(new_transfers, attrgetter("time_ms")):
                    moment = time_of(time_ms)
                    while open_gaps:
                        open_gaps.pop().before = moment
                    when = _text_of(moment)
                    while piece := list(islice(transfers, LINES_MAX)):
                        self.transfers, last = self.transfers + len(piece), piece[-1]
                        lines = [f"{when},{t.sender},{t.receiver},{t.amount},{t.id}\n" for t in piece]
                        yield time_ms, "".join(lines).encode()
            reached = self.end.clusters[cluster] = replace(
                start, slot=max(start.slot, part.span.last), last=last
            )
            self._slots_done += part.span.last - part.span.first + 1
            self._on_progress(self._slots_done / self._slots)
        if open_end:
            remedy = "; a later export will have them" if self._is_continued else ""
            detail = open_end.detail + (remedy if open_end.cause == "unreachable" else "")
            self.gaps.append(Gap(cluster, open_end.cause, detail, reached.time))

    def _note(self, gap: Gap, open_gaps: list[Gap]) -> None:
        if gap not in open_gaps:
            open_gaps.append(gap)
            self.gaps.append(gap)

    def _require_acceptable(self, gap: Gap, replicas: Replicas) -> None:
        """Raise an error for ``gap``, unless the export is ``partial`` and the bank was not reset.

        After a reset or a restore, a gap appears because the nodes refuse to answer about the earlier
        history.
        """
        client, source = self._client, replicas.source
        if client.incarnation != source.incarnation or source.bank not in (None, client.identity.name):
            raise HistoryError(RESET_OR_RESTORED, "reset")
        if not self._partial:
            raise OperatorError(f"cluster {gap.cluster}: {gap.detail}. To export the rest, add --partial")


def _require_same_bank(start: Position, client: BankClient, origins: Iterable[Origin]) -> None:
    """Raise an error unless the position ``start`` belongs to the client's bank.

    A bank that was restored from a backup of the position's bank counts as that bank.
    """
    if start.bank not in ("", client.identity.name):
        if any(map(start.knows_ancestor, origins)):
            return
        this = client.identity.name or "a bank that has no identity yet"
        raise OperatorError(
            f"the position belongs to bank {start.bank}, but this is {this}; each needs its own position"
        )
    if client.incarnation < start.incarnation:
        raise _mismatch(f"it is in incarnation {start.incarnation}, and the bank in {client.incarnation}")
    if unknown := start.clusters.keys() - client.topology.listed_by_id.keys():
        raise OperatorError(
            f"earlier exports read cluster {min(unknown)}, which this topology lacks. Use the bank's "
            "present topology or, if a copy of the bank was put back, a new position"
        )


def _fitted(bookmark: Bookmark, replicas: Replicas) -> Bookmark:
    """``bookmark``, moved back to the end of the cluster's log if the log has become shorter.

    Raises an error if the log has lost a transfer that was exported.
    """
    if not replicas.has_leader or bookmark.slot <= replicas.applied:
        return bookmark
    if bookmark.last and bookmark.last.slot > replicas.applied:
        raise _undone(bookmark.last, replicas.source.cluster)
    return replace(bookmark, slot=replicas.applied)


def _after(last: Transfer | None, block: Block, cluster: ClusterId) -> Block:
    """The part of ``block`` after the slot of ``last``, the last transfer that was exported.

    Raises an error unless that slot still ends with ``last``. A block without that slot is returned whole.
    """
    if last is None or not block.span.has(last.slot):
        return block
    if list(block.within(Span(last.slot, last.slot)).transfers())[-1:] != [last]:
        raise _undone(last, cluster)
    return block.within(Span(last.slot + 1, block.span.last))


def _undone(last: Transfer, cluster: ClusterId) -> OperatorError:
    when = _text_of(time_of(last.time_ms))
    return _mismatch(f"cluster {cluster} lacks the transfer {last.id} of {when}, which was exported")


def _mismatch(finding: str) -> OperatorError:
    return OperatorError(
        f"the position no longer matches the history: {finding}. If a copy of the bank was put back, earlier "
        "exports have transfers that are now undone. A new position exports all that the bank has"
    )


async def _await_leader(replicas: Replicas, until_s: float) -> None:
    await replicas.survey()
    while not replicas.has_leader and time.monotonic() < until_s:
        await asyncio.sleep(PAUSE_S)
        await replicas.survey_again()


def _open_end(replicas: Replicas) -> Gap | None:
    """A gap at the end of the cluster's history if no leader has answered; otherwise None.

    Only a leader is sure to have applied everything that was acknowledged.
    """
    cluster = replicas.source.cluster
    if replicas.has_leader:
        return None
    return Gap(
        cluster, "unreachable", "it has no leader" if replicas.holdings else "none of its nodes answers"
    )


async def _merge(streams: Sequence[AsyncIterator[Rows]], write: Callable[[bytes], object]) -> None:
    """Merge ``streams`` by time, and pass their lines to ``write``.

    Each stream keeps its own order, even where its times go back.
    """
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
