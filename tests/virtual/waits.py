"""How long a user of a healthy bank may have to wait.

With the slowest delays that a seed draws, a read may wait 1.14 s while accounts move. That is within the
client's deadline of 3 s.
"""

import time
from collections import Counter
from contextlib import contextmanager

from consensus.client.delivery.reads import REFUSED_WAIT_S
from consensus.core.migration.source import Source
from consensus.redistribution import mover
from consensus.supervisor import consistent_cut


def bounds(plan, chunks=1):
    """In seconds, but for the number of batches."""
    setup, timings = plan.setup, plan.setup.topology().timings
    # A follower answers no request while it syncs.
    request = 2 * setup.near_s + setup.sync_s
    # An entry waits for the slot in flight, and then needs a round of its own.
    entry = 2 * (request + setup.sync_s)
    # One cluster logs something, and tells another.
    step = entry + setup.far_s
    # Prepare, vote, decision, and the decision at the participant.
    transfer = 4 * step
    # Prepare, reserve, install, flip, activate and finish; the mover connects, finds the leader and polls.
    batch = 6 * step + (3 + setup.nodes) * request + mover.POLL_S
    # Each further chunk of sessions is logged by the destination, and confirmed, before the next one leaves.
    batch += (chunks - 1) * (step + setup.far_s)
    lock_wait = timings.lock_wait_ms / 1e3
    # A read waits for the holder of a lock, which may itself wait for one in a third cluster.
    read = 2 * request + transfer + lock_wait
    if plan.moves:
        read += batch + REFUSED_WAIT_S
    # Connect, learn the last cut's number, log the marker, and poll each node twice.
    audit = (4 + 2 * (1 + setup.nodes)) * request + entry + consistent_cut.POLL_S
    return {
        "read": read,
        "read of several": read + 2 * transfer,
        "audit": audit,
        "batch": lock_wait + batch,
        # The first finds a lock. The pauses before the fourth outlast its holder, so that one gets a turn.
        "batches for one account": 4,
        "standstill": 2 * request + transfer,
    }


class Waits:
    """``shares`` has the longest wait of each kind, as a share of its bound."""

    def __init__(self, plan):
        self.is_healthy = not plan.faults
        self.shares = Counter()
        self._plan = plan
        self._bounds = bounds(plan)
        self._long_copies = []
        self._has_just_singles = not plan.payers and not plan.moves
        self._pending_singles = 0
        self._last_progress_s = 0

    def watch_copies(self, patch):
        """A copy of several chunks extends only the waits that it can overlap."""
        split = Source._split_into_chunks

        def split_and_note(*arguments):
            chunks = list(split(*arguments))
            if len(chunks) > 1:
                longer = bounds(self._plan, len(chunks))
                self._long_copies.append((time.monotonic() + longer["batch"], longer))
            return split(*arguments)

        patch.setattr(Source, "_split_into_chunks", split_and_note)

    def check(self, kind, waited):
        if self.is_healthy:
            began_s = time.monotonic() - waited
            extended = (longer[kind] for ends_s, longer in self._long_copies if ends_s > began_s)
            bound = max(extended, default=self._bounds[kind])
            self.shares[kind] = max(self.shares[kind], waited / bound)
            assert waited <= bound, f"{kind}: {waited:.3g} on a healthy bank, above the bound of {bound:.3g}"

    @contextmanager
    def bounded(self, kind):
        began_s = time.monotonic()
        yield
        self.check(kind, time.monotonic() - began_s)

    @contextmanager
    def single(self):
        """A transfer may wait long, but only for others: some transfer must keep ending meanwhile."""
        if not self._pending_singles:
            self._last_progress_s = time.monotonic()
        self._pending_singles += 1
        yield
        self._pending_singles -= 1
        if self._has_just_singles:
            self.check("standstill", time.monotonic() - self._last_progress_s)
        self._last_progress_s = time.monotonic()
