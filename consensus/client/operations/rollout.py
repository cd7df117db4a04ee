"""Restarts the nodes of a running bank one by one, to roll out a new program version or new settings.

This module only stops nodes; a service manager or the local supervisor must start them again. The next node
is stopped only when the previous one votes again and its cluster has a leader, so each cluster keeps its
majority. Leaders are restarted last, so each cluster changes its leader only once.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.errors import OperatorError
from consensus.client.operations.survey import Survey, survey
from consensus.protocol.types import NodeId
from consensus.wording import numbered

TITLE: Final = "A restart of all nodes"
RESTART_TIMEOUT_S: Final = 60.0
POLL_S: Final = 0.1
LAG_MAX: Final = 1_000
"""A node counts as caught up when it is at most this many slots behind.

Under load the other nodes keep advancing, so the lag may never reach 0.
"""


async def rollout(
    admin: AdminClient, report: Callable[[str], None], restart_timeout_s: float = RESTART_TIMEOUT_S
) -> None:
    """Restart every node, and ``report`` each. After a failure, it is safe to call this function again.

    Raises OperatorError if a node is down or does not come back, or if another command is using the bank.
    """
    async with admin.exclusive(TITLE):
        bank = await _require_all_voting(admin)
        leaders = {cluster.leader for cluster in bank.clusters}
        restart_order = sorted(bank.nodes, key=lambda node: (node in leaders, node))
        for number, node in enumerate(restart_order, 1):
            await _require_all_voting(admin)
            report(f"node {node} restarts ({number} of {len(restart_order)})")
            async with admin.exclusive(TITLE):  # the nodes that have restarted are claimed again
                stopped_at = time.monotonic()
                with suppress(ConnectionError):  # the node may exit before it sends its reply
                    await admin.call(node, "stop")
            try:
                await asyncio.wait_for(_wait_until_restarted(admin, node, stopped_at), restart_timeout_s)
            except TimeoutError:
                raise OperatorError(
                    f"node {node} has not come back within {restart_timeout_s:g} s, and no further node was "
                    "restarted. Its log has the reason; its service manager must restart it even after exit "
                    "status 0"
                ) from None


async def _require_all_voting(admin: AdminClient) -> Survey:
    """While a node does not vote, restarting another could leave a cluster without a majority."""
    bank = await survey(admin)
    if others := [node.id for node in bank.nodes.values() if not node.votes]:
        raise OperatorError(
            f"{numbered('node', others)} cannot vote now; restarting others could stop the bank"
        )
    return bank


async def _wait_until_restarted(admin: AdminClient, node: NodeId, stopped_at: float) -> None:
    """Wait until a new process of ``node`` votes and has caught up, and its cluster has a leader."""
    cluster = admin.topology.cluster_by_node[node]
    while True:
        await asyncio.sleep(POLL_S)
        try:
            statuses = await admin.statuses(cluster.members)
        except OperatorError:
            continue
        status = statuses.get(node)
        if (
            status is not None
            and status["uptime_s"] < time.monotonic() - stopped_at  # so it is a new process
            and status["role"] != "learner"
            and status["lag"] <= LAG_MAX
            and leaders_in(statuses)
        ):
            return
