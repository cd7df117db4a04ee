"""The data that the stepping page shows: nodes, messages, and the visitor's moves with their effects.

The cluster runs in a subprocess (:mod:`consensus.sandbox.boards.process`), which sends this to the site.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Any, Literal

import msgspec

from consensus.core.replica.replica import Replica
from consensus.protocol.types import NodeId
from consensus.sandbox.boards import words

End = Literal["", "broken", "impossible", "kept", "over"]
"""Why no further move is possible; :class:`View` explains the values."""


class Entry(msgspec.Struct):
    slot: int
    ballot: str
    value: str
    chosen: bool


class NodeView(msgspec.Struct):
    """A node after the last move.

    ``stands`` is true if the node is a candidate in an election. ``promised`` is the ballot that it has
    promised. ``moves`` lists its available moves, other than message deliveries.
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
    last: int = 0


class MessageView(msgspec.Struct):
    """A message that the visitor can deliver.

    ``arrived`` is the number of times that it has been delivered. A negative ``source`` stands for a client.
    """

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
    """The current position in a simulated run that the visitor replays.

    ``event`` is the number of events so far. ``next`` is the move that the simulator would make next.
    """

    seed: int
    event: int
    time_ms: float
    next: str
    others: list[str]
    """Other possible moves, such as client actions and faults."""
    invariant: str
    """The invariant that the original run violated."""


class Offers(msgspec.Struct):
    """The moves on one thing of the board, each with its label. ``key`` is the thing's kind and id."""

    key: str
    title: str
    moves: list[tuple[str, str]]


class Board(msgspec.Struct):
    """What the page draws: a scene for the stage, its moves, a label for each turn, and one sentence."""

    scene: dict[str, Any]
    offers: list[Offers]
    turns: list[str]
    caption: str = ""


class View(msgspec.Struct):
    """The cluster after all moves, or after the first move that makes further moves impossible.

    ``end`` is empty if more moves are possible. Otherwise it has one of these values, and ``reason`` may
    give details:

    * ``broken``: a safety property is violated, or an assertion of the core failed.
    * ``impossible``: the last move cannot be made.
    * ``kept``: moves that were made with a safety rule switched off were replayed with that rule kept on.
      The last move is the first one whose result differs.
    * ``over``: the simulated run ends here without a violation.

    ``hash`` covers all other fields except ``trace`` and ``board``.
    """

    nodes: list[NodeView]
    messages: list[MessageView]
    turns: list[Turn]
    end: End = ""
    reason: str = ""
    hash: str = ""
    trace: list[msgspec.Raw] = []
    run: RunView | None = None
    board: Board | msgspec.UnsetType = msgspec.UNSET


def with_hash(view: View) -> View:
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

    Args:
        slots_shown: if nonzero, show only this many slots, around the last chosen slot.
        initial_balance: if nonzero, list the accounts whose balance differs from it. Otherwise list none.
        show_sessions: whether to show the slots that only open a client's session.
    """
    if replica is None:
        return NodeView(
            node, leads=False, stands=False, promised="", log=[], balances={}, moves=moves, up=False
        )
    log, leader = replica.acceptor.log, replica.leader
    first_slot, last_slot = log.truncated + 1, log.last
    if slots_shown:
        # Show the end of the log, but start no later than one slot before the last chosen slot.
        first_slot = max(first_slot, min(last_slot - slots_shown + 1, log.watermark - 1))
        last_slot = min(last_slot, first_slot + slots_shown - 1)
    entries = [
        Entry(slot, str(entry.ballot), words.describe_value(entry.value), entry.chosen)
        for slot in range(first_slot, last_slot + 1)
        if (entry := log.get(slot)) is not None
        and (show_sessions or words.describe_value(entry.value) != words.SESSION)
    ]
    accounts = replica.machine.state.accounts.values() if initial_balance else ()
    balances = {account.id: account.balance for account in accounts if account.balance != initial_balance}
    return NodeView(
        node,
        leads=leader is not None,
        stands=leader is None and replica.election.ballot == replica.acceptor.promised,
        promised=str(replica.acceptor.promised),
        log=entries,
        balances=dict(sorted(balances.items())),
        moves=moves,
        watermark=log.watermark,
        last=log.last,
    )
