"""Exhaustive search of all behaviours of a small cluster, with the real replica code.

Three nodes form one cluster. Node 1 leads in ballot (1, 1) and proposes some slots. Other nodes may campaign
once each, at any time. A message may arrive at any time after it was sent: once, repeatedly or never.

A state therefore consists of the three nodes' states (:mod:`consensus.simulation.small_world`), the set of
sent messages that can still have an effect (:mod:`consensus.simulation.stale_messages`), and the *votes*. A
vote is an accepted value that a node has synced to its disk. The search is breadth first, so it finds a
shortest path to a violation. It stores only a 64-bit hash of each visited state.

Invariants of every state:

* agreement: at most one value is chosen for a slot (accepted by a majority in one ballot);
* no node marks an unchosen value as chosen, or forgets a chosen value while its process runs;
* each ballot has one value for a slot;
* promises never decrease, not even across restarts, and no node votes in a ballot below its promise.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

from consensus import renamed
from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Accept, Commit, Heartbeat, NewViewNotice
from consensus.protocol.types import Ballot, NodeId, Slot, majority
from consensus.simulation.config import topology_of
from consensus.simulation.small_invariants import ViolationError as ViolationError
from consensus.simulation.small_invariants import check_chosen, check_node, decide
from consensus.simulation.small_world import Done, Local, Vote, act, begin
from consensus.simulation.stale_messages import QUESTIONS, spent, unwanted

NODES: Final = (1, 2, 3)
MAJORITY: Final = majority(len(NODES))
PROGRESS_EVERY: Final = 10_000
TOLD_EVERY: Final = PROGRESS_EVERY  # its name in an earlier release
State = tuple[int, int, int, int, int]
"""The indexes of the three nodes' states, then a bit set of sent messages and a bit set of votes."""
SET_BYTES: Final = 128
"""Bytes per bit set when a state is hashed. A set that does not fit aborts the search."""


def name_of(state: State) -> int:
    """64-bit hash of a state.

    Bit sets are hashed as bytes, because Python hashes an int modulo 2**61 - 1, so many sets would collide.
    """
    *local, sent, votes = state
    return hash((*local, sent.to_bytes(SET_BYTES, "little"), votes.to_bytes(SET_BYTES, "little")))


class Scope(msgspec.Struct, frozen=True):
    """The bounds of a search.

    ``asks`` is the number of slots that the first leader proposes. Each of the ``candidates`` campaigns at
    most once. ``restarts`` limits the total number of restarts, which may happen at any point of any step.
    """

    name: str
    asks: int
    candidates: tuple[NodeId, ...]
    restarts: int = 0


SCOPES: Final = {
    scope.name: scope
    for scope in (
        Scope("quick", asks=1, candidates=(2,)),
        Scope("restarts", asks=1, candidates=(2,), restarts=1),
        Scope("ballots", asks=1, candidates=(2, 3)),
        Scope("slots", asks=2, candidates=(2,)),
    )
}


class Found(msgspec.Struct):
    """The result of a search. ``violation`` is the broken invariant, if any; ``way`` is the path to it."""

    scope: str
    states: int = 0
    transitions: int = 0
    node_states: int = 0
    messages: int = 0
    chosen: int = 0
    """Number of distinct sets of votes in which some slot is chosen in two ballots."""
    violation: str = ""
    way: list[str] = []


class Step(NamedTuple):
    """One step of a node.

    ``event`` is the index of an arriving message, or the name of another event. :func:`small_world.act` lists
    the names. If ``crash`` is set, the node crashes before the step's records reach its disk.
    """

    node: NodeId
    event: int | str
    crash: bool


class Event(NamedTuple):
    """A step on the path to a violation. ``source`` and ``message`` are set if a message arrives."""

    node: NodeId
    name: str
    crash: bool
    source: NodeId = 0
    message: Message | None = None


class Move(NamedTuple):
    """A transition of one node: the index of its new state, and bit sets of its new messages and votes."""

    local: int
    sent: int
    votes: int


class Search:
    """A breadth-first search within one :class:`Scope`.

    ``on_progress`` is called with the result so far, every :data:`PROGRESS_EVERY` states. If ``forgetful`` is
    set, states omit the messages and votes that can have no further effect.
    """

    @renamed.arguments(told="on_progress")
    def __init__(
        self, scope: Scope, on_progress: Callable[[Found], None] = lambda found: None, forgetful: bool = True
    ) -> None:
        self.found = Found(scope.name)
        self.forgetful = forgetful
        self.way: list[Event] = []
        """The shortest path to a violation."""
        self._scope = scope
        self._on_progress = on_progress
        self._topology = topology_of(nodes=3, accounts=1, balance=1)
        self._node_states: list[Local] = []
        """All distinct node states. A ``local_id`` is an index into this list."""
        self._local_ids: dict[object, int] = {}
        self._move_cache: list[dict[tuple[int | str, bool], Move | None]] = []
        self._messages: list[tuple[NodeId, NodeId, Message]] = []
        self._message_ids: dict[tuple[NodeId, NodeId, object], int] = {}
        self._addressed = dict.fromkeys(NODES, 0)
        """For each node, the bit set of the messages that are addressed to it."""
        self._question_mask = 0
        """Bit set of the messages that request an answer (Fetch and Prepare)."""
        self._accept_mask = 0
        self._spent_cache: dict[tuple[int, bool], tuple[int, int]] = {}
        """Cache of the messages that can no longer affect a node.

        The key is (index of the node state, whether a restart is possible). The value is (number of messages
        examined so far, bit set of the examined messages that have no effect).
        """
        self._votes: list[Vote] = []
        self._vote_ids: dict[Vote, int] = {}
        self._chosen: dict[int, dict[Slot, bytes]] = {}
        """Cache of the chosen values, by bit set of votes."""
        self._predecessors, self._steps = array("L", [0]), array("L", [0])
        """For each state, in the order of visits: its predecessor, and the step that led from there."""
        self._step_ids: dict[Step, int] = {}
        self._relevant_votes_cache: dict[tuple[tuple[Ballot, ...], int], int] = {}

    # --- searching -------------------------------------------------------------------------

    def run(self) -> Found:
        found = self.found
        keys_include_disk = self._scope.restarts > 0
        starts = [
            self._intern(node, begin(node, self._topology, self._scope.asks, keys_include_disk))
            for node in NODES
        ]
        first: State = (
            starts[0].local,
            starts[1].local,
            starts[2].local,
            starts[0].sent | starts[1].sent | starts[2].sent,
            starts[0].votes | starts[1].votes | starts[2].votes,
        )
        seen_hashes = {name_of(first)}
        queue = deque([first])
        while queue:
            state = queue.popleft()
            visit_number = found.states
            found.states += 1
            for step in self._possible_steps(state):
                try:
                    move = self._move(state[step.node - 1], step.event, step.crash)
                    if move is None:
                        continue
                    found.transitions += 1
                    after = self._after(state, step.node, move)
                    state_hash = name_of(after)
                    if state_hash in seen_hashes:
                        continue
                    self._check(after, step.node)
                except (ViolationError, AssertionError) as error:
                    found.violation = str(error) or "an assertion of the core"
                    steps = [*self._path_to(visit_number), step]
                    found.way = list(map(self._describe, steps))
                    self.way = list(map(self._as_event, steps))
                    return self._summary()
                seen_hashes.add(state_hash)
                self._predecessors.append(visit_number)
                self._steps.append(self._step_ids.setdefault(step, len(self._step_ids)))
                queue.append(after)
            if found.states % PROGRESS_EVERY == 0:
                self._on_progress(self._summary())
        return self._summary()

    def _summary(self) -> Found:
        self.found.node_states = len(self._node_states)
        self.found.messages = len(self._messages)
        return self.found

    def _after(self, state: State, node: NodeId, move: Move) -> State:
        local_ids = [*state[:3]]
        local_ids[node - 1] = move.local
        one, two, three = local_ids
        sent = state[3] | move.sent
        if self.forgetful:
            sent &= ~self._unneeded(local_ids, sent)
        votes = state[4] | move.votes
        if self.forgetful:
            votes = self._relevant_votes(local_ids, votes)
        return (one, two, three, sent, votes)

    def _unneeded(self, local_ids: list[int], sent: int) -> int:
        """The subset of messages ``sent`` that has no further effect."""
        local_states = [self._node_states[local_id] for local_id in local_ids]
        may_restart = sum(local.budget.restarts for local in local_states) < self._scope.restarts
        unneeded = 0
        for local_id in local_ids:
            unneeded |= self._spent_for(local_id, may_restart)
        # A wrongly omitted Accept could hide a violation, so deliver each one to verify that it has no
        # effect.
        for message_id in _bits(sent & unneeded & self._accept_mask):
            target = self._messages[message_id][1]
            try:
                has_effect = self._move(local_ids[target - 1], message_id, crash=False) is not None
            except (ViolationError, AssertionError):
                has_effect = True  # keep it, so that its delivery reports the violation with a path
            if has_effect:
                unneeded ^= 1 << message_id
        for message_id in _bits(sent & self._question_mask & ~unneeded):
            source, target, message = self._messages[message_id]
            if unwanted(message, local_states[target - 1], local_states[source - 1], may_restart):
                unneeded |= 1 << message_id
        return unneeded

    def _relevant_votes(self, local_ids: list[int], votes: int) -> int:
        """The ``votes`` that can still be part of a majority.

        Once a majority has voted for a value in a ballot, further votes for it are dropped.
        """
        promised = tuple(self._node_states[local_id].promised for local_id in local_ids)
        relevant = self._relevant_votes_cache.get((promised, votes))
        if relevant is None:
            votes_by_value: dict[tuple[Slot, Ballot, bytes], list[int]] = {}
            for vote_id, vote in enumerate(self._votes):
                if votes >> vote_id & 1:
                    votes_by_value.setdefault((vote.slot, vote.ballot, vote.value), []).append(vote_id)
            relevant = 0
            for (_, ballot, _), vote_ids in votes_by_value.items():
                voted = {self._votes[vote_id].node for vote_id in vote_ids}
                may_vote = {node for node, promise in zip(NODES, promised, strict=True) if promise <= ballot}
                if len(voted | may_vote) >= MAJORITY:
                    for vote_id in vote_ids[:MAJORITY]:
                        relevant |= 1 << vote_id
            self._relevant_votes_cache[promised, votes] = relevant
        return relevant

    def _spent_for(self, local_id: int, may_restart: bool) -> int:
        """Bit set of the messages that can no longer affect the node state with index ``local_id``."""
        examined, mask = self._spent_cache.get((local_id, may_restart), (0, 0))
        if examined < len(self._messages):
            local = self._node_states[local_id]
            for message_id in range(examined, len(self._messages)):
                source, target, message = self._messages[message_id]
                if target == local.node and spent(source, message, local, may_restart):
                    mask |= 1 << message_id
            self._spent_cache[local_id, may_restart] = (len(self._messages), mask)
        return mask

    def _possible_steps(self, state: State) -> Iterator[Step]:
        """All steps that are possible in a state."""
        scope = self._scope
        local_states = [self._node_states[local_id] for local_id in state[:3]]
        may_crash = sum(local.budget.restarts for local in local_states) < scope.restarts
        crashes = (False, True) if may_crash else (False,)
        sent = state[3]
        for local in local_states:
            node = local.node
            for message_id in _bits(sent & self._addressed[node]):
                for crash in crashes:
                    yield Step(node, message_id, crash)
            if node in scope.candidates and local.may_campaign and not local.budget.campaigns:
                for crash in crashes:
                    yield Step(node, "campaign", crash)
            if local.may_commit:
                yield Step(node, "commit", False)
            if may_crash:
                yield Step(node, "restart", False)

    # --- moves -----------------------------------------------------------------------------

    def _move(self, local_id: int, event: int | str, crash: bool) -> Move | None:
        """The transition of a node's state by ``event``; None if nothing changes."""
        cache = self._move_cache[local_id]
        # The cache itself is the marker for a miss, because None is a valid cached result.
        cached = cache.get((event, crash), cache)
        if cached is not cache:
            return cached  # type: ignore[return-value]
        local = self._node_states[local_id]
        message = None
        if isinstance(event, int):
            source, _, content = self._messages[event]
            message = (source, content)
        keys_include_disk = self._scope.restarts > 0
        name = event if isinstance(event, str) else "message"
        done = act(local, self._topology, name, message, crash, keys_include_disk)
        self._check_node(local, done, restarted=crash or event == "restart")
        transition: Move | None = self._intern(local.node, done)
        if transition == Move(local_id, 0, 0):  # the same state, no messages and no votes
            transition = None
        cache[event, crash] = transition
        return transition

    def _intern(self, node: NodeId, done: Done) -> Move:
        """Assign indexes to the new state, messages and votes of an event."""
        key = done.after.key
        local_id = self._local_ids.setdefault(key, len(self._node_states))
        if local_id == len(self._node_states):
            self._node_states.append(done.after)
            self._move_cache.append({})
        sent = 0
        for target, message in done.sent:
            message_key = (node, target, meaning_of(message))
            message_id = self._message_ids.setdefault(message_key, len(self._messages))
            if message_id == len(self._messages):
                self._messages.append((node, target, message))
                self._addressed[target] |= 1 << message_id
                self._question_mask |= isinstance(message, QUESTIONS) << message_id
                self._accept_mask |= isinstance(message, Accept) << message_id
            sent |= 1 << message_id
        votes = 0
        for vote in done.votes:
            vote_id = self._vote_ids.setdefault(vote, len(self._votes))
            if vote_id == len(self._votes):
                self._votes.append(vote)
            votes |= 1 << vote_id
        return Move(local_id, sent, votes)

    # --- invariants ------------------------------------------------------------------------

    @staticmethod
    def _check_node(local: Local, done: Done, restarted: bool) -> None:
        check_node(local, done.after, done.votes, restarted)

    def _check(self, state: State, node: NodeId) -> None:
        votes = state[4]
        chosen = self._chosen.get(votes)
        if chosen is None:
            chosen = self._chosen[votes] = self._chosen_values(votes)
        check_chosen(self._node_states[state[node - 1]], chosen)

    def _chosen_values(self, votes: int) -> dict[Slot, bytes]:
        """Chosen values by slot."""
        chosen, chosen_in_two_ballots = decide([self._votes[vote_id] for vote_id in _bits(votes)], MAJORITY)
        self.found.chosen += chosen_in_two_ballots
        return chosen

    # --- description -----------------------------------------------------------------------

    def _describe(self, step: Step) -> str:
        if isinstance(step.event, int):
            source, _, message = self._messages[step.event]
            what = f"{type(message).__name__} from node {source}: {message}"
        else:
            what = step.event
        return f"node {step.node}: {what}" + (", then crashes before syncing its disk" if step.crash else "")

    def _as_event(self, step: Step) -> Event:
        if isinstance(step.event, int):
            source, _, message = self._messages[step.event]
            return Event(step.node, "message", step.crash, source, message)
        return Event(step.node, step.event, step.crash)

    def _path_to(self, visit_number: int) -> list[Step]:
        """The steps to a state. States are numbered in the order of their visits, from 0."""
        step_by_id = list(self._step_ids)
        steps: list[Step] = []
        while visit_number:
            steps.append(step_by_id[self._steps[visit_number]])
            visit_number = self._predecessors[visit_number]
        return steps[::-1]


def meaning_of(message: Message) -> object:
    """A key that is equal for messages with the same effect.

    Commit, Heartbeat and NewViewNotice all just announce a ballot and how far the log is chosen.
    """
    if isinstance(message, Commit | Heartbeat | NewViewNotice):
        return (message.ballot, message.watermark)
    return encode(message)


def _bits(mask: int) -> Iterator[int]:
    """Indexes of the bits that are set."""
    while mask:
        bit = mask & -mask  # the lowest bit that is set
        mask ^= bit
        yield bit.bit_length() - 1
