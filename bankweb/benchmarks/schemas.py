"""REST bodies of benchmarks. The request's fields are generated from the parameters of ``bench``."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal, get_args

import msgspec
from msgspec import Meta

from bankweb.rest.bodies import Body, Document, RequestBody, Time, about, example, page_of
from consensus.benchmark.parameters import PARAMETERS, Parameter

NAME_MAX: Final = 100
Status = Literal["queued", "running", "done", "failed", "cancelled"]
STATUSES: Final = get_args(Status)
Bank = Literal["private", "shown"]
"""``private`` is a bank that is started for the run; ``shown`` is the site's own (live) bank."""


class Benchmark(Body):
    id: int
    name: str
    bank: Bank
    status: Status
    error: str | None
    actor: str
    created: Time
    started: Time | None
    ended: Time | None
    parameters: Annotated[Document, about("The parameters of the request.")]
    commit: Annotated[str, about("Version of the code.")]
    machine: Document
    progress: Annotated[
        Document,
        about("seconds, ended, of, succeeded, aborted, p50_ms, p99_ms; recent_p50_ms, recent_p99_ms."),
    ]
    throughput_tps: float | None
    p99_ms: float | None


class BenchmarkDetail(Benchmark):
    course: Annotated[
        list[list[float | None]],
        about("[seconds, operations per second, p50 ms, p99 ms] of each half second while it ran."),
    ]
    result: Annotated[Document | None, about("The output of `bench --json`.")]


BenchmarkPage = page_of(Benchmark)


class _BenchmarkRequestBase(RequestBody):
    """The fields of a request that are not parameters of the load."""

    name: Annotated[str, Meta(max_length=NAME_MAX)] | None = None
    bank: Annotated[Bank, about("`private`, which is the default, or `shown`: the live bank.")] | None = None
    sweep: Annotated[bool, about("Measure again at rising rates.")] | None = None
    replay: (
        Annotated[
            str,
            Meta(min_length=1),
            about(
                "Transfers to replay: CSV text with columns such as time,from,to,amount, "
                "or the name of a stored file."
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


def _type(parameter: Parameter) -> Any:
    """The type of a parameter, with its bounds or choices."""
    if parameter.choices:
        kind: Any = Literal.__getitem__(parameter.choices)
    elif parameter.is_number:
        kind = Annotated[parameter.kind, Meta(ge=parameter.least, le=parameter.most)]
    else:
        kind = Annotated[str, Meta(max_length=int(parameter.most))]
    metadata = [about(f"{parameter.hint[0].upper()}{parameter.hint[1:]}.")]
    if parameter.name == "preset":
        metadata.append(example("default"))
    return Annotated[kind, *metadata] | None


BenchmarkRequest: Any = msgspec.defstruct(
    "BenchmarkRequest",
    [(parameter.name, _type(parameter), None) for parameter in PARAMETERS if parameter.at_site],
    bases=(_BenchmarkRequestBase,),
    module=__name__,
    kw_only=True,
    forbid_unknown_fields=True,
)
