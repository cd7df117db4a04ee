"""Records the conditions of a throughput measurement, and explains deviations from the prediction."""

from __future__ import annotations

import os
from typing import Any, Final

from bankweb.redistribution.observing import load

DEVIATION_FACTOR: Final = 1.3
"""An explanation is given if the throughput differs from the prediction by more than this factor."""
SHARE_TOLERANCE_PCT: Final = 3.0
"""The cross-cluster share matches the prediction if it is within this many percentage points."""
BUSY_LOAD_AVERAGE: Final = 1.0
"""Load average per CPU above which the machine counts as busy."""


def conditions() -> dict[str, Any]:
    """The factors besides placement that affect the measured throughput.

    ``load`` is the name of the running benchmark, or "". ``processes_per_cpu`` is the one-minute load average
    of the site's machine, divided by its CPU count.
    """
    running = load()
    per_cpu = os.getloadavg()[0] / (os.cpu_count() or 1)
    return {"load": "" if running is None else running.name, "processes_per_cpu": round(per_cpu, 1)}


def why_not_as_predicted(
    before: dict[str, Any] | None,
    predicted: dict[str, Any] | None,
    observed: dict[str, Any] | None,
    not_moved: int,
) -> list[str]:
    """Sentences that explain why the observed throughput is far from the predicted one; none if it is not.

    Args:
        before, predicted, observed: figures of a redistribution.
        not_moved: the number of accounts of the plan that did not move.
    """
    if not before or not predicted or not observed:
        return []
    predicted_tps, measured_tps = predicted.get("throughput_tps"), observed.get("throughput_tps")
    if (
        not predicted_tps
        or measured_tps is None
        or predicted_tps / DEVIATION_FACTOR <= measured_tps <= predicted_tps * DEVIATION_FACTOR
    ):
        return []
    opening = (
        f"{measured_tps:,.0f} transactions a second were measured and {predicted_tps:,.0f} predicted."
        " The prediction assumes the same load and CPU time as before the plan."
    )
    sentences = [opening]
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


def _explain_load(before: str | None, after: str | None) -> list[str]:
    if before is None or after is None or before == after:
        return []
    if not after:
        return [f"The load “{before}” had ended by then, so fewer transactions were sent."]
    if not before:
        return [f"The load “{after}” began only after the plan was made."]
    return [f"The load changed from “{before}” to “{after}”."]


def _explain_cpu_usage(before: float | None, after: float | None) -> list[str]:
    if before is None or after is None or after <= BUSY_LOAD_AVERAGE:
        return []
    demand = f"its load average per CPU was {after:.1f}, compared with {before:.1f} before the plan"
    return [f"The machine of this site was busy: {demand}."]
