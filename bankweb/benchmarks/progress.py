"""The progress of a benchmark, as a fraction and in words."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.explain import format_latency, number
from consensus.benchmark.options import BenchOptions


def share(progress: Mapping[str, Any], load: BenchOptions) -> float | None:
    """The completed fraction of a run, 0 to 1; None before anything is measured."""
    if not progress:
        return None
    operations = progress.get("of")
    step_fraction = progress["ended"] / operations if operations else progress["seconds"] / load.duration_s
    # A sweep has one step per rate. Progress stored by older releases has no steps.
    finished_steps = progress.get("step", 1) - 1
    return float(finished_steps + min(1.0, step_fraction)) / progress.get("steps", 1)


def now(progress: Mapping[str, Any], measurements: Sequence[Sequence[float | None]], engine: str) -> str:
    """The progress and the last of the ``measurements`` in words."""
    if not progress:
        system = "the bank" if engine == PAXOS else TITLES[engine]
        return f"Starting {system}, then a short warm-up; measuring begins in some seconds."
    text = f"{progress['ended']:,} operations in {progress['seconds']:.1f} s"
    if progress.get("steps", 1) > 1:
        target_rate = progress.get("rate")
        pace = f"{number(target_rate)} a second are asked for" if target_rate else "as fast as it goes"
        text = f"Step {progress['step']} of {progress['steps']}, {pace}: {text}"
    if not measurements:
        return f"{text}."
    _, rate, p50, p99 = measurements[-1]
    return (
        f"{text}; now {number(rate or 0)} a second, half within {format_latency(p50)}, "
        f"99 of 100 within {format_latency(p99)}."
    )
