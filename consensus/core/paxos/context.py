"""The context that all parts of a replica share: clock, outputs, journal position, sampling, counters.

A replica does no I/O itself. It runs in *steps*: each step handles one input, and collects journal records,
messages and trace events in the context's outputs.

The context also decides which transactions are traced. A transaction whose session id starts with
``KEPT_PREFIX`` is always traced, and is called *kept*. Of the other transactions, only a sample is traced.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final, Protocol, TypeVar
from zlib import crc32

from consensus.core.paxos.patience import Patience
from consensus.core.step_io import Append, Event, Outputs, Send
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import Record
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import KEPT_PREFIX, NodeId, Position, SessionId, Slot, majority

LEASE_SHARE: Final = 0.6
"""Lease duration as a fraction of the minimum election timeout; the rest is a margin for clock drift."""
SAMPLE_RUN: Final = 4
"""The length of a *run*: consecutive transactions of a session that are sampled together. A power of two."""
_SAMPLE_RUN_BITS: Final = SAMPLE_RUN.bit_length() - 1
_MASK_64 = (1 << 64) - 1


class TxReference(Protocol):
    """A row of a message or log entry. It identifies a transaction by session and number."""

    @property
    def session(self) -> SessionId: ...

    @property
    def number(self) -> int: ...


RowT = TypeVar("RowT", bound=TxReference)


class Context:
    """Context of one replica. Every step sets ``now_us`` and ``out``."""

    def __init__(self, node: NodeId, topology: Topology, seed: int, wall_offset_us: int = 0) -> None:
        self.wall_offset_us = wall_offset_us
        """The wall clock minus ``now_us``.

        It is used only for batch timestamps and the age of transactions.
        """
        self.me = node
        self.topology = topology
        self.cluster: Cluster = topology.cluster_by_node[node]
        self.members = self.cluster.members
        self.others = tuple(member for member in self.members if member != node)
        self.majority = majority(len(self.members))
        timings = topology.timings
        self.heartbeat_us = int(timings.heartbeat_ms * 1000)
        self.election_min_us = int(timings.election_min_ms * 1000)
        self.election_max_us = int(timings.election_max_ms * 1000)
        self.resend_us = int(timings.resend_ms * 1000)
        self.patience = Patience(self.election_max_us)
        """Computes the extra time that is added to timeouts while the machine is busy."""
        self.limits = topology.limits
        self.lease_us = int(timings.election_min_ms * 1000 * LEASE_SHARE) if topology.lease else 0
        """Duration of a lease, counted from when its heartbeat was sent; 0 if leases are off."""
        self.now_us = 0
        self.buffered_us = 0
        """How long the current message was buffered before this step. Timeouts count from its arrival."""
        self.out = Outputs()
        self.position: Position = 0
        """Journal position of the last appended record."""
        self.synced: Position = 0
        """The position up to which the journal is synced to disk."""
        self.trace_level = 0
        """At -1, nothing is traced. Level 0 traces elections and kept transactions. Level 1 adds slots and
        sampled transactions.
        """
        self.sample_every = 1
        """At trace level 1, one in this many transactions is traced; see :func:`in_sample`."""
        self.trace_all_slots = True
        """At trace level 1, trace every slot, not only those whose Accept is marked as traced."""
        self.outcomes_applied = 0
        """Transaction outcomes applied since the process started. The sampling rate adapts to this count."""
        self.counters: dict[str, float] = dict.fromkeys(COUNTERS, 0)
        self._seed = seed & _MASK_64
        # The XOR with an arbitrary constant separates this number from those of draw().
        self.first_nonce = _mix(self._seed ^ 0x5851F42D4C957F2D) >> 2
        """Where this process starts to number its queries. After a restart, a node uses a different range."""
        self._draw_count = 0

    def persist(self, record: Record, slot: Slot = 0) -> Position:
        """Append a record to the journal; returns its position."""
        self.position += 1
        self.out.persist.append(Append(record, slot))
        return self.position

    def send(
        self, to: tuple[NodeId, ...], message: Message, after: Position = 0, is_idle: bool = False
    ) -> None:
        """Send to the nodes ``to`` once the journal is synced up to ``after`` (0: immediately).

        ``is_idle`` marks a message that only shows that this node is alive, so the receiver may defer it.
        """
        self.out.sends.append(Send(to, message, after, is_idle))

    def traces_every_slot(self) -> bool:
        """Whether every slot is traced."""
        return self.trace_level > 0 and self.trace_all_slots

    def traces(self, session: SessionId) -> bool:
        """Whether transactions of ``session`` may be traced: they are kept, or sampling is on."""
        return self.trace_level > 0 or session.startswith(KEPT_PREFIX)

    def traces_tx(self, session: SessionId, number: int) -> bool:
        """Whether this transaction is traced: it is kept, or in the sample at trace level 1."""
        if self.trace_level > 0 and in_sample(session, number, self.sample_every):
            return True
        return session.startswith(KEPT_PREFIX)

    def traced_indexes(self, session: SessionId, numbers: Sequence[int]) -> list[int]:
        """Indexes in ``numbers`` of the traced transactions of ``session``.

        It selects the same transactions as :meth:`traces_tx`, but is faster when few of many are traced.
        """
        # The same mask as in in_sample().
        mask = (self.sample_every << _SAMPLE_RUN_BITS) - SAMPLE_RUN
        is_sampling_all = self.trace_level > 0 and not mask
        if session.startswith(KEPT_PREFIX) or is_sampling_all:
            return list(range(len(numbers)))
        if self.trace_level <= 0:
            return []
        session_offset = crc32(session)
        # Shortcut: find the first number (plus offset) that could be sampled, and see whether it is in range.
        first_candidate = session_offset + min(numbers, default=0)
        if first_candidate & mask:
            # Round up to a multiple of the sampling period, where the next sampled run starts.
            period_mask = mask | (SAMPLE_RUN - 1)
            first_candidate += -first_candidate & period_mask
        if first_candidate > session_offset + max(numbers, default=-1):
            return []
        return [index for index, number in enumerate(numbers) if not (session_offset + number) & mask]

    def traced_rows(self, rows: Iterable[RowT]) -> list[RowT]:
        """The rows whose transactions are traced. This is a bulk version of :meth:`traces_tx`."""
        is_sampling = self.trace_level > 0
        # The same mask as in in_sample().
        mask = (self.sample_every << _SAMPLE_RUN_BITS) - SAMPLE_RUN
        traced: list[RowT] = []
        previous_session = b""
        is_kept, session_offset = False, 0
        for row in rows:
            session = row.session
            if session != previous_session:
                previous_session = session
                is_kept = session.startswith(KEPT_PREFIX)
                session_offset = crc32(session) if is_sampling else 0
            if is_kept or (is_sampling and not (session_offset + row.number) & mask):
                traced.append(row)
        return traced

    def event(self, kind: str, **fields: Any) -> None:
        """Emit a trace event."""
        self.out.events.append(Event(kind, fields))

    def election_timeout_us(self) -> int:
        """A random election timeout, uniform in [election_min, election_max)."""
        span_us = max(1, self.election_max_us - self.election_min_us)
        return self.election_min_us + self.draw() % span_us

    def draw(self) -> int:
        """The next 63-bit number of this node's deterministic pseudo-random sequence."""
        self._draw_count += 1
        return _mix(self._seed + self._draw_count * 0x9E3779B97F4A7C15) >> 1  # SplitMix64's increment


def in_sample(session: SessionId, number: int, every: int) -> bool:
    """Whether a transaction is in the 1-in-``every`` sample; ``every`` is a power of two.

    Runs of :data:`SAMPLE_RUN` consecutive transactions of a session are sampled together. They usually share
    a slot, so the slot's messages are traced once for all of them.

    The checksum of the session id is added as an offset, so the sampled numbers differ between sessions.
    All nodes select the same transactions, and a larger sample contains every smaller one.
    """
    # The mask skips the low bits (the position within a run), and selects the run's number modulo ``every``.
    mask = (every << _SAMPLE_RUN_BITS) - SAMPLE_RUN
    return not (crc32(session) + number) & mask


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
)
"""The counters that a node reports and that an operator can reset. The report also has ``uptime_s``."""
