"""Views for the forms that act on nodes, inject faults into the links between nodes, or reset the bank.

Each view handles a POST, adds a Django message with the result, and redirects to ``/``.

A request from htmx (header ``HX-Request``) is not redirected. Its response is ``partials/nodes.html``,
rendered with ``messages`` and ``clusters`` (see :func:`bankweb.orchestration.nodes.cluster_rows`). That
response has the header ``HX-Trigger: nodes-changed``.
"""

from __future__ import annotations

from collections.abc import Awaitable

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods, require_POST

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions
from bankweb.orchestration.forms import LinkForm
from bankweb.orchestration.nodes import cluster_rows
from bankweb.rest.problems import Problem
from bankweb.store import StoreError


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


@require_http_methods(["GET", "HEAD", "POST"])
async def reset(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return render(request, "reset.html")
    return await _act(request, actions.reset(actor_of(request)))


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
