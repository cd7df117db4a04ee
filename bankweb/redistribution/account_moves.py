"""Lists the redistribution plans of this site that moved an account, and explains each move."""

from __future__ import annotations

import asyncio
import datetime
from typing import Any, Final

import msgspec
from django.urls import reverse

from bankweb import store
from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.reasons import cross_cluster_counts, staying
from bankweb.redistribution.resets import reset_at, reset_in_words
from bankweb.redistribution.traffic import gatherer
from consensus.protocol.types import AccountId

PLANS_MAX: Final = 50
"""How many of the newest plans are searched for an account."""
PHASE_LABELS: Final = {"flipped": "done", "rolled_back": "aborted", "": "moving"}
"""Maps the stored phase of a batch of moves to its label. "flipped" means that the owner has changed."""


class _Moves(msgspec.Struct):
    """The part of a plan document that is decoded here; the rest is large."""

    moves: list[list[int]]


async def moves_of(account: AccountId, limit: int = 20) -> list[dict[str, Any]]:
    """Moves of ``account`` by plans of this site since the bank was reset, newest first.

    Each row has ``source`` and ``target`` (clusters), ``at`` (None until the move begins), ``text`` (the
    reason), ``phase`` (``done``, ``aborted``, ``moving``, or "" until the move begins) and ``url`` (of the
    full explanation).
    """
    plans = Redistribution.objects.filter(started__gt=reset_at()).order_by("-id")
    rows = await store.read(lambda: list(plans.defer("events", "series")[:PLANS_MAX]))
    moves: list[dict[str, Any]] = []
    for row in rows:
        if len(moves) == limit:
            break
        move = await asyncio.to_thread(_move_in, row, account)
        if move is not None:
            moves.append(await _move_row(row, move))
    return moves


async def last_moved(limit: int = 5) -> list[tuple[AccountId, str]]:
    """A few accounts moved by the newest plan since the last reset, each with the URL of its explanation."""
    plans = Redistribution.objects.filter(moved__gt=0, undoes="", started__gt=reset_at()).order_by("-id")
    row = await store.read(lambda: plans.defer("plan", "events", "series").first())
    if row is None:
        return []
    moved = [account for part in await records.parts_of(row) for account in part.moved]
    return [(account, _why_url(row, account)) for account in moved[:limit]]


def _why_url(row: Redistribution, account: AccountId) -> str:
    return f"{reverse('redistribution', args=[row.key])}?account={account}#why"


def _move_in(row: Redistribution, account: AccountId) -> list[int] | None:
    if row.plan is None:
        return None
    moves = msgspec.json.decode(records.inflated(row.plan), type=_Moves).moves
    return next((move for move in moves if move[0] == account), None)


async def _move_row(row: Redistribution, move: list[int]) -> dict[str, Any]:
    account, source, target, saved, tx_with_source, tx_with_target, _load = move  # see schemas.Move
    part = await records.part_with(row, account)
    began_s = part.began_s if part is not None else 0.0
    return {
        "source": source,
        "target": target,
        "at": datetime.datetime.fromtimestamp(began_s, datetime.UTC) if began_s else None,
        "text": _reason_text(row, source, target, saved, tx_with_source, tx_with_target),
        "phase": "" if part is None else PHASE_LABELS.get(part.phase, "aborted"),
        "url": _why_url(row, account),
    }


def _reason_text(
    row: Redistribution, source: int, target: int, saved: int, tx_with_source: int, tx_with_target: int
) -> str:
    if row.undoes:
        return f"An earlier move was undone, returning it to cluster {target}."
    return (
        f"{tx_with_target:,} of its transactions were with accounts of cluster {target},"
        f" {tx_with_source:,} with those of cluster {source}, where it was."
        f" After the move, {saved:,} fewer transactions cross clusters."
    )


async def describe_placement(account: AccountId) -> str:
    """Describe the cluster of an account that no plan has moved, and the clusters that it trades with.

    Raises:
        Problem: the bank has no such account (404).
    """
    traffic = await staying(Redistribution(), account)  # an empty plan, so that the current placement is used
    where = f"It lives in cluster {traffic['cluster']}"
    times_moved = gatherer().placement.epoch(account)
    opening = f"Account {account} has not moved."
    savings = ""
    if times_moved:
        how_often = "once" if times_moved == 1 else f"{times_moved:,} times"
        home, before, now = await cross_cluster_counts(account)
        opening = (
            f"Account {account} has moved {how_often}, by a scenario or a command;"
            f" those plans are not stored. It began in cluster {home}."
        )
        savings = _savings_text(before, now)
    sentences = [opening]
    if traffic["transactions"]:
        partners = ", ".join(
            f"{row['transactions']:,} with cluster {row['cluster']}" for row in traffic["clusters"]
        )
        sentences += [
            f"{where}. Its recent transactions by the cluster of the other account: {partners}.",
            savings,
        ]
    else:
        sentences.append(f"{where}, and has no recent transactions.")
    return " ".join(filter(None, [*sentences, await reset_in_words()]))


def _savings_text(before: int, now: int) -> str:
    """Describe how an account's count of cross-cluster transactions changed from ``before`` to ``now``."""
    compared = (
        f"Had all accounts stayed where they began, {before:,} of them would cross clusters; {now:,} do now"
    )
    if now < before:
        return f"That is why it moved. {compared}, so {before - now:,} fewer need two-phase commit."
    return f"{compared}: its partners have changed since it moved, or it moved to even out the load."
