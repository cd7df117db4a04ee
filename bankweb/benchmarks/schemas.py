"""The request and response bodies of the REST API for benchmarks.

Most fields of the request are generated from the parameters of ``manage.py bench``.
"""

from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta

from bankweb.rest.bodies import Body, Document, IsoTime, Page, RequestBody, about, example
from bankweb.runs.records import Status
from consensus.benchmark.parameters import PARAMETERS, Parameter

NAME_MAX: Final = 100
type Bank = Literal["private", "shown"]
"""``private`` is a bank that is started for the run; ``shown`` is the live bank that the site shows."""
type RequestedBank = Literal["private", "live", "shown"]
"""The bank on which a request asks to run. ``live`` and ``shown`` both mean the live bank.

Responses always call the live bank ``shown``.
"""
type MarkKind = Literal["fault", "recovery", "election", "redistribution"]


class BenchmarkMark(Body):
    seconds: Annotated[float, about("On the time axis of `course`. What happened before it is at 0.")]
    kind: MarkKind
    text: str


class Benchmark(Body, kw_only=True):
    id: int
    name: str
    bank: Bank
    status: Status
    error: str | None
    actor: str
    created: IsoTime
    started: IsoTime | None
    ended: IsoTime | None
    parameters: Annotated[Document, about("The parameters of the request.")]
    commit: Annotated[str, about("Version of the code.")]
    machine: Document
    progress: Annotated[
        Document,
        about(
            "The latest progress report. `seconds` have elapsed since the UNIX time `began`. "
            "`ended`, `succeeded`, `aborted`, `refused` and `unknown` count operations, and `of` is their "
            "planned number. `intra` and `cross` count the decided transfers within and across clusters. "
            "`p50_ms` and `p99_ms` are the latencies so "
            "far; `recent_p50_ms` and `recent_p99_ms` are those since the previous report. "
            "A replay in epochs adds the `epochs` so far, and its `baselines`. A run with `redistribute` "
            "adds that member, with its `phase`, how much of it is `done` `of` how much, and the `plan`."
        ),
    ]
    throughput_tps: float | None
    p99_ms: float | None
    cross_shard_pct: Annotated[float | None, about("The measured share of transfers across clusters.")] = None
    redistribute: Annotated[Document | None, about("The result's `redistribute`, if it has one.")] = None
    ignored: (
        Annotated[list[str], about("In the answer to a POST: the properties of `workload` without effect.")]
        | msgspec.UnsetType
    ) = msgspec.UNSET
    warning: (
        Annotated[str, about("In the answer to a POST: the live bank lacks the money for many transfers.")]
        | msgspec.UnsetType
    ) = msgspec.UNSET
    notice: (
        Annotated[
            str,
            about("In the answer to a POST: accounts have moved, so `cross_shard` will not hold."),
        ]
        | msgspec.UnsetType
    ) = msgspec.UNSET


class BenchmarkDetail(Benchmark):
    course: Annotated[
        list[list[float | None]],
        about("A measurement for each half second: [seconds, successes per second, p50 ms, p99 ms]."),
    ]
    result: Annotated[Document | None, about("The output of `bench --json`.")]
    aborts: Annotated[
        list[float] | None,
        about(
            "The aborts per second of each measurement in `course`. Null for a run that release 0.8 or an "
            "earlier one has stored: its `course` counts every operation that ended."
        ),
    ] = None
    marks: Annotated[
        list[BenchmarkMark] | None,
        about("The first 200 faults, elections and redistributions of the live bank."),
    ] = None
    refusals: Annotated[
        list[float] | None,
        about("The refused or unknown operations per second of each measurement. Null up to release 0.9."),
    ] = None
    across: Annotated[
        list[float | None] | None,
        about("The percentage of each measurement's transfers across clusters. Null up to release 0.9."),
    ] = None


class BenchmarkPage(Page[Benchmark]): ...


class _BenchmarkRequestBase(RequestBody):
    name: Annotated[str, Meta(max_length=NAME_MAX)] | None = None
    bank: (
        Annotated[RequestedBank, about("`private` (temporary; the default), or `live`, also called `shown`.")]
        | None
    ) = None
    sweep: Annotated[bool, about("Measure again at rising rates.")] | None = None
    dry_run: Annotated[bool, about("With `epochs`: the same placements, counted without a bank.")] | None = (
        None
    )
    redistribute: (
        Annotated[
            bool,
            about(
                "Measure what a redistribution gains: one load of `communities` runs on the live bank, which "
                "plans from it and moves accounts meanwhile. `transactions` is then the number before the "
                "plan. The ratio is in the result's `redistribute`."
            ),
        ]
        | None
    ) = None
    replay: (
        Annotated[
            str,
            Meta(min_length=1),
            about(
                "Transfers to replay: CSV text with columns such as time,from,to,amount, "
                "an .xlsx or a compressed file in base64, or the name of a stored file."
            ),
        ]
        | None
    ) = None
    workload: (
        Annotated[
            str,
            about("The text of a YCSB property file, such as `workloada`. Other parameters override it."),
        ]
        | None
    ) = None


def _field_type(parameter: Parameter) -> Any:
    if parameter.choices:
        value_type: Any = Literal.__getitem__(parameter.choices)
    elif parameter.is_number:
        value_type = Annotated[parameter.kind, Meta(ge=parameter.least, le=parameter.most)]
    else:
        value_type = Annotated[str, Meta(max_length=int(parameter.most))]
    description = f"{parameter.hint[0].upper()}{parameter.hint[1:]}."
    metadata = [about(description)]
    if parameter.name == "preset":
        metadata.append(example("default"))
    return Annotated[value_type, *metadata] | None


BenchmarkRequest: Any = msgspec.defstruct(
    "BenchmarkRequest",
    [(parameter.name, _field_type(parameter), None) for parameter in PARAMETERS if parameter.at_site],
    bases=(_BenchmarkRequestBase,),
    module=__name__,
    kw_only=True,
    forbid_unknown_fields=True,
)
