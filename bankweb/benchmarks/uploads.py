"""Describes the files that can be uploaded with the benchmark form, and the runs that they define.

A file is either a YCSB property file or a CSV table of transfers to replay.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from bankweb.benchmarks import replays
from bankweb.benchmarks.api import merge_parameters
from bankweb.benchmarks.plan import Plan, planned
from bankweb.rest.problems import Problem
from consensus.benchmark.explain import number
from consensus.benchmark.generator import LoadError
from consensus.benchmark.parameters import FILE, names
from consensus.benchmark.replay.length import REPLAY_TARGET_S, format_duration
from consensus.benchmark.ycsb_file import PropertyFile, is_workload, parse_workload

NAME_MAX: Final = 100
COLUMNS: Final = {"from": "Who pays", "to": "Who is paid", "amount": "How much", "time": "When"}
"""The four columns of a transfer, as the form asks for them."""
SET_BY_FILE: Final = ("preset", "rate", "duration", "mix", "read_only", "cross_shard")
"""Parameters that a file of transfers determines."""
SET_BY_FILE_PLACEHOLDER: Final = "by the file"


def facts(found: PropertyFile) -> list[tuple[str, str]]:
    """The load of a property file, as labels and values."""
    options = found.options
    read_percent = options["read_only"]
    read_modify_percent = (100 - read_percent) * options["read_modify_write"] / 100
    write_percent = 100 - read_percent - read_modify_percent
    rows = (
        ("Operations", options.get("transactions")),
        ("Seconds", options.get("duration")),
        ("Records, which become accounts", options.get("accounts")),
        ("Clients", options.get("clients")),
        ("Operations a second", options.get("rate")),
        ("Accounts drawn", options["distribution"]),
    )
    shares = (
        ("read", read_percent),
        ("change", write_percent),
        ("read and then change", read_modify_percent),
    )
    kinds = ", ".join(f"{share:.3g} % {label}" for label, share in shares if share)
    return [
        *((label, value if isinstance(value, str) else number(value)) for label, value in rows if value),
        ("Kinds of operation", kinds),
    ]


@dataclass
class WorkloadFile:
    """A YCSB property file. The other fields of the form override it."""

    kind: ClassVar = "workload"
    name: str
    text: str
    properties: PropertyFile
    """The parsed ``text``."""
    is_new: bool
    """Whether it was uploaded with this request rather than an earlier one."""

    @property
    def facts(self) -> list[tuple[str, str]]:
        return facts(self.properties)

    @property
    def waits(self) -> bool:
        """Whether the page has to show the plan before the run starts."""
        return self.is_new and bool(self.properties.impossible)

    def body(self, given: Mapping[str, Any]) -> dict[str, Any]:
        """The body for REST; ``given`` are the other fields of the form."""
        rest = {
            name: value for name, value in given.items() if name not in ("preset", "replay", *names(FILE))
        }
        return {"name": self.name, **merge_parameters(self.properties, rest)}

    def plan(self, given: Mapping[str, Any]) -> Plan:
        plan = planned(self.body(given))
        accounts = self.properties.options.get("accounts")
        from_file = {"accounts": f"{accounts}"} if accounts else {}
        return plan._replace(values=plan.values | from_file)


@dataclass
class TransferFile:
    """A table of transfers. ``name`` is the uploaded file's name, ``stored_name`` its name on disk or ""."""

    kind: ClassVar = "transfers"
    name: str
    stored_name: str
    is_new: bool
    trace: Any = None
    """Its :class:`consensus.benchmark.replay.trace.Trace`; None if it cannot be replayed yet."""
    names: list[str] = field(default_factory=list)
    """The names of the file's columns."""
    found: dict[str, str] = field(default_factory=dict)
    """The column that was detected for each key of :data:`COLUMNS`."""
    chosen: dict[str, str] = field(default_factory=dict)
    """The column that the user chose for each key of :data:`COLUMNS`."""

    @property
    def columns(self) -> list[tuple[str, str, str, str]]:
        """For each drop-down of the form: field, label, recognised column and chosen column."""
        return [
            (name, label, self.found.get(name, ""), self.chosen.get(name, ""))
            for name, label in COLUMNS.items()
        ]

    @property
    def speed(self) -> int:
        """The default speed-up: a power of ten that brings a long trace down to at most half an hour."""
        # Files in the project's own format (numeric accounts) are replayed at their original speed.
        if self.trace is None or not self.trace.accounts or self.trace.length_s < replays.RUN_MAX_S:
            return 1
        return int(10 ** math.ceil(math.log10(self.trace.length_s / REPLAY_TARGET_S)))

    @property
    def waits(self) -> bool:
        """Whether the page has to show the plan before the run starts."""
        return self.is_new and self.speed != 1

    def body(self, given: Mapping[str, Any]) -> dict[str, Any]:
        """The body for REST; ``given`` are the other fields of the form."""
        speed = {} if self.speed == 1 else {"speed": float(self.speed)}
        rest = {name: value for name, value in given.items() if name != "preset"}
        return {
            "name": self.name,
            **speed,
            **rest,
            **columns_parameter(self.chosen),
            "replay": self.stored_name,
        }

    def plan(self, given: Mapping[str, Any]) -> Plan:
        plan = planned({})
        values = {
            **plan.values,
            **dict.fromkeys(SET_BY_FILE, SET_BY_FILE_PLACEHOLDER),
            "speed": f"{self.speed}",
        }
        values["transactions"] = "all of the file"
        if self.trace is None:
            return Plan("The file cannot be replayed yet.", values)
        speed = float(given.get("speed") or self.speed)
        length_text = format_duration(self.trace.length_s)
        description = (
            f"The {self.trace.transfers:,} transfers of {self.name} at their own times: {length_text}"
        )
        if speed != 1:
            description += (
                f" in the file, {format_duration(self.trace.length_s / speed)} at speed {number(speed)}"
            )
        return Plan(f"{description}.", values)


File = WorkloadFile | TransferFile


def chosen_columns(sent: Mapping[str, str]) -> dict[str, str]:
    """The columns that the user chose, by field. The other columns are detected automatically."""
    return {name: column for name in COLUMNS if (column := sent.get(f"column_{name}", ""))}


def columns_parameter(chosen: Mapping[str, str]) -> dict[str, str]:
    """The ``columns`` parameter for the chosen columns; empty if none was chosen."""
    text = ",".join(f"{name}={column}" for name, column in chosen.items())
    return {"columns": text} if text else {}


def file_of_form(
    text: str | None, sent: Mapping[str, str], name: str, given: Mapping[str, Any]
) -> File | None:
    """The file of a form: uploaded now, or with an earlier request. Blocks.

    Args:
        text: the content of the file uploaded with this request, or None.
        sent: the unchecked fields of the form.
        name: the file name given by the visitor.
        given: the form's valid values.

    Raises:
        Problem: it is neither a table of transfers nor a property file (400).
    """
    # The form sends an earlier upload back: a property file as its text, a table as its name on disk.
    previous = sent.get("workload") or sent.get("kept") or ""
    name = (name or sent.get("file_name") or "the file")[:NAME_MAX]
    text = text if text is not None else previous
    if not text:
        return None
    if is_workload(text):
        try:
            return WorkloadFile(name, text, parse_workload(text), is_new=text != previous)
        except LoadError as error:
            raise Problem("invalid", str(error), "replay") from error
    chosen = chosen_columns(sent)
    parse_options = {
        option: given[option] for option in (*names(FILE), "transactions") if given.get(option)
    } | columns_parameter(chosen)
    stored_name, trace = replays.look(text, parse_options)
    return TransferFile(name, stored_name, stored_name != previous, trace, trace.names, trace.columns, chosen)


def file_with_unknown_columns(problem: Problem, sent: Mapping[str, str], name: str) -> TransferFile | None:
    """The file whose columns the user must assign by hand; None if ``problem`` is about something else."""
    if "columns" not in problem.extra:
        return None
    stored_name, column_names, detected = (problem.extra[key] for key in ("replay", "columns", "found"))
    name = (name or sent.get("file_name") or "the file")[:NAME_MAX]
    return TransferFile(
        name, stored_name, is_new=True, names=column_names, found=detected, chosen=chosen_columns(sent)
    )
