"""The page that fills in the university course's report form by running the form's test cases.

A visitor may upload a file of test sets to run instead of the built-in ones.
"""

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
    """A file of test sets; without one, the built-in sets are run."""

    file = forms.FileField(
        required=False,
        widget=LimitedFileInput(
            attrs={"accept": ".csv,.tsv,.txt,text/csv,text/tab-separated-values,text/plain"}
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
        """Queue the report and return its verdict's id; on failure, add a form error and return None."""
        upload, accounts = self.cleaned_data["file"], self.cleaned_data["accounts"]
        parameters: dict[str, Any] = {} if accounts is None else {"accounts": accounts}
        try:
            if upload is not None:
                parameters |= await reports.keep(upload.read(), upload.name)
        except Problem as problem:
            self.add_error("file", problem.detail.removeprefix("content: "))
            return None
        row = await requests.queue(REPORT, parameters, actor)
        return int(row.pk)


@require_http_methods(["GET", "HEAD", "POST"])
async def report(request: HttpRequest) -> HttpResponse:
    """``/report/``: the course's report form (``report.html``).

    POST queues a report and redirects to its run. A form with errors is shown again with status 422. The
    context has:

    * ``form``: a :class:`ReportForm`.
    * ``row``: the newest report (:func:`bankweb.lab.api.detail`), or None.
    * ``seconds``: how long the last complete report took, or None.
    * ``cases``: the test cases that the report form lists.
    """
    form = ReportForm()
    if request.method == "POST":
        form = ReportForm(request.POST, request.FILES)
        if form.is_valid():
            try:
                verdict = await form.queue_report(actor_of(request))
                if verdict is not None:
                    return redirect("verdict", verdict)
            except Problem as problem:
                messages.error(request, problem.detail)
    rows = [row for row in await records.newest(KEPT_MAX) if row.kind == REPORT]
    complete = next((row for row in rows if row.verdict and row.progress.get("of") == len(CASES)), None)
    seconds = None
    if complete and complete.started and complete.ended:
        seconds = (complete.ended - complete.started).seconds
    context = {
        "form": form,
        "row": api.detail(await records.find(rows[0].pk)) if rows else None,
        "seconds": seconds,
        "cases": CASES,
    }
    return render(request, "report.html", context, status=422 if form.errors else 200)
