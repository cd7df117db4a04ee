"""Replays a file of transfers in epochs, between which the accounts are redistributed.

The file calls its accounts by *names*. The site keeps a record of each name's cluster in each epoch.
"""

import asyncio
from typing import TYPE_CHECKING, Any, Final

from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.benchmarks import replays
from bankweb.benchmarks.api import queue_with_cautions
from bankweb.benchmarks.models import Benchmark, records
from bankweb.benchmarks.schemas import NAME_MAX
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from consensus.benchmark import csvfile

if TYPE_CHECKING:
    from consensus.benchmark.epochs.record import Record

EPOCHS: Final = 10


async def begin_epochs(data: bytes, file_name: str, actor: str, **parameters: Any) -> Benchmark:
    """Store the uploaded file ``data``, and queue its replay in epochs on a private bank.

    A short file gets fewer epochs.
    """
    stored_name, trace = await asyncio.to_thread(replays.store_data, data, parameters)
    body = {"name": file_name[:NAME_MAX], "epochs": min(EPOCHS, trace.transfers), **parameters}
    row, _ = await queue_with_cautions(body | {"replay": stored_name}, actor)
    return row


def record_of(benchmark: int) -> Record | None:
    """The record of a replay in epochs; None until its first epoch is over. This does blocking I/O."""
    from consensus.benchmark.epochs.record import Record  # loads NumPy

    path = replays.record_path(benchmark)
    return Record.read(path) if path.exists() else None


class BenchmarkNames(BankView):
    @documented("The names of a replay in epochs", {(200, "text/csv"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """A CSV table of the names in the replayed file, each with its account and its latest cluster."""
        await records.find(benchmark)
        record = await asyncio.to_thread(record_of, benchmark)
        if record is None:
            raise Problem("conflict", f"benchmark {benchmark} has not finished an epoch")
        content = await asyncio.to_thread(lambda: csvfile.table_text(list(record.table())))
        return attachment(content, "text/csv", f"benchmark-{benchmark}-names.csv")
