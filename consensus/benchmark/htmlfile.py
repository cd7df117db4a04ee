"""Writes a benchmark report as one HTML file: metrics, tables and charts, with Plotly and the data inline.

The file needs no network and no other files. Its element with the id ``result`` contains the JSON document of
the run.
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

from consensus.benchmark.explain import explained
from consensus.benchmark.words import label, meaning

KINDS: Final = {"all": "all", "intra": "within a cluster", "cross": "across clusters", "read": "reads"}
LATENCIES: Final = (
    ("mean", "mean ms"), ("p50", "p50"), ("p95", "p95"), ("p99", "p99"), ("p999", "p99.9"), ("max", "max"),
)  # fmt: skip
TIMELINE_ROWS: Final = 60
"""The maximum number of rows in the timeline's table. A longer timeline has several bins per row."""


def write_html(path: str, result: dict[str, Any], title: str) -> None:
    """Write the file.

    Raises:
        OSError: it cannot be written.
    """
    Path(path).write_text(text(result, title), encoding="utf-8")


def text(result: dict[str, Any], title: str, about: dict[str, Any] | None = None) -> str:
    """The file's content.

    Args:
        result: the output of ``bench --json``.
        title: the name of the run.
        about: a dict with the keys ``began``, ``commit`` and ``machine``. It defaults to ``result["about"]``.
    """
    plotly_js = files("plotly").joinpath("package_data", "plotly.min.js").read_text(encoding="utf-8")
    about = result.get("about", {}) if about is None else about
    here = Path(__file__)
    style = here.with_suffix(".css").read_text(encoding="utf-8")
    script = here.with_suffix(".js").read_text(encoding="utf-8")
    # Escape "<" so that nothing in the JSON can close the script element.
    document = json.dumps(result, ensure_ascii=False).replace("<", "\\u003c")
    body = "\n".join(_sections(result, about))
    name = escape(title)
    created_at = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d %H:%M UTC")
    return f"""<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{name} · Paxos Bank benchmark</title>
<style>
{style}</style>
</head>
<body>
<header>
<h1>{name}</h1>
<p class="muted">A benchmark of Paxos Bank; report made {created_at}.</p>
</header>
<main>
{body}
</main>
<script type="application/json" id="result">{document}</script>
<script>{plotly_js}</script>
<script>
{script}</script>
</body>
</html>
"""


def _sections(result: dict[str, Any], about: dict[str, Any]) -> Iterable[str]:
    first, *others = explained(result)
    more = "".join(f"<li>{escape(sentence)}</li>" for sentence in others)
    yield _section("In words", f"<p>{escape(first)}</p>" + (f"<ul>{more}</ul>" if more else ""))
    yield _section("Figures", _figures(result))
    yield _section("By kind", _table("Throughput and latency", *_kinds(result)))
    if result.get("sweep"):
        names = ("rate", "throughput_tps", "p50", "p95", "p99")
        rows = [[_number(row[name]) for name in names] for row in result["sweep"]]
        table = _table("At rising rates", ("asked per second", "per second", "p50 ms", "p95", "p99"), rows)
        yield _chart("sweep", "Throughput and latency", "Latency at rising throughput", table)
    yield '<div class="pair">'
    yield _chart("timeline", "Over time", "Operations per second over time", _timeline(result))
    rows = [[f"p{percentile:g}", _number(ms)] for percentile, ms in result["distribution"]]
    table = _table("Latency by percentile", ("percentile", "ms"), rows)
    yield _chart("distribution", "Distribution of latency", "Latency by percentile", table)
    yield "</div>"
    yield _chart("kinds", "Latency by kind", "Latency percentiles by kind of operation", "")
    yield '<div class="pair">'
    yield _section("How they ended", _table("Operations", ("outcome", "operations"), _outcomes(result)))
    yield _section("Where", _table("Machine and version", ("fact", "value"), _facts(about)))
    yield "</div>"
    values = result["parameters"]
    parameters = [[escape(label(name)), escape(meaning(name, value))] for name, value in values.items()]
    yield _section("Parameters", _table("As it ran", ("parameter", "value"), parameters))


def _figures(result: dict[str, Any]) -> str:
    latency = result["latency_ms"]
    figures = [
        ("Per second", f"{result['throughput_tps']:,.0f}", ""),
        ("p50", f"{_number(latency['p50'])} ms", ""),
        ("p99", f"{_number(latency['p99'])} ms", ""),
        ("Money", *_check_label(result["conserved"], "conserved", "NOT CONSERVED")),
        ("Replicas", *_check_label(result["replicas_agree"], "agree", "DIFFER")),
    ]
    generators = result.get("generators")
    if generators and generators["bottleneck"]:
        figures.append(("Load generator", "the bottleneck", "bad"))
    items = "".join(
        f'<div><dt>{dt}</dt><dd class="{css_class}">{dd}</dd></div>' for dt, dd, css_class in figures
    )
    return f'<dl class="figures">{items}</dl>'


def _check_label(value: bool | None, good: str, bad: str) -> tuple[str, str]:
    """The label and the CSS class for the result of a check."""
    if value is None:
        return "not checked", ""
    return (good, "good") if value else (bad, "bad")


def _kinds(result: dict[str, Any]) -> tuple[Sequence[str], list[list[str]]]:
    by_kind = {"all": result, **result["by_kind"], **result.get("by_operation", {})}
    rows = []
    for name, kind in by_kind.items():
        latency = kind["latency_ms"]
        if latency["mean"] is not None:
            values = [_number(latency[key]) for key, _ in LATENCIES]
            heading = KINDS.get(name, name.replace("_", " "))
            rows.append([escape(heading), f"{kind['throughput_tps']:,.0f}", *values])
    return ("kind", "per second", *(heading for _, heading in LATENCIES)), rows


def _outcomes(result: dict[str, Any]) -> list[list[str]]:
    rows = [["committed", f"{result['committed']:,}"], ["read", f"{result['reads']:,}"]]
    for outcome, counts in (
        ("aborted", result["aborted"]),
        ("refused", result["refused"]),
        ("tried again", result["retried"]),
    ):
        rows += [[f"{outcome}: {escape(reason)}", f"{number:,}"] for reason, number in sorted(counts.items())]
    return [*rows, ["unknown", f"{result['unknown']:,}"], ["attempts", f"{result['attempts']:,}"]]


def _facts(about: dict[str, Any]) -> list[list[str]]:
    facts = {"began": about.get("began"), "version": about.get("commit"), **about.get("machine", {})}
    return [
        [escape(name.replace("_", " ")), escape(_format_value(value))]
        for name, value in facts.items()
        if value
    ]


def _timeline(result: dict[str, Any]) -> str:
    bin_s = result["timeline"]["bin_ms"] / 1e3
    # Leave out a last, incomplete bin, as the chart does, because its rate would be too low.
    bins = result["timeline"]["succeeded"][: max(1, int(result["duration_s"] / bin_s))]
    bins_per_row = max(1, math.ceil(len(bins) / TIMELINE_ROWS))
    rows = []
    for first in range(0, len(bins), bins_per_row):
        row_bins = bins[first : first + bins_per_row]
        per_second = sum(row_bins) / (len(row_bins) * bin_s)
        rows.append([f"{first * bin_s:.1f}", f"{per_second:,.0f}"])
    return _table("Operations per second", ("from, s", "per second"), rows)


def _chart(name: str, title: str, aria_label: str, table: str) -> str:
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
    css_class = "" if headings[-1] == "value" else ' class="number"'
    header_cells = "".join(
        f'<th scope="col"{css_class if i else ""}>{heading}</th>' for i, heading in enumerate(headings)
    )
    body = "".join(
        f'<tr><th scope="row">{first}</th>{"".join(f"<td{css_class}>{cell}</td>" for cell in cells)}</tr>'
        for first, *cells in rows
    )
    return (
        f'<div class="table" tabindex="0" role="region" aria-label="{caption}">'
        f"<table><caption>{caption}</caption>"
        f"<thead><tr>{header_cells}</tr></thead><tbody>{body}</tbody></table></div>"
    )


def _number(value: float | None) -> str:
    return "–" if value is None else f"{value:,.2f}"


def _format_value(value: Any) -> str:
    if value in (None, ""):
        return "–"
    return f"{value:g}" if isinstance(value, float) else str(value)
