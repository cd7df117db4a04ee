"""The home page, and pages to send, list and show transactions. They work without JavaScript."""

import asyncio
import contextlib
import re
from typing import Any, Final
from urllib.parse import urlencode

from django.conf import settings
from django.contrib import messages
from django.db import Error as DatabaseError
from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.cache import never_cache
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.ledger.background.ambient import ambient
from bankweb.ledger.files import bulks, undone_bulks
from bankweb.ledger.forms import (
    BulkForm,
    FilterForm,
    TransferForm,
    form_with_values,
    is_of_another_user,
    resume_url,
    send_from_form,
)
from bankweb.ledger.lookup import clips, history, search
from bankweb.ledger.lookup.history import look_up
from bankweb.ledger.lookup.steps import steps
from bankweb.ledger.models import UNFINISHED, Batch
from bankweb.ledger.paying import keys, requests
from bankweb.ledger.schemas import KeptTransaction
from bankweb.ledger.storage import references, spent_keys
from bankweb.ledger.storage.records import Record
from bankweb.observatory import recorded_transactions, recording_pages, recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration import hosts, processes
from bankweb.orchestration.nodes import cluster_rows
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO, SAME_KEY
from bankweb.rest.snippets import payment_snippets
from bankweb.store import StoreError, read
from bankweb.tasks import start
from consensus.client.results import KEYS_LOST, OTHER_SITE, REFUSED
from consensus.protocol.faults import LINK_ARGUMENTS
from consensus.trace.events import TraceError

BULKS_LISTED: Final = 5
CLIPS_LISTED: Final = 3
UNFINISHED_LISTED: Final = 1_000
REPEATED: Final = "You had sent this transfer already, so it was not sent again."
UNTOLD: Final = "Its outcome is not known here yet. The payer's statement shows whether it was paid."
NOT_DONE: Final = "It was refused, and nothing was done."
OPEN: Final = "This transfer may still commit. Press Send to ask again; that cannot pay it twice."
TOO_OLD: Final = (
    "This was sent before, and its outcome is gone. Read the statement: pressing Send pays again."
)
MISTYPED: Final = (
    "One of these accounts did not exist when you first sent this. Check them: pressing Send pays."
)
_LEVELS: Final = {"committed": messages.SUCCESS, "aborted": messages.WARNING}


async def cluster(request: HttpRequest) -> HttpResponse:
    """``/``: the home page, which shows the stage. The template is ``cluster.html``."""
    if "recording" in request.GET:
        return await recording_pages.recording(request, request.GET["recording"])
    if re.fullmatch(r"[0-9]{1,18}", request.GET.get("scenario", "")):
        return redirect("verdict", request.GET["scenario"])
    await processes.refresh()
    if request.headers.get("HX-Request"):
        return render(request, "partials/nodes.html", {"clusters": cluster_rows()})
    form = form_with_values(request, request.GET)
    context = {
        "clusters": cluster_rows(),
        "form": form,
        "outcome": next(iter(await history.find_as_of_now([request.GET.get("tx", "")])), None),
        "is_open": "key" in form.initial,
        "link_faults": LINK_ARGUMENTS,
        "hosts": hosts.host_rows(),
        "exposed": hosts.exposed_nodes(),
        "waiting": hosts.waiting_nodes(),
        "sealed": hosts.sealed_nodes(),
        "change": hosts.unfinished_change(),
    }
    return render(request, "cluster.html", context)


@require_http_methods(["GET", "HEAD", "POST"])
async def transactions(request: HttpRequest) -> HttpResponse:
    """``/transactions/``: the list of transactions.

    The transfer form on the stage posts to this URL. With ``?part=outcome``, the view returns the outcome of
    the transfer that this form has sent.
    """
    if request.method == "POST":
        return await _send_transfer(request)
    if request.GET.get("part") == "outcome":
        return _outcome_line(request, await _sent_before(request))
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
    """Render the Transactions page. Unless ``context`` has search results, it lists the newest ones."""
    if "found" not in context:
        context = await _list_context(FilterForm({}), "", keys.owner_of(request)) | context
    defaults = {"bulk_form": BulkForm()}
    ended = await bulks.newest(~UNFINISHED & Q(size__gt=0), BULKS_LISTED)
    listed = {
        "unfinished_bulks": await bulks.newest(UNFINISHED, UNFINISHED_LISTED),
        "bulks": list(zip(ended, await asyncio.gather(*map(undone_bulks.tag_of, ended)), strict=True)),
    }
    context = {**defaults, **context, **listed}
    return render(request, "transactions.html", context, status=status)


transactions.resume_url = resume_url  # for :mod:`bankweb.identity.gate`


@never_cache
async def _send_transfer(request: HttpRequest) -> HttpResponse:
    """Send the transfer of a posted form. Errors are shown with the status 422.

    The form keeps its Idempotency-Key until it gets a final outcome, so sending it again cannot pay twice.
    """
    form = TransferForm(request.POST)
    template = "partials/stage_transfer.html" if request.htmx else "unsent.html"
    if is_of_another_user(request, request.POST):
        return render(request, template, {"form": form_with_values(request, request.POST)}, status=422)
    if not form.is_valid():
        return render(request, template, {"form": form}, status=422)
    try:
        records, key = [Record(form.transfer(), "form", "")], form.cleaned_data["key"]
        if last_account := await requests.refuse_unknown_account(records, keys.owner_of(request), key):
            form.refuse_accounts_above(last_account)
            return render(request, template, {"form": form}, status=422)
        sent, is_repeated = await _pay(request, form)
    except Problem as problem:
        is_about_key = problem.code == "conflict" and problem.extra.get("reason") not in (
            OTHER_SITE,
            KEYS_LOST,
        )
        retry = problem.extra.get("retry") if is_about_key else ""
        refused = await _found(request, str(problem.extra.get("id", "")))
        was_mistyped = problem.code == "invalid"
        if retry == NO or was_mistyped or (refused and refused.outcome == REFUSED):
            form = TransferForm(form.cleaned_data | {"key": TransferForm()["key"].initial})
        form.add_error(
            None, {SAME_KEY: OPEN, NO: TOO_OLD}.get(str(retry), MISTYPED if was_mistyped else problem.detail)
        )
        context = {"form": form, "outcome": refused, "is_open": retry == SAME_KEY}
        return render(request, template, context, status=422)
    start(clips.keep(sent.id, live_feed().run))
    if is_repeated:
        messages.warning(
            request, REPEATED + ("" if _is_open(sent) else " Pressing Send pays again."), "lasting"
        )
    values = {name: value for name, value in form.cleaned_data.items() if name != "key" or _is_open(sent)}
    if request.htmx:
        context = {"form": TransferForm(initial=values), "outcome": sent, "is_open": _is_open(sent)}
        return render(request, template, context | {"is_repeated": is_repeated})
    messages.add_message(request, _LEVELS.get(sent.outcome, messages.ERROR), sent.text)
    page = reverse("cluster" if request.POST.get("next") == "cluster" else "transactions")
    return redirect(f"{page}?{urlencode({'tx': sent.id} | (values if _is_open(sent) else {}))}")


async def _pay(request: HttpRequest, form: TransferForm) -> tuple[KeptTransaction, bool]:
    """Send the transfer of ``form``. Returns the transaction, and whether this form had sent it before."""
    (key, second_key), owner = form.idempotency_keys(), keys.owner_of(request)
    record = Record(form.transfer(), "form", actor_of(request), is_keyed=bool(key))
    first, second = await _found(request, key), await _found(request, second_key)
    if second is None:
        try:
            sent = await send_from_form(record, key, owner)
            return sent, first is not None and first.id == sent.id
        except Problem as problem:
            if problem.code != "key_reused":
                raise
    earlier = first.text if first else NOT_DONE if await _did_nothing(owner, key) else UNTOLD
    messages.warning(request, f"About your earlier transfer: {earlier}", "lasting")
    sent = await send_from_form(record, second_key, owner)
    return sent, second is not None and second.id == sent.id


async def _did_nothing(owner: str, key: str) -> bool:
    """Whether the earlier request with the Idempotency-Key ``key`` was refused, and so had no effect.

    A request that was not refused is either still running, or has left its key in the database. If that key
    has expired, its hash is there instead.
    """
    with contextlib.suppress(DatabaseError):  # sending reports the error
        is_taken = keys.is_running(owner, key) or await keys.find(owner, key)
        return not is_taken and not await read(spent_keys.among, [(owner, key)])
    return False


async def _sent_before(request: HttpRequest) -> KeptTransaction | None:
    """The transfer that a form with the values and the key in the query has sent. This pays nothing."""
    form = TransferForm(request.GET)
    for key in form.idempotency_keys() if form.is_valid() else ():
        found = await _found(request, key)
        if found and tuple(number for leg in found.legs for number in leg) == form.transfer():
            return found
    return None


async def _found(request: HttpRequest, id_or_key: str) -> KeptTransaction | None:
    with contextlib.suppress(DatabaseError):  # sending reports the error
        owner = keys.owner_of(request)
        rows = (await search.find({"q": id_or_key}, "", owner, is_exact=True)).rows if id_or_key else []
        return next((row for row in rows if row.source == "form"), None)
    return None


def _is_open(transaction: KeptTransaction) -> bool:
    return transaction.outcome == "unknown" and transaction.retry == SAME_KEY


def _outcome_line(request: HttpRequest, transaction: KeptTransaction | None) -> HttpResponse:
    if transaction is None or _is_open(transaction):
        return HttpResponse(status=204)
    return render(request, "partials/outcome.html", {"transaction": transaction})


@require_safe
async def transaction(request: HttpRequest, tx_id: str) -> HttpResponse:
    """``/transactions/<id>/``: one transaction. Template ``transaction.html``.

    Some transactions, such as those of scenarios, are not in the site's database but only in its current
    recording of trace events. For those, the view redirects to the transaction's steps in that recording.

    ``?part=clip`` is the transaction's clip (:mod:`.lookup.clips`), or 204 if it has none. ``?part=outcome``
    is the line that the stage shows of it, or 204 while its outcome is unknown.
    """
    if request.GET.get("part") == "outcome":
        return _outcome_line(request, await look_up(tx_id))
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
            f"No transaction {tx_id[:80]} is known here. The site keeps the last"
            f" {settings.KEPT_TRANSACTIONS_MAX:,} transfers that were sent through its forms and its REST"
            " interface. Those of scenarios, test sets and benchmarks are in the recordings, unless they"
            " are too old."
        )
    if request.GET.get("part") == "clip":
        try:
            clip = await asyncio.to_thread(clips.path_of(details.id).read_bytes)
        except FileNotFoundError:
            return HttpResponse(status=204)
        return HttpResponse(clip, "application/json", headers={"Content-Encoding": "gzip"})
    # Nodes do not report a transaction from before the present recording any more, such as a restored one.
    is_earlier = details.created.timestamp() * 1e6 < live_feed().header["t0"]
    is_unreported = (
        (details.outcome == REFUSED or is_earlier)
        and not (await steps().find(details.id)).steps
        and not await asyncio.to_thread(clips.path_of(details.id).exists)
    )
    context = {
        "transaction": details,
        "has_steps": details.is_traced and not is_unreported,
        "snippets": payment_snippets(request, details.legs, details.reference),
    }
    return render(request, "transaction.html", context)


async def shelf(request: HttpRequest) -> HttpResponse:
    """``/recordings/``: the page of recordings, with the newest transfers that have a clip."""
    ids = [] if request.headers.get("HX-Request") else await asyncio.to_thread(clips.newest)
    found = await history.find_as_of_now(ids[:CLIPS_LISTED])
    return await recording_pages.recording_list(request, {"transactions": found})


def _is_recorded(recording_id: str, tx: str) -> bool:
    path = recordings.find(recording_id)
    try:
        return path is not None and recorded_transactions.has_transaction(path, tx)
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
