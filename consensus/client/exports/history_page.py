"""Reads one page of the bank's commits, for a program that follows them with a cursor. Internal."""

import base64
import zlib
from collections.abc import AsyncIterator
from itertools import groupby, islice
from operator import attrgetter
from typing import Final, Self

import msgspec
from msgspec.structs import replace

from consensus.client.bank import BankClient
from consensus.client.exports.history_position import Bookmark, Position
from consensus.client.exports.history_reading import MismatchError, Reading, by_time
from consensus.client.history import Dial, Replicas
from consensus.core.bank.origin import Origin
from consensus.history.blocks import Block, Commit
from consensus.history.holdings import Span
from consensus.protocol.types import ClusterId, Slot

SILENCE_MAX_S: Final = 0.2
"""A page does not wait long for one cluster, because that would hold up the commits of all others."""
EARLIER_MAX: Final = 48
"""A cursor must fit into a URL, so it keeps only this many bookmarks of earlier incarnations."""
_UNPACKED_BYTES_MAX: Final = 1 << 16


class Cursor(msgspec.Struct, array_like=True, frozen=True):
    """Where the next page begins. ``is_at_end`` says that the last page had all there was.

    It has dropped the bookmarks of the incarnations below ``remembers_from``.
    """

    position: Position = Position()
    is_at_end: bool = False
    remembers_from: int = 0

    @classmethod
    def parse(cls, text: str) -> Self:
        """Inverse of ``str``. Raises ValueError."""
        unpacker = zlib.decompressobj()
        try:
            data = unpacker.decompress(base64.urlsafe_b64decode(f"{text}=="), _UNPACKED_BYTES_MAX)
            return msgspec.msgpack.decode(data if unpacker.eof else b"", type=cls)
        except (ValueError, zlib.error, msgspec.DecodeError, RecursionError) as error:
            raise ValueError("the cursor is damaged") from error

    def __str__(self) -> str:
        return base64.urlsafe_b64encode(zlib.compress(msgspec.msgpack.encode(self))).decode().rstrip("=")

    def is_behind(self, incarnation: int, cluster: ClusterId, slot: Slot) -> bool:
        """Whether that slot, or that whole incarnation, is still to be read."""
        own = self.position.incarnation, self.position.clusters.get(cluster, Bookmark()).slot
        return own < (incarnation, slot)


class Page(Reading):
    """Up to ``limit`` commits after the cursor ``start``, with the clusters merged by time."""

    REMEDY = "a later page will have them"

    def __init__(self, client: BankClient, start: Cursor, limit: int) -> None:
        super().__init__(client, True, start.position, SILENCE_MAX_S)
        self.commits: list[Commit] = []
        self._limit, self._remembers_from = limit, start.remembers_from
        self._unread: dict[ClusterId, tuple[Block, Slot, int]] = {}
        """For each cluster that has a further commit: its block, its slot, and its index in that slot."""

    async def read(self, dial: Dial | None = None) -> None:
        async with self.clusters(dial) as clusters:
            async for commit in by_time([self._commits_of(replicas) for replicas in clusters]):
                if len(self.commits) == self._limit:
                    break
                self.commits.append(commit)
            for cluster, (block, slot, index) in self._unread.items():
                self.mark_read(cluster, block.within(Span(0, slot if index else slot - 1)), skip=index)

    def _inherited(self, cluster: ClusterId, origin: Origin) -> Bookmark | None:
        """Refuse a restored log of which only a dropped bookmark could tell how much was read."""
        known = {each.incarnation for each in self.end.earlier if each.cluster == cluster}
        ancestors = {ancestor.incarnation for ancestor in origin.ancestors}
        if ancestors and min(ancestors) < self._remembers_from and not ancestors & known:
            raise MismatchError("the restored backup is older than the cursor remembers")
        return super()._inherited(cluster, origin)

    async def _commits_of(self, replicas: Replicas) -> AsyncIterator[tuple[int, Commit]]:
        cluster = replicas.source.cluster
        start = self.end.clusters.get(cluster, Bookmark())
        async for block in self.blocks_of(replicas):
            for slot, commits in groupby(block.commits(), attrgetter("slot")):
                skip = start.skip if slot == start.slot else 0
                for index, commit in islice(enumerate(commits), skip, None):
                    self._unread[cluster] = block, slot, index
                    yield commit.time_ms, commit
        self._unread.pop(cluster, None)

    @property
    def next(self) -> Cursor:
        surplus = sorted(each.incarnation for each in self.end.earlier)[:-EARLIER_MAX]
        oldest = max(self._remembers_from, surplus[-1] + 1 if surplus else 0)
        earlier = [each for each in self.end.earlier if each.incarnation >= oldest]
        return Cursor(replace(self.end, earlier=earlier), not self._unread, oldest)

    @property
    def has_news(self) -> bool:
        return bool(self.commits) or self.began_anew or any(gap.cause != "unreachable" for gap in self.gaps)
