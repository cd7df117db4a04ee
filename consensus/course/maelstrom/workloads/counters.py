"""The workloads ``g-counter`` and ``pn-counter``: every node must eventually return the sum of all deltas."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import ClassVar

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.sets import Done


class Count(msgspec.Struct):
    value: int


class Counter(Workload):
    """A counter that grows and shrinks."""

    replies: ClassVar = {"add": Done, "read": Count}
    final_request: ClassVar = {"type": "read"}  # the final request to every node
    deltas = range(-5, 6)

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        self._acknowledged_sum = 0
        self._unknown_deltas: list[int] = []
        """Deltas that may have been added, or may be added later."""
        self._lower_bound = self._upper_bound = 0
        """Lower and upper bounds on any value that the counter can have had."""

    def request(self) -> Body:
        if self.rng.random() < 0.5:
            return {"type": "read"}
        delta = self.rng.choice(self.deltas)
        self._lower_bound += min(0, delta)
        self._upper_bound += max(0, delta)
        return {"type": "add", "delta": delta}

    def answered(self, operation: Operation) -> None:
        if operation.kind == "add":
            self._acknowledged_sum += operation.request["delta"]
        elif not self._lower_bound <= operation.reply["value"] <= self._upper_bound:
            text = f"{operation.node} returned a number outside of {self._lower_bound} to {self._upper_bound}"
            self.findings.add("impossible_value", text, operation)

    def unanswered(self, operation: Operation) -> None:
        if operation.kind == "add" and operation.outcome == "info":
            self._unknown_deltas.append(operation.request["delta"])

    def check_final_reads(self, reads: Sequence[Operation]) -> Findings:
        findings = Findings()
        # Any subset of the unknown deltas may have been added. `subset_sums` is a bit set of their possible
        # sums, in which bit `zero_bit + s` stands for the sum s. The offset makes room for negative sums.
        zero_bit = sum(-delta for delta in self._unknown_deltas if delta < 0)
        subset_sums = 1 << zero_bit  # the empty subset
        for delta in self._unknown_deltas:
            subset_sums |= (subset_sums << delta) if delta >= 0 else (subset_sums >> -delta)
        for read in reads:
            if read.outcome != "ok":
                findings.add("no_last_read", f"{read.node} did not answer the final read", read)
                continue
            bit = zero_bit + read.reply["value"] - self._acknowledged_sum
            if bit < 0 or not (subset_sums >> bit) & 1:
                text = (
                    f"{read.node} returned {read.reply['value']}; {self._acknowledged_sum} was acknowledged"
                )
                if self._unknown_deltas:
                    text += f", and {len(self._unknown_deltas)} additions have no outcome"
                findings.add("wrong_sum", text, read)
        return findings


class GrowOnlyCounter(Counter):
    """A counter that only grows."""

    deltas = range(6)
