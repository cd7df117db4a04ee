"""Workloads that mix several kinds of operation; ``--mix`` selects one by name.

To add one, implement :class:`~consensus.benchmark.operations.Operations` and add an entry to ``WORKLOADS``.
"""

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
        width: the number of accounts per customer.
        sentence: describes the workload to the user, as in "Half of them read a balance". It is shown after
            a sentence about the operations, so it can refer to them as "they" or "them". If it is empty, a
            description is built from the operation shares.
    """

    operations: Callable[[dict[ClusterId, Branch], ClusterId, Mix, str], Operations]
    width: int
    sentence: str


def _ycsb_workload(name: str, sentence: str) -> Workload:
    return Workload(partial(Ycsb, name), ycsb.ACCOUNTS_PER_CUSTOMER, sentence)


WORKLOADS: Final = {
    "smallbank": Workload(
        SmallBank,
        smallbank.ACCOUNTS_PER_CUSTOMER,
        "They are the six transactions of SmallBank, on checking and savings accounts.",
    ),
    "ycsb-a": _ycsb_workload("ycsb-a", "Half of them read a balance, half change one."),
    "ycsb-b": _ycsb_workload("ycsb-b", "95 % of them read a balance, 5 % change one."),
    "ycsb-c": _ycsb_workload("ycsb-c", "All of them read a balance."),
    "ycsb-f": _ycsb_workload("ycsb-f", "Half of them read a balance, half read one and then change it."),
    ycsb.CONFIGURABLE_WORKLOAD: _ycsb_workload(ycsb.CONFIGURABLE_WORKLOAD, ""),
}
