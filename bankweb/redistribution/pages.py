"""The pages of the shard map and of redistributions. Forms and links work without scripts."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.benchmarks.service import SHOWN as LIVE_BANK
from bankweb.benchmarks.service import benchmarks
from bankweb.identity.action_log import actor_of
from bankweb.redistribution import documents, records
from bankweb.redistribution.account_moves import describe_placement, last_moved, moves_of
from bankweb.redistribution.conditions import why_not_as_predicted
from bankweb.redistribution.forms import PlanForm, TriggerForm
from bankweb.redistribution.map_picture import picture
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.observing import in_words, load
from bankweb.redistribution.planning import SEARCH_STOPPED
from bankweb.redistribution.reasons import reason, staying
from bankweb.redistribution.records import (
    ABORTED,
    DONE,
    FAILED,
    PAUSED,
    PLANNED,
    PLANNING,
    REFUSED,
    RUNNING,
)
from bankweb.redistribution.refusals import advice, reason_in_words
from bankweb.redistribution.service import redistributions as service
from bankweb.redistribution.traffic import gatherer
from bankweb.redistribution.traffic_now import traffic_now
from bankweb.redistribution.trigger import trigger
from bankweb.rest.problems import Problem
from bankweb.tasks import start
from consensus.redistribution.plans import TIMEOUT_S

LISTED_MAX: Final = 50
TRAFFIC_TIMEOUT_S: Final = 0.3
"""How long the shard map page waits for the nodes' traffic statistics."""
MOVES_SHOWN_MAX: Final = 300
LOAD: Final[dict[str, Any]] = {
    "preset": "communities",
    "duration": 600.0,
    "clients": 24,
    "amount": 1,
    "warmup": 0.0,
}
"""The benchmark that the page starts to generate traffic.

It is a closed-loop load, so that throughput can rise after the moves. It has few clients, so that the site
keeps enough CPU time on a small machine.
"""
LOAD_NAME: Final = "communities, from the redistribution page"
OBSERVE_S: Final = 900.0
"""The longest time that a plan from this page waits for enough traffic; the plan's page can stop it."""
STEPS: Final[tuple[str, ...]] = (
    "watch the traffic", "find groups", "divide them", "improve", "plan", "move accounts", "measure",
)  # fmt: skip
_WATCH, _FIND_GROUPS, _DIVIDE, _IMPROVE, _PLAN, _MOVE, _MEASURE = range(len(STEPS))
"""Indexes into :data:`STEPS`."""
COMMANDS_BY_STATUS: Final = {
    PLANNED: ("apply",),
    RUNNING: ("pause", "abort"),
    PAUSED: ("resume", "abort"),
    DONE: ("rollback",),
    ABORTED: ("rollback",),
    FAILED: ("rollback",),
}
BUTTON_LABELS: Final = {
    "apply": "Redistribute",
    "pause": "Pause",
    "resume": "Resume",
    "abort": "Stop here",
    "rollback": "Take it back",
}


@require_safe
async def shards(request: HttpRequest) -> HttpResponse:
    """``/shards/``: the map of all accounts. Template ``shards.html``.

    The page shows the placement as last read, without waiting for slow nodes, and then loads new figures.

    Context:
        stats: the body of ``/api/access-stats/``.
        is_new: whether ``stats`` includes the latest answers of the nodes.
        moved: the number of accounts that are not in their initial cluster.
        map: :func:`bankweb.redistribution.map_picture.picture`.
    """
    traffic = gatherer()
    is_fragment = bool(request.headers.get("HX-Request"))
    gathering = start(traffic.gather())
    await asyncio.wait((gathering,), timeout=None if is_fragment else TRAFFIC_TIMEOUT_S)
    context = {
        "stats": await traffic.stats(),
        "is_new": gathering.done(),
        "moved": len(traffic.placement.epochs),
    }
    if is_fragment:
        return render(request, "partials/shard_tables.html", context)
    return render(request, "shards.html", {**context, "map": picture(traffic.placement)})


@require_http_methods(["GET", "HEAD", "POST"])
async def redistributions(request: HttpRequest) -> HttpResponse:
    """``/redistributions/``: the current traffic, a new plan, the trigger, and earlier redistributions.

    In a POST, the field ``do`` is ``plan``, ``redistribute``, ``load``, ``load-plan``, ``stop`` or
    ``automatic``. The template is ``redistributions.html``, or ``partials/traffic_now.html`` with
    ``HX-Request``. ``?account=`` redirects to the plan that last moved that account, or explains why no plan
    did.

    Context:
        traffic: :func:`bankweb.redistribution.traffic_now.traffic_now`.
        plan_form, trigger_form: forms.
        trigger: its settings; ``trigger_said``: its last decision.
        rows: newest first, as :func:`bankweb.redistribution.documents.summary`.
        moved: accounts that are not in their initial cluster, because of plans, scenarios or commands.
        busy: the key of the redistribution that is being planned or carried out, or "".
        why: None, or see :func:`_why_moved`.
        last_moved: :func:`bankweb.redistribution.account_moves.last_moved`.
    """
    plan_form, trigger_form = PlanForm(), None
    settings = await records.trigger()
    if request.method == "POST":
        action = request.POST.get("do", "")
        try:
            if action in ("plan", "redistribute", "load-plan"):
                plan_form = PlanForm(request.POST)
                if plan_form.is_valid():
                    if action == "load-plan":
                        await _start_load(actor_of(request))
                    options = {**plan_form.options(), "wait_s": OBSERVE_S}
                    row = await service().begin_plan(options, actor_of(request))
                    service().plan_on(row, apply_as=actor_of(request) if action == "redistribute" else None)
                    return redirect("redistribution", row.key)
            elif action == "load":
                await _start_load(actor_of(request))
                return redirect("redistributions")
            elif action == "stop":
                running = load()
                if running is not None:
                    await benchmarks().cancel(running, actor_of(request))
                return redirect("redistributions")
            elif action == "automatic":
                trigger_form = TriggerForm(request.POST, instance=settings)
                if trigger_form.is_valid():
                    settings = trigger_form.save(commit=False)
                    settings.on = request.POST.get("on") == "1"
                    await trigger().switch(settings, actor_of(request), {"on": settings.on})
                    return redirect("redistributions")
        except Problem as problem:
            messages.error(request, problem.detail)
    if request.headers.get("HX-Request"):
        return render(request, "partials/traffic_now.html", {"traffic": await traffic_now()})
    account_text = request.GET.get("account", "")
    why = await _why_moved(account_text) if account_text else None
    if why is not None and why["url"]:
        return redirect(why["url"])
    execution = service().execution
    busy = service().planning or (execution and execution.row)
    context = {
        "traffic": await traffic_now(),
        "plan_form": plan_form,
        "trigger_form": trigger_form or TriggerForm(instance=settings),
        "trigger": settings,
        "trigger_said": trigger().decision,
        "rows": list(map(documents.summary, await records.newest(LISTED_MAX))),
        "moved": len(gatherer().placement.epochs),
        "busy": busy.key if busy else "",
        "why": why,
        "last_moved": await last_moved(),
    }
    return render(request, "redistributions.html", context, status=422 if request.method == "POST" else 200)


async def _why_moved(account_text: str) -> dict[str, str]:
    """Explain why an account moved.

    The result has ``account`` (as typed), and either the ``url`` of the explanation or its ``text``.
    """
    try:
        if not account_text.isdecimal():
            raise Problem("invalid", "an account is a number")
        account = int(account_text[:12])
        moves = await moves_of(account, 1)
        if moves:
            return {"account": account_text, "url": moves[0]["url"], "text": ""}
        return {"account": account_text, "url": "", "text": await describe_placement(account)}
    except Problem as problem:
        return {"account": account_text, "url": "", "text": problem.detail}


async def _start_load(actor: str) -> None:
    if load() is not None:
        raise Problem("conflict", "the load is already running")
    await benchmarks().begin(dict(LOAD), LOAD_NAME, LIVE_BANK, actor)


@require_safe
async def redistribution(request: HttpRequest, redistribution: str) -> HttpResponse:
    """``/redistributions/<id>/``: a redistribution, from observing the traffic to its results.

    The template is ``redistribution.html``. With ``HX-Request`` it is ``partials/redistribution_state.html``,
    or ``partials/move_why.html`` if ``?account=`` is given. The context has ``key`` and the results of
    :func:`_context` and :func:`_why`.
    """
    row = await _get_or_404(redistribution)
    account_text = request.GET.get("account", "")
    why = {"key": row.key, **await _why(row, account_text)}
    if request.headers.get("HX-Request"):
        if account_text:
            return render(request, "partials/move_why.html", why)
        response = render(request, "partials/redistribution_state.html", _context(row))
        if row.ended is not None and not row.total:
            response["HX-Refresh"] = "true"  # the rest of the page shows the state before the plan
        return response
    return render(request, "redistribution.html", {**_context(row), **why})


async def _why(row: Redistribution, account_text: str) -> dict[str, Any]:
    """The plan's explanation for the account in ``account_text``.

    Context:
        why: :func:`bankweb.redistribution.reasons.reason`, or None. Its extra key ``halfway_us`` is a time
            at which the account was in transit.
        stays: :func:`bankweb.redistribution.reasons.staying`, or None.
        why_error: an error message, or "".
        first_moved: the first account that the plan moves, or "".
    """
    plan = records.unpacked(row.plan)
    context = {
        "why": None,
        "stays": None,
        "why_error": "",
        "first_moved": plan["moves"][0][0] if plan and plan["moves"] else "",
    }
    if not account_text:
        return context
    try:
        if not account_text.isdecimal():
            raise Problem("invalid", "an account is a number")
        account = int(account_text[:12])
        if plan and account not in {move[0] for move in plan["moves"]}:
            return {**context, "stays": await staying(row, account)}
        why = await reason(row, account)
        took_us = 1_000 * (why["took_ms"] or 0)
        halfway_us = round((why["began_us"] or 0) + took_us / 2)
        return {**context, "why": {**why, "halfway_us": halfway_us}}
    except Problem as problem:
        return {**context, "why_error": problem.detail}


@require_POST
async def command(request: HttpRequest, redistribution: str, command: str) -> HttpResponse:
    """``/redistributions/<id>/<command>/``: no fields; redirects to its page, or to that of the rollback."""
    row = await _get_or_404(redistribution)
    try:
        if command == "rollback":
            row = await service().rollback(row, actor_of(request))
        else:
            await service().steer(row, command, actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
    return redirect("redistribution", row.key)


async def _get_or_404(key: str) -> Redistribution:
    try:
        return await records.find(key)
    except Problem as problem:
        raise Http404(problem.detail) from problem


def _context(row: Redistribution) -> dict[str, Any]:
    """The context of the templates.

    Context:
        row: :func:`documents.summary`, with a readable ``reason``.
        compiling: whether the plan is waiting for the partitioner to be compiled.
        waits: the remaining wait for traffic, as text.
        planning: see :func:`_planning`.
        advice: see :func:`bankweb.redistribution.refusals.advice`.
        steps: rows of name and state (``done``, ``now``, ``next``, ``later`` or ``failed``).
        commands: rows of command, button label and URL.
        over: whether the redistribution has ended or is waiting to be applied.
        percent: the percentage of moves completed.
        moves: the first moves with their reasons; ``moves_more`` counts the rest.
        table: the plan's table of benefits.
        differs: see :func:`bankweb.redistribution.conditions.why_not_as_predicted`.
        search: see :func:`documents.search`.
        figures: rows of name and metrics.
    """
    plan = records.unpacked(row.plan)
    moves = documents.moves(row)
    summary = {**documents.summary(row), "reason": reason_in_words(row)}
    progress = summary["progress"]
    commands = COMMANDS_BY_STATUS.get(row.status, ())
    if _planning(row) or summary["observing"]:
        commands = ("abort",)
    if row.status in (DONE, ABORTED, FAILED) and (row.ended is None or not row.moved):
        commands = ()
    eta_s = (summary["observing"] or {}).get("eta_s")
    return {
        "row": summary,
        "compiling": service().compiling and row.status == PLANNING,
        "waits": in_words(eta_s) if eta_s else "",
        "planning": _planning(row),
        "advice": advice(row),
        "steps": _steps(row),
        "commands": [
            (name, BUTTON_LABELS[name], reverse(f"redistribution-{name}", args=[row.key]))
            for name in commands
        ],
        "over": row.ended is not None or row.status == PLANNED,
        "percent": round(100 * progress["moved"] / progress["total"]) if progress["total"] else 0,
        "moves": moves[:MOVES_SHOWN_MAX],
        "moves_more": max(0, len(moves) - MOVES_SHOWN_MAX),
        "table": plan["table"] if plan else [],
        "differs": why_not_as_predicted(row.before, row.predicted, row.observed, row.total - row.moved),
        "search": documents.search(row),
        "figures": [
            (name, figures)
            for name, figures in (
                ("before", row.before), ("predicted", row.predicted), ("measured", row.observed),
            )
            if figures
        ],
    }  # fmt: skip


def _planning(row: Redistribution) -> dict[str, int] | None:
    """The partitioner's progress (``done`` steps out of ``of``); None unless it is running.

    ``seconds`` is how long it has run, and ``most`` is its timeout in minutes.
    """
    if row.status != PLANNING or service().observing is not None:
        return None
    seconds = (records.now() - service().search_began).total_seconds()
    return {
        "done": _planning_step(),
        "of": _PLAN,
        "seconds": round(seconds),
        "most": round(TIMEOUT_S / 60),
    }


def _steps(row: Redistribution) -> list[tuple[str, str]]:
    """Each step and its state."""
    execution = service().execution
    if row.status == PLANNING:
        current = _planning_step()
    elif row.status == RUNNING and execution is not None and execution.phase == "verify":
        current = _MEASURE
    elif row.status in (FAILED, ABORTED):
        current = _step_when_stopped(row)
    else:
        current = {REFUSED: _PLAN, PLANNED: _MOVE, RUNNING: _MOVE, PAUSED: _MOVE}.get(row.status, len(STEPS))
    first = _MOVE if row.origin == "rollback" else _WATCH  # a rollback needs no planning
    current = max(current, first)
    state_by_status = {REFUSED: "failed", FAILED: "failed", ABORTED: "failed", PLANNED: "next"}

    def state_of(step: int) -> str:
        if step == current:
            return state_by_status.get(row.status, "now")
        return "done" if step < current else "later"

    return [(STEPS[step], state_of(step)) for step in range(first, len(STEPS))]


def _step_when_stopped(row: Redistribution) -> int:
    """The index in :data:`STEPS` at which ``row`` failed or was aborted."""
    if row.started:
        return _MOVE
    if row.plan:
        return _PLAN
    return _FIND_GROUPS if row.reason == SEARCH_STOPPED else _WATCH


def _planning_step() -> int:
    """The index in :data:`STEPS` that the partitioner has reached, in the plan or in its trial run."""
    events = service().search_events
    in_trial = all(event.get("trial", False) for event in events)
    kinds = {event["k"] for event in events if event.get("trial", False) == in_trial}
    if not kinds:
        return _WATCH if service().observing is not None else _FIND_GROUPS
    if "hg.quality" in kinds:
        return _IMPROVE
    return _DIVIDE if "hg.moves" in kinds else _FIND_GROUPS
