"""The lab's pages: start simulated runs, verify a real bank under faults, and show the results."""

from __future__ import annotations

import asyncio
import json
from typing import Any, Final

from django import forms
from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.template.loader import render_to_string
from django.utils.safestring import SafeString
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.lab import api, reports, requests, timeline
from bankweb.lab.cards import cards
from bankweb.lab.estimates import ahead
from bankweb.lab.forms import SimulationForm, VerifyForm
from bankweb.lab.lessons import lessons
from bankweb.lab.models import REPORT, SCENARIO, SIMULATION, VERIFY, Verdict
from bankweb.lab.predictions import visitor
from bankweb.lab.records import records
from bankweb.lab.scenario_panel import scenario_panel
from bankweb.lab.schemas import ScenarioRequest, VerdictRequest
from bankweb.lab.service import PRIVATE, shell_line
from bankweb.lab.service import lab as service
from bankweb.lab.story_pages import page_of
from bankweb.observatory import recordings
from bankweb.rest.bodies import checked
from bankweb.rest.problems import Problem
from bankweb.runs.records import OVER, QUEUED
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import KINDS as SCHEDULE_FAULT_KINDS
from consensus.simulation.stepping.rules import RULES

RUNS_LISTED_MAX: Final = 100
FAILURES_MAX: Final = 20
"""How many failing seeds a page shows with their faults. The REST API returns all of them."""
COUNTER_NAMES: Final = ("committed", "aborted", "cross", "migrated", "elections", "crashes", "messages_lost")


@require_http_methods(["GET", "HEAD", "POST"])
async def lab(request: HttpRequest) -> HttpResponse:
    """``/lab/``: the lab's start page (``lab.html``). POST starts a simulation.

    A form with errors is shown again with status 422. An htmx request gets only
    ``partials/verdict_rows.html``. The context has:

    * ``simulation`` and ``verify``: the two forms.
    * ``scheduled``: the kinds of fault that a schedule may contain.
    * ``troubles``: the simulator's fault profiles.
    * ``stories`` and ``lessons``: the built-in and the uploaded scenarios.
    * ``rules``: the safety rules that a visitor can switch off.
    * ``rows``: the runs, newest first (:func:`bankweb.lab.api.summary`).
    * ``unfinished``: whether any of them is queued or running.
    """
    return await _start_page(request, SimulationForm, "simulation")


@require_http_methods(["GET", "HEAD", "POST"])
async def verify(request: HttpRequest) -> HttpResponse:
    """``/lab/verify/``: the lab's start page. POST starts a temporary bank and verifies it under faults."""
    return await _start_page(request, VerifyForm, "verify")


async def _start_page(
    request: HttpRequest, form_class: type[SimulationForm | VerifyForm], form_name: str
) -> HttpResponse:
    page_forms: dict[str, forms.Form] = {"simulation": SimulationForm(), "verify": VerifyForm()}
    if request.method == "POST":
        form = page_forms[form_name] = form_class(request.POST)
        if form.is_valid():
            try:
                return redirect("verdict", await _start_run(request, form.body()))
            except Problem as problem:
                form.add_error(problem.field if problem.field in form.fields else None, problem.detail)
    rows = list(map(api.summary, await records.newest(RUNS_LISTED_MAX)))
    context = {
        "rows": rows,
        "unfinished": any(row["status"] not in OVER for row in rows),
        "scheduled": SCHEDULE_FAULT_KINDS,
        "troubles": [(name, scenario.about) for name, scenario in SCENARIOS.items()],
        "stories": cards(),
        "rules": RULES,
        "lessons": await asyncio.to_thread(lessons),
        **page_forms,
    }
    if request.headers.get("HX-Request"):
        return render(request, "partials/verdict_rows.html", context)
    return render(request, "lab.html", context, status=422 if request.method == "POST" else 200)


async def _start_run(request: HttpRequest, body: dict[str, Any]) -> int:
    row = await requests.start(checked(body, VerdictRequest), actor_of(request))
    return int(row.pk)


@require_safe
async def verdict(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/``: a run and its result (``verdict.html``).

    An htmx request gets only ``partials/verdict_state.html``. The context includes:

    * ``row``: the run (:func:`bankweb.lab.api.detail`); ``over`` is true once it has finished.
    * ``ahead``: the runs that it waits for.
    * ``percent``: its progress, or None.
    * ``faults``: the rendered timeline of faults (:mod:`bankweb.lab.timeline`).
    * ``hits``: how many faults a verification has injected.
    * ``verified``: a verification's faults by kind (:func:`_fault_summary`).
    * ``single``: whether the run is a simulation of one seed.
    * ``counts``: the event counts of a simulation.
    * ``failures``: the failing seeds that are shown; ``failures_left`` counts the rest.
    * ``shell`` and ``body``: the command line and the POST body that repeat the run.
    * ``cases``: the cases of a report (:func:`reports.cases`).
    * ``recorded``: whether the run's recording still exists.
    * ``panel``: the panel of a scenario (:func:`bankweb.lab.scenario_panel.scenario_panel`).
    """
    try:
        stored = await records.find(verdict)
    except Problem as problem:
        raise Http404(problem.detail) from problem
    row = api.detail(stored)
    context = {
        "row": row,
        "over": row["status"] in OVER,
        "ahead": ahead(stored) if row["status"] == QUEUED else [],
        "percent": _percent(row),
        "faults": await asyncio.to_thread(_fault_timeline, row),
        "counts": _event_counts(row),
        "failures": await asyncio.to_thread(_shown_failures, row),
        "failures_left": max(0, len((row["result"] or {}).get("failures", ())) - FAILURES_MAX),
        "hits": sum(fault["phase"] == "begin" for fault in row["progress"].get("faults", ())),
        "verified": _fault_summary(row),
        "panel": scenario_panel(stored, visitor(request)) if row["kind"] == SCENARIO else None,
        "recorded": bool(row["recording"]) and recordings.find(row["recording"]) is not None,
        "shell": shell_line(stored),
        "path": "scenarios" if row["kind"] == SCENARIO else "verdicts",
        "body": json.dumps(_repeat_body(row["kind"], row["parameters"])),
        "cases": reports.cases(row["progress"], row["result"]) if row["kind"] == REPORT else [],
        "single": row["kind"] == SIMULATION and row["parameters"]["seed"] == row["parameters"]["last"],
    }
    template = "partials/verdict_state.html" if request.headers.get("HX-Request") else "verdict.html"
    return render(request, template, context)


def _repeat_body(kind: str, parameters: dict[str, Any]) -> dict[str, Any]:
    """The body of a POST that repeats the run."""
    if kind == SCENARIO:
        by_step = {"by_step": True} if parameters.get("by_step") else {}
        return {"name": parameters["scenario"], "bank": parameters.get("bank", PRIVATE), **by_step}
    return {"kind": kind, **{name: value for name, value in parameters.items() if value != ""}}


def _percent(row: dict[str, Any]) -> int | None:
    progress = row["progress"]
    if not progress or row["kind"] == SCENARIO:
        return None
    if row["kind"] == VERIFY:
        return min(100, round(100 * float(progress["seconds"]) / float(row["parameters"]["duration"])))
    return round(100 * int(progress["done"]) / int(progress["of"]))


def _fault_timeline(row: dict[str, Any]) -> SafeString | None:
    if row["kind"] == VERIFY:
        faults = row["progress"].get("faults")
        return _render_timeline(timeline.of_verify(faults, row["progress"]["seconds"])) if faults else None
    schedule = row["parameters"].get("schedule")
    return _render_timeline(timeline.of_schedule(schedule)) if schedule else None


def _render_timeline(picture: dict[str, Any]) -> SafeString:
    """Render a timeline. Callers use a thread, since hundreds of faults are slow to render."""
    return render_to_string("partials/fault_timeline.html", {"picture": picture})


def _event_counts(row: dict[str, Any]) -> list[tuple[str, int, int]]:
    """For each kind of event in a simulation: its name, its total, and how many seeds had at least one."""
    if row["kind"] != SIMULATION or row["result"] is None:
        return []
    per_seed = [{**run["coverage"], **run["seen"]} for run in row["result"]["runs"]]
    table = [(name, [int(counters[name]) for counters in per_seed]) for name in COUNTER_NAMES]
    table.append(("faults", [sum(counters["faults"].values()) for counters in per_seed]))
    return [(name.replace("_", " "), sum(counts), sum(map(bool, counts))) for name, counts in table]


def _fault_summary(row: dict[str, Any]) -> list[tuple[str, int, float | None]]:
    """Each kind of fault with its count and the longest cluster outage during it, in ms."""
    if row["kind"] != VERIFY or row["result"] is None:
        return []
    injected, outage_ms = row["result"]["faults_injected"], row["result"]["unavailable_ms"]
    return [(kind, injected.get(kind, 0), outage_ms.get(kind)) for kind in sorted({*injected, *outage_ms})]


def _shown_failures(row: dict[str, Any]) -> list[dict[str, Any]]:
    if row["kind"] != SIMULATION or row["result"] is None:
        return []
    return [
        {
            **failure,
            "picture": _render_timeline(timeline.of_schedule(failure["schedule"]))
            if failure["schedule"]
            else None,
            "kept": _schedule_file(failure),
        }
        for failure in row["result"]["failures"][:FAILURES_MAX]
    ]


def _schedule_file(failure: dict[str, Any]) -> str:
    """The content of a file with which ``simulate --schedule`` repeats the failure."""
    names = ("seed", "steps", "scenario", "invariant", "schedule")
    return json.dumps({name: failure[name] for name in names})


@require_POST
async def cancel(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/cancel/``: cancel a run and redirect to its page. No fields."""
    try:
        row = await records.find(verdict)
        await service().cancel(row, actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("verdict", verdict)
    return page_of(row)


@require_POST
async def repeat(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/again/``: repeat a run and redirect to the new one. No fields."""
    try:
        row = await records.find(verdict)
        body = _repeat_body(row.kind, row.parameters)
        if row.kind == SCENARIO:
            return page_of(await requests.start_scenario(checked(body, ScenarioRequest), actor_of(request)))
        return redirect("verdict", await _start_run(request, body))
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("verdict", verdict)


@require_POST
async def again(request: HttpRequest, verdict: int, seed: int) -> HttpResponse:
    """``/lab/<id>/seeds/<seed>/``: repeat one seed under the same faults and record it."""
    try:
        row = await records.find(verdict)
        return redirect("verdict", await _start_run(request, _body_of_seed(row, seed)))
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("verdict", verdict)


def _body_of_seed(row: Verdict, seed: int) -> dict[str, Any]:
    parameters = row.parameters
    body = {"kind": SIMULATION, "seed": seed, "steps": parameters.get("steps")}
    body["scenario"] = parameters.get("scenario") or None
    failures = (row.result or {}).get("failures", ())
    seed_failure = next((failure for failure in failures if failure["seed"] == seed), None)
    return body if seed_failure is None else {**body, "schedule": seed_failure["schedule"]}
