"""Gives transactions their ages, by a hybrid logical clock (Kulkarni and others, 2014).

The clock follows the wall clock, but never goes back, and jumps past each age that it hears of. So once this
leader has heard of a waiting transaction, every new one is younger, however wrong the wall clocks are.
"""

from typing import Final

from consensus.core.context import FAR_US, Context

BULK_STAMPS_MAX: Final = 4_096


class Ages:
    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._latest_us = 0
        self._by_stamp: dict[int, int] = {}

    @property
    def now_us(self) -> int:
        return max(self._latest_us, self._ctx.wall_us)

    def hear_of(self, began_us: int) -> None:
        if self._latest_us < began_us < FAR_US:  # a stored transaction may have any age that a client chose
            self._latest_us = began_us

    def next(self) -> int:
        self._latest_us = began_us = max(self._latest_us + 1, self._ctx.wall_us)
        return began_us

    def of_bulk(self, stamp_us: int) -> int:
        """The age by which a bulk competes for locks. ``stamp_us`` is the client's time of its first try.

        A client resends a cancelled bulk with the same ``stamp_us``, so the bulk keeps its age.
        """
        if not stamp_us:
            return self.next()
        if stamp_us not in self._by_stamp:
            if len(self._by_stamp) >= BULK_STAMPS_MAX:
                del self._by_stamp[next(iter(self._by_stamp))]
            self._by_stamp[stamp_us] = self.next()
        return self._by_stamp[stamp_us]
