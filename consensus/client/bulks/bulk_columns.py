"""Checks the three columns that a ``transfer_many`` is given, and copies them into arrays. Internal."""

from contextlib import suppress
from typing import Any

import numpy as np

from consensus.client.arguments import INT_MAX, check_columns
from consensus.client.bulks.call_record import Transfers
from consensus.protocol.messages.packed_arrays import highest, lowest
from consensus.protocol.types import AMOUNT_MAX


def check_transfers(senders: object, receivers: object, amounts: object) -> Transfers:
    """Check the three arguments of ``transfer_many``, and copy them into arrays.

    Valid columns of integers take a fast path. All others go through :func:`check_columns`, which names the
    bad value.
    """
    columns = senders, receivers, amounts
    if all(map(_has_only_integers, columns)):
        with suppress(OverflowError, ValueError):  # too large, empty, or of different lengths
            transfers = _copied(*columns)
            pairs, copied_amounts = transfers.pairs, transfers.amounts
            are_amounts_valid = 1 <= lowest(copied_amounts) <= highest(copied_amounts) <= AMOUNT_MAX
            are_accounts_valid = -INT_MAX <= lowest(pairs) <= highest(pairs) <= INT_MAX
            if (
                are_amounts_valid
                and are_accounts_valid
                and True not in (pairs[:, 0] == pairs[:, 1]).tobytes()
            ):
                return transfers
    return _copied(*check_columns(*columns))


def _copied(senders: Any, receivers: Any, amounts: Any) -> Transfers:
    if not len(senders) == len(receivers) == len(amounts):
        raise ValueError("the columns differ in length")
    pairs = np.empty((len(senders), 2), np.int64)
    pairs[:, 0], pairs[:, 1] = senders, receivers
    return Transfers(pairs, np.array(amounts, np.int64))


def _has_only_integers(column: object) -> bool:
    if type(column) is np.ndarray:
        return column.ndim == 1 and column.dtype.kind == "i"
    return isinstance(column, list | tuple) and {*map(type, column)} == {int}
