"""Writes benchmark results as CSV: one row per metric and one per time interval of the run."""

from __future__ import annotations

import csv
import io
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from consensus.benchmark.epochs import report

SCALAR_FIELDS = (
    "throughput_tps",
    "cross_shard_pct",
    "committed",
    "reads",
    "unknown",
    "attempts",
    "duration_s",
    "conserved",
    "replicas_agree",
)


FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
"""Spreadsheets treat a cell that starts with one of these characters as a formula."""


def rows(result: dict[str, Any]) -> list[tuple[str, str, Any]]:
    table: list[tuple[str, str, Any]] = [
        ("parameter", name, value) for name, value in result["parameters"].items()
    ]
    table += [("result", name, result[name]) for name in SCALAR_FIELDS if name in result]
    table += [
        ("explanation", str(number), sentence)
        for number, sentence in enumerate(result.get("explanation", ()), 1)
    ]
    table += [("aborted", reason, count) for reason, count in sorted(result["aborted"].items())]
    table += [("latency_ms", name, value) for name, value in result["latency_ms"].items()]
    # Each kind of operation, such as reads, gets a section. Results of older releases have no "by_operation".
    metrics_by_kind = {**result["by_kind"], **result.get("by_operation", {})}
    for kind, metrics in metrics_by_kind.items():
        table.append((kind, "throughput_tps", metrics["throughput_tps"]))
        table += [(kind, f"latency_ms.{name}", value) for name, value in metrics["latency_ms"].items()]
    for number, step in enumerate(result.get("sweep", ()), 1):
        table += [(f"sweep {number}", name, value) for name, value in step.items()]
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
    """A replay in epochs has a row for each epoch instead."""
    if "epochs" in result:
        return table_text(report.tidy_rows(result))
    buffer = io.StringIO()
    writer = csv.writer(buffer, lineterminator="\n")
    writer.writerow(("section", "name", "value"))
    writer.writerows([_escape_formula(cell) for cell in row] for row in rows(result))
    return buffer.getvalue()


def _escape_formula(cell: Any) -> Any:
    return f"'{cell}" if isinstance(cell, str) and cell.startswith(FORMULA_PREFIXES) else cell


def write_csv(path: str, result: dict[str, Any]) -> None:
    Path(path).write_text(text(result), encoding="utf-8")


def table_text(table: Sequence[Mapping[str, Any]], columns: Sequence[str] = ()) -> str:
    """A tidy table: a line for each row, and a column for each key, or for each of ``columns``."""
    buffer = io.StringIO()
    columns = columns or list(dict.fromkeys(key for row in table for key in row))
    writer = csv.DictWriter(buffer, columns, lineterminator="\n")
    writer.writeheader()
    writer.writerows({key: _escape_formula(cell) for key, cell in row.items()} for row in table)
    return buffer.getvalue()


def write_table(path: str, table: Sequence[Mapping[str, Any]]) -> None:
    Path(path).write_text(table_text(table), encoding="utf-8", newline="")
