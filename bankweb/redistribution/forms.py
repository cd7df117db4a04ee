"""Forms of the pages that redistribute accounts between clusters or partition an uploaded hypergraph."""

from typing import Any, Final

from django import forms
from django.conf import settings
from django.utils.html import format_html
from django.utils.text import capfirst

from bankweb.orchestration import births
from bankweb.redistribution.models import Trigger
from bankweb.rest.file_input import FORM_OVERHEAD_BYTES, LimitedFileInput
from consensus.files import account_ranges
from consensus.redistribution.partitioner import K_MAX

PARAMETER_RANGES = {"parts": (2, 2, K_MAX), "imbalance_pct": (3, 0, 1_000), "seed": (0, 0, 2**31 - 1)}
"""Default, minimum and maximum of each numeric partitioning parameter."""

SOURCES: Final = {
    "auto": ("Automatic", "Mine, or trial ones if too few."),
    "recorded": ("My transfers", "Those sent so far."),
    "own": ("Trial transfers", "Made up and sent now."),
}


class PlanForm(forms.Form):
    """The limits on a plan that moves accounts. For an empty field, the planner uses its default."""

    traffic = forms.ChoiceField(
        label="Learn from",
        choices=[
            (value, format_html("<b>{}</b> <small>{}</small>", *words)) for value, words in SOURCES.items()
        ],
        initial="auto",
        widget=forms.RadioSelect,
        required=False,
    )
    max_moves = forms.IntegerField(
        label="Most accounts to move",
        min_value=0,
        max_value=10_000_000,
        required=False,
        widget=forms.NumberInput({"placeholder": "all"}),
    )
    price = forms.FloatField(
        label="Cost of a move",
        min_value=0,
        max_value=1_000,
        required=False,
        widget=forms.NumberInput({"placeholder": "auto"}),
    )
    multilevel = forms.BooleanField(label="Force the multilevel search", required=False)

    def options(self) -> dict[str, float | str]:
        given = {name: value for name, value in self.cleaned_data.items() if value is not False}
        return {name: value for name, value in given.items() if value not in (None, "")}


class MoveForm(forms.Form):
    """The form that moves ``accounts`` to the cluster ``to``.

    The user types the accounts as in "21, 30-40", and the form converts them to ranges of (first, last).
    """

    accounts = forms.CharField(error_messages={"required": f"{capfirst(account_ranges.HINT)}."})
    to = forms.IntegerField(required=False, error_messages={"invalid": "A cluster is a number."})

    def clean_accounts(self) -> list[tuple[int, int]]:
        try:
            ranges = account_ranges.parse(self.cleaned_data["accounts"])
        except ValueError as error:
            raise forms.ValidationError(f"{capfirst(str(error))}.") from error
        last_account = births.last_account()
        if ranges[0][0] < 1 or ranges[-1][1] > last_account:
            raise forms.ValidationError(f"The bank has accounts 1 to {last_account}.")
        return ranges

    def first_error(self) -> str:
        return str(next(iter(self.errors.values()))[0])


class UploadForm(forms.Form):
    file = forms.FileField(label="Your partition", widget=LimitedFileInput)


class TraceForm(forms.Form):
    """A file of transfers that was dropped on the map."""

    trace = forms.FileField()

    def __init__(self, *data: Any) -> None:
        super().__init__(*data)
        self.fields["trace"].widget.attrs["data-most"] = settings.BODY_BYTES_MAX - FORM_OVERHEAD_BYTES


class TriggerForm(forms.ModelForm):
    """The thresholds at which a redistribution starts automatically (see :class:`.models.Trigger`)."""

    class Meta:
        model = Trigger
        fields = ("high_pct", "low_pct", "load_high_pct", "window_s")

    def clean(self) -> dict[str, float]:
        data: dict[str, float] = super().clean() or {}
        if data.get("low_pct", 0) > data.get("high_pct", 100):
            self.add_error("low_pct", "must not be above the high mark")
        return data


def _integer_field(label: str, name: str) -> forms.IntegerField:
    default, minimum, maximum = PARAMETER_RANGES[name]
    return forms.IntegerField(
        min_value=minimum, max_value=maximum, required=False, label=label, initial=default
    )


class PartitionForm(forms.Form):
    """An uploaded hypergraph and how to divide it.

    An empty field gets its default from :data:`PARAMETER_RANGES`.
    """

    file = forms.FileField(label="hMETIS file (.hgr) or METIS graph", widget=LimitedFileInput)
    parts = _integer_field("Parts", "parts")
    imbalance_pct = _integer_field("Allowed weight above the mean, in %", "imbalance_pct")
    seed = _integer_field("Seed", "seed")

    def numbers(self) -> dict[str, int]:
        form_values = self.cleaned_data
        return {
            name: default if form_values[name] is None else form_values[name]
            for name, (default, _, _) in PARAMETER_RANGES.items()
        }


class RepartitionForm(PartitionForm):
    """Partitions a stored file again with different parameters."""

    file = None  # removes the inherited field
