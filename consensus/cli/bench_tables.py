"""The tables that ``manage.py bench`` prints."""

from __future__ import annotations

from typing import Any

from rich.console import Console
from rich.table import Table

from consensus.benchmark.explain import explained
from consensus.cli.harness import yes


def show_result(console: Console, result: dict[str, Any]) -> None:
    parameters = result["parameters"]
    for sentence in explained(result):
        console.print(sentence, highlight=False, soft_wrap=True)
    console.print(
        f"{parameters['clients']} clients on {parameters['connections']} "
        f"connection{'s' * (parameters['connections'] != 1)}, "
        f"{parameters['clusters']} clusters of {parameters['nodes']} nodes, {result['duration_s']:g} s"
    )
    table = Table(
        "kind", "per second", "mean ms", "p50", "p95", "p99", "p99.9", "max", box=None, header_style="bold"
    )
    overall = {"all": {"throughput_tps": result["throughput_tps"], "latency_ms": result["latency_ms"]}}
    for name, metrics in {**overall, **result["by_kind"], **result.get("by_operation", {})}.items():
        latency = metrics["latency_ms"]
        if latency["mean"] is not None:
            values = [f"{latency[key]:.2f}" for key in ("mean", "p50", "p95", "p99", "p999", "max")]
            table.add_row(name, f"{metrics['throughput_tps']:,.0f}", *values)
    console.print(table)
    if pool := result.get("generators"):
        busy = ", ".join(f"{share:.0%}" for share in pool["processor_share"])
        console.print(
            f"{pool['processes']} load generator{'s' * (pool['processes'] > 1)}, processor share {busy}"
            + (": [red]the bottleneck[/red]" if pool["bottleneck"] else "")
            + (", try more with --generators" if pool["bottleneck"] and "engine" not in result else "")
        )
    if result.get("sweep"):
        sweep_table = Table("rate", "per second", "p50 ms", "p95", "p99", box=None, header_style="bold")
        for row in result["sweep"]:
            values = ["–" if row[name] is None else f"{row[name]:.2f}" for name in ("p50", "p95", "p99")]
            sweep_table.add_row(f"{row['rate']:,.0f}", f"{row['throughput_tps']:,.0f}", *values)
        console.print(sweep_table)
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
    for label, counts in (
        ("aborted", result["aborted"]),
        ("tried again", result["retried"]),
    ):
        if counts:
            console.print(
                f"{label}: " + ", ".join(f"{reason} {count:,}" for reason, count in sorted(counts.items()))
            )
    console.print(
        f"transfers {result['transfers']:,} in {result['attempts']:,} attempts; longest time of a client "
        f"without success {result['longest_without_success_ms']:,.0f} ms"
    )
    console.print(f"conserved: {yes(result['conserved'])}, replicas agree: {yes(result['replicas_agree'])}")
