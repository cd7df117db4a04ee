"""The reads of a simulated client, at all levels of consistency, with retries."""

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
OTHER_LEVELS: Final = (Level.EVENTUAL, Level.RYW, Level.BOUNDED, Level.BOUNDED, Level.LEASE)
BOUNDS_MS: Final = (20, 120, 600)
"""Staleness bounds for bounded reads: too short, sometimes sufficient, and sufficient without faults."""
Frame = tuple[NodeId, list[Message]]


class PendingRead(msgspec.Struct):
    item: ReadItem
    least: tuple[int, ...]
    sent_us: int
    place: Place


class ClientReads:
    """Tracks unanswered reads in ``pending``. Shares the client's random stream, accounts and routes."""

    def __init__(
        self,
        draws: SeededRandom,
        generator: ClientRequests,
        routes: Routes,
        habits: Habits,
        checkers: Mapping[ClusterId, Checker],
        home: ClusterId,
    ) -> None:
        self.pending: dict[int, PendingRead] = {}
        self.done = 0
        self._draws = draws
        self._generator = generator
        self._routes = routes
        self._habits = habits
        self._checkers = checkers
        self._seen = checkers[home]
        """Tracks the versions that the client has seen in any cluster."""
        self._requests = 0

    @property
    def oldest_us(self) -> int:
        """When the oldest pending read was sent; ``pending`` must not be empty."""
        return min([read.sent_us for read in self.pending.values()])

    def begin(self, now_us: int) -> Frame:
        """Start a read."""
        draws = self._draws
        self._requests += 1
        accounts = tuple(dict.fromkeys(self._generator.account() for _ in range(draws.between(1, 4))))
        place = self._routes.place_of(accounts[0])
        accounts = tuple([account for account in accounts if self._routes.place_of(account) is place])
        level = Level.LINEARIZABLE if draws.chance(0.5) else draws.pick(OTHER_LEVELS)
        bound_ms = draws.pick(BOUNDS_MS) if level == Level.BOUNDED else 0
        least = self._seen.least_versions(accounts, level, bound_ms, now_us)
        item = ReadItem(self._requests, accounts, level, bound_ms, least if level == Level.RYW else ())
        read = self.pending[self._requests] = PendingRead(item, least, now_us, place)
        return self._node(read), [Read([item])]

    def repeat(self, now_us: int, busy: Collection[ClusterId]) -> list[Frame]:
        """Repeat unanswered reads. ``busy``: clusters that also have open transactions of the client."""
        sent_by = now_us - self._habits.retry_us
        late = [read for read in self.pending.values() if read.sent_us <= sent_by]
        if not late and not self._routes.urgent:
            return []
        for place in self._routes.places.values():
            idle = not place.urgent and place.cluster.id not in busy
            if idle and any(read.place is place for read in late):
                self._routes.rotate(place)
        frames: list[Frame] = []
        for read in [read for read in self.pending.values() if read.place.urgent or read in late]:
            read.sent_us = now_us
            frames.append((self._node(read), [Read([read.item])]))
        return frames

    def _node(self, read: PendingRead) -> NodeId:
        """The node for a read: any member for weak levels, mostly the leader for strong ones."""
        strong = read.item.level in (Level.LINEARIZABLE, Level.LEASE)
        if strong and not self._draws.chance(self._habits.stray_reads):
            return read.place.target
        return self._draws.pick(read.place.cluster.members)

    def replied(self, now_us: int, place: Place, message: ReadReplies) -> None:
        """Check the answers that ``place`` gave."""
        for result in message.results:
            read = self.pending.pop(result.request, None)
            if read is not None:
                self.done += 1
                self._checkers[place.cluster.id].read(read.item, result, read.least)
                self._seen.saw(read.item.accounts, result.values, now_us)

    def refused(self, node: NodeId, place: Place, message: ReadRefused) -> bool:
        """``node`` refused reads. Returns whether the client's next tick is due at once."""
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
