"""Writes a benchmark report as one HTML file: metrics, tables and charts, with Plotly and the data inline.

The file needs no network and no other files. The run's result is embedded as JSON, in the element with the id
``result``.
"""

from __future__ import annotations

import datetime
import json
import math
from collections.abc import Iterable, Sequence
from html import escape
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from consensus.benchmark.explain import explain_result
from consensus.benchmark.words import format_value, label

KINDS: Final = {"all": "all", "intra": "within a cluster", "cross": "across clusters", "read": "reads"}
"""The row heading for each kind of operation."""
LATENCIES: Final = (
    ("mean", "mean ms"), ("p50", "p50"), ("p95", "p95"), ("p99", "p99"), ("p999", "p99.9"), ("max", "max"),
)  # fmt: skip
"""The latency columns, as (key in the result, column heading)."""
TIMELINE_ROWS: Final = 60
"""The maximum number of rows in the timeline's table. A row may combine several time intervals (bins)."""


def write_html(path: str, result: dict[str, Any], title: str) -> None:
    """Write the report on ``result`` to an HTML file at ``path``.

    Raises:
        OSError: the file cannot be written.
    """
    Path(path).write_text(text(result, title), encoding="utf-8")


def text(result: dict[str, Any], title: str, about: dict[str, Any] | None = None) -> str:
    """The content of the HTML file.

    Args:
        result: the output of ``bench --json``.
        title: the name of the run.
        about: when and where the run took place, under the keys ``began``, ``commit`` and ``machine``.
            The default is ``result["about"]``.
    """
    plotly_js = files("plotly").joinpath("package_data", "plotly.min.js").read_text(encoding="utf-8")
    about = result.get("about", {}) if about is None else about
    module_path = Path(__file__)
    style = module_path.with_suffix(".css").read_text(encoding="utf-8")
    script = module_path.with_suffix(".js").read_text(encoding="utf-8")
    # Escape "<" so that nothing in the JSON can close the script element.
    result_json = json.dumps(result, ensure_ascii=False).replace("<", "\\u003c")
    body = "\n".join(_sections(result, about))
    escaped_title = escape(title)
    created_at = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d %H:%M UTC")
    return f"""<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{escaped_title} · Paxos Bank benchmark</title>
<style>
{style}</style>
</head>
<body>
<header>
<h1>{escaped_title}</h1>
<p class="muted">A benchmark of Paxos Bank; report made {created_at}.</p>
</header>
<main>
{body}
</main>
<script type="application/json" id="result">{result_json}</script>
<script>{plotly_js}</script>
<script>
{script}</script>
</body>
</html>
"""


def _sections(result: dict[str, Any], about: dict[str, Any]) -> Iterable[str]:
    first_sentence, *other_sentences = explain_result(result)
    list_items = "".join(f"<li>{escape(sentence)}</li>" for sentence in other_sentences)
    yield _section(
        "In words", f"<p>{escape(first_sentence)}</p>" + (f"<ul>{list_items}</ul>" if list_items else "")
    )
    yield _section("Figures", _headline_figures(result))
    headings, rows = _kind_headings_and_rows(result)
    yield _section("By kind", _table("Throughput and latency", headings, rows))
    if result.get("sweep"):  # a series of runs at rising rates
        keys = ("rate", "throughput_tps", "p50", "p95", "p99")
        rows = [[_format_number(row[key]) for key in keys] for row in result["sweep"]]
        table = _table("At rising rates", ("asked per second", "per second", "p50 ms", "p95", "p99"), rows)
        yield _chart_section("sweep", "Throughput and latency", "Latency at rising throughput", table)
    yield '<div class="pair">'
    yield _chart_section("timeline", "Over time", "Operations per second over time", _timeline_table(result))
    rows = [[f"p{percentile:g}", _format_number(ms)] for percentile, ms in result["distribution"]]
    table = _table("Latency by percentile", ("percentile", "ms"), rows)
    yield _chart_section("distribution", "Distribution of latency", "Latency by percentile", table)
    yield "</div>"
    yield _chart_section("kinds", "Latency by kind", "Latency percentiles by kind of operation", "")
    yield '<div class="pair">'
    yield _section("How they ended", _table("Operations", ("outcome", "operations"), _outcome_rows(result)))
    yield _section(
        "Where", _table("Machine and version", ("fact", "value"), _machine_and_version_rows(about))
    )
    yield "</div>"
    parameters = result["parameters"]
    rows = [[escape(label(name)), escape(format_value(name, value))] for name, value in parameters.items()]
    yield _section("Parameters", _table("As it ran", ("parameter", "value"), rows))


def _headline_figures(result: dict[str, Any]) -> str:
    latency = result["latency_ms"]
    # Each figure is (term, value text, CSS class).
    figures = [
        ("Per second", f"{result['throughput_tps']:,.0f}", ""),
        ("p50", f"{_format_number(latency['p50'])} ms", ""),
        ("p99", f"{_format_number(latency['p99'])} ms", ""),
        ("Money", *_check_label(result["conserved"], "conserved", "NOT CONSERVED")),
        ("Replicas", *_check_label(result["replicas_agree"], "agree", "DIFFER")),
    ]
    generators = result.get("generators")
    if generators and generators["bottleneck"]:
        figures.append(("Load generator", "the bottleneck", "bad"))
    items = "".join(
        f'<div><dt>{term}</dt><dd class="{css_class}">{value_text}</dd></div>'
        for term, value_text, css_class in figures
    )
    return f'<dl class="figures">{items}</dl>'


def _check_label(passed: bool | None, passed_label: str, failed_label: str) -> tuple[str, str]:
    """The label and the CSS class for the result of a check. None means that it was skipped."""
    if passed is None:
        return "not checked", ""
    return (passed_label, "good") if passed else (failed_label, "bad")


def _kind_headings_and_rows(result: dict[str, Any]) -> tuple[Sequence[str], list[list[str]]]:
    by_kind = {"all": result, **result["by_kind"], **result.get("by_operation", {})}
    rows = []
    for kind, metrics in by_kind.items():
        latency = metrics["latency_ms"]
        if latency["mean"] is not None:
            latency_cells = [_format_number(latency[key]) for key, _ in LATENCIES]
            heading = KINDS.get(kind, kind.replace("_", " "))
            rows.append([escape(heading), f"{metrics['throughput_tps']:,.0f}", *latency_cells])
    return ("kind", "per second", *(heading for _, heading in LATENCIES)), rows


def _outcome_rows(result: dict[str, Any]) -> list[list[str]]:
    rows = [["committed", f"{result['committed']:,}"], ["read", f"{result['reads']:,}"]]
    for outcome, counts in (
        ("aborted", result["aborted"]),
        ("refused", result["refused"]),
        ("tried again", result["retried"]),
    ):
        rows += [[f"{outcome}: {escape(reason)}", f"{count:,}"] for reason, count in sorted(counts.items())]
    return [*rows, ["unknown", f"{result['unknown']:,}"], ["attempts", f"{result['attempts']:,}"]]


def _machine_and_version_rows(about: dict[str, Any]) -> list[list[str]]:
    facts = {"began": about.get("began"), "version": about.get("commit"), **about.get("machine", {})}
    return [
        [escape(name.replace("_", " ")), escape(_format_value(value))]
        for name, value in facts.items()
        if value
    ]


def _timeline_table(result: dict[str, Any]) -> str:
    bin_s = result["timeline"]["bin_ms"] / 1e3
    # Leave out a last, incomplete bin, as the chart does, because its rate would be too low.
    bin_count = max(1, int(result["duration_s"] / bin_s))
    successes_per_bin = result["timeline"]["succeeded"][:bin_count]
    bins_per_row = max(1, math.ceil(len(successes_per_bin) / TIMELINE_ROWS))
    rows = []
    for first_bin in range(0, len(successes_per_bin), bins_per_row):
        row_bins = successes_per_bin[first_bin : first_bin + bins_per_row]
        per_second = sum(row_bins) / (len(row_bins) * bin_s)
        rows.append([f"{first_bin * bin_s:.1f}", f"{per_second:,.0f}"])
    return _table("Operations per second", ("from, s", "per second"), rows)


def _chart_section(name: str, title: str, aria_label: str, table: str) -> str:
    """A section with an element where the script draws the chart ``name``, and an optional table."""
    details = f"<details><summary>As a table</summary>{table}</details>" if table else ""
    return _section(
        title,
        f'<div class="chart" data-chart="{name}" role="group" aria-label="{aria_label}"></div>{details}',
    )


def _section(title: str, body: str) -> str:
    return f"<section>\n<h2>{title}</h2>\n{body}\n</section>"


def _table(caption: str, headings: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Build an HTML table whose first column holds the row headers. ``rows`` must already be escaped."""
    # A table whose last heading is "value" holds text. All others hold numbers after their first column.
    class_attribute = "" if headings[-1] == "value" else ' class="number"'
    header_cells = "".join(
        f'<th scope="col"{class_attribute if column > 0 else ""}>{heading}</th>'
        for column, heading in enumerate(headings)
    )
    html_rows = []
    for row_header, *cells in rows:
        data_cells = "".join(f"<td{class_attribute}>{cell}</td>" for cell in cells)
        html_rows.append(f'<tr><th scope="row">{row_header}</th>{data_cells}</tr>')
    body = "".join(html_rows)
    return (
        f'<div class="table" tabindex="0" role="region" aria-label="{caption}">'
        f"<table><caption>{caption}</caption>"
        f"<thead><tr>{header_cells}</tr></thead><tbody>{body}</tbody></table></div>"
    )


def _format_number(value: float | None) -> str:
    return "–" if value is None else f"{value:,.2f}"


def _format_value(value: Any) -> str:
    if value in (None, ""):
        return "–"
    return f"{value:g}" if isinstance(value, float) else str(value)
