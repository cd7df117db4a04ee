"""Explains why a plan moves an account, or why it does not, only from what was stored with that plan."""

from collections import Counter
from typing import Any

import msgspec

from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import documents
from bankweb.redistribution.moving.execution import is_outlived
from bankweb.redistribution.schemas import Move, MoveReason
from bankweb.rest.problems import Problem
from consensus.protocol.types import AccountId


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
        partners=_describe_partners(plan, moves, index),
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


def transactions_of(plan: dict[str, Any], account: AccountId) -> list[list[int]] | None:
    """Those of ``account`` in the window of ``plan``; None if the plan has not stored its window."""
    if "window" not in plan:
        return None
    return [sorted(accounts) for accounts in msgspec.json.decode(plan["window"]) if account in accounts]


def explain_place(row: Redistribution, plan: dict[str, Any], account: AccountId) -> dict[str, Any]:
    """The group and the transactions of ``account`` in the window of ``plan``, as far as they were stored.

    ``group`` has the number of its members in each cluster, before and after the plan. ``across`` is how many
    of the account's transactions cross clusters after the plan, and ``least`` how many would if it alone went
    to ``best``, the best other cluster.
    """
    picture = records.unpacked(row.picture)
    if row.undoes or row.purpose != records.PLAN or not picture or picture["per_dot"] > 1:
        return {}
    owners, groups = picture["owners"], picture["groups"]
    targets = picture["targets"] or owners
    dot_of = {each: dot for dot, each in enumerate(picture["dots"])}
    place: dict[str, Any] = {"method": (picture.get("division") or {}).get("method")}
    if account in dot_of and (group := groups[dot_of[account]]) >= 0:
        members = [dot for dot, each in enumerate(groups) if each == group]
        place["members"] = len(members)
        place["group"] = [Counter(each[dot] for dot in members).most_common() for each in (owners, targets)]
    if (own := transactions_of(plan, account)) is not None:
        nets = Counter(map(tuple, own)).most_common()
        place["nets"] = [{"accounts": accounts, "transactions": count} for accounts, count in nets]
        place["transactions"] = len(own)
        if own and len(picture["clusters"]) > 1:
            others = [{targets[dot_of[each]] for each in accounts if each != account} for accounts in own]
            across = {each: sum(bool(some - {each}) for some in others) for each in picture["clusters"]}
            place["across"] = across.pop(targets[dot_of[account]])
            place["least"], place["best"] = min((count, cluster) for cluster, count in across.items())
    return place


def _describe_partners(plan: dict[str, Any], moves: list[Move], index: int) -> list[dict[str, Any]]:
    """The most frequent partners of the account in ``moves[index]``, and their clusters when it moves.

    The plan stores them only for its first moves.
    """
    earlier = {move.account for move in moves[:index]}
    following = {move.account for move in moves[index + 1 :] if move.target == moves[index].target}
    partners = plan["partners"][index] if index < len(plan.get("partners", ())) else ()
    return [
        {
            "account": partner,
            "transactions": count,
            "cluster": cluster,
            "follows": partner in following,
            "preceded": partner in earlier,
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
    loads = dict(zip(clusters, initial_loads, strict=True))
    for earlier in moves[:index]:
        loads[earlier.source] -= earlier.load
        loads[earlier.target] += earlier.load
    move, pct = moves[index], 100 / max(1.0, sum(initial_loads))
    return [
        {
            "cluster": each,
            "before": round(pct * loads[each], 2),
            "after": round(pct * (loads[each] + gain), 2),
        }
        for each, gain in ((move.source, -move.load), (move.target, move.load))
    ]
