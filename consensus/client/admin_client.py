"""A client that administers a whole bank: it queries the nodes, waits for a state, and resets the bank.

It sends *operator commands*, such as ``status`` (see docs/protocol/operator-commands.md). An
:class:`Operator` is the connection that carries these commands to one node.
"""

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, Self

from consensus.client.errors import OperatorError, SecretError
from consensus.client.exclusive import Claim
from consensus.client.operator import CALL_TIMEOUT_S, Operator
from consensus.client.outage import SECRET_REFUSED
from consensus.client.sealing import Sealing
from consensus.net.releases import is_mismatch
from consensus.protocol.births import births_in
from consensus.protocol.cluster_list import HeardList
from consensus.protocol.faults import ENDING
from consensus.protocol.messages.control import Welcome
from consensus.protocol.seals import next_number
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, ClusterId, NodeId
from consensus.wording import numbered

POLL_S: Final = 0.01
RESET_TIMEOUT_S: Final = 15.0
ASK_TIMEOUT_S: Final = 1.0
CLAIM_TIMEOUT_S: Final = 2.0
SLOW_TIMEOUT_S: Final = 20.0
"""How long to wait for the first answer from nodes that are slow to connect, as on a busy machine.

It allows three attempts to connect, each of which waits twice as long as the one before.
"""

Status = dict[str, Any]
"""A node's reply to the ``status`` command."""
type Ask = Callable[..., Coroutine[Any, Any, Any]]
"""The type of a function like :meth:`AdminClient.ask_one`: ``await ask(node, command, **arguments)``.

It returns the body of the reply, or None if no reply came.
"""


class AdminClient:
    """Sends operator commands to the nodes. The connection to each node is opened on first use.

    The attribute ``topology`` is updated when nodes report that clusters were added or retired.
    """

    def __init__(self, topology: Topology, secret: str) -> None:
        self.topology = self._file = topology
        self.bank = ""
        """The bank identity that most nodes have reported.

        Lists of clusters from any other bank are ignored.
        """
        self._secret = secret
        self._heard = HeardList(topology)
        self._welcomes: dict[NodeId, Welcome] = {}
        self._operators: dict[NodeId, Operator] = {}
        self._nodes: dict[NodeId, Node] = {}
        """The nodes of the topology file and of the bank's own list of clusters, except retired ones."""
        self._follow(topology)
        self._claim = Claim(self._ask_about_claim)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await asyncio.gather(*(operator.close() for operator in self._operators.values()))
        self._welcomes.clear()

    def _on_welcome(self, node: NodeId, welcome: Welcome) -> None:
        self._welcomes[node] = welcome
        present = [each for id, each in self._welcomes.items() if not self._operators[id].failure]
        banks = [each.affiliation.bank for each in present if each.clusters]
        if (bank := max([self.bank, *banks], key=banks.count)) != self.bank:
            if self.bank:
                self._heard.forget()
            self.bank = bank
        for each in present:
            if each.affiliation.bank == bank and self._heard.hear(
                each.incarnation, each.clusters, each.places
            ):
                self._follow(self._heard.topology)

    def _follow(self, topology: Topology) -> None:
        self.topology = topology
        for id, node in topology.listed_nodes.items():
            if id in self._operators:
                self._operators[id].move(node.host, node.port)
            else:
                hear = partial(self._on_welcome, id)
                self._operators[id] = Operator(
                    node.host, node.port, self._secret, on_welcome=hear, tls=node.tls
                )
            self._nodes.pop(id, None)
        self._nodes |= topology.nodes

    async def follow(self, timeout_s: float = CLAIM_TIMEOUT_S) -> Topology:
        """Connect to every node that the file or a node names, and return the bank's present topology.

        A node whose replacement has not started stays in it, since that node may still vote.
        """
        tried: set[NodeId] = set()
        while nodes := self._nodes.keys() - tried:
            tried |= nodes
            if not any(await asyncio.gather(*(self._operators[node].answers(timeout_s) for node in nodes))):
                await self._wait_for_slow(nodes)
        # If a majority of a cluster was replaced, the new nodes know no bank until it is restored.
        ours = [each for each in self._welcomes.values() if each.affiliation.bank in ("", self.bank)]
        lives = [pair for each in ours for pair in (each.lives or {}).items()]
        lives += [(own.node, own.life) for each in ours for own in each.places if own.node == each.node]
        if running := self._heard.drop_plans(dict(sorted(lives))):  # keeps each node's highest life
            self._follow(self._heard.topology)
            for operator in (self._operators[node.id] for node in running):
                if not await operator.answers(0):
                    await operator.close()  # or it would wait for the planned address to time out
                    await operator.answers(timeout_s)
        return self.topology

    async def _wait_for_slow(self, nodes: Iterable[NodeId]) -> None:
        """If no node has ever answered, wait longer for one of ``nodes`` that has not failed to connect.

        The machine may only be busy.
        """
        slow = [] if self._welcomes else [node for node in nodes if not self._operators[node].failure]
        calls = [asyncio.create_task(self.ask_one(node, "clock", timeout_s=SLOW_TIMEOUT_S)) for node in slow]
        try:
            if calls:
                await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for call in calls:
                call.cancel()

    async def _ask_all(self, name: str, timeout_s: float, **args: Any) -> dict[NodeId, Any]:
        """Like :meth:`ask`, for all nodes in service, including those that only the answers reveal."""
        asked = set(self._nodes)
        replies = await self.ask(self._nodes, name, timeout_s=timeout_s, **args)
        while nodes := self._nodes.keys() - asked:
            asked |= nodes
            replies |= await self.ask(nodes, name, timeout_s=timeout_s, **args)
        return {node: reply for node, reply in replies.items() if node in self.topology.nodes}

    def operator(self, node: NodeId) -> Operator:
        """The connection to one node, which this client will close."""
        return self._operators[node]

    async def call(self, node: NodeId, name: str, *, timeout_s: float = CALL_TIMEOUT_S, **args: Any) -> Any:
        """Send the command ``name`` to one node and return the body of its reply.

        Raises:
            OperatorError: the topology has no such node.
            TimeoutError, ConnectionError, OperatorError: see :meth:`Operator.call`.
        """
        if node not in self._operators:
            raise OperatorError("this command's topology file lacks that node")
        return await self._operators[node].call(name, timeout_s=timeout_s, **args)

    async def ask(
        self, nodes: Iterable[NodeId], name: str, *, timeout_s: float = CALL_TIMEOUT_S, **args: Any
    ) -> dict[NodeId, Any]:
        """Send a command to several nodes concurrently. The result omits the nodes that did not reply.

        Raises:
            OperatorError: a node refuses the command; or none replies, and one has another protocol.
            SecretError: no node replies, and at least one node rejects the secret.
        """
        node_ids = list(nodes)
        calls = (self._call_or_none(node, name, timeout_s, args) for node in node_ids)
        replies_or_none = await asyncio.gather(*calls)
        replies = {
            node: reply for node, reply in zip(node_ids, replies_or_none, strict=True) if reply is not None
        }
        if not replies and any(self._operators[node].secret_refused for node in node_ids):
            raise SecretError(SECRET_REFUSED)
        if not replies:
            self._require_same_protocol(node_ids)
        return replies

    def _require_same_protocol(self, nodes: Iterable[NodeId]) -> None:
        failures = [self._operators[node].failure for node in nodes]
        if all(failures) and (mismatch := next(filter(is_mismatch, failures), "")):
            raise OperatorError(mismatch)

    async def _call_or_none(self, node: NodeId, name: str, timeout_s: float, args: dict[str, Any]) -> Any:
        try:
            return await self.call(node, name, timeout_s=timeout_s, **args)
        except TimeoutError, ConnectionError, SecretError:
            return None

    async def ask_one(self, node: NodeId, name: str, *, timeout_s: float = ASK_TIMEOUT_S, **args: Any) -> Any:
        """Send a command to one node. Returns None if the node does not reply or refuses the command."""
        try:
            return await self._call_or_none(node, name, timeout_s, args)
        except OperatorError:
            return None

    async def _ask_about_claim(self, node: NodeId, name: str, **args: str) -> Any:
        if name == "unclaim" and self._operators[node].failure:  # the claim has ended with the connection
            return None
        return await self.ask_one(node, name, timeout_s=CLAIM_TIMEOUT_S, **args)

    @asynccontextmanager
    async def exclusive(self, title: str) -> AsyncIterator[int]:
        """Lock out other backups, restores, resets and rollouts for the duration of the block.

        ``title`` describes this command in the error that the others get.

        Raises:
            BankBusyError: one of those is using the bank.
            OperatorError: no node answers, and one has another protocol.
        """
        title = f"{title} (process {os.getpid()} on {socket.gethostname()})"
        async with self._claim.held(self._nodes, title) as incarnation:
            self._require_same_protocol(self._nodes)
            yield incarnation

    async def statuses(
        self, nodes: Iterable[NodeId] | None = None, timeout_s: float = 1.0
    ) -> dict[NodeId, Status]:
        """The status of every node (or of ``nodes``) that replies."""
        if nodes is None:
            return await self._ask_all("status", timeout_s)
        return await self.ask(nodes, "status", timeout_s=timeout_s)

    async def owner(self, account: AccountId) -> ClusterId | None:
        """The cluster that owns an account now; None when there is no such account.

        Raises:
            OperatorError, SecretError: see :meth:`ask`.
        """
        if not 1 <= account <= ACCOUNTS_MAX:
            return None
        # A node's shard map has a row (account, cluster, epoch) for each account that has moved. Ask every
        # node for the one row that could be this account's, and merge the rows.
        replies = await self._ask_all("map", ASK_TIMEOUT_S, after=account - 1, limit=1)
        shard_map = ShardMap(self.topology)
        for reply in replies.values():
            shard_map.learn_births(births_in(reply))
            for row in reply["rows"]:
                shard_map.update(*row)
        return shard_map.owner(account)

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
        """Wait until each of ``clusters`` has a leader, and return the leaders.

        Only the nodes in ``among`` are polled, so the leaders must be among them.

        Raises:
            TimeoutError: a cluster had no leader in time.
        """
        wanted_clusters = set(clusters)
        nodes = [node for node in among if self.topology.cluster_by_node[node].id in wanted_clusters]
        statuses = await self.wait(
            nodes, lambda polled_statuses: wanted_clusters.issubset(leaders_in(polled_statuses)), timeout_s
        )
        return leaders_in(statuses)

    async def wait_led_by(self, leaders: Mapping[ClusterId, NodeId], timeout_s: float) -> None:
        """Wait until each cluster in ``leaders`` is led by the node given for it.

        Raises:
            TimeoutError: a cluster did not get that leader in time.
        """
        nodes = [node for cluster in leaders for node in self.topology.cluster_by_id[cluster].members]

        def has_wanted_leaders(statuses: dict[NodeId, Status]) -> bool:
            current_leaders = leaders_in(statuses)
            return all(current_leaders.get(cluster) == node for cluster, node in leaders.items())

        await self.wait(nodes, has_wanted_leaders, timeout_s)

    async def hold(self, nodes: Iterable[NodeId], span_s: float) -> None:
        """Suspend elections: for ``span_s`` seconds, none of ``nodes`` campaigns or steps down.

        A ``span_s`` of 0 ends the suspension.

        Raises:
            OperatorError, SecretError: see :meth:`ask`.
        """
        await self.ask(nodes, "hold", span_ms=1_000 * span_s)

    async def reset(self, timeout_s: float = RESET_TIMEOUT_S, hold_s: float = 0.0) -> int:
        """Reset the bank: remove all faults, and give every account its initial balance.

        Returns the new incarnation once every node that has answered votes in it and each cluster has a
        leader. That is its first leader, if that node has answered.

        Args:
            timeout_s: how long to wait for that. A node gets a third of it to answer.
            hold_s: suspend elections for this long (see :meth:`hold`), so that each cluster keeps its first
                leader even on a busy machine. That needs every node; otherwise majorities are enough.

        Raises:
            TimeoutError: the bank was reset, but a cluster has no leader.
            OperatorError: too few nodes answer, or another operator's command is using the bank.
        """
        async with self.exclusive("A reset"):
            sealing = Sealing(self.topology, self.call, "A reset", timeout_s / 3)
            answers = await sealing.ask()
            if not answers:
                await self.statuses()  # raises if the secret or the release is the cause
            if hold_s and (silent := sorted(self.topology.nodes.keys() - answers.keys())):
                raise OperatorError(
                    f"this reset needs every node; no reply came from {numbered('node', silent)}"
                )
            sealing.require_quorums(answers)
            return await self.begin_anew(sealing, timeout_s, hold_s=hold_s)

    async def begin_anew(
        self,
        sealing: Sealing,
        timeout_s: float,
        *,
        above: int = 0,
        has_upload: bool = False,
        hold_s: float = 0.0,
    ) -> int:
        """Begin a new incarnation on the nodes that have answered ``sealing``, and return its number.

        This is the second half of :meth:`reset` and of a restore. It removes all faults first. At the end, it
        waits until these nodes vote and each cluster has a leader.
        """
        # ``heal`` clears a node's link faults, and the others end its simulated outages.
        for command in ("heal", *(action.name for action in ENDING.values() if not action.is_on_process)):
            await self.ask(sealing.nodes, command)
        answers = await sealing.ask()
        sealing.named.update(self._file.cluster_by_id)
        incarnation = next_number(answers.values(), above)
        await sealing.begin(answers, incarnation, has_upload=has_upload, hold_s=hold_s)

        def is_ready(statuses: dict[NodeId, Status]) -> bool:
            voters = {
                node: status
                for node, status in statuses.items()
                if status["incarnation"] >= incarnation and status["role"] != "learner"
            }
            # A node that has missed the seal is not asked, but can win an election.
            led = set(leaders_in(voters)) | {
                status["cluster"]
                for status in voters.values()
                if status["ballot"][0] > 1 and status["leader"] not in (0, *sealing.nodes)
            }
            return len(voters) == len(statuses) and led == self.topology.cluster_by_id.keys()

        try:
            await self.wait(sealing.nodes, is_ready, timeout_s)
        except TimeoutError:
            raise TimeoutError(
                f"the bank has begun anew, but after {timeout_s:g} s a node or a leader is still missing"
            ) from None
        return incarnation


def leaders_in(statuses: dict[NodeId, Status]) -> dict[ClusterId, NodeId]:
    """The leader of each cluster that has one. If several nodes claim to lead, the highest ballot counts."""
    leaders: dict[ClusterId, NodeId] = {}
    for node in sorted(statuses, key=lambda node: list(statuses[node]["ballot"])):
        status = statuses[node]
        if status["role"] == "leader" and status["state"] == "up":
            leaders[status["cluster"]] = node
    return leaders
