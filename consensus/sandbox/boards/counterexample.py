"""Converts a counterexample from an exhaustive search into moves for the site's stepping page.

A move is a short command such as ``deliver 1-2 Accept`` (see :mod:`consensus.sandbox.boards.play`). A
visitor can follow the moves one by one.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Commit, Heartbeat, NewViewNotice
from consensus.sandbox.boards.cluster import SteppedCluster
from consensus.sandbox.boards.commit_search import NAME, CommitSearch
from consensus.sandbox.boards.play import begin, play
from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.boards.searched_cluster import SearchedCluster
from consensus.sandbox.boards.two_clusters import TwoClusters
from consensus.simulation.breadth_first import Event, Found
from consensus.simulation.exhaustive import SCOPES, Search

MOVE_NAMES = {"campaign": "stand", "commit": "announce", "restart": "restart", "wait": "wait"}


def moves_of(path: Sequence[Event], cluster: SteppedCluster | None = None) -> list[str]:
    """Convert a search's ``path`` to moves, under the safety rules that are currently switched on.

    The moves are played on ``cluster``, which must be in its initial state. The default is a new cluster of
    three nodes. The last move is returned but not played, since it causes the violation.
    """
    cluster = cluster or SteppedCluster(checked=False)
    # The two-phase commit search runs on TwoClusters itself, so its messages match byte for byte.
    match_exactly = isinstance(cluster, TwoClusters)
    key_of = encode if match_exactly else _match_key
    # Unlike the Paxos search, a plain stepped cluster uses one slot to open its client's session.
    slot_shift = 0 if isinstance(cluster, SearchedCluster) else 1
    moves: list[str] = []
    for event in path:
        is_last = event is path[-1]
        if event.message is None:
            move_name = MOVE_NAMES[event.name]
            if not is_last:
                getattr(cluster, move_name)(event.node)
            moves.append(f"{move_name} {event.node}")
            continue
        wanted_key = encode(event.message) if match_exactly else _match_key(event.message, slot_shift)
        matching_names = [
            sent.name
            for sent in cluster.sent
            if (sent.source, sent.target) == (event.source, event.node) and key_of(sent.message) == wanted_key
        ]
        if not matching_names:
            raise LookupError(f"n{event.source} sent no {event.message} to n{event.node}")
        if not is_last:
            cluster.deliver(matching_names[0], event.crash)
        moves.append(f"deliver {matching_names[0]}{' crash' if event.crash else ''}")
    return moves


def _match_key(message: Message, slot_shift: int = 0) -> tuple[Any, ...]:
    """A key that is equal for a message in the exhaustive search and its counterpart on a board.

    ``slot_shift`` is added to slot numbers. A board's cluster may use an extra slot to open its client's
    session, which the search does not.
    """
    if isinstance(message, Commit | Heartbeat | NewViewNotice):
        # All three announce a watermark (the slot up to which the log is chosen), so they count as one type.
        return (Heartbeat, message.ballot, message.watermark + slot_shift)
    slot = getattr(message, "slot", None)
    return (type(message), getattr(message, "ballot", None), None if slot is None else slot + slot_shift)


class StepBefore(NamedTuple):
    """A counterexample as moves: those that lead up to a violation, and the ``last`` one, which causes it.

    ``hash`` identifies the state before the last move. ``searched`` and ``commit`` select the cluster to play
    the moves on, as the arguments of :func:`~consensus.sandbox.boards.play.play` do.
    """

    moves: list[str]
    last: str
    hash: str
    searched: int
    commit: bool


def create_search(scope: str, on_progress: Callable[[Found], None]) -> Search | CommitSearch:
    return CommitSearch(on_progress) if scope == NAME else Search(SCOPES[scope], on_progress)


def step_before(search: Search | CommitSearch, rule: str = "") -> StepBefore:
    """Convert the violation that ``search`` found into moves. ``rule`` was switched off during the search."""
    is_commit_search = isinstance(search, CommitSearch)
    searched_slots = 1 if is_commit_search else SCOPES[search.found.scope].asks
    with switched_off(rule):
        cluster = begin(rule="", commit=is_commit_search, searched=searched_slots)
        *moves, last_move = moves_of(search.way, cluster)
    view = play(moves, rule, commit=is_commit_search, searched=searched_slots)
    return StepBefore(moves, last_move, view.hash, searched_slots, is_commit_search)
