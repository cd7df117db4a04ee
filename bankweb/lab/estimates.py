"""Lists the runs ahead of a queued run, with estimates of their remaining time."""

from __future__ import annotations

import math
from typing import Any, Final, NamedTuple

from django.urls import reverse

from bankweb.benchmarks.progress import share
from bankweb.benchmarks.service import benchmarks
from bankweb.lab.models import REPORT, SIMULATION, VERIFY, Verdict
from bankweb.lab.service import CLICK_TIMEOUT_S, by_step, lab, on_show
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.runs.records import now
from consensus.benchmark.options import chosen

OVERHEAD_S: Final = 10.0
"""Time to start a private bank and to check its history at the end."""
# Rough durations of a scenario, a whole report, and one seed of a simulation.
SCENARIO_S: Final = 30.0
REPORT_S: Final = 150.0
SEED_S: Final = 2.0


class RunAhead(NamedTuple):
    """A run that the queued run has to wait for.

    Attributes:
        left: the remaining time as text, or "" if it is unknown.
        stop: the URL to POST to in order to cancel it, or "" if only its own page can stop it.
    """

    title: str
    path: str
    left: str
    stop: str = ""


def ahead(row: Verdict) -> list[RunAhead]:
    """The runs ahead of a queued run, in queue order."""
    service = lab()
    waiting = [other for other in service.waiting if other.pk < row.pk]
    running = [service.running] if service.running is not None and service.running.pk != row.pk else []
    entries = [
        RunAhead(
            other.name,
            reverse("verdict", args=[other.pk]),
            _time_left(other),
            reverse("verdict-cancel", args=[other.pk]),
        )
        for other in [*running, *waiting]
    ]
    if entries or not on_show(row):
        return entries
    # The run is first in the lab's queue, but waits for the live bank.
    return [_experiment_entry(holder) for holder in experiments().holders]


def _experiment_entry(holder: Experiment) -> RunAhead:
    """The entry for an experiment, such as a benchmark, that has exclusive use of the live bank.

    The remaining time can only be estimated for a benchmark with a fixed duration.
    """
    benchmark = benchmarks().running
    if benchmark is None or holder != benchmarks().experiment(benchmark):
        return RunAhead(holder.title, holder.path, "")
    load = chosen(benchmark.parameters)
    progress = benchmark.progress or {}
    left = ""
    if not load.transactions:
        total_s = progress.get("steps", 1) * load.duration_s  # a sweep has several steps
        fraction_done = share(progress, load) or 0.0
        left = _in_words(total_s * (1 - fraction_done))
    return RunAhead(holder.title, holder.path, left, reverse("benchmark-cancel", args=[benchmark.pk]))


def _time_left(row: Verdict) -> str:
    if by_step(row):
        return f"until its steps are clicked through, or {CLICK_TIMEOUT_S // 60} minutes pass without a click"
    seconds = _estimated_duration_s(row.kind, row.parameters)
    if row.started is not None:
        seconds -= (now() - row.started).total_seconds()
    return _in_words(seconds)


def _in_words(seconds: float) -> str:
    if seconds <= 0:
        return "it should finish any moment"
    if seconds < 100:
        return f"about {math.ceil(seconds / 10) * 10} s"
    return f"about {math.ceil(seconds / 60)} min"


def _estimated_duration_s(kind: str, parameters: dict[str, Any]) -> float:
    if kind == VERIFY:
        return OVERHEAD_S + float(parameters["duration"])
    if kind == SIMULATION:
        seed_count = int(parameters["last"]) - int(parameters["seed"]) + 1
        return SEED_S * seed_count
    return REPORT_S if kind == REPORT else SCENARIO_S
