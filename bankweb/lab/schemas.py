"""Request and response bodies of the lab's REST API."""

from typing import Annotated, Final, Literal, NamedTuple

from msgspec import Meta

from bankweb.benchmarks.schemas import RequestedBank
from bankweb.lab import reports
from bankweb.lab.lessons import NAME_MAX
from bankweb.rest.bodies import Body, Document, IsoTime, Page, RequestBody, about, allowed_values, example
from bankweb.runs.records import Status
from consensus.scenarios.checking import STEPS_MAX
from consensus.simulation.run import STEPS
from consensus.simulation.scenarios import SCENARIOS
from consensus.verification.nemesis.faults import ALL_KINDS

SCHEDULE_MAX: Final = 1_000


class Limits(NamedTuple):
    default: int | None
    least: int
    most: int


NUMBER_LIMITS: Final = {
    "seed": Limits(1, 0, 2**31 - 1),
    "last": Limits(None, 0, 2**31 - 1),
    "steps": Limits(STEPS, 100, 200_000),
    "duration": Limits(30, 5, 3_600),
    "clients": Limits(12, 1, 200),
    "accounts": Limits(reports.ACCOUNTS_DEFAULT, reports.ACCOUNTS_MIN, reports.ACCOUNTS_MAX),
}
"""The default, minimum and maximum of each numeric field in a request for a lab run.

``seed`` and ``last`` are the first and the last random seed to simulate.
"""


class Verdict(Body):
    id: int
    kind: Literal["simulation", "verify", "report", "scenario"]
    name: str
    status: Annotated[Status, about("Status of the run. It does not show whether a violation was found.")]
    verdict: Annotated[Literal["ok", "violation"] | None, about("Null until the run is over.")]
    error: str | None
    actor: str
    created: IsoTime
    started: IsoTime | None
    ended: IsoTime | None
    parameters: Annotated[Document, about("Parameters of the run, with defaults for missing ones.")]
    progress: Annotated[
        Document,
        about(
            "The keys depend on the kind of run.\n\n"
            "* verify: `seconds`, `operations` and `faults`.\n"
            "* simulation: `done` (seeds finished), `of` (seeds in total), `failed` (the failing seeds) "
            "and `committed`.\n"
            "* scenario: `steps`, `answers`, `looked` (the state of the nodes), `begins` "
            "(the caption of the running step) and, with `by_step`, `waits` (the next step and its "
            "question).\n"
            "* report: `done`, `of`, `over` (the finished cases) and `running`."
        ),
    ]
    recording: Annotated[str | None, about("Id of the recording, if one seed or a scenario was run.")]


class VerdictDetail(Verdict):
    result: Annotated[Document | None, about("The document that the command prints with `--json`.")]


class VerdictPage(Page[Verdict]): ...


def _bounds(name: str) -> Meta:
    default, minimum, maximum = NUMBER_LIMITS[name]
    return Meta(ge=minimum, le=maximum, extra_json_schema=None if default is None else {"default": default})


class VerdictRequest(RequestBody):
    """A request for a run.

    The description of each optional field starts with the kinds of run that it applies to. For any other
    kind, the field must be null or missing.
    """

    kind: Annotated[Literal["simulation", "verify", "report"], example("simulation")]
    seed: Annotated[int, _bounds("seed"), about("simulation, verify: the first seed.")] | None = None
    last: (
        Annotated[int, _bounds("last"), about("simulation: the last seed; by default the first.")] | None
    ) = None
    steps: Annotated[int, _bounds("steps"), about("simulation: the number of steps with faults.")] | None = (
        None
    )
    scenario: (
        Annotated[
            str, allowed_values(SCENARIOS), about("simulation: one kind of fault; by default mixed ones.")
        ]
        | None
    ) = None
    schedule: (
        Annotated[
            list[Document],
            Meta(max_length=SCHEDULE_MAX),
            about("simulation of one seed: the faults to inject instead of random ones."),
        ]
        | None
    ) = None
    duration: (
        Annotated[int, _bounds("duration"), about("verify: for how many seconds to inject faults.")] | None
    ) = None
    clients: Annotated[int, _bounds("clients"), about("verify: operations in flight.")] | None = None
    faults: (
        Annotated[
            list[Annotated[str, allowed_values(ALL_KINDS)]],
            Meta(min_length=1),
            about("verify: kinds of faults; by default those that work on any machine."),
        ]
        | None
    ) = None
    content: (
        Annotated[str, about("report: test sets as CSV, or .xlsx in base64; by default the built-in.")] | None
    ) = None
    name: Annotated[str, about("report: the name of that file.")] | None = None
    upload: (
        Annotated[str, about("report: the id of an earlier run's file, from that run's `parameters`.")] | None
    ) = None
    accounts: Annotated[int, _bounds("accounts"), about("report: accounts per bank.")] | None = None


class Scenario(Body):
    name: str
    title: str
    about: str
    next: Annotated[str, Meta(description="Name of the recommended next scenario.")]
    steps: Annotated[list[str], Meta(description="Caption of each step.")]
    misfit: Annotated[str | None, Meta(description="Why it cannot run on the live bank, or null if it can.")]
    last: Annotated[Verdict | None, Meta(description="The scenario's last run on this site.")]


class Scenarios(Body):
    results: list[Scenario]


class ScenarioRequest(RequestBody):
    name: Annotated[
        str, Meta(max_length=NAME_MAX), about("A scenario or a lesson."), example("kill-the-leader")
    ]
    bank: Annotated[
        RequestedBank,
        about("`private`: a temporary bank. `live` or `shown`: the live bank, which is reset first."),
    ] = "private"
    by_step: Annotated[bool, about("Wait for a POST to `verdicts/{id}/next/` before each step.")] = False


class StepRequest(RequestBody):
    step: Annotated[
        int, Meta(ge=0, le=STEPS_MAX - 1), about("The step to run, from `progress.waits.step`."), example(0)
    ]
