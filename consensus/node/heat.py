"""Counts how often accounts are used, for the heat map on the site.

For each time window, it reports the uses per range of account ids and the ten most used accounts. The
telemetry sends them in ``agg`` (aggregate) trace events.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from heapq import nlargest
from typing import Any, Final

from consensus.node.access_stats import AccessCounts, Position
from consensus.protocol.types import AccountId
from consensus.trace.events import HEAT_WINDOW_US, heat_bins

TOP: Final = 10
"""The number of most used accounts that an event lists."""


class Heat:
    """Counts the uses of accounts per window.

    The counts are exact unless the buffers of ``access`` overflow between two calls of :meth:`collect`.

    Args:
        access: returns the node's current access records. A reset of the bank replaces that object.
        accounts: the number of accounts in the bank; higher account numbers are ignored.
    """

    def __init__(self, access: Callable[[], AccessCounts], accounts: int) -> None:
        self._current_records = access
        self._accounts = accounts
        self._bins = heat_bins(accounts)
        self._records = access()
        self._counted_up_to: Position = self._records.position
        self._uses: Counter[AccountId] = Counter()
        self._window = 0

    def restart(self) -> None:
        """Discard all uses so far. Called when the first operator starts to watch the node."""
        self._records = self._current_records()
        self._counted_up_to = self._records.position
        self._uses.clear()

    def collect(self, now_us: int, ending: bool) -> dict[str, Any] | None:
        """Count the uses since the last call.

        Returns the fields of an event if the window is over or ``ending`` is set, else None. Call it several
        times per window, to spread the counting over time.
        """
        if self._records is not self._current_records():
            # The bank was reset: count the new records from their beginning.
            self.restart()
            self._counted_up_to = (0, 0, 0)
        self._counted_up_to = self._records.count(self._uses, self._counted_up_to)
        window = now_us // HEAT_WINDOW_US
        if window == self._window and not ending:
            return None
        self._window = window
        uses, self._uses = self._uses, Counter()
        heat: dict[int, int] = {}
        accounts, bins = self._accounts, self._bins
        for account, count in uses.items():
            if 0 < account <= accounts:
                bin_index = (account - 1) * bins // accounts
                heat[bin_index] = heat.get(bin_index, 0) + count
        if not heat:
            return None
        # Accounts are negated so that the lower one wins a tie.
        ranked = ((count, -account) for account, count in uses.items() if 0 < account <= accounts)
        return {
            "heat": {str(bin_index): count for bin_index, count in sorted(heat.items())},
            "topk": [[-negated, count] for count, negated in nlargest(TOP, ranked)],
        }
