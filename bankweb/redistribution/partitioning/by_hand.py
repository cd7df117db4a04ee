"""``/shards/by-hand/``: a page that runs the partitioner step by step on a small hypergraph.

The page's URL holds the hypergraph. Its script requests the same address with ``steps=1`` to get the
partitioner's steps.

A graph can also come from the bank's traffic (``account=N``, or ``account=`` for the busiest account) or from
an uploaded file. Both redirect to such a URL, in which ``accounts`` names the vertices and ``clusters`` the
two sides. ``unweighted`` says that the file's vertices had different weights, which a URL cannot hold.
``without`` lists accounts that belong to the nets, but are not among the vertices.
"""

import asyncio
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode

import msgspec
from django import forms
from django.http import HttpRequest, HttpResponse, JsonResponse, QueryDict
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods

from bankweb.redistribution.partitioning.partitions import TEXT_BYTES_MAX, VERTICES_MAX
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.file_input import LimitedFileInput
from consensus.files import small_graph
from consensus.files.small_graph import Net, SmallGraph, graph_of
from consensus.sandbox.exercises.files import exercises
from consensus.sandbox.fm.stories import graph_stories

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.small import Steps

EXAMPLE: Final = {
    "nets": "1-4-8x3,1-4x4,7-11x3,7-12x3,11-12,3-5-9x3,3-5,6-10x2,2-10x2,8-11,4-7x2,5-6x2,9-10,5-11,4-6",
    "sides": "000000111111",
}
"""The example hypergraph, which has four groups of three vertices.

FM escapes one local minimum and gets stuck in the next, however it breaks ties. Coarsening finds the groups.
"""
EXAMPLES: Final = {"1": EXAMPLE | {"nets": EXAMPLE["nets"].replace("1-4x4", "1-4x2")}, "2": EXAMPLE}
"""The example hypergraphs, by the value of the URL's parameter ``example``.

If a URL has a step or moves of the partitioner but names no hypergraph, it means example 1.
"""
_stepping: Final = asyncio.Lock()
"""Lets only one graph be computed at a time. Any viewer may submit a graph, and each takes a process."""


class GraphForm(forms.Form):
    file = forms.FileField(label="hMETIS file", widget=LimitedFileInput)


@require_http_methods(["GET", "HEAD", "POST"])
async def page(request: HttpRequest) -> HttpResponse:
    if "steps" in request.GET:
        return await _steps_as_json(request.GET)
    form = GraphForm(request.POST, request.FILES) if request.method == "POST" else GraphForm()
    problem, query = next(iter(form.errors.get("file", [])), ""), {}
    try:
        if form.is_valid():
            file = form.cleaned_data["file"]
            query = await asyncio.to_thread(_query_of_file, file.read(), file.name)
        elif "account" in request.GET and not problem:
            query = await _query_of_traffic(request.GET["account"])
        elif "nets" in request.GET:
            _check_numbers(request.GET, "accounts", len(graph_of(*_graph_fields(request.GET)).sides))
            _check_numbers(request.GET, "clusters", 2)
    except ValueError as error:
        problem = str(error)
    if query:
        return redirect(f"{request.path}?{urlencode(query, safe=',')}")
    context = {"shelf": shelf(), "form": form, "problem": problem}
    return render(request, "by_hand.html", context, status=422 if problem else 200)


def shelf() -> dict[str, Any]:
    """The examples, stories and exercises that the page's URL can name, for ``static/js/pages/byhand.js``."""
    return {
        "examples": EXAMPLES,
        "stories": msgspec.to_builtins(graph_stories()),
        "exercises": [
            msgspec.to_builtins(each.published()) | {"number": number}
            for number, each in enumerate(exercises(), 1)
            if each.nets
        ],
    }


def _graph_fields(query: QueryDict) -> tuple[str, str, str]:
    return query.get("nets", ""), query.get("sides", ""), query.get("limit", "")


async def _steps_as_json(query: QueryDict) -> HttpResponse:
    try:
        async with _stepping:
            steps = await asyncio.to_thread(_steps, *_graph_fields(query))
    except ValueError as error:
        return JsonResponse({"detail": str(error)}, status=422)
    return HttpResponse(msgspec.json.encode(steps), content_type="application/json")


@lru_cache(maxsize=32)
def _steps(nets: str, sides: str, limit: str = "") -> Steps:
    from consensus.redistribution.partitioner.small import step  # it imports NumPy

    return step([graph_of(nets, sides, limit)])[0]


def _check_numbers(query: QueryDict, name: str, count: int) -> None:
    words = query.get(name, "")
    if words and not re.fullmatch(rf"[1-9][0-9]{{0,8}}(,[1-9][0-9]{{0,8}}){{{count - 1}}}", words):
        raise ValueError(f"The address must have {count} numbers as its {name}, or none.")


def _query(vertices: list[int], sides: list[int], nets: list[Net]) -> dict[str, str]:
    words = ["-".join(str(pin + 1) for pin in net.pins) + f"x{net.weight}" * (net.weight > 1) for net in nets]
    return {
        "nets": ",".join(words),
        "sides": "".join(map(str, sides)),
        "accounts": ",".join(str(vertex + 1) for vertex in vertices),
    }


async def _query_of_traffic(account: str) -> dict[str, str]:
    from consensus.redistribution.partitioner import small

    bank = gatherer()
    await bank.gather()
    if account and not (
        re.fullmatch(r"[0-9]{1,9}", account) and 1 <= int(account) <= bank.placement.accounts
    ):
        raise ValueError(f"There is no account {account[:20]}.")
    if len(bank.placement.clusters) < 2:
        raise ValueError("This bank has one cluster, so there is nothing to divide.")
    sample, blocks = await bank.recent_transactions(), bank.placement.blocks.copy()

    def cut_out() -> dict[str, str]:
        traffic = small.Large(sample.vertices, sample.start, sample.accounts)
        around = int(account) - 1 if account else traffic.busiest()
        vertices, pair = traffic.piece(around, blocks)
        if len(vertices) < small_graph.VERTICES_MIN:
            whom = f"account {account}" if account else "any account"
            raise ValueError(f"Too few accounts have traded around {whom} lately. Run a load, and try again.")
        sides = [pair.index(blocks[vertex]) for vertex in vertices]
        clusters = ",".join(str(bank.placement.clusters[block]) for block in pair)
        query = _query(vertices, sides, traffic.nets_among(vertices)[: small_graph.NETS_MAX])
        if left_out := traffic.left_out_of(vertices):
            query["without"] = ",".join(str(vertex + 1) for vertex in left_out[: small_graph.VERTICES_MAX])
        return query | {"clusters": clusters}

    return await asyncio.to_thread(cut_out)


def _query_of_file(data: bytes, name: str) -> dict[str, str]:
    """Convert an uploaded hMETIS file to the query parameters that hold its graph.

    If the graph is too large for the page, only a piece around its busiest vertex is used.
    """
    from consensus.redistribution.partitioner import hgr, small

    parsed = hgr.parse(data, name, bytes_max=TEXT_BYTES_MAX)
    if not small_graph.VERTICES_MIN <= parsed.vertices <= VERTICES_MAX:
        taken = f"{small_graph.VERTICES_MIN} to {VERTICES_MAX:,}"
        raise ValueError(f"{name} has {parsed.vertices:,} vertices; it takes {taken}.")
    graph = small.Large(parsed.vertices, parsed.net_start, parsed.pins, parsed.net_weight)
    is_whole = parsed.vertices <= small_graph.VERTICES_MAX
    vertices = list(range(parsed.vertices)) if is_whole else graph.piece(graph.busiest())[0]
    sides = [2 * index // len(vertices) for index in range(len(vertices))]
    nets = graph.nets_among(vertices)
    try:
        checked = SmallGraph(sides, nets if is_whole else nets[: small_graph.NETS_MAX])
    except ValueError as error:
        raise ValueError(f"{name if is_whole else f'The busiest piece of {name}'} has {error}.") from None
    weights = [] if parsed.vertex_weight is None else parsed.vertex_weight[vertices].tolist()
    return _query(vertices, sides, checked.nets) | ({"unweighted": "1"} if len(set(weights)) > 1 else {})
