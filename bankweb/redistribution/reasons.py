"""Explains why an account moved or stayed, by its partners, the savings and its load."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any, Final

from bankweb.orchestration.bank import topology
from bankweb.redistribution import documents, records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem
from consensus.protocol.types import AccountId, ClusterId

PARTNERS: Final = 6
FRESH_S: Final = 2.0
"""Maximum age of collected traffic; under full load, nodes take seconds to report theirs."""


async def reason(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """The document of ``redistributions/{id}/moves/{account}/``.

    Raises:
        Problem: the plan does not move that account (404).
    """
    moves = documents.moves(row)
    place = next((i for i, move in enumerate(moves) if move["account"] == account), None)
    if place is None:
        raise Problem("not_found", f"plan {row.key[:8]} does not move account {account}")
    plan = records.unpacked(row.plan)
    move = moves[place]
    return {
        **move,
        "place": place + 1,
        "of": len(moves),
        "window": (row.before or {}).get("window"),
        "partners": await _partners(plan, moves, place),
        "from_plan": place < len(plan.get("partners", ())),
        "load_pct": _loads(plan, moves, place),
        "undoes": row.undoes or None,
        **await _move_result(row, account),
    }


async def staying(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """For an account that the plan of ``row`` does not move: the clusters of its partners after the plan.

    The result has ``account``, its ``cluster``, and ``clusters``: rows of ``cluster`` and ``transactions``,
    highest count first. ``transactions`` is the total (see
    :meth:`bankweb.redistribution.traffic.Gatherer.lately`). ``best`` is true if no other cluster has a higher
    count than the account's own.

    Raises:
        Problem: the bank has no such account (404).
    """
    here = gatherer()
    if not 1 <= account <= here.placement.accounts:
        raise Problem("not_found", f"the bank has accounts 1 to {here.placement.accounts}, not {account}")
    await here.gather(fresh_s=FRESH_S)
    sample = await here.lately()
    found = await asyncio.to_thread(sample.partners, account - 1, here.placement.accounts)
    goes = {move["account"]: move["to"] for move in documents.moves(row)}
    shared: Counter[int] = Counter()
    for other, count in found:
        shared[goes.get(other + 1, here.placement.owner(other + 1))] += count
    own = here.placement.owner(account)
    ordered = sorted(shared.items(), key=lambda each: (-each[1], each[0] != own, each[0]))
    return {
        "account": account,
        "cluster": own,
        "clusters": [{"cluster": cluster, "transactions": count} for cluster, count in ordered],
        "transactions": sum(shared.values()),
        "best": not ordered or ordered[0][0] == own,
    }


async def crossed(account: AccountId) -> tuple[ClusterId, int, int]:
    """Where ``account`` was at first, and how many of its recent transactions cross clusters.

    Returns:
        Its initial cluster, the count under the initial placement, and the count under the current one.
    """
    bank, here = topology(), gatherer()
    sample = await here.lately()
    found = await asyncio.to_thread(sample.partners, account - 1, here.placement.accounts)
    home, owner = bank.home(account), here.placement.owner(account)
    assert home is not None, "the caller has checked the number"
    before = sum(count for other, count in found if bank.home(other + 1) is not home)
    now = sum(count for other, count in found if here.placement.owner(other + 1) != owner)
    return home.id, before, now


async def _partners(plan: dict[str, Any], moves: list[dict[str, Any]], place: int) -> list[dict[str, Any]]:
    """The most frequent partners of the account in ``moves[place]``, and their clusters when it moves.

    The plan has them for its first moves; for later ones they come from the present traffic.
    """
    account = moves[place]["account"]
    goes = {move["account"]: (i, move["to"]) for i, move in enumerate(moves)}
    partners: list[tuple[int, int, int]]

    def cluster_then(other: AccountId) -> int:
        if other not in goes:
            return gatherer().placement.owner(other)
        turn, target = goes[other]
        return target if turn < place else int(moves[turn]["from"])

    if place < len(plan.get("partners", ())):
        partners = [(row[0], row[1], row[2]) for row in plan["partners"][place]]
    else:
        here = gatherer()
        await here.gather(fresh_s=FRESH_S)
        sample = await here.lately()
        found = await asyncio.to_thread(sample.partners, account - 1, PARTNERS)
        partners = [(other + 1, count, cluster_then(other + 1)) for other, count in found]
    return [
        {
            "account": other,
            "transactions": count,
            "cluster": cluster,
            # Whether the partner moves to the same cluster later.
            "follows": other in goes and goes[other][0] > place and goes[other][1] == moves[place]["to"],
            "preceded": other in goes and goes[other][0] < place,
        }
        for other, count, cluster in partners
    ]


def _loads(plan: dict[str, Any], moves: list[dict[str, Any]], place: int) -> list[dict[str, Any]] | None:
    """Percent of the load of both clusters before and after the move; None if the plan lacks it."""
    if "weights" not in plan:
        return None
    clusters = gatherer().placement.clusters
    load = dict(zip(clusters, plan["weights"][0], strict=True))
    total = max(1.0, float(sum(load.values())))

    def shares() -> dict[int, float]:
        return {cluster: round(100 * load[cluster] / total, 2) for cluster in (move["from"], move["to"])}

    move = moves[place]
    for one in moves[:place]:
        load[one["from"]] -= one["load"]
        load[one["to"]] += one["load"]
    before = shares()
    load[move["from"]] -= move["load"]
    load[move["to"]] += move["load"]
    after = shares()
    return [{"cluster": each, "before": before[each], "after": after[each]} for each in before]


async def _move_result(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """The result of the move: its batch, its time and its duration."""
    part = await records.part_with(row, account)
    if part is None:
        return {"part": None, "phase": None, "moved": False, "began_us": None, "took_ms": None, "together": 0}
    return {
        "part": part.number,
        "phase": part.phase or "moving",
        "moved": account in part.moved,
        "began_us": round(part.began_s * 1e6) or None,
        "took_ms": part.took_ms if part.phase else None,
        "together": len(part.accounts),
    }
