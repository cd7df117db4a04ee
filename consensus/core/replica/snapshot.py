"""The state of this cluster just before an audit cut, for a backup of the whole bank.

Every cluster captures its state just before the same cut.

Together, these states are consistent: they never contain an effect without its cause. The reason is that each
message between clusters carries the number of the sender's last cut, and the receiver logs that cut before it
handles the message (``core/bank/audit.py``).

Messages in flight are not in the backup. After a restore they are resent, as if the network had lost them.
"""

from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import OutgoingTransfer
from consensus.protocol.messages.entries import Audit, Batch
from consensus.protocol.messages.paxos import StateChunk

IDLE_TIMEOUT_US: Final = 60_000_000
"""If a backup reads nothing for this long, its capture is dropped to free the memory."""


class Snapshot:
    """Captures the state before one cut, and hands it out in chunks."""

    def __init__(self) -> None:
        self.number = 0
        """Number of the cut that is expected, or whose state has been captured; 0 if there is none."""
        self._expected_since_us = 0
        self._stream: OutgoingTransfer | None = None

    def expect(self, number: int, now_us: int) -> None:
        """Drop any earlier capture, and prepare to capture the state before cut ``number`` (0 for none)."""
        self._drop()
        self.number = number
        self._expected_since_us = now_us

    def before_slot(self, state: BankState, batch: Batch, now_us: int) -> None:
        """Capture ``state`` if ``batch`` holds the expected cut. Give up if the backup was idle for too long.

        Called just before ``batch`` is applied to ``state``, but only while :attr:`number` is not 0.
        """
        if self._stream is not None:
            if now_us - self._stream.used_us > IDLE_TIMEOUT_US:
                self._drop()
        elif state.audit >= self.number:
            self._drop()  # the cut has passed, and the state before a later one would not match the others
        elif any(type(entry) is Audit and entry.number >= self.number for entry in batch.entries):
            self._stream = OutgoingTransfer(state.capture(everything=True), now_us)
        elif now_us - self._expected_since_us > IDLE_TIMEOUT_US:
            self._drop()

    def chunk(self, index: int, now_us: int) -> StateChunk | None:
        return None if self._stream is None else self._stream.request(index, now_us)

    def _drop(self) -> None:
        if self._stream is not None:
            self._stream.capture.close()
            self._stream = None
        self.number = 0
