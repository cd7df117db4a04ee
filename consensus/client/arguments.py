"""Checks the arguments of the client's calls, and converts them to the types that messages carry.

A node closes the connection on a malformed message, which would also hit the other requests in flight.
"""

import inspect
import itertools
import math
import operator
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence, Set, Sized
from typing import Any, Final

from consensus.protocol.messages.client import Level
from consensus.protocol.types import (
    AMOUNT_MAX,
    LEGS_MAX,
    SESSION_BYTES,
    TransferError,
    TxId,
    parse_tx_id,
    transfer_legs,
)

INT_MAX: Final = 2**62
"""The largest absolute value that a message can carry as an account id or as the change of a balance."""
UNSIZED_ROWS_MAX: Final = 10_000_000
"""The most rows that ``transfer_many`` reads if all its columns are iterators without a length.

The limit catches iterators that never end.
"""
REFERENCE_MAX: Final = 140
_NOT_IN_A_REFERENCE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches what a payment's reference must not contain: control characters, and unencodable surrogates."""
_LEVELS: Final[dict[object, Level]] = {key: level for level in Level for key in (level, level.name.lower())}


def plain(value: Any) -> Any:
    """Convert a NumPy scalar or array, or any other kind of integer, to built-in types."""
    if hasattr(value, "tolist"):
        return value if _is_time(value) else value.tolist()
    try:
        return operator.index(value) if hasattr(value, "__index__") and type(value) is not bool else value
    except TypeError:  # an Arrow null has `__index__`, but no number
        return value


def _is_time(value: object) -> bool:
    """Whether ``value`` has NumPy dates or durations, which NumPy would convert to nanoseconds."""
    return getattr(getattr(value, "dtype", None), "kind", None) in ("M", "m")


def check_integer(value: object, name: str) -> int:
    """Return ``value`` as an ``int``, or raise ValueError unless it is an integer within ±2**62."""
    number = value if type(value) is int else plain(value)
    if type(number) is not int:
        raise ValueError(f"{name}: must be an integer, not {value!r:.40}")
    if not -INT_MAX <= number <= INT_MAX:
        raise ValueError(f"{name}: must be within ±2**62, not {value!s:.40}")
    return number


def flatten(rows: object, width: int, name: str) -> tuple[int, ...]:
    """Flatten rows of ``width`` integers each into one tuple. ``rows`` may be flat already.

    Raises:
        ValueError: a row has the wrong width, a value fails :func:`check_integer`, or there are more than
            ``LEGS_MAX`` rows of a ``width`` above 1.
    """
    _refuse_table(rows, name)
    rows = plain(rows)
    # Iterating over a dict of legs would silently drop its deltas.
    if not isinstance(rows, Iterable) or isinstance(
        rows, (str, bytes, Mapping) if width > 1 else (str, bytes)
    ):
        raise ValueError(f"{name}: must be a list, not {rows!r:.40}")
    integers: list[int] = []
    for row in rows:
        if type(row) is int and -INT_MAX <= row <= INT_MAX:
            integers.append(row)
        elif isinstance(values := plain(row), Sequence) and not isinstance(values, str | bytes):
            if len(values) != width:
                raise ValueError(f"{name}: each has {width} integers, not {len(values)}")
            integers.extend(check_integer(value, name) for value in values)
        else:
            integers.append(check_integer(row, name))
    if len(integers) % width:
        raise ValueError(f"{name}: {len(integers)} integers are not groups of {width}")
    if width > 1 and len(integers) // width > LEGS_MAX:
        raise ValueError(f"{name}: at most {LEGS_MAX}, not {len(integers) // width}")
    return tuple(integers)


def check_flat(values: tuple[int, ...], width: int, name: str) -> tuple[int, ...]:
    """Like :func:`flatten`, but fast for a flat tuple of ``int``, whose length it does not limit."""
    if type(values) is not tuple or len(values) % width:
        return flatten(values, width, name)
    for value in values:
        if type(value) is not int or not -INT_MAX <= value <= INT_MAX:
            return flatten(values, width, name)
    return values


def check_columns(
    senders: object, receivers: object, amounts: object
) -> tuple[list[int], list[int], list[int]]:
    """Copies of the columns of ``transfer_many``. A TransferError names a bad value, as ``amounts[17]``."""
    columns = {"senders": senders, "receivers": receivers, "amounts": amounts}
    froms, tos, sums = map(_integers, _lists_of_one_length(columns), columns)
    if sums and (min(sums) < 1 or max(sums) > AMOUNT_MAX or any(map(operator.eq, froms, tos))):
        for row, transfer in enumerate(zip(froms, tos, sums, strict=True)):
            try:
                transfer_legs(*transfer)
            except TransferError as error:
                raise TransferError(f"{error.field}s[{row}]", error.detail) from None
    return froms, tos, sums


def _lists_of_one_length(columns: dict[str, Any]) -> list[list[Any]]:
    """Copy the columns into lists, or raise ValueError if their lengths differ.

    An iterator may be endless, so it is read no further than the other columns reach.
    """
    iterables = [_column(values, name) for name, values in columns.items()]
    limit = min((len(each) for each in iterables if isinstance(each, Sized)), default=UNSIZED_ROWS_MAX)
    lists = [list(itertools.islice(each, limit + 1)) for each in iterables]
    if len({*map(len, lists)}) > 1 or len(lists[0]) > limit:
        lengths = [
            str(len(each)) if isinstance(each, Sized) else "more" if len(read) > limit else str(len(read))
            for each, read in zip(iterables, lists, strict=True)
        ]
        found = f"{lengths[0]}, {lengths[1]} and {lengths[2]}"
        if len(lists[0]) > limit and lengths == ["more"] * 3:
            raise ValueError(f"senders, receivers and amounts: iterators must end within {limit:,} rows")
        raise ValueError(f"senders, receivers and amounts must have the same length, not {found}")
    return lists


def _column(values: Any, name: str) -> Iterable[Any]:
    _refuse_table(values, name)
    values = plain(values)
    # A set has no order, so its values would be paired with the wrong rows.
    if not isinstance(values, Iterable) or isinstance(values, str | bytes | bytearray | Mapping | Set):
        raise ValueError(f"{name}: must be a list or an array, not {values!r:.40}")
    return values


def _refuse_table(values: object, name: str) -> None:
    """Raise ValueError if ``values`` is a whole data frame instead of one column.

    Iterating over a data frame gives the labels of its columns, which may well be numbers.
    """
    if hasattr(values, "columns") and hasattr(values, "shape"):
        raise ValueError(f"{name}: must be a list or an array, not a table; pass table[label], one column")


def _integers(column: list[Any], name: str) -> list[int]:
    if {*map(type, column)} == {int} and min(column) >= -INT_MAX and max(column) <= INT_MAX:
        return column
    for row, value in enumerate(column):
        column[row] = number = plain(value)
        if type(number) is not int or abs(number) > INT_MAX:
            raise TransferError(f"{name}[{row}]", f"must be an integer within ±2**62, not {value!r:.40}")
    return column


def check_level(level: Level | str) -> Level:
    """Return the level that ``level`` is or names, or raise ValueError."""
    key = level.lower() if isinstance(level, str) else plain(level)
    if type(key) not in (str, int) or key not in _LEVELS:
        names = ", ".join(known.name.lower() for known in Level)
        raise ValueError(f"level: must be one of {names}, not {level!r:.40}")
    return _LEVELS[key]


def check_seconds(seconds: object, name: str = "deadline_s") -> float:
    """Return ``seconds`` as a ``float``, or raise ValueError."""
    number = seconds if type(seconds) is float else plain(seconds)
    try:
        is_number = (type(number) is float or not _is_time(number)) and not math.isnan(number)
    except TypeError:
        is_number = False
    if not is_number:
        raise ValueError(f"{name}: must be a number of seconds, not {seconds!r:.40}")
    return float(number)


def check_save(save: Callable[[bytes], object] | None) -> Callable[[bytes], Awaitable[None]] | None:
    """Wrap the callback ``save``, which may be a plain function, in a coroutine function.

    Returns None for None, and raises ValueError if ``save`` is not callable.
    """
    if save is None:
        return None
    if not callable(save):
        raise ValueError(f"save: must be a function that stores the progress, not {save!r:.40}")

    async def save_and_wait(progress: bytes) -> None:
        if inspect.isawaitable(saving := save(progress)):
            await saving

    return save_and_wait


def check_reference(reference: object) -> str:
    if (
        not isinstance(reference, str)
        or len(reference) > REFERENCE_MAX
        or _NOT_IN_A_REFERENCE.search(reference)
    ):
        detail = f"must be text of at most {REFERENCE_MAX} characters without control characters"
        raise TransferError("reference", f"{detail}, not {reference!a:.80}")
    return reference


def check_tx_id(tx_id: object) -> TxId:
    """Return the id that ``tx_id`` is or spells, or raise ValueError."""
    if isinstance(tx_id, str):
        return parse_tx_id(tx_id.strip())
    if not isinstance(tx_id, TxId) or type(tx_id.session) is not bytes or len(tx_id.session) != SESSION_BYTES:
        raise ValueError(f"tx_id: must be a transaction id or its text, not {tx_id!r:.80}")
    return TxId(tx_id.session, check_integer(tx_id.number, "tx_id"))
