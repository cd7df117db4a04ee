"""The part of the fold that counts account accesses over time, as in ``static/js/fold/heat.js``."""

from __future__ import annotations

from typing import Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import HEAT_WINDOW_US, TraceEvent

ROWS_MAX: Final = 30
"""Enough rows for the last minute."""
ROWS_BACK: Final = 3
"""Number of rows to which a late window can still be added."""
TOP_MAX: Final = 60
"""Maximum number of accounts in a row, from all nodes together."""


def used(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Add a node's account accesses: ``heat`` by range, ``topk`` for the most used accounts."""
    start = event["ts"] - event["ts"] % HEAT_WINDOW_US
    row = draft.row("heat", {"ts": start, "uses": {}, "top": {}}, ROWS_MAX, ROWS_BACK)
    if row is None:
        return
    uses = draft.own(row, "uses")
    for number, count in event["heat"].items():
        uses[number] = uses.get(number, 0) + count
    top = draft.own(row, "top")
    for account, count in event.get("topk", ()):
        top[str(account)] = top.get(str(account), 0) + count
    if len(top) > TOP_MAX:
        kept = sorted(top.items(), key=lambda entry: (-entry[1], int(entry[0])))
        row["top"] = dict(kept[:TOP_MAX])
