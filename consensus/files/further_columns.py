"""Recognises statuses, currencies, references and amounts in the unused columns of a table of transfers.

A replay only warns of such columns. For a payment, :mod:`.payable` decides what they mean.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from consensus.files.headers import CURRENCY
from consensus.files.marks import has_currencies, is_status, names_statuses, words
from consensus.files.rows import LISTED_MAX, joined, quote_cell, shown

_REFERENCE_TITLE: Final = re.compile(
    r"(?:(?<!pa|vo)(?<!val)id|identifier|(?<!yes )no|n[r°º]|n[uú]m(?:ber|mer|[eé]ro)?|r[eé]f(?:[eé]ren\w+)?"
    r"|invoice|hash|uetr|key)(?:code|\d)?(?!\w| date| amount)"
)
"""Matches the heading of a column of references, such as "Invoice" or "ID".

The keyword may end a longer word, as in "Rechnungsnummer" and "orderid". "paid" and "yes/no" do not match.
"""
_MONEY_TITLE: Final = re.compile(
    r"\b(?:amount|amt|sum|total|value|net|gross|pay|payable|payout|payment|due|salary|wages?|\w*betrag|netto"
    r"|brutto|montant|importe)\b"
)
_MONEY: Final = re.compile(
    rf"(?:{CURRENCY}|[\s(+-])*\d[\d\s'’]*(?:[.,]\d{{3}})*(?:[.,]\d+)?(?:{CURRENCY}|[\s)])*"
)
_NO_MONEY_TITLE: Final = re.compile(r"\b(?:date|day|month|year|period|hours|days|grade|terms|code|count)\b")


def may_matter(title: str, cells: Collection[str]) -> bool:
    """Whether the column ``title`` may hold statuses or currencies, judging by (some of) its ``cells``."""
    values = set(map(str.strip, cells))
    is_named = names_statuses(title) or words(title) == "state"
    return is_named or has_currencies(title, values) or any(map(is_status, values))


def is_reference(title: str) -> bool:
    return "#" in title or _REFERENCE_TITLE.search(words(title)) is not None


def may_be_the_amount(title: str, cells: Iterable[str], amounts: Iterable[str]) -> bool:
    """Whether a column such as "Net pay" holds sums of money that differ from the ``amounts`` in use."""
    name = words(title)
    if not _MONEY_TITLE.search(name) or _NO_MONEY_TITLE.search(name) or is_reference(title):
        return False
    return any(
        cell != amount and _MONEY.fullmatch(cell[:40]) for cell, amount in zip(cells, amounts, strict=True)
    )


def values_remark(title: str, counts: Counter[str]) -> str:
    """A warning that rows are replayed despite the statuses or currencies in a column; "" if it has none."""
    if has_currencies(title, counts):
        remark = f"Amounts in several currencies are replayed without conversion: {_counted(counts)}."
        return remark if len({value.upper() for value in counts if value}) > 1 else ""
    # Of a column of memos, only those that are statuses are named.
    named = Counter({value: counts[value] for value in counts if is_status(value)})
    if (names_statuses(title) and any(counts)) or (named and len(counts) <= LISTED_MAX):
        named = counts
    return (
        f"Rows are replayed whatever the column {quote_cell(title)} says: {_counted(named)}." if named else ""
    )


def _counted(counts: Counter[str]) -> str:
    """List the values with their counts, for a message.

    Statuses such as "failed" come first, so that many other values cannot crowd them out.
    """
    values = sorted(counts, key=lambda value: (not is_status(value), -counts[value]))
    return joined([f"{counts[value]:,} {shown(value)}" for value in values])
