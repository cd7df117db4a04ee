"""Handles the columns of a replayed file other than time, accounts and amount.

It keeps the rows that ``--where`` selects, and counts statuses, currencies and duplicate rows, to warn of
them.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import numpy as np

from consensus.benchmark.replay.cells import Block, IntArray
from consensus.benchmark.replay.table import Table
from consensus.files import further_columns
from consensus.files.marks import is_status
from consensus.files.numbers import currency_of
from consensus.files.rows import listed, quote_cell
from consensus.files.where import Where

VALUE_BYTES_MAX: Final = 100
"""The most bytes that are read from a cell with a status, a currency or a reference."""
DISTINCT_MAX: Final = 1_000
"""The most distinct values that are counted in one column, so that memory does not grow with the file.

Beyond it, a new value is counted only if it is a known status.
"""


def where_of(text: str, path: str, table: Table) -> Where:
    try:
        return Where.of(text, table.names, path)
    except ValueError as error:
        raise table.error(str(error)) from error


def narrow(block: Block, where: Where, width: int) -> None:
    if block.rows:
        results, indexes = block.parse_distinct(block.column(where.column), where.matches)
        is_kept = np.array(results)[indexes]
        # The cells of a row that is wider than the header may have shifted. The parser says so.
        if len(wide := np.flatnonzero(block.widths > width)):
            is_kept[wide] |= ~block.is_empty_from(width, wide)
        block.keep(is_kept)


class Tally:
    """Counts the statuses (such as "failed"), the currencies and the duplicates among a file's rows.

    Which columns may hold statuses or currencies is decided from the rows in ``sample``.
    """

    def __init__(self, table: Table, sample: Sequence[Sequence[str]], where: Where | None) -> None:
        def cells_of(index: int) -> list[str]:
            return [row[index] for row in sample if index < len(row)]

        self._titles = table.names
        self.first_row = dict(zip(table.names, sample[0] if sample else (), strict=False))
        further = [index for index in range(len(table.names)) if index not in table.columns.values()]
        self._counts: dict[int, Counter[str]] = {
            index: Counter()
            for index in further
            if further_columns.may_matter(self._titles[index], cells_of(index))
            and not (where and where.column == index)
        }
        amount = table.columns.get("amount")
        self._amount = amount if amount is not None and any(map(currency_of, cells_of(amount))) else None
        self._currencies: Counter[str] = Counter()
        self._references = [index for index in further if further_columns.is_reference(self._titles[index])]
        self._hashes: list[IntArray] = []
        self._lines: list[IntArray] = []

    def add(self, block: Block, rows: IntArray) -> None:
        """Count the values in ``rows``, which are the rows of ``block`` that are replayed."""
        if not len(rows):
            return
        for index, counts in self._counts.items():
            for value, count in _counted(block, index, rows):
                if value in counts or len(counts) < DISTINCT_MAX or is_status(value):
                    counts[value] += count
        if self._amount is not None:
            for value, count in _counted(block, self._amount, rows):
                self._currencies[currency_of(value)] += count
        if self._references:
            lengths = sum(block.column(index, VALUE_BYTES_MAX).lengths for index in self._references)
            referenced = rows[np.asarray(lengths)[rows] > 0]
            self._hashes.append(block.row_hashes(referenced))
            self._lines.append(block.row_lines(referenced).astype(np.int32))

    def remarks(self) -> list[str]:
        remarks = [
            further_columns.values_remark(self._titles[index], counts)
            for index, counts in self._counts.items()
        ]
        remarks.append(further_columns.values_remark("currency", self._currencies))
        if copies := self._lines_of_copies():
            remarks.append(_copies_remark(self._titles[self._references[0]], copies))
        return [*filter(None, remarks)]

    def _lines_of_copies(self) -> list[int]:
        if not self._hashes:
            return []
        ordered = np.concatenate(self._hashes)
        ordered.sort()
        if not (ordered[1:] == ordered[:-1]).any():
            return []
        _, originals = np.unique(np.concatenate(self._hashes), return_index=True)
        lines: list[int] = np.delete(np.concatenate(self._lines), originals).tolist()
        return lines


def _copies_remark(title: str, lines: Sequence[int]) -> str:
    """A warning that ``lines`` duplicate earlier rows exactly, even in the reference column ``title``."""
    are = "is an exact copy of an earlier row" if len(lines) == 1 else "are exact copies of earlier rows"
    again = f"{'is' if len(lines) == 1 else 'are'} replayed again"
    return f"{listed('Line', lines)} {are}, with the same {quote_cell(title)}, and {again}."


def _counted(block: Block, index: int, rows: IntArray) -> list[tuple[str, int]]:
    cells = block.column(index, VALUE_BYTES_MAX).select_rows(rows)
    values, indexes = block.parse_distinct(cells, str)
    return list(zip(values, np.bincount(indexes).tolist(), strict=True))
