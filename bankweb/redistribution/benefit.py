"""Estimates the throughput after a redistribution, which lowers the share of cross-cluster transactions."""

from __future__ import annotations

from typing import Any, Final

CROSS_CLUSTER_COST: Final = 3.7
"""The cost of a cross-cluster transaction on a saturated bank, relative to one within a cluster.

The value is fitted to one run of ``make bench-redistribution``, in which reducing the cross-cluster share
from 66.8 % to 6.6 % gave 2.3 times the throughput. Other runs gave as little as 1.8 times.
"""


def expected_tps(now_tps: float, before_pct: float, after_pct: float) -> float:
    """The expected throughput after the cross-cluster share changes from ``before_pct`` to ``after_pct``.

    The estimate assumes that each client sends its next request as soon as it has an answer. If clients send
    at a fixed rate, the throughput does not change.
    """
    return round(now_tps * _mean_cost(before_pct) / _mean_cost(after_pct), 1)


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
