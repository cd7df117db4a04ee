"""Read-only views of a replica's migrations, as JSON-like data.

Each *part* of a redistribution plan becomes a *batch* of accounts that migrate together. A batch's phase is
``taken`` while it migrates, and ``flipped`` once the source has handed over ownership.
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
STEPS: Final = {
    Step.RESERVED: "reserved",
    Step.INSTALLED: "installed",
    Step.ACTIVE: "active",
    Step.DROPPED: "dropped",
}
MAP_MAX: Final = 2_000
"""Maximum rows of the shard map in one answer."""


def part(replica: Replica, plan: bytes, number: int) -> dict[str, Any]:
    """Progress of one part of a plan at this source, according to the applied state.

    ``phase`` is "unknown" before its entry is applied. ``over`` says whether the destination has activated or
    dropped the batch. ``out_ms`` is how long its accounts were unavailable, or None if another leader started
    the batch.
    """
    moves = replica.machine.state.moves
    progress = moves.parts.get((plan, number))
    if progress is None:
        return {"batch": None, "phase": "unknown", "taken": [], "over": False, "out_ms": None}
    over = progress.number not in moves.batches
    return {
        "batch": progress.number,
        "phase": PHASES[progress.phase],
        "taken": list(progress.taken),
        "over": over,
        "out_ms": replica.source.unavailable_ms.get(progress.number),
    }


def batches(replica: Replica) -> dict[str, Any]:
    """Batches that leave this cluster and batches that arrive, with their phases."""
    moves = replica.machine.state.moves
    leaving = [
        {
            "batch": number,
            "plan": batch.part[0].hex(),
            "part": batch.part[1],
            "to": batch.destination,
            "phase": PHASES[batch.phase],
            "accounts": list(batch.accounts),
        }
        for number, batch in sorted(moves.batches.items())
    ]
    arriving = [
        {
            "from": source,
            "batch": number,
            "step": STEPS[batch.step],
            "accounts": [moved.id for moved in batch.accounts],
        }
        for (source, number), batch in sorted(moves.incoming.items())
    ]
    return {"leaving": leaving, "arriving": arriving, "epoch": replica.machine.state.epoch}


def shard_map(replica: Replica, after: int, limit: int) -> dict[str, Any]:
    """A page of this node's shard map as (account, cluster, epoch) rows.

    To get the next page, pass the result's ``next`` as ``after``.
    """
    rows = replica.shards.rows(after, limit)
    next_after = rows[-1][0] if len(rows) == limit else None
    return {"moved": len(replica.shards), "rows": [list(row) for row in rows], "next": next_after}
