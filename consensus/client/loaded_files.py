"""What a bank has paid of a file, worked out from the *parts* in which the shell's ``load`` sent it.

A file is known by its transfers, so its name, its other columns and its line ends do not count. Its parts
are numbered, and a number can be taken only once. A load reads all parts, and then takes the next numbers.
So of two loads that have read the same, only one pays.

Any other request can only be compared: a row that equals one of its transfers may be that payment, or not.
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
    """``rows`` are indexes in the file, with their ``statuses`` as the bank holds them now.

    ``load --again`` begins with a part that pays nothing and ``renews`` the chosen rows. Their earlier
    payments then no longer count, so any later load pays what this one leaves unpaid.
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
    """Finds transfers in other requests. The work for one request grows with its size alone."""

    def __init__(self, columns: Iterable[Sequence[int]]) -> None:
        self._indexes: dict[tuple[int, ...], list[int]] = {}
        for index, transfer in enumerate(zip(*columns, strict=True)):
            self._indexes.setdefault(transfer, []).append(index)
        self._found: set[tuple[tuple[int, ...], tuple[str, ...]]] = set()

    def meets(self, other: Iterable[Sequence[int]]) -> bool:
        return not self._indexes.keys().isdisjoint(zip(*other, strict=True))

    def take(self, other: Iterable[Sequence[int]], statuses: list[str], wanted: tuple[str, ...]) -> list[int]:
        """The indexes of the transfers that the request ``other`` also has, with a status in ``wanted``.

        Transfers that an earlier call has found for the same ``wanted`` are left out.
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
    """For each row: committed, unknown, or not run, which includes aborted and undone.

    ``parts`` are in the order sent.
    """
    paid: dict[int, str] = {}
    for index, part in enumerate(parts):
        if part.renews and not _is_undone(set(part.renews), parts[index:]):
            paid |= dict.fromkeys(part.renews, NOT_RUN)
        for row, status in zip(part.rows, part.statuses, strict=True):
            if status in (COMMITTED, UNKNOWN) and paid.get(row) != COMMITTED:
                paid[row] = status
    return [paid.get(row, NOT_RUN) for row in range(size)]


def _is_undone(renewed: set[int], later_parts: Sequence[Part]) -> bool:
    """Whether a restore has undone the ``load --again`` that renewed the rows ``renewed``.

    That is so if the bank was restored to a time before that load's first payment. The earlier payments of
    these rows then count again.
    """
    for part in later_parts:
        statuses = {status for row, status in zip(part.rows, part.statuses, strict=True) if row in renewed}
        if COMMITTED in statuses or UNKNOWN in statuses:
            return False
        if UNDONE in statuses:
            return True
    return False
