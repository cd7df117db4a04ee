"""The form that starts a benchmark.

It has a field for each parameter of the REST API. A field that is left empty gets its value from the chosen
preset.
"""

from typing import Any

from django import forms

from bankweb.benchmarks.epochs import EPOCHS as COMPARED_EPOCHS
from bankweb.benchmarks.plan import NO_PRESET, Plan
from bankweb.rest.file_input import LimitedFileInput
from consensus.benchmark.engines import COMMAND, COMMAND_LINE_ONLY, ENGINES, PAXOS, TITLES
from consensus.benchmark.engines.missing import missing_engines
from consensus.benchmark.epochs.options import FIXED
from consensus.benchmark.parameters import (
    BANK,
    BY_NAME,
    DRAWN,
    EPOCHS,
    LOAD,
    PARAMETERS,
    Parameter,
    site_parameter_names,
)
from consensus.files import NoTextError
from consensus.files.text import read_text

TEXT_BYTES_MAX = 64 << 20
RIVALS = (("hash", "anywhere"), ("hash", "beside"))
"""The settings of the two baseline runs that are added if the user asks to compare placements.

Each pair has the parameters ``placement`` and ``newcomers``. Both runs place accounts by their hash, but the
second opens a new account in the cluster of its first partner.
"""


class EngineField(forms.ChoiceField):
    def validate(self, value: Any) -> None:
        if str(value).startswith(COMMAND):
            raise forms.ValidationError(f"{COMMAND_LINE_ONLY}.")
        super().validate(value)


class BenchmarkForm(forms.Form):
    """The form's fields. Those that are not declared here are generated from ``PARAMETERS``.

    The REST API's validation checks the values again, and its errors are shown next to their fields.
    """

    data: Any
    name = forms.CharField(max_length=100, required=False, label="Name")
    preset = forms.ChoiceField(
        choices=[("", NO_PRESET), *((name, name) for name in BY_NAME["preset"].choices)],
        required=False,
        label=BY_NAME["preset"].label,
    )
    engine = forms.ChoiceField(required=False, label="System")
    bank = forms.ChoiceField(choices=[("private", "a private one"), ("shown", "the live bank")])
    replay = forms.FileField(
        required=False,
        label="Replay a file of transfers (CSV, .xlsx), or run a workload of YCSB",
        widget=LimitedFileInput,
    )
    columns = forms.CharField(
        max_length=int(BY_NAME["columns"].most),  # for a text parameter, ``most`` is its maximum length
        required=False,
        label=BY_NAME["columns"].label,
        widget=forms.TextInput(attrs={"placeholder": "from=…,to=…,amount=…,time=…"}),
    )
    sweep = forms.BooleanField(
        required=False,
        label="Then sweep the rate, for a curve",
        help_text="shows how the waiting time grows with the load",
    )

    dry_run = forms.BooleanField(required=False, label="Only count, without a bank")
    singles = forms.BooleanField(required=False, label="Send single transfers")
    compare = forms.BooleanField(required=False, label="Compare with hashing")

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._offer_engines()
        for parameter in PARAMETERS:
            # Parameters without ``at_site`` exist only on the command line.
            if parameter.at_site and parameter.name not in self.fields:
                self.fields[parameter.name] = _make_field(parameter)

    def _offer_engines(self) -> None:
        install_hints = missing_engines()
        self.fields["engine"] = EngineField(
            choices=[
                ("", TITLES[PAXOS]),
                *(
                    (name, f"{TITLES[PAXOS]}, then {TITLES[name]}")
                    for name in ENGINES
                    if name != PAXOS and name not in install_hints
                ),
            ],
            required=False,
            label="System",
            help_text=" ".join(f"{hint}." for hint in install_hints.values()),
        )

    def set_placeholders(self, plan: Plan) -> None:
        for name in (
            "preset",
            *site_parameter_names(LOAD),
            *site_parameter_names(DRAWN),
            *site_parameter_names(BANK),
            *site_parameter_names(EPOCHS),
            "speed",
        ):
            field = self.fields[name]
            if isinstance(field, forms.ChoiceField):
                field.choices = [
                    ("", plan.values[name]),
                    *((choice, choice) for choice in BY_NAME[name].choices),
                ]
            else:
                field.widget.attrs["placeholder"] = plan.values[name]

    def focus_first_error(self) -> None:
        first_invalid = next((name for name in self.fields if name in self.errors), None)
        if first_invalid is not None:
            self.fields[first_invalid].widget.attrs["autofocus"] = True

    @property
    def has_changed_preset(self) -> bool:
        """Whether the user has chosen a different preset from the one whose values the page showed.

        The hidden field ``shown_for`` names the preset that the page showed. A script that posts the form
        directly does not send that field, and then this property is false.
        """
        return "shown_for" in self.data and self.data["shown_for"] != self.data.get("preset", "")

    @property
    def filled_in_values(self) -> dict[str, Any]:
        # Drop empty fields and unticked boxes, so that the preset applies to them. Keep 0, which is a value.
        filled_values = {name: value for name, value in self.cleaned_data.items() if value not in ("", None)}
        filled_values.pop("compare", None)
        if filled_values.pop("singles", False):
            filled_values["bulk"] = 0
        return {name: value for name, value in filled_values.items() if value is not False}

    def clean(self) -> None:
        values = self.cleaned_data
        if values["singles"] and values.get("bulk"):
            self.add_error("bulk", "does not go with single transfers")
        if not values["compare"] or "forget" in self.data:
            return
        values["epochs"] = values.get("epochs") or COMPARED_EPOCHS
        if values["dry_run"] or values.get("bank") != "private":
            self.add_error("compare", "needs a private bank for each placement")
        elif values.get("placement") in FIXED:
            self.add_error("compare", "needs a placement that moves accounts")

    def clean_replay(self) -> str | None:
        upload = self.cleaned_data["replay"]
        if upload is None:
            return None
        try:
            return read_text(upload.file, TEXT_BYTES_MAX).text
        except NoTextError as error:
            raise forms.ValidationError(f"{upload.name} {error}") from error

    def clear_preset(self) -> None:
        """Clear the preset in the form, because an uploaded file defines the load."""
        self.data = self.data.copy()
        self.data["preset"] = ""

    def bodies(self, given: dict[str, Any] | None = None) -> list[dict[str, Any]]:
        """The REST request bodies for this form: one for each engine or placement that it compares.

        If an uploaded file has changed the form's values, pass the changed values as ``given``.
        """
        body = self.filled_in_values if given is None else given
        if self.cleaned_data["compare"]:
            return [*(body | {"placement": name, "newcomers": newcomers} for name, newcomers in RIVALS), body]
        if "engine" not in body:
            return [body]
        paxos_bank_body = {name: value for name, value in body.items() if name != "engine"}
        return [paxos_bank_body, body]

    def group(self, names: tuple[str, ...]) -> list[Any]:
        return [self[name] for name in names]

    @property
    def load(self) -> list[Any]:
        """The form's fields for the benchmark's load, except ``cluster_delay``, which is shown elsewhere."""
        return [self[name] for name in site_parameter_names(LOAD) if name != "cluster_delay"]

    @property
    def drawn(self) -> list[Any]:
        return self.group(site_parameter_names(DRAWN))

    @property
    def epoch_terms(self) -> list[Any]:
        """The form's fields that configure a replay in epochs, except the one for the number of epochs."""
        return self.group(site_parameter_names(EPOCHS)[1:])

    @property
    def size(self) -> list[Any]:
        return self.group(site_parameter_names(BANK))


def _make_field(parameter: Parameter) -> forms.Field:
    field_options = {"required": False, "label": parameter.label, "help_text": parameter.hint}
    if parameter.choices:
        empty_label = parameter.zero_means
        choices = [("", empty_label), *((choice, choice) for choice in parameter.choices)]
        return forms.ChoiceField(choices=choices, **field_options)
    if parameter.kind is str:
        widget = forms.TextInput(attrs={"placeholder": parameter.zero_means})
        return forms.CharField(max_length=int(parameter.most), widget=widget, **field_options)
    field_class = forms.IntegerField if parameter.kind is int else forms.FloatField
    field = field_class(min_value=parameter.least, max_value=parameter.most, **field_options)
    field.widget.attrs["step"] = "any"
    return field
