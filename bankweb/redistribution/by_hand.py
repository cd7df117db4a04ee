"""``/shards/by-hand/``: the partitioner, stepped on a small hypergraph that the URL holds.

``nets=1-2,2-3-4x5`` lists the nets by their vertices and weight, and ``sides=0011…`` says where each vertex
starts. ``accounts`` and ``clusters`` name the vertices and the two sides. A piece of the bank's traffic
(``account=N``, or ``account=`` for the busiest) and an uploaded file redirect to such a URL.
"""

from __future__ import annotations

import asyncio
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode

import msgspec
from django import forms
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods

from bankweb.redistribution.partitions import TEXT_BYTES_MAX, VERTICES_MAX
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.file_input import LimitedFileInput

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.small import Net, Steps

EXAMPLE: Final = {
    "nets": "1-4-8x3,1-4x2,7-11x3,7-12x3,11-12,3-5-9x3,3-5,6-10x2,2-10x2,8-11,4-7x2,5-6x2,9-10,5-11,4-6",
    "sides": "000000111111",
}
"""Four groups of three. FM climbs out of one dip and is caught in the next; coarsening finds the groups."""
LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabde"
_NET: Final = re.compile(r"([0-9]{1,2}(?:-[0-9]{1,2})+)(?:x([0-9]{1,13}))?")
_stepping: Final = asyncio.Lock()
"""Viewers may step any graph, and each takes a process."""


class GraphForm(forms.Form):
    file = forms.FileField(label="hMETIS file", widget=LimitedFileInput)


@require_http_methods(["GET", "HEAD", "POST"])
async def page(request: HttpRequest) -> HttpResponse:
    form = GraphForm(request.POST, request.FILES) if request.method == "POST" else GraphForm()
    problem = next(iter(form.errors.get("file", [])), "")
    try:
        if form.is_valid():
            file = form.cleaned_data["file"]
            query = await asyncio.to_thread(_query_of_file, file.read(), file.name)
        elif "account" in request.GET and not problem:
            query = await _query_of_traffic(request.GET["account"])
        else:
            lesson = await _lesson(request.GET if "nets" in request.GET else EXAMPLE)
            query = {}
    except ValueError as error:
        problem, lesson, query = str(error), await _lesson(EXAMPLE), {}
    if query:
        return redirect(f"{request.path}?{urlencode(query, safe=',')}")
    context = {"lesson": lesson, "moves": _moves(lesson), "form": form, "problem": problem}
    return render(request, "by_hand.html", context, status=422 if problem else 200)


async def example() -> dict[str, Any]:
    """The page's context for the built-in example, without its forms."""
    lesson = await _lesson(EXAMPLE)
    return {"lesson": lesson, "moves": _moves(lesson)}


async def _lesson(query: QueryDict | dict[str, str]) -> dict[str, Any]:
    """What ``static/js/partitioner/passes.js`` plays."""
    async with _stepping:
        steps = await asyncio.to_thread(_steps, query["nets"], query.get("sides", ""))
    count = len(steps.flat.members)
    return {
        **msgspec.to_builtins(steps),
        "names": list(LETTERS[:count]),
        "is_example": query is EXAMPLE,
        "accounts": _numbers(query, "accounts", count),
        "clusters": _numbers(query, "clusters", 2) or [1, 2],
        "nets": query["nets"],
    }


@lru_cache(maxsize=32)
def _steps(nets: str, sides: str) -> Steps:
    from consensus.redistribution.partitioner.small import Net, SmallGraph, step  # it imports NumPy

    parsed = []
    for word in nets.split(","):
        match = _NET.fullmatch(word)
        if not match:
            raise ValueError(f"The address has the net {word[:20]!r}, but a net looks like 1-2 or 1-2-3x5.")
        parsed.append(Net([int(pin) - 1 for pin in match[1].split("-")], int(match[2] or 1)))
    try:
        graph = SmallGraph(["01".find(side) for side in sides], parsed)
    except ValueError as error:
        raise ValueError(f"This graph cannot be stepped: {error}.") from None
    return step([graph])[0]


def _numbers(query: QueryDict | dict[str, str], name: str, count: int) -> list[int]:
    words = query.get(name, "")
    if words and not re.fullmatch(rf"[1-9][0-9]{{0,8}}(,[1-9][0-9]{{0,8}}){{{count - 1}}}", words):
        raise ValueError(f"The address must have {count} numbers as its {name}, or none.")
    return [int(word) for word in words.split(",") if word]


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
    if account and not (
        re.fullmatch(r"[0-9]{1,9}", account) and 1 <= int(account) <= bank.placement.accounts
    ):
        raise ValueError(f"There is no account {account[:20]}.")
    if len(bank.placement.clusters) < 2:
        raise ValueError("This bank has one cluster, so there is nothing to divide.")
    await bank.gather()
    sample, blocks = await bank.recent_transactions(), bank.placement.blocks.copy()

    def cut_out() -> dict[str, str]:
        traffic = small.Large(sample.vertices, sample.start, sample.accounts)
        around = int(account) - 1 if account else traffic.busiest()
        vertices, pair = traffic.piece(around, blocks)
        if len(vertices) < small.VERTICES_MIN:
            whom = f"account {account}" if account else "any account"
            raise ValueError(f"Too few accounts have traded around {whom} lately. Run a load, and try again.")
        sides = [pair.index(blocks[vertex]) for vertex in vertices]
        clusters = ",".join(str(bank.placement.clusters[block]) for block in pair)
        return _query(vertices, sides, traffic.nets_among(vertices)[: small.NETS_MAX]) | {
            "clusters": clusters
        }

    return await asyncio.to_thread(cut_out)


def _query_of_file(data: bytes, name: str) -> dict[str, str]:
    """A graph of more vertices than can be stepped is represented by a piece around its busiest one."""
    from consensus.redistribution.partitioner import hgr, small

    parsed = hgr.parse(data, name, bytes_max=TEXT_BYTES_MAX)
    if not small.VERTICES_MIN <= parsed.vertices <= VERTICES_MAX:
        raise ValueError(
            f"{name} has {parsed.vertices:,} vertices; it takes {small.VERTICES_MIN} to {VERTICES_MAX:,}."
        )
    graph = small.Large(parsed.vertices, parsed.net_start, parsed.pins, parsed.net_weight)
    is_whole = parsed.vertices <= small.VERTICES_MAX
    vertices = list(range(parsed.vertices)) if is_whole else graph.piece(graph.busiest())[0]
    sides = [2 * index // len(vertices) for index in range(len(vertices))]
    nets = graph.nets_among(vertices)
    try:
        checked = small.SmallGraph(sides, nets if is_whole else nets[: small.NETS_MAX])
    except ValueError as error:
        raise ValueError(f"{name if is_whole else f'The busiest piece of {name}'} has {error}.") from None
    return _query(vertices, sides, checked.nets)


def _moves(lesson: dict[str, Any]) -> list[dict[str, Any]]:
    """The moves of FM alone, for the table."""
    return [
        {
            "pass": number,
            "name": lesson["names"][position["chosen"]],
            "to": lesson["clusters"][1 - position["sides"][position["chosen"]]],
            "gain": position["gains"][position["chosen"]],
            "cut": fm_pass["positions"][index + 1]["cut"],
            "kept": index < fm_pass["kept"],
        }
        for number, fm_pass in enumerate(lesson["flat"]["passes"], 1)
        for index, position in enumerate(fm_pass["positions"][:-1])
    ]
