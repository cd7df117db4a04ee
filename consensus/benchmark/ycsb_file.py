"""Converts a property file of the Yahoo Cloud Serving Benchmark (YCSB) to options of ``manage.py bench``.

YCSB defines each of its workloads in such a file, for example ``workloada``.
"""

import difflib
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.benchmark.distribution import HOTSPOT, UNIFORM, ZIPF
from consensus.benchmark.generator import LoadError
from consensus.benchmark.ycsb import CONFIGURABLE_WORKLOAD, SKEWNESS
from consensus.files import NoTextError
from consensus.files.numbers import Numbers
from consensus.files.rows import RowError, quote_cell
from consensus.files.text import read_text

FILE_CHARS_MAX: Final = 1 << 20
NUMERIC_OPTIONS: Final = {
    "recordcount": "accounts",
    "operationcount": "transactions",
    "maxexecutiontime": "duration",
    "threadcount": "clients",
    "target": "rate",
}
DISTRIBUTIONS: Final = {"uniform": UNIFORM, "zipfian": ZIPF, "hotspot": HOTSPOT}
SHARES: Final = {
    "readproportion": 0.95,
    "updateproportion": 0.05,
    "readmodifywriteproportion": 0.0,
    "scanproportion": 0.0,
    "insertproportion": 0.0,
    "deleteproportion": 0.0,  # in forks of YCSB
}
"""The properties that set the share of each kind of operation, with YCSB's defaults."""
UNSUPPORTED_OPERATIONS: Final = {
    "insertproportion": "the accounts of a bank are fixed",
    "deleteproportion": "the accounts of a bank are fixed",
    "scanproportion": "the bank has no scans",
}
IDENTIFYING_PROPERTIES: Final = ("recordcount", "operationcount")
DISTRIBUTION_PROPERTY: Final = "requestdistribution"
_USED_PROPERTIES: Final = (*NUMERIC_OPTIONS, *SHARES, DISTRIBUTION_PROPERTY)
_MISSPELT_FROM: Final = 0.8
"""The similarity (0 to 1) to a supported property from which an unknown name is reported as misspelt.

YCSB's other real properties are all less similar than this, so they are not mistaken for typing errors.
"""
_PROPERTY_LINE: Final = re.compile(r"\s*([^\s:=#!]+)\s*(?:[=:]\s*|\s|$)(.*)")
"""Matches ``name=value``, ``name: value`` or ``name value``, but not a comment (``#`` or ``!``)."""


class PropertyFile(NamedTuple):
    """The result of converting a property file.

    Attributes:
        options: the options of ``manage.py bench`` for this load.
        impossible: the properties that are misspelt or that the bank does not support, each with the reason.
            They are left out of ``options``.
        ignored: the properties that have no effect on the load, such as the length of a record.
    """

    options: dict[str, Any]
    impossible: list[str]
    ignored: list[str]

    def overridden_by(self, given: Mapping[str, Any]) -> dict[str, Any]:
        overrides = {name: value for name, value in given.items() if value is not None}
        merged = dict(self.options)
        # "duration" and "transactions" both set the length of the run, so overriding one discards both.
        if overrides.keys() & {"duration", "transactions"}:
            merged.pop("duration", None)
            merged.pop("transactions", None)
        if "distribution" in overrides:
            merged.pop("skewness", None)
        return {**merged, **overrides}


def read_property_file(path: str) -> PropertyFile:
    try:
        workload = parse_workload(read_text(Path(path), FILE_CHARS_MAX).text)
    except NoTextError as error:
        raise LoadError(f"workload: {path} {error}") from error
    except LoadError as error:
        raise LoadError(f"workload: {path}: {error}") from error
    if workload.impossible:
        raise LoadError(f"workload: {path}: {unsupported_message(workload)}")
    return workload


def unsupported_message(found: PropertyFile) -> str:
    return f"{'; '.join(found.impossible)}; change that to run the rest"


def is_workload(text: str) -> bool:
    """Whether a text is a YCSB property file, as opposed to a table of transfers."""
    if len(text) > FILE_CHARS_MAX:
        return False
    return bool(dict(_parse_properties(text)).keys() & {*SHARES, *IDENTIFYING_PROPERTIES})


def parse_workload(text: str) -> PropertyFile:
    if len(text) > FILE_CHARS_MAX:
        raise LoadError(f"it is longer than {FILE_CHARS_MAX:,} characters, which is the limit")
    lines = _parse_properties(text)
    properties = dict(lines)
    # The property "workload" only names YCSB's Java class, so it is not reported as ignored.
    ignored = [name for name in properties if name not in (*_USED_PROPERTIES, "workload")]
    misspelt = {
        name: f"{name:.40}: there is no such property; the nearest is {nearest}"
        for name in ignored
        for nearest in difflib.get_close_matches(name, _USED_PROPERTIES, 1, _MISSPELT_FROM)
    }
    if not properties.keys() & {*NUMERIC_OPTIONS, *SHARES}:
        absent = "it has no YCSB property such as recordcount=1000 or readproportion=0.5"
        raise LoadError("; ".join(misspelt.values()) or absent)
    ignored = [name for name in ignored if name not in misspelt]
    # As in Java, the last value of a property counts.
    ignored += [
        f"{name}={value:.40}"
        for name, value in dict.fromkeys(lines)
        if name in _USED_PROPERTIES and (not value or value != properties[name])
    ]
    options: dict[str, Any] = {"mix": CONFIGURABLE_WORKLOAD}  # the YCSB workload with configurable shares
    for name, option in NUMERIC_OPTIONS.items():
        if value := _numeric_property(properties, name, default=0.0):
            options[option] = value if option in ("duration", "rate") else int(value)
    # If the file sets both a number of operations and a duration, the duration is dropped.
    if "transactions" in options and options.pop("duration", None):
        ignored.append("maxexecutiontime")
    unsupported = [*misspelt.values(), *_add_shares(properties, options)]
    distribution_name = properties.get(DISTRIBUTION_PROPERTY, "uniform").lower()
    if distribution_name not in DISTRIBUTIONS:
        unsupported.append(
            f"{DISTRIBUTION_PROPERTY}={distribution_name:.40}: must be one of {', '.join(DISTRIBUTIONS)}"
        )
    options["distribution"] = DISTRIBUTIONS.get(distribution_name, ZIPF)
    if options["distribution"] == ZIPF:
        options["skewness"] = SKEWNESS
    return PropertyFile(options, unsupported, ignored)


def _add_shares(properties: dict[str, str], options: dict[str, Any]) -> list[str]:
    shares = {name: _numeric_property(properties, name, default) for name, default in SHARES.items()}
    if not sum(shares.values()):
        raise LoadError("all proportions are 0")
    unsupported = []
    for name, reason in UNSUPPORTED_OPERATIONS.items():
        if share := shares.pop(name):
            unsupported.append(f"{name}={share:g}: {reason}")
    total = sum(shares.values())
    if not total:
        raise LoadError(f"{'; '.join(unsupported)}; nothing else is left to run")
    write_total = total - shares["readproportion"]
    options["read_only"] = 100 * shares["readproportion"] / total
    options["read_modify_write"] = (
        100 * shares["readmodifywriteproportion"] / write_total if write_total else 0.0
    )
    return unsupported


def _parse_properties(text: str) -> list[tuple[str, str]]:
    # A backslash at the end of a line continues that line.
    text = re.sub(r"\\(\r\n|\r|\n)\s*", "", text)
    matches = [match for line in text.splitlines() if (match := _PROPERTY_LINE.fullmatch(line))]
    return [(match[1].lower(), match[2].strip()) for match in matches]


def _numeric_property(properties: dict[str, str], name: str, default: float) -> float:
    text = properties.get(name, "")
    if not text:
        return default
    try:
        value = Numbers(mark=".").value(text)
    except RowError:
        value = None
    if value is None or value < 0:
        raise LoadError(f"{name}={quote_cell(text)}: must be a number, 0 or more")
    if name in NUMERIC_OPTIONS and (value != int(value) or text.endswith(".000")):  # or a thousand?
        raise LoadError(f"{name}={quote_cell(text)}: must be a whole number")
    return float(value)
