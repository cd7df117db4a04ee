"""The page that fills in the university course's report form by running the form's test cases."""

from __future__ import annotations

from typing import Any

from django import forms
from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods

from bankweb.identity.action_log import actor_of
from bankweb.lab import api, reports, requests
from bankweb.lab.models import REPORT
from bankweb.lab.records import KEPT_MAX, records
from bankweb.rest.file_input import LimitedFileInput
from bankweb.rest.problems import Problem
from consensus.course.report.cases import CASES


class ReportForm(forms.Form):
    file = forms.FileField(
        required=False,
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

    async def queue_report(self, actor: str) -> int | None:
        """Queue the report and return the id of its run.

        If the uploaded file is invalid, add an error to the form and return None.
        """
        upload, accounts = self.cleaned_data["file"], self.cleaned_data["accounts"]
        parameters: dict[str, Any] = {} if accounts is None else {"accounts": accounts}
        try:
            if upload is not None:
                parameters |= await reports.store_upload(upload.read(), upload.name)
        except Problem as problem:
            # The message starts with the REST API's name for the file, which this form does not use.
            self.add_error("file", problem.detail.removeprefix("content: "))
            return None
        run = await requests.queue(REPORT, parameters, actor)
        return int(run.pk)


@require_http_methods(["GET", "HEAD", "POST"])
async def report(request: HttpRequest) -> HttpResponse:
    """``/report/``: the course's report form (``report.html``).

    POST queues a report and redirects to its run. A form with errors is shown again with status 422.
    """
    form = ReportForm()
    if request.method == "POST":
        form = ReportForm(request.POST, request.FILES)
        if form.is_valid():
            try:
                run_id = await form.queue_report(actor_of(request))
                if run_id is not None:
                    return redirect("verdict", run_id)
            except Problem as problem:
                messages.error(request, problem.detail)
    report_runs = [run for run in await records.newest(KEPT_MAX) if run.kind == REPORT]
    # A run is complete if it has a verdict and covered all cases. "of" is the run's number of cases.
    complete_runs = (run for run in report_runs if run.verdict and run.progress.get("of") == len(CASES))
    last_complete_run = next(complete_runs, None)
    duration_s = None
    if last_complete_run and last_complete_run.started and last_complete_run.ended:
        duration_s = (last_complete_run.ended - last_complete_run.started).seconds
    row = api.detail(await records.find(report_runs[0].pk)) if report_runs else None
    context = {
        "form": form,
        "row": row,
        "results": reports.cases(row["progress"], row["result"]) if row else [],
        "seconds": duration_s,
        "cases": CASES,
    }
    return render(request, "report.html", context, status=422 if form.errors else 200)
