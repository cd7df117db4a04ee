"""The pages that partition an uploaded hypergraph. Forms and links work without scripts."""

import asyncio
from typing import Any, Final

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods, require_POST

from bankweb.identity.action_log import actor_of
from bankweb.redistribution.forms import PartitionForm, RepartitionForm
from bankweb.redistribution.models import Partition
from bankweb.redistribution.partitioning import partitions
from bankweb.redistribution.partitioning.partition_picture import picture
from bankweb.redistribution.partitioning.partitions import SMALL_PINS, TEXT_BYTES_MAX, VERTICES_MAX, records
from bankweb.rest.problems import Problem
from bankweb.runs.records import DONE, FINAL_STATUSES, RUNNING
from consensus.redistribution.plans import is_warm

LISTED_MAX: Final = 20
PICTURED_MAX: Final = 400_000
"""The most vertices, and the most pins, that a hypergraph may have for its partition to be drawn.

A pin is one vertex of one net. Each view of the page parses the file again, which is slow for a larger one.
"""
EXAMPLE: Final = b"""% two groups of four, and one net that joins them
9 8
1 2
2 3 4
1 4
1 3
5 6
6 7 8
5 8
5 7
4 5
"""
"""An hMETIS file: a comment, the numbers of nets and of vertices, and then the vertices of each net."""


@require_http_methods(["GET", "HEAD", "POST"])
async def start(request: HttpRequest) -> HttpResponse:
    """``/partitions/``: the form for uploading a hypergraph. The template is ``partition.html``."""
    form = PartitionForm()
    if request.method == "POST":
        is_example = request.POST.get("do") == "example"
        form = PartitionForm(request.POST, request.FILES)
        if is_example:
            form = RepartitionForm({"parts": 2})  # the form without a file field
        if form.is_valid():
            name, data = "example.hgr", EXAMPLE
            if not is_example:
                file = form.cleaned_data["file"]
                name, data = file.name, file.read()
            try:
                row = await partitions.partitions().begin(data, name, form.numbers(), actor_of(request))
                return redirect("partition", row.pk)
            except Problem as problem:
                form.add_error(problem.field if problem.field in form.fields else None, problem.detail)
    return await _render_page(request, form, None)


@require_http_methods(["GET", "HEAD", "POST"])
async def result(request: HttpRequest, partition: int) -> HttpResponse:
    """``/partitions/<id>/``: the progress or the result of a job."""
    row = await _get_or_404(partition)
    form = RepartitionForm(initial=row.parameters)
    if request.method == "POST":
        form = RepartitionForm(request.POST)
        if form.is_valid():
            try:
                new_row = await partitions.partitions().again(row, form.numbers(), actor_of(request))
                return redirect("partition", new_row.pk)
            except Problem as problem:
                form.add_error(problem.field if problem.field in form.fields else None, problem.detail)
    if request.headers.get("HX-Request"):
        return render(request, "partials/partition_state.html", await _result_context(row))
    return await _render_page(request, form, row)


@require_POST
async def cancel(request: HttpRequest, partition: int) -> HttpResponse:
    """``/partitions/<id>/cancel/``: cancels the job and redirects to its page."""
    await partitions.partitions().cancel(await _get_or_404(partition), actor_of(request))
    return redirect("partition", partition)


async def _get_or_404(partition_id: int) -> Partition:
    try:
        return partitions.partitions().current(await records.find(partition_id))
    except Problem as problem:
        raise Http404(problem.detail) from problem


async def _render_page(request: HttpRequest, form: PartitionForm, row: Partition | None) -> HttpResponse:
    context = {
        "form": form,
        "rows": await records.newest(LISTED_MAX),
        "example": EXAMPLE.decode(),
        "text_max": TEXT_BYTES_MAX,
        "vertices_max": VERTICES_MAX,
        **(
            await _result_context(row)
            if row is not None
            else {"picture": await asyncio.to_thread(_example_picture)}
        ),
    }
    return render(request, "partition.html", context, status=422 if form.errors else 200)


async def _result_context(row: Partition) -> dict[str, Any]:
    job_result = row.result or {}
    weights = job_result.get("sizes", [])
    vertex_counts = job_result.get("vertices", weights)
    mean_weight = (sum(weights) / max(len(weights), 1)) or 1.0
    imbalance_pct = 100 * job_result.get("imbalance", 0.0)
    uses_compiled_code = row.status == RUNNING and row.parameters["pins"] > SMALL_PINS
    return {
        "row": row,
        "over": row.status in FINAL_STATUSES,
        "compiling": uses_compiled_code and not await is_warm(),
        "blocks": [
            (number, vertices, weight, 100 * weight / mean_weight)
            for number, (vertices, weight) in enumerate(zip(vertex_counts, weights, strict=True))
        ],
        "uneven": imbalance_pct,
        "too_uneven": imbalance_pct > row.parameters["imbalance_pct"] + 1e-4,  # allows for rounding
        "picture": await asyncio.to_thread(_load_picture, row) if row.status == DONE else None,
        "shell": partitions.shell_line(row),
    }


def _example_picture() -> dict[str, Any]:
    from consensus.redistribution.partitioner.hgr import parse  # imported here: it imports NumPy

    return picture(parse(EXAMPLE, "example.hgr"), [1, 0, 0, 0, 0, 1, 1, 1])


def _load_picture(row: Partition) -> dict[str, Any] | None:
    """The picture of a finished partition; None if the hypergraph is too large or its files are gone."""
    from consensus.redistribution.partitioner.hgr import parse  # imported here: it imports NumPy

    if max(row.parameters["vertices"], row.parameters["pins"]) > PICTURED_MAX:
        return None
    try:
        graph = parse(partitions.path(row.parameters["file"]).read_bytes(), row.name)
        part_by_vertex = list(map(int, partitions.parts_path(row).read_bytes().split()))
    except FileNotFoundError:
        return None
    return picture(graph, part_by_vertex)
