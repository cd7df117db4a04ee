"""The pages of the map and of redistributions. Forms and links work without scripts."""

import asyncio
from typing import Any, Final, NamedTuple

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.benchmarks.service import SHOWN as LIVE_BANK
from bankweb.benchmarks.service import benchmarks
from bankweb.identity.action_log import actor_of
from bankweb.identity.roles import is_admin
from bankweb.observatory.context import place_of
from bankweb.orchestration.bank import no_cluster, topology
from bankweb.redistribution import records, schemas
from bankweb.redistribution.drains import drains
from bankweb.redistribution.forms import PlanForm, TraceForm, TriggerForm, UploadForm
from bankweb.redistribution.map import epochs
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import documents
from bankweb.redistribution.moving.account_moves import describe_placement, moves_of, recently_moved_accounts
from bankweb.redistribution.moving.execution import is_outlived
from bankweb.redistribution.moving.reasons import explain_move, explain_place
from bankweb.redistribution.moving.service import redistributions as service
from bankweb.redistribution.moving.trigger import trigger
from bankweb.redistribution.planning.conditions import how_it_went, why_not_as_predicted
from bankweb.redistribution.planning.observing import current_load
from bankweb.redistribution.records import DONE, DRAIN, MOVE, PAUSED, PLANNED, PLANNING, RUNNING
from bankweb.redistribution.traffic import are_ambient, gatherer
from bankweb.rest.bodies import members
from bankweb.rest.problems import Problem
from bankweb.tasks import start

LISTED_MAX: Final = 50
TRAFFIC_TIMEOUT_S: Final = 0.3
"""How long the Shards page waits for the nodes' statistics."""
_ACCOUNT_DIGITS_MAX: Final = 12
LOAD: Final = {"preset": "communities", "duration": 600.0, "clients": 24, "amount": 1, "warmup": 0.0}
"""The options of the benchmark that a user can start on the Shards page to create traffic.

The user can download that traffic and give it to another partitioner. The benchmark has few clients, so that
the site keeps some CPU time.
"""
LOAD_NAME: Final = "communities, from the redistribution page"
OBSERVE_S: Final = 900.0
"""How long a plan started on the Shards page waits for enough traffic, unless the site sends that itself.

The user can stop the wait.
"""
BUTTON_LABELS: Final = {
    "abort": "Stop here",
    "pause": "Pause moves",
    "resume": "Resume moves",
    "apply": "Move them",
    "rollback": "Undo moves",
}
START_LABELS: Final = {
    "plan": "Plan only",
    "few": "Move only my accounts",
    "own": "Send trial transfers",
    "redistribute": "Redistribute",
}
MAIN_BUTTONS: Final = ("resume", "apply", "own", "redistribute")
COMMANDS_BY_STATUS: Final = {
    PLANNING: ("abort",),
    PLANNED: ("apply",),
    RUNNING: ("pause",),
    PAUSED: ("abort", "resume"),
}


class Button(NamedTuple):
    """A button below the map that sends a command, such as ``pause``, to a redistribution.

    ``is_shown`` is only its state when the page loads. Later, ``static/js/panels/livemap.js`` shows and hides
    it.
    """

    command: str
    label: str
    url: str
    is_main: bool
    is_shown: bool


def _buttons(row: Redistribution | None) -> list[Button]:
    labels = dict(BUTTON_LABELS)
    if len(topology().clusters) > 1:
        labels |= START_LABELS
        del labels["plan"]  # it stands among the options
    if row is None:
        shown: tuple[str, ...] = ("redistribute",)
    elif row.ended is None:
        shown = COMMANDS_BY_STATUS.get(row.status, ())
    else:
        is_final = "nodes" in row.options or row.drained_cluster in [each.id for each in topology().retired]
        shown = ("rollback", "redistribute") if row.moved and not is_final else ("redistribute",)
    if row is not None and is_outlived(row):
        del labels["rollback"], labels["apply"]
    return [
        Button(
            name,
            label,
            reverse(f"redistribution-{name}", args=[row.key]) if row and name in BUTTON_LABELS else "",
            name in MAIN_BUTTONS,
            name in shown,
        )
        for name, label in labels.items()
    ]


@require_safe
async def shards(request: HttpRequest) -> HttpResponse:
    """``/shards/``: the map of the bank now."""
    return await _map_page(request)


async def _tables() -> dict[str, Any]:
    """The template context for the tables of traffic statistics on the Shards page.

    It does not wait long for slow nodes, so ``stats`` may lack their latest transactions.
    """
    traffic = gatherer()
    gather_task = start(traffic.gather())
    await asyncio.wait((gather_task,), timeout=TRAFFIC_TIMEOUT_S)
    window = await traffic.counted_window()
    return {
        "stats": await traffic.stats(window),
        "ambient_count": int(are_ambient(window).sum()),
    }


def _effect(summary: schemas.Redistribution) -> list[tuple[str, float]]:
    """The percentages of transactions across clusters before and after a plan, with their labels.

    They describe the traffic that was seen last before the plan. Without such figures, or once the effect has
    been observed, the list is empty.
    """
    if summary.last_traffic is None or summary.observed:
        return []
    if expected := summary.last_traffic.expected_pcts:
        return [("before", expected[0]), ("predicted", expected[1])]
    after = "after" if summary.ended else "predicted"
    return [("before", summary.last_traffic.before_pct), (after, summary.last_traffic.after_pct)]


def _listed(row: Redistribution) -> tuple[schemas.Redistribution, list[tuple[str, float]]]:
    summary = documents.summary(row)
    before, after = summary.before, summary.observed or (None if row.is_cut_short else summary.predicted)
    if (effect := _effect(summary)) or not (before and before.window and after):
        return summary, effect
    label = "after" if summary.observed else "predicted"
    return summary, [("before", before.cross_shard_pct), (label, after.cross_shard_pct)]


async def _map_page(request: HttpRequest, status: int = 200, **shown: Any) -> HttpResponse:
    settings = await records.trigger()
    listed_max = records.KEPT_MAX if request.GET.get("plans") == "all" else LISTED_MAX
    rows = await records.newest(listed_max + 1)
    await drains().read()
    context = {
        **await _tables(),
        **place_of("shards"),
        "page": "shards",
        "buttons": _buttons(None),
        "trace_form": TraceForm(),
        "plan_form": PlanForm(),
        "plan_buttons": [(command, START_LABELS[command]) for command in ("plan", "redistribute")],
        "upload_form": UploadForm(),
        "trigger_form": TriggerForm(instance=settings),
        "load": current_load(),
        "trigger": settings,
        "trigger_said": trigger().decision,
        "rows": list(map(_listed, rows[:listed_max])),
        "active_count": len(topology().cluster_by_id.keys() - drains().closed),
        "has_older_rows": len(rows) > listed_max,
        "busy": service().active,
        "last_moved": await recently_moved_accounts(),
    }
    return render(request, "shards.html", context | shown, status=status)


@require_http_methods(["GET", "HEAD", "POST"])
async def redistributions(request: HttpRequest) -> HttpResponse:
    """``/redistributions/``: handles the forms of the Shards page.

    ``?account=`` redirects to the plan that last moved that account, or explains why no plan did. In a POST,
    the field ``do`` selects the action; see :func:`_act`.
    """
    settings = await records.trigger()
    action = request.POST.get("do", "")
    if action == "replay":
        return await epochs.begin(request)
    forms: dict[str, Any] = {
        "plan_form": PlanForm(request.POST if action in START_LABELS else None),
        "upload_form": UploadForm(request.POST, request.FILES) if action == "upload" else UploadForm(),
        "trigger_form": TriggerForm(request.POST if action == "automatic" else None, instance=settings),
    }
    if action and all(form.is_valid() for form in forms.values() if form.is_bound):
        try:
            row = await _act(request, action, forms)
            return redirect("redistribution", row.key) if row else redirect("shards")
        except Problem as problem:
            active_row = service().active
            if action in START_LABELS and active_row is not None:  # a second click
                messages.info(request, "A redistribution is already in progress. This is its page.")
                return redirect("redistribution", active_row.key)
            if problem.field == "file":
                forms["upload_form"].add_error("file", problem.detail)
            else:
                messages.error(request, problem.detail)
    if request.method == "POST":
        for field in forms["plan_form"]:  # they are out of sight
            if field.errors:
                messages.error(request, f"{field.label}: {' '.join(field.errors)}")
        return await _map_page(request, 422, **forms)
    if account_text := request.GET.get("account", ""):
        why = await _explain_last_move(account_text)
        return redirect(why["url"]) if why["url"] else await _map_page(request, why=why)
    return redirect(f"{reverse('shards')}#plans")


async def _act(request: HttpRequest, action: str, forms: dict[str, Any]) -> Redistribution | None:
    """Carry out the ``action`` of a validated form of the Shards page, such as starting a plan or a load.

    Returns the redistribution that the action has begun, if any.
    """
    actor, load = actor_of(request), current_load()
    if action in START_LABELS:
        options = forms["plan_form"].options() | ({"traffic": action} if action in ("few", "own") else {})
        if options.get("traffic", "recorded") == "recorded":
            options["wait_s"] = OBSERVE_S
        return await service().begin(options, actor, apply=action != "plan", unless_slower=True)
    if action == "upload":
        file = forms["upload_form"].cleaned_data["file"]
        return await service().upload(file.read(), file.name, actor)
    if action == "automatic":
        settings = forms["trigger_form"].save(commit=False)
        settings.on = request.POST.get("on") == "1"
        await trigger().change_settings(settings, actor, {"on": settings.on})
    elif action == "load":
        if load is not None:
            raise Problem("conflict", "a load is already running")
        await benchmarks().begin(dict(LOAD), LOAD_NAME, LIVE_BANK, actor)
    elif action != "stop":
        raise Problem("invalid", "this form has no such action")
    elif load is not None:
        await benchmarks().cancel(load, actor)
    return None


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


@require_safe
async def redistribution(request: HttpRequest, redistribution: str) -> HttpResponse:
    """``/redistributions/<id>/``: the map of one redistribution, with its figures below.

    An htmx request gets only a fragment: the figures, or with ``?account=`` the explanation of why that
    account moves or stays.
    """
    row = await _get_or_404(redistribution)
    account_text = request.GET.get("account", "")
    is_fragment = bool(request.headers.get("HX-Request"))
    if is_fragment and not account_text:
        return render(request, "partials/redistribution_state.html", _state_context(row))
    why = {"key": row.key, **await _account_context(row, account_text)}
    if is_fragment:
        return render(request, "partials/move_why.html", why)
    return render(request, "redistribution.html", {**_state_context(row), **why, "buttons": _buttons(row)})


async def _account_context(row: Redistribution, account_text: str) -> dict[str, Any]:
    """The template context that explains why the plan moves an account, or why it does not.

    ``halfway_us`` is a time in the middle of the account's migration.
    """
    plan = records.unpacked(row.plan)
    accounts_in_plan = [move[0] for move in plan["moves"]] if plan else []
    context = {
        "why": None,
        "stays": None,
        "has_ended": row.ended is not None,
        "why_error": "",
        "steered": "resize" if "nodes" in row.options else row.purpose in (MOVE, DRAIN) and row.purpose,
        "first_moved": accounts_in_plan[0] if accounts_in_plan else "",
    }
    if not account_text:
        return context
    try:
        if not account_text.isdecimal():
            raise Problem("invalid", "an account is a number")
        account = int(account_text[:_ACCOUNT_DIGITS_MAX])
        if plan:
            context["place"] = await asyncio.to_thread(explain_place, row, plan, account)
        if plan and account not in accounts_in_plan:
            await gatherer().gather_for(account)  # it refuses an account that the bank does not have
            return {**context, "stays": {"account": account}}
        explanation = await explain_move(row, account)
        took_us = 1_000 * (explanation.took_ms or 0)
        halfway_us = round((explanation.began_us or 0) + took_us / 2)
        if explanation.target not in topology().cluster_by_id:
            context["retired_target"] = no_cluster(explanation.target)
        return {**context, "why": explanation, "halfway_us": halfway_us}
    except Problem as problem:
        return {**context, "why_error": problem.detail}


@require_safe
async def batch_clip(request: HttpRequest, redistribution: str, number: int) -> HttpResponse:
    """The clip from which the stage plays a batch (:mod:`.moving.batch_clips`), or 204 if it has none."""
    clip = await records.clip(await _get_or_404(redistribution), number)
    if clip is None:
        return HttpResponse(status=204)
    return HttpResponse(clip, "application/json", headers={"Content-Encoding": "gzip"})


@require_POST
async def command(request: HttpRequest, redistribution: str, command: str) -> HttpResponse:
    """``/redistributions/<id>/<command>/``: runs a command of :data:`BUTTON_LABELS`.

    It redirects to the redistribution's page. A rollback is a new redistribution and has a separate page.
    """
    row = await _get_or_404(redistribution)
    try:
        if command == "rollback":
            row = await service().rollback(row, actor_of(request), is_admin=is_admin(request))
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
    summary = documents.summary(row)
    observed = row.observed if row.observed and row.observed.get("window") != 0 else None
    figures = {
        "before": row.before,
        "predicted for all moves" if row.is_cut_short else "predicted": row.predicted,
        "predicted for our plan": row.ours,
        "measured": observed,
    }
    known = [(label, values) for label, values in figures.items() if values]
    drawn = [(label, one) for label, one in known if label in ("before", "measured") or not row.is_cut_short]
    # A benchmark gives the rates itself. Two that the moves do not explain would read as their gain.
    with_rates = "benchmark" not in row.options and (row.ended is None or summary.speedup is not None)
    differs = why_not_as_predicted(row.before, row.predicted, row.observed, row.total - row.moved)
    picture = records.unpacked(row.picture) if row.picture and row.total else {}
    return {
        "division": picture.get("division"),
        "has_foreign_steps": bool(picture.get("search")),
        "row": members(summary),  # the page also embeds it as JSON
        "over": row.ended is not None or (row.status == PLANNED and not summary.continues),
        "differs": [] if "benchmark" in row.options else differs,
        "had_no_load": row.status == DONE and row.purpose != MOVE and row.moved and not observed,
        "headline": how_it_went(row.before, row.predicted, row.observed, is_cut_short=row.is_cut_short),
        "figures": known,
        "bars": _bars(drawn, _effect(summary), with_rates=with_rates),
    }


def _bars(
    figures: list[tuple[str, dict[str, Any]]], effect: list[tuple[str, float]], *, with_rates: bool
) -> list[tuple[str, str, float, list[tuple[str, float]]]]:
    """The bar charts of a redistribution's share across and throughput, where their values are known.

    Each chart is (title, unit, the value of a full bar, the label and value of each bar).
    """
    shares = [(label, one["cross_shard_pct"]) for label, one in figures if one.get("window") != 0]
    rates = [(label, one["throughput_tps"]) for label, one in figures if one.get("throughput_tps")]
    bars = [
        ("Transfers across clusters", "%", 100, effect or shares),
        ("Transfers a second", "", max((rate for _, rate in rates), default=0), rates if with_rates else []),
    ]
    return [bar for bar in bars if bar[-1]]
