"""Counts traffic as nets: each set of accounts once, with the number of its transactions as its weight."""

from typing import Any, TypedDict

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.traffic import Sample


class Net(TypedDict):
    accounts: list[int]
    transactions: int


def heaviest(sample: Sample, most: int) -> list[Net]:
    """The heaviest nets of ``sample``. Of equally heavy ones, those with more accounts come first."""
    # The sum of a random number for each account identifies a set of accounts, whatever their order.
    marks = np.random.default_rng(0).integers(2**63, size=sample.vertices, dtype=np.uint64)
    keys = np.add.reduceat(marks[sample.accounts], sample.start[:-1])
    _, firsts, weights = np.unique(keys, return_index=True, return_counts=True)
    order = np.lexsort((firsts, -np.diff(sample.start)[firsts], -weights))[:most]
    return [
        {"accounts": sorted(accounts), "transactions": int(weight)}
        for accounts, weight in zip(
            sample.reordered(firsts[order]).transactions(), weights[order], strict=True
        )
    ]


def touching(sample: Sample, is_wanted: npt.NDArray[Any]) -> Sample:
    """The transactions of ``sample`` with an account that ``is_wanted`` flags."""
    return sample.select(np.logical_or.reduceat(is_wanted[sample.accounts], sample.start[:-1]))


def around(sample: Sample, account: int) -> Sample:
    """The transactions of the account with the id ``account``."""
    return touching(sample, np.arange(1, sample.vertices + 1) == account)
