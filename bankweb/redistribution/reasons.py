"""Explains why an account moved or stayed, from its trading partners and its load.

An account's partners are the accounts that it has had transactions with. The partitioner numbers accounts
from 0, hence the offsets of 1.
"""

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

PARTNERS_MAX: Final = 6
FRESH_S: Final = 2.0
"""Collected traffic is reused for this long, because busy nodes take seconds to report it."""


async def reason(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """The document of ``redistributions/{id}/moves/{account}/``.

    Raises:
        Problem: the plan does not move that account (404).
    """
    moves = documents.moves(row)
    index = next((i for i, move in enumerate(moves) if move["account"] == account), None)
    if index is None:
        raise Problem("not_found", f"plan {row.key[:8]} does not move account {account}")
    plan = records.unpacked(row.plan)
    move = moves[index]
    return {
        **move,
        "place": index + 1,
        "of": len(moves),
        "window": (row.before or {}).get("window"),
        "partners": await _partners(plan, moves, index),
        "from_plan": index < len(plan.get("partners", ())),
        "load_pct": _load_shares(plan, moves, index),
        "undoes": row.undoes or None,
        **await _move_result(row, account),
    }


async def staying(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """Explain why the plan of ``row`` does not move an account, by showing where its partners will be.

    The result has ``account``, its ``cluster``, and ``clusters``: rows of ``cluster`` and ``transactions``,
    highest count first. ``transactions`` is the total (see
    :meth:`bankweb.redistribution.traffic.Gatherer.recent_transactions`). ``best`` is true if no other cluster
    has a higher count than the account's own.

    Raises:
        Problem: the bank has no such account (404).
    """
    traffic = gatherer()
    if not 1 <= account <= traffic.placement.accounts:
        raise Problem("not_found", f"the bank has accounts 1 to {traffic.placement.accounts}, not {account}")
    await traffic.gather(fresh_s=FRESH_S)
    sample = await traffic.recent_transactions()
    partners = await asyncio.to_thread(sample.partners, account - 1, traffic.placement.accounts)
    targets = {move["account"]: move["to"] for move in documents.moves(row)}
    count_by_cluster: Counter[int] = Counter()
    for other, count in partners:
        count_by_cluster[targets.get(other + 1, traffic.placement.owner(other + 1))] += count
    own_cluster = traffic.placement.owner(account)
    # Highest count first; in a tie, the account's own cluster comes first.
    ordered = sorted(count_by_cluster.items(), key=lambda item: (-item[1], item[0] != own_cluster, item[0]))
    return {
        "account": account,
        "cluster": own_cluster,
        "clusters": [{"cluster": cluster, "transactions": count} for cluster, count in ordered],
        "transactions": sum(count_by_cluster.values()),
        "best": not ordered or ordered[0][0] == own_cluster,
    }


async def cross_cluster_counts(account: AccountId) -> tuple[ClusterId, int, int]:
    """The initial cluster of ``account``, and how many of its recent transactions cross clusters.

    Returns:
        Its initial cluster, the count under the initial placement, and the count under the current one.
    """
    bank, traffic = topology(), gatherer()
    sample = await traffic.recent_transactions()
    partners = await asyncio.to_thread(sample.partners, account - 1, traffic.placement.accounts)
    home, owner = bank.home(account), traffic.placement.owner(account)
    assert home is not None, "the caller has checked the number"
    before = sum(count for other, count in partners if bank.home(other + 1) is not home)
    now = sum(count for other, count in partners if traffic.placement.owner(other + 1) != owner)
    return home.id, before, now


async def _partners(plan: dict[str, Any], moves: list[dict[str, Any]], index: int) -> list[dict[str, Any]]:
    """The most frequent partners of the account in ``moves[index]``, and their clusters when it moves.

    The plan stores the partners only for its first moves. For later moves they come from the current traffic.
    """
    account = moves[index]["account"]
    position_of = {move["account"]: position for position, move in enumerate(moves)}
    partners: list[tuple[int, int, int]]  # account, number of shared transactions, cluster

    def cluster_at_move_time(other: AccountId) -> int:
        if other not in position_of:
            return gatherer().placement.owner(other)
        position = position_of[other]
        return int(moves[position]["to" if position < index else "from"])

    if index < len(plan.get("partners", ())):
        partners = [(row[0], row[1], row[2]) for row in plan["partners"][index]]
    else:
        traffic = gatherer()
        await traffic.gather(fresh_s=FRESH_S)
        sample = await traffic.recent_transactions()
        counts = await asyncio.to_thread(sample.partners, account - 1, PARTNERS_MAX)
        partners = [(other + 1, count, cluster_at_move_time(other + 1)) for other, count in counts]
    return [
        {
            "account": other,
            "transactions": count,
            "cluster": cluster,
            # Whether the partner moves to the same cluster later.
            "follows": other in position_of
            and position_of[other] > index
            and moves[position_of[other]]["to"] == moves[index]["to"],
            "preceded": other in position_of and position_of[other] < index,
        }
        for other, count, cluster in partners
    ]


def _load_shares(
    plan: dict[str, Any], moves: list[dict[str, Any]], index: int
) -> list[dict[str, Any]] | None:
    """The load share of both clusters before and after the move; None if the plan has no weights."""
    if "weights" not in plan:
        return None
    clusters = gatherer().placement.clusters
    initial_loads, _account_counts = plan["weights"]
    load = dict(zip(clusters, initial_loads, strict=True))
    total = max(1.0, float(sum(load.values())))
    move = moves[index]

    def shares() -> dict[int, float]:
        return {cluster: round(100 * load[cluster] / total, 2) for cluster in (move["from"], move["to"])}

    for earlier in moves[:index]:
        load[earlier["from"]] -= earlier["load"]
        load[earlier["to"]] += earlier["load"]
    before = shares()
    load[move["from"]] -= move["load"]
    load[move["to"]] += move["load"]
    after = shares()
    return [
        {"cluster": cluster_id, "before": before[cluster_id], "after": after[cluster_id]}
        for cluster_id in before
    ]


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
