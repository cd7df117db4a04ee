"""Request and response bodies of the REST API for test sets."""

from typing import Annotated, Literal

from msgspec import UNSET, Meta, UnsetType

from bankweb.rest.bodies import Body, Document, IsoTime, Page, RequestBody, about, example
from bankweb.testsets import files

type State = Literal["ready", "starting", "running", "resharding", "stopping", "failed"]


class TestsetRun(Body):
    id: int
    name: Annotated[str, about("Name of the file.")]
    created: IsoTime
    clusters: int
    nodes: Annotated[int, about("Nodes per cluster.")]
    accounts: int
    balance: Annotated[int, about("Initial balance of each account.")]
    state: State
    error: Annotated[str | None, about("Why the last attempt failed.")]
    sets_total: int
    sets_over: Annotated[int, about("How many sets have run or were skipped.")]
    next: Annotated[int | None, about("Number of the next set; null at the end.")]
    commands_over: Annotated[int, about("How many commands of the running set have finished.")]
    commands_total: Annotated[int, about("Number of commands in the running or next set.")]
    bank: Annotated[bool, about("Whether the run has a bank at the moment.")]
    on_show: Annotated[bool, about("Whether the run uses the live bank instead of a private one.")]
    resharded: Annotated[str | None, about("Output of PrintReshard after the last set.")]
    verdict: Annotated[
        Literal["passed", "failed", "incomplete"] | None,
        about("At the end, whether all sets kept the course's rules; `incomplete` if not all were judged."),
    ]


class TestsetRunDetail(TestsetRun):
    sets: Annotated[
        list[Document],
        about(
            "The report of each set that has run: commands, balances, views, performance, notes, deviations."
        ),
    ]
    skipped: list[int]


class Printed(Body):
    text: Annotated[str, about("Output of the function.")]


class TestsetFile(RequestBody):
    file: Annotated[str, about("A built-in file; give this or `content`."), example(files.COURSE_FILE)] | (
        UnsetType
    ) = UNSET
    content: Annotated[str, about("CSV text, or an .xlsx file in base64.")] | UnsetType = UNSET
    name: Annotated[str, about("The file name to show for `content`.")] = ""
    clusters: Annotated[int, Meta(ge=1, le=files.CLUSTERS_MAX)] | UnsetType = UNSET
    nodes: Annotated[int, Meta(ge=1, le=files.NODES_MAX)] | UnsetType = UNSET
    accounts: Annotated[int, Meta(ge=1, le=files.ACCOUNTS_MAX)] | UnsetType = UNSET
    balance: Annotated[int, Meta(ge=0, le=files.BALANCE_MAX)] | UnsetType = UNSET
    bank: Annotated[
        Literal["private", "live", "shown"],
        about(
            "`private`: a temporary bank with the given sizes. "
            "`live` or `shown`: the live bank, which is reset before each set and has its own sizes. "
            "The history of transfers begins anew; `paxos-bank history FILE` exports it beforehand."
        ),
    ] = "private"


class TestsetRunPage(Page[TestsetRun]): ...
