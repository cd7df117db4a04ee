"""Finds a spreadsheet's row of totals among the transfers of a table, so that it is not paid.

A spreadsheet also sums the columns of account numbers, so such a row can look like a valid transfer. But a
real transfer may equal a sum by chance, or have "total" in its memo. So a row counts only if it sums the
others and also looks different from them. An optional column often makes a row look different, so a row
without a label such as "Total" must also have sums that are unlikely to be chance.
"""

import math
import re
import unicodedata
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import accumulate, islice, zip_longest
from typing import Final, Literal

_LABEL: Final = re.compile(
    r"\b(?:(?:sub-?|grand ?|zwischen|gesamt|end|del)?(?:total(?:s|e|i|es|t)?|sum(?:s|a|ma|me|men)?)"
    r"|all|overall|totaux|(?:sub|eind)?totaal|som|soma|somm[ae]|(?:ins)?gesamt\w*|ergebnis|i alt|samtals"
    r"|yhteensä|kokku|kopā|viso|razem|ogółem|celkem|celkom|součet|súčet|spolu|összesen|összeg|végösszeg"
    r"|ukupno|skupaj|toplam|jumlah|tổng|σύνολο|άθροισμα|итого?|всего|сумма|разом|всього|усього|общо|укупно"
    r"|(?:ال)?(?:مجموع|إجمالي)|جمع)\b"
    r"|סה.?כ|कुल|योग|মোট|รวม|[合总總小][计計]|[总總]和|汇总|集計|합계|총계|소계|[σ∑](?!\w)"
)
"""Matches a word for "total", in many languages.

Such a word reveals a row of totals in a column of text, such as names. In a column of dates or numbers, any
word makes the row stand out.
"""
_NUMBER: Final = re.compile(r"[+-]?\d[\d\s']*(?:[.,]\d{3})*(?:[.,]\d+)?")
ODDS_MIN: Final = 100_000
"""A row without a label such as "Total" may equal the sum of other rows by chance.

It counts as a row of totals only if the odds against that are at least this to one.
"""
SUMS_MAX: Final = 100
"""The most rows that are examined as possible rows of totals, because their amount is the sum of others.

The running sum doubles at every such row, so only a file with negative amounts can have more of them.
"""
type _Kind = Literal["empty", "words", "code", "number", "date"]


def row_of_totals(
    rows: Sequence[Sequence[str]], columns: Sequence[Sequence[int]], places: Collection[int]
) -> int | None:
    """The index of the row of totals among ``rows``, or None if there is none.

    ``columns`` are the parsed senders, receivers and amounts, and ``places`` their indexes in a row.
    """
    *accounts, amounts = columns
    for index, others in islice(_sums_among(amounts), SUMS_MAX):
        table = zip_longest(rows[index], *rows[others], fillvalue="")
        cells = [[*map(str.strip, column)] for place, column in enumerate(table) if place not in places]
        compared = [(column[index], column[others]) for column in accounts]
        if _is_total(cells, compared, is_rare=_odds_against(amounts[others], compared) >= ODDS_MIN):
            return index
    return None


def ends_in_sums(columns: Sequence[Sequence[int]]) -> bool:
    """Whether in all ``columns`` the last number is the sum of the same three or more right above it."""
    sums = zip(*(accumulate(reversed(column[:-1])) for column in columns), strict=True)
    return tuple(column[-1] for column in columns) in islice(sums, 2, None)


def _sums_among(amounts: Sequence[int]) -> Iterator[tuple[int, slice]]:
    """Find the amounts that are sums of others. Yields the index of each, and the slice that it sums.

    An amount is found if it equals the sum of all amounts above it. The first amount is found if it equals
    the sum of all below it.
    """
    for index, (total, amount) in enumerate(zip(accumulate(amounts), amounts[1:], strict=False), 1):
        if amount == total > 0:
            yield index, slice(index)
    if len(amounts) > 2 and amounts[0] == sum(amounts[1:]):
        yield 0, slice(1, None)


def _odds_against(amounts: Sequence[int], accounts: list[tuple[int, Sequence[int]]]) -> int:
    """Estimate how unlikely it is, as n in "n to 1", that a real transfer equals these sums by chance.

    The row's amount is the sum of ``amounts``. For the sender and the receiver, ``accounts`` has the row's
    own account and those of the summed rows.

    Among random numbers up to m, one equals the sum of k others about once in m · k! tries. Round amounts
    match more easily, so m is measured in units of the amounts' greatest common divisor. An amount that just
    repeats the only other amount thus has odds of 1.
    """
    factorial = math.factorial(min(len(amounts), 20))
    odds = sum(amounts) // (math.gcd(*amounts) or 1) * factorial
    highest_account = max(max(own, *others) for own, others in accounts)
    for own, others in accounts:
        if own == sum(others) and len(others) > 1:
            odds *= highest_account * factorial
    return odds


def _is_total(cells: list[list[str]], accounts: list[tuple[int, Sequence[int]]], *, is_rare: bool) -> bool:
    """Whether a row whose amount is the sum of other rows is a row of totals.

    ``cells`` has a list for each column other than sender, receiver and amount, with that row's cell first.
    The row must differ from the others in one of these columns, for example by the label "Total". A smaller
    difference is enough if its sender and receiver (``accounts``) are sums of the other rows' too.
    ``is_rare`` says that the sums are unlikely to be chance.
    """
    sums_accounts = all(own == sum(others) and len(others) > 1 for own, others in accounts)
    has_no_new_account = all(own in (sum(others), len(others), *others) for own, others in accounts)
    for own, *others in cells:
        kind, kinds = _kind_of(own), set(map(_kind_of, set(others)))
        has_label = any(_stands_out(finds, own, others) for finds in (_LABEL.search, _LABEL.fullmatch))
        is_only_label = _LABEL.fullmatch(_plain(own)) and not any(map(_LABEL.fullmatch, map(_plain, others)))
        lacks_figure = kind in ("empty", "words") and kinds <= {"number", "date"}
        is_unlike = kind not in kinds and not (kind == "code" and "words" in kinds)
        is_joined = own == "".join(others) and own not in others  # how pandas sums text
        is_labelled = (has_label and (sums_accounts or lacks_figure)) or (
            is_only_label and has_no_new_account
        )
        stands_out = (sums_accounts and is_unlike) or (has_no_new_account and lacks_figure)
        if is_labelled or (sums_accounts and is_joined) or (stands_out and is_rare):
            return True
    return False


def _stands_out(finds: Callable[[str], object], own: str, others: list[str]) -> bool:
    """Whether ``finds`` sees a word such as "total" in the cell ``own``, but not in all ``others``.

    Some of the ``others`` may have such a word by chance, as the memo "drinks for all" does.
    """
    return bool(finds(_plain(own))) and not all(finds(_plain(other)) for other in others)


def _plain(cell: str) -> str:
    return unicodedata.normalize("NFKC", cell).lower().strip(" :*=")


def _kind_of(cell: str) -> _Kind:
    if not any(map(str.isalnum, cell)):
        return "empty"
    if not any(map(str.isdecimal, cell)):
        return "words"
    if any(map(str.isalpha, cell)):
        return "code"
    return "number" if _NUMBER.fullmatch(cell) else "date"
