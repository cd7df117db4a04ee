"""What ``manage.py bench`` prints: its progress on stderr, as text or as JSON, and its result."""

import json
import time
from collections import Counter
from typing import Any

from rich.console import Console
from rich.table import Table

from consensus.benchmark.epochs import report
from consensus.benchmark.explain import explain_result, number
from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.runner import Progress
from consensus.cli.bench.harness import format_check_result
from consensus.supervisor.temporary_bank import to_stderr
from consensus.wording import counted


def print_progress(seconds: float, tally: RunMetrics, planned: int) -> None:
    rate = tally.succeeded / max(seconds, 1e-9)
    count_text = counted(tally.finished_count, "operation")
    if planned:
        count_text = f"{tally.finished_count:,} of {counted(planned, 'operation')}"
    to_stderr(f"  {seconds:5.1f} s: {count_text}, {number(rate)} succeeded per second")


class JsonProgressPrinter:
    """A progress callback that prints one JSON document per line: ``{"progress": {…}}``.

    Most fields cover the whole run so far. The ``recent_`` latencies cover the time since the previous line.
    """

    def __init__(self) -> None:
        self.step: dict[str, Any] = {}  # in a sweep or in epochs, further fields of each line
        self._tally: RunMetrics | None = None
        self._rounded = Latencies()
        """All latencies of the run so far, rounded to three digits.

        Sorting the exact values for each progress line would slow a long run more and more.
        """

    def __call__(self, seconds: float, tally: RunMetrics, of: int) -> None:
        if tally is not self._tally:  # the next run of a sweep has begun
            self._tally, self._rounded = tally, Latencies()
        latencies, recent_latencies = self._rounded, Latencies()
        for kind in (tally.intra, tally.cross, tally.reads):
            recent_latencies.merge(kind.latency.take_recent())
        rounded: Counter[int] = Counter()
        for latency_us, count in recent_latencies.counts.items():
            rounded[round(latency_us, 3 - len(str(latency_us)))] += count
        latencies.merge(rounded)
        document = {
            "seconds": round(seconds, 3),
            "began": round(time.time() - (time.monotonic() - tally.started_s), 3),
            "ended": tally.finished_count,
            "of": of,
            "succeeded": tally.succeeded,
            "aborted": tally.aborted.total(),
            "refused": tally.refused.total(),
            "unknown": tally.unknown,
            "intra": tally.intra.latency.count,
            "cross": tally.cross.latency.count,
            "p50_ms": latencies.quantile(0.5),
            "p99_ms": latencies.quantile(0.99),
            "recent_p50_ms": recent_latencies.quantile(0.5),
            "recent_p99_ms": recent_latencies.quantile(0.99),
            **self.step,
        }
        to_stderr(json.dumps({"progress": document}))


def next_step(on_progress: Progress, step: int, steps: int, rate: float) -> None:
    if isinstance(on_progress, JsonProgressPrinter):
        on_progress.step = {"step": step, "steps": steps, "rate": rate}
    else:
        rate_text = f"{rate:,.0f} a second" if rate else "as fast as it goes"
        to_stderr(f"step {step} of {steps}: {rate_text}")


def show_result(console: Console, result: dict[str, Any]) -> None:
    if "epochs" in result:
        _show_epochs(console, result)
        return
    parameters = result["parameters"]
    connections = parameters["connections"]
    for sentence in explain_result(result):
        console.print(sentence, highlight=False, markup=False, soft_wrap=True)
    if "redistribute" in result:  # the tables would mix its phases
        _show_checks(console, result)
        return
    console.print(
        f"{counted(parameters['clients'], 'client')} on {counted(connections, 'connection')}, "
        f"{counted(parameters['clusters'], 'cluster')} of {counted(parameters['nodes'], 'node')}, "
        f"{result['duration_s']:g} s"
    )
    console.print(_latency_table(result))
    if result.get("generators"):
        console.print(_describe_generators(result))
    if result.get("sweep"):
        console.print(_sweep_table(result["sweep"]))
    _show_outcomes(console, result)


def _show_epochs(console: Console, result: dict[str, Any]) -> None:
    headings, rows = report.table(result["epochs"])
    table = Table(box=None, header_style="bold")
    for heading in headings:
        table.add_column(heading, justify="right")
    for row in rows:
        table.add_row(*row)
    console.print(table)
    for sentence in explain_result(result):
        console.print(sentence, highlight=False, markup=False, soft_wrap=True)
    if not result["parameters"]["dry_run"]:
        console.print(f"committed {result['committed']:,} of {result['replay']['transfers']:,}")
        _show_checks(console, result)


def _latency_table(result: dict[str, Any]) -> Table:
    table = Table(
        "kind", "per second", "mean ms", "p50", "p95", "p99", "p99.9", "max", box=None, header_style="bold"
    )
    overall = {"all": {"throughput_tps": result["throughput_tps"], "latency_ms": result["latency_ms"]}}
    metrics_by_kind = {**overall, **result["by_kind"], **result.get("by_operation", {})}
    for kind, metrics in metrics_by_kind.items():
        latency = metrics["latency_ms"]
        if latency["mean"] is not None:
            latency_cells = [f"{latency[key]:.2f}" for key in ("mean", "p50", "p95", "p99", "p999", "max")]
            table.add_row(kind, number(metrics["throughput_tps"]), *latency_cells)
    return table


def _describe_generators(result: dict[str, Any]) -> str:
    pool = result["generators"]
    cpu_shares = ", ".join(f"{share:.0%}" for share in pool["processor_share"])
    plural = "s" if pool["processes"] > 1 else ""
    text = f"{pool['processes']} load generator{plural}, processor share {cpu_shares}"
    if pool["bottleneck"]:
        text += ": [red]the bottleneck[/red]"
        if "engine" not in result:  # other systems, such as etcd, are measured with one generator only
            text += ", try more with --generators"
    return text


def _sweep_table(rows: list[dict[str, Any]]) -> Table:
    table = Table("rate", "per second", "p50 ms", "p95", "p99", "left out", box=None, header_style="bold")
    for row in rows:
        latency_cells = ["–" if row[name] is None else f"{row[name]:.2f}" for name in ("p50", "p95", "p99")]
        left_out = f"{row['unanswered'] + row['unsent']:,}" if "due" in row else "–"
        table.add_row(number(row["rate"]), number(row["throughput_tps"]), *latency_cells, left_out)
    return table


def _show_outcomes(console: Console, result: dict[str, Any]) -> None:
    aborted, refused = sum(result["aborted"].values()), sum(result["refused"].values())
    console.print(
        f"committed {result['committed']:,}, reads {result['reads']:,}, aborted {aborted:,}, "
        f"refused {refused:,}, unknown {result['unknown']:,}"
    )
    if "due" in result:
        console.print(
            f"due {result['due']:,}: those above, unanswered at the end {result['unanswered']:,}, "
            f"not sent {result['unsent']:,}; the latencies are those of the committed, reads and aborted"
        )
    if replay := result.get("replay"):
        left_out = f"; rows left out: {replay['left_out']:,}" if replay["left_out"] else ""
        console.print(
            f"replayed: {replay['committed']:,} of {counted(replay['transfers'], 'transfer')} committed"
            f"{left_out}"
        )
    for label, count_by_reason in (
        ("aborted", result["aborted"]),
        ("refused", result["refused"]),
        ("tried again", result["retried"]),
    ):
        if count_by_reason:
            console.print(
                f"{label}: "
                + ", ".join(f"{reason} {count:,}" for reason, count in sorted(count_by_reason.items()))
            )
    console.print(
        f"transfers {result['transfers']:,} in {counted(result['attempts'], 'attempt')}; longest time of a "
        f"client without success {result['longest_without_success_ms']:,.0f} ms"
    )
    _show_checks(console, result)


def _show_checks(console: Console, result: dict[str, Any]) -> None:
    console.print(
        f"conserved: {format_check_result(result['conserved'])}, "
        f"replicas agree: {format_check_result(result['replicas_agree'])}"
    )


def has_passed_checks(result: dict[str, Any]) -> bool:
    """Whether none of the run's final checks failed. A skipped check is None, and does not count."""
    return False not in (result["conserved"], result["replicas_agree"], result.get("balances_right"))
