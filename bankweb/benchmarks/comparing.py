"""Compares benchmark runs: finds the parameters that differ, and sums up the result in a sentence.

A ``row`` is the JSON form of one run, as the REST API returns it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.explain import number
from consensus.benchmark.parameters import LABELS, format_value, label

NOISE_FACTOR: Final = 1.05
"""Throughputs within this factor count as equal, because repeated runs vary that much."""


def title(row: dict[str, Any]) -> str:
    system = TITLES[row["parameters"].get("engine", PAXOS)]
    should_add_system = system != TITLES[PAXOS] and system not in row["name"]
    return f"{row['id']}: {row['name']} on {system}" if should_add_system else f"{row['id']}: {row['name']}"


def differing_parameters(rows: Sequence[dict[str, Any]]) -> list[tuple[str, list[str]]]:
    """Parameters in which the runs differ: the label of each, and its value for every run."""
    parameters_per_run = [row["result"]["parameters"] for row in rows]
    names = {name for parameters in parameters_per_run for name in parameters}
    # Names listed in LABELS come first, in its order; the others follow alphabetically.
    ordered_names = [*(name for name in LABELS if name in names), *sorted(names - LABELS.keys())]
    values_by_name = {
        name: [parameters.get(name) for parameters in parameters_per_run] for name in ordered_names
    }
    return [
        (label(name), [format_value(name, value) for value in values])
        for name, values in values_by_name.items()
        if any(value != values[0] for value in values)
    ]


def comparison_sentence(rows: Sequence[dict[str, Any]]) -> str:
    """A sentence that compares the highest throughput with the lowest; empty for a single run."""
    runs_by_throughput = sorted(rows, key=lambda row: float(row["result"]["throughput_tps"]))
    if len(runs_by_throughput) < 2:
        return ""
    slowest, fastest = runs_by_throughput[0], runs_by_throughput[-1]
    lowest_tps, highest_tps = (float(row["result"]["throughput_tps"]) for row in (slowest, fastest))
    if highest_tps <= lowest_tps * NOISE_FACTOR:
        return f"All did about {number(highest_tps)} operations a second."
    comparison = ""
    if lowest_tps:
        ratio = highest_tps / lowest_tps
        comparison = f", {ratio:.1f} times as many as “{title(slowest)}” ({number(lowest_tps)})"
    return f"“{title(fastest)}” did most: {number(highest_tps)} operations a second{comparison}."
