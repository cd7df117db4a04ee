"""Begins an incarnation, for ``init``, a reset or a restore. docs/protocol/incarnations.md has the reasons.

1. *Ask* the nodes for their incarnations and seals. Each answer has a *ticket*, which expires if the node
   restarts, changes its state or is asked again.
2. *Seal* the nodes, quoting these tickets, and ask again. If too few still hold the seal, withdraw it.
3. Tell the nodes to *begin*. A node that misses this follows the first peer that has begun.

If a command ends before a node has begun, another one can withdraw its seal.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Any, Final

import msgspec

from consensus import project
from consensus.client.errors import ClientError, OperatorError
from consensus.protocol import seals
from consensus.protocol.cluster_list import ClusterList, HeardList, merged
from consensus.protocol.seals import Seal, Standing
from consensus.protocol.shape import difference, shape_of
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId, majority
from consensus.wording import numbered

ASK_TIMEOUT_S: Final = 5.0
WRITE_TIMEOUT_S: Final = 15.0

type Call = Callable[..., Awaitable[Any]]
"""The type of a function that sends an operator's command to a node, such as ``AdminClient.call``.

The function raises OSError or ClientError if the node does not reply, or refuses.
"""


class NoQuorumError(OperatorError):
    """Too few nodes take part to begin a new incarnation, so nothing was changed. ``nodes`` are missing."""

    def __init__(self, message: str, nodes: Collection[NodeId]) -> None:
        super().__init__(message)
        self.nodes = nodes


class UnconfirmedError(OperatorError):
    """Too few nodes have confirmed the start of a new incarnation, or the withdrawal of its seal.

    Either the incarnation has begun, or nodes keep their data and stay stopped until the seal is withdrawn.
    """


class Answer(Standing, frozen=True, kw_only=True):
    """A node's reply to the command ``formation``, which asks for its incarnation, seals and a ticket."""

    ticket: str
    lives: dict[NodeId, int]
    bank: str
    members: str
    shape: dict[str, str]
    lease_ms: float
    node: NodeId | None = None

    def is_from(self, node: NodeId) -> bool:
        """False if another node has answered at the address of ``node``."""
        return self.node in (None, node)


type Answers = Mapping[NodeId, Answer]


class Sealing:
    """One run of ``init``, a reset or a restore, which seals the nodes and begins a new incarnation.

    ``title`` describes the run to anybody who finds the nodes sealed.
    """

    def __init__(
        self, topology: Topology, call: Call, title: str, ask_timeout_s: float = ASK_TIMEOUT_S
    ) -> None:
        self.id = secrets.token_hex(8)
        self.nodes = list(topology.nodes)
        """The nodes that have answered every round of requests so far."""
        self.when_sealed: Callable[[], Awaitable[None]] | None = None
        """A last check, run once the nodes are sealed. If it raises OperatorError, the seal is withdrawn."""
        self.topology = self._file = topology
        """The topology from the file, updated with the bank's own list of clusters once nodes have answered.

        That list goes into the seal.
        """
        self.adopted: ClusterList = ()
        """Retired clusters that a restore adds to the bank's list of clusters."""
        self._heard, self._asked = HeardList(topology), set(self.nodes)
        self._witnesses: set[NodeId] = set()
        """Nodes of retired clusters that are asked too, because some node has a seal that names them."""
        self._call, self._title, self._ask_timeout_s = call, title, ask_timeout_s
        self._lives = {node.id: node.life for node in topology.nodes.values() if node.life}
        self._reasons: dict[NodeId, str] = {}

    async def ask(self) -> dict[NodeId, Answer]:
        """Ask the nodes for their incarnations and seals, and return the answers.

        Raises OperatorError if a node's topology differs, or if the nodes are of two banks.
        """
        answers = await self._ask_until_nothing_is_new()
        if asked := next((node for node, answer in answers.items() if not answer.is_from(node)), None):
            raise OperatorError(  # a restore would give that node the state of another cluster
                f"node {answers[asked].node} answers at the address that this command's topology has for "
                f"node {asked}; use the bank's present file"
            )
        shape = shape_of(self._file) | shape_of(self.topology)  # the file may have clusters to add
        if misfits := [node for node, answer in answers.items() if difference(answer.shape, shape)]:
            raise OperatorError(
                f"{numbered('node', misfits)} started with another topology than this command "
                f"({difference(answers[misfits[0]].shape, shape)}); give both the bank's present file"
            )
        for answer in answers.values():
            for lives in (answer.lives.items(), *(seal.lives for seal in answer.seals)):
                self._lives |= {each: life for each, life in lives if life > self._life_of(each)}
        for node in [node for node in answers if answers[node].lives.get(node, 0) < self._life_of(node)]:
            self._reasons[node] = "it was replaced"
            del answers[node]
        self.nodes = list(answers)
        return answers

    async def _ask_until_nothing_is_new(self) -> dict[NodeId, Answer]:
        """Ask the nodes for their incarnations and seals, and then ask any further clusters that they name.

        This repeats, since a cluster that was added may itself have decided later additions or retirements.
        """
        answers: dict[NodeId, Answer] = {}
        nodes = self.nodes
        while nodes:
            replies = await self._send("formation", self._ask_timeout_s, {node: {} for node in nodes})
            answers |= {node: msgspec.convert(each, Answer, str_keys=True) for node, each in replies.items()}
            if len(banks := {answer.bank for answer in answers.values()} - {""}) > 1:
                raise OperatorError(
                    f"nodes of the banks {' and '.join(sorted(banks))} answer; nothing was done"
                )
            for answer in answers.values():
                if self._heard.hear(answer.incarnation, answer.listed):
                    self.topology = self._heard.topology
            nodes = [node for node in self.topology.nodes if node not in self._asked]
            self._asked.update(nodes)
        retired = {node for cluster in self.topology.retired for node in cluster.members}
        # Another node may have been given the address of a retired one.
        retired -= {node for node in self._witnesses & answers.keys() if answers[node].is_from(node)}
        return {node: answer for node, answer in answers.items() if node not in retired}

    def _life_of(self, node: NodeId) -> int:
        return self._lives.get(node, 0)

    def require_quorums(self, answers: Answers, clusters: Iterable[Cluster] | None = None) -> None:
        """Raise NoQuorumError unless ``answers`` include a quorum of each of ``clusters``, by default all."""
        lacking = [
            cluster
            for cluster in (self.topology.clusters if clusters is None else clusters)
            if not seals.is_quorum(cluster.members, answers)
        ]
        if lacking:
            missing = [node for cluster in lacking for node in cluster.members if node not in answers]
            raise NoQuorumError(
                f"nothing was changed: {numbered('cluster', [cluster.id for cluster in lacking])} must "
                f"answer with a majority of voters, or with every node, and {self._describe(missing)}. "
                "Start what is missing and repeat the command",
                missing,
            )

    def _describe(self, missing: list[NodeId]) -> str:
        first = (self._file.listed_nodes | self.topology.listed_nodes)[missing[0]]
        reason = self._reasons.get(first.id, "it has restarted, or another command has interfered")
        return f"{numbered('node', missing)} cannot take part (node {first.id} on {first.host}: {reason})"

    async def begin(
        self,
        answers: Answers,
        number: int,
        *,
        has_upload: bool = False,
        hold_s: float = 0.0,
        counted: Collection[NodeId] | None = None,
    ) -> None:
        """Seal the nodes that have just given ``answers``, and begin incarnation ``number``.

        Args:
            has_upload: whether the nodes begin with what was uploaded under :attr:`id`.
            hold_s: for how long the new incarnation holds no election.
            counted: the nodes among which the quorums must be, if not among all.

        Raises:
            NoQuorumError, UnconfirmedError, and OperatorError as in :meth:`ask`
        """
        clusters = self.topology.clusters
        self.require_quorums(answers, clusters)
        asked = [node for cluster in clusters for node in cluster.members if node in answers]
        lives, ids = tuple(self._lives.items()), tuple(cluster.id for cluster in clusters)
        listed = merged(self.topology.listed, self.adopted)
        seal = Seal(number, self.id, self._title, has_upload, False, lives, ids, listed)
        self.nodes = await self.put_seal(seal, {node: answers[node] for node in asked})
        try:
            if self.when_sealed is not None:
                await self.when_sealed()
            holders = await self._confirm()
            self.require_quorums(
                {n: holders[n] for n in holders if counted is None or n in counted}, clusters
            )
        except OperatorError as error:
            if missing := await self._withdraw(self.id, asked):
                raise UnconfirmedError(
                    f"no node has begun anew, but some may stay sealed: {self._describe(missing)}. Start "
                    f"what is missing. `{project.command('unseal')}` then frees them, and keeps their data"
                ) from error
            raise
        if len(holders) < sum(len(cluster.members) for cluster in clusters):  # a leader may have a lease
            await asyncio.sleep(max(answer.lease_ms for answer in holders.values()) / 1e3)
        start = {"id": self.id, "hold_ms": 1_000 * hold_s}
        begun = await self.send("begin", dict.fromkeys(holders, start))
        for cluster in clusters:
            missing = [node for node in cluster.members if node not in begun]
            if len(cluster.members) - len(missing) < majority(len(cluster.members)):
                raise UnconfirmedError(
                    f"cluster {cluster.id} may or may not have begun anew: {self._describe(missing)}. Start "
                    f"what is missing. If no node has begun, `{project.command('unseal')}` then frees them"
                )

    async def put_seal(self, seal: Seal, answers: Answers) -> list[NodeId]:
        """Send ``seal`` to the nodes that gave ``answers``. Returns the nodes that have taken it."""
        document = msgspec.to_builtins(seal)
        tickets = {node: {"seal": document, "ticket": answer.ticket} for node, answer in answers.items()}
        return list(await self.send("seal", tickets))

    async def send(self, name: str, arguments: Mapping[NodeId, Mapping[str, Any]]) -> dict[NodeId, Any]:
        """Send a command that may write to the disk. Returns the replies."""
        return await self._send(name, WRITE_TIMEOUT_S, arguments)

    async def _confirm(self) -> Answers:
        """Ask the nodes again, and return the answers of those that still hold this command's seal.

        This proves that all of them held the seal at the same moment. Without it, a node could take the seal,
        lose its disk and vote again before the next node is sealed.
        """
        holders = await self.ask()
        return {node: answer for node, answer in holders.items() if answer.seal(self.id)}

    async def _withdraw(self, id: str, nodes: Collection[NodeId]) -> list[NodeId]:
        """Tell ``nodes`` to drop the seal ``id``. Returns those that did not confirm that they have."""
        replies = await self._send("unseal", self._ask_timeout_s, {node: {"id": id} for node in nodes})
        return [node for node in nodes if node not in replies]

    async def settle(self) -> Callable[[], Awaitable[None]] | None:
        """Withdraw the seals that interrupted commands have left, as :meth:`unseal` does.

        But if an earlier run of this same reset has sealed a quorum of every cluster, return a function that
        finishes that run instead. A run with fewer seals is never finished, since the bank may have been
        serving ever since.
        """
        seen, answers = await self._find_seals()
        if seen and seen[-1].title == self._title:
            holders = {node: answer for node, answer in answers.items() if answer.seal(seen[-1].id)}
            if all(seals.is_quorum(cluster.members, holders) for cluster in self.topology.clusters):
                return lambda: self.begin(answers, seals.next_number(answers.values()), counted=holders)
        await self._withdraw_all(seen, answers)
        return None

    async def unseal(self) -> dict[Seal, str]:
        """Withdraw the seals of commands that no node has begun. The caller has claimed the bank.

        Returns each seal that was found, with the reason why it stays; that is empty if it was withdrawn.
        """
        return await self._withdraw_all(*await self._find_seals())

    async def _find_seals(self) -> tuple[list[Seal], Answers]:
        """The seals that the nodes hold, and the nodes' answers in a second round of asking.

        Asking again invalidates the nodes' earlier tickets, so that no further node can take these seals.
        """
        seen = {seal for answer in (await self.ask()).values() for seal in answer.seals}
        named = {id for seal in seen for id in seal.clusters}
        self._witnesses = {n for each in self.topology.retired if each.id in named for n in each.members}
        self.nodes = sorted({*self.nodes, *self._witnesses})
        return sorted(seen), await self.ask()

    async def _withdraw_all(self, seen: list[Seal], answers: Answers) -> dict[Seal, str]:
        obstacles = {seal: await self._rule_out(seal, answers) for seal in seen}
        for seal in [seal for seal in seen if not obstacles[seal]]:
            if missing := await self._withdraw(seal.id, answers):
                obstacles[seal] = self._describe(missing)
        return obstacles

    async def _rule_out(self, seal: Seal, answers: Answers) -> str:
        """Make sure that no node ever begins the seal's incarnation.

        Returns "" on success, and otherwise a text that says why this is not possible now.
        """
        listed = self.topology.listed
        if any(seals.can_show_void(seal, c) and seals.is_void(seal, c.members, answers) for c in listed):
            return ""
        clusters = [cluster for cluster in listed if cluster.id in seal.clusters]
        if seal.joins:
            return "it adds a cluster, and has stopped no other; run that command again"
        if not clusters or len(clusters) < len(seal.clusters):
            return "it names a cluster that this command's topology lacks"
        members = [node for cluster in clusters for node in cluster.members]
        if not seals.is_revocable(seal, members, answers):
            if missing := [node for node in members if node not in answers]:
                return f"every node must show that it has not begun anew, but {self._describe(missing)}"
            return "a node has begun anew, and the others follow once they are connected to it"
        arguments = {node: {"ticket": answers[node].ticket, "number": seal.number} for node in members}
        revoked = await self._send("revoke", self._ask_timeout_s, arguments)
        missing = [node for node in members if node not in revoked]
        return self._describe(missing) if missing else ""

    async def _send(
        self, name: str, timeout_s: float, arguments: Mapping[NodeId, Mapping[str, Any]]
    ) -> dict[NodeId, Any]:
        async def send(node: NodeId) -> Any:
            try:
                return await self._call(node, name, timeout_s=timeout_s, **arguments[node])
            except (OSError, ClientError) as error:
                self._reasons[node] = str(error)
                return None

        replies = zip(arguments, await asyncio.gather(*map(send, arguments)), strict=True)
        return {node: reply for node, reply in replies if reply is not None}
