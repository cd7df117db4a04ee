"""Compares benchmark runs: finds the parameters that differ, and sums up the result in a sentence."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.explain import number
from consensus.benchmark.words import LABELS, label, meaning

NOISE_FACTOR: Final = 1.05
"""Throughputs within this factor count as equal, because repeated runs vary that much."""


def title(row: dict[str, Any]) -> str:
    """The id and name of a run, plus the name of the measured system if that is not Paxos Bank."""
    system = TITLES[row["parameters"].get("engine", PAXOS)]
    needs_system = system != TITLES[PAXOS] and system not in row["name"]
    return f"{row['id']}: {row['name']} on {system}" if needs_system else f"{row['id']}: {row['name']}"


def differing(rows: Sequence[dict[str, Any]]) -> list[tuple[str, list[str]]]:
    """Parameters in which the runs differ: the label of each, and its value for every run."""
    per_run = [row["result"]["parameters"] for row in rows]
    names = {name for parameters in per_run for name in parameters}
    # Names listed in LABELS come first, in its order; the others follow alphabetically.
    ordered = [*(name for name in LABELS if name in names), *sorted(names - LABELS.keys())]
    table = [(name, [parameters.get(name) for parameters in per_run]) for name in ordered]
    return [
        (label(name), [meaning(name, value) for value in values])
        for name, values in table
        if any(value != values[0] for value in values)
    ]


def finding(rows: Sequence[dict[str, Any]]) -> str:
    """A sentence that compares the highest throughput with the lowest; empty for a single run."""
    ordered = sorted(rows, key=lambda row: float(row["result"]["throughput_tps"]))
    if len(ordered) < 2:
        return ""
    slowest, fastest = ordered[0], ordered[-1]
    low, high = (float(row["result"]["throughput_tps"]) for row in (slowest, fastest))
    if high <= low * NOISE_FACTOR:
        return f"All did about {number(high)} operations a second."
    comparison = f", {high / low:.1f} times as many as “{title(slowest)}” ({number(low)})" if low else ""
    return f"“{title(fastest)}” did most: {number(high)} operations a second{comparison}."
