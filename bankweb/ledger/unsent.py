"""Preserves a filled-in transfer form that was refused because the user's session had changed.

This happens if the user has signed out, or signed in again, since the form was loaded. The values are put
into a query string, from which the transactions page fills in its form. They include the hidden idempotency
key, so if the first request did run, sending the form again does not repeat it.
"""

from __future__ import annotations

from urllib.parse import urlencode

from django.http import HttpRequest, QueryDict
from django.urls import reverse

from bankweb.ledger.forms import TransferForm

FIELDS = tuple(TransferForm.base_fields)
_VALUE_LENGTH_MAX = 200


def is_transfer(request: HttpRequest) -> bool:
    """Whether a request is a filled-in transfer form."""
    if request.method != "POST" or request.path != reverse("transactions"):
        return False
    return all(request.POST.get(name) for name in ("sender", "receiver", "amount"))


def resume_url(request: HttpRequest) -> str:
    """The URL for resuming a refused request: its own URL, or the transfer form with the same values."""
    if not is_transfer(request):
        return request.get_full_path()
    values = {name: request.POST.get(name, "")[:_VALUE_LENGTH_MAX] for name in FIELDS}
    query = urlencode({name: value for name, value in values.items() if value})
    return f"{reverse('transactions')}?{query}"


def form_of(given: QueryDict) -> TransferForm:
    """The form with the values of ``given``, without the invalid ones."""
    form = TransferForm({name: given[name] for name in FIELDS if name in given})
    form.is_valid()  # fills cleaned_data with the valid values
    return TransferForm(initial={name: value for name, value in form.cleaned_data.items() if value})
