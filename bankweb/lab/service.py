"""The lab's queue. It runs simulations, verifications, scenarios and reports, one at a time.

Each run is a ``manage.py`` subprocess that prints its progress as JSON lines. The run is stored as a
:class:`Verdict` row.
"""

import asyncio
import json
from functools import cache
from pathlib import Path
from typing import Any, Final

from django.conf import settings
from django.urls import reverse

from bankweb.file_ages import own_files
from bankweb.lab import lessons, reports
from bankweb.lab.models import REPORT, SCENARIO, SIMULATION, VERIFY, Verdict, records
from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration.experiments import SCENARIO as SCENARIO_EXPERIMENT
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.orchestration.node_connections import connections
from bankweb.runs.processes import Processes
from consensus import project
from consensus.project import shell_word
from consensus.scenarios.runner import RESULT_PREFIX
from consensus.scenarios.scenario import scenarios
from consensus.supervisor.folder import cause_of
from consensus.trace.events import TraceError

# The values of a scenario's ``bank`` parameter: the live bank, or a private one.
SHOWN: Final = "shown"
PRIVATE: Final = "private"
PAUSE_S: Final = "1.5"
"""The seconds between a scenario's steps, so that people can follow them.

The pause applies if the scenario runs on the live bank, or step by step.
"""
CLICK_TIMEOUT_S: Final = 300
"""If a step-by-step scenario gets no click for this long, it runs its remaining steps to free the queue."""
RECORDING_PREFIX: Final = "scenario-"
RECORDINGS_MAX: Final = 20
"""The number of scenario recordings to keep; the oldest are deleted."""
SIMULATION_PREFIX: Final = "sim-"
SIMULATION_RECORDINGS_MAX: Final = 100
FAULTS_SHOWN_MAX: Final = 600
FAILED_SEEDS_SHOWN_MAX: Final = 100


class Lab(Processes[Verdict]):
    noun = "run of the lab"
    word = "lab"

    def __init__(self) -> None:
        super().__init__(records)

    def log_entry(self, row: Verdict) -> tuple[str, dict[str, Any]]:
        if row.kind == SCENARIO:
            return "scenario", row.parameters
        return self.word, {"kind": row.kind, **row.parameters}

    def options(self, row: Verdict) -> list[str]:
        as_json = ("--json", "--progress")
        if row.kind == VERIFY:
            return ["verify", *_verify_options(row.parameters), *as_json]
        if row.kind == SCENARIO:
            is_live = runs_on_live_bank(row)
            bank = ["--bank", str(settings.BANK_DATA)] if is_live else ["--trace", str(recording_path(row))]
            pause = ["--pause", PAUSE_S] if is_live or is_step_by_step(row) else []
            by_step = ["--steps", str(CLICK_TIMEOUT_S)] if is_step_by_step(row) else []
            return ["scenario", _scenario_argument(row), *bank, *pause, *by_step, *as_json]
        if row.kind == REPORT:
            return ["report", *reports.options(row.parameters), *as_json]
        assert row.kind == SIMULATION, row.kind
        options = ["simulate", *_simulate_options(row.parameters), *as_json]
        if "schedule" in row.parameters:
            path = _run_file(row, "schedule.json")
            path.write_text(json.dumps(row.parameters["schedule"]), encoding="utf-8")
            options += ["--schedule", str(path)]
        if _is_single_seed(row):
            options += ["--trace", str(recording_path(row))]
        return options

    def experiment(self, row: Verdict) -> Experiment | None:
        if not runs_on_live_bank(row):
            return None
        return Experiment(SCENARIO_EXPERIMENT, row.name, reverse("verdict", args=[row.pk]))

    def on_start(self, row: Verdict) -> None:
        for path in own_files(_run_folder(), r"\d+\.(schedule\.json|ndjson\.gz)"):  # those of earlier runs
            path.unlink(missing_ok=True)
        if runs_on_live_bank(row):
            row.recording = live_feed().run  # the id of the site's current recording

    def reads_input(self, row: Verdict) -> bool:
        return is_step_by_step(row)

    def continue_scenario(self, row: Verdict, step: int, rest: bool = False) -> bool:
        """Let a waiting scenario run ``step`` and, if ``rest`` is true, all later steps.

        Returns False if the scenario is not waiting at that step.
        """
        current_row = self.current(row)
        waiting_step = current_row.progress.get("waits", {})
        is_waiting_at_step = waiting_step.get("step") == step and not waiting_step.get("clicked")
        if current_row is not self.running or not is_waiting_at_step:
            return False
        current_row.progress = {**current_row.progress, "waits": {**waiting_step, "clicked": True}}
        # The command reads a line before each step. Once its input is closed, it no longer waits.
        if rest:
            self.close_input()
        else:
            self.send_line("")
        return True

    def on_progress(self, row: Verdict, line: dict[str, Any]) -> None:
        previous_progress = row.progress
        if row.kind == SCENARIO:
            row.progress = apply_line(previous_progress, line)
            # On the live bank, mark the start ("begins") and the result ("step") of each step in the trace.
            if "begins" in line and (experiment := self.experiment(row)) is not None:
                experiments().mark_started(experiment)  # from now on, resets of the bank are refused
                _mark_in_trace(line["begins"], at_us=line["at_us"])
            elif "step" in line and runs_on_live_bank(row):
                _mark_in_trace(f"{RESULT_PREFIX}{line['step']['told']}", at_us=line["step"]["over_us"])
            return
        if row.kind == VERIFY:
            fault = line["fault"]
            faults = [*previous_progress.get("faults", ()), fault]
            row.progress = {
                "seconds": fault["at_s"],
                "operations": fault["operations"],
                "faults": faults[-FAULTS_SHOWN_MAX:],
            }
            return
        if row.kind == REPORT:
            row.progress = line["progress"]
            return
        assert row.kind == SIMULATION, row.kind
        # A simulation prints one line per seed.
        seed_result = line["progress"]
        failed_seeds = previous_progress.get("failed", [])
        if seed_result["failed"] and len(failed_seeds) < FAILED_SEEDS_SHOWN_MAX:
            failed_seeds = [*failed_seeds, seed_result["seed"]]
        committed = previous_progress.get("committed", 0) + seed_result["committed"]
        row.progress = {
            "done": seed_result["done"],
            "of": seed_result["of"],
            "failed": failed_seeds,
            "committed": committed,
        }

    def extra_fields(self, row: Verdict) -> dict[str, Any]:
        return {"recording": row.recording, "verdict": row.verdict}

    async def failure_of(self, row: Verdict, result: dict[str, Any], status: int) -> str:
        """Store the verdict and the recording of a finished run.

        Returns an error message if the recording could not be stored, else "". Finding a violation is not an
        error.
        """
        row.verdict = verdict_of(row.kind, result)
        if row.kind == REPORT and "name" in row.parameters:
            result["file"] = row.parameters["name"]
        # Only a scenario on a private bank and a simulation of a single seed write a recording file.
        if row.kind == SCENARIO and not runs_on_live_bank(row):
            prefix, kept_max, name = RECORDING_PREFIX, RECORDINGS_MAX, row.name
        elif _is_single_seed(row):
            prefix, kept_max, name = SIMULATION_PREFIX, SIMULATION_RECORDINGS_MAX, ""
        else:
            return ""
        path = recording_path(row)
        try:
            row.recording = await asyncio.to_thread(recordings.add_of_job, path, prefix, kept_max, name)
        except (OSError, TraceError, recordings.FullError) as error:
            return f"the run is over, but its recording could not be stored: {cause_of(error)}"
        finally:
            path.unlink(missing_ok=True)
        return ""


OK: Final = "ok"
VIOLATION: Final = "violation"


def verdict_of(kind: str, result: dict[str, Any]) -> str:
    if kind == VERIFY:
        # "available" is false if the bank was unavailable for longer than the allowed time.
        has_passed = result["verdict"] == "ok" and result["available"]
    elif kind == SCENARIO:
        has_passed = result["ok"]
    elif kind == REPORT:
        has_passed = result["passed"] == len(result["cases"])
    else:
        assert kind == SIMULATION, kind
        has_passed = not result["failures"]
    return OK if has_passed else VIOLATION


def apply_line(progress: dict[str, Any], line: dict[str, Any]) -> dict[str, Any]:
    """Return ``progress`` updated with one line of output, which has been parsed from JSON.

    The result may have the keys below. A name in parentheses is the class in
    :mod:`consensus.scenarios.runner` whose JSON form is stored under that key.

    * ``steps``: the finished steps (``Done``).
    * ``answers``: the correct answers to the questions asked so far (``Answer``).
    * ``prepares``: a sentence about the preparations before the first step.
    * ``begins``: the caption of the running step.
    * ``doing``: a sentence about that step's progress.
    * ``waits``: the step that waits for a click (``WaitingStep``). The lab's service adds the key
      ``clicked`` to it once the visitor has clicked.
    * ``first``: the index of the step that the last click started.
    * ``of``: the total number of steps.
    * ``looked``: the state of the nodes before the next step (``NodesSnapshot``).
    * ``balances``: the ``balances`` of every such snapshot, by the number of steps that were finished then.
    """
    # "prepares", "begins" and "doing" describe only the current moment, so they are not carried over.
    carried_over = {"steps": progress.get("steps", [])}
    carried_over |= {
        name: progress[name]
        for name in ("answers", "looked", "balances", "first", "of", "waits")
        if name in progress
    }
    match line:
        case {"begins": caption}:
            if "waits" in carried_over:  # a click has started this step
                carried_over["first"] = carried_over.pop("waits")["step"]
            return carried_over | {"begins": caption}
        case {"doing": text}:
            return progress | {"doing": text}
        case {"step": finished_step}:
            return carried_over | {"steps": [*carried_over["steps"], finished_step]}
        case {"waits": waiting_step}:
            return carried_over | {"waits": waiting_step, "of": waiting_step["of"]}
        case {"answer": answer}:
            return carried_over | {"answers": [*progress.get("answers", ()), answer]}
        case {"looked": snapshot}:
            balances = {**progress.get("balances", {}), str(len(carried_over["steps"])): snapshot["balances"]}
            return carried_over | {"looked": snapshot, "balances": balances}
        case {"prepares": text}:
            return carried_over | {"prepares": text}
    return carried_over


def _mark_in_trace(text: str, at_us: int) -> None:
    connections().on_event({"k": "mark", "n": 0, "ts": at_us, "text": text})


def is_step_by_step(row: Verdict) -> bool:
    return row.kind == SCENARIO and bool(row.parameters.get("by_step"))


def _scenario_argument(row: Verdict) -> str:
    """The argument of the command: a scenario's name, or the path of a lesson (an uploaded scenario)."""
    name = str(row.parameters["scenario"])
    return name if name in scenarios() else str(lessons.path_of(name))


def runs_on_live_bank(row: Verdict) -> bool:
    return row.kind == SCENARIO and row.parameters.get("bank") == SHOWN


def recording_path(row: Verdict) -> Path:
    return _run_file(row, "ndjson.gz")


def _is_single_seed(row: Verdict) -> bool:
    return row.kind == SIMULATION and row.parameters["seed"] == row.parameters["last"]


def _simulate_options(parameters: dict[str, Any]) -> list[str]:
    seeds = f"{parameters['seed']}..{parameters['last']}"
    options = ["--seeds", seeds, "--steps", str(parameters["steps"]), "--jobs", "1"]
    return [*options, "--scenario", parameters["scenario"]] if parameters["scenario"] else options


def _verify_options(parameters: dict[str, Any]) -> list[str]:
    return [
        *("--duration", f"{parameters['duration']:g}"),
        *("--faults", ",".join(parameters["faults"])),
        *("--clients", str(parameters["clients"])),
        *("--seed", str(parameters["seed"])),
    ]


def shell_line(row: Verdict) -> str:
    if row.kind == VERIFY:
        return " ".join([project.command("verify"), *_verify_options(row.parameters)])
    if row.kind == SCENARIO:
        site_options = ' --site "$SITE" --token "$TOKEN"' if runs_on_live_bank(row) else ""
        by_step_option = " --steps" if is_step_by_step(row) and not site_options else ""
        scenario = shell_word(_scenario_argument(row))
        return f"{project.command('scenario')} {scenario}{site_options}{by_step_option}"
    if row.kind == REPORT:
        return reports.shell_line(row.parameters)
    assert row.kind == SIMULATION, row.kind
    command = " ".join([project.command("simulate"), *_simulate_options(row.parameters)])
    return f"{command} --schedule schedule.json" if "schedule" in row.parameters else command


def _run_folder() -> Path:
    return Path(settings.BANK_DATA) / "lab"


def _run_file(row: Verdict, suffix: str) -> Path:
    folder = _run_folder()
    folder.mkdir(parents=True, exist_ok=True)
    return folder / f"{row.pk}.{suffix}"


@cache
def lab() -> Lab:
    return Lab()
