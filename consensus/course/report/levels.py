"""Compares two consistency levels by running the same benchmark at each in turn, for several rounds."""

from collections.abc import Awaitable, Callable
from statistics import median
from typing import Any, Final

import msgspec

from consensus.benchmark.options import BenchOptions

ROUNDS: Final = 6
"""How many times each of the two consistency levels is benchmarked.

If the levels are equally fast, the chance that one of them wins all six rounds is only 1 in 32.
"""
LEVEL_DESCRIPTIONS: Final = {
    "linearizable": "The leader answers once a majority of its cluster has acknowledged it after the read "
    "arrived, and everything chosen by then is applied: the read sees every transfer that was answered "
    "before it.",
    "eventual": "Any live node answers directly from what it has applied: the read sees a committed state, "
    "which may be old.",
}


class Round(msgspec.Struct, frozen=True):
    """One run at one level: operations per second, and latencies of its reads in ms."""

    throughput_tps: float
    p50_ms: float
    p99_ms: float


class Comparison(msgspec.Struct, frozen=True):
    """The result of benchmarking two consistency levels against each other.

    ``differs`` is true if the same level was faster in every round. For each level, ``rounds`` has its
    measurements, and ``how`` describes how it reads.
    """

    differs: bool
    text: str
    rounds: dict[str, list[Round]]
    how: dict[str, str]


async def compare(
    load: BenchOptions, measure: Callable[[BenchOptions], Awaitable[dict[str, Any]]]
) -> tuple[Comparison, list[dict[str, Any]]]:
    rounds: dict[str, list[Round]] = {level: [] for level in LEVEL_DESCRIPTIONS}
    results = []
    for round_index in range(ROUNDS):
        # Alternate the order, since a run may slow down the next one (for example by filling disk buffers).
        order = list(LEVEL_DESCRIPTIONS) if round_index % 2 else list(reversed(LEVEL_DESCRIPTIONS))
        for level in order:
            options = msgspec.structs.replace(load, consistency=level, seed=round_index + 1)
            result = await measure(options)
            read_latency_ms = result["by_kind"]["read"]["latency_ms"]
            rounds[level].append(
                Round(result["throughput_tps"], read_latency_ms["p50"], read_latency_ms["p99"])
            )
            results.append(result)
    return compare_rounds(rounds), results


def compare_rounds(rounds: dict[str, list[Round]]) -> Comparison:
    """Decide whether one level is faster. A level wins a round if its median read latency is lower."""
    (first_level, first_runs), (second_level, second_runs) = rounds.items()
    run_pairs = list(zip(first_runs, second_runs, strict=True))
    first_wins = sum(first_run.p50_ms < second_run.p50_ms for first_run, second_run in run_pairs)
    second_wins = sum(first_run.p50_ms > second_run.p50_ms for first_run, second_run in run_pairs)
    medians_ms = {level: median(run.p50_ms for run in runs) for level, runs in rounds.items()}
    medians_text = " and ".join(f"{ms:.2f} ms at {level}" for level, ms in medians_ms.items())
    round_count = len(run_pairs)
    differs = round_count in (first_wins, second_wins)
    if differs:
        faster_level = first_level if first_wins else second_level
        finding = f"Reads at {faster_level} were faster in each of {round_count} rounds"
    else:
        finding = (
            f"No difference that {round_count} rounds show: "
            f"reads at {first_level} were faster in {first_wins} of them, at {second_level} in {second_wins}"
        )
    return Comparison(differs, f"{finding}; the median read took {medians_text}.", rounds, LEVEL_DESCRIPTIONS)
