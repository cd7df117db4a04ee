"""The history of a Maelstrom run, and what the checks find in it."""

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, Literal, Protocol

import msgspec

from consensus.course.judge.remarks import Remarks
from consensus.percentiles import percentile
from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.verdict import Anomaly

type Body = dict[str, Any]
TEXT_MAX: Final = 200
DESCRIBED_PER_KIND: Final = 3
"""How many anomalies of each kind are described; the rest are only counted."""
DEFINITE_ERROR_CODES: Final = frozenset((1, 10, 11, 12, 14, 20, 21, 22, 30))
"""Maelstrom's error codes for a request that has had no effect and never will have one."""
KEY_MISSING: Final = 20


class Operation(msgspec.Struct, eq=False):
    """A request and its outcome. Times are nanoseconds since the start of the run.

    Attributes:
        end_ns: when the outcome became known; ``FOREVER_NS`` while it is unknown.
        outcome: ``ok`` (it succeeded), ``fail`` (it had no effect) or ``info``. As in Jepsen, ``info`` means
            that the outcome is unknown: the request may take effect at any time, or never.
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
    def latest_event_ns(self) -> int:
        """When the outcome became known or, if it never did, when the request was sent."""
        return self.begin_ns if self.end_ns == FOREVER_NS else self.end_ns

    def record_answer(self, reply: Body, now_ns: int) -> None:
        self.reply = reply
        if reply.get("type") != "error":
            self.outcome, self.end_ns = "ok", now_ns
        elif isinstance(code := reply.get("code"), int | float) and code in DEFINITE_ERROR_CODES:
            self.outcome, self.end_ns = "fail", now_ns

    def describe(self) -> str:
        end_text = "no outcome" if self.end_ns == FOREVER_NS else f"{self.end_ns / 1e9:.3f} s"
        request = compact_json(self.request)
        reply = compact_json(self.reply) if self.reply else "nothing"
        period = f"{self.begin_ns / 1e9:.3f} s to {end_text}"
        return f"{self.client} to {self.node}, {period}: {request} → {reply}"


def compact_json(value: Any) -> str:
    """Format a JSON value for a report: on one line, without message ids, and cut off at ``TEXT_MAX``."""
    if isinstance(value, dict):
        value = {name: each for name, each in value.items() if name not in ("msg_id", "in_reply_to")}
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}…"


def quantiles_ms(durations_ns: Iterable[int]) -> dict[str, float]:
    ordered = sorted(durations_ns)
    return {
        name: round(percentile(ordered, percent) / 1e6, 2)
        for name, percent in (("median", 50), ("p95", 95), ("p99", 99), ("max", 100))
    }


def quantiles_text(quantiles: dict[str, float]) -> str:
    return ", ".join(f"{name} {value:,.1f} ms" for name, value in quantiles.items())


class Evidence(Protocol):
    """Evidence for an anomaly: an :class:`Operation`, or a wrapper that adds an explanation to one."""

    @property
    def latest_event_ns(self) -> int: ...

    def describe(self) -> str: ...


class Findings:
    """Collects the anomalies that the checks of a run find.

    Attributes:
        counts: the number of anomalies of each kind.
        anomalies: the first few anomalies of each kind.
        times_ns: for each of ``anomalies``, the time of the latest event in its evidence, or 0.
        doubts: sentences on what could not be judged.
    """

    def __init__(self) -> None:
        self.anomalies: list[Anomaly] = []
        self.times_ns: list[int] = []
        self.counts: Counter[str] = Counter()
        self.doubts: list[str] = []
        self.remarks = Remarks()

    def add(self, kind: str, text: str, *evidence: Evidence) -> None:
        self.counts[kind] += 1
        if self.counts[kind] <= DESCRIBED_PER_KIND:
            self.anomalies.append(Anomaly(kind, text, tuple(item.describe() for item in evidence)))
            self.times_ns.append(max((item.latest_event_ns for item in evidence), default=0))

    def merge(self, other: Findings) -> None:
        self.anomalies += other.anomalies
        self.times_ns += other.times_ns
        self.counts += other.counts
