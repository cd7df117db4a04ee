"""Formats the parameters of a benchmark result for display: a label and a readable value for each."""

from __future__ import annotations

from typing import Any, Final

from consensus.benchmark.engines import TITLES
from consensus.benchmark.parameters import PARAMETERS

LABELS: Final = {
    # All options of the load, and the site's other parameters except those for reading a replayed file.
    **{
        parameter.field or parameter.name: parameter.label
        for parameter in PARAMETERS
        if parameter.field or (parameter.at_site and parameter.group != "file")
    },
    "replay": "File of transfers",
    "population": "Who pays whom",
}
"""The label of each parameter, in display order. The keys are the parameter names used in results."""
ZERO_MEANINGS: Final = {
    "replay": "none",
    **{
        parameter.field: parameter.zero_means
        for parameter in PARAMETERS
        if parameter.zero_means and parameter.field
    },
}
"""The text to show instead of 0 or an empty value, for parameters where that value has a special meaning."""


def label(name: str) -> str:
    """The label of a parameter, or its name if it has no label."""
    return LABELS.get(name, name.replace("_", " "))


def format_value(name: str, value: Any) -> str:
    """Format the value of a parameter for display."""
    if name == "engine":
        return TITLES.get(value, str(value))
    if value in (None, "", 0) and name in ZERO_MEANINGS:
        return ZERO_MEANINGS[name]
    if value in (None, ""):
        return "–"
    if isinstance(value, float):
        return f"{value:,.15g}"
    return f"{value:,}" if isinstance(value, int) else str(value)
