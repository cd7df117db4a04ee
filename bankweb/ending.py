"""Handles the button that ends whichever experiment is using the live bank. Every page shows it."""

from pathlib import Path
from urllib.parse import unquote

from django.conf import settings
from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import resolve
from django.views.decorators.http import require_POST

from bankweb.benchmarks.models import records as benchmark_records
from bankweb.benchmarks.service import benchmarks
from bankweb.identity import action_log
from bankweb.lab.models import records as lab_records
from bankweb.lab.service import lab
from bankweb.orchestration.experiments import (
    BENCHMARK,
    REDISTRIBUTION,
    SCENARIO,
    TESTSET,
    Experiment,
    experiments,
)
from bankweb.prefix import without_prefix
from bankweb.redistribution import records as redistribution_records
from bankweb.redistribution.moving.service import redistributions
from bankweb.rest.problems import Problem
from bankweb.testsets.runs import runs
from consensus.supervisor.experiment_lock import ask_to_end


@require_POST
async def end_experiment(request: HttpRequest) -> HttpResponse:
    """``/experiments/end/``: end the experiment whose page has the URL path in the field ``page``.

    If another experiment has taken its place meanwhile, that one keeps running. An htmx request gets the
    messages to show, and any other request is redirected to the experiment's page.
    """
    running = (*experiments().holders, *experiments().commands)
    holder = next((one for one in running if one.path == request.POST.get("page")), None)
    if holder is None:
        messages.info(request, "That experiment no longer holds the bank.")
    else:
        try:
            await _end(holder, action_log.actor_of(request))
        except Problem as problem:
            messages.error(request, problem.detail)
    if request.headers.get("HX-Request"):
        return render(request, "partials/toasts.html")
    return redirect(holder.path if holder else "cluster")


async def _end(experiment: Experiment, actor: str) -> None:
    if command_id := experiments().commands.get(experiment):
        if experiment.what not in (BENCHMARK, SCENARIO):
            raise Problem("conflict", f"{experiment.title} ends by itself; Ctrl-C in its shell interrupts it")
        ask_to_end(Path(settings.BANK_DATA), command_id)
        await action_log.record(actor, "command-end", {"title": experiment.title}, "ok")
        return
    (key,) = resolve(without_prefix(unquote(experiment.path))).kwargs.values()
    if experiment.what == BENCHMARK:
        await benchmarks().cancel(await benchmark_records.find(key), actor)
    elif experiment.what == SCENARIO:
        await lab().cancel(await lab_records.find(key), actor)
    elif experiment.what == REDISTRIBUTION:
        await redistributions().run_command(await redistribution_records.find(key), "abort", actor)
        execution = redistributions().execution
        if execution is not None and execution.obstacle:
            raise Problem("conflict", f"{experiment.title} cannot end yet: {execution.obstacle}")
    else:
        assert experiment.what == TESTSET, experiment.what
        run = runs().get(key)
        await runs().act(run, "stop" if run.busy else "release", actor)
