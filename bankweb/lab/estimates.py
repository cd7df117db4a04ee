"""Lists the runs that a queued lab run has to wait for, with estimates of their remaining time."""

import math
from typing import Any, Final, NamedTuple

from django.urls import reverse

from bankweb.benchmarks.progress import fraction_completed as completed_fraction
from bankweb.benchmarks.service import benchmarks
from bankweb.lab.models import REPORT, SCENARIO, SIMULATION, VERIFY, Verdict
from bankweb.lab.service import CLICK_TIMEOUT_S, is_step_by_step, lab, runs_on_live_bank
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.runs.records import now
from consensus.benchmark.options import build_options as load_options

OVERHEAD_S: Final = 10.0
"""The time that a verification needs to start a temporary bank and to check its history at the end."""
# Rough durations of a scenario, a whole report, and one seed of a simulation.
SCENARIO_S: Final = 30.0
REPORT_S: Final = 150.0
SEED_S: Final = 2.0


class RunAhead(NamedTuple):
    title: str
    path: str
    left: str
    stop: str = ""


def runs_ahead(row: Verdict) -> list[RunAhead]:
    """The runs ahead of a queued run, in queue order."""
    service = lab()
    queued_earlier = [other for other in service.waiting if other.pk < row.pk]
    running = [service.running] if service.running is not None and service.running.pk != row.pk else []
    entries = [
        RunAhead(
            other.name,
            reverse("verdict", args=[other.pk]),
            _estimate_time_left(other),
            reverse("verdict-cancel", args=[other.pk]),
        )
        for other in [*running, *queued_earlier]
    ]
    if entries or not runs_on_live_bank(row):
        return entries
    # The run is first in the lab's queue, but waits for the live bank.
    return [_experiment_entry(experiment) for experiment in experiments().holders]


def _experiment_entry(experiment: Experiment) -> RunAhead:
    """The entry for an experiment, such as a benchmark, that has exclusive use of the live bank.

    The remaining time can only be estimated for a benchmark with a fixed duration.
    """
    benchmark = benchmarks().running
    if benchmark is None or experiment != benchmarks().experiment(benchmark):
        return RunAhead(experiment.title, experiment.path, "")
    load = load_options(benchmark.parameters)
    progress = benchmark.progress or {}
    time_left = ""
    if not load.transactions:  # the benchmark is limited by time, not by a number of transactions
        # A sweep repeats the load at several rates, one step for each rate.
        total_s = progress.get("steps", 1) * load.duration_s
        fraction_done = completed_fraction(progress, load) or 0.0
        time_left = _format_time_left(total_s * (1 - fraction_done))
    return RunAhead(
        experiment.title, experiment.path, time_left, reverse("benchmark-cancel", args=[benchmark.pk])
    )


def _estimate_time_left(row: Verdict) -> str:
    if is_step_by_step(row):  # a scenario that waits for a click before each step
        return f"until its steps are clicked through, or {CLICK_TIMEOUT_S // 60} minutes pass without a click"
    seconds = _estimated_duration_s(row.kind, row.parameters)
    if row.started is not None:
        seconds -= (now() - row.started).total_seconds()
    return _format_time_left(seconds)


def _format_time_left(seconds: float) -> str:
    if seconds <= 0:
        return "it should finish any moment"
    if seconds < 100:
        return f"about {math.ceil(seconds / 10) * 10} s"
    return f"about {math.ceil(seconds / 60)} min"


def _estimated_duration_s(kind: str, parameters: dict[str, Any]) -> float:
    if kind == VERIFY:
        return OVERHEAD_S + float(parameters["duration"])
    if kind == SIMULATION:
        return SEED_S * (int(parameters["last"]) - int(parameters["seed"]) + 1)
    return {REPORT: REPORT_S, SCENARIO: SCENARIO_S}[kind]
