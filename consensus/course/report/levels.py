"""Compares two consistency levels by running the same benchmark at each in turn, for several rounds."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from statistics import median
from typing import Any, Final

import msgspec

from consensus.benchmark.options import BenchOptions

ROUNDS: Final = 6
"""If both levels were equally fast, the chance that either wins all six rounds would be 1 in 32."""
LEVEL_DESCRIPTIONS: Final = {
    "linearizable": "The leader answers once a majority of its cluster has acknowledged it after the read "
    "arrived, and everything chosen by then is applied: the read sees every transfer that was answered "
    "before it.",
    "eventual": "Any live node answers directly from what it has applied: the read sees a committed state, "
    "which may be old.",
}
"""The levels that are compared, and how the bank implements them."""


class Round(msgspec.Struct, frozen=True):
    """One run at one level: operations per second, and latencies of its reads in ms."""

    throughput_tps: float
    p50_ms: float
    p99_ms: float


class Comparison(msgspec.Struct, frozen=True):
    """The result. ``differs`` is whether one level was faster in every round; ``text`` is the conclusion."""

    differs: bool
    text: str
    rounds: dict[str, list[Round]]
    how: dict[str, str]


async def compare(
    load: BenchOptions, measure: Callable[[BenchOptions], Awaitable[dict[str, Any]]]
) -> tuple[Comparison, list[dict[str, Any]]]:
    """Measure both levels in turn; returns the comparison, and the result of each run.

    ``measure`` runs a load and returns its metrics.
    """
    rounds: dict[str, list[Round]] = {level: [] for level in LEVEL_DESCRIPTIONS}
    results = []
    for number in range(ROUNDS):
        # Alternate the order, since a run may slow down the next one (for example by filling disk buffers).
        order = list(LEVEL_DESCRIPTIONS) if number % 2 else list(reversed(LEVEL_DESCRIPTIONS))
        for level in order:
            options = msgspec.structs.replace(load, consistency=level, seed=number + 1)
            result = await measure(options)
            reads = result["by_kind"]["read"]["latency_ms"]
            rounds[level].append(Round(result["throughput_tps"], reads["p50"], reads["p99"]))
            results.append(result)
    return judged(rounds), results


def judged(rounds: dict[str, list[Round]]) -> Comparison:
    """Draw the conclusion from the rounds."""
    (first, first_runs), (second, second_runs) = rounds.items()
    pairs = list(zip(first_runs, second_runs, strict=True))
    first_wins = sum(one.p50_ms < other.p50_ms for one, other in pairs)
    second_wins = sum(one.p50_ms > other.p50_ms for one, other in pairs)
    medians_ms = {level: median(run.p50_ms for run in runs) for level, runs in rounds.items()}
    figures = " and ".join(f"{ms:.2f} ms at {level}" for level, ms in medians_ms.items())
    if len(pairs) in (first_wins, second_wins):
        level = first if first_wins else second
        text = f"Reads at {level} were faster in each of {len(pairs)} rounds; the median read took {figures}."
        return Comparison(True, text, rounds, LEVEL_DESCRIPTIONS)
    text = (
        f"No difference that {len(pairs)} rounds show: reads at {first} were faster in {first_wins} of them, "
        f"at {second} in {second_wins}; the median read took {figures}."
    )
    return Comparison(False, text, rounds, LEVEL_DESCRIPTIONS)
