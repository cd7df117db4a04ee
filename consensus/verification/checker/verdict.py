"""The result of checking a history of operations: the anomalies that were found, with their evidence."""

from typing import Any

import msgspec


class Anomaly(msgspec.Struct, frozen=True):
    """A finding that is impossible in a strictly serializable bank.

    Attributes:
        kind: the name of the anomaly; docs/explanation/checker.md lists the names.
        text: a sentence that says what is wrong.
        evidence: descriptions of the operations that prove the anomaly. If they form a cycle, each
            description also says why the operation precedes the next.
    """

    kind: str
    text: str
    evidence: tuple[str, ...] = ()


class Verdict(msgspec.Struct, frozen=True):
    """The verdict on one history.

    Attributes:
        operations: the number of operations in the history.
        outcomes: the number of operations with each outcome.
    """

    operations: int
    outcomes: dict[str, int]
    anomalies: list[Anomaly]

    @property
    def ok(self) -> bool:
        return not self.anomalies

    def to_json(self) -> dict[str, Any]:
        """The verdict as a JSON object, which the command line option ``--json`` prints."""
        return {"verdict": "ok" if self.ok else "violation", **msgspec.to_builtins(self)}

    def text_lines(self) -> list[str]:
        """The verdict as lines of text. The anomaly with the shortest evidence comes first."""
        counts = ", ".join(f"{count} {outcome}" for outcome, count in sorted(self.outcomes.items()))
        lines = [f"{'ok' if self.ok else 'violation'}: {self.operations} operations ({counts})"]
        for anomaly in sorted(self.anomalies, key=lambda anomaly: len(anomaly.evidence)):
            lines.append(f"{anomaly.kind}: {anomaly.text}")
            lines += [f"  {line}" for line in anomaly.evidence]
        return lines
