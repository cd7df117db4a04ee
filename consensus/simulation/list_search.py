"""Exhaustive search of a reset that races with adding or retiring a cluster, using the real rules.

A running cluster may decide a change to the list of clusters, and each of its nodes may apply it at any later
time. Once enough nodes have stored the change, an operator's command *acts* on it: it starts the added
cluster, or lets the retired one be switched off. A command or a node may stop for good after any step, and
one node may lose its disk. The reset is run with the original topology file, unless a majority is lost.

Invariants of every state:

* the reset's list of clusters has every change on which a command has acted;
* after the reset, every node has the reset's list;
* an added node does not begin as a voter twice.

The round in which a reset confirms its seals is a single step here, since ``seal_search.py`` covers it.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from consensus.protocol import seals
from consensus.protocol.cluster_list import ClusterList, HeardList, is_unused, merged
from consensus.protocol.seals import Seal, Standing
from consensus.protocol.topology import Cluster, Node, Topology
from consensus.protocol.types import NodeId, majority
from consensus.simulation.breadth_first import BreadthFirstSearch, Found, Step
from consensus.simulation.small_world import ViolationError

SAFEGUARDS: Final = (
    "ticket",
    "sealed",
    "ask-on",
    "count",
    "held",
    "enrolled",
    "own-list",
    "carry",
    "catch-up",
    "named",
)
"""The names of the protocol's safety rules that a search can switch off, to show that each is needed."""
_EMPTY: Final = Standing(0, votes=False)


class Scope(NamedTuple):
    """The bounds of a search over two clusters, whose numbers of nodes are ``sizes``.

    ``inits`` is how many of an operator's commands may try to add the second cluster. If it is 0, that
    cluster exists from the start.
    """

    sizes: tuple[int, int]
    inits: int
    retires: bool
    """Whether the first cluster may be retired into the second."""
    losses: int = 1
    """If it is above 1, the first cluster loses them all before the reset, whose file names both clusters."""


SCOPES: Final = {
    "add-and-reset": Scope((3, 1), 1, retires=False),
    "two-adds": Scope((1, 1), 2, retires=False),
    "add-three": Scope((1, 3), 1, retires=False),
    "retire": Scope((1, 3), 0, retires=True),
    "add-and-retire": Scope((1, 1), 1, retires=True),
    "add-and-forget": Scope((3, 1), 1, retires=False, losses=2),
}


class Member(Struct, frozen=True):
    cluster: int
    own: Standing
    begun_by: str = ""
    answer: Standing | None = None
    """The state that this node has reported to the reset, if it has been asked."""
    has_ticket: bool = False
    shown: Standing | None = None
    """The state that this node has reported to a command that adds or retires a cluster.

    That command waits until enough nodes have stored the change.
    """
    taken: frozenset[str] = frozenset()
    """The ids of all seals that this node has ever held."""
    began: tuple[int, ...] = ()
    """The incarnations that this node has begun as a voter."""


class State(Struct, frozen=True):
    nodes: tuple[Member, ...]
    joins: tuple[Seal, ...] = ()
    decided: frozenset[Cluster] = frozenset()
    """The additions and retirements of clusters that were chosen in a log before the reset.

    Each is stored as the cluster's new description.
    """
    acted: frozenset[Cluster] = frozenset()
    reset: Seal | None = None
    has_begun: bool = False
    losses: int = 0


class ListSearch(BreadthFirstSearch[State]):
    """Searches all orders in which a reset and a change to the list of clusters can proceed, in one scope.

    Each action is a method that yields the states that it can lead to. A step is identified by the action's
    name and the index of one of these states.
    """

    _violation = ViolationError

    def __init__(
        self, name: str, on_progress: Callable[[Found], None] = lambda found: None, without: str = ""
    ) -> None:
        super().__init__(name, on_progress)
        self._scope, self._without = SCOPES[name], without
        size, count = self._scope.sizes[0], sum(self._scope.sizes)
        nodes = tuple(Node(id, "", 0) for id in range(count))
        self._both = Cluster(1, nodes[:size], 1, 1), Cluster(2, nodes[size:], 2, 1)
        self._file = Topology(self._both[:1] if self._scope.inits else self._both, 0)
        self._next: dict[Step, State] = {}

    def _first_state(self) -> State:
        voter, listed = Standing(1, True, listed=self._file.clusters), self._file.clusters
        return State(
            tuple(Member(c.id, voter if c in listed else _EMPTY) for c in self._both for _ in c.nodes)
        )

    def _key(self, state: State) -> Hashable:
        return frozenset(Counter(state.nodes).items()), replace(state, nodes=())

    def _possible_steps(self, state: State) -> Iterator[Step]:
        by_commands = (self._draws_a_seal_to_join, self._decides, self._acts, self._resets)
        by_nodes = (self._answers, self._takes_seal, self._begins, self._learns, self._loses_or_regains)
        results = [(0, each.__name__, each(state)) for each in by_commands]
        results += [
            (me + 1, each.__name__, each(state, me)) for me in range(len(state.nodes)) for each in by_nodes
        ]
        self._next = {
            Step(node, f"{action.strip('_').replace('_', ' ')} ({place})", False): then
            for node, action, states in results
            for place, then in enumerate(states)
        }
        return iter(self._next)

    def _after(self, state: State, step: Step) -> State | None:
        return None if self._next[step] == state else self._next[step]

    # --- commands and logs -------------------------------------------------------------------

    def _draws_a_seal_to_join(self, state: State) -> Iterator[State]:
        """Yield the state after an operator's command has created a seal for adding the second cluster.

        The command may have an outdated list of clusters, so this step is possible even if another command
        has added the cluster meanwhile.
        """
        if len(state.joins) < self._scope.inits:
            new = replace(self._both[1], enrolled_by=f"init {len(state.joins)}")
            seal = Seal(1, new.enrolled_by, joins=True, listed=(self._both[0], new))
            yield replace(state, joins=(*state.joins, seal))

    def _serves(self, state: State, cluster: int) -> bool:
        members = [node.own for node in state.nodes if node.cluster == cluster]
        voters = [own for own in members if own.votes and own.incarnation == 1 and not own.seals]
        return len(voters) >= majority(len(members))

    def _decides(self, state: State) -> Iterator[State]:
        if not self._serves(state, 1):
            return
        for seal in state.joins:
            is_held = all(seal.id in node.taken for node in state.nodes if node.cluster == 2)
            if (is_held or self._without == "held") and is_unused(seal.listed[1], state.decided):
                yield replace(state, decided=state.decided | {seal.listed[1]})
        if self._scope.retires and self._serves(state, 2):
            yield replace(
                state, decided=state.decided | {replace(self._both[0], retired_into=2, retired_in=1)}
            )

    def _acts(self, state: State) -> Iterator[State]:
        shown = {me: node.shown for me, node in enumerate(state.nodes) if node.shown}
        for change in {each for own in shown.values() for each in own.listed} - set(self._both):
            members = self._both[_decider(change) - 1].members
            if seals.counts(change, members, shown) or self._without == "count":
                nodes = tuple(replace(node, shown=None) for node in state.nodes)
                yield replace(state, nodes=nodes, acted=state.acted | {change})

    def _resets(self, state: State) -> Iterator[State]:
        answers = {me: node.answer for me, node in enumerate(state.nodes) if node.answer}
        if state.reset is None:
            heard = HeardList(self._file)
            for me, answer in answers.items():
                if me in self._file.nodes or self._without != "ask-on":
                    heard.hear(answer.incarnation, answer.listed)
            named = (1, 2) if self._scope.losses > 1 and self._without != "named" else ()
            is_refused = seals.may_be_forgotten(named, heard.topology, answers)
            if _has_quorums(heard.topology.listed, answers) and not is_refused:
                seal = Seal(seals.next_number(answers.values()), "reset", listed=heard.topology.listed)
                yield replace(state, reset=seal, nodes=tuple(replace(n, answer=None) for n in state.nodes))
        else:
            holders = {me: node.own for me, node in enumerate(state.nodes) if node.own.seal("reset")}
            if _has_quorums(state.reset.listed, holders):
                yield replace(state, has_begun=True)

    # --- nodes -------------------------------------------------------------------------------

    def _answers(self, state: State, me: NodeId) -> Iterator[State]:
        node = state.nodes[me]
        if state.reset is None and node.answer is None:
            yield _with(state, me, answer=node.own, has_ticket=True)
        awaited = set(node.own.listed) & state.decided - state.acted
        if any(_decider(each) == node.cluster for each in awaited):
            yield _with(state, me, shown=replace(node.own, seals=()))

    def _takes_seal(self, state: State, me: NodeId) -> Iterator[State]:
        node, reset = state.nodes[me], state.reset
        is_addressed = reset and any(c.id == node.cluster and not c.retired_into for c in reset.listed)
        offered = [reset] if reset and is_addressed and node.has_ticket else []
        if node.cluster == 2 and not node.own.incarnation:  # a seal's ticket can be used only once
            offered += [seal for seal in state.joins if seal.id not in node.taken]
        for seal in offered:
            own = replace(node.own, seals=(*node.own.seals, seal))
            yield _with(state, me, own=own, has_ticket=False, taken=node.taken | {seal.id})

    def _begins(self, state: State, me: NodeId) -> Iterator[State]:
        node = state.nodes[me]
        takes_any = self._without == "enrolled" and bool(state.acted)
        news = [(seal, False) for seal in state.joins if takes_any or seal.listed[1] in state.acted]
        news += [(state.reset, False)] if state.reset and state.has_begun else []
        for peer in state.nodes:
            if peer.cluster == node.cluster and peer.own.votes:
                news.append((Seal(peer.own.incarnation, peer.begun_by, listed=peer.own.listed), True))
        for heard, is_from_own_voter in news:
            if role := seals.role_in(node.own, heard.number, heard.id, is_from_own_voter):
                listed, votes = (node.own.seal(heard.id) or heard).listed, role != "learner"
                own = Standing(
                    heard.number, votes, (), merged(listed, node.own.listed * (self._without == "carry"))
                )
                began = (*node.began, heard.number) if votes else node.began
                yield _with(state, me, own=own, begun_by=heard.id, has_ticket=False, began=began)

    def _learns(self, state: State, me: NodeId) -> Iterator[State]:
        """Yield the states after node ``me`` has learned a newer list of clusters, from its log or a peer."""
        node, own = state.nodes[me], state.nodes[me].own
        if not own.incarnation or (own.seals and self._without != "sealed"):
            return
        peers = (peer.own for peer in state.nodes)
        is_any = self._without == "own-list"
        welcomes = {peer.listed for peer in peers if peer.incarnation == own.incarnation or is_any}
        for listed in {merged(own.listed, each) for each in (_logged(state, node), *welcomes)} - {own.listed}:
            has_ticket = node.has_ticket and self._without == "ticket"
            yield _with(state, me, own=replace(own, listed=listed), has_ticket=has_ticket)

    def _loses_or_regains(self, state: State, me: NodeId) -> Iterator[State]:
        """Yield the states after the node ``me`` has lost its disk, or has caught up and votes again.

        The node of a one-node cluster may lose its disk only if that cluster is the added one.
        """
        node, own = state.nodes[me], state.nodes[me].own
        members = [each.own for each in state.nodes if each.cluster == node.cluster]
        may_lose = len(members) > 1 or (node.cluster == 2 and not self._scope.retires)
        may_lose &= self._scope.losses == 1 or (node.cluster == 1 and state.reset is None)
        if may_lose and state.losses < self._scope.losses:
            then = replace(state, losses=state.losses + 1)
            yield _with(then, me, own=_EMPTY, begun_by="", has_ticket=False)
        if own.incarnation and all(
            not each.seals and each.incarnation == own.incarnation for each in members
        ):
            listed = own.listed if self._without == "catch-up" else merged(own.listed, _logged(state, node))
            if not own.votes and sum(each.votes for each in members) >= majority(len(members)):
                yield _with(state, me, own=replace(own, votes=True, listed=listed), has_ticket=False)

    def _check(self, state: State, node: NodeId) -> None:
        reset = state.reset
        if any(len(set(each.began)) < len(each.began) for each in state.nodes):
            raise ViolationError("a node begins an incarnation again, without its votes")
        if reset and state.has_begun:
            if merged(reset.listed, state.acted) != reset.listed:
                raise ViolationError("the reset's list lacks a change on which a command has acted")
            if any(each.own.incarnation > 1 and each.own.listed != reset.listed for each in state.nodes):
                raise ViolationError("after the reset, a node has a different list of clusters")


def _decider(change: Cluster) -> int:
    return change.retired_into or 1


def _logged(state: State, node: Member) -> ClusterList:
    return merged(
        each for each in state.decided if (_decider(each), node.own.incarnation) == (node.cluster, 1)
    )


def _has_quorums(listed: ClusterList, standings: dict[NodeId, Standing]) -> bool:
    return all(seals.is_quorum(each.members, standings) for each in listed if not each.retired_into)


def _with(state: State, me: NodeId, **changes: object) -> State:
    return replace(
        state, nodes=(*state.nodes[:me], replace(state.nodes[me], **changes), *state.nodes[me + 1 :])
    )
