"""The slots that are traced from acceptance to application."""

from __future__ import annotations

from typing import Final

from consensus.protocol.types import Slot

TRACED_MAX: Final = 256
"""The set is cleared at this size: a state transfer skips slots, which are then never applied here."""


class TracedSlots:
    """Traced slots of one replica. They affect trace events only."""

    def __init__(self) -> None:
        self._slots: set[Slot] = set()
        self._unchosen: Slot = 0
        """The highest traced slot that is not chosen yet; 0: none."""

    def note(self, slot: Slot) -> None:
        """Trace ``slot``, which was just accepted."""
        if len(self._slots) >= TRACED_MAX:
            self._slots.clear()
        self._slots.add(slot)
        self._unchosen = max(self._unchosen, slot)

    def chosen(self, watermark: Slot) -> bool:
        """Whether a traced slot may have become chosen, now that the watermark has advanced."""
        wanted = self._unchosen > 0
        if watermark >= self._unchosen:
            self._unchosen = 0
        return wanted

    def applied(self, slot: Slot) -> bool:
        """Stop tracing ``slot``, which was just applied. Returns whether it was traced."""
        if slot not in self._slots:
            return False
        self._slots.discard(slot)
        return True
