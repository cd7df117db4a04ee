"""Handles the form that opens accounts.

The form keeps its Idempotency-Key until the outcome is final, so submitting it again opens no further
accounts, even with another count.
"""

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.cache import never_cache

from bankweb.identity.action_log import actor_of
from bankweb.ledger.forms import OpeningForm, send_from_form
from bankweb.ledger.lookup import by_key
from bankweb.ledger.paying import keys
from bankweb.ledger.schemas import KeptTransaction
from bankweb.ledger.storage.records import Record
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO, SAME_KEY

OPEN = "No answer came in time, so the accounts may still be opened. Asking again does not open them twice."
CHANGED = "The count has changed since your earlier request, so no further accounts were opened."


@never_cache
async def open_accounts(request: HttpRequest) -> HttpResponse:
    """Open accounts, and redirect to the first new one. On failure, show the form again with status 422."""
    form = OpeningForm(request.POST)
    if not form.is_valid():
        return render(request, "unopened.html", {"opening_form": form}, status=422)
    try:
        sent = await _open(request, **form.cleaned_data)
    except Problem as problem:
        trouble, keeps_key = problem.detail, problem.extra.get("retry") != NO
    else:
        if sent and sent.opened:
            messages.success(request, sent.text)
            return redirect("account", sent.opened.first)
        keeps_key = sent is not None and sent.retry == SAME_KEY
        trouble = OPEN if keeps_key else sent.text if sent else "The earlier request was refused."
    form = form if keeps_key else OpeningForm(initial={"count": form.cleaned_data["count"]})
    return render(request, "unopened.html", {"opening_form": form, "trouble": trouble}, status=422)


async def _open(request: HttpRequest, count: int, key: str) -> KeptTransaction | None:
    """The opening under ``key``: this one, or an earlier one of another count. None if that did nothing."""
    record, owner = Record.opening(count, "form", actor_of(request), is_keyed=True), keys.owner_of(request)
    try:
        return await send_from_form(record, key, owner)
    except Problem as problem:
        if problem.code != "key_reused":
            raise
    messages.warning(request, CHANGED, "lasting")
    return await by_key.transaction_under(owner, key)
