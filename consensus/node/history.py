"""A node's history: the newest blocks in memory, the others in files, and the queries for them.

The files are durable before the checkpoint is. So whatever a crash takes from memory is still in the journal,
and is noted again when that is applied.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from consensus.core.bank.twophase_state import Prepared
from consensus.core.replica.replica import Replica
from consensus.history.blocks import Block, Change, Chunk, Found, Sealed
from consensus.history.holdings import BUSY, Excuses, Holdings, Span, joined, widest, without
from consensus.node.notes import Notes
from consensus.protocol.types import AccountId, Slot
from consensus.storage.files import Files, run_in_thread
from consensus.storage.history import File, HistoryFiles

T = TypeVar("T")

QUERIES_AT_ONCE: Final = 2
QUERIES_MAX = 32
"""With this many running or waiting, further queries are refused."""
CHUNK_BYTES = 200_000

_log = logging.getLogger(__name__)


class TooManyQueries(Exception):
    pass


class History:
    """Lasts for one incarnation. ``may_have_gaps`` is set whenever a gap may have opened."""

    def __init__(self, replica: Replica, files: Files, incarnation: Path) -> None:
        topology, state = replica.topology, replica.machine.state
        is_restored = any(ancestor.slot == state.slot for ancestor in state.origin.ancestors[:1])
        first_excuses: Excuses = {"restore" if is_restored else "upgrade": state.slot} if state.slot else {}
        self.files = HistoryFiles(
            files, incarnation, topology.limits.history_bytes, topology.accounts, first_excuses
        )
        self.may_have_gaps = asyncio.Event()
        self._replica = replica
        self._memory: list[Sealed] = []
        self._new_excuses: Excuses = {}
        self._queries = 0
        self._threads = asyncio.Semaphore(QUERIES_AT_ONCE)
        stored = joined(file.span for file in self.files.stored)
        self._notes = Notes(stored, dict(self.files.marks.prepared_bulks), self._seal, self._on_unknown_bulk)
        replica.machine.witness = self._notes

    # --- noting and writing ------------------------------------------------------------------

    def _seal(self) -> None:
        try:
            self._memory += map(Sealed.of, self._notes.take())
        except Exception:
            _log.exception("the history has a gap: commits could not be packed")

    def _on_unknown_bulk(self, prepared: Prepared, slot: Slot) -> bool:
        """No node knows the transfers of a bulk in a backup. Those from before an upgrade, a peer may."""
        if prepared.slot <= self.excuses.get("restore", 0):
            return True
        if prepared.slot <= self.excuses.get("upgrade", 0):
            self.excuse({"upgrade": slot})
        self.may_have_gaps.set()
        return False

    def excuse(self, excuses: Excuses) -> None:
        self._new_excuses = widest(self._new_excuses, excuses)

    def prepare_write(self) -> Callable[[], object]:
        """Returns the job for a thread, which stores everything that has been applied by now."""
        self._seal()
        notes, prepared = self._notes, self._replica.machine.state.cross.prepared
        notes.prepared_bulks = {tx: bulk for tx, bulk in notes.prepared_bulks.items() if tx in prepared}
        return partial(
            self.files.write, tuple(self._memory), self.excuses, list(notes.prepared_bulks.items())
        )

    def write_soon(self) -> None:
        """A peer gets this node's state, and skips slots. After a crash, nobody might apply them again."""
        run_in_thread(self.prepare_write(), "history")

    def on_checkpoint_done(self, slot: Slot) -> None:
        self._memory = [block for block in self._memory if block.span.last > slot]
        self.may_have_gaps.set()

    # --- what it has -------------------------------------------------------------------------

    @property
    def excuses(self) -> Excuses:
        return widest(self.files.marks.excuses, self._new_excuses)

    def holdings(self) -> Holdings:
        spans = joined([*(source.span for source in self._sources()), *self._notes.spans])
        return Holdings(spans, self.excuses, self._replica.applied, self._replica.leads)

    def gaps(self) -> list[Span]:
        """The applied slots that it lacks, and has not dropped for room."""
        return without(Span(self.files.marks.dropped + 1, self._replica.applied), self.holdings().spans)

    def _sources(self) -> list[File | Sealed]:
        return [*self.files.stored, *self._memory]

    # --- queries -----------------------------------------------------------------------------

    async def search(self, account: AccountId, low: int, high: int, lines: int) -> Found:
        """The account's versions from ``high`` down to ``low``, until they have ``lines`` lines."""
        sources = sorted([*self._sources(), *self._notes.blocks()], key=lambda each: each.span, reverse=True)
        applied, leads = self._replica.applied, self._replica.leads

        def find() -> list[Change]:
            found: list[Change] = []
            room = lines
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

        changes = await self._off_the_loop(find)
        # Slots that have arrived meanwhile were not searched, and a damaged file may have been found.
        searched = joined(source.span for source in sources)
        kept = (part for span in self.holdings().spans for part in without(span, without(span, searched)))
        return Found(changes, Holdings(list(kept), self.excuses, applied, leads))

    def _blocks_with(
        self, sources: Sequence[File | Sealed | Block], account: AccountId, high: int
    ) -> Iterator[Block]:
        for source in sources:
            if isinstance(source, File):
                yield from self.files.blocks_with(source, account, high)
            else:
                yield source.open() if isinstance(source, Sealed) else source

    async def chunk(self, slot: Slot, offset: int) -> Chunk | None:
        """A piece of the block that has ``slot``."""
        if any(span.has(slot) for span in self._notes.spans):
            self._seal()
        block = next((source for source in self._sources() if source.span.has(slot)), None)
        if isinstance(block, File):
            block = await self._off_the_loop(partial(self.files.block_of, block, slot))
        return block and Chunk(block.span, len(block.data), block.data[offset : offset + CHUNK_BYTES])

    async def _off_the_loop(self, query: Callable[[], T]) -> T:
        if self._queries >= QUERIES_MAX:
            raise TooManyQueries(BUSY)
        self._queries += 1
        try:
            async with self._threads:
                return await asyncio.to_thread(query)
        finally:
            self._queries -= 1
            if self.files.trouble:
                self.may_have_gaps.set()
