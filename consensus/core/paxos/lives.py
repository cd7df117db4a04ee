"""Fences off the old process after a member is replaced.

Each member has a generation number, called its *life*. A permanently lost machine is replaced by an empty
node with the same id and a higher life. The old process may still run, or return later with its disk. Its
votes must not count in addition to those of the replacement.

The replacement therefore starts as a non-voting *learner* and queries the other members (see
:mod:`consensus.core.paxos.learner`). Each member writes the new life to disk before it answers, and from then
on ignores messages from lower lives. The replacement votes only after every other member has answered. By
then, no member counts the votes of the old process.
"""

from __future__ import annotations

from collections.abc import Mapping

from consensus.core.paxos.context import Context
from consensus.protocol.messages.records import MemberLife
from consensus.protocol.types import NodeId


class Lives:
    """The highest known life of each member, including this node. Every member starts with life 0."""

    def __init__(self, ctx: Context, known: Mapping[NodeId, int]) -> None:
        self.ctx = ctx
        self.known = dict(known)

    @property
    def own_life(self) -> int:
        """The life of this node."""
        return self.known.get(self.ctx.me, 0)

    def admits(self, sender: NodeId, life: int) -> bool:
        """Whether to accept messages from this life of ``sender``.

        If ``life`` is the sender's highest so far, it is also written to disk.
        """
        highest_life = self.known.get(sender, 0)
        if life > highest_life:
            self.known[sender] = life
            self.ctx.persist(MemberLife(sender, life))
        return life >= highest_life

    def adopt(self, others: Mapping[NodeId, int]) -> bool:
        """Merge ``others``, the lives that another member reported, into the known lives.

        Returns False, and merges nothing, if they show that this node has been replaced.
        """
        if others.get(self.ctx.me, 0) > self.own_life:
            return False
        for node, life in others.items():
            if node != self.ctx.me:
                self.admits(node, life)  # records the life if it is the highest so far
        return True
