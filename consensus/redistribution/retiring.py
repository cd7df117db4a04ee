"""Moves a cluster's accounts to another cluster, and retires it, without needing the site.

Both steps can be interrupted and repeated.
"""

import asyncio
import secrets
from contextlib import suppress

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.errors import OperatorError
from consensus.client.operations import retirement
from consensus.client.operations.retirement import STALL_S, NotDrainedError, Report
from consensus.protocol.types import AccountId, ClusterId
from consensus.redistribution.mover import AccountMove, MoveBatch, Mover


async def retire(admin: AdminClient, cluster: ClusterId, heir: ClusterId, report: Report) -> None:
    """Drain ``cluster`` into ``heir``, and retire it. Raises OperatorError.

    When this returns, the cluster's machines may be switched off.
    """
    while True:
        with suppress(NotDrainedError):  # also if somebody has moved an account there meanwhile
            return await retirement.retire_drained(admin, cluster, heir, report)
        await drain(admin, cluster, heir, report)


async def drain(admin: AdminClient, cluster: ClusterId, into: ClusterId, report: Report) -> None:
    """Move the accounts that ``cluster`` owns now to the cluster ``into``. Raises OperatorError."""

    async def on_batch(batch: MoveBatch) -> None:
        if batch.moved:
            stall.reschedule(asyncio.get_running_loop().time() + STALL_S)
            report(f"{len(mover.moved) + len(batch.moved):,} of {mover.total:,} accounts have moved")

    try:
        async with asyncio.timeout(STALL_S) as stall:
            moves = [AccountMove(account, cluster, into) for account in await _accounts_of(admin, cluster)]
            mover = Mover(admin.topology, secrets.token_hex(16), moves, admin.ask_one, on_batch)
            await mover.run()
    except* TimeoutError:
        raise OperatorError(
            f"no account has moved from cluster {cluster} to cluster {into} for {STALL_S:g} s; "
            "start the nodes that are down, and repeat this"
        ) from None
    except* OperatorError as errors:
        raise errors.exceptions[0] from None


async def _accounts_of(admin: AdminClient, cluster: ClusterId) -> list[AccountId]:
    """The accounts that ``cluster`` owns, except those that an interrupted drain is still moving.

    The list is empty while the cluster has no leader.
    """
    leader = leaders_in(await admin.statuses(admin.topology.listed_by_id[cluster].members)).get(cluster)
    if leader is None or (batches := await admin.ask_one(leader, "batches")) is None:
        return []
    leaving = {id for batch in batches["leaving"] if batch["phase"] == "taken" for id in batch["accounts"]}
    accounts: list[AccountId] = []
    after: AccountId | None = 0
    while after is not None and (page := await admin.ask_one(leader, "accounts", after=after, limit=10_000)):
        accounts += [row[0] for row in page["accounts"] if row[0] not in leaving]
        after = page["next"]
    return accounts
