"""The Maelstrom workload ``txn-list-append``: transactions that read lists and append to them.

Each key holds a list. A transaction is a series of steps, each either ``["r", key, None]`` (a read) or
``["append", key, value]``. The reply repeats the steps, with the list that was read in place of each None.
"""

from __future__ import annotations

import random
from typing import Any, ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import Body, Operation
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.list_order import STRICT, Model, judge

ACTIVE_KEYS: Final = 5
"""The number of keys that are in use at any time."""
APPENDS_MAX: Final = 16
"""A key is replaced by a new one after this many appends."""
STEPS_MAX: Final = 4
"""The maximum number of steps in a transaction."""


class TxnOk(msgspec.Struct):
    txn: list[tuple[str, Any, Any]]


class Transactions(Workload):
    """Generates random transactions, and checks their history against the consistency model ``model``.

    Each value is appended to a list at most once, so that the lists show the order of the transactions.
    """

    replies: ClassVar = {"txn": TxnOk}
    model: Model = STRICT

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        self._active_keys = list(range(ACTIVE_KEYS))
        self._keys_created = ACTIVE_KEYS
        self._append_counts = dict.fromkeys(self._active_keys, 0)
        self._operations: list[Operation] = []

    def request(self) -> Body:
        return {"type": "txn", "txn": [self._random_step() for _ in range(self.rng.randint(1, STEPS_MAX))]}

    def _random_step(self) -> list[Any]:
        index = self.rng.randrange(ACTIVE_KEYS)
        key = self._active_keys[index]
        if self.rng.random() < 0.5:
            return ["r", key, None]
        self._append_counts[key] += 1
        step = ["append", key, self._append_counts[key]]
        if self._append_counts[key] == APPENDS_MAX:
            new_key = self._keys_created
            del self._append_counts[key]
            self._active_keys[index] = new_key
            self._append_counts[new_key] = 0
            self._keys_created += 1
        return step

    def answered(self, operation: Operation) -> None:
        if _reply_matches_request(operation):
            self._operations.append(operation)
            return
        message = f"{operation.node} returned a different transaction from the one it was sent"
        self.findings.add("malformed_reply", message, operation)
        operation.outcome = "info"  # Maelstrom's term for an unknown outcome
        self._operations.append(operation)

    def unanswered(self, operation: Operation) -> None:
        self._operations.append(operation)

    def check(self) -> None:
        judge(self._operations, self.model, self.findings)


def _reply_matches_request(operation: Operation) -> bool:
    """Whether the reply repeats the steps of the request, with a list or None as the result of each read."""
    requested_steps, returned_steps = operation.request["txn"], operation.reply["txn"]
    if len(requested_steps) != len(returned_steps):
        return False
    for (action, key, value), (returned_action, returned_key, returned_value) in zip(
        requested_steps, returned_steps, strict=True
    ):
        if (action, key) != (returned_action, returned_key):
            return False
        if action == "r":
            is_valid = returned_value is None or isinstance(returned_value, list)
        else:
            is_valid = returned_value == value
        if not is_valid:
            return False
    return True
