"""The lab's pages: start simulated runs, verify a real bank under faults, and show the results.

Each run is stored with its result as a ``Verdict``. In URLs and view arguments, ``verdict`` is the run's id.
"""

import asyncio
import json
from typing import Any, Final

from django import forms
from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.template.loader import render_to_string
from django.urls import reverse
from django.utils.safestring import SafeString
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.lab import api, findings, reports, requests, timeline
from bankweb.lab.estimates import runs_ahead
from bankweb.lab.forms import SimulationForm, VerifyForm
from bankweb.lab.lessons import lessons
from bankweb.lab.models import KEPT_MAX, REPORT, SCENARIO, SIMULATION, VERIFY, Verdict, records
from bankweb.lab.scenario_panel import scenario_panel, stage_context, visitor
from bankweb.lab.schemas import ScenarioRequest, VerdictDetail, VerdictRequest
from bankweb.lab.service import PRIVATE, shell_line
from bankweb.lab.service import lab as service
from bankweb.lab.shelf import shelf
from bankweb.observatory import recordings
from bankweb.observatory.context import place_of
from bankweb.rest.bodies import checked
from bankweb.rest.body_limit import shows_refusal
from bankweb.rest.file_input import LimitedFileInput
from bankweb.rest.problems import Problem
from bankweb.rest.snippets import post_snippets
from bankweb.runs.records import FINAL_STATUSES as FINISHED_STATUSES
from bankweb.runs.records import QUEUED
from bankweb.testsets import pages as testset_pages
from consensus.course.report.cases import CASES
from consensus.scenarios.scenario import scenarios
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import KINDS as SCHEDULE_FAULT_KINDS

RUNS_LISTED_MAX: Final = 100
FAILURES_MAX: Final = 20
"""How many failing seeds a page shows with their faults. The REST API returns all of them."""


@require_http_methods(["GET", "HEAD", "POST"])
async def lab(request: HttpRequest) -> HttpResponse:
    """``/lab/``: stories, exercises and scenarios (``lab.html``). POST starts a simulation."""
    if request.method == "POST":
        return await _verify_page(request, SimulationForm, "simulation")
    return render(request, "lab.html", {"shelf": shelf(), "scenarios": scenarios()})


@require_safe
async def scenario_list(request: HttpRequest) -> HttpResponse:
    """``/lab/scenarios/``: scenarios, lessons and their runs (``scenarios.html``)."""
    context = await _runs("scenarios")
    if request.headers.get("HX-Request"):
        return render(request, "partials/verdict_rows.html", context)
    context |= {"scenarios": scenarios(), "lessons": await asyncio.to_thread(lessons)}
    return render(request, "scenarios.html", context)


@require_http_methods(["GET", "HEAD", "POST"])
async def verify(request: HttpRequest) -> HttpResponse:
    """``/lab/verify/``: runs under faults (``verify.html``). POST verifies a temporary bank."""
    return await _verify_page(request, VerifyForm, "verify")


async def _runs(page: str) -> dict[str, Any]:
    """The template context for the list of runs on ``page``. An htmx request gets only this list."""
    newest = await records.newest(RUNS_LISTED_MAX)
    kinds = (SCENARIO,) if page == "scenarios" else (SIMULATION, VERIFY)
    rows = [api.summary(row) for row in newest if row.kind in kinds]
    unfinished = any(row.status not in FINISHED_STATUSES for row in rows)
    playable = await asyncio.to_thread(lambda: {row.pk for row in newest if recordings.find(row.recording)})
    return {"rows": rows, "unfinished": unfinished, "playable": playable, "rows_page": page}


async def _verify_page(
    request: HttpRequest, form_class: type[SimulationForm | VerifyForm], form_name: str
) -> HttpResponse:
    page_forms: dict[str, forms.Form] = {"simulation": SimulationForm(), "verify": VerifyForm()}
    if request.method == "POST":
        form = page_forms[form_name] = form_class(request.POST)
        if form.is_valid():
            filled = {name: value for name, value in form.cleaned_data.items() if value not in ("", None)}
            try:
                return redirect("verdict", await _start_run(request, {"kind": form_name, **filled}))
            except Problem as problem:
                form.add_error(problem.field if problem.field in form.fields else None, problem.detail)
    context = {
        **await _runs("lab-verify"),
        **place_of("lab-verify"),
        "scheduled": SCHEDULE_FAULT_KINDS,
        "troubles": [(name, scenario.about) for name, scenario in SCENARIOS.items()],
        **page_forms,
    }
    if request.headers.get("HX-Request"):
        return render(request, "partials/verdict_rows.html", context)
    if latest := next((row for row in context["rows"] if row.verdict), None):
        context |= await _checked(api.detail(await records.find(latest.id)))
    else:
        context |= {"findings": findings.UNCHECKED, "sketches": findings.FAULT_SKETCHES}
    return render(request, "verify.html", context, status=422 if request.method == "POST" else 200)


async def _start_run(request: HttpRequest, body: dict[str, Any]) -> int:
    row = await requests.start(checked(body, VerdictRequest), actor_of(request))
    return int(row.pk)


@require_safe
async def verdict(request: HttpRequest, verdict: int) -> HttpResponse:
    row = await records.find_or_404(verdict)
    run = api.detail(row)
    kind, parameters = run.kind, run.parameters
    route = "api-scenarios" if kind == SCENARIO else "api-verdicts"
    failure_count = len((run.result or {}).get("failures", ()))
    context = {
        **place_of({SCENARIO: "lab", REPORT: "testsets"}.get(kind, "lab-verify")),
        **await _checked(run),
        "over": run.status in FINISHED_STATUSES,
        "ahead": runs_ahead(row) if run.status == QUEUED else [],
        "percent": _percent_done(run),
        "failures": await asyncio.to_thread(_failures_to_show, run),
        "failures_left": max(0, failure_count - FAILURES_MAX),
        "verified": sorted((run.result or {}).get("unavailable_ms", {}).items()),
        "panel": scenario_panel(row, visitor(request)) if kind == SCENARIO else None,
        "recorded": recordings.find(row.recording) is not None,
        "snippets": {
            "shell": shell_line(row),
            "curl": post_snippets(request, route, _body_to_repeat_run(kind, parameters))["curl"],
        },
        "cases": _cases_of(run) if kind == REPORT else [],
        "single": kind == SIMULATION and parameters["seed"] == parameters["last"],
    }
    if kind == SCENARIO:
        return render(request, "scenario_run.html", context | stage_context(row))
    template = "partials/verdict_state.html" if request.headers.get("HX-Request") else "verdict.html"
    return render(request, template, context)


def _body_to_repeat_run(kind: str, parameters: dict[str, Any]) -> dict[str, Any]:
    if kind == SCENARIO:
        by_step = {"by_step": True} if parameters.get("by_step") else {}
        return {"name": parameters["scenario"], "bank": parameters.get("bank", PRIVATE), **by_step}
    return {"kind": kind, **{name: value for name, value in parameters.items() if value != ""}}


def _percent_done(run: VerdictDetail) -> int | None:
    progress = run.progress
    if not progress or run.kind == SCENARIO:
        return None
    if run.kind == VERIFY:
        return min(100, round(100 * float(progress["seconds"]) / float(run.parameters["duration"])))
    return round(100 * int(progress["done"]) / int(progress["of"]))


async def _checked(run: VerdictDetail) -> dict[str, Any]:
    """The template context that shows what a run has checked, and under which faults."""
    layout = findings.fault_layout(run)
    if layout and run.kind == VERIFY:
        counts = {family.look: count for family, count in layout["legend"]}
    else:
        counts = findings.simulated_faults(run)
    sketches = [(*one, counts[one[0]]) for one in findings.FAULT_SKETCHES if one[0] in counts]
    return {
        "row": run,
        "findings": findings.findings(run),
        "hits": findings.fault_count(run),
        "stall": layout and layout["stall"],
        "lanes": layout and await asyncio.to_thread(_render_timeline, layout | {"sketches": sketches}),
    }


def _render_timeline(picture: dict[str, Any]) -> SafeString:
    """Render a timeline. Call this in a worker thread, since hundreds of faults are slow to render."""
    return render_to_string("partials/fault_timeline.html", {"picture": picture})


def _failures_to_show(run: VerdictDetail) -> list[dict[str, Any]]:
    """The first failures of a simulation, each with two more keys for the template.

    ``picture`` is the rendered timeline of its faults. ``kept`` is its file for ``simulate --schedule``.
    """
    if run.kind != SIMULATION or run.result is None:
        return []
    in_the_file = ("seed", "steps", "scenario", "invariant", "schedule")
    return [
        {
            **failure,
            "picture": _render_timeline(timeline.layout_of_schedule(failure["schedule"]))
            if failure["schedule"]
            else None,
            "kept": json.dumps({name: failure[name] for name in in_the_file}),
        }
        for failure in run.result["failures"][:FAILURES_MAX]
    ]


@require_POST
async def cancel(request: HttpRequest, verdict: int) -> HttpResponse:
    try:
        await service().cancel(await records.find(verdict), actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
    return redirect("verdict", verdict)


@require_POST
async def repeat(request: HttpRequest, verdict: int, seed: int | None = None) -> HttpResponse:
    """Run the same again, or rerun and record one ``seed`` of a simulation, under the same faults."""
    try:
        row = await records.find(verdict)
        if seed is not None:
            return redirect("verdict", await _start_run(request, _body_to_repeat_seed(row, seed)))
        body = _body_to_repeat_run(row.kind, row.parameters)
        if row.kind == SCENARIO:
            new_row = await requests.start_scenario(checked(body, ScenarioRequest), actor_of(request))
            return redirect("verdict", new_row.pk)
        return redirect("verdict", await _start_run(request, body))
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("verdict", verdict)


def _body_to_repeat_seed(row: Verdict, seed: int) -> dict[str, Any]:
    parameters = row.parameters
    body = {"kind": SIMULATION, "seed": seed, "steps": parameters.get("steps")}
    body["scenario"] = parameters.get("scenario") or None
    failures = (row.result or {}).get("failures", ())
    seed_failure = next((failure for failure in failures if failure["seed"] == seed), None)
    return body if seed_failure is None else {**body, "schedule": seed_failure["schedule"]}


# --- the course's report form ---------------------------------------------------------------------


class ReportForm(forms.Form):
    file = forms.FileField(
        required=False,
        label="Test sets, if not the built-in ones",
        widget=LimitedFileInput(
            attrs={"accept": ".csv,.tsv,.txt,.xlsx,text/csv,text/tab-separated-values,text/plain"}
        ),
    )
    accounts = forms.IntegerField(
        min_value=reports.ACCOUNTS_MIN,
        max_value=reports.ACCOUNTS_MAX,
        required=False,
        label="Accounts",
        widget=forms.NumberInput(attrs={"placeholder": reports.ACCOUNTS_DEFAULT}),
    )

    def __init__(self, *args: Any) -> None:
        super().__init__(*args, auto_id="report_%s")  # the form for test sets has fields of the same names


@shows_refusal
@require_http_methods(["GET", "HEAD", "POST"])
async def course(request: HttpRequest) -> HttpResponse:
    """``/testsets/``: the page of test sets, with the course's report form."""
    return await testset_pages.testsets(request, await _report_context(ReportForm()))


@require_http_methods(["GET", "HEAD", "POST"])
async def report(request: HttpRequest) -> HttpResponse:
    """``/report/``: POST queues a report and redirects to its run, or shows the form's errors with 422."""
    if request.method != "POST":
        return redirect(f"{reverse('testsets')}#report")
    form = ReportForm(request.POST, request.FILES)
    if form.is_valid():
        upload, accounts = form.cleaned_data["file"], form.cleaned_data["accounts"]
        parameters: dict[str, Any] = {} if accounts is None else {"accounts": accounts}
        try:
            if upload is not None:
                parameters |= await reports.store_upload(upload.read(), upload.name)
            return redirect("verdict", (await requests.queue(REPORT, parameters, actor_of(request))).pk)
        except Problem as problem:
            form.add_error("file", problem.cause)
    return testset_pages.render_list(request, {**place_of("testsets"), **await _report_context(form)}, 422)


async def _report_context(form: ReportForm) -> dict[str, Any]:
    report_runs = [run for run in await records.newest(KEPT_MAX) if run.kind == REPORT]
    # A run is complete if it has a verdict and covered all cases. "of" is the run's number of cases.
    complete_runs = (run for run in report_runs if run.verdict and run.progress.get("of") == len(CASES))
    last_complete_run = next(complete_runs, None)
    duration_s = None
    if last_complete_run and last_complete_run.started and last_complete_run.ended:
        duration_s = (last_complete_run.ended - last_complete_run.started).seconds
    row = api.detail(await records.find(report_runs[0].pk)) if report_runs else None
    planned = reports.cases({}, None, is_built_in=True)
    return {
        "report_form": form,
        "set_count": sum(not case.load for case in CASES),
        "benchmark_count": sum(bool(case.load) for case in CASES),
        "examples": [case for case in planned if case.number in reports.EXAMPLES],
        "row": row,
        "cases": _cases_of(row) if row and row.result else [],
        "seconds": duration_s,
    }


def _cases_of(run: VerdictDetail) -> list[reports.CaseState]:
    # With another number of accounts, the same sets reach other clusters.
    parameters = run.parameters
    has_usual_size = parameters.get("accounts", reports.ACCOUNTS_DEFAULT) == reports.ACCOUNTS_DEFAULT
    is_built_in = has_usual_size and "upload" not in parameters
    return reports.cases(run.progress, run.result, is_built_in=is_built_in)
