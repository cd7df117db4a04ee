"""Timestamps of log slots, kept so that a statement can say when a gap in the history began and ended."""

from bisect import bisect_left
from collections.abc import Iterable

import msgspec

from consensus.protocol.types import Slot

type Stamp = tuple[Slot, int]
"""A slot, and a time in milliseconds that lies after that slot's commits and before those of later slots."""


class Times(msgspec.Struct, frozen=True):
    """Timestamps of some log slots, from which the start and the end of each gap are estimated.

    A missing timestamp only makes a gap seem longer. So the estimate is also safe for a history written by
    release 0.7, which stored none.

    * ``stamps``: (slot, time in ms) pairs. The methods need them sorted, as :func:`merged` leaves them.
    * ``restored_bulks_ms``: when the last bulk committed that was prepared before a restore without
      history; 0 if none did. Such a bulk's transfers are missing, although the slot of its commit is
      in the history.
    * ``began_with_bank``: whether the history goes back to the bank's first incarnation, through restores
      only and no reset.
    """

    stamps: list[Stamp] = []
    restored_bulks_ms: int = 0
    began_with_bank: bool = False

    def stamp_before(self, slot: Slot) -> Stamp | None:
        """The last (slot, time) pair from before the commits of ``slot``; None if there is none."""
        index = bisect_left(self.stamps, (slot,))
        return self.stamps[index - 1] if index else None

    def stamp_after(self, slot: Slot) -> Stamp | None:
        """The first (slot, time) pair from after the commits of ``slot``; None if there is none."""
        index = bisect_left(self.stamps, (slot,))
        return self.stamps[index] if index < len(self.stamps) else None

    def around(self, first: Slot, last: Slot) -> tuple[int | None, int | None]:
        """Times before and after the commits of these slots, as far as they are known."""
        before, after = self.stamp_before(first), self.stamp_after(last)
        return None if before is None else before[1], None if after is None else after[1]

    def near(self, edges: Iterable[Slot]) -> Times:
        """A copy with only the timestamps next to the boundaries of gaps: one on each side of a boundary.

        ``edges`` has the last slot before each boundary.
        """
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
