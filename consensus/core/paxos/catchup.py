"""Catch-up: fetches missing chosen values from other members of the cluster, and answers their fetches.

Only chosen values are sent, because a value that is merely accepted might never be chosen.

A log is complete and chosen up to its *watermark*. The slots up to its *floor* have been truncated.
"""

from __future__ import annotations

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.protocol.codec import CHUNK_BYTES
from consensus.protocol.messages.paxos import Chosen, Fetch, SlotValue
from consensus.protocol.types import NodeId, Slot

FETCH_SLOTS_MAX = 1_024


class Catchup:
    """Sends one fetch at a time. If there is no answer, it asks the next member."""

    def __init__(self, ctx: Context, acceptor: Acceptor) -> None:
        self.ctx = ctx
        self.acceptor = acceptor
        self.target: Slot = 0
        """The slot up to which this node has to catch up."""
        self.source: NodeId = 0
        """The member to fetch from."""
        self.retry_us = 0
        """When to send the fetch to the next member; 0 while no fetch is outstanding."""
        self.needs_state_transfer = False
        """Whether the source has truncated the missing slots, so this node must copy the whole state."""

    def fetch_up_to(self, target: Slot, source: NodeId) -> None:
        """Fetch the missing slots up to ``target``, which ``source`` has reported as chosen."""
        self.target = max(self.target, target)
        if not self.retry_us:
            self.source = source
            self._send_fetch()

    def on_timer(self) -> None:
        """Send the fetch to the next member, after a timeout."""
        others = self.ctx.others
        source_index = others.index(self.source) if self.source in others else -1
        self.source = others[(source_index + 1) % len(others)]
        self._send_fetch()

    def _send_fetch(self) -> None:
        log = self.acceptor.log
        self.retry_us = 0
        if log.watermark >= self.target or self.needs_state_transfer or not self.ctx.others:
            return
        gap_start = log.watermark + 1
        highest_slot = min(self.target, gap_start + FETCH_SLOTS_MAX - 1)
        gap_end = log.gap_end_from(gap_start, highest_slot)
        self.retry_us = self.ctx.now_us + self.ctx.resend_us
        self.ctx.send((self.source,), Fetch(gap_start, gap_end))

    def on_fetch(self, sender: NodeId, message: Fetch) -> None:
        """Answer with chosen values in slot order, as many as fit in one network frame."""
        log = self.acceptor.log
        values: list[SlotValue] = []
        size_bytes = 0
        last_slot = min(message.last, log.watermark, message.first + FETCH_SLOTS_MAX - 1)
        for slot in range(max(message.first, log.floor + 1), last_slot + 1):
            entry = log.get(slot)
            assert entry is not None and entry.chosen
            size_bytes += len(entry.value) + 32  # 32 bytes for the other fields of a SlotValue
            if size_bytes > CHUNK_BYTES and values:
                break
            values.append(SlotValue(slot, entry.ballot, chosen=True, value=entry.value))
        if message.first <= log.floor:
            values = []  # the first slot is truncated, so the asking node needs a state transfer
        self.ctx.send((sender,), Chosen(log.watermark, log.floor, values))

    def on_chosen(self, sender: NodeId, message: Chosen) -> bool:
        """Store chosen values. Returns whether the watermark advanced."""
        log = self.acceptor.log
        if not message.entries:
            if message.checkpoint > log.watermark and message.watermark > log.watermark:
                # ``checkpoint`` is the sender's floor, so the sender has truncated the first missing slot.
                self.needs_state_transfer = True
                self.source = sender
                self.retry_us = 0
            return False
        for slot_value in message.entries:
            self.acceptor.learn(slot_value.slot, slot_value.ballot, slot_value.value)
        if not log.advance():
            return False
        self.acceptor.on_watermark_moved()
        if sender == self.source and self.retry_us:
            self._send_fetch()
        return True

    def stop_if_caught_up(self) -> None:
        """Stop fetching if nothing is missing. Called when the watermark has advanced without a fetch."""
        if self.retry_us and self.acceptor.log.watermark >= self.target:
            self.retry_us = 0

    def stop(self) -> None:
        """Stop the catch-up. Called when this node becomes leader."""
        self.target = 0
        self.retry_us = 0
        self.needs_state_transfer = False
