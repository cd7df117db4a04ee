"""The base class of all Maelstrom workloads."""

import asyncio
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import accumulate
from typing import ClassVar, Final

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation

type Ask = Callable[[Body], Awaitable[Operation]]
"""Sends a request from one client to one node, and returns it with its outcome, already recorded."""
RETRY_S: Final = 0.25
ENVELOPE_FIELDS: Final = ("type", "msg_id", "in_reply_to")


class Options(msgspec.Struct, frozen=True):
    """The options that determine which requests a workload generates. The defaults are Maelstrom's."""

    key_count: int = 10
    max_txn_length: int = 4
    max_writes_per_key: int = 16
    latency_ms: float = 0.0


DEFAULTS: Final = Options()


class Workload(ABC):
    """Generates the requests of a run and judges the answers.

    A workload's memory use is proportional to the number of requests.

    Attributes:
        replies: for each type of request, a struct with the fields that its answer must have.
        timeout_s: the request timeout, after which the outcome is unknown.
        availability: the share of requests that must succeed, unless the user names one.
        has_final_reads: whether the nodes get time to converge after the load, for :meth:`read_finally`.
    """

    replies: ClassVar[Mapping[str, type[msgspec.Struct]]]
    timeout_s = 5.0
    availability: ClassVar[float | None] = None
    has_final_reads: ClassVar[bool] = False
    final_request: ClassVar[Body] = {"type": "read"}

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        self.rng = rng
        self.concurrency = concurrency
        self.options = options
        self.findings = Findings()

    @abstractmethod
    def request(self) -> Body: ...

    async def take_turn(self, client: str, ask: Ask) -> None:
        await ask(self.request())

    async def end_load(self, ask: Ask) -> None:  # noqa: B027  (most workloads end as they go on)
        """Send last requests to one node, after all faults are repaired."""

    async def read_finally(self, nodes: Sequence[Ask], patience_s: float) -> Findings:
        """After the load, read from each node, and return the anomalies in these final reads.

        A read that fails or times out is retried for up to ``patience_s``. A successful read is never
        repeated.
        """
        give_up_s = time.monotonic() + patience_s

        async def first_answer(ask: Ask) -> Operation:
            while True:
                read = await ask(self.final_request)
                if read.outcome == "ok" or time.monotonic() >= give_up_s:
                    return read
                await asyncio.sleep(RETRY_S)

        return self.check_final_reads(await asyncio.gather(*map(first_answer, nodes)))

    def record(self, operation: Operation) -> None:
        """Judge an operation now, or store it for :meth:`check`. Called after its answer or its timeout."""
        if operation.outcome == "ok" and self._check_reply_format(operation):
            self.answered(operation)
        else:
            self.unanswered(operation)

    @abstractmethod
    def answered(self, operation: Operation) -> None: ...

    def unanswered(self, operation: Operation) -> None:  # noqa: B027  (many workloads do not need this)
        """Handle an operation without a usable answer: an error, a malformed answer or a timeout."""

    def check_final_reads(self, reads: Sequence[Operation]) -> Findings:
        return Findings()

    def check(self) -> None:  # noqa: B027  (many workloads judge each answer as it comes)
        """Run the checks that need the whole history; called once, after the last operation."""

    def figures(self) -> dict[str, str]:
        return {}

    def latencies_ms(self) -> dict[str, dict[str, float]]:
        """Quantiles of the delays that only this workload measures, by name. By default there are none.

        An example is the time until an added value appears in every read.
        """
        return {}

    def _check_reply_format(self, operation: Operation) -> bool:
        expected_type = f"{operation.kind}_ok"
        try:
            if operation.reply.get("type") != expected_type:
                raise msgspec.ValidationError(f"its type is not {expected_type}")
            msgspec.convert(operation.reply, self.replies[operation.kind])
        except msgspec.ValidationError as error:
            text = f"{operation.node} answered {operation.kind} with a malformed message: {error}"
            self.findings.add("malformed_reply", text, operation)
            operation.outcome = "info"  # Maelstrom's word for an unknown outcome
            return False
        known_fields = (*ENVELOPE_FIELDS, *self.replies[operation.kind].__struct_fields__)
        if extra_fields := ", ".join(name[:40] for name in operation.reply if name not in known_fields):
            rule = f"Maelstrom itself refuses a {expected_type} with fields that it does not know"
            self.findings.remarks.add(rule, extra_fields)
        return True


class KeyPool:
    """Picks the keys for requests from a small, skewed pool, so that requests often conflict.

    Each key in the pool is half as likely as the one before. The values written to a key are 1, 2, 3 and so
    on, so a value identifies its write. After ``writes_max`` writes, a key is replaced by a new one.
    """

    def __init__(self, rng: random.Random, size: int, writes_max: int) -> None:
        self._rng = rng
        self._writes_max = writes_max
        self._keys = list(range(size))
        self._write_counts = [0] * size
        self._cumulative_weights = list(accumulate(0.5**place for place in range(size)))
        self._next_key = size

    def key(self) -> int:
        return self._keys[self._place()]

    def write(self) -> tuple[int, int]:
        place = self._place()
        self._write_counts[place] += 1
        key, value = self._keys[place], self._write_counts[place]
        if value == self._writes_max:  # replaced at once, so that the new key may be read while it is empty
            self._keys[place], self._write_counts[place] = self._next_key, 0
            self._next_key += 1
        return key, value

    def _place(self) -> int:
        return self._rng.choices(range(len(self._keys)), cum_weights=self._cumulative_weights)[0]
