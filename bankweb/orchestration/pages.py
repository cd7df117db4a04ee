"""Views for the forms that act on nodes, inject faults into the links between nodes, or reset the bank.

Each view handles a POST, adds a Django message with the result, and redirects to ``/``.

A request from htmx (header ``HX-Request``) is not redirected. Its response is ``partials/nodes.html``,
rendered with ``messages`` and ``clusters`` (see :func:`bankweb.orchestration.nodes.cluster_rows`). That
response has the header ``HX-Trigger: nodes-changed``.
"""

from collections.abc import Awaitable
from typing import Final

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions, growth, processes
from bankweb.orchestration import start_over as starting_over
from bankweb.orchestration.bank import topology
from bankweb.orchestration.forms import LinkForm
from bankweb.orchestration.nodes import bank_identity, cluster_rows
from bankweb.rest.problems import Problem
from bankweb.store import StoreError
from consensus.wording import numbered

RETURN_AFTER_S: Final = 20
"""After starting over, the browser returns to the site after this long.

Without JavaScript, the page cannot tell when the site is back.
"""


@require_POST
async def node_action(request: HttpRequest, node: int, action: str) -> HttpResponse:
    return await _act(request, actions.act_on_node(actor_of(request), node, action))


@require_POST
async def link_fault(request: HttpRequest) -> HttpResponse:
    form = LinkForm(request.POST)
    if not form.is_valid():
        text = "; ".join(f"{field}: {' '.join(errors)}" for field, errors in form.errors.items())
        return _respond_with_message(request, messages.ERROR, text)
    return await _act(request, actions.set_link(actor_of(request), form.links()))


@require_POST
async def heal(request: HttpRequest) -> HttpResponse:
    return await _act(request, actions.heal(actor_of(request)))


@require_POST
async def heal_cluster(request: HttpRequest, cluster: int) -> HttpResponse:
    return await _act(request, actions.heal_cluster(actor_of(request), cluster))


@require_http_methods(["GET", "HEAD", "POST"])
async def reset(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        return await _act(request, actions.reset(actor_of(request)))
    await processes.refresh()
    dropped = starting_over.droppable()
    nodes = [node for node, cluster in topology().cluster_by_node.items() if cluster.id in dropped]
    retired_at_first = [cluster.id for cluster in topology().first_clusters if cluster.retired_into]
    returning = retired_at_first if growth.can_add() else []
    context = {
        "dropped": numbered("cluster", dropped) if dropped else "",
        "returning": numbered("cluster", returning) if returning else "",
        "dropped_nodes": dict.fromkeys(nodes, "dropped"),
        "identity": bank_identity(),
        "may_start_over": (dropped or returning) and bank_identity(),
    }
    return render(request, "reset.html", context)


@require_POST
async def start_over(request: HttpRequest) -> HttpResponse:
    """Replace the live bank by a new one, and show a page that reloads when the site is back.

    The site stops after this answer, so it cannot redirect.
    """
    is_from_htmx = bool(request.headers.get("HX-Request"))
    try:
        await starting_over.start_over(actor_of(request), request.POST.get("start_over", ""))
    except (Problem, StoreError) as error:
        messages.error(request, str(error))
        if not is_from_htmx:
            return redirect("reset")
        refusal = render(request, "partials/toasts.html")  # the box stays ticked
        refusal["HX-Retarget"], refusal["HX-Reswap"] = "#toasts", "beforeend"
        return refusal
    if is_from_htmx:
        response = render(request, "starting_over.html#progress")
        response["HX-Replace-Url"] = reverse("cluster")
    else:
        response = render(request, "starting_over.html")
        response["Refresh"] = f"{RETURN_AFTER_S}; url={reverse('cluster')}"
    return response


async def _act(request: HttpRequest, action: Awaitable[str]) -> HttpResponse:
    try:
        text = await action
    except (Problem, StoreError) as error:
        return _respond_with_message(request, messages.ERROR, str(error))
    return _respond_with_message(request, messages.SUCCESS, text)


def _respond_with_message(request: HttpRequest, level: int, text: str) -> HttpResponse:
    messages.add_message(request, level, text)
    if not request.headers.get("HX-Request"):
        return redirect("cluster")
    response = render(request, "partials/nodes.html", {"clusters": cluster_rows()})
    response["HX-Trigger"] = "nodes-changed"
    return response
