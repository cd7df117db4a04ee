"""Maelstrom's workloads of transactions: ``txn-list-append`` on lists, ``txn-rw-register`` on registers.

A transaction is a series of steps: reads, ``["r", key, None]``, and either ``["append", key, value]`` or
``["w", key, value]``. The reply repeats the steps, with what was read in place of each None.
"""

import random
from typing import Any, ClassVar

import msgspec

from consensus.course.maelstrom.operations import Body, Operation
from consensus.course.maelstrom.workloads import register_order
from consensus.course.maelstrom.workloads.base import DEFAULTS, KeyPool, Options, Workload
from consensus.course.maelstrom.workloads.list_order import STRICT, Model, judge


class TxnOk(msgspec.Struct):
    txn: list[tuple[str, Any, Any]]


class Transactions(Workload):
    replies: ClassVar = {"txn": TxnOk}
    model: Model = STRICT
    write_action = "append"
    read_type: ClassVar[type] = list

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self._keys = KeyPool(rng, options.key_count, options.max_writes_per_key)
        self._operations: list[Operation] = []

    def request(self) -> Body:
        length = self.rng.randint(1, self.options.max_txn_length)
        return {"type": "txn", "txn": [self._random_step() for _ in range(length)]}

    def _random_step(self) -> list[Any]:
        if self.rng.random() < 0.5:
            return ["r", self._keys.key(), None]
        return [self.write_action, *self._keys.write()]

    def answered(self, operation: Operation) -> None:
        if not _reply_matches_request(operation, self.read_type):
            message = f"{operation.node} returned a different transaction from the one it was sent"
            self.findings.add("malformed_reply", message, operation)
            operation.outcome = "info"  # Maelstrom's term for an unknown outcome
        self._operations.append(operation)

    def unanswered(self, operation: Operation) -> None:
        self._operations.append(operation)

    def check(self) -> None:
        judge(self._operations, self.model, self.findings)


class RegisterTransactions(Transactions):
    write_action = "w"
    read_type = object

    def check(self) -> None:
        register_order.judge(self._operations, self.model, self.findings)


def _reply_matches_request(operation: Operation, read_type: type) -> bool:
    """Whether the reply repeats the steps of the request, with a ``read_type`` or None for each read."""
    requested_steps, returned_steps = operation.request["txn"], operation.reply["txn"]
    if len(requested_steps) != len(returned_steps):
        return False
    for (action, key, value), (returned_action, returned_key, returned_value) in zip(
        requested_steps, returned_steps, strict=True
    ):
        if (action, key) != (returned_action, returned_key):
            return False
        if action == "r":
            is_valid = returned_value is None or isinstance(returned_value, read_type)
        else:
            is_valid = returned_value == value
        if not is_valid:
            return False
    return True
