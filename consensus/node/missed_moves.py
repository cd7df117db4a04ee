"""Updates a node's shard map with migrations between other clusters whose announcement it has missed.

Usually an outdated map corrects itself: a coordinator asks an account's former owner to prepare, and is told
the new owner. But if the former owner is down, the transaction aborts needlessly. The map is also lost at a
restart. So a node asks the other clusters twice a second: for the first five seconds after its start, and
whenever any cluster is silent (docs/protocol/migration.md).

Catching up takes up to two seconds, plus a round trip and 5 ms for each thousand accounts of the bank.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from contextlib import AsyncExitStack
from itertools import count
from typing import Final

from consensus.client.informant import ACCOUNTS_PER_QUESTION, Informant
from consensus.client.operator import Operator
from consensus.core.replica.replica import Replica
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, NodeId, majority

ROUND_S: Final = 0.5
START_ROUNDS: Final = 10
"""For how many rounds after its start a node asks the other clusters for migrations that it has missed.

One round would not do, since the other nodes may have just started too, and still be replaying their logs.
"""
PAUSE_S: Final = 0.005
"""The pause between two requests that ask one cluster which accounts it owns."""

_log = logging.getLogger(__name__)


class MissedMoves:
    """The background task that asks other clusters for the migrations that this node has missed.

    ``connected`` has the nodes to which this node has a connection. The caller keeps it up to date.
    """

    def __init__(
        self,
        replica: Replica,
        connected: Collection[NodeId],
        dial: Callable[[NodeId], Operator],
        is_current: Callable[[Operator], bool],
    ) -> None:
        self._replica, self._connected = replica, connected
        self._dial, self._is_current = dial, is_current
        self._others = [each for each in replica.topology.clusters if each.id != replica.ctx.cluster.id]
        self._known_epochs: dict[ClusterId, int] = {each.id: 0 for each in self._others}
        """For each other cluster, its count of migrations when this node last asked which accounts it owns.

        The question is repeated only once that count has risen.
        """
        self._rounds = count()
        self._task = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        self._task.cancel()

    async def _run(self) -> None:
        while len(self._others) > 1:  # else what this cluster lacks can only be in the other
            await asyncio.sleep(ROUND_S)
            try:
                await self._ask_while_needed()
            except Exception:
                _log.exception("asking for the owners of moved accounts failed")

    async def _ask_while_needed(self) -> None:
        async with AsyncExitStack() as stack:
            informants: dict[ClusterId, Informant] = {}
            while (number := next(self._rounds)) < START_ROUNDS or self._is_any_cluster_silent():
                for cluster in self._others:
                    if cluster.id not in informants:
                        informant = Informant(cluster, self._dial, self._is_current)
                        informants[cluster.id] = await stack.enter_async_context(informant)
                await asyncio.gather(*(self._catch_up_with(each, number) for each in informants.values()))
                await asyncio.sleep(ROUND_S)

    def _connected_in(self, cluster: Cluster) -> list[NodeId]:
        return [node for node in cluster.members if node in self._connected]

    def _is_any_cluster_silent(self) -> bool:
        is_cut_off = (len(self._connected_in(each)) < majority(len(each.members)) for each in self._others)
        return any(is_cut_off) or self._replica.coordinator.is_kept_waiting()

    async def _catch_up_with(self, informant: Informant, turn: int) -> None:
        """Ask a node of ``informant.cluster`` which accounts have moved there, and update the shard map.

        ``turn`` picks the node. The nodes are asked in rotation, since any one of them may be behind.
        """
        cluster, replica = informant.cluster, self._replica
        if replica.frozen or not (members := self._connected_in(cluster)):
            return
        node = members[(turn + replica.ctx.me) % len(members)]
        if (moves := await informant.moves([node])) is None:
            return
        replica.shards.learn_births(moves.births)
        if moves.epoch <= self._known_epochs[cluster.id]:
            return
        all_accounts = range(1, replica.shards.last_account + 1)
        for start in range(0, len(all_accounts), ACCOUNTS_PER_QUESTION):
            page, own = (
                list(all_accounts[start : start + ACCOUNTS_PER_QUESTION]),
                replica.machine.state.accounts,
            )
            owners = zip(page, replica.shards.owners(page), strict=True)
            if accounts := [each for each, owner in owners if owner != cluster.id and each not in own.places]:
                if (claims := await informant.claims(accounts, [node])) is None:
                    return
                replica.shards.update_all(claims)
            await asyncio.sleep(PAUSE_S)
        self._known_epochs[cluster.id] = moves.epoch
