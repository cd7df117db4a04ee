"""Records when the accounts of recent migrations became unavailable (*frozen*) and available (*freed*).

The source's leader also measures these times (``source.py``), but its measurements are lost if it fails. So
every replica notes the times from its own cluster's log. An entry in the source's log freezes a batch. A
rollback in that log frees it, and so does the activation in the destination's log.
"""

from typing import Final

from consensus.core.bank.migration_rules import BatchEnded, BatchProgress, BatchStarted
from consensus.core.bank.migration_state import BatchId, Phase
from consensus.core.context import Context

BATCHES_MAX: Final = 1_024


class MoveTimes:
    """The wall-clock times at which the accounts of recent batches became unavailable and available again."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.frozen_us: dict[BatchId, int] = {}
        self.freed_us: dict[BatchId, int] = {}

    def note(self, result: object, proposed_us: int, is_own_proposal: bool) -> None:
        """Record the time if ``result``, from an applied entry, makes a batch unavailable or available.

        An entry takes effect when it is chosen, but only the leader that proposed it sees that moment. Any
        other replica may apply it much later, as after a restart, and so uses the time of the proposal.
        """
        own = self._ctx.cluster.id
        effect_us = self._ctx.wall_us if is_own_proposal else proposed_us
        match result:
            case BatchStarted(answer=answer) if answer.taken:
                _note(self.frozen_us, (own, answer.number), proposed_us)
            case BatchEnded(number, Phase.ROLLED_BACK):
                _note(self.freed_us, (own, number), effect_us)
            case BatchProgress(source, number, _, activated) if activated:
                _note(self.freed_us, (source, number), effect_us)


def _note(times_us: dict[BatchId, int], batch: BatchId, time_us: int) -> None:
    times_us.setdefault(batch, time_us)
    if len(times_us) > BATCHES_MAX:
        del times_us[next(iter(times_us))]
