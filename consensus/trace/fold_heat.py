"""Adds account accesses to the heat map, a part of the state that :mod:`consensus.trace.fold` computes.

The heat map has one row per time window. A row counts the accesses to each range of accounts (``uses``), and
the accesses to each of the busiest accounts (``top``).

``static/js/feed/fold/heat.js`` does the same in the browser.
"""

from typing import Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import HEAT_WINDOW_US, TraceEvent

ROWS_MAX: Final = 30
"""Maximum number of rows in the heat map. Each row covers two seconds, so this is one minute."""
ROWS_BACK: Final = 3
"""How many of the heat map's newest rows (time windows) still take counts that arrive late."""
TOP_MAX: Final = 60
"""Maximum number of busiest accounts that the heat map lists for one time window, over all nodes."""


def add_accesses(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Add the accesses that an ``agg`` (aggregated counts) event reports.

    The event's ``heat`` counts them per range of accounts, and its ``topk`` lists the busiest accounts.
    """
    window_start = event["ts"] - event["ts"] % HEAT_WINDOW_US
    empty_row = {"ts": window_start, "uses": {}, "top": {}}
    row = draft.row("heat", empty_row, ROWS_MAX, ROWS_BACK)
    if row is None:
        return
    count_by_range = draft.writable_child(row, "uses")
    for account_range, count in event["heat"].items():
        count_by_range[account_range] = count_by_range.get(account_range, 0) + count
    count_by_account = draft.writable_child(row, "top")
    for account, count in event.get("topk", ()):
        count_by_account[str(account)] = count_by_account.get(str(account), 0) + count
    if len(count_by_account) > TOP_MAX:
        # The highest count first; among equal counts, the lowest account.
        ranked_entries = sorted(count_by_account.items(), key=lambda entry: (-entry[1], int(entry[0])))
        row["top"] = dict(ranked_entries[:TOP_MAX])
