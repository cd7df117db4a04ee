"""Member lives (generation numbers), which fence off the old process after a member is replaced.

A permanently lost machine is replaced by an empty node with the same id and a higher *life*. The replacement
joins as a non-voting *learner*. The old process may still run, or return later with its disk, and its votes
must not count in addition to those of the replacement. So each member writes the new life to disk before it
answers the learner, and from then on ignores messages with a lower life. A learner votes only after every
other member has answered it (see ``learner``), so none of them counts the old process by then.
"""

from __future__ import annotations

from collections.abc import Mapping

from consensus.core.paxos.context import Context
from consensus.protocol.messages.records import MemberLife
from consensus.protocol.types import NodeId


class Lives:
    """The highest known life of each member, including this node. A member that was never replaced has 0."""

    def __init__(self, ctx: Context, known: Mapping[NodeId, int]) -> None:
        self.ctx = ctx
        self.known = dict(known)

    @property
    def own(self) -> int:
        return self.known.get(self.ctx.me, 0)

    def admits(self, sender: NodeId, life: int) -> bool:
        """Whether to accept messages from this life of ``sender``. A new highest life is recorded."""
        highest_life = self.known.get(sender, 0)
        if life > highest_life:
            self.known[sender] = life
            self.ctx.persist(MemberLife(sender, life))
        return life >= highest_life

    def adopt(self, others: Mapping[NodeId, int]) -> bool:
        """Merge the lives reported by another member. Returns False if this node has been replaced."""
        own = self.own
        if others.get(self.ctx.me, 0) > own:
            return False
        for node, life in others.items():
            if node != self.ctx.me:
                self.admits(node, life)  # records the life if it is the highest so far
        return True
