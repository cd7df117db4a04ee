"""Read-only views of a replica's migrations, as JSON-like data.

A migration moves a *batch* of accounts from a source cluster to a destination cluster. Migrations carry out a
redistribution plan: the plan has numbered *parts*, and each part becomes one batch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from consensus.core.bank.migration_state import Phase
from consensus.protocol.messages.migration import Step

if TYPE_CHECKING:
    from consensus.core.replica.replica import Replica

PHASES: Final = {
    0: "nothing_taken",
    Phase.MIGRATING: "taken",
    Phase.FLIPPED: "flipped",
    Phase.ROLLED_BACK: "rolled_back",
}
"""The reported name of each phase of a batch at its source.

A batch is "taken" while it migrates, and "flipped" once the source has handed over ownership. The phase is
"nothing_taken" if none of the part's accounts could migrate.
"""
STEPS: Final = {
    Step.RESERVED: "reserved",
    Step.INSTALLED: "installed",
    Step.ACTIVE: "active",
    Step.DROPPED: "dropped",
}
"""The reported name of each step of a batch at its destination."""
MAP_MAX: Final = 2_000
"""Maximum rows of the shard map in one answer."""


def part(replica: Replica, plan: bytes, number: int) -> dict[str, Any]:
    """The progress of part ``number`` of a plan, according to the applied state of its source cluster.

    * ``phase``: a name from :data:`PHASES`, or "unknown" until the part's log entry is applied.
    * ``taken``: the accounts in the batch.
    * ``over``: whether the destination has activated or dropped the batch.
    * ``out_ms``: how long the accounts were unavailable. It is None if another leader started the batch.
    """
    moves = replica.machine.state.moves
    progress = moves.parts.get((plan, number))
    if progress is None:
        return {"batch": None, "phase": "unknown", "taken": [], "over": False, "out_ms": None}
    batch_number = progress.number
    is_over = batch_number not in moves.batches
    return {
        "batch": batch_number,
        "phase": PHASES[progress.phase],
        "taken": list(progress.taken),
        "over": is_over,
        "out_ms": replica.source.unavailable_ms.get(batch_number),
    }


def batches(replica: Replica) -> dict[str, Any]:
    """Batches that leave this cluster and batches that arrive, with their phases."""
    moves = replica.machine.state.moves
    leaving = []
    for number, leaving_batch in sorted(moves.batches.items()):
        plan_id, part_number = leaving_batch.part
        leaving.append(
            {
                "batch": number,
                "plan": plan_id.hex(),
                "part": part_number,
                "to": leaving_batch.destination,
                "phase": PHASES[leaving_batch.phase],
                "accounts": list(leaving_batch.accounts),
            }
        )
    arriving = [
        {
            "from": source,
            "batch": number,
            "step": STEPS[batch.step],
            "accounts": [account.id for account in batch.accounts],
        }
        for (source, number), batch in sorted(moves.incoming.items())
    ]
    return {"leaving": leaving, "arriving": arriving, "epoch": replica.machine.state.epoch}


def shard_map(replica: Replica, after: int, limit: int) -> dict[str, Any]:
    """One page of the accounts that this node knows to have moved, as (account, cluster, epoch) rows.

    ``epoch`` counts an account's moves. The result's ``moved`` is the number of rows on all pages. To get the
    next page, pass the result's ``next`` as ``after``.
    """
    rows = replica.shards.rows(after, limit)
    next_after = rows[-1][0] if len(rows) == limit else None  # the last account on a full page
    return {"moved": len(replica.shards), "rows": [list(row) for row in rows], "next": next_after}
