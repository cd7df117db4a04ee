"""Explains why the throughput after a redistribution differs from the prediction of its plan.

For that, it records the conditions under which each throughput was measured. A *load* is a benchmark that
generates traffic. It is unrelated to the operating system's *load average*.
"""

from __future__ import annotations

import os
from typing import Any, Final

from bankweb.redistribution.observing import current_load

DEVIATION_FACTOR: Final = 1.3
"""An explanation is given if the throughput differs from the prediction by more than this factor."""
SHARE_TOLERANCE_PCT: Final = 3.0
"""The cross-cluster share matches the prediction if it is within this many percentage points."""
BUSY_LOAD_AVERAGE: Final = 1.0
"""Load average per CPU above which the machine counts as busy."""


def conditions() -> dict[str, Any]:
    """The factors, other than the placement of the accounts, that affect the measured throughput.

    ``load`` is the name of the running benchmark, or "". ``processes_per_cpu`` is the one-minute load average
    of the site's machine, divided by its CPU count.
    """
    benchmark = current_load()
    load_average_per_cpu = os.getloadavg()[0] / (os.cpu_count() or 1)
    return {
        "load": "" if benchmark is None else benchmark.name,
        "processes_per_cpu": round(load_average_per_cpu, 1),
    }


def why_not_as_predicted(
    before: dict[str, Any] | None,
    predicted: dict[str, Any] | None,
    observed: dict[str, Any] | None,
    not_moved: int,
) -> list[str]:
    """Sentences that explain why the observed throughput is far from the prediction; empty if it is close.

    Args:
        before: the metrics and :func:`conditions` measured before the plan.
        predicted: the metrics that the plan predicts.
        observed: the metrics and :func:`conditions` measured after the moves.
        not_moved: the number of accounts of the plan that did not move.
    """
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
    sentences += _explain_cpu_usage(before.get("processes_per_cpu"), observed.get("processes_per_cpu"))
    observed_pct, predicted_pct = observed["cross_shard_pct"], predicted["cross_shard_pct"]
    if not_moved:
        sentences.append(f"{not_moved:,} accounts of the plan did not move.")
    if abs(observed_pct - predicted_pct) < SHARE_TOLERANCE_PCT:
        sentences.append(
            f"The placement is not the cause: {observed_pct:.1f} % of the transactions cross clusters,"
            f" {predicted_pct:.1f} % were predicted."
        )
    else:
        sentences.append(
            f"{observed_pct:.1f} % of the transactions cross clusters, not {predicted_pct:.1f} % as"
            " predicted: accounts have changed their trading partners since the plan was made."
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
    if average_before is None or average_after is None or average_after <= BUSY_LOAD_AVERAGE:
        return []
    sentence = (
        f"The machine of this site was busy: its load average per CPU was {average_after:.1f},"
        f" compared with {average_before:.1f} before the plan."
    )
    return [sentence]
