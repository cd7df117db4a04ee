"""The replica: one node of one cluster, as a pure function of its inputs.

``step(now_us, input) -> Outputs`` is its only entry point. The same inputs give the same outputs, byte for
byte: the replica has no clock, randomness or I/O. The types of input are described in ``core/step_io.py``.

Other modules of this package do much of the work: ``dispatch`` routes messages from other nodes, ``apply``
applies chosen entries, and ``admission`` and ``reads`` serve clients.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from consensus.core.replica.dispatch import foreign_handlers, handlers
from consensus.core.replica.leadership import EARLY_REQUESTS_MAX, FAR_US, Leadership
from consensus.core.step_io import (
    CheckpointDone,
    Cut,
    Disconnected,
    Freeze,
    Hold,
    Input,
    InputGroup,
    Move,
    Outputs,
    Persisted,
    Receive,
    Recovered,
    Requests,
    Thaw,
    Wake,
)
from consensus.protocol.messages.records import LearnerMark
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId

STARTUP_GRACE_US: Final = 3_000_000
"""Startup grace period in a new or reset bank. Followers wait this much longer before they campaign, and the
first leader waits this much longer before it steps down.
"""


class Replica(Leadership):
    """One replica.

    At ``trace_level`` 0 it traces elections, and the transactions that are marked for tracing. Level 1 adds
    slots and a sample of the other transactions.
    """

    def __init__(
        self, node: NodeId, topology: Topology, recovered: Recovered, seed: int, wall_offset_us: int = 0
    ) -> None:
        super().__init__(node, topology, recovered, seed, wall_offset_us)
        self.frozen = False
        """Whether the node simulates a failure: it ignores messages and timers, but keeps its state."""
        self.wake_at_us = 0
        """When the caller must next call :meth:`step` with a :class:`Wake`.

        If this time has already passed, the caller must do so in the current event-loop iteration.
        """
        self._is_started = False
        self._is_flush_deferred = False
        """Whether proposing is put off until the :class:`Wake` at the end of this event-loop iteration.

        All requests that arrive in the iteration can then share a batch.
        """
        self._foreign_handlers = foreign_handlers(self)
        """Handlers of messages that nodes of other clusters may send."""
        self._member_handlers = handlers(self) | self._foreign_handlers
        self._input_handlers: dict[type, Callable[[Any], None]] = {
            Receive: self._on_receive,
            Persisted: self._on_persisted,
            Requests: self._on_requests,
            Wake: self._on_wake,
            Disconnected: self._on_disconnected,
            CheckpointDone: self._on_checkpoint_done,
            Freeze: self._on_freeze,
            Thaw: self._on_thaw,
            Hold: self._on_hold,
            Cut: self._on_cut,
            Move: self._on_move,
            InputGroup: self._on_input_group,
        }

    # --- stepping --------------------------------------------------------------------

    def step(self, now_us: int, input: Input) -> Outputs:
        """Process one input at ``now_us``, which never decreases, and return the outputs."""
        ctx = self.ctx
        assert now_us >= ctx.now_us, "the clock went back"
        ctx.now_us = now_us
        out = ctx.out = Outputs()
        if not self._is_started:
            self._start()
        self._input_handlers[type(input)](input)
        if self.machine.state.slot < self.acceptor.log.watermark:
            self.applier.run()
        if self.leader is not None and not self.frozen and not self._is_flush_deferred:
            self._flush()
        self.wake_at_us = self._next_wake_us()
        return out

    @property
    def position(self) -> int:
        """Number of journal records appended since the process started."""
        return self.ctx.position

    @property
    def trace_level(self) -> int:
        return self.ctx.trace_level

    @trace_level.setter
    def trace_level(self, level: int) -> None:
        self.ctx.trace_level = level

    def sample(self, every: int, slots: bool = True) -> None:
        """Trace one transaction in ``every`` (see :func:`~consensus.core.paxos.context.in_sample`).

        If ``slots`` is true, also trace all slots. Otherwise trace only the slots with a traced transaction.
        """
        self.ctx.sample_every = every
        self.ctx.trace_all_slots = slots

    # --- start and time ----------------------------------------------------------------

    def _start(self) -> None:
        self._is_started = True
        self.acceptor.defer_promises()
        ctx = self.ctx
        if self.acceptor.learner:  # the node has lost data, and may not vote until it has caught up
            ctx.persist(LearnerMark(True))
            self.learner.start()
            self.election.deadline_us = FAR_US
            return
        if not self._is_new_bank:
            self.election.restart_timer()
            return
        ctx.event("paxos.ballot", b=list(self.acceptor.promised))
        if ctx.me == ctx.cluster.first_leader:
            leader = self._lead(self.acceptor.promised)
            leader.wait_for_others(STARTUP_GRACE_US)
        else:
            self.acceptor.leader = ctx.cluster.first_leader
            self.election.restart_timer(STARTUP_GRACE_US)

    def _on_wake(self, _: Wake) -> None:
        late_us = self.ctx.now_us - self.wake_at_us
        self._is_flush_deferred = False
        if self.frozen:
            return
        now = self.ctx.now_us
        if self.leader is not None:
            if self.election.held:  # elections are suspended, so the leader must not step down
                self.leader.restart_timers()
            may_keep_leading = self.leader.on_timer(is_late=late_us > self.ctx.heartbeat_us)
            if not may_keep_leading:
                self.step_down()
            elif self.established:
                self._may_propose_finishes = True
                self.coordinator.on_timer()
                self.participant.on_timer()
                self.source.on_timer()
                self.destination.on_timer()
                self._abort_expired_waiters()
        elif self.acceptor.learner:
            if self.learner.retry_us and now >= self.learner.retry_us:
                self.learner.on_timer()
        elif now >= self.election.deadline_us:
            if self.wake_at_us and late_us > self.ctx.heartbeat_us:
                # This process was paused: heartbeats may be waiting in its socket buffers.
                self.election.restart_timer()
            else:
                self.on_elected(self.election.on_timer())
        if self.catchup.retry_us and now >= self.catchup.retry_us:
            self.catchup.on_timer()
        if self.transfer.retry_us and now >= self.transfer.retry_us:
            self.transfer.on_timer()
        if self.reads.pending:
            self.reads.on_timer(self.machine.state, self.acceptor.leader)

    def _next_wake_us(self) -> int:
        if self.frozen:
            return FAR_US
        now = self.ctx.now_us
        if self._is_flush_deferred or self.machine.state.slot < self.acceptor.log.watermark:
            return now  # the next step proposes the queued requests, or applies further chosen slots
        leader = self.leader
        if leader is not None:
            wake_us = leader.wake_us()
            if self.queue.pending and 0 < len(leader.in_flight) < self.ctx.limits.window_slots:
                wake_us = min(wake_us, self.queue.oldest_us + self._batch_delay_us)
            if self.waiting.waiters:
                wake_us = min(wake_us, self.waiting.wake_us())
        elif self.acceptor.learner:
            wake_us = self.learner.retry_us or FAR_US
        else:
            wake_us = self.election.deadline_us
        if self.catchup.retry_us:
            wake_us = min(wake_us, self.catchup.retry_us)
        if self.transfer.retry_us:
            wake_us = min(wake_us, self.transfer.retry_us)
        if self.reads.pending:
            wake_us = min(wake_us, self.reads.wake_us())
        return max(wake_us, now)

    def _on_freeze(self, _: Freeze) -> None:
        if not self.frozen:
            self.frozen = True
            self.ctx.event("node.fail")

    def _on_thaw(self, _: Thaw) -> None:
        if not self.frozen:
            return
        self.frozen = False
        self.ctx.event("node.recover", why="asked to")
        if self.leader is not None:
            self.leader.restart_timers()
        elif not self.acceptor.learner:
            self.election.restart_timer()

    def _on_hold(self, input: Hold) -> None:
        """Suspend elections for ``input.span_us``."""
        if not self.acceptor.learner:
            self.election.hold(input.span_us)

    def _on_input_group(self, input: InputGroup) -> None:
        """Process all inputs of one event-loop iteration. Proposing then need not wait for a Wake."""
        handler_by_type = self._input_handlers
        for item in input.inputs:
            handler_by_type[type(item)](item)
        self._is_flush_deferred = False

    # --- other nodes and the disk --------------------------------------------------------

    def _on_receive(self, input: Receive) -> None:
        if self.frozen:
            return
        self.ctx.buffered_us = max(0, self.ctx.now_us - input.arrived_us) if input.arrived_us else 0
        handler_by_type = self._foreign_handlers
        if input.sender in self.ctx.others:
            if not self.lives.admits(input.sender, input.life):
                return  # the sender is an old process of a member that has been replaced
            handler_by_type = self._member_handlers
            self.election.quorum.answered.add(input.sender)
        for message in input.messages:
            handler = handler_by_type.get(type(message))
            if handler is not None:
                handler(input.sender, message)

    def _on_persisted(self, input: Persisted) -> None:
        ctx = self.ctx
        assert ctx.synced <= input.position <= ctx.position
        ctx.synced = input.position
        if self.leader is not None:
            self.leader.on_persisted()
        else:
            self.on_elected(self.election.on_persisted())

    def _on_checkpoint_done(self, input: CheckpointDone) -> None:
        self.checkpoint = max(self.checkpoint, input.slot)
        self.applier.checkpoint_done(input.slot)

    # --- clients ---------------------------------------------------------------------------

    def _on_requests(self, input: Requests) -> None:
        """Queue requests. They are proposed together at the end of this event-loop iteration."""
        if self.frozen:
            return
        self._client_connections.add(input.connection)
        if self.leader is not None and not self.leads and len(self._early_requests) < EARLY_REQUESTS_MAX:
            self._early_requests.append(input)
            return
        self._serve(input)
        if self.leader is not None:
            self._is_flush_deferred = True

    def _on_cut(self, input: Cut) -> None:
        """Log a new audit cut: a numbered marker for a consistent snapshot across all clusters."""
        if self.established and input.number > self.machine.state.audit:
            self.queue.request_audit(input.number)

    def _on_move(self, input: Move) -> None:
        """Request a migration of accounts. Whether it was started or refused shows in the applied state."""
        if self.established:
            self.source.request(input.plan, input.part, input.destination, input.accounts)

    def _on_disconnected(self, input: Disconnected) -> None:
        self._client_connections.discard(input.connection)
        self.admission.disconnected(input.connection)
