"""Maelstrom's counter workloads, ``g-counter`` (grow-only) and ``pn-counter`` (positive and negative).

Clients add deltas to a replicated counter, and every node must eventually return the sum of all deltas.
"""

import random
from collections.abc import Sequence
from typing import ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation
from consensus.course.maelstrom.workloads.base import DEFAULTS, Ask, Options, Workload
from consensus.course.maelstrom.workloads.sets import Done

LAST_ADDITIONS: Final = 5


class CounterRead(msgspec.Struct):
    value: int


class Counter(Workload):
    replies: ClassVar = {"add": Done, "read": CounterRead}
    has_final_reads = True
    deltas = range(-5, 6)

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self._acknowledged_sum = 0
        self._unknown_deltas: list[int] = []
        """The deltas of requests with an unknown outcome (``info``). Each may take effect late, or never."""
        self._lower_bound = self._upper_bound = 0
        """The sums of all negative and of all positive deltas sent so far. Reads must lie between them."""

    def request(self) -> Body:
        return {"type": "read"} if self.rng.random() < 0.5 else self._addition(self.rng.choice(self.deltas))

    async def end_load(self, ask: Ask) -> None:
        # `seq-kv` answers a read from any version since the reader's last. A node that is only one version
        # behind would get the latest by luck every other time, so leave the other nodes further behind.
        for _ in range(LAST_ADDITIONS):
            if (await ask(self._addition(1))).outcome != "ok":
                return

    def _addition(self, delta: int) -> Body:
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
        # A correct value is the acknowledged sum plus the sum of any subset of the unknown deltas.
        # `subset_sums` is a bit set: bit `zero_bit + s` is set if some subset has the sum s.
        # The offset `zero_bit` makes room for negative sums.
        zero_bit = sum(-delta for delta in self._unknown_deltas if delta < 0)
        subset_sums = 1 << zero_bit  # the empty subset
        for delta in self._unknown_deltas:
            subset_sums |= (subset_sums << delta) if delta >= 0 else (subset_sums >> -delta)
        for read in reads:
            if read.outcome != "ok":
                findings.add("no_last_read", f"{read.node} did not answer the final read", read)
                continue
            unexplained_sum = read.reply["value"] - self._acknowledged_sum
            bit = zero_bit + unexplained_sum
            is_possible = bit >= 0 and (subset_sums >> bit) & 1
            if not is_possible:
                text = (
                    f"{read.node} returned {read.reply['value']}; {self._acknowledged_sum} was acknowledged"
                )
                if self._unknown_deltas:
                    text += f", and {len(self._unknown_deltas)} additions have no outcome"
                findings.add("wrong_sum", text, read)
        return findings


class GrowOnlyCounter(Counter):
    deltas = range(6)
