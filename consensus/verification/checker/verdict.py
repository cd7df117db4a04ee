"""The result of a check: anomalies, each with a counterexample in words."""

from __future__ import annotations

from typing import Any

import msgspec


class Anomaly(msgspec.Struct, frozen=True):
    """A finding that is impossible in a strictly serializable bank.

    Attributes:
        kind: the name of the anomaly; docs/explanation/checker.md lists the names.
        text: a sentence that says what is wrong.
        evidence: the operations that prove it, each with the reason why it precedes the next.
    """

    kind: str
    text: str
    evidence: tuple[str, ...] = ()


class Verdict(msgspec.Struct, frozen=True):
    """The verdict on one history, with counts of its operations."""

    operations: int
    outcomes: dict[str, int]
    anomalies: list[Anomaly]

    @property
    def ok(self) -> bool:
        return not self.anomalies

    def to_json(self) -> dict[str, Any]:
        """The output of ``--json``."""
        return {"verdict": "ok" if self.ok else "violation", **msgspec.to_builtins(self)}

    def words(self) -> list[str]:
        """The verdict as text; the smallest counterexample comes first."""
        counts = ", ".join(f"{count} {name}" for name, count in sorted(self.outcomes.items()))
        lines = [f"{'ok' if self.ok else 'violation'}: {self.operations} operations ({counts})"]
        for anomaly in sorted(self.anomalies, key=lambda anomaly: len(anomaly.evidence)):
            lines.append(f"{anomaly.kind}: {anomaly.text}")
            lines += [f"  {line}" for line in anomaly.evidence]
        return lines
