"""Data for maps of the past: the redistributions in a recording, and the transfers of a scenario."""

import asyncio
import datetime
from itertools import islice
from pathlib import Path
from typing import Any, Final

from django import forms
from django.dispatch import receiver
from django.http import Http404, HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from bankweb.observatory import recording_summaries, recordings
from bankweb.observatory.saved_page import saving
from bankweb.orchestration.bank import topology
from bankweb.redistribution import records
from bankweb.redistribution.map import pictures
from bankweb.redistribution.models import Redistribution
from bankweb.rest.views import answer
from consensus.scenarios import checking
from consensus.scenarios.actions import trade_pairs
from consensus.scenarios.steps import TRADE_GROUP_SIZE, Trade
from consensus.trace.events import TraceError
from consensus.trace.reader import Recording

PLANS_MAX: Final = 6
"""The most redistributions that the map of a recording shows in full. They are the newest ones.

For earlier ones, the map shows only that the accounts move.
"""


def _micros(time: datetime.datetime) -> int:
    return round(time.timestamp() * 1e6)


def _recorded(path: Path, rows: list[Redistribution], last_us: int | None) -> list[Redistribution]:
    """The redistributions among ``rows`` whose ids appear in the events of the recording at ``path``.

    Comparing times is not enough, because the recording may be of another bank that ran at the same time.
    """
    summary, recording = recording_summaries.read_summary(path), Recording(path)

    def is_named(row: Redistribution) -> bool:
        first = max(summary.start, _micros(row.started or row.created))
        last = min(summary.end, _micros(row.ended or records.now()) + 1_000_000)
        if first > last or (last_us is not None and _micros(row.created) > last_us):
            return False
        return any(row.key.encode() in line for _, line in recording.raw_between(first, last))

    return list(islice(filter(is_named, rows), PLANS_MAX))


async def contents_of(path: Path, last_us: int | None = None) -> list[dict[str, Any]]:
    """The data from which the map plays each redistribution in the recording at ``path``, oldest first.

    Each item has the form of ``Content`` in ``static/js/map/story.js``.

    Raises:
        TraceError: the recording cannot be read.
    """
    rows = await asyncio.to_thread(_recorded, path, await records.newest(records.KEPT_MAX), last_us)
    contents = []
    for listed in reversed(rows):
        row = await records.find(listed.key)
        page = await pictures.batches(row, most=None)
        run, batches = page.redistribution, page.batches
        contents.append(
            {"picture": await pictures.of(row), "run": run, "batches": batches, "series": row.series}
        )
    return contents


@receiver(saving)
async def _save_contents(path: Path, last_us: int, **_: Any) -> tuple[str, Any]:
    return "tales", await contents_of(path, last_us)


@require_safe
async def recorded(request: HttpRequest, recording: str) -> HttpResponse:
    path = await asyncio.to_thread(recordings.find, recording)
    if path is None:
        raise Http404(f"there is no recording {recording}")
    try:
        return answer(await contents_of(path))
    except TraceError as error:
        raise Http404(str(error)) from error


class TradeForm(forms.Form):
    accounts = forms.IntegerField(min_value=TRADE_GROUP_SIZE)
    groups = forms.IntegerField(min_value=1)
    transfers = forms.IntegerField(min_value=1, max_value=checking.TRADE_MAX)
    seed = forms.IntegerField()


def _trade_picture(accounts: int, trade: Trade) -> dict[str, Any]:
    import numpy as np

    from consensus.redistribution.partitioner.traffic import Sample
    from consensus.redistribution.picture import Picture

    pairs = trade_pairs(trade, accounts)
    picture = Picture(Sample.of(accounts, pairs), np.zeros(accounts, dtype=np.int32), [1]).document()
    dot_of = {account: dot for dot, account in enumerate(picture["dots"])}
    ties = [[dot_of[payer], dot_of[payee]] for payer, payee in pairs if payer in dot_of and payee in dot_of]
    return {**picture, "ties": ties}


@require_safe
async def traded(request: HttpRequest) -> HttpResponse:
    """The map of the transfers that a scenario's ``trade`` step sends, as JSON.

    It does not say which cluster owns each account, since the page knows that already.
    """
    form = TradeForm(request.GET)
    if not form.is_valid() or form.cleaned_data["accounts"] > max(
        topology().accounts, *checking.ACCOUNTS_RANGE
    ):
        raise Http404("there is no such step")
    accounts = form.cleaned_data.pop("accounts")
    return answer(await asyncio.to_thread(_trade_picture, accounts, Trade(**form.cleaned_data)))
