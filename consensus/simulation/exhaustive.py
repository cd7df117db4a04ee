"""Exhaustive search of all behaviours of a small cluster, with the real replica code.

Three nodes form one cluster. Node 1 leads in the first ballot and proposes some slots. Other nodes may
campaign once each, at any time. A message may arrive at any time after it was sent: once, repeatedly or
never. A state of the search consists of:

* the *local state* of each node (:mod:`consensus.simulation.small_world`);
* the sent messages that can still have an effect (:mod:`consensus.simulation.exhaustive`);
* the *votes*, which are the accepted values that nodes have synced to their disks.

The search is breadth first, so it finds a shortest path to a violation. It stores only a 64-bit hash of each
visited state.

Invariants of every state:

* agreement: at most one value is chosen for a slot (accepted by a majority in one ballot);
* no node marks an unchosen value as chosen, or forgets a chosen value while its process runs;
* each ballot has one value for a slot;
* in the scopes with ``checks_order``: no entry of an earlier leader is chosen behind those of a later one;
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
from consensus.protocol.messages.paxos import (
    Accept,
    Accepted,
    Chosen,
    Commit,
    Fetch,
    Heartbeat,
    NewViewNotice,
    Prepare,
    Promise,
)
from consensus.protocol.quorums import quorums_of
from consensus.protocol.types import Ballot, NodeId, Slot
from consensus.simulation.config import topology_of
from consensus.simulation.small_world import (
    EventEffect,
    NodeSnapshot,
    Vote,
    act,
    begin,
    check_chosen,
    check_node,
    check_primary_order,
    find_chosen_values,
)
from consensus.simulation.small_world import ViolationError as ViolationError

NODES: Final = (1, 2, 3)
MAJORITY: Final = quorums_of(len(NODES)).acceptances
PROGRESS_EVERY: Final = 10_000
TOLD_EVERY: Final = PROGRESS_EVERY  # its name in an earlier release
State = tuple[int, int, int, int, int]
"""The ids of the three local states, then a bit set of sent message ids, then a bit set of vote ids."""
SET_BYTES: Final = 128
"""The least number of bytes per bit set when a state is hashed."""


def hash_of_state(state: State) -> int:
    """64-bit hash of a state.

    Bit sets are hashed as bytes. As ints, many would collide, since Python hashes an int modulo 2**61 - 1.
    """
    *local_ids, sent_mask, vote_mask = state
    size = max(SET_BYTES, (sent_mask | vote_mask).bit_length() // 8 + 1)
    return hash((*local_ids, sent_mask.to_bytes(size, "little"), vote_mask.to_bytes(size, "little")))


class Scope(msgspec.Struct, frozen=True):
    """The bounds of a search.

    ``asks`` is the number of slots that the first leader proposes. Each of the ``candidates`` campaigns at
    most once. ``restarts`` limits the total number of restarts. A node may restart during or between steps.
    Messages of the types in ``lost``, and those between the two nodes in ``cut``, never arrive. That leaves
    room for more ballots and slots.
    """

    name: str
    asks: int
    candidates: tuple[NodeId, ...]
    restarts: int = 0
    lost: tuple[type[Message], ...] = ()
    cut: tuple[NodeId, ...] = ()
    checks_order: bool = False


ANNOUNCEMENTS: Final = (Commit, Heartbeat, NewViewNotice)

SCOPES: Final = {
    scope.name: scope
    for scope in (
        Scope("quick", asks=1, candidates=(2,)),
        Scope("restarts", asks=1, candidates=(2,), restarts=1),
        Scope("ballots", asks=1, candidates=(2, 3)),
        Scope("slots", asks=2, candidates=(2,)),
        Scope("order", asks=2, candidates=(2, 3), lost=(Accepted, *ANNOUNCEMENTS), checks_order=True),
        Scope("order-cut", asks=2, candidates=(2, 3), lost=ANNOUNCEMENTS, cut=(1, 2), checks_order=True),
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

    ``event`` is the id of an arriving message, or "campaign", "commit" (the leader announces chosen slots) or
    "restart". If ``crash`` is set, the node crashes before the step's records reach its disk.
    """

    node: NodeId
    event: int | str
    crash: bool


class Event(NamedTuple):
    """A :class:`Step` on the path to a violation. For an arrival, it has the message and its sender."""

    node: NodeId
    name: str
    crash: bool
    source: NodeId = 0
    message: Message | None = None


class Move(NamedTuple):
    """The effect of a step: the id of the new local state, and bit sets of the new messages and votes."""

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
        self._scope = scope
        self._on_progress = on_progress
        self._topology = topology_of(nodes=3, accounts=1, balance=1)
        self._node_states: list[NodeSnapshot] = []
        self._local_ids: dict[object, int] = {}
        self._move_cache: list[dict[tuple[int | str, bool], Move | None]] = []
        self._messages: list[tuple[NodeId, NodeId, Message]] = []
        self._message_ids: dict[tuple[NodeId, NodeId, object], int] = {}
        self._messages_to = dict.fromkeys(NODES, 0)
        self._question_mask = 0
        self._accept_mask = 0
        self._stale_cache: dict[tuple[int, bool], tuple[int, int]] = {}
        """Maps (local_id, may_restart) to (number of messages examined, bit set of the stale ones)."""
        self._votes: list[Vote] = []
        self._vote_ids: dict[Vote, int] = {}
        self._chosen_cache: dict[int, dict[Slot, bytes]] = {}
        self._predecessors, self._arrival_steps = array("L", [0]), array("L", [0])
        """For each state, in the order of visits: its predecessor, and the id of the step between the two."""
        self._step_ids: dict[Step, int] = {}
        self._relevant_votes_cache: dict[tuple[tuple[Ballot, ...], int], int] = {}

    # --- searching -------------------------------------------------------------------------

    def run(self) -> Found:
        result = self.found
        # Local states are told apart by a key. If nodes can restart, that key must also cover the disk.
        keys_include_disk = self._scope.restarts > 0
        start_moves = [
            self._intern(node, begin(node, self._topology, self._scope.asks, keys_include_disk))
            for node in NODES
        ]
        initial_state: State = (
            start_moves[0].local,
            start_moves[1].local,
            start_moves[2].local,
            start_moves[0].sent | start_moves[1].sent | start_moves[2].sent,
            start_moves[0].votes | start_moves[1].votes | start_moves[2].votes,
        )
        seen_hashes = {hash_of_state(initial_state)}
        queue = deque([initial_state])
        while queue:
            state = queue.popleft()
            visit_number = result.states
            result.states += 1
            for step in self._possible_steps(state):
                try:
                    move = self._move(state[step.node - 1], step.event, step.crash)
                    if move is None:
                        continue
                    result.transitions += 1
                    next_state = self._next_state(state, step.node, move)
                    state_hash = hash_of_state(next_state)
                    if state_hash in seen_hashes:
                        continue
                    self._check(next_state, step.node)
                except (ViolationError, AssertionError) as error:
                    result.violation = str(error) or "an assertion of the core"
                    steps = [*self._path_to(visit_number), step]
                    result.way = list(map(self._describe, steps))
                    self.way = list(map(self._as_event, steps))
                    return self._summary()
                seen_hashes.add(state_hash)
                self._predecessors.append(visit_number)
                self._arrival_steps.append(self._step_ids.setdefault(step, len(self._step_ids)))
                queue.append(next_state)
            if result.states % PROGRESS_EVERY == 0:
                self._on_progress(self._summary())
        return self._summary()

    def _summary(self) -> Found:
        self.found.node_states = len(self._node_states)
        self.found.messages = len(self._messages)
        return self.found

    def _next_state(self, state: State, node: NodeId, move: Move) -> State:
        *local_ids, sent_mask, vote_mask = state
        local_ids[node - 1] = move.local
        sent_mask |= move.sent
        vote_mask |= move.votes
        if self.forgetful:
            sent_mask &= ~self._unneeded_messages(local_ids, sent_mask)
            vote_mask = self._relevant_votes(local_ids, vote_mask)
        return (local_ids[0], local_ids[1], local_ids[2], sent_mask, vote_mask)

    def _unneeded_messages(self, local_ids: list[int], sent_mask: int) -> int:
        """Bit set of the messages that a state can omit, because they have no further effect."""
        local_states = [self._node_states[local_id] for local_id in local_ids]
        may_restart = sum(local_state.budget.restarts for local_state in local_states) < self._scope.restarts
        unneeded_mask = 0
        for local_id in local_ids:
            unneeded_mask |= self._stale_messages(local_id, may_restart)
        # A wrongly omitted Accept could hide a violation, so deliver it to verify that it has no effect.
        for message_id in bits(sent_mask & unneeded_mask & self._accept_mask):
            _, target, _ = self._messages[message_id]
            try:
                has_effect = self._move(local_ids[target - 1], message_id, crash=False) is not None
            except (ViolationError, AssertionError):
                has_effect = True  # keep it, so that its delivery reports the violation with a path
            if has_effect:
                unneeded_mask ^= 1 << message_id
        # Also omit a request if its sender no longer needs the answer.
        for message_id in bits(sent_mask & self._question_mask & ~unneeded_mask):
            source, target, message = self._messages[message_id]
            if is_answer_unneeded(message, local_states[target - 1], local_states[source - 1], may_restart):
                unneeded_mask |= 1 << message_id
        return unneeded_mask

    def _relevant_votes(self, local_ids: list[int], vote_mask: int) -> int:
        """Bit set of the votes in ``vote_mask`` that can still be part of a majority.

        Once a majority has voted for a value in a ballot, further votes for it are dropped.
        """
        promises = tuple(self._node_states[local_id].promised for local_id in local_ids)
        relevant_mask = self._relevant_votes_cache.get((promises, vote_mask))
        if relevant_mask is None:
            votes_by_value: dict[tuple[Slot, Ballot, bytes], list[int]] = {}
            for vote_id, vote in enumerate(self._votes):
                if vote_mask >> vote_id & 1:
                    votes_by_value.setdefault((vote.slot, vote.ballot, vote.value), []).append(vote_id)
            relevant_mask = 0
            for (_, ballot, _), vote_ids in votes_by_value.items():
                voters = {self._votes[vote_id].node for vote_id in vote_ids}
                possible_voters = {
                    node for node, promise in zip(NODES, promises, strict=True) if promise <= ballot
                }
                if len(voters | possible_voters) >= MAJORITY:
                    for vote_id in vote_ids[:MAJORITY]:
                        relevant_mask |= 1 << vote_id
            self._relevant_votes_cache[promises, vote_mask] = relevant_mask
        return relevant_mask

    def _stale_messages(self, local_id: int, may_restart: bool) -> int:
        examined_count, stale_mask = self._stale_cache.get((local_id, may_restart), (0, 0))
        if examined_count < len(self._messages):
            local_state = self._node_states[local_id]
            for message_id in range(examined_count, len(self._messages)):
                source, target, message = self._messages[message_id]
                if target == local_state.node and spent(source, message, local_state, may_restart):
                    stale_mask |= 1 << message_id
            self._stale_cache[local_id, may_restart] = (len(self._messages), stale_mask)
        return stale_mask

    def _possible_steps(self, state: State) -> Iterator[Step]:
        scope = self._scope
        local_states = [self._node_states[local_id] for local_id in state[:3]]
        may_restart = sum(local_state.budget.restarts for local_state in local_states) < scope.restarts
        crash_options = (False, True) if may_restart else (False,)
        sent_mask = state[3]
        for local_state in local_states:
            node = local_state.node
            for message_id in bits(sent_mask & self._messages_to[node]):
                for crash in crash_options:
                    yield Step(node, message_id, crash)
            has_campaigned = local_state.budget.campaigns > 0
            if node in scope.candidates and local_state.may_campaign and not has_campaigned:
                for crash in crash_options:
                    yield Step(node, "campaign", crash)
            if local_state.may_commit:
                yield Step(node, "commit", False)
            if may_restart:
                yield Step(node, "restart", False)

    # --- moves -----------------------------------------------------------------------------

    def _move(self, local_id: int, event: int | str, crash: bool) -> Move | None:
        cache = self._move_cache[local_id]
        # The cache itself is the marker for a miss, because None is a valid cached result.
        cached_move = cache.get((event, crash), cache)
        if cached_move is not cache:
            return cached_move  # type: ignore[return-value]
        local_state = self._node_states[local_id]
        message = None
        if isinstance(event, int):
            source, _, content = self._messages[event]
            message = (source, content)
        keys_include_disk = self._scope.restarts > 0
        event_name = event if isinstance(event, str) else "message"
        effect = act(local_state, self._topology, event_name, message, crash, keys_include_disk)
        self._check_node(local_state, effect, restarted=crash or event == "restart")
        move: Move | None = self._intern(local_state.node, effect)
        if move == Move(local_id, 0, 0):  # the same state, no messages and no votes
            move = None
        cache[event, crash] = move
        return move

    def _intern(self, node: NodeId, effect: EventEffect) -> Move:
        key = effect.after.key
        local_id = self._local_ids.setdefault(key, len(self._node_states))
        if local_id == len(self._node_states):
            self._node_states.append(effect.after)
            self._move_cache.append({})
        sent_mask = 0
        for target, message in effect.sent:
            if isinstance(message, self._scope.lost) or {node, target} == set(self._scope.cut):
                continue
            message_key = (node, target, meaning_of(message))
            message_id = self._message_ids.setdefault(message_key, len(self._messages))
            if message_id == len(self._messages):
                self._messages.append((node, target, message))
                self._messages_to[target] |= 1 << message_id
                self._question_mask |= isinstance(message, REQUEST_TYPES) << message_id
                self._accept_mask |= isinstance(message, Accept) << message_id
            sent_mask |= 1 << message_id
        vote_mask = 0
        for vote in effect.votes:
            vote_id = self._vote_ids.setdefault(vote, len(self._votes))
            if vote_id == len(self._votes):
                self._votes.append(vote)
            vote_mask |= 1 << vote_id
        return Move(local_id, sent_mask, vote_mask)

    # --- invariants ------------------------------------------------------------------------

    @staticmethod
    def _check_node(local: NodeSnapshot, done: EventEffect, restarted: bool) -> None:
        check_node(local, done.after, done.votes, restarted)

    def _check(self, state: State, node: NodeId) -> None:
        vote_mask = state[4]
        chosen = self._chosen_cache.get(vote_mask)
        if chosen is None:
            chosen = self._chosen_cache[vote_mask] = self._chosen_values(vote_mask)
        check_chosen(self._node_states[state[node - 1]], chosen)

    def _chosen_values(self, vote_mask: int) -> dict[Slot, bytes]:
        votes = [self._votes[vote_id] for vote_id in bits(vote_mask)]
        chosen, is_chosen_in_two_ballots = find_chosen_values(votes, MAJORITY)
        self.found.chosen += is_chosen_in_two_ballots
        if self._scope.checks_order:
            check_primary_order(votes, chosen, MAJORITY)
        return chosen

    # --- description -----------------------------------------------------------------------

    def _describe(self, step: Step) -> str:
        if isinstance(step.event, int):
            source, _, message = self._messages[step.event]
            event_text = f"{type(message).__name__} from node {source}: {message}"
        else:
            event_text = step.event
        crash_text = ", then crashes before syncing its disk" if step.crash else ""
        return f"node {step.node}: {event_text}{crash_text}"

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
            steps.append(step_by_id[self._arrival_steps[visit_number]])
            visit_number = self._predecessors[visit_number]
        return steps[::-1]


def meaning_of(message: Message) -> object:
    """A key that is equal for messages with the same effect.

    Commit, Heartbeat and NewViewNotice all just announce a ballot and how far the log is chosen.
    """
    if isinstance(message, Commit | Heartbeat | NewViewNotice):
        return (message.ballot, message.watermark)
    return encode(message)


def bits(mask: int) -> Iterator[int]:
    while mask:
        bit = mask & -mask  # the lowest bit that is set
        mask ^= bit
        yield bit.bit_length() - 1


def spent(source: NodeId, message: Message, target: NodeSnapshot, again: bool) -> bool:
    """Whether the arrival of ``message`` can no longer matter, at ``target`` or through a reply.

    This assumes that a node's promise, accepted ballots and watermark never decrease. The search verifies
    that, and ``tests/simulation/test_exhaustive.py`` compares searches with and without spent messages.
    With ``again``, the receiver may still restart, and so forget which slots are chosen.
    """
    may_restart = again
    match message:
        case Accept():
            is_already_accepted = target.promised == message.ballot == target.accepted.get(message.slot)
            return message.ballot < target.promised or (
                is_already_accepted and _knows_watermark(message.watermark, target, may_restart)
            )
        case Commit() | Heartbeat() | NewViewNotice():
            is_repeat = message.ballot == target.promised and _knows_watermark(
                message.watermark, target, may_restart
            )
            return message.ballot < target.promised or is_repeat
        case Prepare():
            return message.ballot < target.promised
        case Promise():
            is_collecting_promises = message.ballot == target.preparing
            return not is_collecting_promises or source in target.promises
        case Accepted():
            acceptors = target.counting.get(message.slot)  # None unless votes for the slot are being counted
            return message.ballot != target.ballot or acceptors is None or source in acceptors
        case Chosen():
            knows_all_entries = all(entry.slot in target.chosen for entry in message.entries)
            return knows_all_entries and not may_restart and message.checkpoint <= target.watermark
    return False


def is_answer_unneeded(message: Message, target: NodeSnapshot, sender: NodeSnapshot, again: bool) -> bool:
    """Whether a Fetch or Prepare would only produce an answer that ``sender`` no longer needs."""
    match message:
        case Fetch():
            has_all_requested_slots = message.last <= sender.watermark
            return has_all_requested_slots and not again
        case Prepare():
            has_stopped_preparing = sender.preparing != message.ballot
            return has_stopped_preparing and target.promised == message.ballot
    return False


REQUEST_TYPES: Final = (Fetch, Prepare)


def _knows_watermark(watermark: Slot, target: NodeSnapshot, may_restart: bool) -> bool:
    return watermark <= (0 if may_restart else target.watermark)
