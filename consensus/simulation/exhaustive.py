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

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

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
from consensus.simulation.breadth_first import BreadthFirstSearch, Found, Step, bits
from consensus.simulation.config import topology_of
from consensus.simulation.small_world import (
    EventEffect,
    NodeSnapshot,
    ViolationError,
    Vote,
    act,
    begin,
    check_chosen,
    check_node,
    check_primary_order,
    find_chosen_values,
)

NODES: Final = (1, 2, 3)
MAJORITY: Final = quorums_of(len(NODES)).acceptances
State = tuple[int, int, int, int, int]
"""The ids of the three local states, then a bit set of sent message ids, then a bit set of vote ids."""
SET_BYTES: Final = 128
"""The least number of bytes to which a state's bit sets are padded when the state is hashed."""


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


class Move(NamedTuple):
    """The effect of a node's step: the id of its new state, and bit sets of its new messages and votes."""

    local: int
    sent: int
    votes: int


class Search(BreadthFirstSearch[State]):
    """Searches all behaviours of a cluster of three nodes, within the bounds of one :class:`Scope`.

    In a step, a node receives a message, restarts, starts an election ("campaign"), or announces as leader
    which slots are chosen ("commit"). If ``forgetful`` is set, states omit the messages and votes that can
    have no further effect.
    """

    _violation = ViolationError

    def __init__(
        self, scope: Scope, on_progress: Callable[[Found], None] = lambda found: None, forgetful: bool = True
    ) -> None:
        super().__init__(scope.name, on_progress)
        self.forgetful = forgetful
        self._scope = scope
        self._topology = topology_of(nodes=3, accounts=1, balance=1)
        self._node_states: list[NodeSnapshot] = []
        self._local_ids: dict[object, int] = {}
        self._move_cache: list[dict[tuple[int | str, bool], Move | None]] = []
        self._message_ids: dict[tuple[NodeId, NodeId, object], int] = {}
        self._messages_to = dict.fromkeys(NODES, 0)
        self._question_mask = 0
        self._accept_mask = 0
        self._stale_cache: dict[tuple[int, bool], tuple[int, int]] = {}
        """A cache of the messages that can no longer affect a node in a given state.

        It maps (id of the node's state, whether the node may restart) to (number of messages examined so far,
        bit set of those without effect).
        """
        self._votes: list[Vote] = []
        self._vote_ids: dict[Vote, int] = {}
        self._chosen_cache: dict[int, dict[Slot, bytes]] = {}
        self._relevant_votes_cache: dict[tuple[tuple[Ballot, ...], int], int] = {}

    # --- searching -------------------------------------------------------------------------

    def _first_state(self) -> State:
        # Local states are told apart by a key. If nodes can restart, that key must also cover the disk.
        keys_include_disk = self._scope.restarts > 0
        one, two, three = (
            self._intern(node, begin(node, self._topology, self._scope.asks, keys_include_disk))
            for node in NODES
        )
        sent_mask, vote_mask = one.sent | two.sent | three.sent, one.votes | two.votes | three.votes
        return one.local, two.local, three.local, sent_mask, vote_mask

    def _key(self, state: State) -> int:
        return hash_of_state(state)

    def _after(self, state: State, step: Step) -> State | None:
        node = step.node
        if (move := self._move(state[node - 1], step.event, step.crash)) is None:
            return None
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
            except ViolationError, AssertionError:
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
        if (event, crash) in cache:
            return cache[event, crash]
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
        self.found.node_states, self.found.messages = len(self._node_states), len(self._messages)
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


def meaning_of(message: Message) -> object:
    """A key that is equal for messages with the same effect.

    Commit, Heartbeat and NewViewNotice all just announce a ballot and how far the log is chosen.
    """
    if isinstance(message, Commit | Heartbeat | NewViewNotice):
        return (message.ballot, message.watermark)
    return encode(message)


def spent(source: NodeId, message: Message, target: NodeSnapshot, may_restart: bool) -> bool:
    """Whether the arrival of ``message`` can no longer matter, at ``target`` or through a reply.

    This assumes that a node's promise, accepted ballots and watermark never decrease. The search verifies
    that, and ``tests/simulation/test_exhaustive.py`` compares searches that keep such messages with searches
    that drop them. If ``target`` may still restart, it may forget which slots are chosen.
    """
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


def is_answer_unneeded(
    message: Message, target: NodeSnapshot, sender: NodeSnapshot, may_restart: bool
) -> bool:
    """Whether a Fetch or Prepare would only produce an answer that ``sender`` no longer needs.

    If ``sender`` may still restart, it may forget which slots are chosen.
    """
    match message:
        case Fetch():
            has_all_requested_slots = message.last <= sender.watermark
            return has_all_requested_slots and not may_restart
        case Prepare():
            has_stopped_preparing = sender.preparing != message.ballot
            return has_stopped_preparing and target.promised == message.ballot
    return False


REQUEST_TYPES: Final = (Fetch, Prepare)


def _knows_watermark(watermark: Slot, target: NodeSnapshot, may_restart: bool) -> bool:
    return watermark <= (0 if may_restart else target.watermark)
