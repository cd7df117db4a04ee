"""Exhaustive search of how a reset or ``init`` begins an incarnation, by the rules of ``protocol/seals.py``.

A *command* is one run of the reset or of ``init``. Paxos is left out: a cluster *serves* while a majority of
it votes in one incarnation and is not sealed. A command or a node may stop for good after any step. A message
may arrive at any later time, and repeatedly. One node may lose its disk.

Invariants of every state:

* no node begins an incarnation if an older one has served since its command last asked the nodes;
* two commands do not begin incarnations with the same number;
* a node that has lost its disk does not begin an incarnation as a voter if it had voted in it before;
* latecomers, who lack the incarnation's initial state, are a minority of their cluster;
* ``init`` erases no bank that has served;
* the bank recovers without a further reset, once every node is up and the seals are settled.

The order of a command's steps and the way a learner regains its vote are modelled, not the real code.
Replaced nodes and uploads of backups are left out. ``list_search.py`` covers adding and retiring clusters.
"""

from collections.abc import Callable, Hashable, Iterator
from enum import IntEnum, auto
from functools import cache
from itertools import combinations, permutations
from typing import Final, Literal, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from consensus.protocol import seals
from consensus.protocol.seals import Seal, Standing
from consensus.protocol.types import NodeId, majority
from consensus.simulation.breadth_first import BreadthFirstSearch, Event, Found, Step
from consensus.simulation.small_world import ViolationError

STEPS: Final = ("ask", "seal", "confirm", "begin", "revoke", "redial")
"""The steps of the protocol that a search can leave out, to show that each is needed."""
_NO_ANSWER: Final = Standing(-1, votes=False)
_NOBODY: Final = -1


class Scope(NamedTuple):
    """The bank and the operator's commands of one search.

    ``clusters`` has each cluster's number of nodes and initial incarnation. A restore is not listed, since it
    behaves like a reset.
    """

    clusters: tuple[tuple[int, int], ...]
    commands: tuple[Literal["reset", "init", "withdraw"], ...]


SCOPES: Final = {
    "two-resets": Scope(((3, 1),), ("reset", "reset")),
    "reset-of-two-clusters": Scope(((3, 1), (3, 1)), ("reset",)),
    "reset-of-five": Scope(((5, 1),), ("reset",)),
    "reset-withdrawn": Scope(((3, 1),), ("reset", "withdraw")),
    "two-clusters-withdrawn": Scope(((3, 1), (1, 1)), ("reset", "withdraw")),
    "two-inits": Scope(((3, 0),), ("init", "init")),
}


class Phase(IntEnum):
    ASKING = auto()
    SEALING = auto()
    CONFIRMING = auto()
    BEGINNING = auto()
    REVOKING = auto()
    WITHDRAWING = auto()


class News(IntEnum):
    """From whom a node may still hear that the incarnation of an operator's command has begun.

    A peer that has begun the incarnation says so when it connects (in its Welcome message). If several peers
    have, the highest of these values applies.
    """

    NONE = auto()
    FROM_ANY_PEER = auto()
    FROM_OWN_VOTER = auto()


class Command(Struct, frozen=True):
    phase: Phase = Phase.ASKING
    seal: Seal = Seal(0, "")
    begun_in: frozenset[int] = frozenset()
    """The clusters in which some node has begun this command's incarnation."""
    is_outlived: bool = False
    """Whether a cluster has served in an earlier incarnation since this command ordered its own to begin.

    If the command's incarnation then begins, it erases the work that this cluster has done meanwhile.
    """


class Node(Struct, frozen=True, order=True):
    """The state of a node in the search, including what the operator's commands and other nodes know of it.

    Storing that knowledge here lets the search sort the nodes. States that differ only in the nodes' ids then
    count as equal.
    """

    cluster: int
    own: Standing
    answers: tuple[Standing, ...]
    """For each of the operator's commands, this node's answer to its latest round of queries."""
    has_acknowledged: tuple[bool, ...]
    """For each of the operator's commands, whether this node has done what the command is waiting for.

    While the command confirms its seal, that means that the node was known to hold the seal before the
    current round of queries. While the command revokes its seal, it means that the node has revoked the seal.
    """
    news: tuple[News, ...]
    may_begin: tuple[bool, ...]
    """For each of the operator's commands, whether this node would obey its order to begin."""
    begun_by: int = _NOBODY
    is_latecomer: bool = False
    ticket: int = _NOBODY
    """The index of the only command that may seal this node.

    That is the command that last asked for the node's state, provided that the state has not changed since.
    """
    is_wiped: bool = False
    forgotten: int = 0
    """The incarnation in which this node was a voter when it lost its disk; 0 if there is none."""
    told_wiped: int = 0
    """The incarnation in which this node, as a voter, answered a peer that had lost its disk; 0 if none."""


class State(NamedTuple):
    nodes: tuple[Node, ...]
    commands: tuple[Command, ...]
    served: frozenset[tuple[int, int]]
    """Each cluster and incarnation that has served."""


class SealSearch(BreadthFirstSearch[State]):
    """Searches all orders in which commands and nodes can act while a new incarnation is begun.

    In each :class:`Step`, ``event`` is an index into ``_actions``, and the node is 0 if a command acts.
    """

    _violation = ViolationError

    def __init__(
        self, name: str, on_progress: Callable[[Found], None] = lambda found: None, without: str = ""
    ) -> None:
        super().__init__(name, on_progress)
        self._scope, self._without = SCOPES[name], without
        self._cluster_of = [c for c, (size, _) in enumerate(self._scope.clusters) for _ in range(size)]
        self._members = [
            [node for node, own in enumerate(self._cluster_of) if own == cluster]
            for cluster in range(len(self._scope.clusters))
        ]
        self._actions: list[tuple[Callable[[State, NodeId, int], State | None], int]] = []
        self._steps: list[Step] = []
        self._is_recoverable = cache(self._recovers)
        nodes, commands = range(1, len(self._cluster_of) + 1), range(len(self._scope.commands))
        for actions, actors, indexes in (
            ((self._goes_on, self._withdraws), [0], commands),
            ((self._answers, self._takes_seal, self._hears_of_beginning), nodes, commands),
            ((self._revokes, self._drops_seal), nodes, commands),
            ((self._loses_its_disk, self._answers_the_wiped_node, self._regains_its_vote), nodes, [_NOBODY]),
        ):
            for action in actions:
                for index in indexes:
                    self._steps += [Step(actor, len(self._actions), False) for actor in actors]
                    self._actions.append((action, index))

    def _first_state(self) -> State:
        count = len(self._scope.commands)
        standings = [Standing(first, votes=first > 0) for _, first in self._scope.clusters]
        answers, news, no = (_NO_ANSWER,) * count, (News.NONE,) * count, (False,) * count
        nodes = (Node(c, standings[c], answers, no, news, no) for c in self._cluster_of)
        return self._with_served(State(tuple(nodes), (Command(),) * count, frozenset()))

    def _key(self, state: State) -> Hashable:
        return tuple(sorted(state.nodes)), state.commands, state.served

    def _possible_steps(self, state: State) -> Iterator[Step]:
        return iter(self._steps)

    def _after(self, state: State, step: Step) -> State | None:
        action, index = self._actions[int(step.event)]
        return action(state, step.node - 1, index)

    def _as_event(self, step: Step) -> Event:
        action, index = self._actions[int(step.event)]
        command = "" if index == _NOBODY else f" ({self._scope.commands[index]} {index + 1})"
        return Event(step.node, action.__name__.strip("_").replace("_", " ") + command, False)

    # --- commands --------------------------------------------------------------------------

    def _goes_on(self, state: State, _: NodeId, index: int) -> State | None:
        command, kind = state.commands[index], self._scope.commands[index]
        if command.phase in (Phase.BEGINNING, Phase.WITHDRAWING):
            return None
        answers = {me: n.answers[index] for me, n in enumerate(state.nodes) if n.answers[index] != _NO_ANSWER}
        has_quorums = all(seals.is_quorum(members, answers) for members in self._members)
        if kind == "withdraw":
            return self._withdraws_another(state, index, answers)
        if command.phase == Phase.ASKING:
            seal = self._draw_seal(index, answers) if has_quorums or self._without == "ask" else None
            return self._next_round(state, index, Command(Phase.SEALING, seal)) if seal else None
        if command.phase == Phase.SEALING and self._without not in ("seal", "confirm"):
            return self._next_round(state, index, Command(Phase.CONFIRMING, command.seal))
        if not (has_quorums or self._without == "seal"):
            return None
        if kind == "init" and any(number < command.seal.number for _, number in state.served):
            raise ViolationError("init erases a bank that has served")
        return self._with_served(self._next_round(state, index, Command(Phase.BEGINNING, command.seal)))

    def _draw_seal(self, index: int, answers: dict[NodeId, Standing]) -> Seal | None:
        kind, id = self._scope.commands[index], str(index)
        if self._without == "ask":
            return Seal(seals.next_number(answers.values()), id) if answers else None
        if kind != "reset" and any(answers[me].incarnation for me in self._members[-1] if me in answers):
            return None
        return Seal(seals.next_number(answers.values()), id)

    def _withdraws(self, state: State, _: NodeId, index: int) -> State | None:
        command = state.commands[index]
        if command.phase not in (Phase.SEALING, Phase.CONFIRMING) or command.seal.id != str(index):
            return None
        return self._next_round(state, index, Command(Phase.WITHDRAWING, command.seal))

    def _withdraws_another(self, state: State, index: int, answers: dict[NodeId, Standing]) -> State | None:
        command = state.commands[index]
        if command.phase == Phase.ASKING:
            seen = [seal for answer in answers.values() for seal in answer.seals]
            return self._next_round(state, index, Command(Phase.CONFIRMING, seen[0])) if seen else None
        if command.phase == Phase.REVOKING:
            is_ruled_out = all(node.has_acknowledged[index] for node in state.nodes)
        else:
            is_ruled_out = any(seals.is_void(command.seal, members, answers) for members in self._members)
        if is_ruled_out:
            return self._next_round(state, index, Command(Phase.WITHDRAWING, command.seal))
        if seals.is_revocable(command.seal, range(len(state.nodes)), answers):
            return self._next_round(state, index, Command(Phase.REVOKING, command.seal))
        return None

    def _next_round(self, state: State, index: int, command: Command) -> State:
        def renewed(node: Node) -> Node:
            is_awaited = command.phase == Phase.CONFIRMING and bool(node.own.seal(str(index)))
            return replace(
                node,
                answers=_put(node.answers, index, _NO_ANSWER),
                has_acknowledged=_put(node.has_acknowledged, index, is_awaited),
            )

        return State(tuple(map(renewed, state.nodes)), _put(state.commands, index, command), state.served)

    # --- nodes -----------------------------------------------------------------------------

    def _answers(self, state: State, me: NodeId, index: int) -> State | None:
        node, phase = state.nodes[me], state.commands[index].phase
        if phase not in (Phase.ASKING, Phase.CONFIRMING) or node.answers[index] != _NO_ANSWER:
            return None
        if phase == Phase.ASKING or self._scope.commands[index] == "withdraw":
            return self._with(state, me, answers=_put(node.answers, index, node.own), ticket=index)
        if not (node.has_acknowledged[index] and node.own.seal(str(index))):
            return None
        return self._with(state, me, answers=_put(node.answers, index, node.own), ticket=_NOBODY)

    def _takes_seal(self, state: State, me: NodeId, index: int) -> State | None:
        node, command = state.nodes[me], state.commands[index]
        is_addressed = command.seal.id == str(index)
        has_ticket = node.ticket == index or (self._without == "ask" and not node.own.seal(str(index)))
        if not (is_addressed and has_ticket):
            return None
        own = replace(node.own, seals=(*node.own.seals, command.seal))
        answers = _put(node.answers, index, own) if self._without == "confirm" else node.answers
        may_begin = _put(node.may_begin, index, True)
        return self._with(state, me, own=own, ticket=_NOBODY, answers=answers, may_begin=may_begin)

    def _revokes(self, state: State, me: NodeId, index: int) -> State | None:
        node = state.nodes[me]
        if state.commands[index].phase != Phase.REVOKING or node.ticket != index:
            return None
        news = tuple(
            max(_news(node, peer, command) for peer in state.nodes) for command in range(len(node.news))
        )
        return self._with(
            state,
            me,
            has_acknowledged=_put(node.has_acknowledged, index, True),
            news=node.news if self._without == "redial" else news,
            may_begin=node.may_begin if self._without == "revoke" else (False,) * len(news),
        )

    def _drops_seal(self, state: State, me: NodeId, index: int) -> State | None:
        node, command = state.nodes[me], state.commands[index]
        own = node.own
        if command.phase != Phase.WITHDRAWING or command.seal not in own.seals:
            return None
        others = tuple(seal for seal in own.seals if seal != command.seal)
        may_begin = _put(node.may_begin, int(command.seal.id), False)
        return self._with(state, me, own=replace(own, seals=others), ticket=_NOBODY, may_begin=may_begin)

    def _hears_of_beginning(self, state: State, me: NodeId, index: int) -> State | None:
        """The node ``me`` begins the incarnation of command number ``index``; None if it cannot now.

        It hears of that incarnation either from the command itself, or from a peer that has begun it.
        """
        node, command = state.nodes[me], state.commands[index]
        if command.phase != Phase.BEGINNING or not (node.may_begin[index] or node.news[index] > News.NONE):
            return None
        seal = command.seal
        role = seals.role_in(node.own, seal.number, seal.id, node.news[index] == News.FROM_OWN_VOTER)
        if role is None:
            return None
        votes = role != "learner" or self._without == "begin"
        if votes and node.forgotten == seal.number:
            raise ViolationError(f"node {me + 1} begins incarnation {seal.number} again, without its votes")
        begun = replace(command, begun_in=command.begun_in | {node.cluster})
        state = state._replace(commands=_put(state.commands, index, begun))
        return self._anew(state, me, Standing(seal.number, votes), index, is_latecomer=role == "latecomer")

    def _anew(self, state: State, me: NodeId, own: Standing, begun_by: int, **changes: object) -> State:
        """The state after a new incarnation or a lost disk has replaced the data of the node ``me``.

        ``begun_by`` is the command whose incarnation the node has begun, if any. The node's peers may now
        hear of that incarnation from the node.
        """
        no = (False,) * len(state.commands)
        state = self._with(state, me, own=own, begun_by=begun_by, ticket=_NOBODY, may_begin=no, **changes)
        if begun_by == _NOBODY:
            return state

        def told(node: Node) -> Node:
            news = max(node.news[begun_by], _news(node, state.nodes[me], begun_by))
            return replace(node, news=_put(node.news, begun_by, news))

        return state._replace(nodes=tuple(map(told, state.nodes)))

    def _loses_its_disk(self, state: State, me: NodeId, _: int) -> State | None:
        node = state.nodes[me]
        if len(self._members[node.cluster]) == 1 or any(each.is_wiped for each in state.nodes):
            return None
        forgotten = node.own.incarnation if node.own.votes else 0
        # It may rejoin the first incarnation at any time, and loses nothing by doing that at once.
        own = Standing(self._scope.clusters[node.cluster][1], votes=False)
        return self._anew(state, me, own, _NOBODY, is_wiped=True, forgotten=forgotten, is_latecomer=False)

    def _answers_the_wiped_node(self, state: State, me: NodeId, _: int) -> State | None:
        node = state.nodes[me]
        if not node.own.votes or node.own.seals or node.told_wiped == node.own.incarnation:
            return None
        waiting = (each for each in state.nodes if each.is_wiped and not each.own.votes)
        if not any(
            (each.cluster, each.own.incarnation) == (node.cluster, node.own.incarnation) for each in waiting
        ):
            return None
        return self._with(state, me, told_wiped=node.own.incarnation)

    def _regains_its_vote(self, state: State, me: NodeId, _: int) -> State | None:
        """The state after the learner ``me`` has become a voter again; None if it may not vote yet.

        This follows rule 10 of docs/protocol/paxos.md: the learner needs answers from the other members. If
        it has lost its disk, it may rely on answers that they gave before their states changed.
        """
        node = state.nodes[me]
        own = node.own
        if own.votes or own.seals or not own.incarnation:
            return None
        others = [state.nodes[other] for other in self._members[node.cluster] if other != me]
        has_told = [node.is_wiped and other.told_wiped == own.incarnation for other in others]
        present = [other.own for other, told in zip(others, has_told, strict=True) if not told]
        if any(each.seals or each.incarnation != own.incarnation for each in present):
            return None
        if sum(has_told) + sum(each.votes for each in present) < majority(len(others) + 1):
            return None
        return self._with(state, me, own=Standing(own.incarnation, votes=True))

    def _with(self, state: State, me: NodeId, **changes: object) -> State:
        nodes = _put(state.nodes, me, replace(state.nodes[me], **changes))
        then = State(nodes, state.commands, state.served)
        return self._with_served(then) if "own" in changes else then

    # --- invariants ------------------------------------------------------------------------

    def _serving(self, state: State) -> Iterator[tuple[int, int]]:
        for cluster, members in enumerate(self._members):
            standings = (state.nodes[me].own for me in members)
            numbers = [own.incarnation for own in standings if own.votes and not own.seals]
            for number in set(numbers):
                if numbers.count(number) >= majority(len(members)):
                    yield cluster, number

    def _with_served(self, state: State) -> State:
        serving = set(self._serving(state))

        def updated(command: Command) -> Command:
            is_outlived = command.phase == Phase.BEGINNING and any(
                n < command.seal.number for _, n in serving
            )
            return replace(command, is_outlived=True) if is_outlived else command

        return State(state.nodes, tuple(map(updated, state.commands)), state.served | serving)

    def _check(self, state: State, node: NodeId) -> None:
        for each in state.nodes:
            if each.begun_by != _NOBODY and state.commands[each.begun_by].is_outlived:
                raise ViolationError("a cluster has served an incarnation which will be erased")
        for first, second in combinations(state.commands, 2):
            is_same_log = first.seal.number == second.seal.number and first.begun_in & second.begun_in
            if is_same_log:
                raise ViolationError(f"two commands begin incarnation {first.seal.number}")
        late = [(each.cluster, each.own.incarnation) for each in state.nodes if each.is_latecomer]
        if any(late.count(each) >= majority(len(self._members[each[0]])) for each in late):
            raise ViolationError("a majority of a cluster lacks the incarnation's initial state")
        must_recover = not self._without and all(first for _, first in self._scope.clusters)
        if must_recover and not self._is_recoverable(
            tuple((each.own, each.begun_by) for each in state.nodes)
        ):
            raise ViolationError("the bank stays stopped, although only one node has lost its data")

    def _recovers(self, nodes: tuple[tuple[Standing, int], ...]) -> bool:
        """Whether the bank gets back to work on its own from these node states, with no command running.

        The nodes join each other's newer incarnations and drop obsolete seals until nothing changes. Then all
        must be in one incarnation, unsealed, with a voting majority in each cluster.
        """
        standings = {me: own for me, (own, _) in enumerate(nodes)}
        for me, peer in permutations(standings, 2):
            (theirs, begun_by), is_member = nodes[peer], self._cluster_of[me] == self._cluster_of[peer]
            role = seals.role_in(standings[me], theirs.incarnation, str(begun_by), is_member and theirs.votes)
            if role:
                follower = Standing(theirs.incarnation, votes=role != "learner")
                return self._recovers(_put(nodes, me, (follower, begun_by)))
        for seal in {seal for own in standings.values() for seal in own.seals}:
            is_void = any(seals.is_void(seal, members, standings) for members in self._members)
            if is_void or seals.is_revocable(seal, standings, standings):
                others = ((own, tuple(each for each in own.seals if each != seal), by) for own, by in nodes)
                return self._recovers(tuple((replace(own, seals=kept), by) for own, kept, by in others))
        is_settled = len({(own.incarnation, own.seals) for own in standings.values()}) == 1
        has_voters = (
            sum(standings[me].votes for me in each) >= majority(len(each)) for each in self._members
        )
        return is_settled and not standings[0].seals and all(has_voters)


def _news(listener: Node, peer: Node, command: int) -> News:
    if peer.begun_by != command:
        return News.NONE
    return News.FROM_OWN_VOTER if peer.cluster == listener.cluster and peer.own.votes else News.FROM_ANY_PEER


def _put[Item](items: tuple[Item, ...], index: int, item: Item) -> tuple[Item, ...]:
    return (*items[:index], item, *items[index + 1 :])
