"""The forms that start a simulation, or a verification (a real bank under load and injected faults)."""

import json
from typing import Any, Final

from django import forms

from bankweb.lab.schemas import NUMBER_LIMITS
from consensus.simulation.scenarios import SCENARIOS
from consensus.verification.nemesis.faults import ALL_KINDS as ALL_FAULT_KINDS
from consensus.verification.nemesis.faults import KINDS as DEFAULT_FAULT_KINDS

EXAMPLE_SCHEDULE: Final = """[
  {"at_us": 200000, "kind": "crash_leader", "node": 1, "for_us": 500000},
  {"at_us": 900000, "kind": "isolate", "node": 5, "for_us": 400000}
]"""
"""An example of a fault schedule, with times in microseconds.

In its first entry, the leader of node 1's cluster crashes after 0.2 s and stays down for 0.5 s.
"""


def _number_field(label: str, name: str, placeholder: str = "") -> forms.IntegerField:
    default, minimum, maximum = NUMBER_LIMITS[name]
    field = forms.IntegerField(min_value=minimum, max_value=maximum, required=False, label=label)
    field.widget.attrs["placeholder"] = placeholder or str(default)
    return field


class SimulationForm(forms.Form):
    scenario = forms.ChoiceField(
        choices=[("", "a bit of everything"), *((name, name) for name in SCENARIOS)],
        required=False,
        label="What goes wrong",
    )
    seed = _number_field("Seed", "seed")
    last = _number_field("Last seed", "last", placeholder="the same")
    steps = _number_field("Steps under faults", "steps")
    schedule = forms.CharField(
        required=False,
        initial=EXAMPLE_SCHEDULE,
        label="Faults, each with its time (JSON)",
        widget=forms.Textarea(attrs={"rows": 4, "spellcheck": "false"}),
    )

    def clean_schedule(self) -> Any:
        """Parse the schedule of faults.

        The field is prefilled with an example. An unchanged example is ignored, unless the visitor pressed
        the button that runs the schedule (``name="scheduled"``).
        """
        text = self.cleaned_data["schedule"].strip()
        is_unchanged_example = text.split() == EXAMPLE_SCHEDULE.split()
        if not text or (is_unchanged_example and "scheduled" not in self.data):
            return None
        try:
            return json.loads(text)
        except json.JSONDecodeError as error:
            raise forms.ValidationError(f"is not valid JSON: {error}") from error


class VerifyForm(forms.Form):
    duration = _number_field("Seconds", "duration")
    clients = _number_field("Clients", "clients")
    seed = _number_field("Seed", "seed")
    faults = forms.MultipleChoiceField(
        choices=[(kind, kind) for kind in ALL_FAULT_KINDS],
        initial=list(DEFAULT_FAULT_KINDS),
        widget=forms.CheckboxSelectMultiple,
        label="Faults",
    )

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        # The simulation form on the same page also has a field "seed". The prefix keeps the HTML ids unique.
        super().__init__(*args, auto_id="id_verify_%s", **kwargs)
