"""Explains why a plan moves an account, or why it does not.

Account ids begin at 1, but a sample of traffic numbers the accounts from 0.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import chain
from typing import Any, Final

from bankweb.redistribution import documents, records
from bankweb.redistribution.execution import is_outlived
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.schemas import Move, MoveReason
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem
from consensus.protocol.types import AccountId, ClusterId

PARTNERS_MAX: Final = 6
FRESH_S: Final = 2.0
"""Collected traffic is reused for this long, because busy nodes take seconds to report it."""


async def explain_move(row: Redistribution, account: AccountId) -> MoveReason:
    """Explain why the plan of ``row`` moves ``account``.

    Raises:
        Problem: the plan does not move that account (404).
    """
    moves = documents.moves(row)
    index = next((i for i, move in enumerate(moves) if move.account == account), None)
    if index is None:
        raise Problem("not_found", f"plan {row.key[:8]} does not move account {account}")
    plan = records.unpacked(row.plan)
    move, before = moves[index], records.figures(row).before
    batch = await records.find_batch_of_account(row, account)
    has_moved = batch is not None and account in batch.moved
    return MoveReason(
        account=account,
        name=move.name,
        source=move.source,
        target=move.target,
        place=index + 1,
        of=len(moves),
        saved=move.saved,
        partners_here=move.partners_here,
        partners_there=move.partners_there,
        load=move.load,
        window=before.window if before else None,
        partners=await _describe_partners(plan, moves, index),
        from_plan=index < len(plan.get("partners", ())),
        load_pct=_load_shares(row, plan, moves, index),
        undoes=row.undoes or None,
        part=batch.number if batch else None,
        phase=(batch.phase or "moving") if batch else None,
        moved=has_moved,
        pending=not has_moved and row.ended is None and not is_outlived(row),
        began_us=(round((batch.frozen_s or batch.began_s) * 1e6) or None) if batch else None,
        took_ms=batch.took_ms if batch and batch.phase else None,
        together=len(batch.accounts) if batch else 0,
    )


async def explain_staying(row: Redistribution, account: AccountId) -> dict[str, Any]:
    """Explain why the plan of ``row`` does not move an account, by showing where its partners will be.

    The counts come from :meth:`bankweb.redistribution.traffic.Gatherer.recent_transactions`. The result has:

    * ``account`` and its ``cluster``.
    * ``clusters``: for each ``cluster``, the number of ``transactions`` with a partner that will be there
      after the plan, or are there now if it has ended. The highest count comes first.
    * ``transactions``: all its transactions. One with several partners may count for several clusters.
    * ``best``: true if no other cluster has a higher count than the account's own.

    Raises:
        Problem: the bank has no such account (404).
    """
    traffic = gatherer()
    await traffic.gather_for(account, fresh_s=FRESH_S)
    sample = await traffic.recent_transactions_of(account)
    moves_to_come = documents.moves(row) if row.ended is None else []
    target_by_account = {move.account: move.target for move in moves_to_come}

    def clusters_of_partners(accounts: list[int]) -> set[ClusterId]:
        return {
            target_by_account.get(each, traffic.placement.owner(each)) for each in accounts if each != account
        }

    count_by_cluster = await asyncio.to_thread(
        lambda: Counter(chain.from_iterable(map(clusters_of_partners, sample.transactions())))
    )
    own_cluster = traffic.placement.owner(account)
    # Highest count first; in a tie, the account's own cluster comes first.
    ranking = sorted(count_by_cluster.items(), key=lambda item: (-item[1], item[0] != own_cluster, item[0]))
    best_cluster = ranking[0][0] if ranking else own_cluster
    return {
        "account": account,
        "cluster": own_cluster,
        "clusters": [{"cluster": cluster, "transactions": count} for cluster, count in ranking],
        "transactions": sample.count,
        "best": best_cluster == own_cluster,
    }


async def cross_cluster_counts(account: AccountId) -> tuple[int, int]:
    """How many recent transactions of ``account`` cross clusters, in the initial and current placement."""
    traffic = gatherer()
    await traffic.gather_for(account)
    sample, placement = await traffic.recent_transactions_of(account), traffic.placement

    def crossing(cluster_of: Callable[[AccountId], object]) -> int:
        return sum(len(set(map(cluster_of, accounts))) > 1 for accounts in sample.transactions())

    return await asyncio.to_thread(lambda: (crossing(placement.home), crossing(placement.owner)))


async def _describe_partners(plan: dict[str, Any], moves: list[Move], index: int) -> list[dict[str, Any]]:
    """The most frequent partners of the account in ``moves[index]``, and their clusters when it moves.

    The plan stores the partners only for its first moves. For later moves they come from the current traffic.
    """
    account = moves[index].account
    move_index_of = {move.account: move_index for move_index, move in enumerate(moves)}
    partners: list[tuple[int, int, int]]  # account, number of shared transactions, cluster

    def cluster_at_move_time(partner: AccountId) -> int:
        if partner not in move_index_of:
            return gatherer().placement.owner(partner)
        move_index = move_index_of[partner]
        return moves[move_index].target if move_index < index else moves[move_index].source

    if index < len(plan.get("partners", ())):
        partners = [(partner, count, cluster) for partner, count, cluster in plan["partners"][index]]
    else:
        traffic = gatherer()
        await traffic.gather(fresh_s=FRESH_S)
        sample = await traffic.recent_transactions()
        partner_counts = await asyncio.to_thread(sample.partners, account - 1, PARTNERS_MAX)
        partners = [
            (partner + 1, count, cluster_at_move_time(partner + 1)) for partner, count in partner_counts
        ]
    return [
        {
            "account": partner,
            "transactions": count,
            "cluster": cluster,
            # Whether the partner moves to the same cluster later.
            "follows": partner in move_index_of
            and move_index_of[partner] > index
            and moves[move_index_of[partner]].target == moves[index].target,
            # Whether the partner moves before this account does.
            "preceded": partner in move_index_of and move_index_of[partner] < index,
        }
        for partner, count, cluster in partners
    ]


def _load_shares(
    row: Redistribution, plan: dict[str, Any], moves: list[Move], index: int
) -> list[dict[str, Any]] | None:
    """The percentage of all load on the source and the target cluster, before and after ``moves[index]``.

    The plan's ``weights`` hold each cluster's load before the first move. Older plans name these clusters
    only in their picture, or not at all. Returns None if the loads or their clusters are not known.
    """
    clusters = plan.get("clusters") or (records.unpacked(row.picture) or {}).get("clusters", ())
    initial_loads = plan["weights"][0] if "weights" in plan else ()
    if not initial_loads or len(clusters) != len(initial_loads):
        return None
    load_by_cluster = dict(zip(clusters, initial_loads, strict=True))
    total_load = max(1.0, float(sum(load_by_cluster.values())))
    move = moves[index]

    def current_shares() -> dict[int, float]:
        return {
            cluster: round(100 * load_by_cluster[cluster] / total_load, 2)
            for cluster in (move.source, move.target)
        }

    for earlier_move in moves[:index]:
        load_by_cluster[earlier_move.source] -= earlier_move.load
        load_by_cluster[earlier_move.target] += earlier_move.load
    before = current_shares()
    load_by_cluster[move.source] -= move.load
    load_by_cluster[move.target] += move.load
    after = current_shares()
    return [
        {"cluster": cluster_id, "before": before[cluster_id], "after": after[cluster_id]}
        for cluster_id in before
    ]
