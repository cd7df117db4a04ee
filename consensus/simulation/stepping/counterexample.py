"""Converts a counterexample from an exhaustive search into moves for the site's stepping page.

A move is a short command such as ``deliver 1-2 Accept`` (see :mod:`consensus.simulation.stepping.play`). A
visitor can follow the moves one by one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Commit, Heartbeat, NewViewNotice
from consensus.simulation.exhaustive import SCOPES, Event, Found, Search
from consensus.simulation.stepping.cluster import SteppedCluster
from consensus.simulation.stepping.commit_search import NAME, CommitSearch
from consensus.simulation.stepping.play import begin, play
from consensus.simulation.stepping.rules import switched_off
from consensus.simulation.stepping.searched_cluster import SearchedCluster
from consensus.simulation.stepping.two_clusters import TwoClusters

MOVE_NAMES = {"campaign": "stand", "commit": "announce", "restart": "restart", "wait": "wait"}
"""Maps the names of the search's events to the names of moves."""


def moves_of(way: Sequence[Event], cluster: SteppedCluster | None = None) -> list[str]:
    """Convert the path ``way`` to moves, under the rules that are currently on.

    The moves are played on ``cluster``, which must be fresh (default: three nodes). The last move is returned
    but not played, since it causes the violation.

    Raises:
        LookupError: the stepped cluster did not send a message of the path.
    """
    cluster = cluster or SteppedCluster(checked=False)
    match_exactly = isinstance(cluster, TwoClusters)
    key_of = encode if match_exactly else _match_key
    slot_shift = 0 if isinstance(cluster, SearchedCluster) else 1
    moves: list[str] = []
    for event in way:
        is_last = event is way[-1]
        if event.message is None:
            move_name = MOVE_NAMES[event.name]
            if not is_last:
                getattr(cluster, move_name)(event.node)
            moves.append(f"{move_name} {event.node}")
            continue
        wanted_key = encode(event.message) if match_exactly else _match_key(event.message, slot_shift)
        names = [
            sent.name
            for sent in cluster.sent
            if (sent.source, sent.target) == (event.source, event.node) and key_of(sent.message) == wanted_key
        ]
        if not names:
            raise LookupError(f"n{event.source} sent no {event.message} to n{event.node}")
        if not is_last:
            cluster.deliver(names[0], event.crash)
        moves.append(f"deliver {names[0]}{' crash' if event.crash else ''}")
    return moves


def _match_key(message: Message, shift: int = 0) -> tuple[Any, ...]:
    """A key for matching a message of the search with one of the stepped cluster.

    ``shift`` is added to slot numbers, because the stepped cluster may be one slot ahead: it used one to open
    its client's session.
    """
    if isinstance(message, Commit | Heartbeat | NewViewNotice):
        return (Heartbeat, message.ballot, message.watermark + shift)
    slot = getattr(message, "slot", None)
    return (type(message), getattr(message, "ballot", None), None if slot is None else slot + shift)


class StepBefore(NamedTuple):
    """The moves before a violation, and the last move, which causes it.

    ``hash`` identifies the state before the last move. ``searched`` and ``commit`` are arguments for
    :func:`~consensus.simulation.stepping.play.play`.
    """

    moves: list[str]
    last: str
    hash: str
    searched: int
    commit: bool


def search_of(scope: str, on_progress: Callable[[Found], None]) -> Search | CommitSearch:
    """Create the exhaustive search named ``scope``."""
    return CommitSearch(on_progress) if scope == NAME else Search(SCOPES[scope], on_progress)


def step_before(search: Search | CommitSearch, rule: str = "") -> StepBefore:
    """Convert the violation that ``search`` found into moves. ``rule`` was switched off during the search."""
    is_commit_search = isinstance(search, CommitSearch)
    searched_slots = 1 if is_commit_search else SCOPES[search.found.scope].asks
    with switched_off(rule):
        *moves, last = moves_of(search.way, begin("", commit=is_commit_search, searched=searched_slots))
    view = play(moves, rule, commit=is_commit_search, searched=searched_slots)
    return StepBefore(moves, last, view.hash, searched_slots, is_commit_search)
