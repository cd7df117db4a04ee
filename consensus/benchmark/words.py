"""Labels and readable values of the parameters that the result of a benchmark lists."""

from __future__ import annotations

from typing import Any, Final

from consensus.benchmark.engines import TITLES
from consensus.benchmark.parameters import PARAMETERS

FIGURES: Final = {
    **{
        one.field or one.name: one.label
        for one in PARAMETERS
        if one.field or (one.at_site and one.group != "file")
    },
    "replay": "File of transfers",
    "population": "Who pays whom",
}
"""The label of each parameter, in display order. The keys are the parameter names used in results."""
ZERO: Final = {"replay": "none", **{one.field: one.zero for one in PARAMETERS if one.zero and one.field}}
"""The text to show for each parameter whose value 0 (or empty) has a special meaning."""


def label(name: str) -> str:
    """The label of a parameter, or its name if it has no label."""
    return FIGURES.get(name, name.replace("_", " "))


def meaning(name: str, value: Any) -> str:
    """The value of a parameter in words."""
    if name == "engine":
        return TITLES.get(value, str(value))
    if value in (None, "", 0) and name in ZERO:
        return ZERO[name]
    if value in (None, ""):
        return "–"
    return f"{value:,g}" if isinstance(value, int | float) else str(value)
