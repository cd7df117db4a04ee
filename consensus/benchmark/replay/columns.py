"""Finds the payer, payee, amount and time columns in the header of a trace (a file of transfers)."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping, Sequence
from typing import Final

from consensus.benchmark.due import COLUMNS
from consensus.benchmark.generator import LoadError

NAMES: Final[dict[str, tuple[str, ...]]] = {
    "time": (
        "time", "timestamp", "unixtimestamp", "blocktimestamp", "trantimestamp", "datetimeutc", "datetime",
        "transactiontime", "transactiondate", "date", "step", "start", "day", "hour", "unixts", "epoch", "ts",
        "blocknumber", "blockno", "block",
    ),
    "from": (
        "from", "fromaddress", "nameorig", "sender", "payer", "source", "src", "origacct", "accountid",
        "fromaccount", "debtor", "rater", "fromnodeid", "customer", "ccnum", "inputaddress", "account",
        "account1",
    ),
    "to": (
        "to", "toaddress", "namedest", "receiver", "recipient", "payee", "target", "destination", "dst",
        "dest", "beneacct", "counterpartyaccountnum", "toaccount", "creditor", "ratee", "tonodeid",
        "counterparty", "merchant", "outputaddress", "account2", "account1", "account",
    ),
    "amount": (
        "amount", "txnamountorig", "txamount", "baseamt", "amt", "amountpaid", "value", "weight", "rating",
        "sum",
    ),
}  # fmt: skip
"""Common names of each column, most likely first, normalised by :func:`normalise`."""
NAME_SUBSTRINGS: Final[dict[str, tuple[str, ...]]] = {
    "time": ("timestamp", "datetime", "date", "time"),
    "from": ("sender", "payer", "orig", "source", "from", "debtor"),
    "to": ("receiver", "recipient", "benef", "payee", "dest", "target", "counterparty", "creditor"),
    "amount": ("amount", "amt", "value"),
}
"""Fallback for ``NAMES``: substrings that identify a column if exactly one column name contains them."""


def normalise(name: str) -> str:
    """A name without case, spaces and punctuation: ``Txn Amount_Orig`` is ``txnamountorig``."""
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", name).casefold()))


def parse_mapping(text: str) -> dict[str, str]:
    """Parse a mapping like ``from=nameOrig,to=nameDest,amount=amount,time=step``, or a part of it.

    Raises:
        LoadError: the text is not a mapping.
    """
    given: dict[str, str] = {}
    any_field = "|".join(COLUMNS)
    # Split only at commas that precede "field=", because a column name may contain a comma.
    for part in re.split(rf",(?=\s*(?:{any_field})\s*=)", text) if text.strip() else ():
        field, _, name = part.partition("=")
        field, name = field.strip(), name.strip()
        if field not in COLUMNS or not name or field in given:
            raise LoadError(f"columns: {part!r:.80} is not one of from=NAME, to=NAME, amount=NAME, time=NAME")
        given[field] = name
    return given


def named(header: Sequence[str]) -> list[str]:
    """The names of all columns; a repeated name gets a number, like ``Account.1``."""
    names: list[str] = []
    for cell in header:
        name = cell.strip()
        repeats = sum(other == name or other.startswith(f"{name}.") for other in names) if name else 0
        names.append(f"{name}.{repeats}" if repeats else name)
    return names


def found(names: Sequence[str], given: Mapping[str, str]) -> dict[str, int]:
    """Map ``time``, ``from``, ``to`` and ``amount`` to their column indexes, omitting any that is not found.

    ``names`` is the header. ``given`` has the column names that the user specified; the other columns are
    recognised by their common names.
    """
    normalised = [normalise(name) for name in names]
    columns: dict[str, int] = {}
    for field, name in given.items():
        index = _column_named(names, normalised, name)
        if index is None:
            return columns
        columns[field] = index
    for table, is_match in ((NAMES, _equals), (NAME_SUBSTRINGS, _contains)):
        for field in COLUMNS:
            if field in columns:
                continue
            for word in table[field]:
                matches = [
                    index
                    for index, name in enumerate(normalised)
                    if index not in columns.values() and is_match(name, word)
                ]
                # A substring must match exactly one column. Of several equal names, the first is used.
                if len(matches) == 1 or (matches and is_match is _equals):
                    columns[field] = matches[0]
                    break
    return columns


def kind(names: Sequence[str]) -> int | None:
    """The index of the column with the type of transaction."""
    normalised = [normalise(name) for name in names]
    return normalised.index("type") if "type" in normalised else None


def names_time_of_day(name: str) -> bool:
    """Whether a column's name suggests times of day rather than durations."""
    return any(part in normalise(name) for part in ("time", "hour", "clock"))


def _equals(name: str, word: str) -> bool:
    return name == word


def _contains(name: str, word: str) -> bool:
    return word in name


def _column_named(names: Sequence[str], normalised: Sequence[str], name: str) -> int | None:
    """Find a column by its name, its normalised name, or its 1-based number."""
    if name in names:
        return names.index(name)
    if normalise(name) in normalised:
        return normalised.index(normalise(name))
    return int(name) - 1 if name.isdecimal() and 1 <= int(name) <= len(names) else None
