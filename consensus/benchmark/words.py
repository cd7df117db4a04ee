"""Labels and readable values of the parameters that the result of a benchmark lists."""

from __future__ import annotations

from typing import Any, Final

from consensus.benchmark.engines import TITLES
from consensus.benchmark.parameters import PARAMETERS

LABELS: Final = {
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
"""The text to show for each parameter whose value 0 (or empty) has a special meaning."""


def label(name: str) -> str:
    """The label of a parameter, or its name if it has no label."""
    return LABELS.get(name, name.replace("_", " "))


def meaning(name: str, value: Any) -> str:
    """The value of a parameter in words."""
    if name == "engine":
        return TITLES.get(value, str(value))
    if value in (None, "", 0) and name in ZERO_MEANINGS:
        return ZERO_MEANINGS[name]
    if value in (None, ""):
        return "–"
    return f"{value:,g}" if isinstance(value, int | float) else str(value)
