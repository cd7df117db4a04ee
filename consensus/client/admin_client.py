"""Operator connections to every node of a bank: query all nodes, wait for a state, reset the bank."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, Final, Self

from consensus.client.errors import OperatorError, SecretError
from consensus.client.operator import CALL_TIMEOUT_S, Operator
from consensus.client.outage import SECRET_REFUSED
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId

POLL_S: Final = 0.01
RESET_TIMEOUT_S: Final = 15.0
ASK_TIMEOUT_S: Final = 1.0

Status = dict[str, Any]
Ask = Callable[..., Coroutine[Any, Any, Any]]
"""A function ``await ask(node, command, **arguments)``. It returns the reply's body, or None if no reply
came.
"""


class AdminClient:
    """One operator connection per node, opened when first used."""

    def __init__(self, topology: Topology, secret: str) -> None:
        self.topology = topology
        self._operators = {
            node.id: Operator(node.host, node.port, secret, tls=node.tls) for node in topology.nodes.values()
        }

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close every connection."""
        await asyncio.gather(*(operator.close() for operator in self._operators.values()))

    async def call(self, node: NodeId, name: str, *, timeout_s: float = CALL_TIMEOUT_S, **args: Any) -> Any:
        """Send a command to one node and return the body of its reply.

        Raises:
            KeyError: the topology has no such node.
            TimeoutError, ConnectionError, OperatorError: see :meth:`Operator.call`.
        """
        return await self._operators[node].call(name, timeout_s=timeout_s, **args)

    async def ask(
        self, nodes: Iterable[NodeId], name: str, *, timeout_s: float = CALL_TIMEOUT_S, **args: Any
    ) -> dict[NodeId, Any]:
        """Send a command to several nodes concurrently. The result omits the nodes that did not reply.

        Raises:
            OperatorError: a node refuses the command.
            SecretError: no node replies, and one refuses the secret.
        """
        node_ids = list(nodes)
        calls = (self._call_or_none(node, name, timeout_s, args) for node in node_ids)
        answers = await asyncio.gather(*calls)
        replies = {node: answer for node, answer in zip(node_ids, answers, strict=True) if answer is not None}
        if not replies and any(self._operators[node].secret_refused for node in node_ids):
            raise SecretError(SECRET_REFUSED)
        return replies

    async def _call_or_none(self, node: NodeId, name: str, timeout_s: float, args: dict[str, Any]) -> Any:
        try:
            return await self.call(node, name, timeout_s=timeout_s, **args)
        except (TimeoutError, ConnectionError, SecretError):
            return None

    async def ask_one(self, node: NodeId, name: str, *, timeout_s: float = ASK_TIMEOUT_S, **args: Any) -> Any:
        """Send a command to one node. Returns None if the node does not reply or refuses the command."""
        try:
            return await self._call_or_none(node, name, timeout_s, args)
        except OperatorError:
            return None

    async def statuses(
        self, nodes: Iterable[NodeId] | None = None, timeout_s: float = 1.0
    ) -> dict[NodeId, Status]:
        """The status of every node (or of ``nodes``) that replies."""
        return await self.ask(self._operators if nodes is None else nodes, "status", timeout_s=timeout_s)

    async def owner(self, account: AccountId) -> ClusterId | None:
        """The cluster that owns an account now; None when there is no such account.

        Raises:
            OperatorError, SecretError: as :meth:`ask`.
        """
        if self.topology.home(account) is None:
            return None
        # Ask every node for the first row of its shard map from this account on, and merge the rows.
        answers = await self.ask(self._operators, "map", timeout_s=ASK_TIMEOUT_S, after=account - 1, limit=1)
        shards = ShardMap(self.topology)
        for answer in answers.values():
            for row in answer["rows"]:
                shards.update(*row)
        return shards.owner(account)

    async def wait(
        self,
        nodes: Iterable[NodeId],
        condition: Callable[[dict[NodeId, Status]], bool],
        timeout_s: float,
    ) -> dict[NodeId, Status]:
        """Poll the status of ``nodes`` until ``condition`` holds, and return the statuses.

        Raises:
            TimeoutError: the condition did not hold in time.
        """
        node_ids = list(nodes)
        async with asyncio.timeout(timeout_s):
            while True:
                statuses = await self.statuses(node_ids, timeout_s=timeout_s)
                if condition(statuses):
                    return statuses
                await asyncio.sleep(POLL_S)

    async def wait_leaders(
        self, clusters: Iterable[ClusterId], among: Iterable[NodeId], timeout_s: float
    ) -> dict[ClusterId, NodeId]:
        """Wait until each of ``clusters`` has a leader among the nodes ``among``.

        Raises:
            TimeoutError: a cluster had no leader in time.
        """
        wanted = set(clusters)
        nodes = [node for node in among if self.topology.cluster_by_node[node].id in wanted]
        statuses = await self.wait(nodes, lambda polled: wanted.issubset(leaders_in(polled)), timeout_s)
        return leaders_in(statuses)

    async def wait_led_by(self, leaders: Mapping[ClusterId, NodeId], timeout_s: float) -> None:
        """Wait until each cluster in ``leaders`` is led by the node given for it.

        Raises:
            TimeoutError: a cluster did not get that leader in time.
        """
        nodes = [node for cluster in leaders for node in self.topology.cluster_by_id[cluster].members]

        def led_as_wanted(statuses: dict[NodeId, Status]) -> bool:
            current = leaders_in(statuses)
            return all(current.get(cluster) == node for cluster, node in leaders.items())

        await self.wait(nodes, led_as_wanted, timeout_s)

    async def hold(self, nodes: Iterable[NodeId], span_s: float) -> None:
        """Suspend elections: for ``span_s``, none of ``nodes`` campaigns or steps down. 0 resumes them.

        Raises:
            OperatorError, SecretError: as :meth:`ask`.
        """
        await self.ask(nodes, "hold", span_ms=1_000 * span_s)

    async def reset(
        self, timeout_s: float = RESET_TIMEOUT_S, hold_s: float = 0.0, incarnation: int = 0
    ) -> int:
        """Reset the bank: remove all faults, and give every account its initial balance.

        Each reset starts a new numbered *incarnation* of the bank. Returns that number, once every node has
        switched to it and each cluster has a leader. With ``hold_s``, elections are suspended for that time
        (:meth:`hold`), so that each cluster keeps its first leader even on a busy machine. After restoring a
        backup, pass the number of the restored incarnation as ``incarnation``.

        Raises:
            TimeoutError: a node did not reply or a cluster had no leader in time.
            OperatorError: a node refuses a command.
        """
        try:
            async with asyncio.timeout(timeout_s):
                return await self._reset(list(self._operators), timeout_s, hold_s, incarnation)
        except TimeoutError:
            raise TimeoutError(
                f"the bank was not reset within {timeout_s:g} s: a node is slow, or a cluster has no leader"
            ) from None

    async def _reset(self, nodes: list[NodeId], timeout_s: float, hold_s: float, incarnation: int) -> int:
        statuses = await self.statuses(nodes, timeout_s)
        unreachable = sorted(set(nodes) - statuses.keys())
        if unreachable:
            raise OperatorError(f"nodes {unreachable} do not reply; start them before a reset")
        if not incarnation:
            incarnation = 1 + max(status["incarnation"] for status in statuses.values())
        for name in ("heal", "recover"):
            await asyncio.gather(*(self.call(node, name, timeout_s=timeout_s) for node in nodes))
        reset_args: dict[str, float] = {"incarnation": incarnation}
        if hold_s:
            reset_args["hold_ms"] = 1_000 * hold_s
        await asyncio.gather(*(self.call(node, "reset", timeout_s=timeout_s, **reset_args) for node in nodes))
        await self.wait(nodes, lambda polled: _all_in_incarnation(polled, incarnation, len(nodes)), timeout_s)
        clusters = [cluster.id for cluster in self.topology.clusters if cluster.nodes]
        await self.wait_leaders(clusters, nodes, timeout_s)
        return incarnation


def leaders_in(statuses: dict[NodeId, Status]) -> dict[ClusterId, NodeId]:
    """The leader of each cluster that has one. If several nodes claim to lead, the highest ballot counts."""
    leaders: dict[ClusterId, NodeId] = {}
    for node, status in sorted(statuses.items(), key=lambda item: list(item[1]["ballot"])):
        if status["role"] == "leader" and status["state"] == "up":
            leaders[status["cluster"]] = node
    return leaders


def _all_in_incarnation(statuses: dict[NodeId, Status], incarnation: int, node_count: int) -> bool:
    return len(statuses) == node_count and all(s["incarnation"] >= incarnation for s in statuses.values())
