"""Computes an upper bound for the age of a follower's state.

A *bounded read* needs this bound, because it accepts a stale state only up to a given age.

The follower puts a sequence number, the *mark*, on each heartbeat acknowledgement, and records when each mark
was sent. Each heartbeat echoes the newest mark that the leader has received. It also carries the leader's
*watermark*, the slot up to which its log is complete and chosen. The bound follows in three steps:

1. A heartbeat that echoes a mark left the leader after the follower sent that mark.
2. The heartbeat is *confirmed* when a majority acknowledges either it or a later one of the same ballot. This
   proves that no newer leader had committed anything when the heartbeat was sent.
3. So the state at the watermark of a confirmed heartbeat includes every transaction whose outcome reached a
   client before the mark was sent. The age of that state is at most the time since the mark was sent.

The argument holds however long messages take, and uses only time differences on the follower's clock.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from consensus.core.paxos.context import Context
from consensus.protocol.messages.paxos import Heartbeat
from consensus.protocol.types import BALLOT_NONE, Slot

HISTORY_MAX: Final = 512
"""How many marks and heartbeats are remembered. Older ones would only give weaker bounds."""


class Freshness:
    """Age bound of one follower's state. It is not persisted.

    Attributes:
        slot: the watermark of the confirmed heartbeat that gives the best bound.
        since_us: the send time of the mark in that heartbeat, by this node's clock. The age of the
            state at ``slot`` counts from this time. It is None until a bound is known.
    """

    def __init__(self, ctx: Context) -> None:
        self.since_us: int | None = None
        self.slot: Slot = 0
        self._ctx = ctx
        self._member_index = ctx.members.index(ctx.me)
        self._ballot = BALLOT_NONE
        self._next_mark = ctx.first_nonce + 1  # so that marks are not reused after a restart
        self._sent: deque[int] = deque(maxlen=HISTORY_MAX)
        """The send times of recent marks, oldest first. The last one belongs to mark ``_next_mark - 1``."""
        self._beats: deque[tuple[int, int, Slot]] = deque(maxlen=HISTORY_MAX)
        """Unconfirmed heartbeats, each as (heartbeat number, send time of the echoed mark, watermark)."""

    def mark(self) -> int:
        """A new mark, for an acknowledgement that is sent now."""
        self._sent.append(self._ctx.now_us)
        self._next_mark += 1
        return self._next_mark - 1

    def on_heartbeat(self, beat: Heartbeat) -> None:
        """Update the bound from a heartbeat of the leader that this node follows."""
        if beat.ballot != self._ballot:
            # Confirmations count per ballot: drop heartbeats of the previous leader.
            self._ballot = beat.ballot
            self._beats.clear()
        # ``echoes`` has one mark per member, or is empty while the leader is still starting its term.
        if len(beat.echoes) == len(self._ctx.members):
            mark_sent_us = self._send_time_us(beat.echoes[self._member_index])
            if mark_sent_us is not None:
                self._beats.append((beat.round, mark_sent_us, beat.watermark))
        unconfirmed_beats: list[tuple[int, int, Slot]] = []
        for stored_beat in self._beats:
            beat_number, mark_sent_us, watermark = stored_beat
            if beat_number > beat.confirmed:  # ``confirmed`` is the highest confirmed heartbeat number
                unconfirmed_beats.append(stored_beat)
            elif self.since_us is None or mark_sent_us >= self.since_us:
                self.since_us, self.slot = mark_sent_us, watermark
        if len(unconfirmed_beats) != len(self._beats):
            self._beats = deque(unconfirmed_beats, maxlen=HISTORY_MAX)

    def _send_time_us(self, mark: int) -> int | None:
        """When the mark was sent; None if it is from before a restart, or too old to be remembered."""
        index = len(self._sent) - (self._next_mark - mark)
        return self._sent[index] if 0 <= index < len(self._sent) else None

    def within(self, age_us: int, applied: Slot) -> bool:
        """Whether a state at slot ``applied`` is certainly less than ``age_us`` old."""
        if self.since_us is None or applied < self.slot:
            return False
        return self._ctx.now_us - self.since_us < age_us
