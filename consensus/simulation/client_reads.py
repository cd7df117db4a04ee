"""Issues the reads of a simulated client at all consistency levels, retries them, and checks the results."""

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
"""Reads that are not linearizable get one of these levels at random.

RYW is "read your writes". BOUNDED is listed twice to double its share.
"""
BOUNDS_MS: Final = (20, 120, 600)
"""Staleness bounds for bounded reads: too short, sometimes sufficient, and sufficient without faults."""
Frame = tuple[NodeId, list[Message]]
"""A destination node, and the messages to send to it."""


class PendingRead(msgspec.Struct):
    """An unanswered read.

    ``least`` holds the minimum version that the read must return for each account. ``place`` is the client's
    routing state for the cluster that serves the read.
    """

    item: ReadItem
    least: tuple[int, ...]
    sent_us: int
    place: Place


class ClientReads:
    """The reads of one client.

    ``pending`` holds the unanswered reads by request number, and ``done`` counts the answered ones.

    ``rng``, ``generator`` (which picks accounts) and ``routes`` are shared with the client's transactions.
    ``habits`` configures the client's behaviour, and ``home`` is the cluster that the client belongs to.
    """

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
        """Tracks the account versions that clients have received. All checkers share this record."""
        self._last_request_number = 0

    @property
    def oldest_us(self) -> int:
        """When the oldest pending read was sent; ``pending`` must not be empty."""
        return min([read.sent_us for read in self.pending.values()])

    def begin(self, now_us: int) -> Frame:
        """Start a read of random accounts at a random level. Returns the frame to send."""
        rng = self._rng
        self._last_request_number += 1
        # Pick one to four accounts, and remove duplicates.
        accounts = tuple(dict.fromkeys(self._generator.account() for _ in range(rng.between(1, 4))))
        place = self._routes.place_of(accounts[0])
        # A read goes to one cluster, so drop the accounts that other clusters own.
        accounts = tuple([account for account in accounts if self._routes.place_of(account) is place])
        level = Level.LINEARIZABLE if rng.chance(0.5) else rng.pick(OTHER_LEVELS)
        bound_ms = rng.pick(BOUNDS_MS) if level == Level.BOUNDED else 0
        min_versions = self._home_checker.least_versions(accounts, level, bound_ms, now_us)
        requested_versions = min_versions if level == Level.RYW else ()
        item = ReadItem(self._last_request_number, accounts, level, bound_ms, requested_versions)
        read = self.pending[self._last_request_number] = PendingRead(item, min_versions, now_us, place)
        return self._pick_node(read), [Read([item])]

    def resend_overdue(self, now_us: int, busy: Collection[ClusterId]) -> list[Frame]:
        """Resend the reads that have timed out, or whose cluster has a new leader (``place.urgent``).

        ``busy`` lists the clusters in which the client has open transactions.
        """
        cutoff_us = now_us - self._habits.retry_us
        timed_out_reads = [read for read in self.pending.values() if read.sent_us <= cutoff_us]
        if not timed_out_reads and not self._routes.urgent:
            return []
        for place in self._routes.places.values():
            # After a timeout, rotate to another node, with two exceptions. A leader that was just discovered
            # is kept. In a busy cluster, the client already rotates when a transaction times out.
            may_rotate = not place.urgent and place.cluster.id not in busy
            if may_rotate and any(read.place is place for read in timed_out_reads):
                self._routes.rotate(place)
        frames: list[Frame] = []
        due_reads = [read for read in self.pending.values() if read.place.urgent or read in timed_out_reads]
        for read in due_reads:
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
        """Handle read results: check them against the reference model of the cluster that sent them."""
        for result in message.results:
            read = self.pending.pop(result.request, None)
            if read is not None:
                self.done += 1
                self._checkers[place.cluster.id].check_read(read.item, result, read.least)
                self._home_checker.record_seen_versions(read.item.accounts, result.values, now_us)

    def refused(self, node: NodeId, place: Place, message: ReadRefused) -> bool:
        """Handle reads that ``node`` refused. Returns whether the client must resend immediately."""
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
