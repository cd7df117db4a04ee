"""Handles the form that opens accounts.

The form keeps its Idempotency-Key until the outcome is final, so submitting it again opens no further
accounts, even with another count. Meanwhile the page's address has the key, which so outlasts the session.
"""

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.utils.text import capfirst
from django.views.decorators.cache import never_cache

from bankweb.identity.action_log import actor_of
from bankweb.identity.request_keys import KEY_BYTES_MAX
from bankweb.ledger.forms import OpeningForm, is_of_another_user, send_from_form
from bankweb.ledger.lookup import by_key
from bankweb.ledger.paying import keys
from bankweb.ledger.schemas import KeptTransaction
from bankweb.ledger.storage.records import Record
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO, SAME_KEY

OPEN = "No answer came in time, so the accounts may still be opened."
OF_ANOTHER_USER = (
    "Another user had filled in that form, and may have opened the accounts. Look under Transactions."
)
CHANGED = "The count has changed since your earlier request, so no further accounts were opened."


def resume_url(request: HttpRequest) -> str:
    """The address of :func:`resumed_form` for a posted form; "" for any other request."""
    values = {name: request.POST.get(name, "")[:KEY_BYTES_MAX] for name in OpeningForm.base_fields}
    return reverse("accounts", query=values) if values["key"] else ""


def resumed_form(request: HttpRequest) -> HttpResponse:
    values, context = request.GET.dict(), {}
    if is_of_another_user(request, request.GET):
        values, context = {}, {"trouble": OF_ANOTHER_USER}
    form = OpeningForm(initial=values | {"owner": keys.owner_of(request)})
    return render(request, "unopened.html", {"opening_form": form} | context)


@never_cache
async def open_accounts(request: HttpRequest) -> HttpResponse:
    """Open accounts, and redirect to the first new one. On failure, show the form again."""
    form = OpeningForm(request.POST)
    if not form.is_valid():
        return render(request, "unopened.html", {"opening_form": form}, status=422)
    if is_of_another_user(request, request.POST):
        return redirect(resume_url(request))
    try:
        sent = await _open(request, form.cleaned_data["count"], form.cleaned_data["key"])
    except Problem as problem:
        trouble, keeps_key = problem.detail, problem.extra.get("retry") != NO
    else:
        if sent and sent.opened:
            messages.success(request, sent.text)
            return redirect("account", sent.opened.first)
        keeps_key = sent is not None and sent.retry == SAME_KEY
        trouble = OPEN if keeps_key else sent.text if sent else "The earlier request was refused."
    if keeps_key:
        messages.warning(request, capfirst(trouble), "lasting")
        return redirect(resume_url(request))
    form = OpeningForm(initial={"count": form.cleaned_data["count"], "owner": keys.owner_of(request)})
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
