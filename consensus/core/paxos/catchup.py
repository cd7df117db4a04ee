"""Catch-up: fetches missing chosen values from other members, and answers their fetches.

Only chosen values are sent. A value that is merely accepted may never be chosen. The *watermark* is the slot
up to which a log is complete and chosen.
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
        self.source: NodeId = 0
        self.retry_us = 0
        """When to send the fetch to the next member; 0 while no fetch is outstanding."""
        self.needs_state_transfer = False
        """Whether the source has truncated the missing slots, so that this node needs a state transfer."""

    def need(self, target: Slot, source: NodeId) -> None:
        """Fetch the missing slots up to ``target``, which ``source`` has reported as chosen."""
        self.target = max(self.target, target)
        if not self.retry_us:
            self.source = source
            self._ask()

    def on_timer(self) -> None:
        """Send the fetch to the next member, after a timeout."""
        others = self.ctx.others
        index = others.index(self.source) if self.source in others else -1
        self.source = others[(index + 1) % len(others)]
        self._ask()

    def _ask(self) -> None:
        log = self.acceptor.log
        self.retry_us = 0
        if log.watermark >= self.target or self.needs_state_transfer or not self.ctx.others:
            return
        first = log.watermark + 1
        gap_end = log.missing_from(first, min(self.target, first + FETCH_SLOTS_MAX - 1))
        self.retry_us = self.ctx.now_us + self.ctx.resend_us
        self.ctx.send((self.source,), Fetch(first, gap_end))

    def on_fetch(self, sender: NodeId, message: Fetch) -> None:
        """Answer with chosen values in slot order, as many as fit one frame."""
        log = self.acceptor.log
        values: list[SlotValue] = []
        size = 0
        last = min(message.last, log.watermark, message.first + FETCH_SLOTS_MAX - 1)
        for slot in range(max(message.first, log.floor + 1), last + 1):
            entry = log.get(slot)
            assert entry is not None and entry.chosen
            size += len(entry.value) + 32  # allows for the other fields of a SlotValue
            if size > CHUNK_BYTES and values:
                break
            values.append(SlotValue(slot, entry.ballot, True, entry.value))
        if message.first <= log.floor:
            values = []  # the first slot is truncated, so the asking node needs a state transfer
        self.ctx.send((sender,), Chosen(log.watermark, log.floor, values))

    def on_chosen(self, sender: NodeId, message: Chosen) -> bool:
        """Store chosen values. Returns whether the watermark advanced."""
        log = self.acceptor.log
        if not message.entries:
            if message.checkpoint > log.watermark and message.watermark > log.watermark:
                # The sender has truncated its log up to ``checkpoint``, which includes the next slot needed.
                self.needs_state_transfer = True
                self.source = sender
                self.retry_us = 0
            return False
        for value in message.entries:
            self.acceptor.learn(value.slot, value.ballot, value.value)
        if not log.advance():
            return False
        self.acceptor.on_watermark_moved()
        if sender == self.source and self.retry_us:
            self._ask()
        return True

    def settled(self) -> None:
        """Stop fetching if nothing is missing. Called when the watermark has advanced without a fetch."""
        if self.retry_us and self.acceptor.log.watermark >= self.target:
            self.retry_us = 0

    def stop(self) -> None:
        """Stop the catch-up. Called when this node becomes leader."""
        self.target = 0
        self.retry_us = 0
        self.needs_state_transfer = False
