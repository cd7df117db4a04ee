"""Counts how often accounts are used, for the heat map on the bank's web site.

The account ids are divided into ranges called *bins*. For each time window, this module reports the number of
uses in each bin, and the ten most used accounts. The node's telemetry sends these figures in ``agg``
(aggregate) trace events.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from heapq import nlargest
from typing import Any, Final

from consensus.node.access_stats import AccessRecords, Position
from consensus.protocol.types import AccountId
from consensus.trace.events import HEAT_WINDOW_US, heat_bins

TOP_ACCOUNT_COUNT: Final = 10
"""How many of the most used accounts a trace event lists."""


class Heat:
    """Counts the uses of accounts per window.

    The counts are exact unless the ring buffers of the access records overflow between two calls of
    :meth:`collect`.

    Args:
        access: returns the node's current access records. A reset of the bank replaces that object.
        accounts: the number of accounts in the bank; higher account numbers are ignored.
    """

    def __init__(self, access: Callable[[], AccessRecords], accounts: int) -> None:
        self._get_records = access
        self._account_count = accounts
        self._bin_count = heat_bins(accounts)
        self._records = access()
        self._counted_up_to: Position = self._records.position
        self._uses: Counter[AccountId] = Counter()
        self._window_index = 0

    def restart(self) -> None:
        """Discard all uses so far. Called when the node's telemetry gets its first subscriber."""
        self._records = self._get_records()
        self._counted_up_to = self._records.position
        self._uses.clear()

    def collect(self, now_us: int, ending: bool) -> dict[str, Any] | None:
        """Count the uses since the last call.

        Once the window is over, returns the fields of its trace event. ``ending`` closes the window early.
        Returns None if the window is still open, or if no account was used in it.

        Call this method several times per window, to spread the counting over time.
        """
        if self._records is not self._get_records():
            # The bank was reset: count the new records from their beginning.
            self.restart()
            self._counted_up_to = (0, 0, 0)
        self._counted_up_to = self._records.count(self._uses, self._counted_up_to)
        window_index = now_us // HEAT_WINDOW_US
        if window_index == self._window_index and not ending:
            return None
        self._window_index = window_index
        uses, self._uses = self._uses, Counter()
        uses_by_bin: dict[int, int] = {}
        account_count, bin_count = self._account_count, self._bin_count
        for account, count in uses.items():
            if 0 < account <= account_count:
                bin_index = (account - 1) * bin_count // account_count
                uses_by_bin[bin_index] = uses_by_bin.get(bin_index, 0) + count
        if not uses_by_bin:
            return None
        # Account ids are negated so that the lower id wins a tie.
        sort_keys = ((count, -account) for account, count in uses.items() if 0 < account <= account_count)
        return {
            "heat": {str(bin_index): count for bin_index, count in sorted(uses_by_bin.items())},
            "topk": [[-negated_id, count] for count, negated_id in nlargest(TOP_ACCOUNT_COUNT, sort_keys)],
        }
