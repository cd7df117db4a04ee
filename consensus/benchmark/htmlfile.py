"""Writes a benchmark report as one HTML file: metrics, tables and charts, with Plotly and the data inline.

The file needs no network and no other files. The run's result is embedded as JSON, in the element with the id
``result``.
"""

import datetime
import json
import math
from collections.abc import Iterator, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from consensus.benchmark.epochs import report
from consensus.benchmark.epochs.options import effective
from consensus.benchmark.explain import Figures, explain_result, number
from consensus.benchmark.parameters import format_value, label
from consensus.files import templates

KINDS: Final = {"all": "all", "intra": "within a cluster", "cross": "across clusters", "read": "reads"}
LATENCIES: Final = (
    ("mean", "mean ms"), ("p50", "p50"), ("p95", "p95"), ("p99", "p99"), ("p999", "p99.9"), ("max", "max"),
)  # fmt: skip
TIMELINE_ROWS: Final = 60


def write_html(path: str, result: dict[str, Any], title: str) -> None:
    Path(path).write_text(text(result, title), encoding="utf-8")


def text(
    result: dict[str, Any],
    title: str,
    about: dict[str, Any] | None = None,
    marks: Sequence[tuple[float, str]] = (),
) -> str:
    """Render a benchmark's ``result`` as an HTML page.

    ``about`` has the keys ``began``, ``version``, ``commit`` and ``machine``; by default they come from the
    result. Each of the ``marks`` is a second of the run, and what happened to the bank then.
    """
    about = result.get("about", {}) if about is None else about
    figures = Figures(result)
    shown = figures.for_display
    by_kind = {"all": shown, **shown["by_kind"], **shown["by_operation"]}
    plotted = {name: shown[name] for name in ("distribution", "by_kind", "by_operation", "sweep")}
    parameters = result["parameters"]
    named = [name for name in parameters if "epochs" not in result or name in effective(parameters)]
    return templates.render(
        Path(__file__).with_suffix(".jinja"),
        result=shown,
        left_out=figures.left_out,
        rate=number,
        title=title,
        now=datetime.datetime.now(datetime.UTC),
        sentences=list(explain_result(result)),
        kinds=[(KINDS.get(kind, kind.replace("_", " ")), metrics) for kind, metrics in by_kind.items()],
        epochs=report.table(shown["epochs"]) if "epochs" in result else None,
        latencies=LATENCIES,
        timeline=_timeline(result),
        marks=marks,
        facts={name: about.get(name) for name in ("began", "version", "commit")} | about.get("machine", {}),
        parameters=[(label(name), format_value(name, parameters[name])) for name in named],
        # Escape "<" so that nothing in the JSON can close the script element.
        result_json=json.dumps(result, ensure_ascii=False).replace("<", "\\u003c"),
        plotted_json=json.dumps(plotted).replace("<", "\\u003c"),
        plotly=files("plotly").joinpath("package_data", "plotly.min.js").read_text(encoding="utf-8"),
        script=Path(__file__).with_suffix(".js").read_text(encoding="utf-8"),
    )


def _timeline(result: dict[str, Any]) -> Iterator[tuple[float, float]]:
    """Yield the rows of the table of throughput over time: (start in seconds, operations a second)."""
    bin_s = result["timeline"]["bin_ms"] / 1e3
    # Leave out a last, incomplete bin, as the chart does, because its rate would be too low.
    bin_count = max(1, int(result["duration_s"] / bin_s))
    successes_per_bin = result["timeline"]["succeeded"][:bin_count]
    bins_per_row = max(1, math.ceil(len(successes_per_bin) / TIMELINE_ROWS))
    for first_bin in range(0, len(successes_per_bin), bins_per_row):
        row_bins = successes_per_bin[first_bin : first_bin + bins_per_row]
        yield first_bin * bin_s, sum(row_bins) / (len(row_bins) * bin_s)
