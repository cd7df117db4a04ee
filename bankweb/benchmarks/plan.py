"""Previews a benchmark form: describes its load, and gives the value that each empty field will get."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from consensus.benchmark.announce import announced
from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.explain import seconds
from consensus.benchmark.options import SWEEP_SHARES, BenchOptions, chosen
from consensus.benchmark.parameters import PARAMETERS, TRANSFERS, Parameter
from consensus.benchmark.ycsb import ANY

NO_PRESET: Final = "none: as below"


class Plan(NamedTuple):
    """The preview. ``words`` describes the load; ``values`` has the value used for each empty field."""

    words: str
    values: dict[str, str]

    @property
    def as_json(self) -> str:
        return json.dumps(self.values)


def planned(given: Mapping[str, Any]) -> Plan:
    """The preview for these parameters, with presets and defaults applied as in ``manage.py bench``."""
    load = chosen(given)
    text = announced(load)
    if given.get("sweep"):
        text += f" Then the same at {len(SWEEP_SHARES)} rising rates, {seconds(load.duration_s)} each."
    source = "preset" if given.get("preset") else "usual"
    choice_texts = {
        name: f"{source}: {getattr(load, name)}" for name in ("mix", "distribution", "consistency")
    }
    return Plan(text, {**_placeholders(load), **choice_texts})


def _placeholders(load: BenchOptions) -> dict[str, str]:
    values = {
        parameter.name: _value_text(parameter, getattr(load, parameter.field, parameter.default))
        for parameter in PARAMETERS
    }
    if load.transactions:
        values["duration"] = "until they end"
    if load.distribution != ZIPF:
        values["skewness"] = "with zipf only"
    if load.mix not in (TRANSFERS, ANY):
        values["read_only"] = values["read_modify_write"] = f"of {load.mix}"
    return {**values, "preset": NO_PRESET}


def _value_text(parameter: Parameter, value: Any) -> str:
    """The value as text. If it is 0 or empty and that has a special meaning, the text is that meaning."""
    return parameter.zero_means if not value and parameter.zero_means else f"{value}".removesuffix(".0")
