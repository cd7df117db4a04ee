"""One node's copy of the replicated log: accepted and chosen values by slot.

* Every slot in ``truncated < slot <= watermark`` is present and chosen.
* A chosen value never changes.
* ``watermark`` and ``truncated`` never decrease.
"""

from consensus.protocol.types import Ballot, Slot


class LogEntry:
    """The value of one slot. ``ballot`` is the highest ballot in which this node accepted it."""

    __slots__ = ("ballot", "chosen", "value")

    def __init__(self, ballot: Ballot, value: bytes, chosen: bool) -> None:
        self.ballot = ballot
        self.value = value
        self.chosen = chosen


class Log:
    """The slots above ``truncated``. The effects of those up to it are in a checkpoint."""

    def __init__(self, truncated: Slot) -> None:
        self.truncated = truncated
        self.watermark = truncated
        self.last = truncated
        """Highest slot with a value."""
        self._entries: dict[Slot, LogEntry] = {}

    def get(self, slot: Slot) -> LogEntry | None:
        return self._entries.get(slot)

    def accept(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        """Store ``value`` as accepted in ``ballot``. A chosen slot keeps its value."""
        entry = self._entries.get(slot)
        if entry is None:
            self._insert(slot, LogEntry(ballot, value, False))
        elif entry.chosen:
            assert entry.value == value, f"slot {slot}: a second value accepted over the chosen one"
            entry.ballot = max(entry.ballot, ballot)
        else:
            entry.ballot, entry.value = ballot, value

    def learn(self, slot: Slot, ballot: Ballot, value: bytes) -> bool:
        """Store ``value`` as chosen. Returns False if the slot was chosen already."""
        entry = self._entries.get(slot)
        if entry is None:
            if slot <= self.truncated:
                return False
            self._insert(slot, LogEntry(ballot, value, True))
            return True
        if entry.chosen:
            assert entry.value == value, f"slot {slot}: two values chosen"
            return False
        entry.ballot, entry.value, entry.chosen = ballot, value, True
        return True

    def advance(self) -> bool:
        """Advance the watermark over the chosen slots that follow it. Returns whether it changed."""
        old_watermark = self.watermark
        entries = self._entries
        while (entry := entries.get(self.watermark + 1)) is not None and entry.chosen:
            self.watermark += 1
        return self.watermark != old_watermark

    def gap_end_from(self, first: Slot, last: Slot) -> Slot:
        """The last slot of the gap that starts at ``first``, but at most ``last``.

        A gap is a run of slots for which the log has no chosen value.
        """
        gap_end = first
        while gap_end < last:
            entry = self._entries.get(gap_end + 1)
            if entry is not None and entry.chosen:
                break
            gap_end += 1
        return gap_end

    def truncate(self, up_to: Slot) -> None:
        for slot in range(self.truncated + 1, min(up_to, self.last) + 1):
            self._entries.pop(slot, None)
        self.truncated = max(self.truncated, up_to)

    def truncation_point(self, slot: Slot, slots_max: int, bytes_max: int) -> Slot:
        """How far to truncate after a checkpoint at ``slot``.

        Of the slots up to ``slot``, the log then retains at most ``slots_max`` slots and ``bytes_max`` bytes.
        """
        up_to = slot
        retained_bytes = 0
        while up_to > self.truncated and slot - up_to < slots_max:
            entry = self._entries.get(up_to)
            retained_bytes += len(entry.value) if entry is not None else 0
            if retained_bytes > bytes_max:
                break
            up_to -= 1
        return up_to

    def jump(self, slot: Slot) -> None:
        """Skip ahead to ``slot``, because this node has received the state at that slot from another node."""
        assert slot > self.watermark, f"state of slot {slot} is older than the watermark {self.watermark}"
        self.truncate(slot)
        self.watermark = slot
        self.last = max(self.last, slot)
        self.advance()

    def _insert(self, slot: Slot, entry: LogEntry) -> None:
        assert slot > self.truncated, f"slot {slot} is truncated, like all up to {self.truncated}"
        self._entries[slot] = entry
        if slot > self.last:
            self.last = slot
