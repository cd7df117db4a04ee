"""Handles the form that opens accounts.

The form keeps its Idempotency-Key until the outcome is final, so submitting it again opens no further
accounts.
"""

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.cache import never_cache

from bankweb.identity.action_log import actor_of
from bankweb.ledger.forms import OpeningForm
from bankweb.ledger.paying import keys, sending
from bankweb.ledger.storage.records import Record
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO, SAME_KEY

OPEN = "No answer came in time, so the accounts may still be opened. Asking again does not open them twice."


@never_cache
async def open_accounts(request: HttpRequest) -> HttpResponse:
    """Open accounts, and redirect to the first new one. On failure, show the form again with status 422."""
    form = OpeningForm(request.POST)
    if not form.is_valid():
        return render(request, "unopened.html", {"opening_form": form}, status=422)
    count, key = form.cleaned_data["count"], "{key}:{count}".format(**form.cleaned_data)
    record = Record.opening(count, "form", actor_of(request), is_keyed=True)
    try:
        sent = await sending.send_from_form(record, key, keys.owner_of(request))
    except Problem as problem:
        trouble, keeps_key = problem.detail, problem.extra.get("retry") != NO
    else:
        if sent.opened:
            messages.success(request, sent.text)
            return redirect("account", sent.opened.first)
        keeps_key = sent.retry == SAME_KEY
        trouble = OPEN if keeps_key else sent.text
    form = form if keeps_key else OpeningForm(initial={"count": count})
    return render(request, "unopened.html", {"opening_form": form, "trouble": trouble}, status=422)
