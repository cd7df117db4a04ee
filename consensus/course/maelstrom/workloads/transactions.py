"""The workload ``txn-list-append``: transactions that read lists and append to them."""

from __future__ import annotations

import random
from typing import Any, ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import Body, Operation
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.list_order import STRICT, Model, judge

ACTIVE_KEYS: Final = 5
APPENDS_MAX: Final = 16
"""A key is replaced by a new one after this many appends."""
STEPS_MAX: Final = 4


class TxnOk(msgspec.Struct):
    txn: list[tuple[str, Any, Any]]


class Transactions(Workload):
    """Each value is appended to a list at most once, so that the lists show the order of the transactions."""

    replies: ClassVar = {"txn": TxnOk}
    model: Model = STRICT

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        self._keys = list(range(ACTIVE_KEYS))
        self._keys_created = ACTIVE_KEYS
        self._append_counts = dict.fromkeys(self._keys, 0)
        self._operations: list[Operation] = []

    def request(self) -> Body:
        return {"type": "txn", "txn": [self._step() for _ in range(self.rng.randint(1, STEPS_MAX))]}

    def _step(self) -> list[Any]:
        index = self.rng.randrange(ACTIVE_KEYS)
        key = self._keys[index]
        if self.rng.random() < 0.5:
            return ["r", key, None]
        self._append_counts[key] += 1
        step = ["append", key, self._append_counts[key]]
        if self._append_counts[key] == APPENDS_MAX:
            del self._append_counts[key]
            self._keys[index] = self._keys_created
            self._append_counts[self._keys_created] = 0
            self._keys_created += 1
        return step

    def answered(self, operation: Operation) -> None:
        if _reply_matches_request(operation):
            self._operations.append(operation)
            return
        text = f"{operation.node} returned a different transaction from the one it was sent"
        self.findings.add("malformed_reply", text, operation)
        operation.outcome = "info"
        self._operations.append(operation)

    def unanswered(self, operation: Operation) -> None:
        self._operations.append(operation)

    def check(self) -> None:
        judge(self._operations, self.model, self.findings)


def _reply_matches_request(operation: Operation) -> bool:
    """Whether the answer is the transaction that was sent, with a list for each read."""
    requested, replied = operation.request["txn"], operation.reply["txn"]
    if len(requested) != len(replied):
        return False
    for (function, key, value), (returned_function, returned_key, returned_value) in zip(
        requested, replied, strict=True
    ):
        if (function, key) != (returned_function, returned_key):
            return False
        if function == "r":
            is_valid = returned_value is None or isinstance(returned_value, list)
        else:
            is_valid = returned_value == value
        if not is_valid:
            return False
    return True
