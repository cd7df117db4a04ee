"""The pages that list, play, upload, rename, save and delete recordings of trace events.

On a page that plays a recording, the query parameters ``t`` (a time) and ``q`` (an event's sequence number)
select the position.
"""

import asyncio
import contextlib
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from django.conf import settings
from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_POST
from msgspec.structs import asdict

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.observatory import labels, recording_summaries, recordings, schemas
from bankweb.observatory.live import live_feed
from bankweb.observatory.recordings import UPLOAD_MEDIA_TYPES
from bankweb.observatory.saved_page import EXPORTS
from bankweb.observatory.templatetags.words import without_ids
from bankweb.observatory.uploads import uploads
from bankweb.rest.parsers import body_file
from bankweb.tasks import finish, start
from consensus.trace.events import JUDGED, NODE_STATUS, TraceError
from consensus.trace.reader import Recording

SUMMARY_TIMEOUT_S: Final = 0.7
"""How long a page waits for recordings to be summarized.

A recording that no user has named gets its name from its summary. If the summary is not ready in time, the
page shows the last known name.
"""
_UNKNOWN_NODE_STATUS: Final[dict[str, Any]] = {
    **dict.fromkeys(NODE_STATUS, 0),
    "state": "unknown",
    "role": "",
    "ballot": None,
}


def _to_datetime(time_us: int) -> datetime:
    return datetime.fromtimestamp(time_us / 1e6, UTC)


def drawn_as_hit(label: labels.Label) -> list[int]:
    """The nodes to draw as down in the thumbnail of a recording.

    If many nodes were down at different times, drawing them all would suggest a dead bank. In that case each
    cluster shows at most one.
    """
    if len(label.hit) <= len(label.clusters):
        return label.hit
    return [min(hit) for nodes in label.clusters if (hit := set(nodes).intersection(label.hit))]


def _list_rows() -> list[dict[str, Any]]:
    rows = []
    for row in sorted(recording_summaries.list_summaries(), key=lambda row: row.id != live_feed().run):
        path = recordings.find(row.id)
        if path is None:  # it was deleted just now
            continue
        label = labels.read(path)
        length_s = round((row.end - row.start) / 1e6)
        rows.append(
            {
                **asdict(row),
                "is_of_job": recordings.is_of_job(row.id),
                "begun": _to_datetime(row.start),
                "length": str(timedelta(seconds=length_s)).removeprefix("0:"),
                "clusters": label.clusters,
                "hit": drawn_as_hit(label),
                "faults_at": [
                    round(100 * (time - row.start) / max(1, row.end - row.start), 1)
                    for time in label.fault_times or ()
                    if row.start <= time <= row.end
                ],
            }
        )
    return rows


async def recording_list(request: HttpRequest, transfers: dict[str, Any]) -> HttpResponse:
    """``/recordings/``: the list of recordings. Template ``recordings.html``.

    ``transfers`` is further template context, with the stored transactions that the page also lists.

    With ``HX-Request``, the response is ``partials/recording_rows.html``. If the request also has
    ``?part=uploads``, the response is ``partials/recording_uploads.html``. Once all uploads are checked, that
    response has the header ``HX-Trigger: recordings-changed``.
    """
    recent_uploads = uploads().rows()
    context: dict[str, Any] = {
        **transfers,
        "uploads": recent_uploads,
        "checking": any(not item.is_over for item in recent_uploads),
    }
    if request.headers.get("HX-Request") and request.GET.get("part") == "uploads":
        response = render(request, "partials/recording_uploads.html", context)
        if not context["checking"]:
            response["HX-Trigger"] = "recordings-changed"
        return response
    await asyncio.wait({_summarizer.start_pass()}, timeout=SUMMARY_TIMEOUT_S)
    context |= {
        "recordings": await asyncio.to_thread(_list_rows),
        "live_run": live_feed().run,
        "bytes_max": settings.UPLOAD_BYTES_MAX,
    }
    template = "partials/recording_rows.html" if request.headers.get("HX-Request") else "recordings.html"
    return render(request, template, context)


@require_POST
async def upload(request: HttpRequest) -> HttpResponse:
    """``/recordings/upload/``: receives a file and checks it in the background.

    A form sends the file in the field ``file`` and is redirected to the list. A script can instead send the
    file as the body (``application/gzip`` or ``application/x-ndjson``), with its name in ``?name=``. The
    response is then ``{"key": str}``, the key of the upload in the list.
    """
    actor = actor_of(request)
    if request.content_type in UPLOAD_MEDIA_TYPES:
        name = request.GET.get("name", "")
        accepted_upload = await finish(uploads().start_upload(body_file(request), name, actor))
        return JsonResponse({"key": accepted_upload.key})
    file = request.FILES.get("file")
    if file is None:
        messages.error(request, "Choose a file first: a recording ends with .ndjson.gz or .ndjson.")
    else:
        await finish(uploads().start_upload(file.file, file.name or "", actor))
    return redirect("recordings")


@require_POST
async def rename(request: HttpRequest, recording: str) -> HttpResponse:
    """``/recordings/<id>/rename/``: sets the name of a recording to the form field ``name``.

    If the field is empty, the recording is named after its contents.
    """
    path = await asyncio.to_thread(recordings.find, recording)
    if path is None:
        raise Http404(f"There is no recording {recording[:80]}.")
    name = labels.cleaned(request.POST.get("name", ""))
    try:
        await asyncio.to_thread(labels.rename, path, name)
    except OSError as error:
        messages.error(request, f"Not renamed: the name could not be written ({error.strerror}).")
    else:
        await action_log.record(actor_of(request), "recording-rename", {"id": recording, "name": name}, "ok")
        messages.success(
            request, f"Renamed to “{name}”." if name else "The recording is named after its contents again."
        )
    return redirect("recording", recording)


@require_POST
async def save(request: HttpRequest, recording: str) -> HttpResponse:
    try:
        path = await asyncio.to_thread(recordings.save, recording)
    except (TraceError, recordings.FullError) as error:
        messages.error(request, f"Not saved: {error}.")
        return redirect("recordings")
    saved_id = recordings.id_of(path)
    await action_log.record(actor_of(request), "recording", {"id": saved_id}, "ok")
    start(_summarize(path))
    messages.success(request, "The recording is saved; it stays until it is deleted.")
    return redirect("recordings")


async def _summarize(path: Path) -> None:
    """Summarize a recording, which also names it. This takes seconds for a large recording."""
    with contextlib.suppress(TraceError):  # the recording may have been deleted in the meantime
        await asyncio.to_thread(labels.contents, path)


class _Summarizer:
    """Summarizes all listed recordings in the background. Only one pass over them runs at a time."""

    def __init__(self) -> None:
        self._task: asyncio.Task[None] | None = None

    def start_pass(self) -> asyncio.Task[None]:
        """Start to summarize all recordings, unless that is in progress. Return the task that does it."""
        if self._task is None or self._task.done():
            self._task = start(self._summarize_all())
        return self._task

    async def _summarize_all(self) -> None:
        for path in await asyncio.to_thread(recordings.paths):
            await _summarize(path)


_summarizer: Final = _Summarizer()


@require_POST
async def delete(request: HttpRequest, recording: str) -> HttpResponse:
    name = await asyncio.to_thread(_name_of, recording)
    if await asyncio.to_thread(recordings.remove, recording):
        await action_log.record(actor_of(request), "recording-delete", {"id": recording}, "ok")
        messages.success(request, f"{name} is deleted.")
    elif await asyncio.to_thread(recordings.find, recording):
        messages.error(request, f"{name} is not a saved recording; the site deletes old runs itself.")
    else:
        messages.error(request, "This recording has been deleted already.")
    return redirect("recordings")


def _name_of(recording: str) -> str:
    """A recording's name as the list shows it, in quotes; "The recording" if it cannot be read."""
    with contextlib.suppress(TraceError):
        if path := recordings.find(recording):
            return f"“{without_ids(recording_summaries.read_summary(path).name)}”"
    return "The recording"


async def recording(request: HttpRequest, recording: str) -> HttpResponse:
    context = await recording_context(recording)
    return render(request, context["template"], context)


async def recording_context(recording: str) -> dict[str, Any]:
    """The template context shared by all pages that show a recording.

    Its keys override those of :func:`bankweb.observatory.context.shell`.

    ``judged``
        whether the recording shows another program, which the ``judge`` command tested. That program's nodes
        report neither ballots nor slots.
    ``named``
        whether the topology gives the nodes names. If so, the page shows the messages between the nodes.

    Raises:
        Http404: there is no readable recording with that id.
    """
    path = await asyncio.to_thread(recordings.find, recording)
    if path is None:
        raise Http404
    try:
        # The first summary of a large recording takes seconds, so wait only briefly for it.
        await asyncio.wait({start(_summarize(path))}, timeout=SUMMARY_TIMEOUT_S)
        description = await asyncio.to_thread(recording_summaries.read_summary, path)
        topology = (await asyncio.to_thread(Recording, path)).header["topology"]
    except TraceError as error:
        raise Http404(str(error)) from error
    return context_from_description(description, topology)


def context_from_description(about: schemas.Recording, topology: dict[str, Any]) -> dict[str, Any]:
    is_simulation = about.src == "sim"
    is_judged = about.src == JUDGED
    is_named = any("names" in cluster for cluster in topology["clusters"])
    is_judged_set = is_judged and not is_named
    return {
        "template": "judged.html" if is_judged_set else "cluster.html",
        "page": "judged" if is_judged_set else "recording",
        "recording": about,
        "topology": topology,
        "clusters": _cluster_rows(topology),
        "begun": _to_datetime(about.start),
        "ended": _to_datetime(about.end),
        "exports": EXPORTS,
        "mode": "sim" if is_simulation else "replay",
        "judged": is_judged,
        "named": is_named,
        "faults": [],
        "experiments": {"running": []},
        "bank": {
            "clusters": len(topology["clusters"]),
            "nodes": sum(len(cluster["nodes"]) for cluster in topology["clusters"]),
            "accounts": max((cluster["last"] for cluster in topology["clusters"]), default=0),
            "initial_balance": None,
        },
    }


def _cluster_rows(topology: dict[str, Any]) -> list[dict[str, Any]]:
    """Like :func:`bankweb.orchestration.nodes.cluster_rows`, but for a recorded topology.

    The state of every node is unknown.
    """
    return [
        {
            "id": cluster["id"],
            "first_account": cluster["first"],
            "last_account": cluster["last"],
            "leader": 0,
            "ballot": None,
            "nodes": [
                SimpleNamespace(**_UNKNOWN_NODE_STATUS, id=node, cluster=cluster["id"])
                for node in cluster["nodes"]
            ],
        }
        for cluster in topology["clusters"]
    ]
