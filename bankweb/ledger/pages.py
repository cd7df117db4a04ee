"""The home page, and pages to send, list and show transactions. They work without JavaScript."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Any, Final
from urllib.parse import urlencode

from django.contrib import messages
from django.db import Error as DatabaseError
from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.ledger import bulks, clips, history, keys, references, search, sending
from bankweb.ledger.ambient import ambient
from bankweb.ledger.forms import BulkForm, FilterForm, TransferForm, form_with_values, resume_url
from bankweb.ledger.history import look_up
from bankweb.ledger.models import UNFINISHED, Batch
from bankweb.ledger.records import Record
from bankweb.ledger.schemas import KeptTransaction
from bankweb.ledger.steps import steps
from bankweb.observatory import recording_pages, recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration import hosts, processes
from bankweb.orchestration.nodes import cluster_rows
from bankweb.rest.problems import Problem
from bankweb.rest.snippets import post_snippets
from bankweb.store import StoreError, read
from bankweb.tasks import start
from consensus.client.results import REFUSED, UNKNOWN
from consensus.protocol.faults import LINK_ARGUMENTS
from consensus.trace.events import TraceError

BULKS_LISTED: Final = 5
CLIPS_LISTED: Final = 3
UNFINISHED_LISTED: Final = 1_000


async def cluster(request: HttpRequest) -> HttpResponse:
    """``/``: the stage and its views. Template ``cluster.html``."""
    if "recording" in request.GET:
        return await recording_pages.recording(request, request.GET["recording"])
    if re.fullmatch(r"[0-9]{1,18}", request.GET.get("scenario", "")):
        return redirect("verdict", request.GET["scenario"])
    await processes.refresh()
    if request.headers.get("HX-Request"):
        return render(request, "partials/nodes.html", {"clusters": cluster_rows()})
    context = {
        "clusters": cluster_rows(),
        "form": form_with_values(request.GET),
        "outcome": next(iter(await history.find_as_of_now([request.GET.get("tx", "")])), None),
        "link_faults": LINK_ARGUMENTS,
        "hosts": hosts.host_rows(),
        "exposed": hosts.exposed_nodes(),
        "waiting": hosts.waiting_nodes(),
        "conflict": hosts.topology_conflict(),
    }
    return render(request, "cluster.html", context)


@require_http_methods(["GET", "HEAD", "POST"])
async def transactions(request: HttpRequest) -> HttpResponse:
    """``/transactions/``: the list, and the upload of files. Template ``transactions.html``.

    A POST sends the transfer in the fields ``sender``, ``receiver`` and ``amount``. It then redirects, with
    ``?tx=<id>``, to the page that the field ``next`` names: ``cluster`` or ``transactions``. A form with
    errors is shown again with status 422. A GET with those fields fills in the stage's form.
    """
    if request.method == "POST":
        return await _send_transfer(request)
    if not request.GET.keys().isdisjoint(TransferForm.base_fields):
        return redirect(f"{reverse('cluster')}?{request.GET.urlencode()}")
    await processes.refresh()
    filters = FilterForm(request.GET)
    context = await _list_context(filters, request.GET.get("cursor", ""), keys.owner_of(request))
    if request.headers.get("HX-Request"):
        return render(request, "partials/transactions_list.html", context)
    return await render_transactions(request, context)


async def _list_context(filters: FilterForm, cursor: str, owner: str) -> dict[str, Any]:
    found = await search.find(filters.values(), cursor, owner)
    older_page_url = ""
    if found.next:
        older_page_url = f"{reverse('transactions')}?{urlencode({**filters.values(), 'cursor': found.next})}"
    has_sent_many = not found.rows and (await read(Batch.objects.exists) or bool(await bulks.newest(Q(), 1)))
    return {"found": found, "filters": filters, "next_url": older_page_url, "has_sent_many": has_sent_many}


async def render_transactions(
    request: HttpRequest, context: dict[str, Any], status: int = 200
) -> HttpResponse:
    """The whole page, with empty forms and the newest transactions unless ``context`` has others."""
    if "found" not in context:
        context = await _list_context(FilterForm({}), "", keys.owner_of(request)) | context
    defaults = {"bulk_form": BulkForm(), "kept_max": history.kept_max()}
    listed = {
        "unfinished_bulks": await bulks.newest(UNFINISHED, UNFINISHED_LISTED),
        "bulks": await bulks.newest(~UNFINISHED, BULKS_LISTED),
    }
    context = {**defaults, **context, **listed}
    return render(request, "transactions.html", context, status=status)


transactions.resume_url = resume_url  # for :mod:`bankweb.identity.gate`


async def _send_transfer(request: HttpRequest) -> HttpResponse:
    return_page = "cluster" if request.POST.get("next") == "cluster" else "transactions"
    is_htmx = bool(request.headers.get("HX-Request"))
    form = TransferForm(request.POST)
    sent_transaction = refused_transaction = None
    if form.is_valid():
        record = Record(form.transfer(), "form", actor_of(request))
        try:
            sent_transaction = await sending.send_from_form(
                record, form.cleaned_data["key"], keys.owner_of(request)
            )
        except Problem as problem:
            form.add_error(None, problem.detail)
            refused_transaction = await _refused_by_bank(problem)
        else:
            start(clips.keep(sent_transaction.id, live_feed().run))
            if not is_htmx:
                messages.add_message(request, _message_level(sent_transaction.outcome), sent_transaction.text)
                return redirect(f"{reverse(return_page)}?{urlencode({'tx': sent_transaction.id})}")
            # Show a new form with the same values. It has a new Idempotency-Key, so it can be sent again.
            same_values = {name: form.cleaned_data[name] for name in ("sender", "receiver", "amount")}
            form = TransferForm(initial=same_values)
    template = "partials/stage_transfer.html" if is_htmx else "unsent.html"
    context = {"form": form, "outcome": sent_transaction or refused_transaction}
    return render(request, template, context, status=200 if sent_transaction else 422)


async def _refused_by_bank(problem: Problem) -> KeptTransaction | None:
    with contextlib.suppress(DatabaseError):  # the form's error says the same
        return await history.find(str(problem.extra.get("id", "")))
    return None


def _message_level(outcome: str) -> int:
    return {"committed": messages.SUCCESS, "aborted": messages.WARNING}.get(outcome, messages.ERROR)


@require_safe
async def transaction(request: HttpRequest, tx_id: str) -> HttpResponse:
    """``/transactions/<id>/``: one transaction. Template ``transaction.html``.

    Some transactions, such as those of scenarios, are not in the site's database but only in its current
    recording of trace events. For those, the view redirects to the transaction's steps in that recording.

    ``?part=clip`` is the transaction's clip (:mod:`.clips`), or 204 if it has none. ``?part=outcome`` is the
    line that the stage shows of it, or 204 while its outcome is unknown.
    """
    if request.GET.get("part") == "outcome":
        return await _outcome(request, tx_id)
    await processes.refresh()
    details = await look_up(tx_id)
    if details is None:
        if tx_id.isprintable() and (bulk_id := await read(references.bulk_of, tx_id)):
            return redirect("bulk", bulk_id)
        recording_id = live_feed().run
        if await asyncio.to_thread(_is_recorded, recording_id, tx_id):
            recording_url = reverse("recording", args=[recording_id])
            return redirect(f"{recording_url}?{urlencode({'tx': tx_id})}#steps")
        raise Http404(
            f"No transaction {tx_id[:80]} is known here. The site keeps the last {history.kept_max():,}"
            " transfers that were sent through its forms and its REST interface. Those of scenarios,"
            " test sets and benchmarks are in the recordings, unless they are too old."
        )
    if request.GET.get("part") == "clip":
        try:
            clip = await asyncio.to_thread(clips.path_of(details.id).read_bytes)
        except FileNotFoundError:
            return HttpResponse(status=204)
        return HttpResponse(clip, "application/json", headers={"Content-Encoding": "gzip"})
    is_unreported = details.outcome == REFUSED and not (await steps().find(details.id)).steps
    context = {
        "transaction": details,
        "has_steps": details.is_traced and not is_unreported,
        "snippets": snippets(request, details),
    }
    return render(request, "transaction.html", context)


async def _outcome(request: HttpRequest, tx_id: str) -> HttpResponse:
    found = await look_up(tx_id)
    if found is None or found.outcome == UNKNOWN:
        return HttpResponse(status=204)
    return render(request, "partials/outcome.html", {"transaction": found})


async def shelf(request: HttpRequest) -> HttpResponse:
    """``/recordings/``: the page of recordings, with the newest transfers that have a clip."""
    ids = [] if request.headers.get("HX-Request") else await asyncio.to_thread(clips.newest)
    found = await history.find_as_of_now(ids[:CLIPS_LISTED])
    return await recording_pages.recording_list(request, {"transactions": found})


def snippets(request: HttpRequest, about: KeptTransaction) -> dict[str, str] | None:
    """The code for curl, Python and ``bankshell``, under the keys ``curl``, ``python`` and ``shell``.

    The result is None if the transaction's legs (the changes to its accounts) are not stored.
    """
    if not about.legs:
        return None
    if about.amount is None:  # not a simple transfer
        body: dict[str, Any] = {"legs": about.legs}
        shell_command = f"# bankshell sends two-leg transfers only; this one has {len(about.legs)} legs"
    else:
        body = {"sender": about.sender, "receiver": about.receiver, "amount": about.amount}
        shell_command = f"send {about.sender} {about.receiver} {about.amount}"
    if about.reference:
        body["reference"] = about.reference
    curl_and_python = post_snippets(request, "api-transactions", body)
    return {**curl_and_python, "shell": shell_command}


def _is_recorded(recording_id: str, tx: str) -> bool:
    path = recordings.find(recording_id)
    try:
        return path is not None and recordings.has_transaction(path, tx)
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return False


@require_POST
async def ambient_switch(request: HttpRequest) -> HttpResponse:
    """``/ambient/``: turns the site's background traffic on or off, then returns to the map or the stage."""
    turn_on = request.POST.get("on") == "1"
    try:
        await ambient().switch(on=turn_on, actor=actor_of(request))
        messages.success(request, f"Ambient traffic is {'on' if turn_on else 'off, and stays off'}.")
    except StoreError as error:
        messages.error(request, str(error))
    if request.headers.get("HX-Request"):
        return render(request, "partials/toasts.html")
    return redirect("shards" if request.POST.get("next") == "shards" else "cluster")
