"""Holds a file of transfers in memory, divided into epochs.

The file's account *names* are numbered from 0, in the order of their first transfer.
"""

import tempfile
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.trace import ParseOptions, Progress, Trace, prepare
from consensus.benchmark.replay.transfers import RECORD
from consensus.protocol.types import ACCOUNTS_MAX
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample
from consensus.wording import counted

SPARE: Final = 3
"""The most spare accounts that a replay's private bank gets for each account that the file names.

A cluster needs spare accounts in case more than an even share of the file's accounts start in it.
"""


class Rows(NamedTuple):
    """The transfers of a replayed file, held in memory and divided into epochs.

    ``pairs`` has a row (payer, payee) of indexes into ``names`` for each transfer. Epoch i begins at the row
    ``starts[i]``.
    """

    names: list[str]
    pairs: Ids
    amounts: Ints
    starts: list[int]

    def samples(self) -> list[Sample]:
        no_reads = np.zeros(len(self.names), dtype=np.int64)
        return [
            Sample(len(self.names), 2 * np.arange(end - start + 1), self.pairs[start:end].ravel(), no_reads)
            for start, end in pairwise(self.starts)
        ]

    def bank_accounts(self, clusters: int) -> int:
        """The number of accounts that a bank needs to replay these transfers.

        Each cluster gets up to ``1 + SPARE`` times its even share of the file's accounts, since more of them
        may start in one cluster than in another.
        """
        per_cluster = min(len(self.names), -(-(1 + SPARE) * len(self.names) // clusters))
        return min(clusters * max(per_cluster, 2), ACCOUNTS_MAX)


def read(
    path: str, reading: ParseOptions, epochs: int, on_progress: Progress | None = None
) -> tuple[Trace, Rows]:
    """Read the file of transfers ``path`` into memory, and cut it into epochs.

    Raises LoadError if the file cannot be replayed, or has fewer transfers than ``epochs``.
    """
    names: list[str] = []

    def numbering(found: list[str]) -> range:
        names.extend(found)
        return range(1, len(found) + 1)

    with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
        trace = prepare(path, folder, reading, 0, on_progress, numbering, SPARE)
        records = np.fromfile(trace.path, RECORD)
    if trace.transfers < epochs:
        transfers = counted(trace.transfers, "transfer")
        raise LoadError(f"epochs: the file has only {transfers}, too few for {epochs:,}")
    numbers = np.column_stack((records["payer"], records["payee"]))
    distinct, first_places = np.unique(numbers, return_index=True)
    in_order = distinct[np.argsort(first_places)]
    index = np.zeros(trace.highest + 1, dtype=np.int32)
    index[in_order] = np.arange(len(in_order))
    return trace, Rows(
        [names[number - 1] if names else str(number) for number in in_order.tolist()],
        index[numbers],
        records["amount"].copy(),
        [epoch * trace.transfers // epochs for epoch in range(epochs + 1)],
    )
