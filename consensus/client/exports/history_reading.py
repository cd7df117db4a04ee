"""Reads the history of all clusters from a position on, for exports and for pages of commits. Internal."""

import asyncio
import heapq
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from operator import attrgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus.client.bank import BankClient
from consensus.client.errors import HistoryError, OperatorError
from consensus.client.exports.history_position import Bookmark, Position
from consensus.client.history import PAUSE_S, Dial, Missing, Replicas, replicas_of
from consensus.client.outage import SECRET_REFUSED
from consensus.client.statements.statement import time_of
from consensus.core.bank.origin import Origin
from consensus.history.blocks import Block, Transfer
from consensus.history.holdings import CAUSES, Cause, Span
from consensus.protocol.types import ClusterId, Slot

RESET_OR_RESTORED: Final = "the bank was reset or restored"
BEGAN_ANEW: Final = f"{RESET_OR_RESTORED}, and its history has begun anew"


class MismatchError(OperatorError):
    """A position does not fit the bank's history, and never will."""


class Gap(msgspec.Struct):
    """A stretch in which transfers of ``cluster`` may be missing.

    ``after`` and ``before`` are the times of the cluster's transfers on either side; None if there is none.
    """

    cluster: ClusterId
    cause: Cause
    detail: str
    after: datetime | None = None
    before: datetime | None = None

    def __str__(self) -> str:
        ends = (("after", self.after), ("before", self.before))
        when = " and".join(f" {word} {text_of(end)}" for word, end in ends if end)
        return f"transfers of cluster {self.cluster}{when} may be missing: {self.detail}"


class Reading:
    """One pass over the bank's history, which continues an earlier one if it has a ``start``.

    It waits up to ``silence_max_s`` for a leader, or for nodes that have stopped answering. A gap that may
    still be filled is then an error, unless ``partial`` is set. With ``start``, the transfers behind such a
    gap are left to the next reading. That one starts at the position in the attribute ``end``.
    """

    REMEDY = "a later export will have them"

    def __init__(
        self, client: BankClient, partial: bool, start: Position | None, silence_max_s: float
    ) -> None:
        self.gaps: list[Gap] = []
        self.began_anew = False
        self.end = Position()
        self._client, self._partial, self._silence_max_s = client, partial, silence_max_s
        self._start, self._is_continued = start or Position(), start is not None
        self._origins: dict[ClusterId, Origin] = {}
        self._runs: dict[ClusterId, int] = {}
        self._is_history_new = False

    @asynccontextmanager
    async def clusters(self, dial: Dial | None = None) -> AsyncIterator[Sequence[Replicas]]:
        """Open all clusters, for :meth:`blocks_of`. Afterwards, ``end`` and ``gaps`` are complete.

        Raises ClientError if the bank is reset meanwhile or does not answer, or if its history does not
        continue the earlier reading that ended at ``start``.
        """
        client, until_s = self._client, time.monotonic() + self._silence_max_s
        await client.ready(self._silence_max_s)
        start, now = self._start, (client.identity.name, client.incarnation)
        self.began_anew = start.incarnation > 0 and not start.is_in(*now)
        self.end = start.moved_to(*now)
        async with replicas_of(client, dial) as clusters:
            if client.incarnation:
                await asyncio.gather(*(self._survey(replicas, until_s) for replicas in clusters))
            if not self._origins:
                raise OperatorError(
                    SECRET_REFUSED if client.secret_refused else "no node of the bank answers"
                )
            _require_same_bank(start, client, self._origins.values(), clusters)
            self._is_history_new = self.began_anew and not any(map(self._continues_history, clusters))
            for replicas in clusters:
                self._place_bookmark(replicas)
            yield clusters
            for replicas in clusters:
                if origin := self._origins.get(cluster := replicas.source.cluster):
                    self.end.note_ancestors(cluster, origin, replicas.restored_without_history)
        self.gaps.sort(key=attrgetter("cluster"))

    async def _survey(self, replicas: Replicas, until_s: float) -> None:
        await replicas.survey()
        while not replicas.has_leader and time.monotonic() < until_s:
            await asyncio.sleep(PAUSE_S)
            await replicas.survey_again()
        if origin := await replicas.origin() if self._is_continued else Origin():
            self._origins[replicas.source.cluster] = origin
            self._runs[replicas.source.cluster] = replicas.run

    def _continues_history(self, replicas: Replicas) -> bool:
        """Whether the cluster was restored with its history, and earlier exports have read part of that."""
        cluster = replicas.source.cluster
        origin = self._origins.get(cluster)
        if origin is None or self.end.inherited_by(cluster, origin) is None:
            return False
        return replicas.restored_without_history < origin.ancestors[0].slot

    def _place_bookmark(self, replicas: Replicas) -> None:
        """Find the slot from which this reading takes the cluster's log, and note it in a *bookmark*.

        After a restore, that slot depends on the cluster's origin. If the origin is not known, a later
        reading sets the bookmark.
        """
        cluster, bookmarks = replicas.source.cluster, self.end.clusters
        if origin := self._origins.get(cluster):
            bookmark = bookmarks.get(cluster) or self._inherited(cluster, origin) or Bookmark()
            bookmarks[cluster] = _fitted(bookmark, replicas)

    def _inherited(self, cluster: ClusterId, origin: Origin) -> Bookmark | None:
        return self.end.inherited_by(cluster, origin)

    def first_slot(self, replicas: Replicas) -> Slot:
        """The slot at which :meth:`blocks_of` begins."""
        bookmark = self.end.clusters.get(replicas.source.cluster, Bookmark())
        return bookmark.first_unread if replicas.is_running(bookmark.run) else bookmark.first_to_check

    async def blocks_of(self, replicas: Replicas) -> AsyncIterator[Block]:
        """Yield the unread slots of one cluster. A block counts as read when the next one is asked for."""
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
        async for part in replicas.all_blocks(last_slot, self._silence_max_s, self.first_slot(replicas)):
            if isinstance(part, Missing):
                gap = Gap(cluster, part.cause, CAUSES[part.cause], reached.time)
                if gap.cause == "unreachable":
                    self._require_acceptable(gap, replicas)
                    if self._is_continued:
                        open_end = gap
                        break
                is_old = part.span.last < start.first_unread
                if not is_old and not (self._is_history_new and gap.cause == "restore"):
                    self._note(gap, open_gaps)
                block = Block.empty(part.span)
            else:
                block = _unread(start, part, cluster)
            while open_gaps and (first := next(block.transfers(), None)):
                open_gaps.pop().before = time_of(first.time_ms)
            yield block
            reached = self.mark_read(cluster, block)
        if open_end:
            detail = open_end.detail + (f"; {self.REMEDY}" if self._is_continued else "")
            self.gaps.append(Gap(cluster, open_end.cause, detail, reached.time))

    def mark_read(self, cluster: ClusterId, block: Block, skip: int = 0) -> Bookmark:
        """Move the cluster's bookmark to the end of ``block``, or ``skip`` commits into its last slot."""
        bookmarks, run = self.end.clusters, self._runs[cluster]
        bookmarks[cluster] = bookmarks[cluster].advanced(block.span.last, block.last_transfer(), run, skip)
        return bookmarks[cluster]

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


def _require_same_bank(
    start: Position, client: BankClient, origins: Iterable[Origin], clusters: Sequence[Replicas]
) -> None:
    """Raise an error unless the position ``start`` belongs to the client's bank.

    A bank that was restored from a backup of the position's bank counts as that bank.
    """
    if start.bank not in ("", client.identity.name):
        if any(map(start.knows_ancestor, origins)):
            return
        this = client.identity.name or "a bank that has no identity yet"
        raise MismatchError(
            f"the position belongs to bank {start.bank}, but this is {this}; each needs its own position"
        )
    if client.incarnation < start.incarnation:
        _require_all_answered(*clusters)
        raise _mismatch(f"it is in incarnation {start.incarnation}, and the bank in {client.incarnation}")
    if unknown := start.clusters.keys() - client.topology.listed_by_id.keys():
        _require_all_answered(*clusters)
        raise MismatchError(
            f"earlier exports read cluster {min(unknown)}, which this topology lacks. Use the bank's "
            "present topology or, if a copy of the bank was put back, a new position"
        )


def _require_all_answered(*clusters: Replicas) -> None:
    """A node that is behind a position proves no loss: it may be a deposed leader that does not know it."""
    if silent := [node for replicas in clusters for node in replicas.silent]:
        raise OperatorError(f"node {min(silent)} does not answer, and the others are behind the position")


def _fitted(bookmark: Bookmark, replicas: Replicas) -> Bookmark:
    """``bookmark``, moved back to the end of the cluster's log if the log has become shorter.

    Raises an error if the log has lost a transfer that was exported.
    """
    if not replicas.has_leader or bookmark.slot <= replicas.applied:
        return bookmark
    if bookmark.last and bookmark.last.slot > replicas.applied:
        _require_all_answered(replicas)
        raise _undone(bookmark.last, replicas.source.cluster)
    return replace(bookmark, slot=replicas.applied)


def _unread(bookmark: Bookmark, block: Block, cluster: ClusterId) -> Block:
    """The slots of ``block`` that may have commits after ``bookmark``.

    Raises an error if the block has the slot of the bookmark's last transfer, and that slot ends otherwise.
    """
    last = bookmark.last
    if last is None or not block.span.has(last.slot):
        return block
    if block.within(Span(last.slot, last.slot)).last_transfer() != last:
        raise _undone(last, cluster)
    return block if bookmark.skip else block.within(Span(last.slot + 1, block.span.last))


def _undone(last: Transfer, cluster: ClusterId) -> MismatchError:
    when = text_of(time_of(last.time_ms))
    return _mismatch(f"cluster {cluster} lacks the transfer {last.id} of {when}, which was exported")


def _mismatch(finding: str) -> MismatchError:
    return MismatchError(
        f"the position no longer matches the history: {finding}. If a copy of the bank was put back, earlier "
        "exports have transfers that are now undone. A new position exports all that the bank has"
    )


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


async def by_time[T](streams: Sequence[AsyncIterator[tuple[int, T]]]) -> AsyncIterator[T]:
    """Merge ``streams`` of (time, item). Each keeps its own order, even where its times go back.

    A stream is asked for its next item only when the caller has returned for more.
    """
    heap: list[tuple[int, int, T]] = []

    async def advance(index: int) -> None:
        if timed := await anext(streams[index], None):
            heapq.heappush(heap, (timed[0], index, timed[1]))

    for index in range(len(streams)):
        await advance(index)
    while heap:
        _, index, item = heapq.heappop(heap)
        yield item
        await advance(index)


def text_of(moment: datetime) -> str:
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
