"""Declares the integer fields of a node's status. ``core/replica/inspect.py`` computes their values.

The REST API, the metrics, the trace and the site's panel for a node all use this declaration. After a change,
run ``scripts/declared.py``.
"""

from typing import Final, Literal, NamedTuple

from consensus.protocol.types import NodeId, majority

type Health = Literal["healthy", "degraded", "stopped"]


class Figure(NamedTuple):
    """A number in a node's status.

    Attributes:
        about: its description in the REST API.
        label: its name in a node's panel; empty if it is not listed there. A listed figure is also traced.
        is_gauge: whether the metrics have it.
    """

    name: str
    about: str
    label: str = ""
    is_gauge: bool = False


FIGURES: Final = (
    Figure("leader", "The node that it follows; 0 if unknown."),
    Figure(
        "watermark",
        "It knows all slots up to this one as chosen.",
        "Slots known as chosen, up to",
        True,
    ),
    Figure("applied", "Last slot that it has applied.", "Slots applied, up to", True),
    Figure(
        "proposed",
        "Last slot that it has proposed; on a follower, last slot in its log.",
        "Slots proposed, up to",
    ),
    Figure("checkpoint", "Slot of its last checkpoint.", "Checkpoint on disk, at slot"),
    Figure("lag", "Chosen slots that it has not applied.", "Lag, slots", True),
    Figure(
        "queue", "Transactions, prepares and decisions that wait to be proposed.", "Queue, transactions", True
    ),
    Figure(
        "in_flight",
        "Slots that it has proposed as leader and does not know as chosen yet.",
        "In flight, slots",
        True,
    ),
    Figure("sessions", "Number of client sessions.", is_gauge=True),
    Figure("epoch", "How many batches of accounts have moved into or out of its cluster."),
    Figure("incarnation", "A number that grows with each reset of the bank."),
    Figure("journal_bytes", "", is_gauge=True),
)
LISTED: Final = tuple(figure for figure in FIGURES if figure.label)


def votes(state: str, role: str) -> bool:
    """Whether a node with this status counts towards a majority now."""
    return state == "up" and role != "learner"


def health_of(size: int, voters: int, leader: NodeId) -> Health:
    """The state of a cluster of ``size`` nodes. It is degraded if it serves, but not all its nodes vote."""
    if not leader or voters < majority(size):
        return "stopped"
    return "healthy" if voters == size else "degraded"
