"""Applies chosen slots and starts checkpoints."""

from __future__ import annotations

from typing import Final, NamedTuple

from consensus.core.bank.machine import Machine
from consensus.core.bank.state import BankState
from consensus.core.replica.parts import Parts
from consensus.core.replica.results import Results
from consensus.core.replica.tracing import trace_applied
from consensus.core.twophase.queue import Group
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.entries import Batch
from consensus.protocol.types import Slot

APPLY_SLOTS_MAX: Final = 64
"""Slots applied in one step. A node that is further behind continues in the next step."""


class Work(NamedTuple):
    """A leader's proposal in decoded form, with arrival times. It is kept until its slot is applied."""

    batch: Batch
    groups: list[Group]


class Applier:
    """Advances the state machine to the watermark, the slot up to which the log is complete and chosen."""

    def __init__(self, replica: Parts) -> None:
        self._replica = replica
        self._log = replica.acceptor.log
        self._results = Results(replica)
        self._slots_since_checkpoint = 0
        self._bytes_since_checkpoint = 0
        self._checkpointing_slot: Slot = 0
        """Slot of the checkpoint that is being written; 0 while none is."""
        self._install_slot: Slot = 0
        """Slot of the last state that was installed from another node."""

    def run(self) -> None:
        """Apply chosen slots in order, at most :data:`APPLY_SLOTS_MAX`. Call it only if one is waiting."""
        replica = self._replica
        log = self._log
        machine = replica.machine
        slot = machine.state.slot
        last = min(log.watermark, slot + APPLY_SLOTS_MAX)
        leader = replica.leader
        snapshot = replica.snapshot
        while slot < last:
            slot += 1
            entry = log.get(slot)
            assert entry is not None and entry.chosen
            proposal = leader.pop_proposal(slot) if leader is not None else None
            work: Work | None = proposal.work if proposal is not None else None
            batch = work.batch if work is not None else decode_batch(entry.value)
            if snapshot.number:  # a backup is in progress
                snapshot.before_slot(machine.state, batch, replica.ctx.now_us)
            results = machine.apply(slot, batch)
            self._slots_since_checkpoint += 1
            self._bytes_since_checkpoint += len(entry.value)
            trace_applied(replica, slot, batch, results)
            if leader is not None:
                if work is not None:
                    self._record_latency(work)
                self._results.handle(batch, results)
        self._after_apply(leader is not None)

    def _after_apply(self, leads: bool) -> None:
        replica = self._replica
        if replica.reads.pending:
            leader = replica.leader if leads else None
            replica.reads.answer(replica.machine.state, leader.confirmed if leader is not None else 0)
        if replica.learner.checkpoint_damaged:
            self.renew()
            return
        limits = replica.ctx.limits
        due = (
            self._slots_since_checkpoint >= limits.checkpoint_slots
            or self._bytes_since_checkpoint >= limits.checkpoint_bytes
        )
        if due and not self._checkpointing_slot and not replica.acceptor.installing:
            self._begin_checkpoint(everything=False)

    def renew(self) -> None:
        """Replace a damaged checkpoint by a full one once the node has caught up.

        A checkpoint taken earlier could be incomplete, because some slots may have existed only in the
        damaged checkpoint and not in the journal.
        """
        replica = self._replica
        if not replica.learner.checkpoint_damaged or self._checkpointing_slot or replica.acceptor.installing:
            return
        if replica.learner.has_reached(replica.machine.state.slot):
            self._begin_checkpoint(everything=True)

    def _record_latency(self, work: Work) -> None:
        counters = self._replica.ctx.counters
        now = self._replica.ctx.now_us
        for group in work.groups:
            count = len(group.items)
            counters["transaction_time_ms_count"] += count
            counters["transaction_time_ms_sum"] += count * (now - group.arrived_us) / 1000

    # --- checkpoints -----------------------------------------------------------------

    def _begin_checkpoint(self, everything: bool) -> None:
        replica = self._replica
        capture = replica.machine.state.capture(everything)
        replica.ctx.out.checkpoint = capture
        self._checkpointing_slot = capture.slot
        self._slots_since_checkpoint = 0
        self._bytes_since_checkpoint = 0

    def checkpoint_done(self, slot: Slot) -> None:
        """Called when a checkpoint is durable. Truncates the log, but keeps recent slots for followers."""
        replica = self._replica
        assert slot == self._checkpointing_slot, (
            f"checkpoint of slot {slot} done, {self._checkpointing_slot} was begun"
        )
        self._checkpointing_slot = 0
        acceptor = replica.acceptor
        if replica.learner.checkpoint_damaged and replica.learner.has_reached(slot):
            replica.learner.checkpoint_damaged = False
            replica.learner.check()
        if acceptor.installing:
            if self._install_slot > slot:
                # This checkpoint is older than the installed state, which therefore needs another one.
                self._begin_checkpoint(everything=True)
                return
            acceptor.installing = False
            acceptor.durable_watermark = self._log.watermark
            acceptor.record_watermark(checkpoint=slot)
            replica.learner.check()
        limits = replica.ctx.limits
        floor = self._log.retained_from(slot, limits.retain_slots, limits.retain_bytes)
        self._log.truncate(floor)
        replica.ctx.out.truncate_to = slot

    def install(self, state: BankState) -> None:
        """Continue from a state that another node sent. Its checkpoint replaces the one on disk."""
        replica = self._replica
        replica.machine = Machine(state, replica.ctx.cluster.id)
        acceptor = replica.acceptor
        acceptor.installing = True
        self._install_slot = state.slot
        self._log.jump(state.slot)
        if not self._checkpointing_slot:
            self._begin_checkpoint(everything=True)
