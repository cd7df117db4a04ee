"""What the columns that are not read may say about a file's transfers: statuses, currencies and references.

A replay only remarks on them. :mod:`.payable` decides what they mean for a payment.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from consensus.files.headers import CURRENCY, normalise
from consensus.files.rows import listed, quote_cell

VALUES_SHOWN: Final = 8

_STATUS_TITLE: Final = re.compile(
    r".*(?:status|statut|estado).*|(?:is)?(?:paid|cancell?ed|failed|void(?:ed)?|reversed|refunded|error)"
)
_STATUS: Final = re.compile(
    r"cancell?ed|failed|(?:already |un|not )?paid|pending|rejected|declined|refunded|reversed|returned"
    r"|void(?:ed)?|complete(?:d)?|settled|succe(?:ss(?:ful)?|eded)|aborted|on hold|storniert|bezahlt",
    re.IGNORECASE,
)
_CURRENCY_TITLE: Final = re.compile(r".*(?:currency|ccy)(?:code)?|curr?|w(?:ä|ae)hrung|devise|moneda|asset")
_CURRENCY: Final = re.compile(CURRENCY, re.IGNORECASE)
_REFERENCE_TITLE: Final = re.compile(
    r".*(?:ref|reference|referenz|invoice|hash)(?:id|no|nr|number|code)?|uetr|uuid|idempotencykey"
    r"|(?:transaction|txn?|payment|transfer|order|endtoend|instruction|document)?(?:id|no|nr|number)"
)


def may_matter(title: str, cells: Iterable[str]) -> bool:
    """Whether a column with these cells, or first cells, may have statuses or currencies."""
    name, values = normalise(title), set(map(str.strip, cells)) - {""}
    if _STATUS_TITLE.fullmatch(name) or name == "state" or _has_currencies(name, values):
        return True
    return any(map(is_status, values))


def is_status(cell: str) -> bool:
    return _STATUS.fullmatch(cell) is not None


def is_reference(title: str) -> bool:
    return _REFERENCE_TITLE.fullmatch(normalise(title)) is not None


def values_remark(title: str, counts: Counter[str], verb: str) -> str:
    """For a column that has each value so often; "" if it says nothing. ``verb`` is "paid" or "replayed"."""
    name, values = normalise(title), set(counts) - {""}
    if _has_currencies(name, values):
        return currencies_remark(f"The column {quote_cell(title)}", counts, verb)
    statuses = Counter({value: counts[value] for value in counts if is_status(value)})
    # Of a column of memos, only those that are statuses are named.
    if (_STATUS_TITLE.fullmatch(name) and values) or (statuses and len(values) <= VALUES_SHOWN):
        statuses = counts
    if not statuses:
        return ""
    return f"Rows are {verb} whatever the column {quote_cell(title)} says: {_counted(statuses)}."


def currencies_remark(subject: str, counts: Counter[str], verb: str) -> str:
    if len({value.upper() for value in counts if value}) < 2:
        return ""
    return f"{subject} has several currencies: {_counted(counts)}. Amounts are {verb} without conversion."


def copies_remark(title: str, lines: Sequence[int], verb: str) -> str:
    """``lines`` repeat earlier rows that have a reference in the column ``title``."""
    are = "is an exact copy of an earlier row" if len(lines) == 1 else "are exact copies of earlier rows"
    again = f"{'is' if len(lines) == 1 else 'are'} {verb} again"
    return f"{listed('Line', lines)} {are}, with the same {quote_cell(title)}, and {again}."


def has_currencies(title: str, values: Iterable[str]) -> bool:
    """For a refusal. A column "Asset" may as well list furniture, so its values must look like codes."""
    name, filled = normalise(title), set(values) - {""}
    are_things = name == "asset" and not all(value.isupper() and value.isalpha() for value in filled)
    return _has_currencies(name, filled) and not are_things


def _has_currencies(name: str, values: set[str]) -> bool:
    return bool(_CURRENCY_TITLE.fullmatch(name) or (values and all(map(_CURRENCY.fullmatch, values))))


def _counted(counts: Counter[str]) -> str:
    """Statuses such as "failed" come first, so that many other values cannot crowd them out."""
    values = sorted(counts, key=lambda value: (not is_status(value), -counts[value]))
    shown = [
        f"{counts[value]:,} {quote_cell(value) if value else 'empty'}" for value in values[:VALUES_SHOWN]
    ]
    rest = sum(counts[value] for value in values[VALUES_SHOWN:])
    return ", ".join(shown) + (f" and {rest:,} others" if rest else "")
