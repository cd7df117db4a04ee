"""REST views for the lab's runs."""

import asyncio
import json
from typing import Any

from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes
from msgspec.structs import asdict

from bankweb.identity.action_log import actor_of
from bankweb.lab import requests, schemas
from bankweb.lab.lessons import lessons
from bankweb.lab.models import KEPT_MAX as STORED_RUNS_MAX
from bankweb.lab.models import REPORT, SCENARIO, Verdict, records
from bankweb.lab.service import lab
from bankweb.rest.bodies import read_body
from bankweb.rest.cursors import CURSOR, LIMIT, newest_rows
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from bankweb.runs.records import RUNNING
from consensus.course.report import htmlfile
from consensus.scenarios.scenario import scenarios
from consensus.scenarios.steps import without_placeholders


def summary(row: Verdict) -> schemas.Verdict:
    """A run for lists, which leave out the result."""
    row = lab().current(row)
    return schemas.Verdict(
        **row.to_json(),
        kind=row.kind,
        # It is known a little earlier than the result, which waits for the recording to be stored.
        verdict=None if row.status == RUNNING else row.verdict or None,
        recording=row.recording or None,
    )


def detail(row: Verdict) -> schemas.VerdictDetail:
    return schemas.VerdictDetail(**asdict(summary(row)), result=lab().current(row).result)


class VerdictList(BankView):
    @documented("List verdicts", params=(CURSOR, LIMIT))
    async def get(self, request: HttpRequest) -> schemas.VerdictPage:
        """Newest first."""
        rows, next_page = await newest_rows(request, records.newest)
        return schemas.VerdictPage([summary(row) for row in rows], next_page)

    @documented(
        "Run a simulation, verification or report",
        body=schemas.VerdictRequest,
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> schemas.Verdict:
        """Queues a run. It does not touch the live bank. `GET verdicts/ID/` shows its progress."""
        row = await requests.start(read_body(request, schemas.VerdictRequest), actor_of(request))
        return summary(row)


class VerdictDetail(BankView):
    @documented("A verdict", errors=(404,))
    async def get(self, request: HttpRequest, verdict: int) -> schemas.VerdictDetail:
        """The progress of a run, and its result once it is over."""
        return detail(await records.find(verdict))

    @documented("Cancel a run", errors=(404,))
    async def delete(self, request: HttpRequest, verdict: int) -> schemas.Verdict:
        """Stops the run or removes it from the queue. A finished run does not change."""
        row = await lab().cancel(await records.find(verdict), actor_of(request))
        return summary(row)


class ScenarioList(BankView):
    @documented("List scenarios")
    async def get(self, request: HttpRequest) -> schemas.Scenarios:
        """The built-in scenarios in their recommended order, then the uploaded ones, called lessons.

        Each entry includes the most recent run of its scenario.
        """
        oldest_first = reversed(await records.newest(STORED_RUNS_MAX))
        latest = {row.parameters["scenario"]: row for row in oldest_first if row.kind == SCENARIO}
        all_lessons = await asyncio.to_thread(lessons)
        uploaded_scenarios = {lesson.name: lesson.scenario for lesson in all_lessons if lesson.scenario}
        results = [
            schemas.Scenario(
                name=name,
                title=scenario.title,
                about=scenario.about,
                next=scenario.next,
                steps=[without_placeholders(step.caption) for step in scenario.steps],
                misfit=requests.live_misfit(scenario) or None,
                last=summary(latest[name]) if name in latest else None,
            )
            for name, scenario in {**scenarios(), **uploaded_scenarios}.items()
        ]
        return schemas.Scenarios(results)

    @documented(
        "Run a scenario",
        body=schemas.ScenarioRequest,
        errors=(409, 503),
    )
    async def post(self, request: HttpRequest) -> schemas.Verdict:
        """Runs a scenario on a temporary private bank or on the live bank.

        The live bank is reset first, and is reserved for the scenario during the run.
        The history of transfers begins anew; `paxos-bank history FILE` exports it beforehand.

        The response is a verdict; `GET verdicts/ID/` shows its progress.
        """
        row = await requests.start_scenario(read_body(request, schemas.ScenarioRequest), actor_of(request))
        return summary(row)


class VerdictNext(BankView):
    @documented(
        "Run the next step of a scenario",
        body=schemas.StepRequest,
        errors=(404, 409),
    )
    async def post(self, request: HttpRequest, verdict: int) -> schemas.Verdict:
        """Continues a scenario that was started with `by_step`, and so pauses before each step.

        The field `progress.waits` of the verdict describes the step that runs next.
        """
        step = read_body(request, schemas.StepRequest).step
        row = await records.find(verdict)
        if not lab().continue_scenario(row, step):
            raise Problem("conflict", f"verdict {verdict} is not waiting for step {step}; see progress.waits")
        return summary(row)


async def _load_report(verdict: int) -> dict[str, Any]:
    row = await records.find(verdict)
    if row.kind != REPORT or row.result is None:
        raise Problem("conflict", f"verdict {verdict} is {row.status} and has no report")
    return dict(row.result)


class ReportHtml(BankView):
    @documented("A report as one HTML file", {(200, "text/html"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, verdict: int) -> HttpResponse:
        """The course's report form, filled in with the results. The verdict must be of kind `report`."""
        report = await _load_report(verdict)
        content = await asyncio.to_thread(htmlfile.render_html, report)
        return attachment(content, "text/html", f"report-{verdict}.html")


class ReportJson(BankView):
    @documented("A report as JSON", {(200, "application/json"): OpenApiTypes.OBJECT}, errors=(404, 409))
    async def get(self, request: HttpRequest, verdict: int) -> HttpResponse:
        """The output of `manage.py report --json`, as a file."""
        report = await _load_report(verdict)
        content = await asyncio.to_thread(json.dumps, report, ensure_ascii=False, indent=1)
        return attachment(content, "application/json", f"report-{verdict}.json")
