"""The form that injects link faults."""

from typing import Any

from django import forms

from bankweb.orchestration.bank import no_node, topology
from bankweb.orchestration.faults import FaultyLink
from consensus.protocol.faults import LINK_ARGUMENTS, LinkFault


class LinkForm(forms.Form):
    """A fault on the link from ``source`` to ``target``, with the fields of :class:`LinkFault`.

    If none of those fields is set, the link is healed. With ``both``, the form also applies to the link in
    the opposite direction.
    """

    source = forms.IntegerField(min_value=1)
    target = forms.IntegerField(min_value=1)
    both = forms.BooleanField(required=False)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        for argument in LINK_ARGUMENTS:
            # An argument without an upper bound (``most``) is a flag.
            self.fields[argument.name] = (
                forms.BooleanField(required=False)
                if argument.most is None
                else forms.FloatField(min_value=0, max_value=argument.most, required=False)
            )

    def clean(self) -> dict[str, Any]:
        values = super().clean() or self.cleaned_data
        for name in ("source", "target"):
            if name in values and values[name] not in topology().nodes:
                self.add_error(name, f"{no_node(values[name]).capitalize()}.")
        if "source" in values and values["source"] == values.get("target"):
            self.add_error("target", "Choose a node other than the source.")
        return values

    def links(self) -> list[FaultyLink]:
        values = self.cleaned_data
        fault_arguments = {
            argument.name: values[argument.name] for argument in LINK_ARGUMENTS if values[argument.name]
        }
        return directions(
            values["source"], values["target"], LinkFault(**fault_arguments), both=values["both"]
        )


def directions(source: int, target: int, fault: LinkFault, *, both: bool) -> list[FaultyLink]:
    forward = FaultyLink(source, target, fault)
    return [forward, FaultyLink(target, source, fault)] if both else [forward]
