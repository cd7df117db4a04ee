"""When a replica writes a checkpoint, and what it may forget once that is durable."""

from collections.abc import Callable
from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.learner import Learner
from consensus.protocol.messages.records import Watermark
from consensus.protocol.types import Slot

FORWARDS_MAX: Final = 10_000
"""A checkpoint is also due once so many accounts have left or returned since the state was last hashed.

Their entries are small, so the other limits would be reached late. The checkpoint then hashes all their
forwards at once, and a node that does so for half a million answers nothing for seconds.
"""


class Checkpoints:
    """Asks for checkpoints to be written, one at a time.

    Usually only the changed rows are written. All rows are written if the checkpoint on disk is damaged, or
    if the state has been replaced by another node's.
    """

    def __init__(
        self, ctx: Context, acceptor: Acceptor, learner: Learner, state: Callable[[], BankState]
    ) -> None:
        self._ctx = ctx
        self._acceptor = acceptor
        self._learner = learner
        self._state = state
        self._slots_since = 0
        self._bytes_since = 0
        self._writing: Slot = 0
        """Slot of the checkpoint that is being written; 0 while none is."""
        self._installed: Slot = 0
        """Slot of the last state that came from another node."""

    def on_start(self) -> None:
        """At startup, record in the journal that it is valid only together with the current checkpoint.

        A crash can lose the journal's last records, so the checkpoint can be ahead of the journal. For the
        slots in between, the journal may hold values that were accepted but never chosen. If the checkpoint
        were lost later, recovery would take them as chosen, since they lie below the watermark. With this
        record, recovery notices that the checkpoint is missing.
        """
        if slot := self._state().slot:
            self._ctx.persist(Watermark(slot, checkpoint=slot))

    def on_applied(self, slot_count: int, size_bytes: int) -> None:
        self._slots_since += slot_count
        self._bytes_since += size_bytes
        if self._learner.checkpoint_damaged:
            self.replace_damaged()
            return
        limits = self._ctx.limits
        is_due = self._slots_since >= limits.checkpoint_slots or self._bytes_since >= limits.checkpoint_bytes
        is_due = is_due or len(self._state().moves.hashed_forwards) >= FORWARDS_MAX
        if is_due and not self._writing and not self._acceptor.installing:
            self._begin(is_full=False)

    def replace_damaged(self) -> None:
        """Replace a damaged checkpoint once the learner has caught up.

        Before that, a new one could be incomplete: the effects of some slots may have existed only in the
        damaged checkpoint, and not in the journal.
        """
        if not self._learner.checkpoint_damaged or self._writing or self._acceptor.installing:
            return
        if self._learner.has_reached(self._state().slot):
            self._begin(is_full=True)

    def on_installed(self) -> None:
        """The state has been replaced by another node's. Skip the slots that it covers, and write it out."""
        acceptor = self._acceptor
        acceptor.installing = True
        self._installed = self._state().slot
        acceptor.log.jump(self._installed)
        self._ctx.trace.installed(acceptor.log.watermark, acceptor.promised)
        if not self._writing:
            self._begin(is_full=True)

    def _begin(self, is_full: bool) -> None:
        capture = self._ctx.out.checkpoint = self._state().capture(is_full)
        self._writing = capture.slot
        self._slots_since = self._bytes_since = 0

    def on_done(self, slot: Slot) -> None:
        """The checkpoint is durable. Truncate the log, except for recent slots that followers may need."""
        assert slot == self._writing, f"checkpoint of slot {slot} done, {self._writing} was begun"
        self._writing = 0
        acceptor, learner, log = self._acceptor, self._learner, self._acceptor.log
        if learner.checkpoint_damaged and learner.has_reached(slot):
            learner.checkpoint_damaged = False
            learner.vote_if_caught_up()
        if acceptor.installing:
            if self._installed > slot:  # this checkpoint was begun before the state arrived
                self._begin(is_full=True)
                return
            acceptor.installing = False
            acceptor.durable_watermark = log.watermark
            acceptor.record_watermark(checkpoint=slot)
            learner.vote_if_caught_up()
        limits = self._ctx.limits
        log.truncate(log.truncation_point(slot, limits.retain_slots, limits.retain_bytes))
        self._ctx.out.truncate_to = slot
