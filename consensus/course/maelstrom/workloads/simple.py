"""The Maelstrom workloads ``echo`` and ``unique-ids``. Each answer is checked as soon as it arrives."""

import random
from hashlib import blake2b
from typing import Any, ClassVar

import msgspec

from consensus.course.maelstrom.operations import Body, Operation, compact_json
from consensus.course.maelstrom.workloads.base import DEFAULTS, Options, Workload


class EchoOk(msgspec.Struct):
    echo: Any


class GenerateOk(msgspec.Struct):
    id: Any


class Echo(Workload):
    replies: ClassVar = {"echo": EchoOk}
    availability = 1.0  # to Maelstrom, an echo that does not come back is a wrong one

    def request(self) -> Body:
        return {"type": "echo", "echo": f"Please echo {self.rng.randrange(1_000)}"}

    def answered(self, operation: Operation) -> None:
        if operation.reply["echo"] != operation.request["echo"]:
            self.findings.add("wrong_echo", f"{operation.node} returned a different value", operation)


class UniqueIds(Workload):
    replies: ClassVar = {"generate": GenerateOk}

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self._node_by_digest: dict[bytes, str] = {}

    def request(self) -> Body:
        return {"type": "generate"}

    def answered(self, operation: Operation) -> None:
        generated_id = operation.reply["id"]
        # An id may be any JSON value. With sorted keys, equal objects have the same digest.
        digest = blake2b(msgspec.json.encode(generated_id, order="sorted"), digest_size=16).digest()
        earlier_node = self._node_by_digest.get(digest)
        if earlier_node is not None:
            message = (
                f"{operation.node} returned the id {compact_json(generated_id)}, "
                f"which {earlier_node} had returned before"
            )
            self.findings.add("duplicate_id", message, operation)
        self._node_by_digest[digest] = operation.node
