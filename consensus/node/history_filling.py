"""Fills the gaps in a node's history from the other members of its cluster, newest slots first.

It runs in the background, and fetches the missing blocks with operator commands.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from consensus.client.history import Replicas
from consensus.history.blocks import Sealed
from consensus.history.holdings import Span, common, without
from consensus.node.history import StoredHistory, on_a_thread
from consensus.protocol.types import NodeId

RETRY_S: Final = 1.0
RETRY_MAX_S: Final = 30.0
"""The longest pause between attempts to fill gaps in the history. The pause doubles after a failed write."""
CHECK_S: Final = 30.0
"""How often a node checks its history for lost files, and its disk for lack of space."""

_log = logging.getLogger(__name__)


class Filling:
    """The background task that fills the gaps of one history.

    ``connect`` opens the connections for one round. It returns None while the node simulates a failure.
    """

    def __init__(
        self, history: StoredHistory, peers: Iterable[NodeId], connect: Callable[[], Replicas | None]
    ) -> None:
        self._history, self._connect = history, connect
        self._lacked_by: dict[NodeId, list[Span]] = {peer: [] for peer in peers}
        """The slots of history that each peer is known to lack.

        If all peers lack a slot, it stays missing.
        """
        self._pause_s = RETRY_S
        self._tasks = [asyncio.create_task(work) for work in (self._run(), self._keep_checking())]

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    @property
    def is_active(self) -> bool:
        """Whether any gap might still be filled, from a peer or from files that this node has set aside."""
        return bool(self._history.gaps_aside()) or any(
            without(gap, lacked) for gap in self._history.gaps() for lacked in self._lacked_by.values()
        )

    def status(self, awaits_state: bool) -> dict[str, Any]:
        """The history's part of the node's status.

        A node that waits for a state transfer (``awaits_state``) is reported as filling gaps, since it will
        skip slots and must then fetch their history.
        """
        return {
            "filling": awaits_state or self.is_active,
            "missing_slots": sum(gap.last - gap.first + 1 for gap in self._history.gaps()),
            "bytes": self._history.files.size,
            "trouble": self._history.files.trouble,
            "gives_way": self._history.files.room.gives_way,
        }

    def ask_again(self, peer: NodeId) -> None:
        """Forget which slots ``peer`` lacks, because it has just connected.

        The peer may have been upgraded meanwhile, and may then have built the history of further slots from
        its journal.
        """
        self._lacked_by[peer] = []
        self._history.may_have_gaps.set()

    async def _keep_checking(self) -> None:
        while True:
            await asyncio.sleep(CHECK_S)
            await self._history.check()

    async def _run(self) -> None:
        while True:
            self._history.may_have_gaps.clear()
            if not self.is_active:
                await self._history.may_have_gaps.wait()
                continue
            try:
                if (peers := self._connect()) is not None:
                    async with peers:
                        await self._fill_from(peers)
            except Exception:
                _log.exception("filling the history failed")
                self._pause_s = RETRY_MAX_S
            if self.is_active:
                await asyncio.sleep(self._pause_s)

    async def _fill_from(self, peers: Replicas) -> None:
        history, gaps = self._history, self._history.gaps()
        await peers.survey()
        for holdings in peers.holdings.values():
            history.learn_from(holdings)
        blocks: list[Sealed] = []
        for gap in reversed(gaps):
            slot = peers.last_held(gap.last)
            while slot >= max(gap.first, history.files.marks.dropped + 1):
                if (block := await peers.block(slot)) is None:
                    break
                wanted = Span(gap.first, slot)  # another peer's blocks may end at other slots
                is_inside = not without(block.span, [wanted])
                blocks.append(block if is_inside else Sealed.of(block.open().within(wanted)))
                if sum(len(each.data) for each in blocks) >= history.files.file_bytes:
                    if not await self._store(blocks):
                        return
                    blocks = []
                slot = peers.last_held(block.span.first - 1)
        await self._store(blocks)
        await self._take_back(peers)
        for peer in self._lacked_by.keys() & peers.holdings.keys():
            holdings = peers.holdings[peer]  # one that is behind may yet apply further slots
            self._lacked_by[peer] = without(Span(1, holdings.applied), [*holdings.spans, *holdings.aside])

    async def _take_back(self, peers: Replicas) -> None:
        """Fill gaps in the history from the files that this node set aside as untrusted, as a last resort.

        A slot is taken from them only if all peers have answered, and each has applied that slot but lacks
        its history.
        """
        spans = [] if peers.silent else self._history.gaps_aside()
        for holdings in peers.holdings.values():
            spans = common(spans, without(Span(1, holdings.applied), holdings.spans))
        if spans:
            await self._write(partial(self._history.files.take_back, spans))

    async def _store(self, blocks: list[Sealed]) -> bool:
        history = self._history
        return await self._write(partial(history.files.write, blocks, history.excuses, history.times()))

    async def _write(self, job: Callable[[], bool]) -> bool:
        is_stored = await on_a_thread(job)
        self._pause_s = RETRY_S if is_stored else min(RETRY_MAX_S, 2 * self._pause_s)
        return is_stored
