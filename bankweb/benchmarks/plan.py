"""Previews a benchmark form: describes its load, and gives the value that each empty field will get."""

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.explain import COMMUNITIES, describe_load, seconds
from consensus.benchmark.options import DEFAULT_BANK_SIZES, SWEEP_SHARES, BenchOptions, build_options
from consensus.benchmark.parameters import PARAMETERS, TRANSFERS, Parameter
from consensus.benchmark.ycsb import CONFIGURABLE_WORKLOAD

NO_PRESET: Final = "none: as below"


class Share(NamedTuple):
    """A kind of operation, in percent of the load. ``look`` is its name in the style sheet."""

    look: str
    words: str
    begin: float
    percent: float


class Offer(NamedTuple):
    """A button that fills in some fields of the form."""

    words: str
    values: dict[str, str]

    @property
    def as_json(self) -> str:
        return json.dumps(self.values)


class Plan(NamedTuple):
    """The preview of a run."""

    words: str
    values: dict[str, str]
    """The placeholder of each form field, by name: the value that applies if the field stays empty."""
    shares: tuple[Share, ...] = ()
    """The percentage of each kind of operation, if the load consists of transfers and reads.

    If it is set, the description in ``words`` does not repeat these percentages.
    """
    warning: str = ""
    offers: tuple[Offer, ...] = ()
    remark: str = ""
    """A note that says why the run's results may mislead; "" if there is no such reason."""

    @property
    def as_json(self) -> str:
        return json.dumps(self.values)


def preview_run(given: Mapping[str, Any], across_pct: float | None = None) -> Plan:
    """The preview for the parameters in ``given``.

    The other parameters get their values from the preset or the defaults, as in ``manage.py bench``.
    ``across_pct`` is the share of the transfers that cross clusters; by default, that on a private bank.
    """
    load = build_options(given)
    if across_pct is None:
        # Communities are scattered at random, whatever share is asked for.
        clusters = given.get("clusters") or DEFAULT_BANK_SIZES["clusters"]
        across_pct = 100 - 100 / clusters if load.population == COMMUNITIES else load.cross_pct
    shares = shares_of(replace(load, cross_pct=across_pct)) if load.mix == TRANSFERS else ()
    description = describe_load(load, with_mix=not shares)
    if given.get("sweep"):
        description += f" Then the same at {len(SWEEP_SHARES)} rising rates, {seconds(load.duration_s)} each."
    value_source = "preset" if given.get("preset") else "usual"
    dropdown_placeholders = {
        name: f"{value_source}: {getattr(load, name)}" for name in ("mix", "distribution", "consistency")
    }
    return Plan(description, {**_placeholders(load), **dropdown_placeholders}, shares)


def shares_of(load: BenchOptions) -> tuple[Share, ...]:
    transfers = 100 - load.read_pct
    across = transfers * load.cross_pct / 100
    shares = (
        Share("within", "transfers within a cluster", 0, transfers - across),
        Share("across", "transfers across clusters", transfers - across, across),
        Share("reads", "reads", transfers, load.read_pct),
    )
    return tuple(share for share in shares if share.percent > 0)


def _placeholders(load: BenchOptions) -> dict[str, str]:
    placeholders = {
        parameter.name: _value_text(parameter, getattr(load, parameter.field, parameter.default))
        for parameter in PARAMETERS
        if parameter.name != "engine"  # its choices have titles
    }
    if load.transactions:
        placeholders["duration"] = "until they end"
    if load.population == COMMUNITIES:
        placeholders["cross_shard"] = "by the placement"
    if load.population != COMMUNITIES or load.bulk:
        placeholders["bills"] = "none in bulks" if load.bulk else "with communities only"
    if load.distribution != ZIPF:
        placeholders["skewness"] = "with zipf only"
    if load.mix not in (TRANSFERS, CONFIGURABLE_WORKLOAD):
        # The other mixes have fixed shares of reads and writes. In place of a number, the two fields
        # then say whose share applies: "of smallbank", for example.
        placeholders["read_only"] = placeholders["read_modify_write"] = f"of {load.mix}"
    return {**placeholders, "preset": NO_PRESET}


def _value_text(parameter: Parameter, value: Any) -> str:
    """The value as text, or its meaning if it is special: a rate of 0 is "as fast as it goes"."""
    if not value and parameter.zero_means:
        return parameter.zero_means
    return f"{value}".removesuffix(".0")
