"""Predicts the throughput after a redistribution, and explains why the measured one differs."""

import math
import os
from typing import Any, Final

from bankweb.redistribution.latency import watch
from bankweb.redistribution.planning.observing import current_load
from bankweb.redistribution.planning.own_load import NAME, OwnLoad

CROSS_CLUSTER_COST: Final = 3.7
"""The cost of a cross-cluster transaction on a saturated bank, relative to one within a cluster.

The value is fitted to one run of ``make bench-redistribution``, in which reducing the cross-cluster share
from 66.8 % to 6.6 % gave 2.3 times the throughput. Other runs gave as little as 1.8 times.
"""
DEVIATION_FACTOR: Final = 1.3
"""An explanation is given if the throughput differs from the prediction by more than this factor."""
SHARE_TOLERANCE_PCT: Final = 3.0
"""The cross-cluster share matches the prediction if it is within this many percentage points."""
STEADY_TOLERANCE: Final = 0.05
"""A throughput that has changed by less than this share has stayed the same."""
BUSIER_FACTOR: Final = 1.5
"""The factor by which the load average per CPU must rise for the machine to count as busier.

The average must also rise by more than 1. A busier machine may explain a throughput below the prediction.
"""


def expected_tps(now_tps: float, before_pct: float, after_pct: float) -> float:
    """The expected throughput after the cross-cluster share changes from ``before_pct`` to ``after_pct``.

    The estimate assumes that each client sends its next request as soon as it has an answer. If clients send
    at a fixed rate, the throughput does not change.
    """
    return round(now_tps * speedup(before_pct, after_pct), 1)


def speedup(before_pct: float, after_pct: float) -> float:
    return _mean_cost(before_pct) / _mean_cost(after_pct)


def would_slow(before_pct: float, after_pct: float) -> bool:
    """Whether changing the share across from ``before_pct`` to ``after_pct`` would lower the throughput.

    Unlike :func:`expected_tps`, this needs no measured throughput, so it also works for an idle bank.
    """
    return _mean_cost(after_pct) > _mean_cost(before_pct)


def _mean_cost(cross_cluster_pct: float) -> float:
    """The mean cost of a transaction, where a transaction within a cluster costs 1."""
    return 1 + (CROSS_CLUSTER_COST - 1) * cross_cluster_pct / 100


def set_throughput(before: dict[str, Any], predicted: dict[str, Any], now_tps: float) -> None:
    """Add ``throughput_tps`` to a plan's initial metrics (``before``) and to its ``predicted`` metrics.

    Both values are None if there is no traffic.
    """
    before["throughput_tps"] = now_tps or None
    before_pct, after_pct = before["cross_shard_pct"], predicted["cross_shard_pct"]
    predicted["throughput_tps"] = expected_tps(now_tps, before_pct, after_pct) if now_tps else None


def measured_tps(own_load: OwnLoad, span_s: float) -> float:
    """The present throughput, in transactions per second.

    If the redistribution's demonstration traffic (``own_load``) runs and no benchmark does, this is the rate
    of that traffic. Otherwise it is the bank's rate in the last ``span_s`` seconds.
    """
    return own_load.tps if own_load.is_running and current_load() is None else watch().tps(span_s)


def conditions(own_load: OwnLoad | None = None) -> dict[str, Any]:
    """The factors, other than the placement of the accounts, that affect the measured throughput.

    ``load`` is the name of the running benchmark, or "". ``processes_per_cpu`` is the one-minute load average
    of the site's machine, divided by its CPU count.
    """
    benchmark = current_load()
    load_average_per_cpu = os.getloadavg()[0] / (os.cpu_count() or 1)
    own_name = NAME if own_load is not None and own_load.is_running else ""
    return {
        "load": own_name if benchmark is None else benchmark.name,
        "processes_per_cpu": round(load_average_per_cpu, 1),
    }


def ascribed_speedup(
    before: dict[str, Any] | None, predicted: dict[str, Any] | None, observed: dict[str, Any] | None
) -> float | None:
    """The factor by which the moves have changed the throughput; None if the cause may be something else.

    The load must be the same before and after, and the measured change in the share across clusters must
    explain most of the factor.
    """
    if not before or not observed or before.get("load") != observed.get("load"):
        return None
    before_tps, observed_tps = before.get("throughput_tps"), observed.get("throughput_tps")
    if not before_tps or not observed_tps or why_not_as_predicted(before, predicted, observed, 0):
        return None
    ratio: float = observed_tps / before_tps
    explained = speedup(before["cross_shard_pct"], observed["cross_shard_pct"])
    unexplained_max = min(math.log(DEVIATION_FACTOR), abs(math.log(explained)))
    return round(ratio, 2) if abs(math.log(ratio / explained)) < unexplained_max else None


def how_it_went(
    before: dict[str, Any] | None,
    predicted: dict[str, Any] | None,
    observed: dict[str, Any] | None,
    *,
    is_cut_short: bool = False,
) -> str:
    """A headline that compares the measured share across with the plan's; "" if an argument is missing."""
    if not before or not predicted or not observed:
        return ""
    if any(one.get("window") == 0 for one in (before, predicted, observed)):
        return ""
    was, expected, now = (f"{one['cross_shard_pct']:.0f}\xa0%" for one in (before, predicted, observed))
    condition = " for all its moves" if is_cut_short else ""
    return f"Transfers across clusters went from {was} to {now}; the plan said {expected}{condition}."


def why_not_as_predicted(
    before: dict[str, Any] | None,
    predicted: dict[str, Any] | None,
    observed: dict[str, Any] | None,
    not_moved: int,
) -> list[str]:
    """Sentences that explain why the observed throughput is far from the prediction; empty if it is close."""
    if not before or not predicted or not observed:
        return []
    predicted_tps, observed_tps = predicted.get("throughput_tps"), observed.get("throughput_tps")
    if not predicted_tps or observed_tps is None:
        return []
    if predicted_tps / DEVIATION_FACTOR <= observed_tps <= predicted_tps * DEVIATION_FACTOR:
        return []
    first_sentence = (
        f"{observed_tps:,.0f} transactions a second were measured and {predicted_tps:,.0f} predicted."
        " The prediction assumes the same load and CPU time as before the plan."
    )
    sentences = [first_sentence]
    sentences += _explain_load(before.get("load"), observed.get("load"))
    before_tps = before.get("throughput_tps")
    if before_tps and abs(observed_tps / before_tps - 1) < STEADY_TOLERANCE:
        sentences.append("It is the throughput from before the plan, as with a load that has a fixed rate.")
    elif observed_tps < predicted_tps:
        sentences += _explain_cpu_usage(before.get("processes_per_cpu"), observed.get("processes_per_cpu"))
    observed_pct, predicted_pct = observed["cross_shard_pct"], predicted["cross_shard_pct"]
    if not_moved:
        sentences.append(f"{not_moved:,} accounts of the plan did not move.")
    if abs(observed_pct - predicted_pct) < SHARE_TOLERANCE_PCT:
        sentences.append(
            f"The placement is not the cause: {observed_pct:.1f} % of the transactions cross clusters,"
            f" {predicted_pct:.1f} % were predicted."
        )
    elif not not_moved:
        sentences.append(
            f"{observed_pct:.1f} % of the transactions cross clusters, not {predicted_pct:.1f} % as"
            " predicted: accounts may have changed their trading partners since the plan was made."
        )
    return sentences


def _explain_load(load_before: str | None, load_after: str | None) -> list[str]:
    if load_before is None or load_after is None or load_before == load_after:
        return []
    if not load_after:
        return [f"The load “{load_before}” had ended by then, so fewer transactions were sent."]
    if not load_before:
        return [f"The load “{load_after}” began only after the plan was made."]
    return [f"The load changed from “{load_before}” to “{load_after}”."]


def _explain_cpu_usage(average_before: float | None, average_after: float | None) -> list[str]:
    if average_before is None or average_after is None:
        return []
    if average_after <= max(BUSIER_FACTOR * average_before, average_before + 1):
        return []
    sentence = (
        f"The machine of this site had become busier: its load average per CPU was {average_after:.1f},"
        f" compared with {average_before:.1f} before the plan."
    )
    return [sentence]
