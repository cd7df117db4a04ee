"""Maelstrom's workloads ``g-set`` (grow-only set) and ``broadcast``.

In both, clients add values and read them back. Every added value must eventually be in every node's set.
"""

import random
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation, quantiles_ms, quantiles_text
from consensus.course.maelstrom.workloads.base import DEFAULTS, Options, Workload

LISTED_MAX: Final = 8


class Done(msgspec.Struct): ...


class BroadcastRead(msgspec.Struct):
    messages: list[Any] | None  # Go writes an empty list as null


class SetRead(msgspec.Struct):
    value: list[Any] | None


class GrowOnlySet(Workload):
    """A set that only grows. Values are consecutive integers, starting at 0."""

    replies: ClassVar[Mapping[str, type[msgspec.Struct]]] = {"add": Done, "read": SetRead}
    has_final_reads = True
    add_type = "add"
    add_field = "element"
    read_field = "value"

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self._next_value = 0
        self._refused_values: set[int] = set()
        self._present_since_ns: dict[int, int] = {}
        """Values that are in the set, with the first time at which that was certain."""
        self._last_missed_ns: dict[int, int] = {}
        """For each value in the set, the start time of the latest read that missed it."""

    def request(self) -> Body:
        if self._next_value and self.rng.random() < 0.5:  # a run without a value would show nothing
            return {"type": "read"}
        self._next_value += 1
        return {"type": self.add_type, self.add_field: self._next_value - 1}

    def unanswered(self, operation: Operation) -> None:
        if operation.outcome == "fail" and operation.kind == self.add_type:
            self._refused_values.add(operation.request[self.add_field])

    def answered(self, operation: Operation) -> None:
        if operation.kind == self.add_type:
            self._present_since_ns.setdefault(operation.request[self.add_field], operation.end_ns)
            return
        returned_values = operation.reply[self.read_field] or []
        valid_values = self._valid_values(operation)
        invented_values = [
            value for value in returned_values if type(value) is not int or not 0 <= value < self._next_value
        ]
        refused_values = sorted(valid_values & self._refused_values)
        for kind, wrong_values, explanation in (
            ("invented_value", invented_values, "which no client sent"),
            ("refused_value", refused_values, "whose request was answered with an error"),
        ):
            if wrong_values:
                self.findings.add(
                    kind, f"{operation.node} returned {_values_text(wrong_values)}, {explanation}"
                )
        # `valid_values` is a set, so it counts a repeated value only once.
        if len(returned_values) > len(valid_values) + len(invented_values):
            self.findings.add("duplicate_value", f"{operation.node} returned a value twice", operation)
        for value in valid_values - self._present_since_ns.keys():
            self._present_since_ns[value] = operation.end_ns
        # A read has missed a value only if the value was in the set before the read began.
        for value in self._present_since_ns.keys() - valid_values:
            if self._present_since_ns[value] < operation.begin_ns:
                self._last_missed_ns[value] = max(operation.begin_ns, self._last_missed_ns.get(value, 0))

    def _valid_values(self, read: Operation) -> set[int]:
        return {
            value
            for value in read.reply[self.read_field] or []
            if type(value) is int and 0 <= value < self._next_value
        }

    def check_final_reads(self, reads: Sequence[Operation]) -> Findings:
        findings = Findings()
        for read in reads:
            if read.outcome != "ok":
                findings.add("no_last_read", f"{read.node} did not answer the final read", read)
                continue
            lost_values = sorted(
                value
                for value in self._present_since_ns.keys() - self._valid_values(read)
                if self._present_since_ns[value] < read.begin_ns
            )
            if lost_values:
                value_count = len(self._present_since_ns)
                lost_text = _values_text(lost_values)
                text = f"{read.node} lacks {len(lost_values):,} of {value_count:,} values: {lost_text}"
                findings.add("lost_value", text, read)
        return findings

    def latencies_ms(self) -> dict[str, dict[str, float]]:
        # A value's delay lasts from when it was known to be in the set until the last read that missed it.
        delays_ns = [
            max(0, self._last_missed_ns.get(value, 0) - present_since_ns)
            for value, present_since_ns in self._present_since_ns.items()
        ]
        return {"stable": quantiles_ms(delays_ns)} if delays_ns else {}

    def figures(self) -> dict[str, str]:
        stable = self.latencies_ms().get("stable")
        return (
            {"returned by every read after": f"{quantiles_text(stable)} (stable-latencies)"} if stable else {}
        )


class Broadcast(GrowOnlySet):
    """The same checks as for a set: every node must eventually receive every message."""

    replies: ClassVar = {"broadcast": Done, "read": BroadcastRead}
    add_type, add_field, read_field = "broadcast", "message", "messages"


def _values_text(values: Sequence[Any]) -> str:
    remainder_text = f" and {len(values) - LISTED_MAX:,} more" if len(values) > LISTED_MAX else ""
    return (
        ", ".join(msgspec.json.encode(value).decode()[:40] for value in values[:LISTED_MAX]) + remainder_text
    )
