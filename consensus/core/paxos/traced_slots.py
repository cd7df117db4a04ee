"""Remembers which slots produce trace events, from when they are accepted until they are applied."""

from __future__ import annotations

from typing import Final

from consensus.protocol.types import Slot

TRACED_MAX: Final = 256
"""The size at which the set is cleared. Otherwise, slots skipped by a state transfer would stay forever."""


class TracedSlots:
    """Traced slots of one replica. They affect trace events only."""

    def __init__(self) -> None:
        self._slots: set[Slot] = set()
        self._highest_unchosen: Slot = 0
        """The highest traced slot that is not chosen yet; 0 if there is none."""

    def note(self, slot: Slot) -> None:
        """Trace ``slot``, which was just accepted."""
        if len(self._slots) >= TRACED_MAX:
            self._slots.clear()
        self._slots.add(slot)
        self._highest_unchosen = max(self._highest_unchosen, slot)

    def chosen(self, watermark: Slot) -> bool:
        """Whether a traced slot may have become chosen, now that the watermark has advanced."""
        had_unchosen = self._highest_unchosen > 0
        if watermark >= self._highest_unchosen:
            self._highest_unchosen = 0
        return had_unchosen

    def applied(self, slot: Slot) -> bool:
        """Stop tracing ``slot``, which was just applied. Returns whether it was traced."""
        if slot not in self._slots:
            return False
        self._slots.discard(slot)
        return True
