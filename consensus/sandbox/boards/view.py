"""The data that the stepping page shows: the board, and the visitor's moves with their effects.

The cluster runs in a subprocess (:mod:`consensus.sandbox.boards.process`), which sends this to the site.
"""

from hashlib import sha256
from typing import Any, Literal

import msgspec

type End = Literal["", "broken", "impossible", "kept", "over"]
"""Why no further move is possible on a board; empty if one is. :class:`View` explains the values."""


class Turn(msgspec.Struct):
    """A move and its effects. ``sent`` has the names of the messages that it caused."""

    move: str
    effects: list[str]
    sent: list[str]


class RunView(msgspec.Struct):
    """The current position in a simulated run that the visitor replays.

    ``event`` is the number of events so far. ``next`` is the move that the simulator would make next.
    """

    event: int
    next: str


class Board(msgspec.Struct):
    """What the page shows of a board: its picture (``scene``), the moves on offer, and a caption."""

    scene: dict[str, Any] = {}
    offers: dict[str, list[tuple[str, str]]] = {}
    """The moves on offer, as (label, move) pairs, for each object in the picture, such as ``node 2``."""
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

    ``hash`` names the state, so that ``simulate`` and the page can be compared.
    """

    turns: list[Turn]
    end: End = ""
    reason: str = ""
    hash: str = ""
    trace: list[msgspec.Raw] = []
    run: RunView | None = None
    board: Board = msgspec.field(default_factory=Board)


def with_board(view: View, board: Board) -> View:
    view.board = board
    view.hash = sha256(msgspec.json.encode((view.turns, view.end, view.reason, board.scene))).hexdigest()[:16]
    return view
