"""Lists the moves of an account between clusters, and explains each move.

The moves come from the batches of the redistributions that are stored in this site's database.
"""

import asyncio
import datetime
from collections import Counter
from collections.abc import Callable
from typing import Any, Final

import msgspec
from django.db.models import Q, QuerySet
from django.urls import reverse

from bankweb import store
from bankweb.identity.models import Action
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.lookup.replicas import home_of
from bankweb.ledger.undone import lineage
from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.traffic import NEVER, gatherer, loads
from consensus.protocol.types import AccountId
from consensus.redistribution.mover import MoveBatch

PLANS_MAX: Final = 50
"""How many of the newest redistributions are searched for the moves of an account.

The limit applies separately to those that users started and to automatic ones.
"""
UNNAMED_ACTORS: Final = ("", "local")
CAUSES: Final = {
    records.MOVE: "It was moved by hand. A later plan may move it again.",
    records.DRAIN: "Cluster {source} was drained.",
    records.FILL: "It was among the accounts that filled cluster {target}.",
}


class _PlanMoves(msgspec.Struct):
    """The moves of a stored plan. The rest of the plan is large, so it is not decoded."""

    moves: list[list[int]]
    """Each move lists the fields of :class:`bankweb.redistribution.schemas.Move` in order."""


async def moves_of(account: AccountId, limit: int = 20) -> list[dict[str, Any]]:
    """The moves of ``account`` since the bank was last reset that were made or are under way, newest first.

    Each move is a dict with these keys:

    * ``source`` and ``target``: the old and the new cluster.
    * ``at``: when the move began, or None if that is not known.
    * ``phase``: ``done`` or ``moving``.
    * ``text``: the reason for the move.
    * ``url``: the page with the full explanation.
    """
    started = _started_since_reset().exclude(plan=None).defer("events", "series", "picture")
    by_people, by_trigger = started.exclude(records.AUTOMATIC), started.filter(records.AUTOMATIC)
    redistributions = await store.read(lambda: [*by_people[:PLANS_MAX], *by_trigger[:PLANS_MAX]])
    redistributions.sort(key=lambda row: row.pk, reverse=True)
    moves: list[dict[str, Any]] = []
    for redistribution in redistributions:
        if len(moves) == limit:
            break
        move = await asyncio.to_thread(_find_move, redistribution.plan, account)
        batch = await records.find_batch_of_account(redistribution, account) if move else None
        is_moving = batch is not None and not batch.phase and redistribution.ended is None
        if move and batch and (is_moving or account in batch.moved):
            moves.append(_describe_move(redistribution, move, batch))
    return moves


async def recently_moved_accounts(limit: int = 5) -> list[tuple[AccountId, str]]:
    """A few accounts of the newest moves since the last reset, each with the URL of its explanation."""
    queryset = _started_since_reset().filter(moved__gt=0)
    redistribution = await store.read(lambda: queryset.defer(*records.LARGE_FIELDS).first())
    if redistribution is None:
        return []
    batches = await records.parts_of(redistribution)
    moved_accounts = [account for batch in batches for account in batch.moved]
    return [(account, _explanation_url(redistribution, account)) for account in moved_accounts[:limit]]


def _started_since_reset() -> QuerySet[Redistribution]:
    """The redistributions that started since the last reset, newest first.

    A row is compared by its incarnation. If it has none, its start is compared with the time of the reset.
    """
    is_since = Q(incarnation__gte=incarnation()) | Q(incarnation=None, started__gt=loads().reset_at)
    return Redistribution.objects.filter(is_since, started__isnull=False).order_by("-id")


def _explanation_url(redistribution: Redistribution, account: AccountId) -> str:
    return f"{reverse('redistribution', args=[redistribution.key])}?account={account}#why"


def _find_move(plan: bytes, account: AccountId) -> list[int] | None:
    moves = msgspec.json.decode(records.inflated(plan), type=_PlanMoves).moves
    return next((move for move in moves if move[0] == account), None)  # a move starts with its account


def _describe_move(redistribution: Redistribution, move: list[int], batch: MoveBatch) -> dict[str, Any]:
    account, source, target, *_ = move
    return {
        "source": source,
        "target": target,
        "at": datetime.datetime.fromtimestamp(batch.began_s, datetime.UTC) if batch.began_s else None,
        "text": _reason_text(redistribution, move),
        "phase": "done" if batch.phase else "moving",
        "url": _explanation_url(redistribution, account),
    }


def _reason_text(redistribution: Redistribution, move: list[int]) -> str:
    _, source, target, tx_saved, tx_with_source, tx_with_target, _ = move
    if redistribution.undoes:
        return f"An earlier move was undone, returning it to cluster {target}."
    if redistribution.purpose != records.PLAN:
        return CAUSES[redistribution.purpose].format(source=source, target=target)
    fewer = "one fewer crosses" if tx_saved == 1 else f"{tx_saved:,} fewer cross"
    effect = (
        f"After the move, {fewer} clusters."
        if tx_saved > 0
        else "The move saves nothing by itself: it goes ahead of its partners, or evens out the clusters."
    )
    trial = ", including the site's trial transfers of 0" if redistribution.own_traffic else ""
    return (
        f"The plan counted its transactions{trial}: {tx_with_target:,} with cluster {target}"
        f" and {tx_with_source:,} with cluster {source}, where it was. {effect}"
    )


async def describe_placement(account: AccountId) -> str:
    """Say which cluster an account is in, and which clusters it trades with.

    This is for an account for which :func:`moves_of` finds nothing. It may have moved all the same.

    Raises:
        Problem: the bank has no such account (404).
    """
    await gatherer().gather_for(account)
    placement, sample = gatherer().placement, await gatherer().recent_transactions_of(account)
    transactions = await asyncio.to_thread(sample.transactions)
    opening = f"Account {account} has not moved."
    if times_moved := placement.epoch(account):  # an account's epoch counts its moves
        how_often = "once" if times_moved == 1 else f"{times_moved:,} times"
        opening = (
            f"Account {account} has moved {how_often}. The site lists only its own recent plans, and not"
            f" those of scenarios and commands. It began in cluster {await home_of(account)}."
        )
    others = ({placement.owner(each) for each in some if each != account} for some in transactions)
    counts = await asyncio.to_thread(Counter, (cluster for some in others for cluster in some))
    listed = ", ".join(f"{count:,} with cluster {each}" for each, count in counts.most_common()) or "none"
    location = f"It lives in cluster {placement.owner(account)}."
    sentences = [opening, location, f"Its transfers of the last ten minutes: {listed}."]

    def crossing(cluster_of: Callable[[AccountId], int]) -> int:
        return sum(len(set(map(cluster_of, accounts))) > 1 for accounts in transactions)

    if times_moved and transactions:
        at_first, now = await asyncio.to_thread(lambda: (crossing(placement.home), crossing(placement.owner)))
        sentences.append(
            f"Had all accounts stayed where they began, {at_first:,} of them would cross; {now:,} do now."
        )
    return " ".join(filter(None, [*sentences, await reset_in_words()]))


async def reset_in_words() -> str:
    """A sentence that describes the last reset or restore; "" if none is recorded."""
    if loads().reset_at == NEVER:
        return ""
    when = f"{loads().reset_at:%b %-d, %H:%M:%S} UTC"
    if len(await lineage()) > 1:
        return f"The bank was restored from a backup on {when}, and earlier moves are not listed."
    last_reset_action = await store.read(Action.objects.filter(command__in=("reset", "start-over")).first)
    scenario = last_reset_action.arguments.get("scenario") if last_reset_action is not None else None
    by_whom = ""
    if scenario:
        by_whom = f" by the scenario “{scenario}”"
    elif last_reset_action is not None and last_reset_action.actor not in UNNAMED_ACTORS:
        by_whom = f" by {last_reset_action.actor}"
    return (
        f"The bank was reset on {when}{by_whom}: every account went back"
        " to its first cluster, and earlier moves are not listed."
    )
