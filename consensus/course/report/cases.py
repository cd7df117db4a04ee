"""The fifteen test cases of the course's report form."""

from enum import StrEnum
from typing import Final

import msgspec

from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.options import BenchOptions


class Part(StrEnum):
    """An output that the form asks for. The value is the text that names the output in messages."""

    BALANCES = "PrintBalance"
    DATABASE = "PrintDB"
    VIEWS = "PrintView"
    REASONS = "the reasons"
    RESHARD = "PrintReshard and the balance of a moved account"
    PERFORMANCE = "Performance"
    LEVELS = "Performance at two consistency levels, and how they work"


class Case(msgspec.Struct, frozen=True):
    """One test case of the course's report form.

    It runs the benchmark ``load`` if it has one, and otherwise the test set with the same ``number``.
    """

    number: int
    title: str
    parts: tuple[Part, ...]
    load: BenchOptions | None = None

    @property
    def is_measured(self) -> bool:
        """Whether the form asks for this case's performance. If so, no other case may run concurrently."""
        return Part.PERFORMANCE in self.parts or Part.LEVELS in self.parts


def _test_set_case(number: int, *parts: Part) -> Case:
    return Case(number, f"Test set {number} of the file", parts)


CASES: Final = (
    _test_set_case(1, Part.BALANCES),
    _test_set_case(2, Part.DATABASE),
    _test_set_case(3, Part.BALANCES, Part.VIEWS),
    _test_set_case(4, Part.BALANCES, Part.REASONS),
    _test_set_case(5, Part.BALANCES),
    _test_set_case(6, Part.BALANCES, Part.REASONS),
    _test_set_case(7, Part.BALANCES, Part.VIEWS, Part.REASONS),
    _test_set_case(8, Part.BALANCES, Part.VIEWS, Part.REASONS),
    _test_set_case(9, Part.BALANCES, Part.RESHARD, Part.REASONS),
    _test_set_case(10, Part.PERFORMANCE),
    Case(
        11,
        "200 transactions, 80 % read-write, 20 % of them across clusters, uniform",
        (Part.PERFORMANCE,),
        BenchOptions(transactions=200, read_pct=20, cross_pct=20),
    ),
    Case(
        12,
        "One client, 90 % reads, at two consistency levels",
        (Part.LEVELS,),
        BenchOptions(transactions=300, read_pct=90, cross_pct=0, clients=1, warmup_s=0.5),
    ),
    Case(
        13,
        "2,000 transactions, 90 % read-write, 20 % of them across clusters, highly skewed",
        (Part.PERFORMANCE, Part.RESHARD),
        BenchOptions(transactions=2_000, read_pct=10, cross_pct=20, distribution=ZIPF, skewness=1.5),
    ),
    Case(
        14,
        "30,000 transactions, all read-write, none across clusters, uniform",
        (Part.PERFORMANCE,),
        BenchOptions(transactions=30_000, read_pct=0, cross_pct=0),
    ),
    _test_set_case(15, Part.BALANCES),
)
