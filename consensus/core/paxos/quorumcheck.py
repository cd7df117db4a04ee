"""Detects that a leaderless node cannot reach a majority, so that clients need not wait for a leader.

Normally, clients wait for an election, which takes a few hundred milliseconds. Without a majority there will
be no leader, so the node reports that instead. Every member that is up and reachable answers a campaign,
whether or not it grants its vote.
"""

from __future__ import annotations

from typing import Final

from consensus.core.paxos.context import Context
from consensus.protocol.types import NodeId

ELECTIONS: Final = 3
"""Time after which the majority counts as lost, as a multiple of the maximum election timeout."""


class QuorumCheck:
    """Tracks reachable members. ``answered`` holds those that sent a message since the last campaign."""

    def __init__(self, ctx: Context) -> None:
        self.answered: set[NodeId] = set()
        self._ctx = ctx
        self._since_us: int | None = None
        """When the current series of campaigns without a majority began; None if there was no campaign."""
        self._members: tuple[NodeId, ...] = ()

    def reset(self) -> None:
        """Start over. Called when there is a leader, or after this process was paused."""
        self._since_us = None
        self._members = ()

    def campaign(self) -> None:
        """Evaluate the answers to the previous campaign. Called when a new one starts."""
        ctx = self._ctx
        members = {ctx.me, *self.answered}
        self.answered.clear()
        if self._since_us is None or len(members) >= ctx.majority:
            self._since_us = ctx.now_us
            self._members = ()
        else:
            self._members = tuple(sorted(members))

    @property
    def minority(self) -> tuple[NodeId, ...]:
        """This node and the members it reaches, if they have been a minority for long enough; else empty."""
        if self._since_us is None or not self._members:
            return ()
        lasted_us = self._ctx.now_us - self._since_us
        return self._members if lasted_us >= ELECTIONS * self._ctx.election_max_us else ()
