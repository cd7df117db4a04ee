"""Describes the files that can be uploaded with the benchmark form, and the runs that they define.

A file is either a YCSB property file or a CSV table of transfers to replay. Each kind has a class with two
methods: ``body`` builds the REST request that starts the run, and ``plan`` builds the preview that the page
shows before the run.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from bankweb.benchmarks import replays
from bankweb.benchmarks.api import merge_parameters
from bankweb.benchmarks.plan import Offer, Plan, preview_run
from bankweb.benchmarks.service import SHOWN
from bankweb.benchmarks.wording import with_field_names
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from consensus.benchmark.explain import number
from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import DEFAULT_BANK_SIZES, build_options
from consensus.benchmark.parameters import FILE, REPLAY_SPEED_MAX
from consensus.benchmark.parameters import site_parameter_names as parameter_names
from consensus.benchmark.replay import crowding
from consensus.benchmark.replay.length import REPLAY_TARGET_S, format_duration
from consensus.benchmark.ycsb_file import PropertyFile, is_workload, parse_workload

NAME_MAX: Final = 100
SHORT_RUN_S: Final = 60.0
COLUMNS: Final = {"from": "Who pays", "to": "Who is paid", "amount": "How much", "time": "When"}
"""The four fields of a transfer, each with the label of the drop-down that selects its CSV column."""
SET_BY_FILE: Final = ("preset", "rate", "duration", "mix", "read_only", "cross_shard")
"""The benchmark parameters that a table of transfers determines, so that the user need not enter them."""
SET_BY_FILE_PLACEHOLDER: Final = "by the file"
_REPLAY_PARAMETERS: Final = parameter_names(FILE)
"""The benchmark parameters that control how a table of transfers is read and replayed."""


def facts(properties: PropertyFile) -> list[tuple[str, str]]:
    options = properties.options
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
    operation_percents = (
        ("read", read_percent),
        ("change", write_percent),
        ("read and then change", read_modify_percent),
    )
    mix_text = ", ".join(f"{percent:.3g} % {label}" for label, percent in operation_percents if percent)
    return [
        *((label, value if isinstance(value, str) else number(value)) for label, value in rows if value),
        ("Kinds of operation", mix_text),
    ]


@dataclass
class WorkloadFile:
    """A YCSB property file. Values in the other fields of the form override its properties."""

    kind: ClassVar = "workload"
    name: str
    text: str
    properties: PropertyFile
    is_new: bool
    """Whether the file was uploaded with this request rather than an earlier one."""

    @property
    def facts(self) -> list[tuple[str, str]]:
        return facts(self.properties)

    @property
    def needs_preview(self) -> bool:
        """Whether the user must see the preview first, because the bank does not support some properties."""
        return self.is_new and bool(self.properties.impossible)

    def body(self, given: Mapping[str, Any]) -> dict[str, Any]:
        ignored_names = ("preset", "replay", *_REPLAY_PARAMETERS)
        overrides = {name: value for name, value in given.items() if name not in ignored_names}
        return {"name": self.name, **merge_parameters(self.properties, overrides)}

    def plan(self, given: Mapping[str, Any]) -> Plan:
        plan = preview_run(self.body(given))
        accounts = self.properties.options.get("accounts")
        values_from_file = {"accounts": f"{accounts}"} if accounts else {}
        return plan._replace(values=plan.values | values_from_file)


@dataclass
class TransferFile:
    """A CSV table of transfers to replay, also called a trace."""

    kind: ClassVar = "transfers"
    name: str
    """The name under which the user uploaded the file."""
    stored_name: str
    """The file's name on the site's disk, or "" if the file is not stored."""
    is_new: bool
    """Whether the file was uploaded with this request rather than an earlier one."""
    trace: Any = None
    """A summary of the parsed file (:class:`consensus.benchmark.replay.trace.Trace`).

    It is None if the file cannot be replayed yet.
    """
    names: list[str] = field(default_factory=list)
    """The names of the file's columns."""
    found: dict[str, str] = field(default_factory=dict)
    """The column that was detected for each key of :data:`COLUMNS`."""
    chosen: dict[str, str] = field(default_factory=dict)
    """The column that the user chose for each key of :data:`COLUMNS`."""

    @property
    def columns(self) -> list[tuple[str, str, str, str]]:
        """For each drop-down of the form: the field, its label, the detected column and the chosen column."""
        return [
            (name, label, self.found.get(name, ""), self.chosen.get(name, ""))
            for name, label in COLUMNS.items()
        ]

    @property
    def speed(self) -> int:
        """The factor by which the replay is sped up by default.

        It is 1 for a file that spans less than an hour, or is in this project's own format. Otherwise it is
        the smallest power of ten that shortens the replay to at most half an hour.
        """
        # ``trace.accounts`` is 0 for a file in the project's own format, which keeps its original speed.
        if self.trace is None or not self.trace.accounts or self.trace.length_s < replays.RUN_MAX_S:
            return 1
        return _speed_for(self.trace.length_s, REPLAY_TARGET_S)

    @property
    def amount_factor(self) -> float:
        return float(10**self.trace.power)

    @property
    def needs_preview(self) -> bool:
        """Whether to show a preview first, because the file is new and its replay would be sped up."""
        return self.is_new and self.speed != 1

    def body(self, given: Mapping[str, Any]) -> dict[str, Any]:
        default_speed = {} if self.speed == 1 or given.get("epochs") else {"speed": float(self.speed)}
        overrides = {name: value for name, value in given.items() if name != "preset"}
        return {
            "name": self.name,
            **default_speed,
            **overrides,
            **columns_parameter(self.chosen),
            "replay": self.stored_name,
        }

    def plan(self, given: Mapping[str, Any]) -> Plan:
        plan = self._plan_of_run(given)
        if self.trace is None or given.get("epochs") or given.get("bank") == SHOWN:
            return plan
        # A private bank has equal ranges, and as many accounts as the file unless the form gives more.
        clusters = given.get("clusters") or DEFAULT_BANK_SIZES["clusters"]
        accounts = max(given.get("accounts") or 2 * clusters, self.trace.highest)
        owners = [(account - 1) * clusters // accounts + 1 for account in self.trace.sampled_accounts]
        return plan._replace(remark=with_field_names(crowding.remark(self.trace, owners, clusters)))

    def _plan_of_run(self, given: Mapping[str, Any]) -> Plan:
        default_plan = preview_run({})
        values = {
            **default_plan.values,
            **dict.fromkeys(SET_BY_FILE, SET_BY_FILE_PLACEHOLDER),
            "speed": f"{self.speed}",
        }
        values["transactions"] = "all of the file"
        if self.trace is None:
            return Plan("The file cannot be replayed yet.", values)
        if epochs := given.get("epochs"):
            load = build_options(given)
            return Plan(
                f"The {self.trace.transfers:,} transfers of {self.name} at full speed, in {epochs:,} epochs "
                "with a redistribution between them.",
                values
                | {
                    "speed": "full",
                    "epochs": f"{epochs}",
                    "bulk": f"{load.bulk}",
                    "clients": f"{load.clients}",
                    "accounts": "enough",
                },
            )
        if not self.trace.times:
            return Plan(
                f"The {self.trace.transfers:,} transfers of {self.name} in their order, at full speed.",
                values,
            )
        speed = float(given.get("speed") or self.speed)
        length_s = self.trace.length_s
        description = (
            f"The {self.trace.transfers:,} transfers of {self.name} at their own times: "
            f"{format_duration(length_s)} in the file, so at speed {number(speed)} "
            f"the run takes {format_duration(length_s / speed)}."
        )
        if length_s / speed <= SHORT_RUN_S:
            return Plan(description, values)
        faster = min(_speed_for(length_s, SHORT_RUN_S), int(REPLAY_SPEED_MAX))
        offer = Offer(f"Replay it in {format_duration(length_s / faster)}", {"speed": f"{faster}"})
        return Plan(description, values, offers=(offer,))


def _speed_for(length_s: float, target_s: float) -> int:
    return int(10 ** math.ceil(math.log10(length_s / target_s)))


type File = WorkloadFile | TransferFile


def chosen_columns(form_data: Mapping[str, str]) -> dict[str, str]:
    """The columns that the user chose, by field. The other columns are detected automatically."""
    return {name: column for name in COLUMNS if (column := form_data.get(f"column_{name}", ""))}


def columns_parameter(column_by_field: Mapping[str, str]) -> dict[str, str]:
    text = ",".join(f"{name}={column}" for name, column in column_by_field.items())
    return {"columns": text} if text else {}


def file_of_form(
    text: str | None, form_data: Mapping[str, str], name: str, given: Mapping[str, Any]
) -> File | None:
    """The file that was uploaded with this request or with an earlier one; None if there is no file.

    This function does blocking I/O.
    """
    # The form resubmits an earlier upload. The field "workload" holds the text of a property file, and the
    # field "kept" holds the stored name of a table.
    previous_upload = form_data.get("workload") or form_data.get("kept") or ""
    name = (name or form_data.get("file_name") or "the file")[:NAME_MAX]
    text = text if text is not None else previous_upload
    if not text:
        return None
    if is_workload(text):
        try:
            return WorkloadFile(name, text, parse_workload(text), is_new=text != previous_upload)
        except LoadError as error:
            raise Problem("invalid", str(error), "replay") from error
    column_by_field = chosen_columns(form_data)
    parse_options = {
        option: given[option] for option in (*_REPLAY_PARAMETERS, "transactions") if given.get(option)
    } | columns_parameter(column_by_field)
    parse_options["accounts"] = topology().accounts if given.get("bank") == SHOWN else given.get("accounts")
    # Store and parse a new table. If ``text`` is a stored name, parse that stored file instead.
    stored_name, trace = replays.store_and_parse(text, parse_options)
    return TransferFile(
        name,
        stored_name,
        is_new=stored_name != previous_upload,
        trace=trace,
        names=trace.names,
        found=trace.columns,
        chosen=column_by_field,
    )


def file_with_unknown_columns(
    problem: Problem, form_data: Mapping[str, str], name: str
) -> TransferFile | None:
    """The file whose columns the user must assign by hand; None if ``problem`` is about something else."""
    if "columns" not in problem.extra:
        return None
    name = (name or form_data.get("file_name") or "the file")[:NAME_MAX]
    return TransferFile(
        name,
        problem.extra["replay"],
        is_new=True,
        names=problem.extra["columns"],
        found=problem.extra["found"],
        chosen=chosen_columns(form_data),
    )
