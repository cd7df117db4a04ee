"""Exhaustive search of how a reset or ``init`` begins an incarnation, by the rules of ``protocol/seals.py``.

A *command* is one run of a reset, of ``init`` or of ``unseal``. A restore differs only in its number, and a
reset of release 0.12 begins without a vote. The clusters' logs are left out: a cluster *serves* while a
majority of it votes in one incarnation and is not sealed. A command or a node may stop for good after any
step. A message may arrive at any later time, and repeatedly. Nodes lose their disks, one at a time, and the
host of a replaced node may return with its disk.

Invariants of every state:

* a seal has one choice, and no further ``unseal`` would propose another, whichever nodes it reaches;
* no node begins an incarnation if an older one has served since its command confirmed its seals;
* two commands do not begin incarnations with the same number;
* a node that has lost its disk does not begin an incarnation as a voter if it had voted in it before;
* latecomers, who lack the incarnation's initial state, are a minority of their cluster;
* once a replacement votes, the voters that would still count the replaced host are a minority;
* ``init`` erases no bank that has served;
* the bank recovers without a further reset, once every node is up and ``unseal`` has run.

The order of a command's steps, lives, and the way a learner regains its vote are modelled, not the real code.
Uploads and leases are left out. Only a cluster that serves can renew a lease, so by the second invariant one
wait before the first beginning outlasts them all. ``list_search.py`` covers the list of clusters in detail.
"""

from collections.abc import Callable, Collection, Hashable, Iterator, Mapping
from enum import IntEnum, auto
from functools import cache, reduce
from itertools import chain, combinations, permutations
from typing import Any, Final, Literal, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from consensus.protocol import seals, topology
from consensus.protocol.seals import Choice, Seal, Standing
from consensus.protocol.types import NodeId, majority
from consensus.simulation.breadth_first import BreadthFirstSearch, Found, Step
from consensus.simulation.small_world import ViolationError

SAFEGUARDS: Final = (
    "ticket",
    "vote-ticket",
    "quorum",
    "confirm",
    "vote",
    "promise",
    "lives",
    "seal-lives",
    "gossip",
    "tell",
)
"""The steps and checks outside ``protocol/seals.py`` that a search can leave out, to show their need."""
_SILENT: Final = Standing(-1, votes=False)
_NOBODY: Final = -1
_VOTER, _LEARNER, _EMPTY = Standing(1, votes=True), Standing(1, votes=False), Standing(0, votes=False)
_THREE: Final = (_VOTER,) * 3
_CHANGING: Final = ((_EMPTY,), _THREE)
_ADDED: Final = topology.Cluster(0, (topology.Node(0, "", 0),), 1, 0, enrolled_by="addition")
_HEIR: Final = topology.Cluster(1, tuple(topology.Node(id, "", 0) for id in (1, 2, 3)), 1, 1)
_WITHOUT_FIRST: Final = topology.Topology((_HEIR,), 0, retired=(replace(_ADDED, retired_into=1),))


class Phase(IntEnum):
    ASKING = auto()
    SEALING = auto()
    CONFIRMING = auto()
    PROMISING = auto()
    PROPOSING = auto()
    DONE = auto()


class Scope(NamedTuple):
    """The bank, the operator's commands and the faults of one search."""

    clusters: tuple[tuple[Standing, ...], ...]
    commands: tuple[Literal["reset", "restore", "old reset", "init", "unseal"], ...]
    losses: int = 1
    """How many times a node may lose its disk."""
    is_confirmed: bool = False
    """Whether the search starts where the first command has confirmed its seal, which a voter has missed."""
    replaces: bool = False
    """Whether the first disk is lost with its host, which is replaced, and may return."""
    retires: bool = False
    """Whether the last cluster may retire and be switched off."""
    change: Literal["", "addition", "retirement"] = ""
    """What the second cluster has chosen for the first, but not yet stored. The first is one empty node.

    To keep such a search small, a command starts only once the one before has confirmed its seal. With a
    retirement, it also waits for the losses, which may be a majority, but spare nodes that have begun anew.
    """


SCOPES: Final = {
    "two-resets": Scope((_THREE,), ("reset", "reset")),
    "reset-of-two-clusters": Scope((_THREE, (_VOTER,)), ("reset",)),
    "reset-of-five": Scope(((_VOTER,) * 5,), ("reset",)),
    "reset-withdrawn": Scope((_THREE,), ("reset", "unseal")),
    "two-clusters-withdrawn": Scope((_THREE, (_VOTER,)), ("reset", "unseal"), 1, True, retires=True),
    "two-unseals": Scope((_THREE,), ("reset", "unseal", "unseal"), losses=0, is_confirmed=True),
    "reset-over-a-seal": Scope((_THREE,), ("reset", "reset"), is_confirmed=True),
    "lost-disks": Scope((_THREE,), ("reset", "unseal"), losses=2, is_confirmed=True),
    "host-returns": Scope((_THREE,), ("reset", "unseal"), 2, True, replaces=True),
    "reset-after-replacing": Scope((_THREE,), ("reset",), replaces=True),
    "lost-majority": Scope(((_VOTER, _LEARNER, _EMPTY),), ("reset", "unseal")),
    "seal-of-0.12": Scope((_THREE,), ("old reset", "unseal"), replaces=True),
    "added-under-0.12": Scope(_CHANGING, ("old reset", "unseal"), change="addition"),
    "retired-under-0.12": Scope((*_CHANGING, (_VOTER,)), ("old reset",), retires=True, change="addition"),
    "resets-while-adding": Scope(_CHANGING, ("reset", "reset"), losses=0, change="addition"),
    "resets-while-retiring": Scope(_CHANGING, ("reset", "reset"), losses=0, change="retirement"),
    "retire-and-forget": Scope(_CHANGING, ("reset", "reset"), 2, True, change="retirement"),
    "two-inits": Scope(((_EMPTY,) * 3,), ("init", "init")),
}


class Command(Struct, frozen=True):
    """One command. Those of its fields that come after ``choice`` belong to the seal that it has made."""

    phase: Phase = Phase.ASKING
    seal: Seal = Seal(0, "")
    acceptors: tuple[tuple[NodeId, ...], ...] = ()
    ballot: int = 0
    has_heard_of_life: bool = False
    choice: Choice | None = None
    """What it proposes."""
    chosen: Choice | None = None
    """What some command has announced as chosen. Any node may hear of that at any later time."""
    begun_in: frozenset[int] = frozenset()
    """The clusters in which a voter has begun this incarnation, and may tell the other members."""
    is_confirmed: bool = False
    is_outlived: bool = False
    """Whether a cluster has served in an earlier incarnation since the seal was confirmed."""


class Host(Struct, frozen=True, order=True):
    """What a node loses when its host is lost."""

    own: Standing
    ticket: int = _NOBODY
    """The index of the command that has the node's valid ticket."""
    is_latecomer: bool = False
    is_replaced: bool = False
    knows_life: bool = False
    """Whether it knows that a node was replaced."""


_NO_ANSWER: Final = Host(_SILENT)


class Node(Struct, frozen=True, order=True):
    """A node, and what others know of it. So states that differ only in the nodes' ids can count as equal."""

    cluster: int
    host: Host
    answers: tuple[Host, ...]
    """For each command, the node's answer in the present round, and whether a replaced host gave it."""
    is_addressed: tuple[bool, ...]
    """For each command, whether its present round goes to this node."""
    other_hosts: tuple[Host, ...] = ()
    forgotten: int = 0
    """The incarnation in which this node was a voter when it lost its disk; 0 if there is none."""
    has_begun_again: bool = False
    told_learner: int = 0
    """The incarnation in which it has answered its cluster's learner as a voter; 0 if it has not."""


class State(Struct, frozen=True):
    nodes: tuple[Node, ...]
    commands: tuple[Command, ...]
    served: frozenset[int] = frozenset()
    """The incarnations in which a cluster has served."""
    losses: int = 0


class SealSearch(BreadthFirstSearch[State]):
    """Searches all orders in which commands and nodes can act. An action yields the next state."""

    _violation = ViolationError

    def __init__(
        self, name: str, on_progress: Callable[[Found], None] = lambda found: None, without: str = ""
    ) -> None:
        super().__init__(name, on_progress)
        self._scope, self._without = SCOPES[name], without
        self._cluster_of = [c for c, members in enumerate(self._scope.clusters) for _ in members]
        self._members = [
            tuple(node for node, own in enumerate(self._cluster_of) if own == cluster)
            for cluster in range(len(self._scope.clusters))
        ]
        self._next: dict[Step, State] = {}
        self._is_recoverable, self._proposals = cache(self._recovers), cache(self._possible_proposals)

    def _first_state(self) -> State:
        count = len(self._scope.commands)
        standings = [own for members in self._scope.clusters for own in members]
        nodes = (
            Node(cluster, Host(own), (_NO_ANSWER,) * count, (True,) * count)
            for cluster, own in zip(self._cluster_of, standings, strict=True)
        )
        state = self._with_served(State(tuple(nodes), (Command(),) * count))
        while self._scope.is_confirmed and not state.commands[0].is_confirmed:
            for me in sorted(set(range(len(standings))) - {1 if self._scope.change else 0}):
                state = next(self._answers(state, me, 0))
            state = next(self._goes_on(state, 0))
        return state

    def _key(self, state: State) -> Hashable:
        return tuple(sorted(state.nodes)), state.commands, state.served, state.losses

    def _possible_steps(self, state: State) -> Iterator[Step]:
        self._next = {}

        def add(node: int, action: Callable[..., Iterator[State]], *arguments: int, of: str = "") -> None:
            for then in action(state, *arguments):
                self._next[Step(node, action.__name__.strip("_").replace("_", " ") + of, False)] = then

        for index, kind in enumerate(self._scope.commands):
            name = f" ({kind} {index + 1})"
            add(0, self._goes_on, index, of=name)
            add(0, self._gives_up, index, of=name)
            for me in range(len(state.nodes)):
                for action in (self._answers, self._takes_a_late_seal, self._learns_the_choice):
                    add(me + 1, action, me, index, of=name)
            if (kind == "old reset" or self._scope.change) and not state.commands[index].is_confirmed:
                break  # nobody can begin before this point, and an upgrade ends an old reset
            if self._scope.change == "retirement" and state.losses < self._scope.losses:
                break
        for me in range(len(state.nodes)):
            for act in (self._loses_its_disk, self._changes_host, self._tells_the_learner, self._votes_again):
                add(me + 1, act, me)
            add(me + 1, self._learns_of_the_change, me)
        add(0, self._retires_a_cluster)
        return iter(self._next)

    def _after(self, state: State, step: Step) -> State | None:
        return self._next[step]

    # --- commands --------------------------------------------------------------------------

    def _goes_on(self, state: State, index: int) -> Iterator[State]:
        """The command ends its present round with the answers that it has."""
        command = state.commands[index]
        knows_life = command.has_heard_of_life and self._without != "lives"
        given = ((me, node.answers[index]) for me, node in enumerate(state.nodes))
        answers = {me: a.own for me, a in given if a != _NO_ANSWER and not (knows_life and a.is_replaced)}
        asked = [me for me, node in enumerate(state.nodes) if node.is_addressed[index]]
        if command.phase == Phase.ASKING and self._scope.commands[index] == "unseal":
            yield from self._finds_a_seal(state, index, answers)
        elif command.phase <= Phase.CONFIRMING:
            yield from self._seals(state, index, answers)
        elif not seals.is_round_valid(command.seal, asked, answers):
            return
        elif command.phase == Phase.PROMISING:
            promises = {me: own.vote(command.seal.id) for me, own in answers.items()}
            if choice := seals.proposal(command.acceptors, promises):
                yield _next_round(state, index, answers, Phase.PROPOSING, choice=choice)
        elif command.choice and seals.is_chosen(command.choice, command.acceptors, answers):
            yield _announced(state, index, command.choice)

    def _seals(self, state: State, index: int, answers: Mapping[NodeId, Standing]) -> Iterator[State]:
        command, kind = state.commands[index], self._scope.commands[index]
        listed = _listed(answers)
        is_first_omitted = self._scope.change == ("retirement" if listed else "addition")
        ids = tuple(range(is_first_omitted, len(self._members)))
        acceptors = command.acceptors or tuple(self._members[cluster] for cluster in ids)
        answers = {me: answers[me] for me in chain(*acceptors) if me in answers}
        has_quorums = all(seals.is_quorum(members, answers) for members in acceptors)
        if not answers or not (has_quorums or self._without == "quorum"):
            return
        if command.phase == Phase.ASKING:
            forgotten = is_first_omitted and seals.may_be_forgotten((0, 1), _WITHOUT_FIRST, answers)
            is_refused = kind != "old reset" and (forgotten or seals.left_out(ids, answers.values()))
            if not (is_refused or (kind == "init" and any(own.incarnation for own in answers.values()))):
                lives = ((0, 1),) if command.has_heard_of_life else ()
                number = seals.next_number(answers.values(), above=2 if kind == "restore" else 0)
                seal = Seal(number, str(index), lives=lives, is_voted_on=kind != "old reset")
                seal = replace(seal, clusters=ids, listed=listed)
                yield _next_round(state, index, answers, Phase.SEALING, seal=seal, acceptors=acceptors)
        elif command.phase == Phase.SEALING and self._without != "confirm":
            yield _next_round(state, index, answers, Phase.CONFIRMING)
        elif kind == "old reset":  # the upgrade restarts every node, so a learner must ask again
            yield self._with_served(
                _next_round(_untold(state), index, (), Phase.PROPOSING, is_confirmed=True)
            )
        else:
            state = _next_round(state, index, answers, Phase.PROPOSING, choice="begin", is_confirmed=True)
            state = self._with_served(state)
            yield _announced(state, index, "begin") if self._without == "vote" else state

    def _gives_up(self, state: State, index: int) -> Iterator[State]:
        """Nobody can propose "begin" before the seal's own command has, so until then it needs no vote."""
        if state.commands[index].phase in (Phase.SEALING, Phase.CONFIRMING):
            yield _announced(state, index, "withdraw")

    def _finds_a_seal(self, state: State, index: int, answers: Mapping[NodeId, Standing]) -> Iterator[State]:
        if seal := max((seal for own in answers.values() for seal in own.seals), default=None):
            ballot = 1 + max(own.vote(seal.id).promised for own in answers.values())
            acceptors = self._acceptors(seal, answers)
            asked = seals.to_ask(seal, acceptors, answers)
            found = {"seal": state.commands[int(seal.id)].seal, "acceptors": acceptors}
            yield _next_round(state, index, asked, Phase.PROMISING, ballot=ballot, **found)

    def _acceptors(self, seal: Seal, answers: Mapping[NodeId, Standing]) -> tuple[tuple[NodeId, ...], ...]:
        later = seals.later_clusters(seal, _listed(answers), answers)
        return (*(self._members[cluster] for cluster in seal.clusters), *map(tuple, later))

    def _retires_a_cluster(self, state: State) -> Iterator[State]:
        """The last cluster tells the others that it retires, in Welcomes that carry its withdrawals too."""
        if self._scope.retires and len(list(self._serving(state))) == len(self._members):
            retiring = [state.nodes[me].host.own for me in self._members[-1]]
            for me, node in enumerate(state.nodes):
                own = _SILENT if me in self._members[-1] else node.host.own
                if own.votes and not own.seals and self._without != "gossip":
                    own = reduce(_with_withdrawals_of, retiring, own)
                state = self._stored(state, me, own) if own != node.host.own else state
            yield state

    # --- nodes -----------------------------------------------------------------------------

    def _answers(self, state: State, me: NodeId, index: int) -> Iterator[State]:
        """The node carries out the request of the command's present round, and its answer arrives."""
        node, command = state.nodes[me], state.commands[index]
        host, seal = node.host, command.seal
        if not node.is_addressed[index] or node.answers[index] != _NO_ANSWER or host.own == _SILENT:
            return
        own: Standing | None = None
        match command.phase:
            case Phase.ASKING:
                own = host.own
            case Phase.SEALING if self._may_seal(host, index):
                own = replace(host.own, seals=(*host.own.seals, seal))
            case Phase.CONFIRMING if host.own.seal(seal.id):
                own = host.own
            case Phase.PROMISING if self._without == "promise":
                own = seals.with_vote(host.own, seal, command.ballot, None) and host.own
            case Phase.PROMISING | Phase.PROPOSING if host.ticket == index or self._without == "vote-ticket":
                own = seals.with_vote(host.own, seal, command.ballot, command.choice)
        if own is None:
            return
        if command.phase in (Phase.ASKING, Phase.CONFIRMING) and _tells_of_life(host):
            state = _with_command(state, index, has_heard_of_life=True)
        answer = Host(own, is_replaced=host.is_replaced)
        state = _with_node(state, me, answers=_put(node.answers, index, answer))
        yield self._stored(state, me, own, ticket=index)

    def _may_seal(self, host: Host, index: int) -> bool:
        return (host.ticket == index or self._without == "ticket") and not host.own.seal(str(index))

    def _takes_a_late_seal(self, state: State, me: NodeId, index: int) -> Iterator[State]:
        """The seal arrives after its command has gone on. Other late requests equal unanswered ones."""
        host, command = state.nodes[me].host, state.commands[index]
        is_late = command.phase > Phase.SEALING and command.seal.id == str(index)
        is_late &= self._cluster_of[me] in command.seal.clusters
        if is_late and self._may_seal(host, index) and 0 <= host.own.incarnation < command.seal.number:
            yield self._stored(state, me, replace(host.own, seals=(*host.own.seals, command.seal)))

    def _learns_the_choice(self, state: State, me: NodeId, index: int) -> Iterator[State]:
        node, command = state.nodes[me], state.commands[index]
        own, seal = node.host.own, command.seal
        if own == _SILENT:
            return
        if (
            command.chosen == "withdraw"
            and (freed := seals.with_withdrawal(own, seal.id, seal.number)) != own
        ):
            yield self._stored(state, me, freed)
        role = seals.role_in(own, seal.number, seal.id, node.cluster in command.begun_in)
        if role and (command.chosen == "begin" if seal.is_voted_on else command.is_confirmed):
            if role != "learner":
                state = _with_command(state, index, begun_in=command.begun_in | {node.cluster})
                state = _with_node(state, me, has_begun_again=node.forgotten == seal.number)
            is_told = role == "voter" and bool(seal.lives) and self._without != "seal-lives"
            news = {"is_latecomer": role == "latecomer", "knows_life": node.host.knows_life or is_told}
            yield self._stored(state, me, _begun(own, seal, role), **news)

    def _learns_of_the_change(self, state: State, me: NodeId) -> Iterator[State]:
        """A node of the second cluster stores it, and an added node begins once it counts."""
        own, cluster = state.nodes[me].host.own, state.nodes[me].cluster
        if not self._scope.change or own.seals or own.listed:
            return
        standings = {other: node.host.own for other, node in enumerate(state.nodes)}
        is_added = cluster == _ADDED.id and self._scope.change == "addition"
        if cluster == 1 and own.incarnation == 1:
            yield self._stored(state, me, replace(own, listed=(_ADDED,)))
        elif is_added and seals.counts(_ADDED, self._members[1], standings):
            yield self._stored(state, me, _begun(own, Seal(1, _ADDED.enrolled_by, listed=(_ADDED,)), "voter"))

    def _loses_its_disk(self, state: State, me: NodeId) -> Iterator[State]:
        """A majority of the cluster keeps its disks and votes, unless it had none when the search began."""
        node = state.nodes[me]
        if state.losses == self._scope.losses or node.other_hosts:
            return
        others = [state.nodes[other] for other in self._members[node.cluster] if other != me]
        is_allowed = not any(_is_wiped(each) for each in state.nodes)
        if self._scope.change == "retirement":
            is_allowed = node.host.own.incarnation == 1 and node.host.own.votes
        if not (others and is_allowed):
            return
        own, is_replaced = node.host.own, self._scope.replaces and not state.losses
        # It may rejoin the first incarnation at any time, and loses nothing by doing that at once.
        first = max(each.incarnation for each in self._scope.clusters[node.cluster])
        yield _with_node(
            replace(_untold(state), losses=state.losses + 1),
            me,
            host=Host(Standing(first, votes=False), knows_life=is_replaced),
            other_hosts=(replace(node.host, is_replaced=True),) if is_replaced else (),
            forgotten=own.incarnation if own.votes else 0,
        )

    def _changes_host(self, state: State, me: NodeId) -> Iterator[State]:
        """The replaced host and its replacement take turns at the node's address."""
        node = state.nodes[me]
        for other in node.other_hosts:
            yield self._with_served(_with_node(state, me, host=other, other_hosts=(node.host,)))

    def _tells_the_learner(self, state: State, me: NodeId) -> Iterator[State]:
        node = state.nodes[me]
        own = node.host.own
        if own.votes and not (own.seals or node.host.is_replaced) and node.told_learner != own.incarnation:
            for other in self._members[node.cluster]:
                learner = state.nodes[other].host
                if not learner.own.votes and learner.own.incarnation == own.incarnation:
                    host = replace(node.host, knows_life=node.host.knows_life or learner.knows_life)
                    then = _with_node(state, me, told_learner=own.incarnation, host=host)
                    told = learner.own if self._without == "tell" else _with_withdrawals_of(learner.own, own)
                    yield then if told == learner.own else self._stored(then, other, told)

    def _votes_again(self, state: State, me: NodeId) -> Iterator[State]:
        """A learner needs an answer from every other member (rule 10 of docs/protocol/paxos.md).

        They may have given it before they were sealed. And it must have applied what its cluster has chosen.
        """
        node = state.nodes[me]
        own, members = node.host.own, self._members[node.cluster]
        is_behind = self._scope.change and own.incarnation == 1 and not own.listed
        if own.votes or own.seals or own.incarnation < 1 or is_behind:
            return
        others = [state.nodes[other] for other in members if other != me]
        told = [other for other in others if other.told_learner == own.incarnation]
        learners = [other for other in others if other not in told and other.host.own == own]
        if len(told) >= majority(len(members)) and len(told + learners) == len(others):
            knows_life = node.host.knows_life or any(other.host.knows_life for other in told)
            voter = replace(own, votes=True)
            yield self._stored(_untold(state), me, voter, ticket=node.host.ticket, knows_life=knows_life)

    def _stored(self, state: State, me: NodeId, own: Standing, ticket: int = _NOBODY, **more: Any) -> State:
        host = replace(state.nodes[me].host, own=own, ticket=ticket, **more)
        return self._with_served(_with_node(state, me, host=host))

    # --- invariants ------------------------------------------------------------------------

    def _serving(self, state: State) -> Iterator[int]:
        """The incarnation of each cluster that serves."""
        for members in self._members:
            hosts = [state.nodes[me].host for me in members]
            yield from _majorities([h for h in hosts if h.own.votes and not h.own.seals], len(members))

    def _with_served(self, state: State) -> State:
        serving = set(self._serving(state))
        for index, command in enumerate(state.commands):
            if command.is_confirmed and any(number < command.seal.number for number in serving):
                state = _with_command(state, index, is_outlived=True)
        return state if serving <= state.served else replace(state, served=state.served | serving)

    def _check(self, state: State, node: NodeId) -> None:
        hosts = tuple(replace(each.host, ticket=_NOBODY) for each in state.nodes)
        for kind, command in zip(self._scope.commands, state.commands, strict=True):
            id, is_voted_on = command.seal.id, command.seal.is_voted_on
            # Release 0.12 could begin on a disk that is then lost, so only the present voters count.
            has_voter = any(h.own.begun_by == id != "" and h.own.votes and not h.is_replaced for h in hosts)
            if command.chosen == "withdraw" and has_voter:
                raise ViolationError("a node votes in an incarnation whose seal is withdrawn")
            if command.is_outlived and (command.begun_in if is_voted_on else has_voter):
                raise ViolationError("a cluster has served an incarnation which will be erased")
            if command.begun_in and kind == "init" and any(n < command.seal.number for n in state.served):
                raise ViolationError("init erases a bank that has served")
            if is_voted_on and command.chosen and self._proposals(command.seal, hosts) - {command.chosen}:
                raise ViolationError(f'"{command.chosen}" is chosen, and unseal would propose the opposite')
            if command.phase == Phase.DONE and command.choice != state.commands[int(command.seal.id)].chosen:
                raise ViolationError("both values are chosen")
        for first, second in combinations(state.commands, 2):
            if first.seal.number == second.seal.number and first.begun_in and second.begun_in:
                raise ViolationError(f"two commands begin incarnation {first.seal.number}")
        if any(each.has_begun_again for each in state.nodes):
            raise ViolationError("a node begins an incarnation again, without its votes")
        for members in self._members:
            if any(_majorities([hosts[me] for me in members if hosts[me].is_latecomer], len(members))):
                raise ViolationError("a majority of a cluster lacks the incarnation's initial state")
            unaware = [me for me in members if hosts[me].own.votes and not _tells_of_life(hosts[me])]
            is_doubled = any(
                hosts[me].is_replaced and state.nodes[me].other_hosts[0].own.votes for me in unaware
            )
            if is_doubled and len(unaware) >= majority(len(members)):
                raise ViolationError("a replaced host has a majority, although its replacement votes")
        is_healthy = all(own.votes for own in chain(*self._scope.clusters))
        is_healthy |= bool(self._scope.change) and state.losses < 2
        is_checked = is_healthy and self._without in ("", "gossip") and not any(h.is_replaced for h in hosts)
        # If a lost node of release 0.12 is heard while its seal is being withdrawn, the command is repeated.
        barred = {vote.id for h in hosts for vote in h.own.seal_votes if vote.is_final or vote.is_withdrawn}
        is_split = any(host.own.begun_by in barred for host in hosts)
        # So it is if even the added cluster holds a seal of that release, and a cluster is switched off.
        standings = tuple(host.own for host in hosts)
        is_blind = self._scope.change and _SILENT in standings and bool(standings[_ADDED.id].seals)
        if is_checked and not (is_split or is_blind) and not self._is_recoverable(standings):
            raise ViolationError("the bank stays stopped, although only one node has lost its data")

    def _would_propose(self, seal: Seal, answers: Mapping[NodeId, Standing]) -> Choice | None:
        """What an undisturbed ``unseal`` decides, if it reaches the nodes that give ``answers``."""
        ballot = 1 + max(own.vote(seal.id).promised for own in answers.values())
        acceptors = self._acceptors(seal, answers)
        asked = seals.to_ask(seal, acceptors, answers)
        promised = [me for me in asked if seals.with_vote(answers[me], seal, ballot, None)]
        promises = {me: answers[me].vote(seal.id) for me in promised}
        return seals.known_choice(seal, answers.values()) or seals.proposal(acceptors, promises)

    def _possible_proposals(self, seal: Seal, hosts: tuple[Host, ...]) -> set[Choice]:
        proposals = set()
        up = [me for me, host in enumerate(hosts) if host.own != _SILENT]
        for reached in (each for count in range(len(up)) for each in combinations(up, count + 1)):
            has_heard = self._without != "lives" and any(_tells_of_life(hosts[me]) for me in reached)
            answers = {me: hosts[me].own for me in reached if not (has_heard and hosts[me].is_replaced)}
            if any(own.seal(seal.id) for own in answers.values()):
                proposals.add(self._would_propose(seal, answers))
        return {choice for choice in proposals if choice}

    def _recovers(self, nodes: tuple[Standing, ...]) -> bool:
        """Whether the nodes get back to work, by following each other and with the help of ``unseal``.

        They must end in one incarnation, unsealed, with a voting majority in each cluster.
        """
        standings = {me: own for me, own in enumerate(nodes) if own != _SILENT}
        for (me, own), (peer, theirs) in permutations(standings.items(), 2):
            is_own_voter = self._cluster_of[me] == self._cluster_of[peer] and theirs.votes
            if role := seals.role_in(own, theirs.incarnation, theirs.begun_by, is_own_voter):
                follower = _begun(own, Seal(theirs.incarnation, theirs.begun_by), role)
                return self._recovers(_put(nodes, me, follower))
        if seal := max((seal for own in standings.values() for seal in own.seals), default=None):
            choice, after = self._would_propose(seal, standings), list(nodes)
            for me, own in standings.items():
                if choice == "withdraw":
                    after[me] = seals.with_withdrawal(own, seal.id, seal.number)
                elif choice == "begin" and (role := seals.role_in(own, seal.number, seal.id, False)):
                    after[me] = _begun(own, seal, role)
            return tuple(after) != nodes and self._recovers(tuple(after))
        up = [members for members in self._members if nodes[members[0]].incarnation > 0]
        has_voters = all(sum(nodes[me].votes for me in members) >= majority(len(members)) for members in up)
        return has_voters and len({nodes[me].incarnation for me in chain(*up)}) == 1


def _begun(own: Standing, seal: Seal, role: seals.Role) -> Standing:
    later = tuple(vote for vote in own.seal_votes if vote.number > seal.number)
    return Standing(seal.number, role != "learner", listed=seal.listed, seal_votes=later, begun_by=seal.id)


def _listed(answers: Mapping[NodeId, Standing]) -> tuple[topology.Cluster, ...]:
    """The changed cluster, if a node of the latest incarnation has stored the change."""
    return max(((own.incarnation, own.listed) for own in answers.values()), default=(0, ()))[1]


def _with_withdrawals_of(own: Standing, peer: Standing) -> Standing:
    for vote in peer.seal_votes:
        own = seals.with_withdrawal(own, vote.id, vote.number) if vote.is_withdrawn else own
    return own


def _majorities(hosts: Collection[Host], size: int) -> Iterator[int]:
    """The incarnations in which ``hosts`` are a majority. A replaced one counts only with the unaware."""
    for number in {host.own.incarnation for host in hosts}:
        alike = [host for host in hosts if host.own.incarnation == number]
        if max(sum(not h.is_replaced for h in alike), sum(not h.knows_life for h in alike)) >= majority(size):
            yield number


def _untold(state: State) -> State:
    return replace(state, nodes=tuple(replace(each, told_learner=0) for each in state.nodes))


def _is_wiped(node: Node) -> bool:
    hosts = (node.host, *node.other_hosts)
    return any(host.own.incarnation > 0 and not host.own.votes and not host.is_replaced for host in hosts)


def _tells_of_life(host: Host) -> bool:
    return host.knows_life or any(seal.lives for seal in host.own.seals)


def _next_round(
    state: State, index: int, addressed: Collection[NodeId], phase: Phase, **changes: Any
) -> State:
    nodes = (
        replace(
            node,
            answers=_put(node.answers, index, _NO_ANSWER),
            is_addressed=_put(node.is_addressed, index, me in addressed),
        )
        for me, node in enumerate(state.nodes)
    )
    return _with_command(replace(state, nodes=tuple(nodes)), index, phase=phase, **changes)


def _announced(state: State, index: int, choice: Choice) -> State:
    owner = int(state.commands[index].seal.id)
    state = _next_round(state, index, (), Phase.DONE, choice=choice, ballot=0, has_heard_of_life=False)
    return _with_command(state, owner, chosen=state.commands[owner].chosen or choice)


def _with_node(state: State, me: NodeId, **changes: Any) -> State:
    return replace(state, nodes=_put(state.nodes, me, replace(state.nodes[me], **changes)))


def _with_command(state: State, index: int, **changes: Any) -> State:
    return replace(state, commands=_put(state.commands, index, replace(state.commands[index], **changes)))


def _put[Item](items: tuple[Item, ...], index: int, item: Item) -> tuple[Item, ...]:
    return (*items[:index], item, *items[index + 1 :])
