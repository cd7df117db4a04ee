"""Folds account accesses into the heat map of the displayed state (see :mod:`consensus.trace.fold`).

``static/js/fold/heat.js`` does the same in the browser.
"""

from __future__ import annotations

from typing import Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import HEAT_WINDOW_US, TraceEvent

ROWS_MAX: Final = 30
"""Enough rows for the last minute."""
ROWS_BACK: Final = 3
"""Counts that arrive late are still added if their row is one of the last ``ROWS_BACK``."""
TOP_MAX: Final = 60
"""Maximum number of accounts in a row, from all nodes together."""


def used(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Add the accesses in an ``agg`` event: ``heat`` per account range, ``topk`` for the busiest accounts."""
    window_start = event["ts"] - event["ts"] % HEAT_WINDOW_US
    row = draft.row("heat", {"ts": window_start, "uses": {}, "top": {}}, ROWS_MAX, ROWS_BACK)
    if row is None:
        return
    uses = draft.own(row, "uses")
    for account_range, count in event["heat"].items():
        uses[account_range] = uses.get(account_range, 0) + count
    top = draft.own(row, "top")
    for account, count in event.get("topk", ()):
        top[str(account)] = top.get(str(account), 0) + count
    if len(top) > TOP_MAX:
        # The highest count first; among equal counts, the lowest account.
        ranked = sorted(top.items(), key=lambda entry: (-entry[1], int(entry[0])))
        row["top"] = dict(ranked[:TOP_MAX])
