"""Finds an account's transactions that only the recording of this run has.

The site stores what is sent through it. Transactions of scenarios, test sets, benchmarks and its own traffic
are in its recording: all scenario transactions, and a sample of the others.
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

    Rows of ``at``; ``outcome``; ``delta``, the change of the account, or None; ``other``, the other account,
    or 0; ``ambient``; ``url`` of its steps.
    """
    run = live_feed().run
    found: list[dict[str, Any]] = []
    for row in await asyncio.to_thread(_recorded, account, run):
        if len(found) == ROWS:
            break
        about = row.about
        if about["kept"] and await history.find(about["id"]) is not None:
            continue
        pays, is_party = about["from"] == account, account in (about["from"], about["to"])
        found.append(
            {
                "at": datetime.datetime.fromtimestamp(about["ts"] / 1e6, datetime.UTC),
                "outcome": about["outcome"],
                "delta": (-about["amt"] if pays else about["amt"]) if is_party else None,
                "other": about["to" if pays else "from"] if is_party else 0,
                "ambient": about["ambient"],
                "url": f"{reverse('recording', args=[run])}?{urlencode({'tx': about['id']})}#steps",
            }
        )
    return found


def _recorded(account: AccountId, run: str) -> list[Row]:
    """The transactions of an account in the recording of ``run``, newest first."""
    path = recordings.find(run)
    try:
        rows = recordings.transaction_rows(path)[0] if path is not None else []
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return []
    return [row for row in reversed(rows) if account in row.accounts]
