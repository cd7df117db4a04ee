"""The result of a replay in epochs as sentences and as a table, for the terminal, the page and the report."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import Any, Final

COLUMNS: Final = (
    ("epoch", "epoch", "{:d}"),
    ("cross_shard_pct", "across, %", "{:.1f}"),
    ("predicted_pct", "predicted", "{0:.0f} ({predicted_low_pct:.0f} to {predicted_high_pct:.0f})"),
    ("unseen_pct", "unseen, %", "{:.0f}"),
    ("load_imbalance_pct", "imbalance, %", "{:.0f}"),
    ("moves", "moves", "{:,d}"),
    ("move_s", "moving, s", "{:.2f}"),
    ("paid_after", "transfers to pay off", "{:,d}"),
    ("throughput_tps", "per second", "{:,.0f}"),
    ("p50_ms", "p50 ms", "{:,.1f}"),
    ("p99_ms", "p99 ms", "{:,.1f}"),
)


def table(epochs: Sequence[Mapping[str, Any]]) -> tuple[list[str], list[list[str]]]:
    """The headings and the rows. A column without any value is left out."""
    columns = [column for column in COLUMNS if any(epoch[column[0]] is not None for epoch in epochs)]
    return [heading for _, heading, _ in columns], [
        ["–" if epoch[key] is None else form.format(epoch[key], **epoch) for key, _, form in columns]
        for epoch in epochs
    ]


def tidy_rows(result: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A row for each epoch with all its figures, the baselines' share across, and the run's terms."""
    terms = ("placement", "newcomers", "move_price", "load_slack", "fade", "clusters", "seed")
    return [
        epoch
        | {baseline["name"]: baseline["cross_shard_pct"][at] for baseline in result["baselines"]}
        | {"newcomers_open" if name == "newcomers" else name: result["parameters"][name] for name in terms}
        for at, epoch in enumerate(result["epochs"])
    ]


def sentences(result: Mapping[str, Any]) -> list[str]:
    summary, count = result["summary"], len(result["epochs"])
    span = {1: "its one epoch", 2: "epoch 2"}.get(count, f"epochs 2 to {count}")
    baselines = "; ".join(
        f"{baseline['name']}: {fmean(baseline['cross_shard_pct'][count > 1 :]):.1f} %"
        for baseline in result["baselines"]
    )
    outcome = (
        f"In {span}, {summary['cross_shard_pct']:.1f} % of the transfers crossed clusters, with "
        f"{summary['moves']:,} moves. The busiest cluster had {summary['load_imbalance_pct']:.0f} % more "
        "load than the mean."
    )
    unseen = f"{summary['unseen_pct']:.0f} % of the transfers involved an account that no plan had seen."
    if summary["predictions"]:
        unseen += f" {summary['predictions_held']} of {summary['predictions']} predicted ranges held."
    return [outcome, f"To compare, {baselines}.", unseen, _rate(summary)]


def _rate(summary: Mapping[str, Any]) -> str:
    if summary["throughput_tps"] is None:
        return "This was a dry run: the shares are counted, and no bank ran."
    return (
        f"The bank ran {summary['throughput_tps']:,.0f} transfers a second, or "
        f"{summary['throughput_with_moves_tps']:,.0f} with the {summary['move_s']:.1f} s of moves. "
        f"Planning took another {summary['plan_s']:.1f} s."
    )
