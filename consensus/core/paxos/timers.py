"""Failure detection: when a follower campaigns, and whether a leader still has a majority.

No chosen value depends on these timeouts. Only a lease relies on clocks, and on their rates alone.
"""

from collections import deque
from typing import Any, Final

from consensus.core.context import FAR_US, Context
from consensus.protocol.messages.paxos import HeartbeatAck
from consensus.protocol.types import NodeId, Slot

HEARTBEATS_PER_ACK_REQUEST: Final = 3
"""Only one in this many heartbeats requests acknowledgements, which makes an idle cluster much cheaper."""
UNCONFIRMED_ROUNDS_MAX: Final = 512
"""The most heartbeat rounds that can await a majority. A leader steps down long before it has this many."""
MAJORITY_LOST_TIMEOUTS: Final = 3
"""The majority counts as lost once it has been unreachable for this many maximum election timeouts."""
DELAY_FACTOR: Final = 2
WINDOW_US: Final = 30_000_000
"""Length of the periods in which :class:`Leeway` records the longest delay of a message.

A delay extends the timeouts for the rest of its own period, and for the next one.
"""
EXTENSION_TIMEOUTS_MAX: Final = 3
"""The most that timeouts are extended on a busy machine, as a multiple of the maximum election timeout.

A message that is delayed by more than this indicates an outage, and does not extend the timeouts.
"""


class ElectionTimer:
    """When a node that does not lead starts its next campaign."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.deadline_us = 0
        self.timeout_us = ctx.election_timeout_us()
        self.held_until_us = 0
        """An operator has suspended elections until then."""
        self.leader_seen_us = -FAR_US
        self.leeway = Leeway(ctx.election_max_us)
        self.quorum = QuorumCheck(ctx)
        self._last_leader: NodeId = 0
        self._silent_since_us = -FAR_US
        self._was_excused = False

    @property
    def held(self) -> bool:
        return self._ctx.now_us < self.held_until_us

    def restart(self, extra_us: int = 0) -> None:
        """Wait for a leader, for a new random timeout plus ``extra_us``."""
        self.quorum.reset()
        self.timeout_us = self._ctx.election_timeout_us()
        self.deadline_us = max(self._ctx.now_us + self.timeout_us + extra_us, self.held_until_us)

    def extend(self) -> None:
        """Give a campaign that has made progress another random timeout."""
        self.deadline_us = self._ctx.now_us + self._ctx.election_timeout_us()

    def excuses(self, is_late: bool) -> bool:
        """Whether to skip the campaign that is due, because this process was stalled (``is_late``).

        The leader's heartbeats may then be waiting unread in this node's sockets. Only one campaign is
        skipped until a leader is heard again. Otherwise a node that is always late would never campaign.
        """
        is_excused = is_late and not self._was_excused
        self._was_excused |= is_late
        return is_excused

    def on_leader_message(self, leader: NodeId) -> None:
        ctx = self._ctx
        # The message may have waited in a buffer. The timeout counts from its arrival.
        arrived_us = max(ctx.now_us - ctx.buffered_us, self.leader_seen_us)
        late_us = arrived_us - self.leader_seen_us - ctx.heartbeat_us
        if late_us > 0 and leader == self._last_leader:
            self.leeway.note(ctx.now_us, late_us)
        self._last_leader, self._was_excused = leader, False
        self.leader_seen_us = self._silent_since_us = arrived_us
        self.quorum.reset()
        timeout_us = self.timeout_us + self.leeway.extra_us(ctx.now_us)
        self.deadline_us = max(arrived_us + timeout_us, self.held_until_us)

    def on_leader_resigned(self) -> None:
        """Wait at most one election timeout from now, because the leader has given up its term.

        The timeout may have been extended, to be patient with a slow leader. That is pointless once the
        leader is campaigning again, or has become a learner.
        """
        self.deadline_us = max(min(self.deadline_us, self._ctx.now_us + self.timeout_us), self.held_until_us)

    def on_step_down(self) -> None:
        self._last_leader, self._silent_since_us = 0, self._ctx.now_us
        self._was_excused = False
        self.restart()

    def silence(self) -> dict[str, Any]:
        """Fields for the trace: how long this node has had no leader, and which leader fell silent."""
        if self._silent_since_us < 0:  # this node has neither heard from a leader nor been one
            return {}
        silent_leader = {"silent": self._last_leader} if self._last_leader else {}
        return {"since_ms": (self._ctx.now_us - self._silent_since_us) / 1000, **silent_leader}


class Peer:
    """What the leader knows of one follower: when it last heard from it, and its newest acknowledgement.

    ``round`` numbers the acknowledged heartbeat. ``mark`` is the follower's own serial number for the
    acknowledgement (``Freshness`` in ``reads.py``).
    """

    __slots__ = ("mark", "round", "seen_us")

    def __init__(self, now_us: int) -> None:
        self.seen_us = now_us
        self.round = 0
        self.mark = 0


class Heartbeats:
    """The heartbeat rounds of one term.

    A round is *confirmed* when a majority has acknowledged it or a later one. That proves that no newer
    leader had chosen anything when it was sent.
    """

    def __init__(self, ctx: Context, leeway: Leeway) -> None:
        self._ctx = ctx
        self._leeway = leeway
        self.peers = {node: Peer(ctx.now_us) for node in ctx.others}
        self.round = 0
        self.confirmed = 0
        self.confirmed_us: int | None = None
        """When the latest heartbeat round that a majority has acknowledged was sent, or None."""
        self.confirmed_slot: Slot = 0
        """The leader's watermark when it sent the latest heartbeat round that a majority has confirmed."""
        self._unconfirmed: deque[tuple[int, int, Slot]] = deque(maxlen=UNCONFIRMED_ROUNDS_MAX)
        """Heartbeat rounds that await a majority, each as (round, send time, watermark at that time)."""
        self.due_us = ctx.now_us
        self._ask_us = ctx.now_us
        """When a heartbeat must next ask for acknowledgements."""
        self.upkeep_us = ctx.now_us
        """When the leader must next check whether to step down, and resend Accepts.

        This is separate from ``due_us``, the time of the next heartbeat, because a steady stream of reads or
        proposals keeps postponing that time.
        """
        self._was_excused = False

    # --- rounds ------------------------------------------------------------------------

    def must_ask(self) -> bool:
        """Whether the next heartbeat must ask the followers to acknowledge it.

        Heartbeats ask periodically, and also whenever the leader has not heard from a majority lately.
        """
        silence_max_us = HEARTBEATS_PER_ACK_REQUEST * self._ctx.heartbeat_us
        return self._ctx.now_us >= self._ask_us or not self.majority_seen_within(silence_max_us)

    def start_round(self, ask: bool, watermark: Slot) -> int:
        ctx = self._ctx
        self.round += 1
        # Align to multiples of the interval, so that all leaders on a machine send at the same time.
        # Leaders and followers then run with warm CPU caches, and the CPU sleeps in between.
        interval_start_us = ctx.now_us - ctx.now_us % ctx.heartbeat_us
        self.due_us = interval_start_us + ctx.heartbeat_us
        if ask:
            intervals = 1 if ctx.lease_us else HEARTBEATS_PER_ACK_REQUEST  # acknowledgements renew a lease
            self._ask_us = interval_start_us + intervals * ctx.heartbeat_us
            self._unconfirmed.append((self.round, ctx.now_us, watermark))
        if ctx.quorums.acceptances == 1:
            self._confirm(self.round)
        return self.round

    def postpone(self) -> None:
        """Delay the next heartbeat, because an Accept has been sent in its place.

        A heartbeat that must ask for acknowledgements is not delayed.
        """
        self.due_us = min(self._ctx.now_us + self._ctx.heartbeat_us, max(self._ask_us, self.due_us))

    def marks(self) -> tuple[int, ...]:
        """The newest mark of each member, for a heartbeat to echo (``Freshness`` in ``reads.py``)."""
        peers = self.peers
        return tuple([peers[member].mark if member in peers else 0 for member in self._ctx.members])

    def on_ack(self, sender: NodeId, message: HeartbeatAck) -> bool:
        """Count an acknowledgement in this term's ballot. Returns whether it confirms a new round."""
        ctx = self._ctx
        peer = self.peers.get(sender)
        if peer is None or message.round > self.round:
            return False
        previous_us = min(peer.seen_us, ctx.now_us)  # wait_for_others() sets a time in the future
        peer.seen_us = max(ctx.now_us - ctx.buffered_us, previous_us)
        expected_gap_us = (HEARTBEATS_PER_ACK_REQUEST + 1) * ctx.heartbeat_us  # one interval is slack
        self._leeway.note(ctx.now_us, late_us=peer.seen_us - previous_us - expected_gap_us)
        if message.round <= peer.round:
            return False
        peer.round, peer.mark = message.round, message.mark
        peer_rounds = sorted((p.round for p in self.peers.values()), reverse=True)
        confirmed_round = [self.round, *peer_rounds][ctx.quorums.acceptances - 1]  # this node is the first
        if confirmed_round <= self.confirmed:
            return False
        self._confirm(confirmed_round)
        return True

    def _confirm(self, round: int) -> None:
        self.confirmed = round
        while self._unconfirmed and self._unconfirmed[0][0] <= round:
            _, self.confirmed_us, self.confirmed_slot = self._unconfirmed.popleft()

    # --- what a confirmed round allows ---------------------------------------------------

    def within(self, age_us: int, applied: Slot) -> bool:
        """Whether the state at slot ``applied`` is certainly less than ``age_us`` old."""
        if self.confirmed_us is None or applied < self.confirmed_slot:
            return False
        return self._ctx.now_us - self.confirmed_us < age_us

    @property
    def lease_until_us(self) -> int:
        """When the lease ends by this node's clock; 0 without a lease. Until then, no other node can lead.

        After acknowledging a heartbeat, a follower gives no promise for the minimum election timeout. The
        lease ends before that: it is shorter, and it starts earlier, when the heartbeat was sent.
        """
        if not self._ctx.lease_us or self.confirmed_us is None:
            return 0
        return self.confirmed_us + self._ctx.lease_us

    # --- stepping down ---------------------------------------------------------------------

    def take_upkeep(self) -> bool:
        """Whether the leader's *upkeep* is due, the periodic check of whether it must step down.

        If so, the next one is scheduled.
        """
        now_us = self._ctx.now_us
        if now_us < min(self.upkeep_us, self.due_us):
            return False
        self.upkeep_us = now_us + HEARTBEATS_PER_ACK_REQUEST * self._ctx.heartbeat_us
        return True

    def excuses(self, is_late: bool) -> bool:
        """Whether to skip the check for stepping down, because this process was stalled (``is_late``).

        Answers may then be waiting in its sockets. The check is never skipped twice in a row.
        """
        self._was_excused = is_late and not self._was_excused
        return self._was_excused

    def timeout_us(self) -> int:
        return self._ctx.election_max_us + self._leeway.extra_us(self._ctx.now_us)

    def majority_seen_within(self, span_us: int) -> bool:
        cutoff_us = self._ctx.now_us - span_us
        seen_count = 1 + sum([peer.seen_us >= cutoff_us for peer in self.peers.values()])
        return seen_count >= self._ctx.quorums.acceptances

    def wait_for_others(self, span_us: int) -> None:
        """Give the followers a grace period: treat them as alive for the next ``span_us``."""
        for peer in self.peers.values():
            peer.seen_us = self._ctx.now_us + span_us

    def restart(self) -> None:
        self.wait_for_others(0)
        self.due_us = self.upkeep_us = self._ctx.now_us


class Leeway:
    """Extends timeouts on a busy machine, so that a leader that only waits for a processor is not replaced.

    The extension is twice the longest delay of a heartbeat, an acknowledgement or a leader's own sync in the
    last 30 to 60 s.
    """

    __slots__ = ("_cap_us", "_current_max_us", "_extra_us", "_previous_max_us", "_window_end_us")

    def __init__(self, election_max_us: int) -> None:
        self._cap_us = EXTENSION_TIMEOUTS_MAX * election_max_us
        self._current_max_us = 0
        self._previous_max_us = 0
        self._extra_us = 0
        self._window_end_us = 0

    def note(self, now_us: int, late_us: int) -> None:
        """Record that a message arrived ``late_us`` after it was due."""
        if not 0 < late_us <= self._cap_us:
            return
        self.extra_us(now_us)  # starts a new window if one is due
        if late_us > self._current_max_us:
            self._current_max_us = late_us
            self._recompute_extra_time()

    def extra_us(self, now_us: int) -> int:
        if now_us >= self._window_end_us:
            # Start a new window. If the old one ended a whole window ago or more, forget all delays.
            is_in_next_window = now_us < self._window_end_us + WINDOW_US
            self._previous_max_us = self._current_max_us if is_in_next_window else 0
            self._current_max_us = 0
            self._window_end_us = (self._window_end_us if is_in_next_window else now_us) + WINDOW_US
            self._recompute_extra_time()
        return self._extra_us

    def _recompute_extra_time(self) -> None:
        self._extra_us = min(DELAY_FACTOR * max(self._current_max_us, self._previous_max_us), self._cap_us)


class QuorumCheck:
    """Notices that a node without a leader cannot reach a majority, so that its clients need not wait.

    Every member that can be reached answers a campaign, whether or not it grants its vote.
    """

    def __init__(self, ctx: Context) -> None:
        self.answered: set[NodeId] = set()
        """The members that sent a message since the last campaign began."""
        self._ctx = ctx
        self._no_majority_since_us: int | None = None
        """When the current series of campaigns without a majority began; None before the first one."""
        self._reachable_minority: tuple[NodeId, ...] = ()

    def reset(self) -> None:
        self._no_majority_since_us = None
        self._reachable_minority = ()

    def on_campaign(self) -> None:
        """Evaluate the answers to the previous campaign. Called when a new one starts."""
        ctx = self._ctx
        reachable_members = {ctx.me, *self.answered}
        self.answered.clear()
        if self._no_majority_since_us is None or len(reachable_members) >= max(ctx.quorums):
            self._no_majority_since_us = ctx.now_us
            self._reachable_minority = ()
        else:
            self._reachable_minority = tuple(sorted(reachable_members))

    @property
    def minority(self) -> tuple[NodeId, ...]:
        """The reachable members, including this node, if the majority counts as lost; otherwise empty."""
        if self._no_majority_since_us is None or not self._reachable_minority:
            return ()
        without_majority_us = self._ctx.now_us - self._no_majority_since_us
        is_majority_lost = without_majority_us >= MAJORITY_LOST_TIMEOUTS * self._ctx.election_max_us
        return self._reachable_minority if is_majority_lost else ()
