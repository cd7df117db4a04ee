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

ROWS: Final = 20


async def changes_from_recording(account: AccountId) -> list[dict[str, Any]]:
    """The newest transactions of an account that the site has not stored, at most :data:`ROWS`.

    Each row has the time (``at``), the ``outcome``, whether it is ``ambient`` traffic, and the ``url`` of its
    steps. ``delta`` is the change to the account and ``other`` is the other account. They are None and 0 if
    the account is neither the sender nor the receiver.
    """
    run = live_feed().run
    changes: list[dict[str, Any]] = []
    for row in await asyncio.to_thread(_recorded, account, run):
        if len(changes) == ROWS:
            break
        summary = row.about
        if summary["kept"] and await history.find(summary["id"]) is not None:
            continue
        pays, is_party = summary["from"] == account, account in (summary["from"], summary["to"])
        changes.append(
            {
                "at": datetime.datetime.fromtimestamp(summary["ts"] / 1e6, datetime.UTC),
                "outcome": summary["outcome"],
                "delta": (-summary["amt"] if pays else summary["amt"]) if is_party else None,
                "other": summary["to" if pays else "from"] if is_party else 0,
                "ambient": summary["ambient"],
                "url": f"{reverse('recording', args=[run])}?{urlencode({'tx': summary['id']})}#steps",
            }
        )
    return changes


def _recorded(account: AccountId, run: str) -> list[Row]:
    """The transactions of an account in the recording of ``run``, newest first."""
    path = recordings.find(run)
    try:
        rows = recordings.transaction_rows(path)[0] if path is not None else []
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return []
    return [row for row in reversed(rows) if account in row.accounts]
