"""The pages that run a file of test sets, whole or set by set.

The pages work without JavaScript. A view that changes a run redirects to the run's page. For an htmx request,
it returns the updated HTML of the run instead.
"""

import asyncio
import json
from itertools import islice
from typing import Any, Final

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.template.loader import render_to_string
from django.urls import reverse
from django.utils.safestring import SafeString
from django.views.decorators.http import require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.orchestration.bank import topology as live_topology
from bankweb.rest.body_limit import exceeded_limit
from bankweb.rest.problems import Problem
from bankweb.testsets import files, stills
from bankweb.testsets.forms import PrintForm, UploadForm
from bankweb.testsets.predictions import grade_guess, guess_of, questions
from bankweb.testsets.run import FinishedSet, Run
from bankweb.testsets.runs import Action, runs
from bankweb.testsets.words import Outline, demand, in_words, moments_of, outline, story, tally
from consensus.course.report.reasons import Reasons, explain
from consensus.course.testset.agreement import Requirement, requirements
from consensus.course.testset.banks import live_at_start
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology import Topology
from consensus.trace.events import plain_topology

ROWS_MAX: Final = 60
UNCOMMITTED_ROWS_MAX: Final = 300
"""The most unsuccessful commands of a test set that its page lists after the first ``ROWS_MAX`` commands.

Successful commands are not listed beyond that point.
"""
BALANCES_MAX: Final = 60
"""How many accounts of a set are listed with their balances."""
SETS_MAX: Final = 50
"""How many finished sets a page shows."""
EXPLAINED_MAX: Final = 5_000
"""A set with more commands than this is shown without explanations of its outcomes and balances."""


async def testsets(request: HttpRequest, report: dict[str, Any]) -> HttpResponse:
    """``/testsets/``: the upload form, the built-in files and the list of runs (``testsets.html``).

    POST creates a run and redirects to its page. With the field ``whole``, it also starts all the sets. The
    file is either an upload, or the built-in file that the field ``shipped`` names. A form with errors is
    shown again with status 422. The message for an error in the file gives the line and column. ``report``
    is the context of the course's report form.
    """
    form = UploadForm()
    bytes_max = exceeded_limit(request)  # None unless the upload was too large
    if request.method == "POST" and bytes_max is None:
        run, form = await _create_run(request)
        if run is not None:
            await action_log.record(actor_of(request), "testset", {"run": run.id, "name": run.name}, "ok")
            if "whole" in request.POST:
                return await act(request, run.id, "all")
            return redirect("testset", run.id)
    if request.method != "POST":
        status = 200
    elif bytes_max is None:
        status = 422
    else:
        status = 413
    return render_list(request, {**report, "form": form, "bytes_max": bytes_max}, status)


def render_list(request: HttpRequest, context: dict[str, Any], status: int) -> HttpResponse:
    all_runs = runs().newest_first()
    latest = all_runs[0] if all_runs and all_runs[0].verdict else None
    listed = {
        "shipped": files.shipped(),
        "latest": latest,
        "runs": [run for run in all_runs if run is not latest],
        "shown_sizes": None
        if live_topology().why_first_are_gone()
        else files.Sizes.at_first(live_topology()),
    }
    return render(request, "testsets.html", {"form": UploadForm(), **listed, **context}, status=status)


async def _create_run(request: HttpRequest) -> tuple[Run | None, UploadForm]:
    if "shipped" not in request.POST:
        form = UploadForm(request.POST, request.FILES)
        run = await form.create_run() if form.is_valid() else None
        return run, form
    try:
        built_in_file, data = files.read_shipped(request.POST["shipped"])
        on_live_bank = request.POST.get("bank") == "shown"
        run = await runs().add(built_in_file.name, data, built_in_file.sizes, on_show=on_live_bank)
        return run, UploadForm()
    except Problem as problem:
        messages.error(request, problem.detail)
        return None, UploadForm()


@require_safe
async def testset(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/``: one run. Template ``testset.html``.

    :func:`_context` builds the context. An htmx request gets only ``partials/testset_run.html``.
    """
    return await _render_run(request, _run_or_404(run))


@require_POST
async def act(request: HttpRequest, run: int, action: Action) -> HttpResponse:
    """``/testsets/<run>/<action>/``: the buttons of a run.

    The form of ``next`` may hold the visitor's prediction (:func:`bankweb.testsets.predictions.guess_of`).
    """
    test_run = _run_or_404(run)
    try:
        if action == "next" and not test_run.busy and (upcoming_set := test_run.upcoming):
            topology, _note = test_run.topology_for(upcoming_set)
            test_run.guess = guess_of(request.POST, upcoming_set, topology)
        await runs().act(test_run, action, actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
    if request.headers.get("HX-Request"):
        return await _render_run(request, test_run)
    return redirect("testset", run)


@require_safe
async def print_text(request: HttpRequest, run: int) -> HttpResponse:
    """``/testsets/<run>/print/?function=&argument=``: the output of a Print function.

    The output is passed to ``testset.html`` as ``printed``, with the keys ``title``, ``text`` and ``failed``.
    An htmx request gets only ``partials/testset_run.html#printed``.
    """
    test_run = _run_or_404(run)
    form = PrintForm(request.GET)
    printed: dict[str, Any] = {"title": "", "text": "", "failed": True}
    if form.is_valid():
        function, argument = form.cleaned_data["function"], form.cleaned_data["argument"]
        if function not in ("printbalance", "printlog"):  # only these two take an argument
            argument = ""
        printed["title"] = f"{function} {argument}".strip()
        try:
            printed |= {"text": await runs().print(test_run, function, argument), "failed": False}
        except Problem as problem:
            printed["text"] = problem.detail
    else:
        printed["text"] = "; ".join(f"{name}: {' '.join(errors)}" for name, errors in form.errors.items())
    if request.headers.get("HX-Request"):
        return render(request, "partials/testset_run.html#printed", {"printed": printed})
    return await _render_run(request, test_run, printed)


def _run_or_404(number: int) -> Run:
    try:
        return runs().get(number)
    except Problem as problem:
        raise Http404(problem.detail) from problem


async def _render_run(request: HttpRequest, run: Run, printed: dict[str, Any] | None = None) -> HttpResponse:
    is_htmx = bool(request.headers.get("HX-Request"))
    template = "partials/testset_run.html" if is_htmx else "testset.html"
    return render(request, template, {**await _context(run), "printed": printed, "fragment": is_htmx})


async def _context(run: Run) -> dict[str, Any]:
    upcoming_set = run.upcoming
    command_count = len(upcoming_set.commands) if upcoming_set else 0
    is_course = stills.is_course(run.sets, files.Sizes.at_first(run.topology) if run.on_show else run.sizes)
    visible_indexes = range(max(0, len(run.finished_sets) - SETS_MAX), len(run.finished_sets))
    if uncached_indexes := [index for index in visible_indexes if index not in run.html_by_index]:
        # The result of a finished set does not change, so it is rendered once, in a thread.
        html_of_sets = await asyncio.to_thread(
            lambda: [_render_set(run.finished_sets[index], run, is_course) for index in uncached_indexes]
        )
        run.html_by_index |= zip(uncached_indexes, html_of_sets, strict=True)
    is_unstarted = not run.busy and not any(finished.report for finished in run.finished_sets)
    previewed = upcoming_set.commands[:ROWS_MAX] if is_unstarted and upcoming_set else ()
    return {
        "run": run,
        "is_course": is_course,
        "subject": _subject(upcoming_set, run) if is_course and upcoming_set else None,
        "topology": plain_topology(run.topology.clusters),
        "upcoming": upcoming_set,
        "live_nodes": live_at_start(upcoming_set, run.topology) if previewed and upcoming_set else (),
        "preview": [(in_words(command), command, _parties(run.topology, command)) for command in previewed],
        "percent": 100 * run.commands_finished // command_count if command_count else 0,
        "ended": [run.html_by_index[index] for index in reversed(visible_indexes)],
        "outlines": await asyncio.to_thread(_outlines, run, is_course)
        if run.is_whole and run.verdict
        else [],
        "earlier": visible_indexes.start,
        "questions": None if run.busy or upcoming_set is None else _prediction_form(run, upcoming_set),
    }


def _subject(course_set: TestSet, run: Run) -> str:
    """A phrase for what one of the course's test sets tests; "" if the live bank's size does not suit it.

    The live bank is not resized for a set. On a bank of another size, the phrase might not be true.
    """
    is_as_written = not run.on_show or stills.is_written_for(course_set, files.Sizes.at_first(run.topology))
    return stills.SUBJECTS[course_set.number] if is_as_written else ""


def _outlines(run: Run, is_course: bool) -> list[tuple[FinishedSet, str, Outline, str, stills.Still | None]]:
    """The rows of the overview, one for each test set that has run.

    A row has the set, its state, a summary of its faults and outcomes, what it tests, and a picture of its
    main transfer. The picture is drawn from the file, so only a set that went as planned gets one.
    """
    return [
        (
            finished,
            state,
            outline(finished.report, finished.topology),
            subject := _subject(finished.test_set, run) if is_course else "",
            stills.still_of(finished.test_set) if subject and state == "right" else None,
        )
        for finished, (_, state) in zip(run.finished_sets, run.marks, strict=False)
        if finished.report
    ]


def _parties(topology: Topology, command: Command) -> list[tuple[int, int]]:
    """The accounts of a transfer or a read, each with its initial cluster; empty if one has none."""
    if command.implies_one_cluster or command.is_fault:
        return []
    owners = [(account, topology.initial_owner(account)) for account in command.accounts]
    return [(account, owner.id) for account, owner in owners if owner] if all(o for _, o in owners) else []


def _prediction_form(run: Run, upcoming_set: TestSet) -> dict[str, Any] | None:
    try:
        topology, _note = run.topology_for(upcoming_set)
        return questions(upcoming_set, topology, run.guess)
    except Problem:  # no bank fits this set; the Next button will report the error
        return None


def _render_set(finished_set: FinishedSet, run: Run, is_course: bool) -> SafeString:
    report, topology = finished_set.report, finished_set.topology
    context: dict[str, Any] = {
        "number": finished_set.test_set.number,
        "subject": _subject(finished_set.test_set, run) if is_course else "",
        "report": report,
        "on_show": run.on_show,
        "deviations": finished_set.deviations,
        "is_right": finished_set.deviations is not None and not finished_set.deviations,
    }
    if report is not None:
        reasons = Reasons(commands=[""] * len(report.commands), balances={})  # no explanations
        required: list[Requirement | None] = [None] * len(report.commands)
        if len(report.commands) <= EXPLAINED_MAX:
            required = requirements(report, finished_set.test_set, topology)
            reasons = explain(finished_set.test_set, report.commands, report.balances, topology)
        absent, *deeds = story(finished_set.test_set.commands, report, topology)
        rows = list(
            zip(
                report.commands,
                reasons.commands,
                deeds,
                finished_set.test_set.commands,
                required,
                moments_of(report)[:-1],
                strict=True,
            )
        )
        later_failures = (row for row in rows[ROWS_MAX:] if row[0].outcome not in ("committed", "ok"))
        listed_rows = [*rows[:ROWS_MAX], *islice(later_failures, UNCOMMITTED_ROWS_MAX)]
        balances = [
            (account, balance_by_node, reasons.balances.get(int(account), ""))
            for account, balance_by_node in islice(report.balances.items(), BALANCES_MAX)
        ]
        context |= {
            "rows": [
                (
                    result,
                    deed,
                    why,
                    _plan_of(result, report),
                    command,
                    _parties(topology, command),
                    rule and (*demand(command, rule, topology, up), rule.is_met),
                )
                for result, why, deed, command, rule, up in listed_rows
            ],
            "tally": tally(report),
            "absent": absent,
            "plan": _plan_of_set(report),
            "left_out": len(rows) - len(listed_rows),
            "balances": balances,
            "balances_left_out": len(report.balances) - len(balances),
            "guess": finished_set.guess and grade_guess(finished_set.guess, report, topology, reasons),
        }
    return render_to_string("partials/testset_set.html", {"set": context})


def _plan_of_set(report: SetReport) -> str:
    """What the stage needs to play a set (static/js/pages/testset.js), as JSON; "" if it was not recorded."""
    commands = [command for command in report.commands if command.at_us]
    if not report.recording or not commands:
        return ""
    return json.dumps(
        {
            "source": reverse("api-recording", args=[report.recording]),
            "from": min(command.at_us for command in commands),
            "to": report.ended_us,
            "faults": [command.at_us for command in commands if command.node],
        }
    )


def _plan_of(command: CommandResult, report: SetReport) -> str:
    """What the stage needs to play a command, as JSON; "" if it never reached the bank."""
    if not report.recording or not command.at_us or (command.outcome == "refused" and not command.tx):
        return ""
    names = ("command", "kind", "outcome", "resolved", "tx", "node", "accounts", "balance")
    ended_us = command.at_us + int(1e3 * (command.latency_ms or 0))
    return json.dumps(
        {name: getattr(command, name) for name in names} | {"from": command.at_us, "to": ended_us}
    )
