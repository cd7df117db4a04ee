"""The page, the upload and the REST routes that replay a file of transfers on the map, epoch by epoch."""

import asyncio
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_safe

from bankweb.benchmarks.epochs import begin_epochs, record_of
from bankweb.benchmarks.models import Benchmark, records
from bankweb.identity.action_log import actor_of
from bankweb.orchestration.bank import topology
from bankweb.redistribution import schemas
from bankweb.redistribution.forms import TraceForm
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView

if TYPE_CHECKING:
    from consensus.benchmark.epochs.record import Record
    from consensus.redistribution.epoch_frames import EpochFrames

FRAMES_MAX: Final = 10
AFTER = Param("after", "int", "The number of frames that you have.", default=0, least=0, most=2**31 - 1)
EPOCH = Param("epoch", "int", "Count until the end of this epoch.", default=1, least=1, most=2**31 - 1)


async def _find(benchmark: int) -> Benchmark:
    row = await records.find(benchmark)
    if not row.parameters.get("epochs"):
        raise Problem("not_found", f"benchmark {benchmark} is not a replay in epochs")
    return row


@lru_cache(maxsize=2)
def _frames_of(benchmark: int, _created: object) -> EpochFrames:
    """The map's frames for a replay in epochs. They are cached, since the rows of a run never change.

    ``_created`` is part of the cache's key, to tell the run from a deleted one that had the same id.
    """
    from consensus.redistribution.epoch_frames import EpochFrames  # it needs NumPy

    record = _record(benchmark)
    return EpochFrames(record.names, record.payers, record.payees, record.starts)


def _record(benchmark: int) -> Record:
    record = record_of(benchmark)
    if record is None:
        raise Problem("not_found", f"benchmark {benchmark} has no placements")
    return record


def _document(row: Benchmark, after: int) -> schemas.EpochPictures:
    figures = row.result or row.progress
    epochs = figures.get("epochs", [])
    clusters = row.parameters.get("clusters") or len(topology().clusters)
    cast, frames = None, []
    if len(epochs) > after:
        owners, drawn = _record(row.pk).owners, _frames_of(row.pk, row.created)
        cast = None if after else schemas.EpochCast(**drawn.cast())
        last = min(len(epochs), len(owners), after + FRAMES_MAX)
        frames = [
            schemas.EpochFrame(**drawn.frame(epoch + 1, owners[epoch], clusters))
            for epoch in range(after, last)
        ]
    return schemas.EpochPictures(
        status=row.status,
        error=row.error or None,
        epoch_count=row.parameters["epochs"],
        epochs=epochs,
        baselines=figures.get("baselines", []),
        cast=cast,
        frames=frames,
    )


def _card(row: Benchmark, number: int, epoch: int) -> schemas.AccountPartners:
    record = _record(row.pk)
    if epoch > len(record.owners) or not 1 <= number <= len(record.names):
        raise Problem("not_found", f"there are {len(record.owners)} epochs and {len(record.names)} names")
    owners, names = record.owners[epoch - 1], record.names
    partners = _frames_of(row.pk, row.created).partners(number - 1, epoch)
    return schemas.AccountPartners(
        account=number,
        name=names[number - 1],
        cluster=int(owners[number - 1]),
        partner_count=len(partners),
        transactions=sum(count for _, count in partners),
        nets=[
            schemas.Net(sorted((number, other + 1)), count) for other, count in partners[: schemas.NETS_MAX]
        ],
        partners=[
            {"account": other + 1, "name": names[other], "cluster": int(owners[other]), "transactions": count}
            for other, count in partners
        ],
    )


class Epochs(BankView):
    @documented("The pictures of a replay in epochs", params=(AFTER,), errors=(404,))
    async def get(self, request: HttpRequest, benchmark: int) -> schemas.EpochPictures:
        """Up to ten frames of the map for a replayed file of transfers.

        The file's accounts are numbered from 1 in the order of their first transfers. These numbers are not
        the ids of the bank's accounts.
        """
        after = read_query(request, AFTER)["after"]
        return await asyncio.to_thread(_document, await _find(benchmark), after)


class EpochsAccount(BankView):
    @documented("A name's partners in a replay", params=(EPOCH,), errors=(404,))
    async def get(self, request: HttpRequest, benchmark: int, account: int) -> schemas.AccountPartners:
        """All partners of an account in a replayed file. `cluster` is 0 before its first transfer."""
        epoch = read_query(request, EPOCH)["epoch"]
        return await asyncio.to_thread(_card, await _find(benchmark), account, epoch)


async def begin(request: HttpRequest) -> HttpResponse:
    form = TraceForm(request.POST, request.FILES)
    if not form.is_valid():
        messages.error(request, " ".join(form.errors["trace"]))
        return redirect("shards")
    file = form.cleaned_data["trace"]
    try:
        row = await begin_epochs(file.read(), file.name, actor_of(request), clusters=len(topology().clusters))
    except Problem as problem:
        advice = " The form under Benchmarks lets you choose the columns." * ("columns" in problem.extra)
        messages.error(request, f"{file.name}: {problem.cause}.{advice}")
        return redirect("shards")
    return redirect("shards-epochs", row.pk)


@require_safe
async def page(request: HttpRequest, benchmark: int) -> HttpResponse:
    try:
        row = await _find(benchmark)
    except Problem as problem:
        raise Http404(problem.detail) from problem
    return render(request, "epochs.html", {"run": row, "trace_form": TraceForm()})
