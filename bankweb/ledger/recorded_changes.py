"""Finds an account's transactions that are in the site's current recording but not in its database.

The database has the transactions that users send through the site. Those of scenarios, test sets, benchmarks
and background (ambient) traffic appear only in the recording of trace events. The recording has all scenario
transactions and a sample of the others.
"""

from __future__ import annotations

import asyncio
import datetime
from typing import Any, Final
from urllib.parse import urlencode

from django.urls import reverse

from bankweb.ledger import history
from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from consensus.protocol.types import AccountId
from consensus.trace.events import TraceError
from consensus.trace.transactions import Row

ROWS_MAX: Final = 20


async def changes_from_recording(account: AccountId) -> list[dict[str, Any]]:
    """The newest transactions of an account that the site has not stored, at most :data:`ROWS_MAX`.

    Each row has the time (``at``), the ``outcome``, whether it is ``ambient`` traffic, and the ``url`` of its
    steps. ``delta`` is the change to the account and ``other`` is the other account. They are None and 0 if
    the account is neither the sender nor the receiver.
    """
    recording_id = live_feed().run
    changes: list[dict[str, Any]] = []
    for row in await asyncio.to_thread(_recorded_transactions, account, recording_id):
        if len(changes) == ROWS_MAX:
            break
        summary = row.about
        # "kept" marks a transaction that was traced in full. Those that the site stored are left out.
        if summary["kept"] and await history.find(summary["id"]) is not None:
            continue
        if account == summary["from"]:
            delta, other = -summary["amt"], summary["to"]
        elif account == summary["to"]:
            delta, other = summary["amt"], summary["from"]
        else:
            delta, other = None, 0
        recording_url = reverse("recording", args=[recording_id])
        changes.append(
            {
                "at": datetime.datetime.fromtimestamp(summary["ts"] / 1e6, datetime.UTC),
                "outcome": summary["outcome"],
                "delta": delta,
                "other": other,
                "ambient": summary["ambient"],
                "url": f"{recording_url}?{urlencode({'tx': summary['id']})}#steps",
            }
        )
    return changes


def _recorded_transactions(account: AccountId, recording_id: str) -> list[Row]:
    """The transactions of an account in a recording, newest first."""
    path = recordings.find(recording_id)
    if path is None:
        return []
    try:
        rows, _ = recordings.transaction_rows(path)
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return []
    return [row for row in reversed(rows) if account in row.accounts]
