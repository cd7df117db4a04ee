"""The fifteen cases of the course's report form: each with its input and the parts to fill in."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final

import msgspec

from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.options import BenchOptions


class Part(StrEnum):
    """A part of a case that the form asks for; the value is its name in a sentence."""

    BALANCES = "PrintBalance"
    DATABASE = "PrintDB"
    VIEWS = "PrintView"
    REASONS = "the reasons"
    RESHARD = "PrintReshard and the balance of a moved account"
    PERFORMANCE = "Performance"
    LEVELS = "Performance at two consistency levels, and how they work"


class Case(msgspec.Struct, frozen=True):
    """One case of the form.

    If it has no ``load``, it runs the test set with the same number.

    Attributes:
        number: its number on the form.
        title: a short description.
        parts: the parts that the form asks for.
        load: the operations to measure, with the count and mix that the form specifies.
    """

    number: int
    title: str
    parts: tuple[Part, ...]
    load: BenchOptions | None = None

    @property
    def asks(self) -> str:
        """The parts as a list in a sentence."""
        return ", ".join(self.parts)

    @property
    def measured(self) -> bool:
        """Whether the form asks for this case's performance. If so, no other case may run concurrently."""
        return Part.PERFORMANCE in self.parts or Part.LEVELS in self.parts


def _set_case(number: int, *parts: Part) -> Case:
    return Case(number, f"Test set {number} of the file", parts)


def _load(transactions: int, read_pct: int, cross_pct: int, **more: Any) -> BenchOptions:
    return BenchOptions(transactions=transactions, read_pct=read_pct, cross_pct=cross_pct, **more)


CASES: Final = (
    _set_case(1, Part.BALANCES),
    _set_case(2, Part.DATABASE),
    _set_case(3, Part.BALANCES, Part.VIEWS),
    _set_case(4, Part.BALANCES, Part.REASONS),
    _set_case(5, Part.BALANCES),
    _set_case(6, Part.BALANCES, Part.REASONS),
    _set_case(7, Part.BALANCES, Part.VIEWS, Part.REASONS),
    _set_case(8, Part.BALANCES, Part.VIEWS, Part.REASONS),
    _set_case(9, Part.BALANCES, Part.RESHARD, Part.REASONS),
    _set_case(10, Part.PERFORMANCE),
    Case(
        11,
        "200 transactions, 80 % read-write, 20 % of them across clusters, uniform",
        (Part.PERFORMANCE,),
        _load(200, read_pct=20, cross_pct=20),
    ),
    Case(
        12,
        "One client, 90 % reads, at two consistency levels",
        (Part.LEVELS,),
        _load(300, read_pct=90, cross_pct=0, clients=1, warmup_s=0.5),
    ),
    Case(
        13,
        "2,000 transactions, 90 % read-write, 20 % of them across clusters, highly skewed",
        (Part.PERFORMANCE, Part.RESHARD),
        _load(2_000, read_pct=10, cross_pct=20, distribution=ZIPF, skewness=1.5),
    ),
    Case(
        14,
        "30,000 transactions, all read-write, none across clusters, uniform",
        (Part.PERFORMANCE,),
        _load(30_000, read_pct=0, cross_pct=0),
    ),
    _set_case(15, Part.BALANCES),
)
