"""Describes the progress of a benchmark, as a fraction and in words.

``progress`` is the latest report from the benchmark's process. A run has a single step, unless it is a sweep,
which repeats the load at several rates with one step for each rate.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.explain import CALLS_FOR_PERCENTILE, format_latency, number
from consensus.benchmark.gain import PHASES, describe_phase
from consensus.benchmark.options import BenchOptions
from consensus.wording import counted


def fraction_completed(progress: Mapping[str, Any], load: BenchOptions) -> float | None:
    if not progress:
        return None
    if phase := progress.get("redistribute"):
        return (list(PHASES).index(phase["phase"]) + phase["done"] / max(1, phase["of"])) / (len(PHASES) - 1)
    planned_operations = progress.get("of")
    if planned_operations:
        step_fraction = progress["ended"] / planned_operations
    else:  # the run is limited by time instead
        step_fraction = progress["seconds"] / load.duration_s
    # Progress stored by older releases has no steps.
    finished_steps = progress.get("step", 1) - 1
    return float(finished_steps + min(1.0, step_fraction)) / progress.get("steps", 1)


def describe_progress(
    progress: Mapping[str, Any], measurements: Sequence[Sequence[float | None]], engine: str
) -> str:
    """A sentence about the progress and the latest of the ``measurements``.

    ``engine`` names the system that is measured.
    """
    if not progress:
        system = "the bank" if engine == PAXOS else TITLES[engine]
        return f"Starting {system}, then a short warm-up; measuring begins in some seconds."
    if epochs := progress.get("epochs"):
        return f"{progress['ended']:,} of {progress['of']:,} transfers; epoch {len(epochs)} is over."
    if phase := progress.get("redistribute"):
        return describe_phase(phase)
    text = f"{counted(progress['ended'], 'operation')} in {progress['seconds']:.1f} s"
    if progress.get("steps", 1) > 1:
        target_rate = progress.get("rate")
        pace = f"{number(target_rate)} a second are asked for" if target_rate else "as fast as it goes"
        text = f"Step {progress['step']} of {progress['steps']}, {pace}: {text}"
    if not measurements:
        return f"{text}."
    _elapsed_s, measured_rate, p50_ms, p99_ms, *_ = measurements[-1]
    p99_text = "" if p99_ms is None else f", p99 {format_latency(p99_ms)}"
    return (
        f"{text}; now {number(measured_rate or 0)} succeed a second, p50 {format_latency(p50_ms)}{p99_text}."
    )


def course_for_display(row: Mapping[str, Any], bulk: int) -> list[list[Any]]:
    """The points of a run's chart: seconds, rate, p50, p99, aborts, refusals and the share across.

    A point's p99 is None if its interval had too few calls to compute one.
    """
    rows, previous_s = [], 0.0
    for index, (at_s, rate, p50_ms, p99_ms) in enumerate(row["course"]):
        further = [row[name][index] if row[name] else None for name in ("aborts", "refusals", "across")]
        calls = (rate + (further[0] or 0)) * (at_s - previous_s) / (bulk or 1)
        is_enough = round(calls) >= CALLS_FOR_PERCENTILE["p99"]
        rows.append([at_s, rate, p50_ms, p99_ms if is_enough else None, *further])
        previous_s = at_s
    return rows
