"""Detects that a leaderless node cannot reach a majority, so that clients need not wait for a leader.

Normally, clients wait for an election, which takes a few hundred milliseconds. Without a majority there will
be no leader, so the node reports that instead. Every member that is up and reachable answers a campaign,
whether or not it grants its vote.
"""

from __future__ import annotations

from typing import Final

from consensus.core.paxos.context import Context
from consensus.protocol.types import NodeId

MAJORITY_LOST_TIMEOUTS: Final = 3
"""Time after which the majority counts as lost, as a multiple of the maximum election timeout."""


class QuorumCheck:
    """Tracks reachable members. ``answered`` holds those that sent a message since the last campaign."""

    def __init__(self, ctx: Context) -> None:
        self.answered: set[NodeId] = set()
        self._ctx = ctx
        self._since_us: int | None = None
        """When the current series of campaigns without a majority began; None if there was no campaign."""
        self._reachable_minority: tuple[NodeId, ...] = ()

    def reset(self) -> None:
        """Start over. Called when there is a leader, or after this process was paused."""
        self._since_us = None
        self._reachable_minority = ()

    def campaign(self) -> None:
        """Evaluate the answers to the previous campaign. Called when a new one starts."""
        ctx = self._ctx
        reachable = {ctx.me, *self.answered}
        self.answered.clear()
        if self._since_us is None or len(reachable) >= ctx.majority:
            self._since_us = ctx.now_us
            self._reachable_minority = ()
        else:
            self._reachable_minority = tuple(sorted(reachable))

    @property
    def minority(self) -> tuple[NodeId, ...]:
        """This node and the members it reaches, if they have been a minority for long enough; else empty."""
        if self._since_us is None or not self._reachable_minority:
            return ()
        lasted_us = self._ctx.now_us - self._since_us
        is_majority_lost = lasted_us >= MAJORITY_LOST_TIMEOUTS * self._ctx.election_max_us
        return self._reachable_minority if is_majority_lost else ()
