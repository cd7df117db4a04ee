"""Makes audit cuts over the whole bank, through the nodes' control connections."""

from __future__ import annotations

from typing import Final

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from bankweb.rest.problems import Problem
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId
from consensus.supervisor.consistent_cut import BankCut, CutError, take_cut

TAKERS_MAX: Final = 20
"""Maximum number of waiting callers. Cuts are made one at a time, so that none replaces another."""

_takers = 0


async def take(*, accounts: bool) -> BankCut:
    """Make a cut that begins after the call.

    Raises:
        Problem: a cluster cannot make it, or too many callers wait (503).
    """
    global _takers  # noqa: PLW0603  (one per process)
    if _takers >= TAKERS_MAX:
        raise Problem("overloaded", f"{TAKERS_MAX} audits wait for their turn")
    _takers += 1
    try:
        async with connections().cutting:
            return await take_cut(topology(), connections().ask, _nodes, accounts=accounts)
    except CutError as error:
        raise Problem("unavailable", str(error)) from None
    finally:
        _takers -= 1


def _nodes(cluster: Cluster) -> list[NodeId]:
    """The reachable nodes of a cluster, its leader first. Failed ones are left out: they lack the new cut."""
    row = cluster_row(cluster)
    there = [node for node in row["nodes"] if node["connected"] and node["state"] == "up"]
    return [node["id"] for node in sorted(there, key=lambda node: node["id"] != row["leader"])]
