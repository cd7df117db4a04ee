"""REST views that download a finished report as HTML or JSON."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.lab.models import REPORT
from bankweb.lab.records import records
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from consensus.course.report import htmlfile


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
