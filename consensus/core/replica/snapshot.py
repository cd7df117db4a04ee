"""The state of this cluster just before an audit cut, for a backup of the whole bank.

An audit *cut* is a numbered marker in every cluster's log. The states of several clusters are consistent if
together they never contain an effect without its cause. Messages between clusters carry the sender's last
audit cut, and a cluster logs that cut before it handles the message (``core/bank/audit.py``). So if every
cluster captures its state just before the same cut, these states are consistent. Messages in flight are not
in the backup; after a restore they are resent, as if the network had lost them.
"""

from __future__ import annotations

from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import Sending
from consensus.protocol.messages.entries import Audit, Batch
from consensus.protocol.messages.paxos import StateChunk

IDLE_TIMEOUT_US: Final = 60_000_000
"""If a backup reads nothing for this long, its capture is dropped to free the memory."""


class Snapshot:
    """Captures the state before one cut, and hands it out in chunks."""

    def __init__(self) -> None:
        self.number = 0
        """The cut to wait for or to hand out; 0 if there is none."""
        self._expected_since_us = 0
        self._stream: Sending | None = None

    def expect(self, number: int, now_us: int) -> None:
        """Capture the state before audit cut ``number`` (0: none), dropping any earlier capture."""
        self._drop()
        self.number = number
        self._expected_since_us = now_us

    def before_slot(self, state: BankState, batch: Batch, now_us: int) -> None:
        """Called before ``batch`` is applied to ``state``, while :attr:`number` is set."""
        if self._stream is not None:
            if now_us - self._stream.used_us > IDLE_TIMEOUT_US:
                self._drop()
        elif any(type(entry) is Audit and entry.number >= self.number for entry in batch.entries):
            self._stream = Sending(state.capture(everything=True), now_us)
        elif now_us - self._expected_since_us > IDLE_TIMEOUT_US:
            self._drop()

    def chunk(self, index: int, now_us: int) -> StateChunk | None:
        """Chunk ``index``, which must be the next chunk or a repeat of the previous one.

        Returns None if it is not available.
        """
        stream = self._stream
        if stream is None:
            return None
        stream.used_us = now_us
        if stream.chunk is None or stream.chunk.index == index - 1:
            return stream.next_chunk(index)
        return stream.chunk if stream.chunk.index == index else None

    def _drop(self) -> None:
        if self._stream is not None:
            self._stream.capture.close()
            self._stream = None
        self.number = 0
