"""The acceptor: promises, accepted values, and the watermark of chosen slots.

It follows Lamport, Paxos Made Simple (2001), 2.2 and 3. The *watermark* is the slot up to which the log is
complete and chosen. A *learner* is a node that may have lost its disk and does not vote yet. Two rules make
the acceptor safe:

* After promising ballot b it accepts nothing below b. So from the promises of a majority, the leader of b
  learns every value that can ever be chosen in a lower ballot.
* A promise or an acceptance is synced to disk before its message is sent, so a crash cannot lose a vote that
  another node has counted.
"""

from __future__ import annotations

from typing import Any

from consensus.core.paxos.context import Context
from consensus.core.paxos.log import Log
from consensus.core.paxos.traced_slots import TracedSlots
from consensus.protocol.codec import CHUNK_BYTES
from consensus.protocol.messages.paxos import Accept, Accepted, Nack, Prepare, Promise, SlotValue
from consensus.protocol.messages.records import AcceptedValue, ChosenValue, Promised, Watermark
from consensus.protocol.types import KEPT_PREFIX, Ballot, NodeId, Position, Slot

AHEAD_SLOTS_MAX = 4_096
"""How far above its watermark an acceptor accepts values. It fetches later slots once they are chosen."""
WATERMARK_RECORD_SLOTS = 256
"""The watermark is written to the journal each time it has advanced by this many slots."""


class Acceptor:
    """Acceptor of one node. ``promised`` never decreases, not even across a restart."""

    def __init__(self, ctx: Context, log: Log, promised: Ballot, learner: bool) -> None:
        self.ctx = ctx
        self.log = log
        self.promised = promised
        self.learner = learner
        self.leader: NodeId = 0
        """The leader that this node follows; 0 if there is none."""
        self.proposed: dict[Slot, tuple[Ballot, bytes]] = {}
        """Values proposed to this node while it is a learner. It stores them in the log only once chosen."""
        self.durable_watermark: Slot = log.watermark
        """The watermark to write to the journal. It does not advance while :attr:`installing` is set."""
        self.installing = False
        """Whether a state received from another node is in use but not yet in a durable checkpoint."""
        self.no_promise_before_us = 0
        """With leases, the acceptor gives no promise before this time (:meth:`defer_promises`)."""
        self._recorded_watermark = log.watermark
        self.traced = TracedSlots()

    # --- promises ----------------------------------------------------------

    def promise(self, ballot: Ballot, **why: Any) -> Position:
        """Promise ``ballot``. Returns the journal position that must be synced before the promise is sent.

        ``why`` holds extra fields for the trace event, which give the reason.
        """
        assert ballot > self.promised, f"promise {ballot} after {self.promised}"
        self.promised = ballot
        self.leader = 0
        self.ctx.event("paxos.ballot", b=list(ballot), **why)
        return self.ctx.persist(Promised(ballot))

    def defer_promises(self) -> None:
        """With leases, give no promise for the minimum election timeout from now.

        Called when this node acknowledges a heartbeat, because the leader's lease relies on that delay. Also
        called at startup, since the previous process may have acknowledged a heartbeat just before it exited.
        """
        if self.ctx.lease_us:
            self.no_promise_before_us = self.ctx.now_us + self.ctx.election_min_us

    def on_prepare(self, sender: NodeId, message: Prepare) -> bool:
        """Phase 1b. Returns whether this node has promised the ballot."""
        if self.learner:
            return False
        if message.ballot < self.promised or (
            message.ballot == self.promised and sender != self.promised.node
        ):
            self.ctx.send((sender,), Nack(self.promised))
            return False
        if message.ballot > self.promised and self.ctx.now_us < self.no_promise_before_us:
            return False
        sync_position = self.ctx.position
        if message.ballot > self.promised:
            sync_position = self.promise(message.ballot)
        for part in self.promise_parts(message.watermark):
            self.ctx.send((sender,), part, sync_position)
        return True

    def promise_parts(self, above: Slot) -> list[Promise]:
        """The Promise message for the current ballot, in parts of about half a frame.

        It carries every accepted value above this node's watermark. It also carries the chosen values between
        ``above`` and the watermark, if the log still holds them and they fit into one frame; the candidate
        fetches the rest.
        """
        log = self.log
        parts: list[list[SlotValue]] = [[]]
        part_bytes = 0
        chosen_bytes = 0
        for slot in range(max(above, log.floor) + 1, log.last + 1):
            entry = log.get(slot)
            if entry is None:
                continue
            if slot <= log.watermark:
                chosen_bytes += len(entry.value)
                if chosen_bytes > CHUNK_BYTES:
                    continue
            if part_bytes + len(entry.value) > CHUNK_BYTES // 2 and parts[-1]:
                parts.append([])
                part_bytes = 0
            part_bytes += len(entry.value) + 32  # allows for the other fields of a SlotValue
            parts[-1].append(SlotValue(slot, entry.ballot, entry.chosen, entry.value))
        # The random id keeps the parts of this answer apart from those of an answer to a resent Prepare.
        answer_id = self.ctx.draw() if len(parts) > 1 else 0
        return [
            Promise(self.promised, part, len(parts), log.watermark, log.floor, entries, answer_id)
            for part, entries in enumerate(parts)
        ]

    # --- acceptances ---------------------------------------------------------

    def on_accept(self, sender: NodeId, message: Accept) -> bool:
        """Phase 2b for another node's proposal. Returns False if it is rejected for its low ballot."""
        ballot = message.ballot
        if ballot < self.promised:
            self.ctx.send((sender,), Nack(self.promised))
            return False
        slot = message.slot
        log = self.log
        if self.learner:
            if slot > log.watermark and len(self.proposed) < AHEAD_SLOTS_MAX:
                self.proposed[slot] = (ballot, message.value)
            return True
        if slot > log.watermark + AHEAD_SLOTS_MAX:
            if ballot > self.promised:
                # The slot is too far ahead to accept. Promise anyway: this node will fetch values chosen in
                # this ballot, so it must reject lower ballots.
                self.promise(ballot)
            return True
        if slot <= log.floor:
            # The slot is chosen and truncated: any later leader proposes the same value for it.
            sync_position = self.promise(ballot) if ballot > self.promised else self.ctx.position
        else:
            sync_position = self.accept(ballot, slot, message.value, message.traced)
        self.ctx.send((sender,), Accepted(ballot, slot), sync_position)
        return True

    def accept(self, ballot: Ballot, slot: Slot, value: bytes, traced: bool = False) -> Position:
        """Accept ``value`` for ``slot``. Returns the journal position to sync before the acceptance is sent.

        ``traced`` means that the value holds a traced transaction, so the slot is traced too.
        """
        assert ballot >= self.promised and not self.learner
        log = self.log
        existing = log.get(slot)
        if existing is not None and existing.ballot == ballot and self.promised == ballot:
            assert existing.value == value, f"two values in ballot {ballot} slot {slot}"
            return self.ctx.position
        if ballot > self.promised:
            self.promised = ballot
            self.ctx.event("paxos.ballot", b=list(ballot))
        log.accept(slot, ballot, value)
        self._recorded_watermark = self.durable_watermark
        if traced or self.ctx.traces_every_slot():
            self.traced.note(slot)
            # Sessions whose id starts with KEPT_PREFIX are always traced; search the encoded value for one.
            always_traced = (traced and KEPT_PREFIX in value) or None
            self.ctx.event(
                "paxos.accepted", s=slot, b=list(ballot), traced=traced or None, keep=always_traced
            )
        return self.ctx.persist(AcceptedValue(ballot, slot, value, self._recorded_watermark), slot)

    # --- chosen values ---------------------------------------------------------

    def on_watermark(self, ballot: Ballot, watermark: Slot) -> bool:
        """Handle the watermark of ``ballot``'s leader. Returns whether the log has every value up to it.

        A value counts as chosen only if it was accepted in this ballot. A value from a lower ballot may not
        be the chosen one, because this node may have missed a later Accept. Such a slot must be fetched.
        """
        log = self.log
        slot = log.watermark + 1
        while slot <= watermark:
            entry = log.get(slot)
            if entry is not None and (entry.chosen or entry.ballot == ballot):
                entry.chosen = True
            elif (proposal := self.proposed.get(slot)) is not None and proposal[0] == ballot:
                self.learn(slot, ballot, proposal[1])
            else:
                break
            slot += 1
        if log.advance():
            self.on_watermark_moved()
        return log.watermark >= watermark

    def learn(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        """Store a value that another node reports as chosen."""
        if slot > self.log.watermark and self.log.learn(slot, ballot, value):
            self.ctx.persist(ChosenValue(ballot, slot, value), slot)

    def on_watermark_moved(self) -> None:
        """Called when the watermark has advanced. Records it periodically, and prunes :attr:`proposed`."""
        log = self.log
        if self.traced.chosen(log.watermark) or self.ctx.traces_every_slot():
            self.ctx.event("paxos.chosen", s=log.watermark, b=list(self.promised))
        if self.proposed:
            self.proposed = {slot: value for slot, value in self.proposed.items() if slot > log.watermark}
        if self.installing:
            return
        self.durable_watermark = log.watermark
        if log.watermark - self._recorded_watermark >= WATERMARK_RECORD_SLOTS:
            self.record_watermark()

    def record_watermark(self, checkpoint: Slot = 0) -> None:
        """Record the watermark in the journal if it has advanced since the last record.

        After a state transfer, ``checkpoint`` is the slot of the checkpoint on which the watermark depends.
        """
        if self.durable_watermark > self._recorded_watermark:
            self._recorded_watermark = self.durable_watermark
            self.ctx.persist(Watermark(self._recorded_watermark, checkpoint))
