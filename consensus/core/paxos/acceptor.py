"""The acceptor: promises, accepted values, and the watermark of chosen slots.

It follows Lamport, Paxos Made Simple (2001), sections 2.2 and 3. Two rules make the acceptor safe:

* After promising ballot b it accepts nothing below b. The promises of a majority therefore show the leader
  of b every value that can ever be chosen in a lower ballot.
* A promise or an acceptance is synced to disk before its message is sent, so a crash cannot lose a vote that
  another node has counted.
"""

from typing import Any

from consensus.core.context import Context
from consensus.core.paxos.log import Log
from consensus.protocol.codec import CHUNK_BYTES
from consensus.protocol.messages.paxos import Accept, Accepted, Nack, Prepare, Promise, SlotValue
from consensus.protocol.messages.records import AcceptedValue, ChosenValue, Promised, Watermark
from consensus.protocol.types import Ballot, NodeId, Position, Slot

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
        """Values proposed to this node while it is a learner. They enter the log only when chosen."""
        self.durable_watermark: Slot = log.watermark
        """The watermark that may be written to the journal.

        It stands still while a state from another node is not yet saved in a checkpoint, because a restart
        would otherwise count on slots that are not on disk.
        """
        self.installing = False
        """Whether this node has received a state transfer and has not yet saved it in a checkpoint."""
        self.no_promise_before_us = 0
        """With leases, the acceptor gives no promise before this time (:meth:`defer_promises`)."""
        self._recorded_watermark = log.watermark

    # --- promises ----------------------------------------------------------

    def promise(self, ballot: Ballot, **why: Any) -> Position:
        """Promise ``ballot``. Returns the journal position that must be synced before the promise is sent.

        ``why`` goes into the trace event.
        """
        assert ballot > self.promised, f"promise {ballot} after {self.promised}"
        self.promised = ballot
        self.leader = 0
        self.ctx.event("paxos.ballot", b=list(ballot), **why)
        return self.ctx.persist(Promised(ballot))

    def defer_promises(self) -> None:
        """If leases are enabled, refuse to promise any ballot until the minimum election timeout has passed.

        Called when this node acknowledges a heartbeat, because the leader's lease relies on that delay. Also
        called at startup, since this node may have acknowledged a heartbeat just before it was restarted.
        """
        if self.ctx.lease_us:
            self.no_promise_before_us = self.ctx.now_us + self.ctx.election_min_us

    def on_prepare(self, sender: NodeId, message: Prepare) -> bool:
        """Phase 1b. Returns whether this node has promised the ballot."""
        if self.learner:
            return False
        is_promised_to_another_node = message.ballot == self.promised and sender != self.promised.node
        if message.ballot < self.promised or is_promised_to_another_node:
            self.ctx.send((sender,), Nack(self.promised))
            return False
        if message.ballot > self.promised and self.ctx.now_us < self.no_promise_before_us:
            return False
        sync_position = self.ctx.position
        if message.ballot > self.promised:
            sync_position = self.promise(message.ballot)
        for part in self.promise_parts(message.watermark, message.nonce):
            self.ctx.send((sender,), part, after=sync_position)
        return True

    def promise_parts(self, above: Slot, nonce: int = 0) -> list[Promise]:
        """The Promise message for the current ballot, split into parts of about half a network frame.

        ``above`` is the candidate's watermark. The message carries every accepted value above this node's
        watermark. It also carries the chosen values between the two watermarks, as far as the log still holds
        them and they fit in one frame. The candidate fetches the rest.
        """
        log = self.log
        parts: list[list[SlotValue]] = [[]]
        part_bytes = 0
        chosen_bytes = 0
        for slot in range(max(above, log.truncated) + 1, log.last + 1):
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
            part_bytes += len(entry.value) + 32  # 32 bytes for the other fields of a SlotValue
            parts[-1].append(SlotValue(slot, entry.ballot, entry.chosen, entry.value))
        # A resent Prepare gets a second answer. The random id shows which parts belong to the same answer.
        answer_id = self.ctx.draw() if len(parts) > 1 else 0
        return [
            Promise(self.promised, index, len(parts), log.watermark, log.truncated, entries, answer_id, nonce)
            for index, entries in enumerate(parts)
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
                # The slot is too far ahead to accept. Promise the ballot anyway: this node will fetch values
                # that were chosen in this ballot, so it must reject lower ballots.
                self.promise(ballot, adopted=True)
            return True
        if slot <= log.last and (higher := self._chosen_above(slot, ballot)):
            self.ctx.send((sender,), Nack(higher))
            return False
        if slot <= log.truncated:
            # The slot is chosen and truncated. Any later leader proposes the chosen value again, so this
            # node can acknowledge the proposal without storing it.
            is_higher = ballot > self.promised
            sync_position = self.promise(ballot, adopted=True) if is_higher else self.ctx.position
        else:
            sync_position = self.accept(ballot, slot, message.value, message.traced)
        self.ctx.send((sender,), Accepted(ballot, slot), after=sync_position)
        return True

    def _chosen_above(self, slot: Slot, ballot: Ballot) -> Ballot | None:
        """The ballot of the slot's chosen value, if it is higher than ``ballot``; otherwise None.

        A proposal in ``ballot`` is then outdated, and may have another value. Comparing it with this node's
        promise is not enough, because learning a chosen value from another node does not raise the promise.
        """
        entry = self.log.get(slot)
        return entry.ballot if entry is not None and entry.chosen and entry.ballot > ballot else None

    def accept(self, ballot: Ballot, slot: Slot, value: bytes, traced: int = 0) -> Position:
        """Accept ``value``. Returns the journal position that must be synced before the acceptance counts."""
        assert ballot >= self.promised and not self.learner
        log = self.log
        existing_entry = log.get(slot)
        if existing_entry is not None and existing_entry.ballot == ballot and self.promised == ballot:
            assert existing_entry.value == value, f"two values in ballot {ballot} slot {slot}"
            return self.ctx.position
        if ballot > self.promised:
            self.promised = ballot
            self.ctx.event("paxos.ballot", b=list(ballot), adopted=True)
        log.accept(slot, ballot, value)
        self._recorded_watermark = self.durable_watermark  # the AcceptedValue record below carries it
        self.ctx.trace.accepted(slot, ballot, value, traced)
        return self.ctx.persist(AcceptedValue(ballot, slot, value, self._recorded_watermark), slot)

    # --- chosen values ---------------------------------------------------------

    def on_watermark(self, ballot: Ballot, watermark: Slot) -> bool:
        """The slots up to the leader's ``watermark`` are chosen. Returns whether the log has all of them.

        A value counts as chosen only if it was accepted in ``ballot``, the leader's ballot. A value from a
        lower ballot might not be the chosen one, because this node may have missed a later Accept. Such a
        slot must be fetched.
        """
        log = self.log
        slot = log.watermark + 1
        while slot <= watermark:
            entry = log.get(slot)
            if entry is not None and (entry.chosen or entry.ballot == ballot):
                entry.chosen = True
            elif (proposal := self.proposed.get(slot)) is not None and proposal[0] == ballot:
                _, proposed_value = proposal
                self.learn(slot, ballot, proposed_value)
            else:
                break
            slot += 1
        self.advance()
        return log.watermark >= watermark

    def learn(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        """Store a value that another node reports as chosen."""
        if slot > self.log.watermark and self.log.learn(slot, ballot, value):
            self.ctx.persist(ChosenValue(ballot, slot, value), slot)

    def advance(self) -> bool:
        """Move the watermark over the chosen slots that follow it. Returns whether it has moved."""
        log = self.log
        if not log.advance():
            return False
        self.ctx.trace.chosen(log.watermark, self.promised)
        if self.proposed:
            self.proposed = {
                slot: proposal for slot, proposal in self.proposed.items() if slot > log.watermark
            }
        if not self.installing:  # otherwise a restart would count on slots that are not on disk
            self.durable_watermark = log.watermark
            if log.watermark - self._recorded_watermark >= WATERMARK_RECORD_SLOTS:
                self.record_watermark()
        return True

    def record_watermark(self, checkpoint: Slot = 0) -> None:
        """Record the watermark in the journal if it has advanced since the last record.

        ``checkpoint`` is given after a state transfer. It is the slot of the checkpoint that holds the
        received state, without which the recorded watermark is not valid.
        """
        if self.durable_watermark > self._recorded_watermark:
            self._recorded_watermark = self.durable_watermark
            self.ctx.persist(Watermark(self._recorded_watermark, checkpoint))
