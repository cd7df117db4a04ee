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
    last: ClassVar = {"type": "read"}
    deltas = range(-5, 6)

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        self._sum = 0
        """The sum of the acknowledged deltas."""
        self._open: list[int] = []
        """Deltas that may have been added, or may be added later."""
        self._least = self._most = 0
        """Lower and upper bounds on any value that the counter can have had."""

    def request(self) -> Body:
        if self.rng.random() < 0.5:
            return {"type": "read"}
        delta = self.rng.choice(self.deltas)
        self._least += min(0, delta)
        self._most += max(0, delta)
        return {"type": "add", "delta": delta}

    def answered(self, operation: Operation) -> None:
        if operation.kind == "add":
            self._sum += operation.request["delta"]
        elif not self._least <= operation.reply["value"] <= self._most:
            text = f"{operation.node} returned a number outside of {self._least} to {self._most}"
            self.findings.add("impossible_value", text, operation)

    def unanswered(self, operation: Operation) -> None:
        if operation.kind == "add" and operation.outcome == "info":
            self._open.append(operation.request["delta"])

    def settle(self, reads: Sequence[Operation]) -> Findings:
        findings = Findings()
        least = sum(min(0, delta) for delta in self._open)
        sums = 1 << -least  # one bit per subset sum of the open deltas; bit 0 stands for `least`
        for delta in self._open:
            sums |= sums << delta if delta >= 0 else sums >> -delta
        for read in reads:
            if read.outcome != "ok":
                findings.add("no_last_read", f"{read.node} did not answer the final read", read)
                continue
            bit = read.reply["value"] - self._sum - least
            if bit < 0 or not sums >> bit & 1:
                text = f"{read.node} returned {read.reply['value']}; {self._sum} was acknowledged"
                text += f", and {len(self._open)} additions have no outcome" if self._open else ""
                findings.add("wrong_sum", text, read)
        return findings


class GrowOnlyCounter(Counter):
    """A counter that only grows."""

    deltas = range(6)
