"""A node's history: the newest blocks in memory, the others in files, and the queries for them.

The history's files are written before each checkpoint. So the commits that a crash wipes from memory are
still in the journal, and they enter the history again when the node applies the journal.
"""

import asyncio
import logging
import threading
import time
from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Final

from consensus.core.bank.twophase_state import Prepared
from consensus.core.replica.replica import Replica
from consensus.history.blocks import Block, Change, Chunk, Found, Sealed
from consensus.history.holdings import (
    BUSY,
    Excuses,
    Holdings,
    Span,
    common,
    edges,
    joined,
    widest,
    without,
)
from consensus.history.times import Times, merged
from consensus.node.notes import Notes
from consensus.protocol.types import AccountId, Slot
from consensus.storage.files import Files, run_in_thread
from consensus.storage.history import HistoryFiles, Unreadable
from consensus.storage.history_file import File

QUERIES_AT_ONCE: Final = 2
QUERIES_MAX = 32
"""The most queries of the history that may run or wait at once. Further ones are refused."""
CHUNK_BYTES = 200_000

_log = logging.getLogger(__name__)


class Refused(Exception):
    """The node cannot answer a query now; the text says why."""


async def on_a_thread[T](job: Callable[[], T]) -> T:
    """Run ``job`` on a new thread, and return its result.

    Unlike with ``asyncio.to_thread``, a job on a stalled disk does not keep the process from ending.
    """
    future: Future[T] = Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(job())
            except Exception as error:
                future.set_exception(error)

    run_in_thread(run, "history")
    return await asyncio.wrap_future(future)


class StoredHistory(ABC):
    """A node's stored history of one cluster: its own cluster, or a retired one.

    The event ``may_have_gaps`` is set whenever slots may have gone missing, so that they get fetched.
    """

    def __init__(self, files: HistoryFiles) -> None:
        self.files = files
        self.run = time.time_ns()
        self.may_have_gaps = asyncio.Event()
        self._new_excuses: Excuses = {}
        self._new_times = Times()
        self._queries = 0
        self._threads = asyncio.Semaphore(QUERIES_AT_ONCE)

    @property
    @abstractmethod
    def applied(self) -> Slot: ...

    @abstractmethod
    def holdings(self) -> Holdings: ...

    def _unwritten(self) -> Sequence[Sealed | Block]:
        return ()

    def _unwritten_block(self, slot: Slot) -> Sealed | None:
        return None

    def _spans(self) -> list[Span]:
        return self.files.spans

    def times(self) -> Times:
        return merged(self.files.marks.times, self._new_times).near(edges(self._spans(), self.excuses))

    def gaps_aside(self) -> list[Span]:
        return []

    @property
    def excuses(self) -> Excuses:
        return widest(self.files.marks.excuses, self._new_excuses)

    def excuse(self, excuses: Excuses) -> None:
        self._new_excuses = widest(self._new_excuses, excuses)

    def learn_from(self, peer: Holdings) -> None:
        """Copy a peer's record of why slots are missing from the history, and of the times of these gaps.

        Account statements use that record to explain a gap. By being copied, it outlasts the nodes that were
        there when the gap arose.
        """
        self.excuse(peer.excuses)
        self._new_times = merged(self._new_times, peer.times).near(
            edges([*self._spans(), *peer.spans], self.excuses)
        )

    def gaps(self) -> list[Span]:
        """The applied slots that this history lacks, and that a peer may be able to supply.

        Slots that were deleted to save space are left out, as are those whose history a restore did not bring
        back.
        """
        first = max(self.files.marks.dropped, self.excuses.get("restore", 0)) + 1
        return without(Span(first, self.applied), self._spans())

    async def check(self) -> None:
        """Look for history files that were deleted or cut short, so that their slots are fetched again."""
        await on_a_thread(self.files.check)
        self.may_have_gaps.set()

    # --- queries -----------------------------------------------------------------------------

    async def search(self, account: AccountId, low: int, high: int, lines: int) -> Found:
        """Find the account's changes, from version ``high`` down to version ``low``.

        The search stops early once the changes amount to ``lines`` lines of a statement.
        """

        def find(sources: list[File | Sealed | Block]) -> list[Change]:
            found: list[Change] = []
            room = lines
            sources.sort(key=attrgetter("span"), reverse=True)
            for block in self._blocks_with(sources, account, high):
                # A block may be both in memory and in a file.
                for change in block.changes(account, found[-1].version - 1 if found else high):
                    if change.version < low:
                        return found
                    found.append(change)
                    room -= len(change.lines)
                    if room <= 0 or change.version == low:
                        return found
            return found

        async def ask() -> Found:
            holdings = self.holdings()
            job = partial(find, [*self.files.stored, *self._unwritten()])
            return Found(await on_a_thread(job), holdings)

        return await self._query(ask)

    def _blocks_with(
        self, sources: Sequence[File | Sealed | Block], account: AccountId, high: int
    ) -> Iterator[Block]:
        for source in sources:
            if isinstance(source, File):
                yield from self.files.blocks_with(source, account, high)
            else:
                yield source.open() if isinstance(source, Sealed) else source

    async def chunk(self, slot: Slot, offset: int) -> Chunk | None:
        """Read a piece of the history block that contains ``slot``, from byte ``offset`` on.

        Returns None if this node has no such block.
        """

        async def ask() -> Chunk | None:
            block = self._unwritten_block(slot)
            files = self.files.stored
            index = bisect_right(files, slot, key=lambda file: file.span.first)
            if block is None and index and files[index - 1].span.has(slot):
                block = await on_a_thread(partial(self.files.block_of, files[index - 1], slot))
            return block and Chunk(block.span, len(block.data), block.data[offset : offset + CHUNK_BYTES])

        return await self._query(ask)

    async def _query[T](self, ask: Callable[[], Awaitable[T]]) -> T:
        if self._queries >= QUERIES_MAX:
            raise Refused(BUSY)
        self._queries += 1
        try:
            async with self._threads:
                while True:
                    stored = self.files.stored
                    try:
                        return await ask()
                    except Unreadable as error:
                        if self.files.stored is stored:
                            raise Refused(str(error)) from error
                        self.may_have_gaps.set()  # a file was dropped or damaged: ask the rest
        finally:
            self._queries -= 1


class History(StoredHistory):
    """The history of the node's own cluster. It lasts for one incarnation.

    ``is_new`` says that the incarnation has just begun. Any slots that the state already covers must then
    come from a restored backup.
    """

    def __init__(self, replica: Replica, files: Files, incarnation: Path, is_new: bool) -> None:
        topology, state = replica.topology, replica.machine.state
        is_restored = is_new or any(ancestor.slot == state.slot for ancestor in state.origin.ancestors[:1])
        first_excuses: Excuses = {"restore" if is_restored else "upgrade": state.slot} if state.slot else {}
        super().__init__(HistoryFiles(files, incarnation, topology, first_excuses))
        self.folder = incarnation
        # An idle cluster has no slot to tell when it began. The first leader's clock will stamp its slots.
        tells_time = is_new and replica.ctx.me == replica.ctx.cluster.first_leader
        self.files.begin(state.slot, Times([(state.slot, time.time_ns() // 1_000_000)] if tells_time else []))
        self._replica = replica
        self._memory: list[Sealed] = []
        self._early_writer: threading.Thread | None = None
        prepared_bulks = dict(self.files.marks.prepared_bulks)
        self._notes = Notes(prepared_bulks, self._seal, self._on_unknown_bulk)
        replica.machine.witness = self._notes

    # --- noting and writing ------------------------------------------------------------------

    def _seal(self) -> None:
        try:
            self._memory += map(Sealed.of, self._notes.take())
        except Exception:
            _log.exception("the history has a gap: commits could not be packed")

    def _on_unknown_bulk(self, prepared: Prepared, slot: Slot) -> bool:
        """Handle the commit of a bulk whose transfers this node does not know.

        Returns whether ``slot`` goes into the history all the same. It does if the bulk was prepared before a
        restore, because then no node knows the transfers. Otherwise, such as after an upgrade, a peer may
        know them, so the slot becomes a gap that is fetched later.
        """
        if prepared.slot <= self.excuses.get("restore", 0):
            self._new_times = merged(self._new_times, Times(restored_bulks_ms=self._notes.latest_stamp[1]))
            return True
        if prepared.slot <= self.excuses.get("upgrade", 0):
            self.excuse({"upgrade": slot})
        self.may_have_gaps.set()
        return False

    def prepare_write(self) -> Callable[[], object]:
        """Return a function that writes the history of all slots applied so far. Run it on another thread."""
        self._seal()
        notes, prepared = self._notes, self._replica.machine.state.cross.prepared
        notes.prepared_bulks = {tx: bulk for tx, bulk in notes.prepared_bulks.items() if tx in prepared}
        bulks = list(notes.prepared_bulks.items())
        return partial(
            self.files.write_before_checkpoint, tuple(self._memory), self.excuses, self.times(), bulks
        )

    def write_soon(self) -> None:
        """Start to write the blocks that are in memory, because a peer is getting a state transfer from here.

        That peer skips slots, and so has no history of them. If this node then crashed, and skipped them as
        well, their history could be lost on all nodes.
        """
        if self._early_writer is None or not self._early_writer.is_alive():
            self._seal()
            job = partial(self.files.write, tuple(self._memory), self.excuses, self.times())
            self._early_writer = run_in_thread(job, "history")

    def on_checkpoint_done(self, slot: Slot) -> None:
        self._memory = [block for block in self._memory if block.span.last > slot]
        # A block that reaches beyond the checkpoint stays, and borders on a gap once its file is dropped.
        oldest_edge = min([slot, *(block.span.first - 1 for block in self._memory)])
        self._notes.stamps = [stamp for stamp in self._notes.stamps if stamp[0] >= oldest_edge]
        self.may_have_gaps.set()

    # --- what it has -------------------------------------------------------------------------

    @property
    def applied(self) -> Slot:
        return self._replica.applied

    def _spans(self) -> list[Span]:
        return joined([*self.files.spans, *(block.span for block in self._memory), *self._notes.spans])

    def times(self) -> Times:
        notes = self._notes
        noted = Times([*notes.stamps, notes.latest_stamp] if notes.stamps else [])
        return merged(self.files.marks.times, self._new_times, noted).near(edges(self._spans(), self.excuses))

    def holdings(self) -> Holdings:
        leads, aside = self._replica.leads, self.gaps_aside()
        return Holdings(self._spans(), self.excuses, self.applied, leads, self.times(), aside, self.run)

    @property
    def last_commit(self) -> Slot:
        return self._notes.last_commit

    def gaps_aside(self) -> list[Span]:
        """The missing slots that this node could recover from the history files that it has set aside.

        A starting node sets aside the files beyond its checkpoint, since they may describe slots that were
        undone (``HistoryFiles.begin``). Slots that a peer has deleted as too old are not returned, because
        that peer can no longer show whether the files are right about them.
        """
        undropped = Span(self.excuses.get("retention", 0) + 1, self._replica.applied)
        return common(common((file.span for file in self.files.aside), [undropped]), self.gaps())

    def _unwritten(self) -> Sequence[Sealed | Block]:
        return [*self._memory, *self._notes.blocks()]

    def _unwritten_block(self, slot: Slot) -> Sealed | None:
        if any(span.has(slot) for span in self._notes.spans):
            # If each query ended the open block, a program that follows the bank would cut the history into
            # tiny blocks. But one that is sent in several chunks must not grow between them.
            block = Sealed.of(next(block for block in self._notes.blocks() if block.span.has(slot)))
            if len(block.data) <= CHUNK_BYTES:
                return block
            self._seal()
        return next((block for block in self._memory if block.span.has(slot)), None)
