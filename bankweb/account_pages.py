"""The page of an account. It works without JavaScript; with JavaScript, it also updates live."""

from __future__ import annotations

import asyncio
import datetime
import zlib
from collections.abc import Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import urlencode

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.utils.html import escape
from django.views.decorators.http import require_safe

from bankweb.ledger import history as stored_transactions
from bankweb.ledger.account_history import Change, History, chart_of, history_of
from bankweb.ledger.replicas import replicas_of
from bankweb.ledger.schemas import AccountReplicas
from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration.bank import topology
from bankweb.redistribution.account_moves import describe_placement, moves_of
from bankweb.rest.problems import Problem
from consensus.protocol.types import AccountId
from consensus.trace.events import TraceError
from consensus.trace.transactions import Row

ROWS_SHOWN: Final = 50
RECORDED_ROWS_MAX: Final = 20
LEVELS_MAX: Final = 10
"""Up to this many changes, the chart writes each balance at its step."""
MISSED_MAX: Final = 3
"""The page lists at most this many changes that a lagging replica has not applied."""


@require_safe
async def find_account(request: HttpRequest) -> HttpResponse:
    """``/accounts/?account=7``: redirects to the account's page; with no number, to the last payer's."""
    number = request.GET.get("account", "").strip()
    if number.isascii() and number.isdecimal() and len(number) < 19:  # fits in an int64
        return redirect("account", int(number))
    newest = (await stored_transactions.page({}, "", limit=2)).rows
    payer = newest[0].sender if newest else None
    return redirect("account", payer if payer and payer <= topology().accounts else 1)


@require_safe
async def account(request: HttpRequest, account: int) -> HttpResponse:
    """``/accounts/<number>/``: an account's balance and history. Template ``account.html``.

    The page also requests these parts:

    * An htmx request without ``?part=`` is a poll. It returns 204 if ``?seen=`` is still the digest, or else
      ``partials/account_now.html`` with the header ``HX-Trigger: account-changed``.
    * ``?part=history`` returns ``partials/account_history.html``. The page loads it after that trigger.
    * ``?part=home`` returns a sentence about the account's cluster. It is loaded separately because it
      needs traffic counts from all nodes.
    * ``?part=recorded`` returns ``partials/account_recorded.html`` with ``account``, ``run`` and
      ``recorded`` (see :func:`changes_from_recording`). It is loaded
      separately because reading a long recording takes a moment.
    """
    try:
        current_state = await replicas_of(account)
    except Problem as problem:
        raise Http404(
            f"There is no account {account}: this bank has accounts 1 to {topology().accounts:,}."
        ) from problem
    if request.GET.get("part") == "home":
        return HttpResponse(escape(await describe_placement(account)))
    if request.GET.get("part") == "recorded":
        recorded_context = {
            "account": account,
            "run": live_feed().run,
            "recorded": await changes_from_recording(account),
        }
        return render(request, "partials/account_recorded.html", recorded_context)
    digest = _digest(current_state)
    is_htmx = bool(request.headers.get("HX-Request"))
    wants_history = request.GET.get("part") == "history"
    is_poll = is_htmx and not wants_history
    if is_poll and request.GET.get("seen") == digest:
        return HttpResponse(status=204)
    history = await history_of(account, current_state.version)
    missed = [
        (replica, _missed_changes(history, replica.version, current_state.version))
        for replica in current_state.replicas
    ]
    context = {"account": account, "now": current_state, "missed_by_replica": missed, "seen": digest}
    if is_poll:
        response = render(request, "partials/account_now.html", context)
        response["HX-Trigger"] = "account-changed"
        return response
    context |= _history_context(account, current_state, history)
    if is_htmx:
        return render(request, "partials/account_history.html", context)
    context["moves"] = await moves_of(account) if current_state.epoch else []  # epoch 0: never moved
    return render(request, "account.html", context)


def _history_context(account: int, current_state: AccountReplicas, history: History) -> dict[str, Any]:
    draw = partial(chart_of, _evenly_spaced(history.changes), current_state.balance, current_state.version)
    chart = draw()
    floor = 0
    # Changes that would fill less than a fifth of the height get half of it.
    if chart and chart.lowest > 4 * (span := max(1, chart.highest - chart.lowest)):
        floor = chart.lowest - span
        chart = draw(floor)
    return {
        "history": history,
        "rows": history.rows[:ROWS_SHOWN],
        "chart": chart,
        "floor": floor,
        # Each change is two lines, and ends where the second does. The chart is 1000 by 100.
        "levels": [
            (line.x2 / 10, round((line.y2 + 4) / 1.08), change.balance)
            for line, change in zip(chart.lines[1::2], history.changes, strict=True)
        ]
        if chart and len(history.changes) <= LEVELS_MAX
        else [],
        "unlisted": history.missing_change_count(current_state.version),
        "is_whole": not history.next,
        "more": len(history.rows) > ROWS_SHOWN or bool(history.next),
        "kept_max": stored_transactions.kept_max(),
        "run": live_feed().run,
    }


def _evenly_spaced(changes: Sequence[Change]) -> list[Change]:
    """Transfers come in bursts, which a true time axis would squeeze into one line."""
    if not changes:
        return []
    step = (datetime.datetime.now(datetime.UTC) - changes[0].at) / len(changes)
    return [change._replace(at=changes[0].at + index * step) for index, change in enumerate(changes)]


def _digest(current_state: AccountReplicas) -> str:
    """A digest that changes whenever the page's table of replicas would change."""
    replica_rows = [
        (replica.node, replica.state, replica.role, replica.version, replica.balance)
        for replica in current_state.replicas
    ]
    text = f"{replica_rows}{current_state.cluster}{current_state.moving_to}{current_state.trouble}"
    return f"{zlib.crc32(text.encode()):08x}"


def _missed_changes(history: History, replica_version: int | None, newest_version: int | None) -> list[Any]:
    """The latest changes that a replica at ``replica_version`` has not applied, newest first."""
    if replica_version is None or newest_version is None or replica_version >= newest_version:
        return []
    return [change for change in reversed(history.changes) if change.version > replica_version][:MISSED_MAX]


async def changes_from_recording(account: AccountId) -> list[dict[str, Any]]:
    """The newest transactions of an account that the site has not stored, at most :data:`RECORDED_ROWS_MAX`.

    They come from the current recording, which has every transaction of a scenario, and a sample of those of
    test sets, benchmarks and ambient traffic.
    """
    recording_id = live_feed().run
    changes: list[dict[str, Any]] = []
    for row in await asyncio.to_thread(_recorded_transactions, account, recording_id):
        if len(changes) == RECORDED_ROWS_MAX:
            break
        summary = row.json_fields
        # Skip transactions that are in the database. Only those marked "kept" (traced in full) are checked.
        if summary["kept"] and await stored_transactions.find(summary["id"]) is not None:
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
                "bulk": summary.get("bulk", 0),
                "url": f"{recording_url}?{urlencode({'tx': summary['id']})}#steps",
            }
        )
    return changes


def _recorded_transactions(account: AccountId, recording_id: str) -> list[Row]:
    path = recordings.find(recording_id)
    if path is None:
        return []
    try:
        rows, _ = recordings.transaction_rows(path)
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return []
    return [row for row in reversed(rows) if account in row.accounts]
