"""The tables that ``manage.py bench`` prints."""

from __future__ import annotations

from typing import Any

from rich.console import Console
from rich.table import Table

from consensus.benchmark.explain import explain_result
from consensus.cli.harness import format_check_result


def show_result(console: Console, result: dict[str, Any]) -> None:
    """Print the result of a run: a summary in words, the latencies, the outcomes and the final checks."""
    parameters = result["parameters"]
    connections = parameters["connections"]
    for sentence in explain_result(result):
        console.print(sentence, highlight=False, soft_wrap=True)
    console.print(
        f"{parameters['clients']} clients on {connections} connection{'' if connections == 1 else 's'}, "
        f"{parameters['clusters']} clusters of {parameters['nodes']} nodes, {result['duration_s']:g} s"
    )
    console.print(_latency_table(result))
    if result.get("generators"):
        console.print(_describe_generators(result))
    if result.get("sweep"):
        console.print(_sweep_table(result["sweep"]))
    _show_outcomes(console, result)


def _latency_table(result: dict[str, Any]) -> Table:
    """Throughput and latency of all operations together, and then of each kind."""
    table = Table(
        "kind", "per second", "mean ms", "p50", "p95", "p99", "p99.9", "max", box=None, header_style="bold"
    )
    overall = {"all": {"throughput_tps": result["throughput_tps"], "latency_ms": result["latency_ms"]}}
    metrics_by_kind = {**overall, **result["by_kind"], **result.get("by_operation", {})}
    for kind, metrics in metrics_by_kind.items():
        latency = metrics["latency_ms"]
        if latency["mean"] is not None:
            latency_cells = [f"{latency[key]:.2f}" for key in ("mean", "p50", "p95", "p99", "p999", "max")]
            table.add_row(kind, f"{metrics['throughput_tps']:,.0f}", *latency_cells)
    return table


def _describe_generators(result: dict[str, Any]) -> str:
    """Say how busy the processes that generated the load were, and whether they limited the throughput."""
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
    """The results of ``--sweep``, which repeats the run at rising rates."""
    table = Table("rate", "per second", "p50 ms", "p95", "p99", box=None, header_style="bold")
    for row in rows:
        latency_cells = ["–" if row[name] is None else f"{row[name]:.2f}" for name in ("p50", "p95", "p99")]
        table.add_row(f"{row['rate']:,.0f}", f"{row['throughput_tps']:,.0f}", *latency_cells)
    return table


def _show_outcomes(console: Console, result: dict[str, Any]) -> None:
    """Print how many operations had each outcome, and whether the final checks passed."""
    aborted, refused = sum(result["aborted"].values()), sum(result["refused"].values())
    console.print(
        f"committed {result['committed']:,}, reads {result['reads']:,}, aborted {aborted:,}, "
        f"refused {refused:,}, unknown {result['unknown']:,}"
    )
    if replay := result.get("replay"):
        left_out = f"; rows left out: {replay['left_out']:,}" if replay["left_out"] else ""
        console.print(
            f"replayed: {replay['committed']:,} of {replay['transfers']:,} transfers committed{left_out}"
        )
    for label, count_by_reason in (
        ("aborted", result["aborted"]),
        ("tried again", result["retried"]),
    ):
        if count_by_reason:
            console.print(
                f"{label}: "
                + ", ".join(f"{reason} {count:,}" for reason, count in sorted(count_by_reason.items()))
            )
    console.print(
        f"transfers {result['transfers']:,} in {result['attempts']:,} attempts; longest time of a client "
        f"without success {result['longest_without_success_ms']:,.0f} ms"
    )
    console.print(
        f"conserved: {format_check_result(result['conserved'])}, "
        f"replicas agree: {format_check_result(result['replicas_agree'])}"
    )
