"""The pages of the shard map and of redistributions. Forms and links work without scripts.

A *redistribution* moves accounts between clusters, so that fewer transactions cross clusters. Its *plan* is
the list of moves, which a partitioner computes from recent traffic. A *load* is a benchmark that generates
such traffic. A request with the header ``HX-Request`` comes from htmx and gets only a fragment of the page.
"""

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
from bankweb.redistribution.account_moves import describe_placement, moves_of, recently_moved_accounts
from bankweb.redistribution.conditions import why_not_as_predicted
from bankweb.redistribution.forms import PlanForm, TriggerForm
from bankweb.redistribution.map_picture import picture
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.observing import current_load, in_words
from bankweb.redistribution.planning import SEARCH_STOPPED
from bankweb.redistribution.reasons import explain_move, explain_staying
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
from bankweb.redistribution.service import is_outlived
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
_ACCOUNT_DIGITS_MAX: Final = 12
LOAD: Final[dict[str, Any]] = {
    "preset": "communities",
    "duration": 600.0,
    "clients": 24,
    "amount": 1,
    "warmup": 0.0,
}
"""The benchmark that the page starts to generate traffic.

Each client sends a new request as soon as it gets a reply, so throughput can rise after the moves. There are
few clients, so that the site keeps enough CPU time on a small machine.
"""
LOAD_NAME: Final = "communities, from the redistribution page"
OBSERVE_S: Final = 900.0
"""The longest time that a plan from this page waits for enough traffic. The user can stop the wait."""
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

    The page does not wait for slow nodes. It shows the data that the site has, and then requests a fragment
    with newer figures.

    Context:
        stats: the body of ``/api/access-stats/``.
        is_new: whether ``stats`` includes the latest answers of the nodes.
        moved: the number of accounts that are not in their initial cluster.
        map: :func:`bankweb.redistribution.map_picture.picture`.
    """
    traffic = gatherer()
    is_fragment = bool(request.headers.get("HX-Request"))
    gather_task = start(traffic.gather())
    await asyncio.wait((gather_task,), timeout=None if is_fragment else TRAFFIC_TIMEOUT_S)
    context = {
        "stats": await traffic.stats(),
        "is_new": gather_task.done(),
        "moved": len(traffic.placement.epochs),
    }
    if is_fragment:
        return render(request, "partials/shard_tables.html", context)
    return render(request, "shards.html", {**context, "map": picture(traffic.placement)})


@require_http_methods(["GET", "HEAD", "POST"])
async def redistributions(request: HttpRequest) -> HttpResponse:
    """``/redistributions/``: the current traffic, the forms for a new redistribution, and the history.

    The template is ``redistributions.html``, or ``partials/traffic_now.html`` with ``HX-Request``.
    ``?account=`` redirects to the plan that last moved that account, or explains why no plan did.

    In a POST, the field ``do`` selects the action:

    * ``plan`` makes a plan, and ``redistribute`` also carries it out.
    * ``load`` starts the load, ``load-plan`` also makes a plan, and ``stop`` stops the load.
    * ``automatic`` saves the settings of the trigger, which starts redistributions automatically.

    Context:
        traffic: :func:`bankweb.redistribution.traffic_now.traffic_now`.
        plan_form, trigger_form: forms.
        trigger: the trigger's settings.
        trigger_said: the trigger's last decision.
        rows: the :func:`documents.summary` of each redistribution, newest first.
        moved: the number of accounts that are not in their initial cluster, whatever moved them.
        busy: the key of the redistribution that is being planned or carried out, or "".
        why: the result of :func:`_explain_last_move` if ``?account=`` is given, otherwise None.
        last_moved: :func:`bankweb.redistribution.account_moves.recently_moved_accounts`.
    """
    plan_form, trigger_form = PlanForm(), None
    trigger_settings = await records.trigger()
    if request.method == "POST":
        action = request.POST.get("do", "")
        try:
            if action in ("plan", "redistribute", "load-plan"):
                plan_form = PlanForm(request.POST)
                if plan_form.is_valid():
                    if action == "load-plan":
                        await _start_load(actor_of(request))
                    options = {**plan_form.options(), "wait_s": OBSERVE_S}
                    row = await service().begin(options, actor_of(request), apply=action == "redistribute")
                    return redirect("redistribution", row.key)
            elif action == "load":
                await _start_load(actor_of(request))
                return redirect("redistributions")
            elif action == "stop":
                running_load = current_load()
                if running_load is not None:
                    await benchmarks().cancel(running_load, actor_of(request))
                return redirect("redistributions")
            elif action == "automatic":
                trigger_form = TriggerForm(request.POST, instance=trigger_settings)
                if trigger_form.is_valid():
                    trigger_settings = trigger_form.save(commit=False)
                    trigger_settings.on = request.POST.get("on") == "1"
                    await trigger().change_settings(
                        trigger_settings, actor_of(request), {"on": trigger_settings.on}
                    )
                    return redirect("redistributions")
        except Problem as problem:
            messages.error(request, problem.detail)
    if request.headers.get("HX-Request"):
        return render(request, "partials/traffic_now.html", {"traffic": await traffic_now()})
    account_text = request.GET.get("account", "")
    explanation = await _explain_last_move(account_text) if account_text else None
    if explanation is not None and explanation["url"]:
        return redirect(explanation["url"])
    active_row = service().active
    context = {
        "traffic": await traffic_now(),
        "plan_form": plan_form,
        "trigger_form": trigger_form or TriggerForm(instance=trigger_settings),
        "trigger": trigger_settings,
        "trigger_said": trigger().decision,
        "rows": list(map(documents.summary, await records.newest(LISTED_MAX))),
        "moved": len(gatherer().placement.epochs),
        "busy": active_row.key if active_row else "",
        "why": explanation,
        "last_moved": await recently_moved_accounts(),
    }
    return render(request, "redistributions.html", context, status=422 if request.method == "POST" else 200)


async def _explain_last_move(account_text: str) -> dict[str, str]:
    """Explain why an account moved.

    The result has ``account`` (as typed), and either the ``url`` of the explanation or its ``text``.
    """
    try:
        if not account_text.isdecimal():
            raise Problem("invalid", "an account is a number")
        account = int(account_text[:_ACCOUNT_DIGITS_MAX])
        moves = await moves_of(account, 1)  # only the latest move
        if moves:
            return {"account": account_text, "url": moves[0]["url"], "text": ""}
        return {"account": account_text, "url": "", "text": await describe_placement(account)}
    except Problem as problem:
        return {"account": account_text, "url": "", "text": problem.detail}


async def _start_load(actor: str) -> None:
    if current_load() is not None:
        raise Problem("conflict", "the load is already running")
    await benchmarks().begin(dict(LOAD), LOAD_NAME, LIVE_BANK, actor)


@require_safe
async def redistribution(request: HttpRequest, redistribution: str) -> HttpResponse:
    """``/redistributions/<id>/``: a redistribution, from observing the traffic to its results.

    The template is ``redistribution.html``. With ``HX-Request`` it is ``partials/redistribution_state.html``,
    or ``partials/move_why.html`` if ``?account=`` is given. The context has ``key`` and the results of
    :func:`_state_context` and :func:`_account_context`.
    """
    row = await _get_or_404(redistribution)
    account_text = request.GET.get("account", "")
    account_context = {"key": row.key, **await _account_context(row, account_text)}
    if request.headers.get("HX-Request"):
        if account_text:
            return render(request, "partials/move_why.html", account_context)
        response = render(request, "partials/redistribution_state.html", _state_context(row))
        if row.ended is not None and not row.total:
            # Planning ended without any moves. The rest of the page is out of date, so reload all of it.
            response["HX-Refresh"] = "true"
        return response
    return render(request, "redistribution.html", {**_state_context(row), **account_context})


async def _account_context(row: Redistribution, account_text: str) -> dict[str, Any]:
    """The template context that explains why the plan does or does not move the account in ``account_text``.

    Context:
        why: :func:`bankweb.redistribution.reasons.explain_move`, or None. Its extra key ``halfway_us`` is a
            time at which the account was in transit.
        stays: :func:`bankweb.redistribution.reasons.explain_staying`, or None.
        why_error: an error message, or "".
        first_moved: the first account that the plan moves, or "".
    """
    plan = records.unpacked(row.plan)
    accounts_in_plan = [move[0] for move in plan["moves"]] if plan else []
    context = {
        "why": None,
        "stays": None,
        "why_error": "",
        "first_moved": accounts_in_plan[0] if accounts_in_plan else "",
    }
    if not account_text:
        return context
    try:
        if not account_text.isdecimal():
            raise Problem("invalid", "an account is a number")
        account = int(account_text[:_ACCOUNT_DIGITS_MAX])
        if plan and account not in accounts_in_plan:
            return {**context, "stays": await explain_staying(row, account)}
        explanation = await explain_move(row, account)
        took_us = 1_000 * (explanation["took_ms"] or 0)
        halfway_us = round((explanation["began_us"] or 0) + took_us / 2)
        return {**context, "why": {**explanation, "halfway_us": halfway_us}}
    except Problem as problem:
        return {**context, "why_error": problem.detail}


@require_POST
async def command(request: HttpRequest, redistribution: str, command: str) -> HttpResponse:
    """``/redistributions/<id>/<command>/``: runs a command of :data:`COMMANDS_BY_STATUS`.

    It redirects to the redistribution's page. A rollback is a new redistribution and has a separate page.
    """
    row = await _get_or_404(redistribution)
    try:
        if command == "rollback":
            row = await service().rollback(row, actor_of(request))
        else:
            await service().run_command(row, command, actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
    return redirect("redistribution", row.key)


async def _get_or_404(key: str) -> Redistribution:
    try:
        return await records.find(key)
    except Problem as problem:
        raise Http404(problem.detail) from problem


def _state_context(row: Redistribution) -> dict[str, Any]:
    """The template context that describes the state of the redistribution ``row``.

    Context:
        row: :func:`documents.summary`, with a readable ``reason``.
        waits: the remaining wait for traffic, as text.
        planning: see :func:`_planning_progress`.
        advice: see :func:`bankweb.redistribution.refusals.advice`.
        steps: rows of name and state (``done``, ``now``, ``next``, ``later`` or ``failed``).
        commands: rows of command, button label and URL.
        over: whether the redistribution has ended or is waiting to be applied.
        percent: the percentage of moves completed.
        moves: the first moves with their reasons; ``moves_more`` counts the rest.
        table: the predicted metrics after the first n moves, for several n.
        differs: see :func:`bankweb.redistribution.conditions.why_not_as_predicted`.
        search: see :func:`documents.search`.
        figures: rows of a label (``before``, ``predicted`` or ``measured``) and its metrics.
    """
    plan = records.unpacked(row.plan)
    moves = documents.moves(row)
    summary = {**documents.summary(row), "reason": reason_in_words(row)}
    progress = summary["progress"]
    commands = COMMANDS_BY_STATUS.get(row.status, ())
    if _planning_progress(row) or summary["observing"]:
        commands = ("abort",)
    if row.status in (DONE, ABORTED, FAILED) and (row.ended is None or not row.moved or is_outlived(row)):
        commands = ()  # a rollback needs accounts that have moved, in this incarnation
    labelled_figures = (("before", row.before), ("predicted", row.predicted), ("measured", row.observed))
    eta_s = (summary["observing"] or {}).get("eta_s")
    return {
        "row": summary,
        "waits": in_words(eta_s) if eta_s else "",
        "planning": _planning_progress(row),
        "advice": advice(row),
        "steps": _step_states(row),
        "commands": [
            (name, BUTTON_LABELS[name], reverse(f"redistribution-{name}", args=[row.key]))
            for name in commands
        ],
        "over": row.ended is not None or (row.status == PLANNED and not summary["continues"]),
        "percent": round(100 * progress["moved"] / progress["total"]) if progress["total"] else 0,
        "moves": moves[:MOVES_SHOWN_MAX],
        "moves_more": max(0, len(moves) - MOVES_SHOWN_MAX),
        "table": plan["table"] if plan else [],
        "differs": why_not_as_predicted(row.before, row.predicted, row.observed, row.total - row.moved),
        "search": documents.search(row),
        "figures": [(label, figures) for label, figures in labelled_figures if figures],
    }


def _planning_progress(row: Redistribution) -> dict[str, int] | None:
    """The partitioner's progress; None unless it is running.

    ``done`` is the number of completed steps, and ``of`` is their total. ``seconds`` is how long the
    partitioner has run, and ``most`` is its timeout in minutes.
    """
    if documents.summary(row)["step"] != "searching":
        return None
    seconds = (records.now() - row.created).total_seconds()
    return {
        "done": _planning_step(),
        "of": _PLAN,
        "seconds": round(seconds),
        "most": round(TIMEOUT_S / 60),
    }


def _step_states(row: Redistribution) -> list[tuple[str, str]]:
    """The name and the state of each of the :data:`STEPS` that apply to ``row``."""
    execution = service().execution
    if row.status == PLANNING:
        current_step = _planning_step()
    elif row.status == RUNNING and execution is not None and execution.phase == "verify":
        current_step = _MEASURE
    elif row.status in (FAILED, ABORTED):
        current_step = _step_when_stopped(row)
    else:
        step_by_status = {REFUSED: _PLAN, PLANNED: _MOVE, RUNNING: _MOVE, PAUSED: _MOVE}
        current_step = step_by_status.get(row.status, len(STEPS))  # when done, it is past the last step
    first_step = _MOVE if row.origin == "rollback" else _WATCH  # a rollback needs no planning
    current_step = max(current_step, first_step)
    state_by_status = {REFUSED: "failed", FAILED: "failed", ABORTED: "failed", PLANNED: "next"}

    def state_of(step: int) -> str:
        if step == current_step:
            return state_by_status.get(row.status, "now")
        return "done" if step < current_step else "later"

    return [(STEPS[step], state_of(step)) for step in range(first_step, len(STEPS))]


def _step_when_stopped(row: Redistribution) -> int:
    """The index in :data:`STEPS` at which ``row`` failed or was aborted."""
    if row.started:
        return _MOVE
    if row.plan:
        return _PLAN
    return _FIND_GROUPS if row.reason == SEARCH_STOPPED else _WATCH


def _planning_step() -> int:
    planning = service().planning
    return _WATCH if planning is not None and planning.picture is None else _FIND_GROUPS
