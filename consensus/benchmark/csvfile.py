"""Writes benchmark results as CSV: one row per metric and one per time interval of the run."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from consensus.benchmark.epochs import report
from consensus.files.downloads import csv_text

SCALAR_FIELDS = (
    "throughput_tps",
    "cross_shard_pct",
    "committed",
    "reads",
    "unknown",
    "due",
    "unanswered",
    "unsent",
    "warmup_committed",
    "attempts",
    "duration_s",
    "conserved",
    "replicas_agree",
)


def rows(result: dict[str, Any]) -> list[tuple[str, str, Any]]:
    table: list[tuple[str, str, Any]] = [
        ("parameter", name, value) for name, value in result["parameters"].items()
    ]
    table += [("result", name, result[name]) for name in SCALAR_FIELDS if name in result]
    table += [
        ("explanation", str(number), sentence)
        for number, sentence in enumerate(result.get("explanation", ()), 1)
    ]
    for outcome in ("aborted", "refused"):
        table += [(outcome, reason, count) for reason, count in sorted(result.get(outcome, {}).items())]
    table += [("latency_ms", name, value) for name, value in result["latency_ms"].items()]
    # Each kind of operation, such as reads, gets a section. Results of older releases have no "by_operation".
    metrics_by_kind = {**result["by_kind"], **result.get("by_operation", {})}
    for kind, metrics in metrics_by_kind.items():
        table.append((kind, "throughput_tps", metrics["throughput_tps"]))
        table += [(kind, f"latency_ms.{name}", value) for name, value in metrics["latency_ms"].items()]
    for number, step in enumerate(result.get("sweep", ()), 1):
        table += [(f"sweep {number}", name, value) for name, value in step.items()]
    for name, value in result.get("redistribute", {}).items():
        members = value.items() if isinstance(value, dict) else [("", value)]
        table += [("redistribute", f"{name}.{key}".removesuffix("."), each) for key, each in members]
    about = result.get("about", {})
    table += [("about", name, value) for name, value in about.items() if name != "machine"]
    table += [("machine", name, value) for name, value in about.get("machine", {}).items()]
    bin_ms = result["timeline"]["bin_ms"]
    table += [
        ("timeline", f"{bin_index * bin_ms} ms", count)
        for bin_index, count in enumerate(result["timeline"]["succeeded"])
    ]
    return table


def text(result: dict[str, Any]) -> str:
    """The result as CSV. For a replay in epochs, it has one row per epoch instead of the usual rows."""
    if "epochs" in result:
        return table_text(report.tidy_rows(result))
    return csv_text([("section", "name", "value"), *rows(result)])


def write_csv(path: str, result: dict[str, Any]) -> None:
    Path(path).write_text(text(result), encoding="utf-8")


def table_text(table: Sequence[Mapping[str, Any]], columns: Sequence[str] = ()) -> str:
    """A tidy table: a line for each row, and a column for each key, or for each of ``columns``."""
    columns = columns or list(dict.fromkeys(key for row in table for key in row))
    return csv_text([columns, *(map(row.get, columns) for row in table)])


def write_table(path: str, table: Sequence[Mapping[str, Any]]) -> None:
    Path(path).write_text(table_text(table), encoding="utf-8", newline="")
