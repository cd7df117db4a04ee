"""Request and response bodies of the REST API for recordings. Times are UTC microseconds."""

from typing import Annotated

from msgspec import Meta, field

from bankweb.observatory.labels import NAME_MAX
from bankweb.rest.bodies import Body, Document, RequestBody, about, allowed_values, example
from consensus.trace.events import SOURCES
from consensus.trace.transactions import OUTCOMES


class SaveRecording(RequestBody):
    id: Annotated[str | None, about("The recording to save; by default the current one.")] = None


class RenameRecording(RequestBody):
    name: Annotated[
        str,
        Meta(max_length=NAME_MAX),
        about("If empty, the name is derived from the contents."),
        example("The leader dies twice"),
    ]


class Recording(Body):
    id: str
    name: Annotated[str, about("Chosen by a user, or else derived from the contents.")]
    opens: Annotated[
        int, about("When playback starts: after all nodes have reported, shortly before any activity.")
    ]
    run: Annotated[str, about("The id of the recorded run, from the header of the recording.")]
    src: Annotated[str, allowed_values(SOURCES)]
    saved: Annotated[bool, about("False for the automatic recordings, which a user cannot delete.")]
    seed: int
    start: int
    end: int
    first: Annotated[int, about("The sequence number of its first event.")]
    last: int  # the sequence number of its last event
    truncated: Annotated[bool, about("True if its oldest events have been deleted.")]
    bytes: Annotated[int, about("Size on disk.")]


class RecordingPage(Body):
    results: list[Recording]


class RecordedEvents(Body):
    events: list[Document]
    next: Annotated[int | None, about("Pass it as `after` to get further events; null at the end.")]


class RecordedState(Body):
    t: int  # the time of the state
    q: int  # the sequence number of the last event that the state includes
    state: Document


class _RecordedTransaction(Body):
    """The fields shared by the list and detail views of a transaction."""

    id: str
    ts: Annotated[int, about("Time of its earliest event.")]
    q: Annotated[int, about("Sequence number of that event.")]
    outcome: Annotated[str, about(f"{', '.join(OUTCOMES)}. `unknown` means that it was not recorded.")]
    why: Annotated[str, about("Why it was aborted; empty otherwise.")]
    sender: int = field(name="from")
    receiver: int = field(name="to")
    amt: Annotated[int, about("The amount. `amt`, `from` and `to` are 0 if they were not recorded.")]
    parties: Annotated[int, about("The number of its accounts that appear in the recording.")]
    bulk: Annotated[int, about("The number of its transfers if it is a bulk, and otherwise 0.")]
    ms: Annotated[float | None, about("Milliseconds from request to answer, measured at the leader.")]
    kept: Annotated[bool, about("True if it was recorded in full, because a user sent it.")]
    ambient: Annotated[bool, about("True if the site itself sent it as background traffic.")]


class RecordedTransaction(_RecordedTransaction):
    """One transaction, from the events of a recording."""

    clusters: Annotated[list[int], about("Clusters that worked on it, the coordinating one first.")]


class RecordedTransactions(Body):
    transactions: list[RecordedTransaction]
    next: Annotated[int | None, about("Pass it as `before` to get older transactions; null at the end.")]
    left_out: Annotated[int, about("The number of older transactions omitted because there are too many.")]


class RecordedCluster(Body):
    id: int
    nodes: list[int]


class RecordedSteps(_RecordedTransaction):
    clusters: Annotated[
        list[RecordedCluster], about("Clusters that worked on it, the coordinating one first.")
    ]
    steps: Annotated[list[Document], about("Trace events of schema v1, in order.")]
