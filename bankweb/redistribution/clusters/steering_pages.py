"""The forms with which a user moves accounts, and adds, drains, rejoins, retires or fills a cluster.

The map loads them as fragments, and sends them with ``Accept: application/json`` so that its dots stay where
they are. Without scripts, each is a page that redirects to its result.
"""

import asyncio
import json
import secrets
from collections.abc import Awaitable, Callable
from functools import wraps
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.template.defaultfilters import pluralize
from django.urls import reverse
from django.views.decorators.http import require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.identity.request_keys import idempotency_key, owner_of
from bankweb.orchestration import births, faults, growth, processes
from bankweb.orchestration.bank import no_cluster, topology
from bankweb.orchestration.nodes import cluster_row
from bankweb.redistribution import records
from bankweb.redistribution.clusters import retiring, states, steering
from bankweb.redistribution.clusters.resizing import resizing
from bankweb.redistribution.forms import MoveForm
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import present
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem, to_response
from bankweb.rest.snippets import post_snippets
from bankweb.rest.views import answer
from consensus.files import account_ranges
from consensus.protocol.faults import ENDING
from consensus.protocol.types import AccountId, ClusterId

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Sample

_JSON: Final = "application/json"
SIZES: Final = (1, 3, 5, 7)
"""The numbers of nodes to which a user can resize a cluster on the page.

They are odd, because an even number of nodes survives no more failures than one node fewer.
"""


def _form_view(
    act: Callable[..., Awaitable[Redistribution | None]],
) -> Callable[..., Awaitable[HttpResponse]]:
    """Turn the action ``act`` into a view for a form's POST, which answers with JSON or with a redirect.

    ``act`` returns the redistribution that it has begun, or None.
    """

    @require_POST
    @wraps(act)
    async def view(request: HttpRequest, **arguments: Any) -> HttpResponse:
        is_from_script = request.headers.get("Accept") == _JSON
        try:
            row = await act(request, **arguments)
        except Problem as problem:
            if is_from_script:
                return to_response(problem)
            messages.error(request, problem.detail)
            return redirect("shards")
        if is_from_script:
            return answer({"redistribution": row.key if row else None})
        if row is None and (change := resizing().change()):
            messages.info(request, change.text)
        return redirect(f"{reverse('redistribution', args=[row.key])}?play=1" if row else "shards")

    return view


@_form_view
async def move(request: HttpRequest) -> Redistribution:
    await births.fresh_last_account()
    form = MoveForm(request.POST)
    if not form.is_valid():
        raise Problem("invalid", form.first_error())
    if form.cleaned_data["to"] is None:
        raise Problem("invalid", "Choose the cluster that gets these accounts.")
    return await steering.move(
        (), form.cleaned_data["to"], actor_of(request), ranges=form.cleaned_data["accounts"]
    )


@_form_view
async def add(request: HttpRequest) -> None:
    key = idempotency_key(request.POST.get("key"))
    await growth.add_cluster(actor_of(request), key, owner_of(request))


@_form_view
async def drain(request: HttpRequest, cluster: ClusterId) -> Redistribution:
    into = _into(request) if request.POST.get("into") else None
    return await steering.drain(cluster, actor_of(request), into)


@_form_view
async def retire(request: HttpRequest, cluster: ClusterId) -> None:
    try:
        await retiring.retire(cluster, _into(request), actor_of(request))
    except Problem as problem:
        if problem.code != "unconfirmed" or cluster in topology().cluster_by_id:
            raise  # otherwise it ends by itself, and the map says what it waits for


def _into(request: HttpRequest) -> ClusterId:
    if (into := request.POST.get("into")) not in map(str, topology().listed_by_id):
        raise Problem("invalid", "Choose one of the other clusters.")
    return int(into)


@_form_view
async def resize(request: HttpRequest, cluster: ClusterId) -> Redistribution | None:
    if (size := request.POST.get("nodes")) not in map(str, SIZES):
        raise Problem("invalid", "Choose one of the numbers of nodes.")
    await resizing().begin(cluster, int(size), actor_of(request))
    return await resizing().drain()


@_form_view
async def rejoin(request: HttpRequest, cluster: ClusterId) -> None:
    await resizing().end(cluster)
    await steering.rejoin(cluster, actor_of(request))


@_form_view
async def fill(request: HttpRequest, cluster: ClusterId) -> Redistribution:
    return await steering.fill(cluster, actor_of(request), dry_run=True)


class Effect(NamedTuple):
    """What moving the picked accounts to a cluster would do."""

    cluster: ClusterId
    moves: int
    cross_shard_pct: float


@require_POST
async def move_effect(request: HttpRequest) -> HttpResponse:
    """Preview a move: the clusters to which the form's accounts can go, and the share across for each.

    It changes nothing, but is a POST because a large group of accounts does not fit into a URL. The returned
    fragment polls this view with a token ``seen``, and gets 204 until the owners or the traffic change.
    """
    form = MoveForm(request.POST)
    if not form.is_valid():
        return render(request, "partials/move_effect.html", {"error": form.first_error()})
    ranges, wanted = form.cleaned_data["accounts"], form.cleaned_data["to"]
    if str(wanted) == request.POST.get("proposed"):  # the last answer chose it, not the user
        wanted = None
    subject = await present.subject()
    whose, last_ms = _whose(subject), subject.last.ended_ms if subject.last else 0
    seen = f"{gatherer().incarnation} {gatherer().move_count} {last_ms} {whose}"
    if request.POST.get("seen") == seen:
        return HttpResponse(status=204)
    before_pct, effects = await _effects(subject.sample, ranges)
    context: dict[str, Any] = {"whose": whose, "before_pct": before_pct, "effects": effects, "seen": seen}
    if effects:
        # A cluster that the user has not chosen is the one that leaves the fewest transfers across.
        chosen = min(effects, key=lambda effect: (effect.cluster != wanted, effect.cross_shard_pct))
        body = {
            "accounts": [first for first, last in ranges if first == last],
            "ranges": [[first, last] for first, last in ranges if first < last],
            "to": chosen.cluster,
        }
        context |= {
            "chosen": chosen,
            "understood": account_ranges.describe(ranges),
            "ranges_json": json.dumps(ranges),
            "is_proposed": chosen.cluster != wanted,
            "is_automatic": (await records.trigger()).on,
            "snippets": post_snippets(
                request, "api-move", {name: part for name, part in body.items() if part}
            ),
        }
    return render(request, "partials/move_effect.html", context)


def _whose(subject: present.Subject) -> str:
    """How the map's headline names the transfers of ``subject``, such as "your last 3 transfers"; or ""."""
    if subject.kind == "last_traffic" and subject.last is not None:
        return present.LAST_TRANSFERS[subject.last.origin]
    count = subject.sample.count
    return {
        "flowing": "the transfers of the last seconds",
        "few": f"your last {count} transfer{pluralize(count)}",
        "ambient": "the ambient transfers",
        "none": "",
    }[subject.kind]


async def _effects(sample: Sample, ranges: list[tuple[AccountId, AccountId]]) -> tuple[float, list[Effect]]:
    """The share across of ``sample``, and the effect of each active cluster that would gain accounts."""
    standings = await states.standings()
    placement = gatherer().placement.frozen()
    sample = sample.among(placement.accounts)

    def effect_on(cluster: ClusterId) -> Effect:
        blocks = placement.blocks.copy()
        for first, last in ranges:
            blocks[first - 1 : last] = placement.block_of[cluster]
        return Effect(cluster, int((blocks != placement.blocks).sum()), sample.cross_shard_pct(blocks))

    def compare() -> tuple[float, list[Effect]]:
        effects = [
            effect_on(cluster) for cluster, standing in standings.items() if standing.state == "active"
        ]
        return sample.cross_shard_pct(placement.blocks), [each for each in effects if each.moves]

    return await asyncio.to_thread(compare)


@require_safe
async def cluster_menu(request: HttpRequest, cluster: ClusterId) -> HttpResponse:
    """``/shards/clusters/<id>/``: a cluster's state, and what can be done with it."""
    await processes.refresh()
    standings = await states.standings()
    if cluster not in standings:
        raise Http404(no_cluster(cluster))
    standing = standings[cluster]
    active_count = sum(each.state == "active" for each in standings.values())
    command = "drain" if standing.state == "active" else "rejoin"
    row = cluster_row(topology().cluster_by_id[cluster])
    context = {
        "title": f"Cluster {cluster}",
        "leader": row.leader,
        "has_faults": faults.links_of(cluster) or any(node.state in ENDING for node in row.nodes),
        "cluster": cluster,
        "standing": standing,
        "others": [id for id, each in standings.items() if each.state == "active" and id != cluster],
        "is_last": standing.state == "active" and active_count == 1,
        "is_below_share": standing.state == "active"
        and not growth.resizing()
        and standing.accounts < births.last_account() // active_count,
        "busy": redistributions().active,
        "size": len(row.nodes),
        "sizes": [size for size in SIZES if size != len(row.nodes)],
        "no_resizing": growth.why_no_resizing(),
        "usual_size": 5 if len(row.nodes) == 3 else 3,
        "heir": growth.heir_of(cluster),
        "obstacle": resizing().obstacle,
        "snippets": post_snippets(request, f"api-cluster-{command}", {}, cluster),
    }
    return _render(request, "partials/cluster_menu.html", context)


@require_safe
async def new_cluster(request: HttpRequest) -> HttpResponse:
    """``/shards/clusters/``: what adding a cluster does, or why this bank cannot have another."""
    await processes.refresh()
    context = {
        "title": "Add a cluster",
        "size": len(topology().clusters[0].members),
        "refusal_parts": growth.refusal().split("`") if growth.refusal() else [],
        "progress": growth.progress(),
        "unfinished": growth.unfinished(),
        "key": secrets.token_hex(16),
        "snippets": post_snippets(request, "api-clusters", {}, key=secrets.token_hex(16)),
    }
    return _render(request, "partials/cluster_new.html", context)


def _render(request: HttpRequest, partial: str, context: dict[str, Any]) -> HttpResponse:
    if request.headers.get("HX-Request"):
        return render(request, partial, context)
    return render(request, "steer.html", {**context, "partial": partial})
