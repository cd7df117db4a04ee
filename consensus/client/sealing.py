"""Begins an incarnation, for ``init``, a reset or a restore. docs/protocol/incarnations.md has the reasons.

1. *Ask* the nodes for their incarnations and seals. Each answer has a *ticket*, which expires if the node
   restarts, changes its state or is asked again.
2. *Seal* the nodes, quoting these tickets, and ask again. If too few still hold the seal, withdraw it.
3. Propose "begin" in ballot 0 of the seal's Paxos.
4. Once that is chosen, tell the nodes to *begin*. A node that misses this follows a peer that has begun.

If a command ends early, :meth:`Sealing.unseal` finds or makes the choice in a later ballot.
"""

import asyncio
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec

from consensus import project
from consensus.client.errors import ClientError, OperatorError
from consensus.protocol import seals
from consensus.protocol.cluster_list import ClusterList, HeardList, merged
from consensus.protocol.seals import Acceptors, Choice, Seal, Standing
from consensus.protocol.shape import difference, shape_of
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId, Slot
from consensus.wording import numbered

ASK_TIMEOUT_S: Final = 5.0
WRITE_TIMEOUT_S: Final = 15.0
OUTCOMES: Final = {
    "begin": "That command is now finished: the bank has begun anew, and its former data are gone.",
    "withdraw": "It is withdrawn, and the data are kept.",
}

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

    Either the incarnation has begun, or nodes keep their data and stay stopped until ``unseal`` has run.
    """


class GivenIds(msgspec.Struct, frozen=True):
    """The highest account id that a node knows, and the openings in its log after the applied ``slot``."""

    last_account: AccountId = 0
    slot: Slot = 0
    ahead: tuple[tuple[Slot, str, int], ...] = ()
    """The slot, the transaction and the number of accounts of each opening."""


class Answer(Standing, frozen=True, kw_only=True):
    """A node's reply to the command ``formation``, which asks for its incarnation, seals and a ticket."""

    node: NodeId
    ticket: str
    lives: dict[NodeId, int]
    bank: str
    members: str
    shape: dict[str, str]
    lease_ms: float
    given_ids: GivenIds = GivenIds()


type Answers = Mapping[NodeId, Answer]


class Settled(NamedTuple):
    """What has become of a seal. If ``obstacle`` is not empty, it says why some nodes stay sealed."""

    seal: Seal
    choice: Choice | None
    obstacle: str = ""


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
        self.when_sealed: Callable[[Answers], None] = lambda holders: None
        """A last check of the sealed quorums' answers. If it raises OperatorError, the seal is withdrawn."""
        self.seal: Seal | None = None
        """The seal of this command, from the moment when a node may have it."""
        self.choice: Choice | None = None
        """The choice for that seal, once this command knows it."""
        self.topology = self._file = topology
        """The topology from the file, updated with the bank's own list of clusters once nodes have answered.

        That list goes into the seal.
        """
        self.named = set(topology.cluster_by_id)
        """The clusters that the operator takes the bank to have."""
        self.adopted: ClusterList = ()
        """Retired clusters that a restore adds to the bank's list of clusters."""
        self._heard, self._asked = HeardList(topology), set(self.nodes)
        self._acceptors: ClusterList = ()
        """The clusters of the seal that is being settled. The bank may have retired or forgotten some."""
        self._call, self._title, self._ask_timeout_s = call, title, ask_timeout_s
        self._lives = Counter({node.id: node.life for node in topology.nodes.values() if node.life})
        self._reasons: dict[NodeId, str] = {}

    async def ask(self) -> dict[NodeId, Answer]:
        """Ask the nodes for their incarnations and seals, and return the answers.

        Raises OperatorError if a node's topology differs, or if the nodes are of two banks.
        """
        answers = await self._ask_until_nothing_is_new()
        if asked := next((node for node, answer in answers.items() if answer.node != node), None):
            raise OperatorError(  # a restore would give that node the state of another cluster
                f"node {answers[asked].node} answers at the address that this command's topology has for "
                f"node {asked}; use the bank's present file"
            )
        named = self._file.with_clusters(merged(self._file.listed, self._acceptors))
        shape = shape_of(named) | shape_of(self.topology)  # the file may have clusters to add
        if misfits := [node for node, answer in answers.items() if difference(answer.shape, shape)]:
            raise OperatorError(
                f"{numbered('node', misfits)} started with another topology than this command "
                f"({difference(answers[misfits[0]].shape, shape)}); give both the bank's present file"
            )
        for answer in answers.values():
            for lives in (answer.lives, *(dict(seal.lives) for seal in answer.seals)):
                self._lives |= Counter(lives)  # keeps the higher life
        for node in [node for node in answers if answers[node].lives.get(node, 0) < self._lives[node]]:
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
            answers |= _answers(await self.send("formation", {n: {} for n in nodes}, self._ask_timeout_s))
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
        acceptors = {node for cluster in self._acceptors for node in cluster.members}
        retired -= {node for node in acceptors & answers.keys() if answers[node].node == node}
        return {node: answer for node, answer in answers.items() if node not in retired}

    def require_quorums(self, answers: Answers, clusters: Iterable[Cluster] | None = None) -> None:
        """Raise NoQuorumError unless ``answers`` include a quorum of each of ``clusters``, by default all."""
        lacking = [
            cluster
            for cluster in (self.topology.clusters if clusters is None else clusters)
            if not seals.is_quorum(cluster.members, answers)
        ]
        if lacking:
            missing = [node for cluster in lacking for node in cluster.members if node not in answers]
            is_formed = any(answer.incarnation for answer in answers.values()) or not answers
            quorum = "a majority of voters, or with every node" if is_formed else "every node"
            raise NoQuorumError(
                f"nothing was changed: {numbered('cluster', [cluster.id for cluster in lacking])} must "
                f"answer with {quorum}, and {self._missing(missing, ())}. "
                "Start what is missing and repeat the command",
                missing,
            )

    def _require_no_other_cluster(self, answers: Answers) -> None:
        """Raise NoQuorumError if a cluster that this command would not stop may be serving."""
        ids = self.topology.cluster_by_id
        sealed = [node for node, own in answers.items() if seals.left_out(ids, [own])]
        forgotten = seals.may_be_forgotten(self.named, self.topology, answers)
        if others := {*seals.left_out(ids, answers.values()), *forgotten}:
            edit = "take that out of the file, or set its `retired_into` there if it has retired"
            remedy = f"empty {numbered('node', sealed)} too" if sealed else edit
            raise NoQuorumError(
                f"nothing was changed: {numbered('cluster', others)} may still serve, although the nodes do "
                f"not list that. Start every node, run `{project.command('unseal')}` with the present "
                "topology file, and repeat the command. Only if that cannot be done, see to it that the "
                f"nodes of {numbered('cluster', others)} have no data, and {remedy}",
                [],
            )

    def _missing(self, nodes: Iterable[NodeId], present: Collection[NodeId]) -> str:
        """Say which of ``nodes`` are not ``present``, and why; "" if all are."""
        if not (missing := [node for node in nodes if node not in present]):
            return ""
        known = (*self._acceptors, *self._file.listed, *self.topology.listed)
        first = {node.id: node for cluster in known for node in cluster.nodes}[missing[0]]
        reason = self._reasons.get(first.id, "it has restarted, or another command has interfered")
        return f"{numbered('node', missing)} cannot take part (node {first.id} on {first.host}: {reason})"

    async def begin(
        self, answers: Answers, number: int, *, has_upload: bool = False, hold_s: float = 0.0
    ) -> None:
        """Seal the nodes that have just given ``answers``, and begin incarnation ``number``.

        Args:
            has_upload: whether the nodes begin with what was uploaded under :attr:`id`.
            hold_s: for how long the new incarnation holds no election.

        Raises:
            NoQuorumError, UnconfirmedError, and OperatorError as in :meth:`ask`
        """
        clusters = self.topology.clusters
        self.require_quorums(answers, clusters)
        acceptors = [cluster.members for cluster in clusters]
        members = list(chain(*acceptors))
        asked = {node: answers[node] for node in members if node in answers}
        lives, ids = tuple(self._lives.items()), tuple(cluster.id for cluster in clusters)
        self._require_no_other_cluster(asked)
        listed = merged(self.topology.listed, self.adopted)
        seal = Seal(number, self.id, self._title, has_upload, False, lives, ids, listed, is_voted_on=True)
        self.seal = seal
        self.nodes = await self.put_seal(seal, asked)
        try:
            holders = await self._confirm()
            self.require_quorums(holders, clusters)
            self.when_sealed(holders)
        except OperatorError as error:
            self.choice = "withdraw"  # it needs no vote, since nobody has proposed "begin"
            if missing := await self._withdraw(seal, asked):
                raise UnconfirmedError(
                    f"no node has begun anew, but some may stay sealed: {missing}. Start "
                    f"what is missing. `{project.command('unseal')}` then frees them, and keeps their data"
                ) from error
            raise
        accepted = await self._vote(seal, holders, 0, "begin")
        if not seals.is_chosen("begin", acceptors, accepted):
            raise UnconfirmedError(
                f"it is open whether the bank begins anew: {self._missing(members, accepted)}. Start what "
                f"is missing. `{project.command('unseal')}` then finishes this command or withdraws it"
            )
        self.choice = "begin"
        if obstacle := await self._announce_beginning(seal, acceptors, holders, hold_s):
            raise UnconfirmedError(
                f"the bank will begin anew, but {obstacle}. Start what is missing. If nodes stay sealed, "
                f"`{project.command('unseal')}` finishes this command"
            )

    async def put_seal(self, seal: Seal, answers: Answers) -> list[NodeId]:
        """Send ``seal`` to the nodes that gave ``answers``. Returns the nodes that have taken it."""
        document = msgspec.to_builtins(seal)
        tickets = {node: {"seal": document, "ticket": answer.ticket} for node, answer in answers.items()}
        return list(await self.send("seal", tickets))

    async def _confirm(self) -> Answers:
        """Ask the nodes again, and return the answers of those that still hold this command's seal.

        This proves that all of them held the seal at the same moment. Without it, a node could take the seal,
        lose its disk and vote again before the next node is sealed.
        """
        holders = await self.ask()
        return {node: answer for node, answer in holders.items() if answer.seal(self.id)}

    async def _vote(self, seal: Seal, answers: Answers, ballot: int, choice: Choice | None) -> Answers:
        """Have nodes promise ``ballot``, or accept ``choice`` in it. Returns the answers of those that do."""
        request = {"seal": msgspec.to_builtins(seal), "ballot": ballot, "choice": choice}
        replies = await self.send("vote", {n: request | {"ticket": answers[n].ticket} for n in answers})
        return _answers(replies) if seals.is_round_valid(seal, answers, replies) else {}

    async def _announce_beginning(
        self, seal: Seal, acceptors: Acceptors, answers: Answers, hold_s: float = 0.0
    ) -> str:
        """Tell the seal's holders to begin; latecomers follow them. Returns who is missing, or ""."""
        # A leader that has missed the seal may still have a lease.
        await asyncio.sleep(max(answer.lease_ms for answer in answers.values()) / 1e3)
        begun = await self.send("begin", {n: {"id": seal.id, "hold_ms": 1_000 * hold_s} for n in answers})
        latecomers = [node for node, own in answers.items() if own.votes and own.highest < seal.number]
        present = [*begun, *latecomers]
        return (
            "" if seals.is_chosen("begin", acceptors, present) else self._missing(chain(*acceptors), present)
        )

    async def _withdraw(self, seal: Seal, nodes: Collection[NodeId]) -> str:
        """Tell ``nodes`` that "withdraw" is chosen. Returns who is missing, or ""."""
        request = {"id": seal.id, "number": seal.number}
        replies = await self.send("unseal", dict.fromkeys(nodes, request), self._ask_timeout_s)
        return self._missing(nodes, replies)

    async def unseal(self) -> list[Settled]:
        """Finish or withdraw the commands that have left seals. The caller has claimed the bank.

        The latest seal comes first. If its incarnation begins, the earlier seals end with the old one.
        """
        found = {seal.id: seal for answer in (await self.ask()).values() for seal in answer.seals}
        results = []
        for seal in sorted(found.values(), reverse=True):
            results.append(await self.settle(seal))
            if results[-1].choice == "begin":
                break
        return results

    async def settle(self, seal: Seal) -> Settled:
        """Find or make the choice for ``seal``, and tell the nodes."""
        if seal.joins:
            return Settled(seal, None, "it adds a cluster, and has stopped no other; run that command again")
        by_id = self.topology.listed_by_id | {cluster.id: cluster for cluster in seal.listed}
        clusters = self._acceptors = tuple(by_id[id] for id in seal.clusters if id in by_id)
        if not clusters or len(clusters) < len(seal.clusters):  # a seal of release 0.11 has no list
            return Settled(seal, None, "it names a cluster that this command's topology lacks")
        acceptors = [cluster.members for cluster in clusters]
        self.nodes = sorted({*self.nodes, *chain(*acceptors)})
        answers = await self.ask()
        choice = seals.known_choice(seal, answers.values()) or await self._choose(seal, acceptors, answers)
        if choice == "begin":
            return Settled(seal, choice, await self._announce_beginning(seal, acceptors, answers))
        if choice == "withdraw":
            return Settled(seal, choice, await self._withdraw(seal, answers))
        if not any(answer.incarnation for answer in answers.values()):  # empty nodes do not vote
            return Settled(seal, None, "no node that answers has data to keep; run that command again")
        obstacle = "too many nodes have lost their disks, or another command has interfered"
        return Settled(seal, None, self._missing(chain(*acceptors), answers) or obstacle)

    async def _choose(self, seal: Seal, acceptors: Acceptors, answers: Answers) -> Choice | None:
        """Run one ballot of the seal's Paxos. Returns None if too few nodes take part."""
        acceptors = [*acceptors, *seals.later_clusters(seal, self.topology.clusters, answers)]
        ballot = 1 + max((answer.vote(seal.id).promised for answer in answers.values()), default=0)
        asked = {node: answers[node] for node in seals.to_ask(seal, acceptors, answers)}
        promised = await self._vote(seal, asked, ballot, None)
        choice = seals.proposal(acceptors, {node: answer.vote(seal.id) for node, answer in promised.items()})
        if choice and seals.is_chosen(choice, acceptors, await self._vote(seal, promised, ballot, choice)):
            return choice
        return None

    async def send(
        self, name: str, arguments: Mapping[NodeId, Mapping[str, Any]], timeout_s: float = WRITE_TIMEOUT_S
    ) -> dict[NodeId, Any]:
        """Send each node its command, and return the replies of those that carry it out."""

        async def send(node: NodeId) -> Any:
            try:
                return await self._call(node, name, timeout_s=timeout_s, **arguments[node])
            except (OSError, ClientError) as error:
                self._reasons[node] = str(error)
                return None

        replies = zip(arguments, await asyncio.gather(*map(send, arguments)), strict=True)
        return {node: reply for node, reply in replies if reply is not None}


def _answers(replies: Mapping[NodeId, Any]) -> dict[NodeId, Answer]:
    return {node: msgspec.convert(reply, Answer, str_keys=True) for node, reply in replies.items()}
