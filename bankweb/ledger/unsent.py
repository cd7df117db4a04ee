"""Preserves a filled-in transfer form that was refused because the user's session had changed.

This happens if the user has signed out, or signed in again, since the form was loaded. The form's values are
put into a query string, from which the transactions page fills in the form again.

The values include the hidden idempotency key. So if an earlier submission of the same form did run, sending
the form again does not repeat the transfer.
"""

from __future__ import annotations

from urllib.parse import urlencode

from django.http import HttpRequest, QueryDict
from django.urls import reverse

from bankweb.ledger.forms import TransferForm

FIELDS = tuple(TransferForm.base_fields)
_VALUE_LENGTH_MAX = 200


def is_transfer(request: HttpRequest) -> bool:
    if request.method != "POST" or request.path != reverse("transactions"):
        return False
    return all(request.POST.get(name) for name in ("sender", "receiver", "amount"))


def resume_url(request: HttpRequest) -> str:
    """The URL of the transfer form with the values in ``request``; "" if that is no transfer."""
    if not is_transfer(request):
        return ""
    values = {name: request.POST.get(name, "")[:_VALUE_LENGTH_MAX] for name in FIELDS}
    query = urlencode({name: value for name, value in values.items() if value})
    return f"{reverse('transactions')}?{query}"


def form_with_values(submitted_values: QueryDict) -> TransferForm:
    """An unbound transfer form that is prefilled with the submitted values. Invalid values are left out."""
    if not any(name in submitted_values for name in FIELDS):
        return TransferForm()
    bound_form = TransferForm({name: submitted_values[name] for name in FIELDS if name in submitted_values})
    bound_form.is_valid()
    return TransferForm(initial={name: value for name, value in bound_form.cleaned_data.items() if value})
