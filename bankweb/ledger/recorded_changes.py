"""Finds an account's transactions that are in the site's current recording but not in its database.

The database has the transactions that users send through the site. Those of scenarios, test sets, benchmarks
and background (ambient) traffic appear only in the recording of the nodes' trace events. The recording has
every transaction of a scenario, but only a sample of the other kinds.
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

    Each dict has these keys:

    * ``at``: the time of the transaction.
    * ``outcome``: its outcome.
    * ``ambient``: whether it is background traffic.
    * ``url``: the page that shows its steps.
    * ``delta``: the change to the account; None if the account is neither the sender nor the receiver.
    * ``other``: the other account of the transfer; 0 if ``delta`` is None.
    """
    recording_id = live_feed().run
    changes: list[dict[str, Any]] = []
    for row in await asyncio.to_thread(_recorded_transactions, account, recording_id):
        if len(changes) == ROWS_MAX:
            break
        summary = row.json_fields
        # Skip transactions that are in the database. Only those marked "kept" (traced in full) are checked.
        if summary["kept"] and await history.find(summary["id"]) is not None:
            continue
        if account == summary["from"]:
            delta, other_account = -summary["amt"], summary["to"]
        elif account == summary["to"]:
            delta, other_account = summary["amt"], summary["from"]
        else:
            delta, other_account = None, 0
        recording_url = reverse("recording", args=[recording_id])
        timestamp_s = summary["ts"] / 1e6
        changes.append(
            {
                "at": datetime.datetime.fromtimestamp(timestamp_s, datetime.UTC),
                "outcome": summary["outcome"],
                "delta": delta,
                "other": other_account,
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
