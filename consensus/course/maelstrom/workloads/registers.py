"""Maelstrom's workload ``lin-kv``, in which each key is a register that must be linearizable.

Clients send reads, writes and compare-and-sets (``cas``). To keep the linearizability check fast, a key is
retired after a few dozen operations and replaced by a new one. The outcome ``info`` means that it is unknown
whether an operation took effect.
"""

import math
import random
from collections.abc import Sequence
from typing import Any, ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import DESCRIBED_PER_KIND, KEY_MISSING, Body, Operation
from consensus.course.maelstrom.workloads.base import DEFAULTS, Options, Workload
from consensus.course.maelstrom.workloads.sets import Done
from consensus.verification.checker.search import order_exists

VALUES: Final = 5
OPERATIONS_MAX: Final = 60
UNKNOWN_MAX: Final = 4
CLIENTS_PER_KEY: Final = 5
STATES_MAX: Final = 200_000
EVIDENCE_MAX: Final = 12


class RegisterRead(msgspec.Struct):
    value: Any


class Key:
    def __init__(self, number: int) -> None:
        self.number = number
        self.request_count = self.unknown_count = 0
        self.value = 0
        """The last value that a client has seen or written; most ``cas`` requests use it as ``from``."""


class Registers(Workload):
    replies: ClassVar = {"read": RegisterRead, "write": Done, "cas": Done}

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self.timeout_s = max(1.0, 10 * options.latency_ms / 1e3)
        active_key_count = max(2, math.ceil(concurrency / CLIENTS_PER_KEY))
        self._active_keys = [Key(number) for number in range(active_key_count)]
        self._next_key_number = active_key_count
        self._operations_by_key: dict[int, list[Operation]] = {}
        self._undecided_key_count = 0

    def request(self) -> Body:
        index = self.rng.randrange(len(self._active_keys))
        key = self._active_keys[index]
        if key.request_count >= OPERATIONS_MAX or key.unknown_count >= UNKNOWN_MAX:
            key = self._active_keys[index] = Key(self._next_key_number)
            self._next_key_number += 1
        key.request_count += 1
        type_draw, value = self.rng.random(), self.rng.randrange(VALUES)
        # Half of the requests are reads, a quarter are writes, and a quarter are compare-and-sets.
        # The first request on a key is always a write.
        if type_draw < 0.5 and key.request_count > 1:
            return {"type": "read", "key": key.number}
        if type_draw < 0.75 or key.request_count == 1:
            return {"type": "write", "key": key.number, "value": value}
        expected = key.value if self.rng.random() < 0.7 else self.rng.randrange(VALUES)
        return {"type": "cas", "key": key.number, "from": expected, "to": value}

    def answered(self, operation: Operation) -> None:
        self._add_to_history(operation)
        key, request = self._active_key(operation), operation.request
        written_value = request.get("value", request.get("to"))  # by a write or by a cas
        value = operation.reply["value"] if operation.kind == "read" else written_value
        if key is not None and type(value) is int:
            key.value = value

    def unanswered(self, operation: Operation) -> None:
        if operation.kind == "read":
            if operation.reply.get("code") == KEY_MISSING:
                self._add_to_history(operation)  # the read observed that the key does not exist
        elif operation.outcome == "info":
            self._add_to_history(operation)
            key = self._active_key(operation)
            if key is not None:
                key.unknown_count += 1

    def _add_to_history(self, operation: Operation) -> None:
        self._operations_by_key.setdefault(operation.request["key"], []).append(operation)

    def _active_key(self, operation: Operation) -> Key | None:
        return next((key for key in self._active_keys if key.number == operation.request["key"]), None)

    def check(self) -> None:
        for key, operations in sorted(self._operations_by_key.items()):
            is_linearizable = linearizable(operations)
            if is_linearizable is None:  # the search gave up
                self._undecided_key_count += 1
            elif not is_linearizable:
                is_shown = self.findings.counts["not_linearizable"] < DESCRIBED_PER_KIND
                counterexample = minimal_counterexample(operations) if is_shown else []
                text = f"no order of the operations on key {key} explains all answers and respects real time"
                self.findings.add("not_linearizable", text, *counterexample[-EVIDENCE_MAX:])
        if self._undecided_key_count:
            self.findings.doubts.append(
                f"{self._undecided_key_count:,} keys had too many concurrent operations to judge; "
                "lower --concurrency"
            )

    def figures(self) -> dict[str, str]:
        figures = {"keys judged": f"{len(self._operations_by_key) - self._undecided_key_count:,}"}
        if self._undecided_key_count:
            figures["keys with too many concurrent operations to judge"] = f"{self._undecided_key_count:,}"
        return figures


def linearizable(operations: Sequence[Operation]) -> bool | None:
    """Whether operations on one register are linearizable; None if the search takes too long."""
    # The state is the register's value, wrapped in a 1-tuple. This distinguishes a register that was never
    # written, `(None,)`, from the bare None with which `_apply` reports a contradiction.
    initial_state = (None,)
    return order_exists(
        operations, _has_known_outcome, initial_state, _apply, lambda state: state, STATES_MAX
    )


def _has_known_outcome(operation: Operation) -> bool:
    return operation.outcome != "info"


def _apply(operation: Operation, state: tuple[Any]) -> tuple[Any] | None:
    """The register's state after an operation; None if the operation's answer contradicts ``state``."""
    request = operation.request
    if operation.kind == "read":
        return state if state == (operation.reply.get("value"),) else None
    if operation.kind == "write":
        return (request["value"],)
    assert operation.kind == "cas", operation.kind
    return (request["to"],) if state == (request["from"],) else None


def minimal_counterexample(operations: Sequence[Operation]) -> list[Operation]:
    """Shrink a history that is not linearizable to a small part that still shows the violation."""
    prefix = list(operations)
    # Find the shortest prefix in time that is not linearizable.
    for cutoff_ns in sorted(operation.end_ns for operation in operations if _has_known_outcome(operation)):
        prefix = [
            _as_known_at(operation, cutoff_ns) for operation in operations if operation.begin_ns <= cutoff_ns
        ]
        prefix = [
            operation for operation in prefix if operation.kind != "read" or _has_known_outcome(operation)
        ]
        if linearizable(prefix) is False:
            break
    # Drop each read that is not needed for the violation.
    for read in [operation for operation in prefix if operation.kind == "read"]:
        without_read = [operation for operation in prefix if operation is not read]
        if linearizable(without_read) is False:
            prefix = without_read
    return sorted(prefix, key=lambda operation: operation.begin_ns)


def _as_known_at(operation: Operation, cutoff_ns: int) -> Operation:
    """The operation as it was known at ``cutoff_ns``: if its answer came later, its outcome is unknown."""
    if operation.end_ns <= cutoff_ns:
        return operation
    return Operation(operation.client, operation.node, operation.request, operation.begin_ns)
