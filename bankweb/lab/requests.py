"""Validates requests for lab runs, from REST or from forms, and queues the runs."""

import asyncio
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.lab import lessons, reports
from bankweb.lab.models import REPORT, SCENARIO, SIMULATION, VERIFY, Verdict
from bankweb.lab.schemas import NUMBER_LIMITS, ScenarioRequest, VerdictRequest
from bankweb.lab.service import SHOWN, lab
from bankweb.orchestration.bank import topology
from bankweb.rest.bodies import members
from bankweb.rest.problems import Problem, brief, invalid
from consensus.scenarios.checking import misfit
from consensus.scenarios.scenario import scenarios
from consensus.scenarios.steps import Scenario
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import KINDS as SCHEDULE_FAULT_KINDS
from consensus.simulation.schedule import Fault
from consensus.verification.nemesis.faults import ALL_KINDS
from consensus.verification.nemesis.faults import KINDS as DEFAULT_FAULT_KINDS

FIELDS_BY_KIND: Final = {
    SIMULATION: ("seed", "last", "steps", "scenario", "schedule"),
    VERIFY: ("duration", "clients", "seed", "faults"),
    REPORT: ("content", "name", "upload", "accounts"),
}
SEEDS_MAX: Final = 2_000
_RUN_NAME_CHARS_MAX: Final = 100


async def start(request: VerdictRequest, actor: str) -> Verdict:
    """Check the values of a request and queue its run. The types of the fields have already been checked."""
    fields = {name: value for name, value in members(request).items() if value is not None}
    kind = fields.pop("kind")
    for name in fields:
        if name not in FIELDS_BY_KIND[kind]:
            raise invalid(name, f"cannot be used with kind {kind}")
    if kind == REPORT:
        return await queue(kind, await reports.parameters_of(fields), actor)
    parameters = {SIMULATION: _simulation_parameters, VERIFY: _verify_parameters}[kind](fields)
    return await queue(kind, parameters, actor)


def _simulation_parameters(fields: dict[str, Any]) -> dict[str, Any]:
    """The parameters of a simulation, with defaults for missing ones.

    The simulation runs the seeds from ``seed`` to ``last``. Its ``scenario`` selects one kind of fault, and
    is unrelated to the scripted scenarios of :func:`start_scenario`.
    """
    parameters: dict[str, Any] = {
        name: fields.get(name, NUMBER_LIMITS[name].default) for name in ("seed", "last", "steps")
    }
    if parameters["last"] is None:
        parameters["last"] = parameters["seed"]
    if not parameters["seed"] <= parameters["last"] < parameters["seed"] + SEEDS_MAX:
        raise invalid("last", f"must be 0..{SEEDS_MAX - 1} above the first seed")
    scenario = fields.get("scenario")
    if scenario is not None and scenario not in SCENARIOS:
        raise invalid("scenario", f"must be one of {', '.join(SCENARIOS)}, not {brief(scenario)}")
    parameters["scenario"] = scenario or ""
    if "schedule" in fields:
        if parameters["seed"] != parameters["last"]:
            raise invalid("schedule", "can only be used with a single seed")
        parameters["schedule"] = _checked_schedule(fields["schedule"])
    return parameters


def _checked_schedule(schedule: Any) -> list[dict[str, Any]]:
    try:
        faults = msgspec.convert(schedule, list[Fault])
    except msgspec.ValidationError as error:
        raise invalid("schedule", f"is not a list of faults: {error}") from error
    for fault in faults:
        if fault.kind not in SCHEDULE_FAULT_KINDS:
            raise invalid("schedule", f"has an unknown kind {brief(fault.kind)}")
    faults_as_dicts: list[dict[str, Any]] = msgspec.to_builtins(faults)
    return faults_as_dicts


def _verify_parameters(fields: dict[str, Any]) -> dict[str, Any]:
    parameters = {
        name: fields.get(name, NUMBER_LIMITS[name].default) for name in ("duration", "clients", "seed")
    }
    faults = fields.get("faults", DEFAULT_FAULT_KINDS)
    if any(fault not in ALL_KINDS for fault in faults):
        raise invalid("faults", f"must be a list of {', '.join(ALL_KINDS)}, not {brief(faults)}")
    parameters["faults"] = [fault for fault in ALL_KINDS if fault in faults]
    return parameters


def live_misfit(scenario: Scenario) -> str:
    """Why ``scenario`` cannot run on the live bank, or "" if it can."""
    if settings.BANK_SEPARATE_NODES:
        return "scenarios need control of the nodes' processes, which this site has not started"
    return misfit(scenario, topology())


async def start_scenario(request: ScenarioRequest, actor: str) -> Verdict:
    name, bank = request.name, SHOWN if request.bank == "live" else request.bank
    scenario = await asyncio.to_thread(lessons.find, name)
    if scenario is None:
        raise invalid("name", f"must be one of {', '.join(scenarios())}, or a lesson, not {brief(name)}")
    if bank == SHOWN and (reason := live_misfit(scenario)):
        raise Problem("conflict", f"cannot run on the live bank: {reason}")
    parameters = {"scenario": name, "bank": bank} | ({"by_step": True} if request.by_step else {})
    row = Verdict(actor=actor, kind=SCENARIO, name=scenario.title, parameters=parameters)
    return await lab().queue(row)


async def queue(kind: str, parameters: dict[str, Any], actor: str) -> Verdict:
    row = Verdict(actor=actor, kind=kind, name=name_of(kind, parameters), parameters=parameters)
    return await lab().queue(row)


def name_of(kind: str, parameters: dict[str, Any]) -> str:
    if kind == REPORT:
        suffix = f" for {parameters['name']}" if "name" in parameters else ""
        return f"the course's report form{suffix}"[:_RUN_NAME_CHARS_MAX]
    if kind == VERIFY:
        return f"{parameters['duration']} s of {', '.join(parameters['faults'])}"[:_RUN_NAME_CHARS_MAX]
    assert kind == SIMULATION, kind
    first_seed, last_seed = parameters["seed"], parameters["last"]
    seeds = f"seed {first_seed}" if first_seed == last_seed else f"seeds {first_seed} to {last_seed}"
    return f"{parameters['scenario'] or 'mixed faults'}, {seeds}"
