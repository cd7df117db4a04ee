"""A series of runs (``bench --vary``) as one tidy table, and as charts of the medians and their spread."""

import textwrap
from collections import Counter
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from statistics import median
from typing import Any, Final

from consensus.benchmark.epochs.options import effective
from consensus.benchmark.epochs.payoff import Comparison, Result
from consensus.benchmark.parameters import BY_NAME, PARAMETERS
from consensus.files import templates

FIGURES: Final = {"throughput_tps": "operations per second", "p50_ms": "p50, ms", "p99_ms": "p99, ms"}
EPOCH_FIGURES: Final = {
    "cross_shard_pct": "across, %",
    "load_imbalance_pct": "imbalance, %",
    "moves": "moves",
    "throughput_tps": "per second",
    "throughput_with_moves_tps": "with the moves' time",
}
"""The figures that sum up a replay in epochs, with their column headings.

They leave out the first epoch, since no redistribution precedes it.
"""
CURVES: Final = {
    "cross_shard_pct": "Transfers across clusters, %",
    "load_imbalance_pct": "Busiest cluster above the mean, %",
    "moves": "Accounts moved before the epoch",
    "throughput_tps": "Transfers a second",
}
"""The figures of each epoch that are drawn."""
HUES: Final = ("#0072b2", "#d55e00", "#009e73", "#b8578f", "#56b4e9", "#b87d00")
DASHES: Final = ("solid", "dash", "dashdot", "dot", "longdash")
_PLOTLY: Final = {"displaylogo": False, "showSendToCloud": False}
_NAMES: Final = {parameter.field: parameter.name for parameter in PARAMETERS if parameter.field}
type Row = dict[str, Any]


def rows_of(result: Mapping[str, Any], round_number: int, varied: dict[str, Any]) -> list[Row]:
    """Convert one run's ``result`` to table rows.

    The first row is the run itself, with ``sweep_step`` 0. If the run had a sweep over rates, a row for each
    rate follows.
    """
    about = result["about"]
    parameters = {_NAMES.get(name, name): value for name, value in result["parameters"].items()}
    if "replay" in result:
        parameters["replay"] = result["replay"]["source"]
    counts = {name: result[name] for name in ("committed", "reads", "unknown", "attempts", "duration_s")}
    counts |= {name: sum(result[name].values()) for name in ("aborted", "refused")}
    counts |= {name: result[name] for name in ("due", "unanswered", "unsent") if name in result}
    run = {
        **varied, "round": round_number, "sweep_step": 0, "throughput_tps": result["throughput_tps"],
        "cross_shard_pct": result.get("cross_shard_pct"), **result.get("summary", {}),
        **{f"{name}_ms": value for name, value in result["latency_ms"].items()}, **counts,
        "conserved": result["conserved"], "replicas_agree": result["replicas_agree"],
        **parameters | varied, **{name: about[name] for name in ("began", "version", "commit")},
        **about["machine"],
    }  # fmt: skip
    unmeasured = dict.fromkeys([*counts, *(f"{name}_ms" for name in result["latency_ms"])])
    steps = [
        run | unmeasured | {"sweep_step": number}
        | {f"{name}_ms" if name in result["latency_ms"] else name: value for name, value in step.items()}
        for number, step in enumerate(result.get("sweep", ()), 1)
    ]  # fmt: skip
    return [run, *steps]


def figures_of(rows: Sequence[Row]) -> dict[str, str]:
    """Choose the metrics to show for these runs. Returns a heading for each, by its key in the rows."""
    if "moves" not in rows[0]:
        return FIGURES
    return {name: heading for name, heading in EPOCH_FIGURES.items() if rows[0][name] is not None}


def points(rows: Sequence[Row], varied: Sequence[str]) -> dict[tuple[Any, ...], dict[str, list[float]]]:
    """Group the runs by their values of the ``varied`` parameters, and list each metric over the rounds."""
    found: dict[tuple[Any, ...], dict[str, list[float]]] = {}
    names = figures_of(rows)
    for row in rows:
        if not row["sweep_step"]:
            figures = found.setdefault(tuple(row[name] for name in varied), {name: [] for name in names})
            for name, values in figures.items():
                if row.get(name) is not None:
                    values.append(row[name])
    return found


def left_out(rows: Sequence[Row], varied: Sequence[str]) -> list[str]:
    """A sentence that says how many operations got no result, and so are missing from the latencies.

    The list is empty if there were none.
    """
    counts: Counter[str] = Counter()
    for row in rows:
        if not row["sweep_step"] and "p99_ms" in figures_of(rows):
            named = ", ".join(f"{name} {row[name]}" for name in varied)
            counts[named] += sum(row.get(name, 0) for name in ("unanswered", "unsent", "refused", "unknown"))
    listed = "; ".join(f"{count:,} at {named}" for named, count in counts.items() if count)
    return (
        [f"The latencies leave out operations without a result, in all rounds: {listed}."] if listed else []
    )


def chart(
    rows: Sequence[Row], varied: Sequence[str], replays: Sequence[Result], comparisons: Sequence[Comparison]
) -> str:
    """Render a series of runs as an HTML page of charts, with a further chart for each of ``comparisons``.

    If the runs were replays in epochs, ``replays`` has the result of each row.
    """
    conditions = _conditions(rows, varied, replays)
    rounds = max(row["round"] for row in rows)
    title = f"Paxos Bank by {' and '.join(varied)}: median and range of {rounds} round{'s' * (rounds > 1)}"
    payoffs = list(map(_payoff_section, comparisons))
    if replays and not BY_NAME[varied[0]].is_number:
        from plotly.offline import get_plotlyjs

        return templates.render(
            Path(__file__).with_suffix(".jinja"), title=title, file=_file_of(replays[0]), payoffs=payoffs,
            charts=_over_epochs(rows, varied, replays), conditions=conditions, plotly=get_plotlyjs(),
        )  # fmt: skip
    figure = _over_values(rows, varied, title, [*map(_file_of, replays[:1]), *conditions])
    page = figure.to_html(config=_PLOTLY, default_height="560px" if comparisons else "96vh")
    body, closing, rest = page.rpartition("</body>")
    return "".join((body, *payoffs, closing, rest))


def _spread(by_x: Mapping[Any, Sequence[float]]) -> dict[str, Any]:
    """Plotly's arguments for drawing the median at each x, with an error bar from minimum to maximum."""
    return {
        "x": list(by_x),
        "y": [median(values) for values in by_x.values()],
        "error_y": {
            "array": [max(values) - median(values) for values in by_x.values()],
            "arrayminus": [median(values) - min(values) for values in by_x.values()],
        },
    }


def _over_epochs(rows: Sequence[Row], varied: Sequence[str], replays: Sequence[Result]) -> list[str]:
    """Draw each figure in ``CURVES`` against the epoch number, and return the charts as HTML.

    A chart has a line for each combination of values of the ``varied`` parameters.
    """
    from plotly.graph_objects import Figure

    epochs_by_line: dict[str, list[Row]] = {}
    for row, replay in zip(rows, replays, strict=True):
        line = ", ".join([str(row[varied[0]]), *(f"{name} {row[name]}" for name in varied[1:])])
        epochs_by_line.setdefault(line, []).extend(replay["epochs"])
    charts = []
    for name, heading in CURVES.items():
        if replays[0]["epochs"][0][name] is None:
            continue
        figure = Figure()
        for index, (line, epochs) in enumerate(epochs_by_line.items()):
            by_epoch: dict[int, list[float]] = {}
            for epoch in epochs:
                by_epoch.setdefault(epoch["epoch"], []).append(epoch[name])
            figure.add_scatter(
                **_spread(by_epoch), name=escape(line), mode="lines+markers", marker_symbol=index % 5,
                line={"color": HUES[index % len(HUES)], "dash": DASHES[index % len(DASHES)]},
            )  # fmt: skip
        figure.update_layout(
            title={"text": heading, "font_size": 16}, template="plotly_white", font_size=14, showlegend=True,
            xaxis={"title": "epoch", "dtick": -(-len(by_epoch) // 10)}, yaxis_rangemode="tozero",
            legend={"orientation": "h", "y": -0.2}, margin={"l": 50, "r": 10, "t": 60, "b": 40},
        )  # fmt: skip
        charts.append(_fragment(figure))
    return charts


def _fragment(figure: Any) -> str:
    return str(
        figure.to_html(config=_PLOTLY, full_html=False, include_plotlyjs=False, default_height="480px")
    )


def _over_values(rows: Sequence[Row], varied: Sequence[str], title: str, conditions: Sequence[str]) -> Any:
    """A Plotly figure with a panel for each metric, plotted against the first of the ``varied`` parameters.

    Each combination of the other varied parameters gets a line.
    """
    from plotly.subplots import make_subplots

    by_line: dict[str, dict[Any, dict[str, list[float]]]] = {}
    for (x, *others), figures in points(rows, varied).items():
        line = ", ".join(f"{name} {value}" for name, value in zip(varied[1:], others, strict=True))
        by_line.setdefault(line, {})[x] = figures
    is_number = BY_NAME[varied[0]].is_number
    headings = figures_of(rows)
    figure = make_subplots(1, len(headings), subplot_titles=list(headings.values()))
    for index, (line, by_x) in enumerate(by_line.items()):
        style = {"name": escape(line), "legendgroup": line, "marker_color": HUES[index % len(HUES)], "row": 1}
        for column, name in enumerate(headings, 1):
            spread = {x: by_x[x][name] for x in (sorted(by_x) if is_number else by_x) if by_x[x][name]}
            figure.add_scatter(
                **_spread(spread),
                mode="lines+markers" if is_number else "markers", marker_size=9, marker_symbol=index % 5,
                showlegend=column == 1 and bool(line), col=column, **style,
            )  # fmt: skip
            figure.add_scatter(
                x=[x for x, values in spread.items() for _ in values],
                y=[value for values in spread.values() for value in values],
                mode="markers", marker_size=5, opacity=0.45, showlegend=False, col=column, **style,
            )  # fmt: skip
    xs = sorted({row[varied[0]] for row in rows})
    is_wide = is_number and 0 < 20 * xs[0] <= xs[-1]
    figure.update_xaxes(title=BY_NAME[varied[0]].label, tickvals=xs, type="log" if is_wide else "-")
    figure.update_yaxes(rangemode="tozero")
    # The conditions stand inside the figure, so that an exported picture has them.
    lines = [line for text in conditions for line in textwrap.wrap(text, 150)]
    figure.add_annotation(
        text="<br>".join(escape(line, quote=False) for line in lines), showarrow=False, align="left",
        font_size=13, xref="paper", yref="paper", x=0, y=0, xanchor="left", yanchor="top", yshift=-70,
    )  # fmt: skip
    return figure.update_layout(
        title=title, template="plotly_white", font_size=15, margin_b=90 + 18 * len(lines)
    )


def _payoff_section(comparison: Comparison) -> str:
    from plotly.graph_objects import Figure

    figure = Figure()
    for index, curve in enumerate(comparison.curves):
        planning = "" if curve.is_fixed else f", and {curve.plan_s:,.2f} s of planning"
        figure.add_scatter(
            x=curve.transfers,
            y=curve.seconds,
            name=f"{escape(curve.name)}: {curve.total_s:,.2f} s{planning}",
            mode="lines",
            line={"color": HUES[index % len(HUES)], "dash": DASHES[index % len(DASHES)], "width": 3},
        )
    figure.update_layout(
        title=escape(comparison.conditions),
        xaxis_title="transfers done",
        yaxis_title="seconds so far, moves included",
        legend={"x": 0.01, "y": 1},
        template="plotly_white",
        font_size=15,
        margin_t=50,
    )
    plot = _fragment(figure)
    return (
        '<section style="max-width: 60rem; margin: 2rem auto; font-family: sans-serif">'
        f"<h2>{escape(comparison.verdict)}</h2><p>{escape(' '.join(comparison.notes))}</p>{plot}</section>"
    )


def _file_of(replay: Result) -> str:
    file, transfers = replay["replay"], sum(epoch["transfers"] for epoch in replay["epochs"])
    return f"{Path(file['source']).name}: {transfers:,} transfers among {file['accounts']:,} names."


def _conditions(rows: Sequence[Row], varied: Sequence[str], replays: Sequence[Result]) -> list[str]:
    first = rows[0]
    names = [name for name in (*BY_NAME, "population", "replay") if name in first and name not in varied]
    if replays:
        used = {_NAMES.get(name, name) for replay in replays for name in effective(replay["parameters"])}
        names = [name for name in names if name in used and name != "replay"]
    values = {name: dict.fromkeys(row.get(name) for row in rows if not row["sweep_step"]) for name in names}
    version = f"{first['version']} {first['commit']}".strip()
    where = "{began}. {processor}, {cores} cores, {memory_gb} GB, {system}"
    return [
        f"Version {version}, {where.format_map(first)}, Python {first['python']}.",
        ", ".join(
            f"{name}={'/'.join(map(str, seen))}" for name, seen in values.items() if set(seen) - {None, ""}
        ),
        *left_out(rows, varied),
    ]
