"""Lets a busy leader send each Accept promptly only to a majority, and in batches to the *spare* followers.

That saves the spare followers most of their wake-ups and syncs, and the leader as many messages. To Paxos, it
is only a delay on the network. The spare followers get their Accepts every ``commit_delay_ms``, or more often
if ``HEARTBEATS_MAX`` requires it.

An Accept still goes to all followers at once if it is traced or exceeds 2 KiB, if the previous slot is not
chosen yet, or if that slot was chosen before the leader's own disk had synced it.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from consensus.core.replica.replica import SMALL_VALUE_BYTES, Replica
from consensus.node.clock import read_us
from consensus.protocol.messages.paxos import Accept
from consensus.protocol.types import NodeId

type Nodes = tuple[NodeId, ...]
HEARTBEATS_MAX: Final = 0.6
"""The longest time that a leader holds back an Accept from a follower, in heartbeat intervals.

A busy leader does that to followers that its majority does not need. They must still hear from it well before
they would miss a heartbeat.
"""


class Thrift:
    """Sends a leader's Accepts, and holds back the copies for the spare followers.

    Call :meth:`release` before a message that must not overtake the Accepts, such as a Commit.
    """

    def __init__(self, replica: Replica, transmit: Callable[[Nodes, bytes], None]) -> None:
        self._replica = replica
        self._transmit = transmit
        timings = replica.topology.timings
        self._delay_us = int(1000 * min(timings.commit_delay_ms, HEARTBEATS_MAX * timings.heartbeat_ms))
        self._due_us = 0
        """The time until which Accepts may be held back from followers that the majority does not need."""
        self._last_slot = 0
        self._accepted_by: set[NodeId] = set()
        """The nodes that have accepted the leader's latest slot, ``_last_slot``.

        This is the leader's own set and not a copy, so it grows as further nodes accept.
        """
        self._held: list[tuple[Nodes, bytes]] = []
        self._timer: asyncio.TimerHandle | None = None

    def send(self, to: Nodes, accept: Accept, data: bytes) -> None:
        ctx, leader = self._replica.ctx, self._replica.leader
        is_traced = ctx.trace.awaits_slot_after(accept.slot - 1)
        prompt = () if is_traced else self._prompt_followers(accept)
        proposal = leader.in_flight.get(accept.slot) if leader else None
        self._last_slot, self._accepted_by = accept.slot, proposal.accepted_by if proposal else set()
        if to == ctx.others and 0 < len(prompt) < len(to):
            self._transmit(prompt, data)
            self._held.append((tuple([node for node in to if node not in prompt]), data))
            if self._timer is None:
                delay_s = (self._due_us - ctx.now_us) / 1e6
                self._timer = asyncio.get_running_loop().call_later(delay_s, self.release)
        else:
            self.release()
            self._transmit(to, data)
            # The Accept after a traced one announces that slot as chosen, so it is not held either.
            self._due_us = 0 if is_traced else ctx.now_us + self._delay_us

    def _prompt_followers(self, accept: Accept) -> Nodes:
        """The followers that get ``accept`` at once; empty if it must not be held back from any.

        They are those that have just formed a majority with the leader for the previous slot.
        """
        ctx, accepted_by = self._replica.ctx, self._accepted_by
        is_busy = accept.slot == self._last_slot + 1 and ctx.now_us < self._due_us
        has_majority = ctx.me in accepted_by and len(accepted_by) >= ctx.quorums.acceptances
        if not is_busy or not has_majority or len(accept.value) > SMALL_VALUE_BYTES:
            return ()
        return tuple([node for node in ctx.others if node in accepted_by][: ctx.quorums.acceptances - 1])

    def release(self) -> None:
        if self._held:
            for to, data in self._held:
                self._transmit(to, data)
            self.clear()
            self._due_us = read_us() + self._delay_us

    def clear(self) -> None:
        self._held.clear()
        timer, self._timer = self._timer, None
        if timer is not None:
            timer.cancel()
