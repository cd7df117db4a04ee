"""Limits the disk space of a node's history, so that the journal and the checkpoint can still be written.

The *reserve* is the free space that those two need. While less is free, the history stops growing: its size
becomes its *ceiling*, and it deletes as much as it writes. If one of their writes would still fail, the
history deletes more, but only if that lets the write succeed. It never shrinks below a *floor*, which is one
reserve lower, since otherwise another program that fills the disk could wipe it out.

The floor must survive the restarts of a node whose disk is full. So it is stored in the name of an empty
file, ``history.floor-<bytes>``, which needs no space.
"""

import re
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import Final

import msgspec

from consensus.protocol.cluster_list import ClusterList
from consensus.protocol.topology import Limits
from consensus.storage import database
from consensus.storage.files import Files

SPARE_BYTES = 1 << 20
"""Disk space that is kept free for the small files that are written beside a segment or a checkpoint.

Amounts of history below this size are not worth limiting or deleting.
"""
_FLOOR_NAME: Final = re.compile(r"history\.floor-(\d{1,19})")


class Room:
    """Computes how much disk space one history may take, and how much it must free.

    In the methods, ``size`` is the bytes that the history takes now. The methods raise OSError.
    """

    def __init__(self, files: Files, incarnation: Path, limits: Limits) -> None:
        self._files, self._incarnation, self._limits = files, incarnation, limits
        self._ceiling: int | None = None

    @property
    def gives_way(self) -> bool:
        return self._ceiling is not None

    def checkpoint_bytes(self) -> int:
        """The most that the next checkpoint may write: the size of its file, since any page may change."""
        with suppress(FileNotFoundError):
            return database.newest(self._incarnation / "checkpoint.sqlite3").stat().st_size
        return 0

    def bound(self, size: int, incoming: int = 0) -> int:
        """The maximum size in bytes of a history that now takes ``size``, and is about to add ``incoming``.

        It is the configured limit, or less while the disk is nearly full.
        """
        bytes_max, reserve, floor = self._limits.history_bytes, self._reserve(), self._floor()
        free, nodes = self._files.free_bytes(self._incarnation), self._nodes_on_disk()
        allowed = size + free - reserve * nodes
        if self._ceiling is None and floor is None:
            wanted = size + incoming
        else:  # the journal grows and shrinks, which must not pass for space that has returned
            wanted = (
                max(size + incoming, self._ceiling or 0, 0 if floor is None else floor + reserve) + reserve
            )
        if allowed >= min(bytes_max, wanted):
            self._ceiling = None
            for path in self._floor_files().values():
                self._files.remove(path)
            return bytes_max
        self._ceiling = max(size, self._ceiling or 0, floor or 0)
        harmless = min(SPARE_BYTES, size + free - SPARE_BYTES * nodes)
        return min(bytes_max, max(self._ceiling, allowed, harmless))

    def lack(self, needed: int) -> int:
        """How many bytes this node should free before it writes ``needed`` bytes.

        It assumes that all nodes on this disk are about to write as much.
        """
        needed += SPARE_BYTES
        return min(needed, max(0, needed * self._nodes_on_disk() - self._files.free_bytes(self._incarnation)))

    def can_help(self, needed: int, is_exact: bool, oldest_first: list[int]) -> bool:
        """Whether deleting old history files can make room for a write of ``needed`` bytes.

        ``oldest_first`` has the files' sizes. Even if this write fits already, deleting can help, since all
        nodes on this disk may write at once. The result is then True if all their writes would fit after each
        node has deleted as much as this one can.
        """
        if not is_exact:  # it may need far less, so a part of the room helps too
            needed = min(needed, SPARE_BYTES)
        size, free = sum(oldest_first), self._files.free_bytes(self._incarnation)
        above_floor = size - self._lowest_size(size)
        freed = max((each for each in accumulate(oldest_first) if each <= above_floor), default=0)
        if free < needed:
            return free + freed >= needed
        return freed >= max(SPARE_BYTES, needed - free // self._nodes_on_disk())

    def give_up(self, size: int, lack: int, oldest_first: list[int]) -> int:
        """Decide how many of the oldest history files to delete in order to free ``lack`` bytes.

        ``oldest_first`` has the files' sizes. Fewer files go if the history would fall below its minimum size
        (its *floor*). The history is also kept from growing back.
        """
        floor = self._lowest_size(size)
        if self._floor() is None:
            self._files.close(self._files.open(self._incarnation / f"history.floor-{floor}"))
        count, left = 0, size
        while count < len(oldest_first) and size - left < lack and left - oldest_first[count] >= floor:
            count, left = count + 1, left - oldest_first[count]
        if count or self._ceiling is None:
            self._ceiling = max(left, floor)
        return count

    def _lowest_size(self, size: int) -> int:
        """The size below which the history does not shrink for the sake of other writes (its *floor*).

        It is the stored floor or, if there is none yet, ``size`` less the space that journal and checkpoint
        need. It is lower if the configured size limit has been lowered since the floor was stored.
        """
        reserve, floor = self._reserve(), self._floor()
        return max(0, min(size - reserve if floor is None else floor, self._limits.history_bytes - reserve))

    def _reserve(self) -> int:
        """The free bytes that one node needs for its journal and its next checkpoint.

        Between two checkpoints, the journal grows by ``limits.checkpoint_bytes``. Two segments are added to
        that, because the journal takes space in whole segments, and creates its next segment in advance.
        """
        limits = self._limits
        return limits.checkpoint_bytes + 2 * limits.segment_bytes + self.checkpoint_bytes() + SPARE_BYTES

    def _nodes_on_disk(self) -> int:
        """How many nodes have their folders beside this node's, on the same disk. Each needs its reserve.

        Retired nodes do not count, since they write no more.
        """
        own = self._incarnation.parent
        disk = own.stat().st_dev
        folders = {
            each.name for each in own.parent.glob("node-*") if each.is_dir() and each.stat().st_dev == disk
        }
        with suppress(OSError, msgspec.DecodeError):  # without the list, all folders count
            listed = msgspec.json.decode((self._incarnation / "clusters.json").read_bytes(), type=ClusterList)
            folders -= {f"node-{node}" for each in listed if each.retired_into for node in each.members}
        return max(1, len(folders))

    def _floor(self) -> int | None:
        return max(self._floor_files(), default=None)

    def _floor_files(self) -> dict[int, Path]:
        matches = map(_FLOOR_NAME.fullmatch, self._files.names(self._incarnation))
        return {int(match[1]): self._incarnation / match[0] for match in matches if match}
