"""Pages to send, list and show transactions. They work without JavaScript."""

from __future__ import annotations

import asyncio
from typing import Any
from urllib.parse import urlencode

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST, require_safe

from bankweb.identity.action_log import actor_of
from bankweb.ledger import history, sending
from bankweb.ledger.ambient import ambient
from bankweb.ledger.forms import FilterForm, TransferForm
from bankweb.ledger.lookup import look_up
from bankweb.ledger.snippets import snippets
from bankweb.ledger.unsent import form_of
from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration import processes
from bankweb.store import StoreError
from consensus.trace.events import TraceError


@require_http_methods(["GET", "HEAD", "POST"])
async def transactions(request: HttpRequest) -> HttpResponse:
    """``/transactions/``: form and list. Template ``transactions.html``.

    Context:
        form: :class:`bankweb.ledger.forms.TransferForm`, with the values from the query string.
        outcome: the transaction sent a moment ago (``?tx=<id>``) or None.
        next: ``"transactions"``.
        transactions: newest first, each as :func:`bankweb.ledger.history.describe` documents.
        filters: :class:`bankweb.ledger.forms.FilterForm` (``outcome``, ``account``), bound to the query.
        next_url: the URL of the page with older transactions, "" at the end.
        kept_max: the maximum number of transactions that are stored.

    ``HX-Request`` GET: ``partials/transactions_list.html`` with ``transactions``, ``filters``,
    ``next_url``, ``kept_max``. POST sends a transfer (``sender``, ``receiver``, ``amount``, ``next`` =
    ``cluster`` or ``transactions``) and redirects to ``next`` with ``?tx=<id>``; a form with errors is
    shown again with status 422. ``HX-Request`` POST: ``partials/transfer.html`` with ``form``,
    ``outcome``, ``next``.
    """
    if request.method == "POST":
        return await _send(request)
    await processes.refresh()
    filters = FilterForm(request.GET)
    page = await history.page(filters.values(), request.GET.get("cursor", ""))
    context = {
        "transactions": page.rows,
        "filters": filters,
        "next_url": f"{reverse('transactions')}?{urlencode({**filters.values(), 'cursor': page.next})}"
        if page.next
        else "",
        "kept_max": history.kept_max(),
    }
    if request.headers.get("HX-Request"):
        return render(request, "partials/transactions_list.html", context)
    context |= {
        "form": form_of(request.GET),
        "outcome": await history.find(request.GET.get("tx", "")),
        "next": "transactions",
    }
    return render(request, "transactions.html", context)


async def _send(request: HttpRequest) -> HttpResponse:
    came_from = "cluster" if request.POST.get("next") == "cluster" else "transactions"
    is_htmx = bool(request.headers.get("HX-Request"))
    form = TransferForm(request.POST)
    outcome = None
    if form.is_valid():
        answer = await sending.from_form(actor_of(request), form.transfer(), form.cleaned_data["key"])
        if answer.error:
            form.add_error(None, answer.error)
        else:
            outcome = answer.transaction
            if not is_htmx:
                messages.add_message(request, _level(outcome["outcome"]), outcome["text"])
                return redirect(f"{reverse(came_from)}?{urlencode({'tx': outcome['id']})}")
            repeat = {name: form.cleaned_data[name] for name in ("sender", "receiver", "amount")}
            form = TransferForm(initial=repeat)
    context: dict[str, Any] = {"form": form, "outcome": outcome, "next": came_from}
    status = 200 if outcome else 422
    if is_htmx:
        response = render(request, "partials/transfer.html", context, status=status)
        if outcome:
            response["HX-Trigger"] = "transaction-kept"
        return response
    page = await history.page({}, "")
    context |= {
        "transactions": page.rows,
        "filters": FilterForm({}),
        "next_url": "",
        "kept_max": history.kept_max(),
        "next": "transactions",
    }
    return render(request, "transactions.html", context, status=status)


def _level(outcome: str) -> int:
    return {"committed": messages.SUCCESS, "aborted": messages.WARNING}.get(outcome, messages.ERROR)


@require_safe
async def transaction(request: HttpRequest, tx_id: str) -> HttpResponse:
    """``/transactions/<id>/``: one transaction. Template ``transaction.html``.

    Context:
        transaction: as :func:`bankweb.ledger.history.describe` documents. The request resolves an ``unknown``
        one, so that reloading the page gives the final outcome.
        snippets: the same transfer as ``{"curl": str, "python": str, "shell": str}``, or None when
            its legs are not stored.

    ``HX-Request``: ``partials/transaction.html`` with the same context. A transaction that the site did not
    store, such as one of a scenario, redirects to its steps in the recording of this run.
    """
    await processes.refresh()
    found = await look_up(tx_id)
    if found is None:
        run = live_feed().run
        if await asyncio.to_thread(_is_recorded, run, tx_id):
            return redirect(f"{reverse('recording', args=[run])}?{urlencode({'tx': tx_id})}#steps")
        raise Http404(
            f"No transaction {tx_id[:80]} is known here. The site keeps the last {history.kept_max():,}"
            " transfers that were sent through its forms and its REST interface. Those of scenarios,"
            " test sets and benchmarks are in the recordings, as far as these reach back."
        )
    context = {"transaction": found, "snippets": snippets(request, found)}
    template = "partials/transaction.html" if request.headers.get("HX-Request") else "transaction.html"
    return render(request, template, context)


def _is_recorded(run: str, tx: str) -> bool:
    path = recordings.find(run)
    try:
        return path is not None and recordings.has_transaction(path, tx)
    except TraceError:  # nothing is recorded yet, or the recording is being deleted
        return False


@require_POST
async def ambient_switch(request: HttpRequest) -> HttpResponse:
    """``/ambient/``: field ``on``, 1 or 0; goes back to ``/``. ``HX-Request``: ``partials/ambient.html``.

    Context: ``ambient``, as :meth:`bankweb.ledger.ambient.Ambient.row`; ``messages``.
    """
    wanted = request.POST.get("on") == "1"
    try:
        await ambient().switch(on=wanted, actor=actor_of(request))
        messages.success(request, f"Ambient traffic is {'on' if wanted else 'off, and stays off'}.")
    except StoreError as error:
        messages.error(request, str(error))
    if request.headers.get("HX-Request"):
        return render(request, "partials/ambient.html", {"ambient": ambient().row()})
    return redirect("cluster")
