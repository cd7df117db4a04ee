"""Stores the transfers of a trace on disk, in order of time, for load generators.

A *trace* is a file of recorded transfers. :class:`Writer` sorts the parsed rows and scales their amounts to
integers. :class:`Transfers` reads the result during the run.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.due import Due
from consensus.benchmark.replay.sorted_runs import RECORD, SortedRuns
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX

SUFFIX: Final = ".transfers"
BLOCK: Final = 1 << 17
"""The number of transfers in memory while a file is parsed."""
READ_BATCH_SIZE: Final = 1 << 12
"""The number of transfers that are read from disk at a time during a replay."""
DECIMALS_MIN: Final = 2
"""Minimum number of decimal places for fractional amounts."""
STEPS_S: Final = (86_400.0, 3_600.0, 60.0, 1.0)
"""Time resolutions to try if the trace's format does not define one."""
_POWERS_OF_TEN: Final = 10 ** np.arange(19, dtype=np.int64)


class Summary(NamedTuple):
    """The result of sorting.

    Attributes:
        length_s: time from the first transfer to the last.
        rounded: the number of amounts that are not exact in units of the bank.
        balance: the initial balance needed by the account that pays the most.
    """

    length_s: float
    rounded: int
    balance: int


class Writer:
    """Writes the transfers of a file in the order of its rows, in blocks that are sorted by time.

    Args:
        path: the file to write.
        steps_s: the possible time resolutions of the file, coarsest first; transfers in one time step are
            spread evenly over it.

    Attributes:
        count: the number of transfers so far.
        highest: the highest account index of any payer or payee.
        decimals: the number of decimal places that the amounts need; 0 or less if all are integers.
    """

    def __init__(self, path: Path, steps_s: Sequence[float] = ()) -> None:
        self.count = 0
        self.highest = 0
        self.decimals = -99  # a start value for max()
        self._runs = SortedRuns(path)
        self._blocks: list[NDArray[Any]] = []
        self._written = 0
        self._paid_by_account: NDArray[np.float64] = np.zeros(0)
        self._largest_amount = 0.0
        self._steps_s = tuple(steps_s)

    def add(self, block: NDArray[Any]) -> None:
        """Add transfers whose accounts are numbered from 0.

        Raises:
            OSError: the disk is full, or fails.
        """
        self._blocks.append(block)
        self.count += len(block)
        if self.count - self._written >= BLOCK:
            self.flush()

    def flush(self) -> None:
        """Write the added transfers.

        Raises:
            OSError: the disk is full, or fails.
        """
        if self.count == self._written:
            return
        block = np.concatenate(self._blocks)
        self._blocks.clear()
        if (np.diff(block["at_s"]) < 0).any():
            block = block[np.argsort(block["at_s"], kind="stable")]
        _strip_trailing_zeros(block)
        # Keep the resolutions that divide every time in the block.
        self._steps_s = tuple(step_s for step_s in self._steps_s if not (block["at_s"] % step_s).any())
        self.highest = max(self.highest, int(block["payer"].max()), int(block["payee"].max()))
        self.decimals = max(self.decimals, -int(block["power"].min()))
        amounts = block["amount"] * 10.0 ** block["power"]
        paid = np.bincount(block["payer"], amounts, minlength=len(self._paid_by_account)).astype(np.float64)
        paid[: len(self._paid_by_account)] += self._paid_by_account
        self._paid_by_account, self._largest_amount = paid, max(self._largest_amount, float(amounts.max()))
        self._runs.add(block)
        self._written = self.count

    def close(self) -> None:
        """Close the file."""
        self._runs.close()

    def power(self, accounts: int) -> int:
        """The power of ten that scales all amounts to integers, capped so that they fit the bank's limits."""
        wanted = max(DECIMALS_MIN, self.decimals) if self.decimals > 0 else 0
        factor_max = min(
            AMOUNT_MAX / self._largest_amount, BALANCE_MAX / accounts / 2 / float(self._paid_by_account.max())
        )
        return min(wanted, int(np.floor(np.log10(factor_max))))

    def sort(self, path: Path, power: int, numbers: NDArray[np.int64] | None) -> Summary:
        """Write the transfers to ``path`` in order of time, the first at 0 s.

        Args:
            path: the new file.
            power: the power of ten that amounts are multiplied by.
            numbers: the account number for each index, or None if the indexes already are account numbers.
        """
        account_numbers = None if numbers is None else numbers.astype(np.int32)
        began_s, ended_s, rounded = math.nan, 0.0, 0
        with path.open("wb") as file:
            for part in self._runs.merged(BLOCK):
                block = part.copy()
                if math.isnan(began_s):
                    began_s = float(block["at_s"][0])
                block["at_s"] -= began_s
                if self._steps_s:
                    block["at_s"] = _spread(block["at_s"], self._steps_s[0])
                ended_s = float(block["at_s"][-1])
                rounded += _scale(block, power)
                if account_numbers is not None:
                    for name in ("payer", "payee"):
                        block[name] = account_numbers[block[name]]
                file.write(block.tobytes())
        paid = round(float(self._paid_by_account.max()) * 10.0**power, 3)
        # Add two margins to the balance: 1e-9 of the sum for floating-point error, and one unit for each
        # amount that was rounded.
        return Summary(ended_s, rounded, math.ceil(paid) + int(paid * 1e-9) + rounded)


class Transfers:
    """The transfers of a file that :class:`Writer` has sorted; they are read from disk when needed."""

    def __init__(self, path: str) -> None:
        self._file = Path(path).open("rb")  # noqa: SIM115  the transfers are read while a load runs
        self.count = Path(path).stat().st_size // RECORD.itemsize

    def dues(self, number: int = 0, of: int = 1, speed: float = 1.0) -> Iterator[Due]:
        """Yield every ``of``-th transfer, starting at index ``number``, with times divided by ``speed``."""
        with self._file as file:
            first = number
            while data := file.read(READ_BATCH_SIZE * RECORD.itemsize):
                block: NDArray[Any] = np.frombuffer(data, RECORD)
                for at_s, payer, payee, amount, _ in block[first::of].tolist():
                    yield Due(at_s / speed, (payer, -amount, payee, amount))
                first = (first - len(block)) % of  # continues the stride in the next block


def _spread(at_s: NDArray[np.float64], step_s: float) -> NDArray[np.float64]:
    """Spread transfers with the same timestamp evenly over the next ``step_s``. ``at_s`` must be sorted."""
    _, group_starts, group_of, group_sizes = np.unique(
        at_s, return_index=True, return_inverse=True, return_counts=True
    )
    rank_in_group = np.arange(len(at_s)) - group_starts[group_of]
    return at_s + rank_in_group / group_sizes[group_of] * step_s


def _strip_trailing_zeros(block: NDArray[Any]) -> None:
    """Remove trailing zeros of fractions: 4.0 becomes 4, and 12.500 becomes 12.50."""
    amount, power = block["amount"], block["power"]
    while (has_extra_zero := (power < -DECIMALS_MIN) & (amount % 10 == 0)).any():
        amount[has_extra_zero] //= 10
        power[has_extra_zero] += 1
    whole = (power == -1) & (amount % 10 == 0)
    amount[whole] //= 10
    power[whole] = 0


def _scale(block: NDArray[Any], power: int) -> int:
    """Convert amounts to units of ``10**-power``; returns how many were rounded."""
    amount, shift = block["amount"], np.clip(block["power"] + power, -18, 18)
    multiplier, divisor = _POWERS_OF_TEN[np.maximum(shift, 0)], _POWERS_OF_TEN[np.maximum(-shift, 0)]
    rounded = int(np.count_nonzero(amount % divisor))
    # An amount below half a unit becomes one unit.
    amount[:] = np.maximum((amount + divisor // 2) // divisor * multiplier, 1)
    block["power"] = 0
    return rounded
