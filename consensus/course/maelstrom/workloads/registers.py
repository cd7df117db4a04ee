"""The workload ``lin-kv``: the reads, writes and compare-and-sets on each key must be linearizable."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Any, ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import KEY_MISSING, Body, Operation
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.sets import Done
from consensus.verification.checker.search import order_exists

VALUES: Final = 5
"""Clients write the integers from 0 up to, but not including, this number."""
OPERATIONS_MAX: Final = 60
UNKNOWN_MAX: Final = 4
"""A key is retired after ``OPERATIONS_MAX`` operations, or after ``UNKNOWN_MAX`` with unknown outcomes."""
CLIENTS_PER_KEY: Final = 5
STATES_MAX: Final = 200_000
"""The search for an order of a key's operations gives up after this many states."""
EVIDENCE_MAX: Final = 12


class Value(msgspec.Struct):
    value: Any


class Key:
    """A key in use. ``unknown_count`` counts its requests with an unknown outcome."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.request_count = self.unknown_count = 0
        self.value = 0
        """The last value that a client has seen or written; most ``cas`` requests expect it."""


class Registers(Workload):
    """Clients send reads, writes and compare-and-sets, to a few keys at a time."""

    replies: ClassVar = {"read": Value, "write": Done, "cas": Done}
    timeout_s = 2.0

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        count = max(2, math.ceil(concurrency / CLIENTS_PER_KEY))
        self._keys = [Key(number) for number in range(count)]
        self._keys_created = count
        self._operations: dict[int, list[Operation]] = {}
        self._undecided_keys = 0

    def request(self) -> Body:
        index = self.rng.randrange(len(self._keys))
        key = self._keys[index]
        if key.request_count >= OPERATIONS_MAX or key.unknown_count >= UNKNOWN_MAX:
            key = self._keys[index] = Key(self._keys_created)
            self._keys_created += 1
        key.request_count += 1
        chance, value = self.rng.random(), self.rng.randrange(VALUES)
        # Half of the requests are reads, a quarter writes and a quarter cas. A key's first one is a write.
        if chance < 0.5 and key.request_count > 1:
            return {"type": "read", "key": key.number}
        if chance < 0.75 or key.request_count == 1:
            return {"type": "write", "key": key.number, "value": value}
        expected = key.value if self.rng.random() < 0.7 else self.rng.randrange(VALUES)
        return {"type": "cas", "key": key.number, "from": expected, "to": value}

    def answered(self, operation: Operation) -> None:
        self._remember(operation)
        key, request = self._active_key(operation), operation.request
        written = request.get("value", request.get("to"))  # by a write or by a cas
        value = operation.reply["value"] if operation.kind == "read" else written
        if key is not None and type(value) is int:
            key.value = value

    def unanswered(self, operation: Operation) -> None:
        if operation.kind == "read":
            if operation.reply.get("code") == KEY_MISSING:
                self._remember(operation)  # the read observed that the key does not exist
        elif operation.outcome == "info":
            self._remember(operation)
            key = self._active_key(operation)
            if key is not None:
                key.unknown_count += 1

    def _remember(self, operation: Operation) -> None:
        self._operations.setdefault(operation.request["key"], []).append(operation)

    def _active_key(self, operation: Operation) -> Key | None:
        return next((key for key in self._keys if key.number == operation.request["key"]), None)

    def check(self) -> None:
        for key, operations in sorted(self._operations.items()):
            is_linearizable = linearizable(operations)
            self._undecided_keys += is_linearizable is None
            if is_linearizable is False:
                prefix = minimal_counterexample(operations)
                text = f"no order of the operations on key {key} explains all answers and respects real time"
                self.findings.add("not_linearizable", text, *prefix[-EVIDENCE_MAX:])

    def figures(self) -> dict[str, str]:
        figures = {"keys judged": f"{len(self._operations) - self._undecided_keys:,}"}
        if self._undecided_keys:
            figures["keys with too many concurrent operations to judge"] = f"{self._undecided_keys:,}"
        return figures


def linearizable(operations: Sequence[Operation]) -> bool | None:
    """Whether operations on one register are linearizable; None if the search takes too long."""
    # The state is the value in a 1-tuple, because `_apply` returns a bare None for a contradiction.
    unwritten = (None,)
    return order_exists(operations, _has_outcome, unwritten, _apply, lambda state: state, STATES_MAX)


def _has_outcome(operation: Operation) -> bool:
    return operation.outcome != "info"


def _apply(operation: Operation, state: tuple[Any]) -> tuple[Any] | None:
    """The register's state after an operation; None if the operation's answer contradicts ``state``."""
    request = operation.request
    if operation.kind == "read":
        return state if state == (operation.reply.get("value"),) else None
    if operation.kind == "write":
        return (request["value"],)
    return (request["to"],) if state == (request["from"],) else None


def minimal_counterexample(operations: Sequence[Operation]) -> list[Operation]:
    """The shortest prefix of the history that no order explains, without the reads that do not matter."""
    prefix = list(operations)
    for end_ns in sorted(operation.end_ns for operation in operations if _has_outcome(operation)):
        prefix = [_until(operation, end_ns) for operation in operations if operation.begin_ns <= end_ns]
        prefix = [operation for operation in prefix if operation.kind != "read" or _has_outcome(operation)]
        if linearizable(prefix) is False:
            break
    for read in [operation for operation in prefix if operation.kind == "read"]:
        without_read = [operation for operation in prefix if operation is not read]
        if linearizable(without_read) is False:
            prefix = without_read
    return sorted(prefix, key=lambda operation: operation.begin_ns)


def _until(operation: Operation, end_ns: int) -> Operation:
    """The operation as it was known at ``end_ns``."""
    if operation.end_ns <= end_ns:
        return operation
    return Operation(operation.client, operation.node, operation.request, operation.begin_ns)
