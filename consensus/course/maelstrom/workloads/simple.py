"""The workloads ``echo`` and ``unique-ids``, whose answers can be judged as soon as they arrive."""

from __future__ import annotations

import random
from hashlib import blake2b
from typing import Any, ClassVar

import msgspec

from consensus.course.maelstrom.operations import Body, Operation, short
from consensus.course.maelstrom.workloads.base import Workload


class EchoOk(msgspec.Struct):
    echo: Any


class GenerateOk(msgspec.Struct):
    id: Any


class Echo(Workload):
    """A node answers with the value that it was sent."""

    replies: ClassVar = {"echo": EchoOk}

    def request(self) -> Body:
        return {"type": "echo", "echo": f"Please echo {self.rng.randrange(1_000)}"}

    def answered(self, operation: Operation) -> None:
        if operation.reply["echo"] != operation.request["echo"]:
            self.findings.add("wrong_echo", f"{operation.node} returned a different value", operation)


class UniqueIds(Workload):
    """A node answers with an id that no node has returned before."""

    replies: ClassVar = {"generate": GenerateOk}

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        super().__init__(rng, concurrency)
        self._node_by_digest: dict[bytes, str] = {}
        """The node that returned each id, by a digest of the id."""

    def request(self) -> Body:
        return {"type": "generate"}

    def answered(self, operation: Operation) -> None:
        value = operation.reply["id"]
        digest = blake2b(msgspec.json.encode(value, order="sorted"), digest_size=16).digest()
        earlier_node = self._node_by_digest.get(digest)
        if earlier_node is not None:
            text = (
                f"{operation.node} returned the id {short(value)}, which {earlier_node} had returned before"
            )
            self.findings.add("duplicate_id", text, operation)
        self._node_by_digest[digest] = operation.node
