"""What all parts of a replica share during a step: who it is, the time, and the outputs so far."""

from typing import Any, Final

from consensus.core.step_io import Append, Event, Outputs, Send
from consensus.core.tracing import Tracer
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import Record
from consensus.protocol.quorums import quorums_of
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId, Position, Slot

FAR_US: Final = 1 << 62
LEASE_SHARE: Final = 0.6
"""Lease duration as a fraction of the minimum election timeout; the rest is a margin for clock drift."""
HELD_BACK_MAX: Final = 32
"""How many slots or batches one unfinished transaction or migration may delay other clusters' cleanup.

A leader normally tells all other clusters the same number, below which they may delete their records of its
transactions or batches. An unfinished one keeps that number from rising. Once the number lags by this much,
the leader computes a separate one for each cluster.
"""
_MASK_64 = (1 << 64) - 1


class Context:
    """The shared state of one replica's parts. Every step sets ``now_us`` and ``out``."""

    def __init__(self, node: NodeId, topology: Topology, seed: int, wall_offset_us: int = 0) -> None:
        self.wall_offset_us = wall_offset_us
        self.me = node
        self.topology = topology
        self.cluster: Cluster = topology.cluster_by_node[node]
        self.members = self.cluster.members
        self.others = tuple(member for member in self.members if member != node)
        self.quorums = quorums_of(len(self.members))
        timings = topology.timings
        self.heartbeat_us = int(timings.heartbeat_ms * 1000)
        self.election_min_us = int(timings.election_min_ms * 1000)
        self.election_max_us = int(timings.election_max_ms * 1000)
        self.resend_us = int(timings.resend_ms * 1000)
        self.vote_timeout_us = int(timings.twopc_ms * 1000)
        self.silence_us = 2 * self.vote_timeout_us
        """How long another cluster must have been silent before this leader treats it as down."""
        self.deaf_since_us: dict[ClusterId, int] = {}
        """The clusters whose vote has timed out, and that have acknowledged no decision since.

        Each maps to the time at which its silence began, on the clock :attr:`awake_us`.
        """
        self.limits = topology.limits
        self.lease_us = int(timings.election_min_ms * 1000 * LEASE_SHARE) if topology.lease else 0
        """Duration of a lease, counted from when its heartbeat was sent; 0 if leases are off."""
        self.held_back_max = HELD_BACK_MAX
        self.slow_sync_us = self.heartbeat_us
        """The time above which a leader's disk sync counts as slow.

        A slow sync is a sign of a busy machine, so it extends the node's timeouts (``Leeway`` in
        ``timers.py``).
        """
        self.now_us = 0
        self.stalled_us = 0
        """The total time for which this process was stalled while it led, for example in a paused machine."""
        self.unchosen_since_us = FAR_US
        """Since when this leader has had proposals in flight without applying any; ``FAR_US`` if it has not.

        The time is on the clock :attr:`awake_us`.
        """
        self.buffered_us = 0
        """How long the message that is being handled has waited in a buffer before this step.

        Timeouts count from the message's arrival, so this time is subtracted from ``now_us``.
        """
        self.out = Outputs()
        self.position: Position = 0
        """Journal position of the last appended record."""
        self.synced: Position = 0
        """The position up to which the journal is synced to disk."""
        self.trace = Tracer(self.cluster.id, self.event)
        self.counters: dict[str, float] = dict.fromkeys(COUNTERS, 0)
        self._seed = seed & _MASK_64
        # The XOR with an arbitrary constant separates this number from those of draw().
        self.first_nonce = _mix(self._seed ^ 0x5851F42D4C957F2D) >> 2
        """Where this process starts to number its queries. After a restart, a node uses a different range."""
        self._draw_count = 0

    @property
    def wall_us(self) -> int:
        """The wall clock. Only the timestamps of batches and the age of transactions depend on it."""
        return self.now_us + self.wall_offset_us

    @property
    def awake_us(self) -> int:
        """The current time, not counting the periods in which this process was stalled.

        Timeouts for other clusters use this clock, so that a stall here is not mistaken for their silence.
        """
        return self.now_us - self.stalled_us

    @property
    def is_log_stuck(self) -> bool:
        """Whether none of this leader's proposals has been chosen for as long as the timeout for 2PC votes.

        The leader must then stop telling other clusters to wait for it, so that they can time out.
        """
        return self.awake_us - self.unchosen_since_us >= self.vote_timeout_us

    def silent_clusters(self) -> set[ClusterId]:
        before_us = self.awake_us - self.silence_us
        return {cluster for cluster, since_us in self.deaf_since_us.items() if since_us <= before_us}

    def persist(self, record: Record, slot: Slot = 0) -> Position:
        self.position += 1
        self.out.persist.append(Append(record, slot))
        return self.position

    def send(
        self, to: tuple[NodeId, ...], message: Message, after: Position = 0, is_idle: bool = False
    ) -> None:
        """Send to the nodes ``to`` once the journal is synced up to ``after`` (0: immediately)."""
        self.out.sends.append(Send(to, message, after, is_idle))

    def event(self, kind: str, **fields: Any) -> None:
        self.out.events.append(Event(kind, fields))

    def member_after(self, node: NodeId) -> NodeId:
        """The next of the other members to ask, when ``node`` has not answered."""
        index = self.others.index(node) if node in self.others else -1
        return self.others[(index + 1) % len(self.others)]

    def election_timeout_us(self) -> int:
        span_us = max(1, self.election_max_us - self.election_min_us)
        return self.election_min_us + self.draw() % span_us

    def draw(self) -> int:
        """The next 63-bit number of this node's deterministic pseudo-random sequence."""
        self._draw_count += 1
        return _mix(self._seed + self._draw_count * 0x9E3779B97F4A7C15) >> 1  # SplitMix64's increment


class Groups:
    """Sends messages to other clusters, and remembers who leads each of them."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._leader_by_cluster: dict[ClusterId, NodeId] = {}
        self.to_retired: list[tuple[ClusterId, Message]] = []
        """The messages to retired clusters, which this leader has yet to answer in their place."""

    def note_leader(self, sender: NodeId) -> None:
        """Remember ``sender`` as the leader of its cluster, since its message is one that only leaders send.

        A member of this cluster is ignored, because it has only forwarded the message.
        """
        cluster = self._ctx.topology.cluster_by_node.get(sender)
        if cluster is not None and sender not in self._ctx.members:
            self._leader_by_cluster[cluster.id] = sender

    def send(self, cluster: ClusterId, message: Message, everyone: bool = False) -> None:
        """Send ``message`` to the last known leader of ``cluster``.

        With ``everyone``, send it to all members instead. Retries do that, since the leader may have changed.
        Only the current leader handles the message.
        """
        target_cluster = self._ctx.topology.cluster_by_id.get(cluster)
        if target_cluster is not None:
            leader = self._leader_by_cluster.get(cluster, target_cluster.first_leader)
            self._ctx.send(target_cluster.members if everyone else (leader,), message)
        elif cluster in self._ctx.topology.listed_by_id:
            self.to_retired.append((cluster, message))


def _mix(x: int) -> int:
    """SplitMix64's finaliser (Steele, Lea, Flood 2014): 64 well mixed bits of ``x``."""
    x &= _MASK_64
    x = (x ^ (x >> 30)) * 0xBF58476D1CE4E5B9 & _MASK_64
    x = (x ^ (x >> 27)) * 0x94D049BB133111EB & _MASK_64
    return x ^ (x >> 31)


COUNTERS = (
    "transactions_total",
    "transactions_committed",
    "transactions_failed",
    "twopc_coordinator",
    "twopc_participant",
    "twopc_commits",
    "twopc_aborts",
    "transaction_time_ms_sum",
    "transaction_time_ms_count",
    "twopc_time_ms_sum",
    "twopc_time_ms_count",
    "elections_started",
    "elections_won",
    "proposals_made",
    "proposals_accepted",
    "locks_acquired",
    "locks_timed_out",
    "convoys",
)
"""The counters that a node reports and that an operator can reset. The report also has ``uptime_s``."""
