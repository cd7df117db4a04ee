"""The reads of a simulated client, at all consistency levels, with retries."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Level, Read, ReadItem, ReadRefused, ReadReplies, Refusal
from consensus.protocol.types import ClusterId, NodeId
from consensus.simulation.client_requests import ClientRequests, Habits
from consensus.simulation.client_routes import Place, Routes
from consensus.simulation.invariants import Checker
from consensus.simulation.reply_checker import Violation
from consensus.simulation.seeded_random import SeededRandom

READS_MAX: Final = 8
"""Maximum number of unanswered reads per client."""
OTHER_LEVELS: Final = (Level.EVENTUAL, Level.RYW, Level.BOUNDED, Level.BOUNDED, Level.LEASE)
"""The levels other than linearizable, to pick from at random. Bounded is listed twice to double its share."""
BOUNDS_MS: Final = (20, 120, 600)
"""Staleness bounds for bounded reads: too short, sometimes sufficient, and sufficient without faults."""
Frame = tuple[NodeId, list[Message]]


class PendingRead(msgspec.Struct):
    """An unanswered read. ``least`` holds the minimum version that it must return for each account."""

    item: ReadItem
    least: tuple[int, ...]
    sent_us: int
    place: Place


class ClientReads:
    """Tracks unanswered reads in ``pending``. Shares the client's random stream, accounts and routes."""

    def __init__(
        self,
        rng: SeededRandom,
        generator: ClientRequests,
        routes: Routes,
        habits: Habits,
        checkers: Mapping[ClusterId, Checker],
        home: ClusterId,
    ) -> None:
        self.pending: dict[int, PendingRead] = {}
        self.done = 0
        self._rng = rng
        self._generator = generator
        self._routes = routes
        self._habits = habits
        self._checkers = checkers
        self._home_checker = checkers[home]
        """Gives access to the account versions that clients have received from any cluster."""
        self._last_request_number = 0

    @property
    def oldest_us(self) -> int:
        """When the oldest pending read was sent; ``pending`` must not be empty."""
        return min([read.sent_us for read in self.pending.values()])

    def begin(self, now_us: int) -> Frame:
        """Start a read."""
        rng = self._rng
        self._last_request_number += 1
        accounts = tuple(dict.fromkeys(self._generator.account() for _ in range(rng.between(1, 4))))
        place = self._routes.place_of(accounts[0])
        # A read goes to one cluster, so drop the accounts of the others.
        accounts = tuple([account for account in accounts if self._routes.place_of(account) is place])
        level = Level.LINEARIZABLE if rng.chance(0.5) else rng.pick(OTHER_LEVELS)
        bound_ms = rng.pick(BOUNDS_MS) if level == Level.BOUNDED else 0
        min_versions = self._home_checker.least_versions(accounts, level, bound_ms, now_us)
        item = ReadItem(
            self._last_request_number, accounts, level, bound_ms, min_versions if level == Level.RYW else ()
        )
        read = self.pending[self._last_request_number] = PendingRead(item, min_versions, now_us, place)
        return self._pick_node(read), [Read([item])]

    def resend_overdue(self, now_us: int, busy: Collection[ClusterId]) -> list[Frame]:
        """Resend unanswered reads. ``busy`` lists the clusters in which the client has open transactions."""
        cutoff_us = now_us - self._habits.retry_us
        timed_out = [read for read in self.pending.values() if read.sent_us <= cutoff_us]
        if not timed_out and not self._routes.urgent:
            return []
        for place in self._routes.places.values():
            # Keep the target if it was just learned, or if open transactions will change it on their timeout.
            may_rotate = not place.urgent and place.cluster.id not in busy
            if may_rotate and any(read.place is place for read in timed_out):
                self._routes.rotate(place)
        frames: list[Frame] = []
        for read in [read for read in self.pending.values() if read.place.urgent or read in timed_out]:
            read.sent_us = now_us
            frames.append((self._pick_node(read), [Read([read.item])]))
        return frames

    def _pick_node(self, read: PendingRead) -> NodeId:
        """Pick a node. Linearizable and lease reads usually go to the leader, other reads to any member."""
        needs_leader = read.item.level in (Level.LINEARIZABLE, Level.LEASE)
        if needs_leader and not self._rng.chance(self._habits.stray_reads):
            return read.place.target
        return self._rng.pick(read.place.cluster.members)

    def replied(self, now_us: int, place: Place, message: ReadReplies) -> None:
        """Check the read results from the cluster ``place`` against its model."""
        for result in message.results:
            read = self.pending.pop(result.request, None)
            if read is not None:
                self.done += 1
                self._checkers[place.cluster.id].read(read.item, result, read.least)
                self._home_checker.saw(read.item.accounts, result.values, now_us)

    def refused(self, node: NodeId, place: Place, message: ReadRefused) -> bool:
        """Handle reads that ``node`` refused. Returns whether the client must tick immediately."""
        if message.reason == Refusal.NOT_LEADER:
            return self._routes.follow(node, place, message.leader)
        if message.reason == Refusal.VERSION_UNKNOWN:
            raise Violation(
                "versions that clients have seen are there", f"n{node} refuses {message.requests}"
            )
        if message.reason == Refusal.WRONG_OWNER:
            self._routes.learn(message.owners)
            for request in message.requests:
                self.pending.pop(request, None)
        return False
