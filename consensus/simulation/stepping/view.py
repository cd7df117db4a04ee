"""The data that the stepping page shows: nodes, messages, and the visitor's moves with their effects.

The subprocess :mod:`consensus.simulation.stepping.process` sends it to the site.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Literal

import msgspec

from consensus.core.replica.replica import Replica
from consensus.protocol.types import NodeId
from consensus.simulation.stepping import words

End = Literal["", "broken", "impossible", "kept", "over"]


class Entry(msgspec.Struct):
    """A slot in a node's log."""

    slot: int
    ballot: str
    value: str
    chosen: bool


class NodeView(msgspec.Struct):
    """A node after the last move.

    ``stands`` is true if it is a candidate in an election. ``moves`` lists its available moves, other than
    message deliveries.
    """

    id: NodeId
    leads: bool
    stands: bool
    promised: str
    log: list[Entry]
    balances: dict[int, int]
    moves: list[str]
    up: bool = True
    watermark: int = 0
    """The node knows that every slot up to this one is chosen."""
    last: int = 0
    """The node's highest slot with a value."""


class MessageView(msgspec.Struct):
    """A message that may arrive. ``arrived`` counts its deliveries; a negative ``source`` is a client."""

    name: str
    source: NodeId
    target: NodeId
    kind: str
    text: str
    arrived: int


class Turn(msgspec.Struct):
    """A move and its effects. ``sent`` has the names of the messages that it caused."""

    move: str
    effects: list[str]
    sent: list[str]


class RunView(msgspec.Struct):
    """The current position in a simulated run. ``next`` is the move that the run itself would make next."""

    seed: int
    event: int
    time_ms: float
    next: str
    others: list[str]
    """Other possible moves, such as client actions and faults."""
    invariant: str


class View(msgspec.Struct):
    """The cluster after all moves, or after the move that ended the game.

    ``end`` is empty if more moves are possible. Otherwise ``reason`` explains the ending, which is one of:

    * ``broken``: a safety property is violated, or an assertion of the core failed.
    * ``impossible``: the last move cannot be made.
    * ``kept``: the moves were replayed with the safety rule on, and it changed the last move's result.
    * ``over``: the simulated run ends here without a violation.

    ``hash`` is a hash of the rest of the view, without the trace.
    """

    nodes: list[NodeView]
    messages: list[MessageView]
    turns: list[Turn]
    end: End = ""
    reason: str = ""
    hash: str = ""
    trace: list[msgspec.Raw] = []
    """Lines of a recording, if one was asked for."""
    run: RunView | None = None
    """Set if the cluster belongs to a simulated run."""


def with_hash(view: View) -> View:
    """Set the hash of a view, which must be complete except for its trace."""
    view.hash = sha256(msgspec.json.encode(view)).hexdigest()[:16]
    return view


def node_view(
    node: NodeId,
    replica: Replica | None,
    moves: list[str],
    slots_shown: int = 0,
    initial_balance: int = 0,
    show_sessions: bool = True,
) -> NodeView:
    """Describe a node.

    If ``slots_shown`` is nonzero, the log is limited to that many slots around the last chosen slot. If
    ``initial_balance`` is nonzero, the accounts whose balance differs from it are listed. Slots that only
    open a session are omitted unless ``show_sessions`` is set.
    """
    if replica is None:
        return NodeView(
            node, leads=False, stands=False, promised="", log=[], balances={}, moves=moves, up=False
        )
    log, leader = replica.acceptor.log, replica.leader
    first, last = log.floor + 1, log.last
    if slots_shown:
        first = max(first, min(last - slots_shown + 1, log.watermark - 1))
        last = min(last, first + slots_shown - 1)
    entries = [
        Entry(slot, str(entry.ballot), words.value(entry.value), entry.chosen)
        for slot in range(first, last + 1)
        if (entry := log.get(slot)) is not None
        and (show_sessions or words.value(entry.value) != words.SESSION)
    ]
    accounts = replica.machine.state.accounts.values() if initial_balance else ()
    balances = {account.id: account.balance for account in accounts if account.balance != initial_balance}
    return NodeView(
        node,
        leads=leader is not None,
        stands=leader is None and replica.election._ballot == replica.acceptor.promised,
        promised=str(replica.acceptor.promised),
        log=entries,
        balances=dict(sorted(balances.items())),
        moves=moves,
        watermark=log.watermark,
        last=log.last,
    )
