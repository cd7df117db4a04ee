"""An upper bound for the age of a follower's state, for bounded reads.

The follower puts a sequence number, the *mark*, on each heartbeat acknowledgement, and records when each mark
was sent. The leader's heartbeats echo the newest mark that it has received. The bound follows in three steps:

1. A heartbeat that echoes a mark left the leader after the follower sent that mark.
2. If a majority acknowledges this heartbeat, or a later one of the same ballot, then no newer leader had
   committed anything when the heartbeat was sent.
3. So if a client received an outcome before the mark was sent, that transaction is at or below the
   heartbeat's watermark (the leader's last chosen slot without gaps).

This holds however long messages take, and uses only time differences on the follower's clock.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from consensus.core.paxos.context import Context
from consensus.protocol.messages.paxos import Heartbeat
from consensus.protocol.types import BALLOT_NONE, Slot

HISTORY_MAX: Final = 512
"""Number of acknowledgements and heartbeats kept; older ones would only give weaker bounds."""


class Freshness:
    """Age bound of one follower's state. It is not persisted.

    Attributes:
        since_us: a time on this node's clock; None until a bound is known. The state at ``slot`` includes
            every transaction whose outcome reached a client before this time.
        slot: see ``since_us``.
    """

    def __init__(self, ctx: Context) -> None:
        self.since_us: int | None = None
        self.slot: Slot = 0
        self._ctx = ctx
        self._member_index = ctx.members.index(ctx.me)
        self._ballot = BALLOT_NONE
        self._next_mark = ctx.first_nonce + 1
        self._sent: deque[int] = deque(maxlen=HISTORY_MAX)
        """When the last marks were sent; the last element belongs to mark ``_next_mark - 1``."""
        self._beats: deque[tuple[int, int, Slot]] = deque(maxlen=HISTORY_MAX)
        """Unconfirmed heartbeats, each as (round, time when the echoed mark was sent, watermark)."""

    def mark(self) -> int:
        """A new mark, for an acknowledgement that is sent now."""
        self._sent.append(self._ctx.now_us)
        self._next_mark += 1
        return self._next_mark - 1

    def on_heartbeat(self, beat: Heartbeat) -> None:
        """Process a heartbeat of the leader of the promised ballot."""
        if beat.ballot != self._ballot:
            # Confirmations count per ballot: drop heartbeats of the previous leader.
            self._ballot = beat.ballot
            self._beats.clear()
        if len(beat.echoes) == len(self._ctx.members):
            sent_us = self._send_time_us(beat.echoes[self._member_index])
            if sent_us is not None:
                self._beats.append((beat.round, sent_us, beat.watermark))
        unconfirmed: list[tuple[int, int, Slot]] = []
        for entry in self._beats:
            round_number, mark_sent_us, watermark = entry
            if round_number > beat.confirmed:
                unconfirmed.append(entry)
            elif self.since_us is None or mark_sent_us >= self.since_us:
                self.since_us, self.slot = mark_sent_us, watermark
        if len(unconfirmed) != len(self._beats):
            self._beats = deque(unconfirmed, maxlen=HISTORY_MAX)

    def _send_time_us(self, mark: int) -> int | None:
        """When the mark was sent; None if it is from before a restart, or too old to be remembered."""
        index = len(self._sent) - (self._next_mark - mark)
        return self._sent[index] if 0 <= index < len(self._sent) else None

    def within(self, age_us: int, applied: Slot) -> bool:
        """Whether a state at slot ``applied`` is certainly less than ``age_us`` old."""
        if self.since_us is None or applied < self.slot:
            return False
        return self._ctx.now_us - self.since_us < age_us
