"""Stores the transfers of a trace on disk, in order of time, for load generators.

:class:`Writer` sorts the parsed rows and scales their amounts to integers. :class:`Transfers` reads the
result during the run.

A *block* is a NumPy array of transfers, with the dtype ``RECORD``. The value of a transfer is stored in two
fields, as ``amount * 10**power``.
"""

import math
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.due import Due
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX

RECORD: Final = np.dtype(
    [("at_s", "<f8"), ("payer", "<i4"), ("payee", "<i4"), ("amount", "<i8"), ("power", "<i4")]
)
"""One transfer. It moves ``amount * 10**power`` at the time ``at_s``.

In the finished file that a replay reads, the amounts are scaled so that ``power`` is always 0.
"""
SAMPLE_EVERY: Final = 1 << 10
"""The number of transfers between two timestamps that are kept in memory, for each sorted run on disk.

These timestamps are an index, with which a given time is found in a run by a single disk read.
"""
SUFFIX: Final = ".transfers"
BLOCK_SIZE: Final = 1 << 17
READ_BATCH_SIZE: Final = 1 << 12
DECIMALS_MIN: Final = 2
"""The fewest decimal places that are kept if a trace has fractional amounts.

The bank's amounts are integers, so 12.5 is replayed as 1250, like an amount in cents.
"""
STEPS_S: Final = (86_400.0, 3_600.0, 60.0, 1.0)
"""Time resolutions (day, hour, minute, second) to try if the trace's format does not define one."""
_POWERS_OF_TEN: Final = 10 ** np.arange(19, dtype=np.int64)


class SortedRuns:
    def __init__(self, path: Path) -> None:
        self._file = path.open("w+b")
        self._run_lengths: list[int] = []
        self._sampled_times: list[NDArray[np.float64]] = []

    def add(self, run: NDArray[Any]) -> None:
        """Append an array of transfers that is already sorted by time."""
        self._file.write(run.tobytes())
        self._run_lengths.append(len(run))
        self._sampled_times.append(run["at_s"][::SAMPLE_EVERY].copy())

    def close(self) -> None:
        self._file.close()

    def merged(self, chunk_size: int) -> Iterator[NDArray[Any]]:
        """Yield all transfers in order of time, in chunks of about ``chunk_size``.

        Transfers with the same time are always in the same chunk.
        """
        sampled_times = np.sort(np.concatenate(self._sampled_times))
        # The times at which one chunk ends and the next begins.
        chunk_bounds_s = np.unique(sampled_times[:: max(1, chunk_size // SAMPLE_EVERY)])[1:]
        # The next chunk takes the records from starts[i] up to ends[i] out of run i.
        starts = [0] * len(self._run_lengths)
        for bound_s in (*chunk_bounds_s.tolist(), np.inf):
            ends = [self._count_before(run_index, bound_s) for run_index in range(len(starts))]
            pieces = [
                self._read_records(run_index, start, end)
                for run_index, (start, end) in enumerate(zip(starts, ends, strict=True))
                if start < end
            ]
            chunk = np.concatenate(pieces)
            yield chunk[np.argsort(chunk["at_s"], kind="stable")] if len(pieces) > 1 else chunk
            starts = ends

    def _count_before(self, run_index: int, bound_s: float) -> int:
        # The samples narrow the search to a window of SAMPLE_EVERY transfers, which is then read from disk.
        window_end = int(np.searchsorted(self._sampled_times[run_index], bound_s)) * SAMPLE_EVERY
        if not window_end:
            return 0
        window_start = window_end - SAMPLE_EVERY
        window = self._read_records(run_index, window_start, min(window_end, self._run_lengths[run_index]))
        return window_start + int(np.searchsorted(window["at_s"], bound_s))

    def _read_records(self, run_index: int, start: int, end: int) -> NDArray[Any]:
        self._file.seek((sum(self._run_lengths[:run_index]) + start) * RECORD.itemsize)
        return np.frombuffer(self._file.read((end - start) * RECORD.itemsize), RECORD)


class Summary(NamedTuple):
    """What :meth:`Writer.sort` has found out about the transfers.

    ``rounded`` is the number of amounts that were rounded. ``balance`` is the initial balance that the
    account which pays the most needs.
    """

    length_s: float
    rounded: int
    balance: int


class Writer:
    """Sorts the transfers of a trace by time, without holding all of them in memory.

    :meth:`add` writes them to an intermediate file, in sorted blocks. :meth:`sort` then merges the blocks
    into the final file.

    Args:
        steps_s: the possible time resolutions of the trace, coarsest first. The first one that fits every
            timestamp is used. If that is a day, the transfers of each day are spread evenly over the day.

    Attributes:
        count: the number of transfers so far.
        lowest, highest: the lowest and the highest account index of any payer or payee.
        decimals: the number of decimal places that the amounts need; 0 or less if all are integers.
    """

    def __init__(self, path: Path, steps_s: Sequence[float] = ()) -> None:
        self.count = 0
        self.lowest = np.iinfo(np.int32).max
        self.highest = 0
        self.decimals = -99  # lower than any real value, so the first block replaces it
        self._sorted_runs = SortedRuns(path)
        self._buffered_blocks: list[NDArray[Any]] = []
        self._written_count = 0
        self._paid_by_account: NDArray[np.float64] = np.zeros(0)
        self._payments_by_account: NDArray[np.int64] = np.zeros(0, np.int64)
        self._largest_amount = 0.0
        self._steps_s = tuple(steps_s)

    def add(self, block: NDArray[Any]) -> None:
        """Add transfers whose accounts are numbered from 0."""
        self._buffered_blocks.append(block)
        self.count += len(block)
        if self.count - self._written_count >= BLOCK_SIZE:
            self.flush()

    def flush(self) -> None:
        if self.count == self._written_count:
            return
        block = np.concatenate(self._buffered_blocks)
        self._buffered_blocks.clear()
        if (np.diff(block["at_s"]) < 0).any():
            block = block[np.argsort(block["at_s"], kind="stable")]
        _strip_trailing_zeros(block)
        # Keep the resolutions that divide every time in the block.
        self._steps_s = tuple(step_s for step_s in self._steps_s if not (block["at_s"] % step_s).any())
        self.lowest = min(self.lowest, int(block["payer"].min()), int(block["payee"].min()))
        self.highest = max(self.highest, int(block["payer"].max()), int(block["payee"].max()))
        self.decimals = max(self.decimals, -int(block["power"].min()))
        amounts = block["amount"] * 10.0 ** block["power"]
        # Sum the amounts by payer and add the earlier sums. The array grows if the block has new payers.
        previous_size = len(self._paid_by_account)
        paid_by_account = np.bincount(block["payer"], amounts, minlength=previous_size).astype(np.float64)
        paid_by_account[:previous_size] += self._paid_by_account
        self._paid_by_account = paid_by_account
        payments = np.bincount(block["payer"], minlength=previous_size)
        payments[:previous_size] += self._payments_by_account
        self._payments_by_account = payments
        self._largest_amount = max(self._largest_amount, float(amounts.max()))
        self._sorted_runs.add(block)
        self._written_count = self.count

    def close(self) -> None:
        self._sorted_runs.close()

    def busiest_payer(self) -> tuple[int, int]:
        """The account that pays most often, and how often."""
        return int(self._payments_by_account.argmax()), int(self._payments_by_account.max())

    def power(self, accounts: int) -> int:
        """The power of ten that scales all amounts to integers.

        The power is lowered if amounts or balances would exceed the bank's limits. ``accounts`` is the number
        of accounts in the bank.
        """
        exact_power = max(DECIMALS_MIN, self.decimals) if self.decimals > 0 else 0
        if not self._largest_amount:  # rows of value 0 count, and there are no others
            return exact_power
        initial_balance_max = BALANCE_MAX / accounts / 2
        largest_total_paid = float(self._paid_by_account.max())
        factor_max = min(AMOUNT_MAX / self._largest_amount, initial_balance_max / largest_total_paid)
        return min(exact_power, int(np.floor(np.log10(factor_max))))

    def sort(self, path: Path, power: int, numbers: NDArray[np.int64] | None) -> Summary:
        """Write all transfers to ``path`` in order of time, with the first at 0 s.

        The amounts are multiplied by ``10**power``. ``numbers``, if given, has the account id for each
        account index.
        """
        account_numbers = None if numbers is None else numbers.astype(np.int32)
        first_at_s, length_s, rounded_count = math.nan, 0.0, 0
        with path.open("wb") as file:
            for merged_block in self._sorted_runs.merged(BLOCK_SIZE):
                block = merged_block.copy()
                if math.isnan(first_at_s):
                    first_at_s = float(block["at_s"][0])
                block["at_s"] -= first_at_s
                if self._steps_s:
                    block["at_s"] = _spread_over_step(block["at_s"], self._steps_s[0])
                length_s = float(block["at_s"][-1])
                rounded_count += _scale_amounts(block, power)
                if account_numbers is not None:
                    for name in ("payer", "payee"):
                        block[name] = account_numbers[block[name]]
                file.write(block.tobytes())
        largest_total_paid = round(float(self._paid_by_account.max()) * 10.0**power, 3)
        # Add two margins to the balance: 1e-9 of the sum for floating-point error, and one unit for each
        # amount that was rounded.
        balance = math.ceil(largest_total_paid) + int(largest_total_paid * 1e-9) + rounded_count
        return Summary(length_s, rounded_count, balance)


class Transfers:
    """The transfers of a file that :class:`Writer` has sorted; they are read from disk when needed."""

    def __init__(self, path: str) -> None:
        self._file = Path(path).open("rb")  # noqa: SIM115  the transfers are read while a load runs
        self.count = Path(path).stat().st_size // RECORD.itemsize

    def dues(self, number: int = 0, of: int = 1, speed: float = 1.0) -> Iterator[Due]:
        """Yield every ``of``-th transfer from ``number`` on, with its time divided by ``speed``."""
        for block in self.blocks(READ_BATCH_SIZE, number, of):
            for at_s, payer, payee, amount, _ in block.tolist():
                yield Due(at_s / speed, (payer, -amount, payee, amount))

    def blocks(self, size: int, number: int = 0, of: int = 1) -> Iterator[NDArray[Any]]:
        """Yield every ``of``-th transfer from ``number`` on, in blocks of ``size`` transfers."""
        with self._file as file:
            while len(block := np.frombuffer(file.read(size * of * RECORD.itemsize), RECORD)[number::of]):
                yield block


def _spread_over_step(at_s: NDArray[np.float64], step_s: float) -> NDArray[np.float64]:
    """Spread transfers with the same timestamp evenly over the next ``step_s``. ``at_s`` must be sorted."""
    _, group_starts, group_indexes, group_sizes = np.unique(
        at_s, return_index=True, return_inverse=True, return_counts=True
    )
    rank_in_group = np.arange(len(at_s)) - group_starts[group_indexes]
    return at_s + rank_in_group / group_sizes[group_indexes] * step_s


def _strip_trailing_zeros(block: NDArray[Any]) -> None:
    """Remove needless zeros from fractions, in place: 12.500 becomes 12.50, and 4.0 becomes 4."""
    amount, power = block["amount"], block["power"]
    while (has_extra_zero := (power < -DECIMALS_MIN) & (amount % 10 == 0)).any():
        amount[has_extra_zero] //= 10
        power[has_extra_zero] += 1
    is_whole_number = (power == -1) & (amount % 10 == 0)
    amount[is_whole_number] //= 10
    power[is_whole_number] = 0


def _scale_amounts(block: NDArray[Any], power: int) -> int:
    """Convert amounts to units of ``10**-power``, in place. Returns how many were rounded."""
    amount = block["amount"]
    shift = np.clip(block["power"] + power, -18, 18)  # 10**18 is the largest power of ten in an int64
    multiplier, divisor = _POWERS_OF_TEN[np.maximum(shift, 0)], _POWERS_OF_TEN[np.maximum(-shift, 0)]
    rounded_count = int(np.count_nonzero((amount % divisor != 0) | (amount == 0)))
    # Round to the nearest unit, but never down to 0.
    amount[:] = np.maximum((amount + divisor // 2) // divisor * multiplier, 1)
    block["power"] = 0
    return rounded_count
