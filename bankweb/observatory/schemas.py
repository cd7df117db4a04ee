"""REST bodies of recordings. Times are UTC microseconds."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, field

from bankweb.observatory.labels import NAME_MAX
from bankweb.rest.bodies import Body, Document, RequestBody, about, example, words
from consensus.trace.events import SOURCES
from consensus.trace.transactions import OUTCOMES


class SaveRecording(RequestBody):
    id: Annotated[str | None, about("Left out: the live recording.")] = None


class RenameRecording(RequestBody):
    name: Annotated[
        str,
        Meta(max_length=NAME_MAX),
        about("Empty: a name that describes its contents."),
        example("The leader dies twice"),
    ]


class Recording(Body):
    id: str
    name: Annotated[str, about("Given by a user, else made from its contents.")]
    opens: Annotated[
        int, about("Time at which pages open it: all nodes are known, and something happens soon.")
    ]
    run: Annotated[str, about("Id in its header.")]
    src: Annotated[str, words(SOURCES)]
    saved: Annotated[bool, about("Stays until it is deleted.")]
    seed: int
    start: int
    end: int
    first: Annotated[int, about("Its first order number.")]
    last: int
    truncated: Annotated[bool, about("Its start has been deleted.")]
    bytes: Annotated[int, about("Size on disk.")]


class RecordingPage(Body):
    results: list[Recording]


class RecordedEvents(Body):
    events: list[Document]
    next: Annotated[int | None, about("Value of `after` for the rest; null at the end.")]


class RecordedState(Body):
    t: int
    q: int
    state: Document


class _RecordedTransaction(Body):
    """The fields shared by the list and detail views of a transaction."""

    id: str
    ts: Annotated[int, about("Time of its earliest event.")]
    q: Annotated[int, about("Order number of that event.")]
    outcome: Annotated[str, about(f"{', '.join(OUTCOMES)}; `unknown`: not recorded.")]
    why: Annotated[str, about("Why it was aborted; empty otherwise.")]
    sender: int = field(name="from")
    receiver: int = field(name="to")
    amt: Annotated[int, about("0: not recorded, like the two accounts.")]
    parties: Annotated[int, about("Accounts that it touches, as far as recorded.")]
    ms: Annotated[float | None, about("From request to answer, at the leader.")]
    kept: Annotated[bool, about("Recorded in full, because a user sent it.")]
    ambient: Annotated[bool, about("Sent by the site itself.")]


class RecordedTransaction(_RecordedTransaction):
    """One transaction, from the events of a recording."""

    clusters: Annotated[list[int], about("Clusters that worked on it, the coordinating one first.")]


class RecordedTransactions(Body):
    transactions: list[RecordedTransaction]
    next: Annotated[int | None, about("Value of `before` for older ones; null at the end.")]
    left_out: Annotated[int, about("Older ones that are not listed, because there are too many.")]


class RecordedCluster(Body):
    id: int
    nodes: list[int]


class RecordedSteps(_RecordedTransaction):
    clusters: Annotated[
        list[RecordedCluster], about("Clusters that worked on it, the coordinating one first.")
    ]
    steps: Annotated[list[Document], about("Trace events of schema v1, in order.")]
