"""The presets of a benchmark: named sets of values for :class:`consensus.benchmark.options.BenchOptions`."""

from __future__ import annotations

from typing import Any, Final

from consensus.benchmark import ycsb
from consensus.benchmark.distribution import ZIPF

PRESETS: Final[dict[str, dict[str, Any]]] = {
    "default": {
        "transactions": 10_000, "rate": 1_000.0, "clients": 10, "cross_pct": 20.0, "read_pct": 10.0,
    },
    "high-throughput": {"transactions": 50_000, "clients": 50},
    "cross-shard": {
        "transactions": 20_000, "rate": 500.0, "clients": 20, "cross_pct": 80.0, "read_pct": 10.0,
    },
    "stress": {
        "transactions": 100_000, "rate": 5_000.0, "clients": 100, "cross_pct": 30.0, "read_pct": 20.0,
    },
    "read-only": {"transactions": 50_000, "clients": 50, "read_pct": 100.0},
    "smallbank": {"transactions": 50_000, "clients": 50, "cross_pct": 20.0, "mix": "smallbank"},
    **{
        name: {
            "transactions": 50_000, "clients": 50, "mix": name,
            "distribution": ZIPF, "skewness": ycsb.SKEWNESS,
        }
        for name in ycsb.READ_SHARE  # its keys are the names of the YCSB workloads
    },
    "communities": {"transactions": 100_000, "clients": 100, "population": "communities"},
}  # fmt: skip
"""The option values of each preset, by its name.

This project began as a university assignment. The first four presets match those of its reference solution.
"""
