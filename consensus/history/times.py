"""When the slots of a cluster's log were decided, as far as the ends of its history's gaps need it."""

from bisect import bisect_left
from collections.abc import Iterable

import msgspec

from consensus.protocol.types import Slot

type Stamp = tuple[Slot, int]
"""A slot, and a time in milliseconds between the commits up to that slot and the later ones."""


class Times(msgspec.Struct, frozen=True):
    """Time stamps between slots of the log, from which the times of a gap's ends are estimated.

    A missing stamp only makes a gap seem longer, so the estimate is cautious for release 0.7, which has no
    stamps.

    :func:`merged` sorts the ``stamps``, which the methods rely on. ``restored_bulks_ms`` is when the last
    bulk committed that was prepared in a backup. Its slot is no gap, but its transfers are missing.
    ``began_with_bank`` says that restores have carried this history on from a bank's first incarnation, so
    that no reset lies before it.
    """

    stamps: list[Stamp] = []
    restored_bulks_ms: int = 0
    began_with_bank: bool = False

    def stamp_before(self, slot: Slot) -> Stamp | None:
        """The latest stamp that precedes the commits of ``slot``."""
        index = bisect_left(self.stamps, (slot,))
        return self.stamps[index - 1] if index else None

    def stamp_after(self, slot: Slot) -> Stamp | None:
        """The earliest stamp that follows the commits of ``slot``."""
        index = bisect_left(self.stamps, (slot,))
        return self.stamps[index] if index < len(self.stamps) else None

    def around(self, first: Slot, last: Slot) -> tuple[int | None, int | None]:
        """Times before and after the commits of these slots, as far as they are known."""
        before, after = self.stamp_before(first), self.stamp_after(last)
        return None if before is None else before[1], None if after is None else after[1]

    def near(self, edges: Iterable[Slot]) -> Times:
        """A copy with only the nearest stamps on both sides of the end of each slot in ``edges``."""
        nearest = {stamp for edge in edges for stamp in (self.stamp_before(edge + 1), self.stamp_after(edge))}
        return Times(sorted(filter(None, nearest)), self.restored_bulks_ms, self.began_with_bank)


def merged(*all_times: Times) -> Times:
    """Combine ``all_times``, with sorted stamps. Of several stamps for one slot, the earliest is kept."""
    stamps = dict(sorted((stamp for times in all_times for stamp in times.stamps), reverse=True))
    return Times(
        sorted(stamps.items()),
        max((times.restored_bulks_ms for times in all_times), default=0),
        any(times.began_with_bank for times in all_times),
    )
