"""Watches for retired clusters, and stops their nodes on this machine once they are no longer needed.

The retirement is then recorded in the topology file, so that the next start leaves these nodes out. Their
folders are kept.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError, OperatorError
from consensus.client.operations.retirement import until_needless
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.process import Report

POLL_S: Final = 0.5


async def watch(bank: LocalBank, stop_node: Callable[[NodeId], Awaitable[None]], report: Report) -> None:
    async with AdminClient(bank.topology, bank.secret) as admin:
        while True:
            await asyncio.sleep(POLL_S)
            with suppress(OperatorError, ClientError):  # a node is down, and the next round waits again
                for cluster in (await admin.follow()).retired:
                    if cluster.id in bank.topology.cluster_by_id:
                        await until_needless(admin, cluster.id)
                        _record(bank, admin.topology.listed_by_id[cluster.id], report)
                        await asyncio.gather(*map(stop_node, cluster.members))
                        await asyncio.gather(*(admin.operator(node).close() for node in cluster.members))
                        report(f"cluster {cluster.id} is retired, and its nodes have stopped")


def _record(bank: LocalBank, cluster: Cluster, report: Report) -> None:
    bank.topology = bank.topology.with_retired(cluster.id, cluster.retired_into)
    try:
        bank.folder.store_topology(bank.topology)
    except FolderError as error:  # the next start runs the nodes, and stops them again
        report(f"the topology file still lists cluster {cluster.id} as serving: {error}")
