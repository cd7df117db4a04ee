"""The pages for test sets and the course's Print functions. They work without JavaScript."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from inspect import isawaitable
from itertools import islice
from typing import Any, Final

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.template.loader import render_to_string
from django.utils.safestring import SafeString
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.rest.body_limit import refused_at, shows_refusal
from bankweb.rest.problems import Problem
from bankweb.testsets import files
from bankweb.testsets.forms import PrintForm, UploadForm
from bankweb.testsets.predictions import guess_of, marked, questions
from bankweb.testsets.run import Ended, Run
from bankweb.testsets.runs import runs
from consensus.course.report.reasons import Reasons, explain
from consensus.course.testset.parser import TestSet

ROWS_MAX: Final = 60
"""Commands shown of a long set; after these, only the first ones that did not commit are shown."""
FAULTY_MAX: Final = 300
BALANCES_MAX: Final = 60
SETS_MAX: Final = 50
EXPLAINED_MAX: Final = 5_000
"""Sets with more commands are shown without reasons."""


@shows_refusal
@require_http_methods(["GET", "HEAD", "POST"])
async def testsets(request: HttpRequest) -> HttpResponse:
    """``/testsets/``: upload, shipped files, runs. Template ``testsets.html``.

    Context:
        form: :class:`UploadForm`.
        shipped: :func:`bankweb.testsets.files.shipped`.
        shown_sizes: the sizes of the live bank; files for a bank of those sizes can be run there.
        runs: newest first, each a :class:`bankweb.testsets.run.Run`.
        bytes_max: the size limit if the upload exceeded it, else None.

    POST creates a run of a shipped file (field ``shipped``) or an upload, and redirects to it. A
    form with errors is shown again with status 422; errors in the file give the line and column.
    """
    form, bytes_max = UploadForm(), refused_at(request)
    if request.method == "POST" and bytes_max is None:
        run, form = await _create_run(request)
        if run is not None:
            await action_log.record(actor_of(request), "testset", {"run": run.id, "name": run.name}, "ok")
            return redirect("testset", run.id)
    context = {
        "form": form,
        "shipped": files.shipped(),
        "runs": runs().newest_first(),
        "shown_sizes": files.shown_sizes(),
        "bytes_max": bytes_max,
    }
    status = 200 if request.method != "POST" else 422 if bytes_max is None else 413
    return render(request, "testsets.html", context, status=status)


async def _create_run(request: HttpRequest) -> tuple[Run | None, UploadForm]:
    if "shipped" not in request.POST:
        form = UploadForm(request.POST, request.FILES)
        return (await form.run() if form.is_valid() else None), form
    try:
        shipped, data = files.read_shipped(request.POST["shipped"])
        on_show = request.POST.get("bank") == "shown"
        return await runs().add(shipped.name, data, shipped.sizes, on_show=on_show), UploadForm()
    except Problem as problem:
        messages.error(request, problem.detail)
        return None, UploadForm()


@require_safe
async def testset(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/``: one run. Template ``testset.html``.

    Context: :func:`_context`. ``HX-Request``: ``partials/testset_run.html`` with the same.
    """
    return await _page(request, _found(run))


@require_POST
async def next_set(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/next/``: begin the next set; answers as :func:`testset`.

    Fields, all optional: the visitor's prediction, see :func:`bankweb.testsets.predictions.guess_of`.
    """

    def begin(found: Run) -> None:
        upcoming = found.upcoming
        runs().next(found)
        if upcoming is not None:
            found.guess = guess_of(request.POST, upcoming, found.fitting(upcoming)[0])

    return await _change_and_answer(request, _found(run), "testset-next", begin)


@require_POST
async def skip_set(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/skip/``: leave the next set out. No fields; answers as :func:`testset`."""
    return await _change_and_answer(request, _found(run), "testset-skip", runs().skip)


@require_POST
async def stop(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/stop/``: stop the set or PrintReshard. No fields; answers as :func:`testset`."""
    return await _change_and_answer(request, _found(run), "testset-stop", runs().stop)


@require_POST
async def reshard(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/reshard/``: PrintReshard. No fields; answers as :func:`testset`."""
    return await _change_and_answer(request, _found(run), "testset-reshard", runs().reshard)


@require_POST
async def release(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/release/``: release its bank. No fields; answers as :func:`testset`."""
    return await _change_and_answer(request, _found(run), "testset-release", runs().release)


async def _change_and_answer(
    request: HttpRequest, run: Run, command: str, change: Callable[[Run], Any]
) -> HttpResponse:
    try:
        done = change(run)
        if isawaitable(done):
            await done
        await action_log.record(actor_of(request), command, {"run": run.id}, "ok")
    except Problem as problem:
        messages.error(request, problem.detail)
    if request.headers.get("HX-Request"):
        return await _page(request, run)
    return redirect("testset", run.id)


@require_safe
async def print_text(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/print/?function=&argument=``: the output of a Print function.

    Template ``testset.html`` with ``printed`` (``{"title", "text", "failed"}``); ``HX-Request``:
    ``partials/testset_printed.html`` with that alone.
    """
    found = _found(run)
    form = PrintForm(request.GET)
    printed: dict[str, Any] = {"title": "", "text": "", "failed": True}
    if form.is_valid():
        function, argument = form.cleaned_data["function"], form.cleaned_data["argument"]
        argument = argument if function in ("printbalance", "printlog") else ""
        printed["title"] = f"{function} {argument}".strip()
        try:
            printed |= {"text": await runs().print(found, function, argument), "failed": False}
        except Problem as problem:
            printed["text"] = problem.detail
    else:
        printed["text"] = "; ".join(f"{name}: {' '.join(errors)}" for name, errors in form.errors.items())
    if request.headers.get("HX-Request"):
        return render(request, "partials/testset_printed.html", {"printed": printed})
    return await _page(request, found, printed)


def _found(number: int) -> Run:
    try:
        return runs().get(number)
    except Problem as problem:
        raise Http404(problem.detail) from problem


async def _page(request: HttpRequest, run: Run, printed: dict[str, Any] | None = None) -> HttpResponse:
    fragment = bool(request.headers.get("HX-Request"))
    template = "partials/testset_run.html" if fragment else "testset.html"
    return render(request, template, {**await _context(run), "printed": printed, "fragment": fragment})


async def _context(run: Run) -> dict[str, Any]:
    """The context of the templates.

    ``run``; ``upcoming``: the next set or None; ``percent`` of the running set; ``ended``: newest first, each
    as ``partials/testset_set.html`` shows it; ``earlier``: how many there are before them.
    ``questions``: the form for predicting the next set, or None.
    """
    upcoming = run.upcoming
    total = len(upcoming.commands) if upcoming else 0
    places = range(max(0, len(run.ended) - SETS_MAX), len(run.ended))
    if fresh := [place for place in places if place not in run.shown]:
        # The result of a finished set does not change, so it is rendered once, in a thread.
        rendered = await asyncio.to_thread(lambda: [_ended(run.ended[place], run.on_show) for place in fresh])
        run.shown |= zip(fresh, rendered, strict=True)
    return {
        "run": run,
        "upcoming": upcoming,
        "percent": 100 * run.over // total if total else 0,
        "ended": [run.shown[place] for place in reversed(places)],
        "earlier": places.start,
        "questions": None if run.busy or upcoming is None else _questions(run, upcoming),
    }


def _questions(run: Run, upcoming: TestSet) -> dict[str, Any] | None:
    try:
        return questions(upcoming, run.fitting(upcoming)[0], run.guess)
    except Problem:  # there is no bank for it; Next reports that
        return None


def _ended(ended: Ended, on_show: bool) -> SafeString:
    """Render a set that was run or skipped."""
    report, topology = ended.report, ended.topology
    shown: dict[str, Any] = {"number": ended.test_set.number, "report": report, "on_show": on_show}
    if report is not None:
        reasons = Reasons([""] * len(report.commands), {})
        if len(report.commands) <= EXPLAINED_MAX:
            reasons = explain(ended.test_set, report.commands, report.balances, topology)
        rows = list(zip(report.commands, reasons.commands, strict=True))
        first, others = rows[:ROWS_MAX], rows[ROWS_MAX:]
        first += islice((row for row in others if row[0].outcome not in ("committed", "ok")), FAULTY_MAX)
        balances = [
            (account, held, reasons.balances.get(int(account), ""))
            for account, held in islice(report.balances.items(), BALANCES_MAX)
        ]
        shown |= {
            "rows": first,
            "left_out": len(rows) - len(first),
            "balances": balances,
            "balances_left_out": len(report.balances) - len(balances),
            "guess": ended.guess and marked(ended.guess, report, topology, reasons),
        }
    return render_to_string("partials/testset_set.html", {"set": shown})
