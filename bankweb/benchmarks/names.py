"""Remembers which account of the live bank stands for each name in a replayed file of transfers.

A reset or a restore of the bank clears the names.
"""

import asyncio
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from consensus.benchmark import csvfile
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.name_book import FILE_NAME, NameBook
from consensus.protocol.types import AccountId


def names() -> Mapping[AccountId, str]:
    """The name of each account that has one. The file is read again only when it has changed."""
    folder = Path(settings.BANK_DATA)
    try:
        stat = (folder / FILE_NAME).stat()
    except FileNotFoundError:
        return {}
    return _read(folder, connections().incarnation, (stat.st_mtime_ns, stat.st_size))


@lru_cache(maxsize=1)
def _read(folder: Path, incarnation: int, _version: tuple[int, int]) -> Mapping[AccountId, str]:
    try:
        return NameBook(folder, incarnation).by_account()
    except LoadError as error:
        raise Problem("conflict", str(error)) from error


class Names(BankView):
    @documented("The names of the live bank's accounts", {(200, "text/csv"): OpenApiTypes.STR}, errors=(409,))
    async def get(self, request: HttpRequest) -> HttpResponse:
        """A CSV table of the names in replayed files of transfers, each with the account that it was given.

        A reset or a restore of the bank clears the names.
        """

        def content() -> str:
            table = [{"name": name, "account": account} for account, name in names().items()]
            return csvfile.table_text(table, ("name", "account"))

        return attachment(await asyncio.to_thread(content), "text/csv", "names.csv")
