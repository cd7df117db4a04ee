"""The pages for scenarios and lessons: start one, run its steps, and answer its questions."""

import asyncio
from typing import Any

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.lab import lessons, requests
from bankweb.lab.models import SCENARIO, Verdict, records
from bankweb.lab.scenario_panel import scenario_panel, store_guess, visitor
from bankweb.lab.schemas import ScenarioRequest
from bankweb.lab.service import PRIVATE, lab, recording_path
from bankweb.rest.bodies import checked
from bankweb.rest.problems import Problem
from bankweb.rest.views import attachment
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.scenarios.checking import CLUSTERS, NODES_PER_CLUSTER
from consensus.scenarios.parser import BYTES_MAX
from consensus.scenarios.recording import lines_so_far
from consensus.scenarios.scenario import LESSON, scenarios
from consensus.scenarios.steps import Scenario, without_placeholders


@require_http_methods(["GET", "HEAD", "POST"])
async def scenario(request: HttpRequest, name: str) -> HttpResponse:
    """``/lab/scenarios/<name>/``: a scenario and its start buttons (``scenario.html``)."""
    try:
        if request.method == "POST":
            body = {"name": name, "bank": request.POST.get("bank", PRIVATE), "by_step": True}
            row = await requests.start_scenario(checked(body, ScenarioRequest), actor_of(request))
            return redirect("verdict", row.pk)
        definition = await asyncio.to_thread(lessons.find, name)
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("scenarios")
    if definition is None:
        raise Http404(f"there is no scenario {name}")
    bank = topology_file.generate(CLUSTERS, NODES_PER_CLUSTER, definition.accounts, definition.balance)
    context = {
        "name": name,
        "scenario": definition,
        "steps": [
            " ".join(without_placeholders(definition.steps[index].caption) for index in indexes)
            for indexes in definition.rounds()
        ],
        **_still(definition, bank),
        "questions": sum(step.ask is not None for step in definition.steps),
        "misfit": requests.live_misfit(definition),
        "own": name not in scenarios(),
    }
    return render(request, "scenario.html", context)


def _still(definition: Scenario, bank: Topology) -> dict[str, Any]:
    """The template context of a scenario's preview: the nodes that fail first, and the first transfer.

    The transfer is left out if the scenario moves accounts between clusters, or if a failing node is outside
    the transfer's clusters.
    """
    down = dict.fromkeys(_first_victims(definition), "will fail")
    transfer = next((step.transfer for step in definition.steps if step.transfer), None)
    if not transfer or any(step.move or step.reshard for step in definition.steps):
        return {"down": down}
    homes = [home for account in (transfer.from_, transfer.to) if (home := bank.initial_owner(account))]
    if len(homes) < 2 or down.keys() - {node for home in homes for node in home.members}:
        return {"down": down}
    clusters = {home.id: [home.members] for home in homes}
    return {"down": down, "transfer": transfer, "clusters": list(clusters.items())}


def _first_victims(definition: Scenario) -> list[int]:
    """The nodes that the scenario's first node fault will hit.

    A fault may name a cluster's leader. On a fresh bank, that is the cluster's first node.
    """
    node_spec = next((step.fault.node for step in definition.steps if step.fault and step.fault.node), "")
    role, _, cluster = node_spec.partition(" of ")
    if not cluster:
        return [int(role[1:])] if role.startswith("n") else []
    leader, *followers = range(
        (int(cluster) - 1) * NODES_PER_CLUSTER + 1, int(cluster) * NODES_PER_CLUSTER + 1
    )
    return {"leader": [leader], "follower": followers[:1], "followers": followers}[role]


@require_safe
async def trace(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/trace/``: what a scenario on a private bank has recorded so far, as a JSON array of lines.

    It is empty once the run is over, when the lines have become a recording of the site.
    """
    row = await _scenario_run_or_404(verdict)
    try:
        lines = await asyncio.to_thread(lambda: lines_so_far(recording_path(row)))
    except FileNotFoundError:
        lines = []
    return HttpResponse(b"[%b]" % b",".join(lines), "application/json")


@require_safe
async def panel(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/panel/?seen=``: the progress of a scenario. Template ``partials/scenario_panel.html``.

    The response is 204 if ``seen`` is still the panel's checksum, which means that nothing has changed.
    """
    row = await _scenario_run_or_404(verdict)
    context = scenario_panel(row, visitor(request))
    if request.GET.get("seen") == str(context["seen"]):
        return HttpResponse(status=204)
    return render(request, "partials/scenario_panel.html", {"panel": context})


@require_POST
async def run_next_step(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/next/``: run the step whose index is in the field ``step``.

    The field ``answer`` is the visitor's answer to the step's question. ``do=rest`` runs all remaining steps.
    A second request for the same step has no effect. An htmx request gets the updated panel.
    """
    row = await _scenario_run_or_404(verdict)
    step = _store_answer(request, row)
    if step is not None:
        lab().continue_scenario(row, step, rest=request.POST.get("do") == "rest")
    if request.headers.get("HX-Request"):
        return render(
            request, "partials/scenario_panel.html", {"panel": scenario_panel(row, visitor(request))}
        )
    return redirect("verdict", row.pk)


@require_POST
async def answer(request: HttpRequest, verdict: int) -> HttpResponse:
    """``/lab/<id>/answer/``: store the ``answer`` to the question of ``step``, without running the step."""
    row = await _scenario_run_or_404(verdict)
    _store_answer(request, row)
    return HttpResponse(status=204) if request.headers.get("HX-Request") else redirect("verdict", row.pk)


def _store_answer(request: HttpRequest, row: Verdict) -> int | None:
    """Store the submitted answer and return the index of its step.

    If that step is not waiting for a click, store nothing and return None.
    """
    waiting_step: dict[str, Any] = lab().current(row).progress.get("waits") or {}
    is_waiting = waiting_step and not waiting_step.get("clicked")
    if not is_waiting or request.POST.get("step") != str(waiting_step["step"]):
        return None
    if waiting_step["asked"] is not None:  # the step has a question
        store_guess(row.pk, visitor(request), waiting_step["step"], request.POST.get("answer", ""))
    return int(waiting_step["step"])


async def _scenario_run_or_404(verdict_id: int) -> Verdict:
    row = await records.find_or_404(verdict_id)
    if row.kind != SCENARIO:
        raise Http404(f"verdict {verdict_id} is not a run of a scenario")
    return row


@require_POST
async def add_lesson(request: HttpRequest) -> HttpResponse:
    """``/lab/lessons/``: store the file ``lesson`` and redirect to the lesson's page."""
    file = request.FILES.get("lesson")
    try:
        if file is None:
            raise Problem("invalid", "choose a file first, then press Add")
        data = await asyncio.to_thread(file.read, BYTES_MAX + 1)
        name = await asyncio.to_thread(lessons.save, file.name or "", data)
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("scenarios")
    await action_log.record(actor_of(request), "lesson", {"name": name}, "ok")
    messages.success(request, f"The lesson {name} is stored. Everyone who can sign in can open this page.")
    return redirect("scenario", name)


@require_safe
async def example(request: HttpRequest) -> HttpResponse:
    return attachment(await asyncio.to_thread(LESSON.read_bytes), "application/yaml", "my-lesson.yaml")


@require_POST
async def delete_lesson(request: HttpRequest, name: str) -> HttpResponse:
    if await asyncio.to_thread(lessons.remove, name):
        await action_log.record(actor_of(request), "lesson-delete", {"name": name}, "ok")
        messages.success(request, f"The lesson {name} is deleted.")
    else:
        messages.error(request, f"There is no lesson {name}.")
    return redirect("scenarios")
