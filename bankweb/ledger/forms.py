"""Forms of the transactions pages."""

import secrets
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote, urlencode

from django import forms
from django.contrib import messages
from django.http import HttpRequest, QueryDict
from django.urls import reverse
from django.utils import timezone
from msgspec.structs import replace

from bankweb.identity.request_keys import KEY_BYTES_MAX, owner_of
from bankweb.ledger.gateway import Legs
from bankweb.ledger.lookup import history
from bankweb.ledger.paying import sending
from bankweb.ledger.schemas import KeptTransaction
from bankweb.ledger.storage.records import Record, encode
from bankweb.orchestration.bank import topology
from bankweb.rest.file_input import LimitedFileInput
from consensus.protocol.births import OPENING_MAX
from consensus.protocol.types import AMOUNT_MAX

OF_ANOTHER_USER = (
    "Another user had entered that transfer, and may have paid it. Look under Transactions first."
)


def _key_field(*, required: bool) -> forms.RegexField:
    """A hidden Idempotency-Key, so that a form that is submitted twice pays once."""
    return forms.RegexField(
        r"^[\x21-\x7e]{1,100}$",
        required=required,
        initial=lambda: f"form-{secrets.token_urlsafe(16)}",
        widget=forms.HiddenInput,
    )


class DigitsField(forms.IntegerField):
    """A whole number, exactly as it was typed.

    A browser's field for numbers drops the comma of ``12,50``, and Django reads ``1.000`` as 1.
    """

    widget = forms.TextInput({"class": "digits", "inputmode": "numeric", "autocomplete": "off"})

    def to_python(self, value: Any) -> int | None:
        if (text := str(value or "").strip()) and not text.isdecimal():
            raise forms.ValidationError("Enter a whole number, with digits only.")
        number: int | None = super().to_python(value)
        return number


class OwnedForm(forms.Form):
    owner = forms.CharField(required=False, widget=forms.HiddenInput)
    """The user for whom the form was made. Under any other, its key would be new, and act again."""


class TransferForm(OwnedForm):
    sender = DigitsField(label="From account", min_value=1)
    receiver = DigitsField(label="To account", min_value=1)
    amount = DigitsField(min_value=1, max_value=AMOUNT_MAX)
    key = _key_field(required=False)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        last_account = topology().accounts
        # These accounts begin in different clusters, so one click shows two-phase commit.
        sender = 21 if topology().clusters[0].last_account > 21 else 1  # "1 pays 1" is hard to read
        for name, value in (("sender", sender), ("receiver", last_account), ("amount", 1)):
            # A transfer that somebody began is never completed with a suggestion.
            self.fields[name].initial = None if "initial" in kwargs else value
            self.fields[name].widget.attrs["aria-label"] = self[name].label

    def clean(self) -> dict[str, Any]:
        values = super().clean() or self.cleaned_data
        sender, receiver = values.get("sender"), values.get("receiver")
        if sender is not None and sender == receiver:
            self.add_error("receiver", "Choose an account other than the sender.")
        return values

    def refuse_accounts_above(self, last_account: int) -> None:
        for name in ("sender", "receiver"):
            if self.cleaned_data[name] > last_account:
                self.add_error(name, f"Accounts are numbered 1 to {last_account}.")

    def transfer(self) -> Legs:
        values = self.cleaned_data
        return (values["sender"], -values["amount"], values["receiver"], values["amount"])

    def idempotency_keys(self) -> tuple[str, str]:
        """The form's key, and a second key to use if the first was already used with other values."""
        key = self.cleaned_data["key"]
        return key, key and "{key}:{sender}:{receiver}:{amount}".format(**self.cleaned_data)


class OpeningForm(OwnedForm):
    count = DigitsField(label="How many", min_value=1, max_value=OPENING_MAX, initial=1)
    key = _key_field(required=True)


class BulkForm(forms.Form):
    file = forms.FileField(widget=LimitedFileInput(attrs={"accept": ".csv,.tsv,.txt,.xlsx"}))
    key = _key_field(required=True)

    def __init__(self, *args: Any) -> None:
        super().__init__(*args, auto_id="bulk_%s")


class FilterForm(forms.Form):
    """The filters of the list of transactions. Invalid values are ignored."""

    outcome = forms.ChoiceField(
        choices=[
            ("", "any outcome"),
            *((outcome, outcome) for outcome in ("committed", "aborted", "unknown", "refused")),
        ],
        required=False,
    )
    account = DigitsField(min_value=1, max_value=10**9, required=False)
    """Lets a link filter by account.

    The form has no input for it, and shows the value in the search field ``q``.
    """
    q = forms.CharField(
        label="Search",
        max_length=KEY_BYTES_MAX,
        required=False,
        strip=False,  # a reference may begin or end with a space
        widget=forms.SearchInput({"placeholder": "account, id, key, reference, file"}),
    )

    def __init__(self, data: Mapping[str, Any]) -> None:
        super().__init__({"q": data.get("account", "")} | {name: data[name] for name in data})

    def values(self) -> dict[str, Any]:
        self.is_valid()  # fills ``cleaned_data``
        values = {name: value for name, value in self.cleaned_data.items() if value}
        if "account" in self.data:
            values.pop("q", None)
        return values


def is_transfer(request: HttpRequest) -> bool:
    is_posted = request.method == "POST" and request.path == unquote(reverse("transactions"))
    return is_posted and all(request.POST.get(name) for name in ("sender", "receiver", "amount"))


def resume_url(request: HttpRequest) -> str:
    """A URL that fills the transfer form in again, for a user whose login had expired when they sent it.

    The URL includes the form's Idempotency-Key. It is empty if ``request`` is not a transfer.
    """
    if not is_transfer(request):
        return ""
    values = {name: request.POST.get(name, "")[:KEY_BYTES_MAX] for name in TransferForm.base_fields}
    return f"{reverse('transactions')}?{urlencode({name: value for name, value in values.items() if value})}"


def is_of_another_user(request: HttpRequest, values: QueryDict) -> bool:
    return values.get("owner", "") not in ("", owner_of(request))


def form_with_values(request: HttpRequest, values: QueryDict) -> TransferForm:
    """An unbound transfer form with ``values``, unless they are invalid or another user's."""
    if is_of_another_user(request, values):
        messages.warning(request, OF_ANOTHER_USER, "lasting")
        form = TransferForm(initial={})
    elif values.keys().isdisjoint(TransferForm.base_fields):
        form = TransferForm()
    else:
        bound_form = TransferForm(values)
        bound_form.is_valid()
        form = TransferForm(initial={name: value for name, value in bound_form.cleaned_data.items() if value})
    form.initial["owner"] = owner_of(request)
    return form


async def send_from_form(record: Record, key: str, owner: str) -> KeptTransaction:
    """Send the transfer of a form; its hidden key prevents a double click from sending it twice."""
    [(record, now)] = await sending.send([record], key, owner)
    first_sent = record.claim.created if record.claim else timezone.now()
    return history.describe(replace(record, body=encode(now)), first_sent)
