"""The base class of all Maelstrom workloads."""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import ClassVar

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation


class Workload(ABC):
    """Generates the requests of a run and judges the answers.

    A workload's memory use is proportional to the number of requests.

    Attributes:
        replies: for each type of request, a struct with the fields that its answer must have.
        timeout_s: the request timeout, after which the outcome is unknown.
        final_request: an optional read that is sent to every node after the load. It is repeated until
            :meth:`check_final_reads` finds no anomaly, or the time for the nodes to converge is up.
        concurrency: the number of clients.
        findings: the anomalies found so far.
    """

    replies: ClassVar[Mapping[str, type[msgspec.Struct]]]
    timeout_s: ClassVar[float] = 5.0
    final_request: ClassVar[Body | None] = None

    def __init__(self, rng: random.Random, concurrency: int) -> None:
        self.rng = rng
        self.concurrency = concurrency
        self.findings = Findings()

    @abstractmethod
    def request(self) -> Body:
        """Generate the body of the next request. The client adds ``msg_id``."""

    def record(self, operation: Operation) -> None:
        """Judge an operation now, or store it for :meth:`check`. Called after its answer or its timeout."""
        if operation.outcome == "ok" and self._check_reply_format(operation):
            self.answered(operation)
        else:
            self.unanswered(operation)

    @abstractmethod
    def answered(self, operation: Operation) -> None:
        """Handle a successful, well-formed answer."""

    def unanswered(self, operation: Operation) -> None:  # noqa: B027  (many workloads do not need this)
        """Handle an operation without a usable answer: an error, a malformed answer or a timeout."""

    def check_final_reads(self, reads: Sequence[Operation]) -> Findings:
        """Find anomalies in the answers of all nodes to :attr:`final_request`."""
        return Findings()

    def check(self) -> None:  # noqa: B027  (many workloads judge each answer as it comes)
        """Run the checks that need the whole history; called once, after the last operation."""

    def figures(self) -> dict[str, str]:
        """Statistics for the report, as label → formatted value."""
        return {}

    def _check_reply_format(self, operation: Operation) -> bool:
        """Whether the answer has the expected type and fields. If not, add an anomaly."""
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
        return True
