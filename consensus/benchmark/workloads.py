"""Workloads that mix several kinds of operation; ``--mix`` selects one by name.

To add one, implement :class:`~consensus.benchmark.operations.Operations` and add an entry to ``WORKLOADS``.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from consensus.benchmark import smallbank, ycsb
from consensus.benchmark.generator import Mix
from consensus.benchmark.operations import Branch, Operations
from consensus.benchmark.smallbank import SmallBank
from consensus.benchmark.ycsb import Ycsb
from consensus.protocol.types import ClusterId


class Workload(NamedTuple):
    """One entry of ``WORKLOADS``.

    Attributes:
        operations: creates the operation generator for one cluster. Its arguments are the customer and vault
            accounts of every cluster, the cluster's id, the operation shares and a seed.
        width: the number of accounts per customer.
        sentence: describes the operations to the user, as in "Half of them read a balance". The preceding
            sentence has introduced the operations. If ``sentence`` is empty, a description is built from the
            shares.
    """

    operations: Callable[[dict[ClusterId, Branch], ClusterId, Mix, str], Operations]
    width: int
    sentence: str


def _ycsb(name: str, sentence: str) -> Workload:
    return Workload(partial(Ycsb, name), ycsb.WIDTH, sentence)


WORKLOADS: Final = {
    "smallbank": Workload(
        SmallBank,
        smallbank.WIDTH,
        "They are the six transactions of SmallBank, on checking and savings accounts.",
    ),
    "ycsb-a": _ycsb("ycsb-a", "Half of them read a balance, half change one."),
    "ycsb-b": _ycsb("ycsb-b", "95 % of them read a balance, 5 % change one."),
    "ycsb-c": _ycsb("ycsb-c", "All of them read a balance."),
    "ycsb-f": _ycsb("ycsb-f", "Half of them read a balance, half read one and then change it."),
    ycsb.ANY: _ycsb(ycsb.ANY, ""),
}
