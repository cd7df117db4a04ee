"""The result of a replay in epochs as sentences and as a table, for the terminal, the page and the report."""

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
    """Format the figures of ``epochs`` as a table with a row for each epoch. Returns headings and rows.

    A column without any value is left out.
    """
    columns = [column for column in COLUMNS if any(epoch[column[0]] is not None for epoch in epochs)]
    return [heading for _, heading, _ in columns], [
        ["–" if epoch[key] is None else form.format(epoch[key], **epoch) for key, _, form in columns]
        for epoch in epochs
    ]


def tidy_rows(result: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A table row for each epoch: its figures, those of the compared placements, and the run's options."""
    terms = ("placement", "newcomers", "move_price", "load_slack", "fade", "clusters", "seed")
    return [
        epoch
        | {baseline["name"]: baseline["cross_shard_pct"][at] for baseline in result["baselines"]}
        | {"newcomers_open" if name == "newcomers" else name: result["parameters"][name] for name in terms}
        | {
            f"{baseline['name']}: imbalance": baseline["load_imbalance_pct"][at]
            for baseline in result["baselines"]
            if "load_imbalance_pct" in baseline
        }
        for at, epoch in enumerate(result["epochs"])
    ]


def sentences(result: Mapping[str, Any]) -> list[str]:
    summary, count = result["summary"], len(result["epochs"])
    span = {1: "its one epoch", 2: "epoch 2"}.get(count, f"epochs 2 to {count}")
    baselines = "; ".join(_baseline(baseline, first=min(count - 1, 1)) for baseline in result["baselines"])
    outcome = (
        f"In {span}, {summary['cross_shard_pct']:.1f} % of the transfers crossed clusters, with "
        f"{summary['moves']:,} moves. The busiest cluster had {summary['load_imbalance_pct']:.0f} % more "
        "load than the mean (the imbalance)."
    )
    unseen = f"{summary['unseen_pct']:.0f} % of the transfers involved an account that no plan had seen."
    if summary["predictions"]:
        unseen += (
            f" The share across was within the predicted range in {summary['predictions_held']} of "
            f"{summary['predictions']} epochs."
        )
    return [outcome, f"To compare, {baselines}.", unseen, _rate(summary, span)]


def beyond_slack(summary: Mapping[str, Any], slack_pct: float) -> list[str]:
    """A note for the user if the built-in planner left a load imbalance above ``slack_pct``; else no note."""
    if summary["load_imbalance_pct"] <= slack_pct:
        return []
    note = (
        f"Our plans left an imbalance of {summary['load_imbalance_pct']:.1f} %, which exceeds the load slack "
        f"of {slack_pct:g} %."
    )
    if least_pct := round(summary["least_imbalance_pct"], 1):
        note += f" Because of the busiest account, no plan could go below {least_pct:.1f} %."
    return [note]


def _baseline(baseline: Mapping[str, Any], first: int) -> str:
    words = f"{baseline['name']}: {fmean(baseline['cross_shard_pct'][first:]):.1f} % across"
    if "load_imbalance_pct" not in baseline:  # a result of release 0.4
        return words
    return f"{words} at an imbalance of {fmean(baseline['load_imbalance_pct'][first:]):.0f} %"


def _rate(summary: Mapping[str, Any], span: str) -> str:
    if summary["throughput_tps"] is None:
        return "This was a dry run: the shares are counted, and no bank ran."
    return (
        f"In {span}, the bank ran {summary['throughput_tps']:,.0f} transfers a second, or "
        f"{summary['throughput_with_moves_tps']:,.0f} with the {summary['move_s']:.1f} s of moves. "
        f"Planning took another {summary['plan_s']:.1f} s."
    )
