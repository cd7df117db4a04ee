"""Detects that a node without a leader cannot reach a majority, so that clients need not wait in vain.

Normally, such a node lets its clients wait for the election, which takes a few hundred milliseconds. But
without a majority no leader can be elected, so the node tells its clients that the majority is lost.

The check uses the node's *campaigns*, its attempts to become leader. Every member that is up and reachable
answers a campaign, whether or not it grants its vote.
"""

from __future__ import annotations

from typing import Final

from consensus.core.paxos.context import Context
from consensus.protocol.types import NodeId

MAJORITY_LOST_TIMEOUTS: Final = 3
"""The majority counts as lost once it has been unreachable for this many maximum election timeouts."""


class QuorumCheck:
    """Tracks which members this node can reach."""

    def __init__(self, ctx: Context) -> None:
        self.answered: set[NodeId] = set()
        """The members that sent a message since the last campaign began. The replica adds them."""
        self._ctx = ctx
        self._no_majority_since_us: int | None = None
        """When the current series of campaigns without a majority began; None before the first one."""
        self._reachable_minority: tuple[NodeId, ...] = ()

    def reset(self) -> None:
        """Start over. Called when there is a leader, or after this process was paused."""
        self._no_majority_since_us = None
        self._reachable_minority = ()

    def on_campaign(self) -> None:
        """Evaluate the answers to the previous campaign. Called when a new one starts."""
        ctx = self._ctx
        reachable_members = {ctx.me, *self.answered}
        self.answered.clear()
        if self._no_majority_since_us is None or len(reachable_members) >= ctx.majority:
            self._no_majority_since_us = ctx.now_us
            self._reachable_minority = ()
        else:
            self._reachable_minority = tuple(sorted(reachable_members))

    @property
    def minority(self) -> tuple[NodeId, ...]:
        """The reachable members, including this node, if the majority counts as lost; otherwise empty."""
        if self._no_majority_since_us is None or not self._reachable_minority:
            return ()
        without_majority_us = self._ctx.now_us - self._no_majority_since_us
        is_majority_lost = without_majority_us >= MAJORITY_LOST_TIMEOUTS * self._ctx.election_max_us
        return self._reachable_minority if is_majority_lost else ()
