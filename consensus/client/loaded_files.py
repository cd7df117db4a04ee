"""Works out which rows of a file the shell's ``load`` has already paid, so that none is paid twice.

A file is identified by its transfers alone, not by its name, its other columns or its line ends. ``load``
sends it in numbered *parts*, and each number can be used only once. A load first reads all earlier parts, and
then uses the next numbers. So if two loads of one file run at the same time, only one pays.

Payments that were made in other ways can only be compared with the file: a row that equals such a transfer
may or may not be the same payment.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus.client.arguments import INT_MAX, check_columns
from consensus.client.results import COMMITTED, UNKNOWN
from consensus.files.transfer_table import TableError
from consensus.protocol.types import AccountId, TransferError

NOT_RUN: Final = "not_run"
UNDONE: Final = "undone"
type Columns = tuple[list[AccountId], list[AccountId], list[int]]
"""Senders, receivers and amounts."""


class Part(NamedTuple):
    """One request with which the shell's command ``load`` has sent some rows of a file.

    ``rows`` are indexes into the file, and ``statuses`` their present statuses in the bank.

    ``load --again`` begins with a part that pays nothing, but lists the rows to pay again in ``renews``.
    Their earlier payments then no longer count. So if that load is interrupted, any later one pays the rest.
    """

    rows: Sequence[int]
    renews: Sequence[int] = ()
    statuses: Sequence[str] = ()


class Overlap(NamedTuple):
    """The transfers of a file that equal a transfer of another request, as indexes into the file.

    The ``paid`` ones have run in that request, or may have. The ``waiting`` ones would run if somebody
    pressed *Send the rest* on the page ``url``.
    """

    name: str
    paid: Sequence[int]
    waiting: Sequence[int] = ()
    url: str = ""


class Comparison:
    """Finds which of a file's transfers also occur in other bulk requests.

    The file is indexed once, so the time for each request depends only on that request's size.
    """

    def __init__(self, columns: Iterable[Sequence[int]]) -> None:
        self._indexes: dict[tuple[int, ...], list[int]] = {}
        for index, transfer in enumerate(zip(*columns, strict=True)):
            self._indexes.setdefault(transfer, []).append(index)
        self._found: set[tuple[tuple[int, ...], tuple[str, ...]]] = set()

    def meets(self, other: Iterable[Sequence[int]]) -> bool:
        return not self._indexes.keys().isdisjoint(zip(*other, strict=True))

    def take(self, other: Iterable[Sequence[int]], statuses: list[str], wanted: tuple[str, ...]) -> list[int]:
        """The indexes of the file's transfers that also occur in another request, with a ``wanted`` status.

        ``other`` and ``statuses`` are that request's columns and statuses. Transfers that an earlier call has
        found for the same ``wanted`` are left out.
        """
        rows = zip(zip(*other, strict=True), statuses, strict=True)
        found = {(transfer, wanted) for transfer, status in rows if status in wanted} - self._found
        self._found |= found
        return sorted(index for transfer, _ in found for index in self._indexes.get(transfer, ()))


def digest(columns: Iterable[Iterable[int]]) -> str:
    """The hash that a site stores for a bulk request with these transfers, so it must not change."""
    bounded = [[max(-INT_MAX, min(number, INT_MAX)) for number in column] for column in columns]
    return hashlib.sha256(msgspec.msgpack.encode(("bulk", msgspec.msgpack.encode(bounded)))).hexdigest()


def checked_rows(columns: Iterable[Sequence[int]], rows: Sequence[int], lines: Sequence[int]) -> Columns:
    """The given ``rows`` of a file's columns. Raises TableError for a value that the bank forbids."""
    try:
        return check_columns(*([column[row] for row in rows] for column in columns))
    except TransferError as error:
        name, _, index = error.field.removesuffix("]").partition("s[")
        raise TableError(f"{name}: {error.detail}", lines[rows[int(index)]]) from error


def statuses_of(size: int, parts: Sequence[Part]) -> list[str]:
    """The status of each of a file's ``size`` rows: committed, unknown, or not run.

    A row that has aborted, or that a restore has undone, counts as not run. ``parts`` are the requests that
    have sent the file, oldest first.
    """
    paid: dict[int, str] = {}
    for part in parts:
        paid |= dict.fromkeys(part.renews, NOT_RUN)
        for row, status in zip(part.rows, part.statuses, strict=True):
            if status in (COMMITTED, UNKNOWN) and paid.get(row) != COMMITTED:
                paid[row] = status
    return [paid.get(row, NOT_RUN) for row in range(size)]
