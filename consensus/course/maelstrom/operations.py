"""The requests of Maelstrom clients with their outcomes, and the anomalies that are found in them."""

from __future__ import annotations

from collections import Counter
from typing import Any, Final, Literal, Protocol

import msgspec

from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.verdict import Anomaly

Body = dict[str, Any]
"""The body of a message: ``type`` and further fields."""
TEXT_MAX: Final = 200
DESCRIBED_PER_KIND: Final = 3
"""How many findings of each kind are described; the rest are only counted."""
DEFINITE_ERROR_CODES: Final = frozenset((1, 10, 11, 12, 14, 20, 21, 22, 30))
"""Error codes that mean that a request has had no effect and never will."""
KEY_MISSING: Final = 20
"""Error code for a key that does not exist."""


class Operation(msgspec.Struct, eq=False):
    """A request and its outcome. Times are nanoseconds since the start of the run.

    Attributes:
        outcome: ``ok``, ``fail`` (it had no effect) or ``info`` (it may take effect at any time, or never).
        reply: the body of the answer, which may be an error; empty if there was no answer.
    """

    client: str
    node: str
    request: Body
    begin_ns: int
    end_ns: int = FOREVER_NS
    outcome: Literal["ok", "fail", "info"] = "info"
    reply: Body = {}

    @property
    def kind(self) -> str:
        return str(self.request["type"])

    @property
    def last_ns(self) -> int:
        """The time of its answer, or else of its request."""
        return self.begin_ns if self.end_ns == FOREVER_NS else self.end_ns

    def answer(self, reply: Body, now_ns: int) -> None:
        """Record the answer; an error that is not in ``DEFINITE_ERROR_CODES`` leaves the outcome unknown."""
        self.reply = reply
        if reply.get("type") != "error":
            self.outcome, self.end_ns = "ok", now_ns
        elif reply.get("code") in DEFINITE_ERROR_CODES:
            self.outcome, self.end_ns = "fail", now_ns

    def describe(self) -> str:
        """Describe the operation in one line, for the evidence of an anomaly."""
        end = "no outcome" if self.end_ns == FOREVER_NS else f"{self.end_ns / 1e9:.3f} s"
        request = short(self.request)
        reply = short(self.reply) if self.reply else "nothing"
        return f"{self.client} to {self.node}, {self.begin_ns / 1e9:.3f} s to {end}: {request} → {reply}"


def short(value: Any) -> str:
    """A JSON value on one line, without message ids, truncated to ``TEXT_MAX``."""
    if isinstance(value, dict):
        value = {name: part for name, part in value.items() if name not in ("msg_id", "in_reply_to")}
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}…"


class Evidence(Protocol):
    """An operation, optionally with an explanation."""

    @property
    def last_ns(self) -> int:
        """The time of the operation's latest event."""

    def describe(self) -> str:
        """Describe the operation in one line."""


class Findings:
    """Collects anomalies, keeping the first few of each kind with their evidence.

    Attributes:
        times_ns: for each anomaly, the time of the last operation in its evidence; 0 if it has none.
    """

    def __init__(self) -> None:
        self.anomalies: list[Anomaly] = []
        self.times_ns: list[int] = []
        self.counts: Counter[str] = Counter()

    def add(self, kind: str, text: str, *evidence: Evidence) -> None:
        self.counts[kind] += 1
        if self.counts[kind] <= DESCRIBED_PER_KIND:
            self.anomalies.append(Anomaly(kind, text, tuple(item.describe() for item in evidence)))
            self.times_ns.append(max((item.last_ns for item in evidence), default=0))

    def take(self, others: Findings) -> None:
        """Add all of ``others``."""
        self.anomalies += others.anomalies
        self.times_ns += others.times_ns
        self.counts += others.counts
