"""Makes audit cuts: consistent snapshots of the money in all clusters.

The site requests them over the websockets that the nodes keep open to it.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from bankweb.rest.problems import Problem
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId
from consensus.supervisor.consistent_cut import AccountRow, BankCut, CutError, take_cut

CALLERS_MAX: Final = 20
"""The most requests for an audit's snapshot that may wait. Further requests are refused.

Snapshots are taken one at a time, because a node keeps only its latest one.
"""

_waiting_callers = 0


async def take(
    receive: Callable[[AsyncIterator[list[AccountRow]]], Awaitable[None]] | None = None,
) -> BankCut:
    """Take a consistent snapshot of all clusters, which begins after this call.

    If ``receive`` is given, it is passed the snapshot's accounts, page by page.
    """
    global _waiting_callers  # noqa: PLW0603  (one per process)
    if _waiting_callers >= CALLERS_MAX:
        raise Problem("overloaded", f"{CALLERS_MAX} audits wait for their turn")
    _waiting_callers += 1
    try:
        async with connections().audit_cut_lock:
            return await take_cut(topology(), connections().ask, _reachable_nodes, receive=receive)
    except CutError as error:
        raise Problem("unavailable", str(error)) from None
    finally:
        _waiting_callers -= 1


def _reachable_nodes(cluster: Cluster) -> list[NodeId]:
    """The nodes of a cluster that are connected and up, leader first.

    A node in the state ``failed`` is still connected to the site, but is left out. It hears nothing from its
    peers, so it would not take part in the snapshot.
    """
    row = cluster_row(cluster)
    reachable = [node for node in row.nodes if node.connected and node.state == "up"]
    return [node.id for node in sorted(reachable, key=lambda node: node.id != row.leader)]
