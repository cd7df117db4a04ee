"""Keeps the live feed up to date on which cluster owns each account.

The site can miss the events ``mig.flip`` and ``map.epoch``, for example while it is down. So, shortly after
the last move, it reads the shard map and emits ``map.moved`` for the moves that the live state lacks.
It emits ``map.opened`` whenever a node reports more accounts.
"""

import asyncio
import time
from functools import cache
from itertools import batched, islice
from typing import Any, Final

from bankweb.observatory.live import live_feed
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.redistribution.traffic import gatherer
from bankweb.runs.jobs import Jobs
from consensus.protocol.types import NodeId
from consensus.trace.fold_moves import OWNERS_MAX

QUIET_S: Final = 1.5
"""How long no account must have moved before the site reads the shard map to find missed moves.

Nodes report more often than this, so a move whose events were only on their way is not taken for missed.
"""
TRIES_MAX: Final = 5
"""Maximum number of attempts to read the shard map from all clusters. The next move starts new attempts."""
ROWS_MAX: Final = 1_000
"""Maximum number of moves in one ``map.moved`` event."""


class OwnersWatch(Listener):
    """Notices in the nodes' reports that accounts have moved, and then calls :func:`add_missing_moves`."""

    def __init__(self) -> None:
        self._last_reported: dict[NodeId, tuple[int, int]] = {}
        """The incarnation and the ``epoch`` in each node's last report.

        Here ``epoch`` is the node's counter of moves, so a change shows that accounts have moved.
        """
        self._last_move_seen_at = 0.0
        self._announced = (0, 0)
        """The incarnation and the highest account that the last event ``map.opened`` has announced.

        That event tells the pages of newly opened accounts, and is sent again only when this pair grows.
        """
        self.jobs = Jobs("adding the shard map to the trace")

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        incarnation, epoch = status.get("incarnation") or 0, status.get("epoch") or 0
        if rows := status.get("births"):
            self._announce(incarnation, rows)
        if (incarnation, epoch) == self._last_reported.get(node):
            return
        self._last_reported[node] = (incarnation, epoch)
        if epoch == 0:  # no account has moved
            return
        self._last_move_seen_at = time.monotonic()
        if not self.jobs:
            self.jobs.start(self._sync_shard_map())

    def _announce(self, incarnation: int, rows: list[list[int]]) -> None:
        if (incarnation, rows[-1][0]) > self._announced:
            self._announced = incarnation, rows[-1][0]
            flat_rows = [value for row in rows for value in row]
            connections().on_event({"k": "map.opened", "n": 0, "inc": incarnation, "rows": flat_rows})

    async def _sync_shard_map(self) -> None:
        for _ in range(TRIES_MAX):
            while (wait_s := self._last_move_seen_at + QUIET_S - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(wait_s)
            all_answered = await gatherer().refresh_placement()
            add_missing_moves()
            if all_answered and time.monotonic() - self._last_move_seen_at >= QUIET_S:
                return
            if not all_answered:
                await asyncio.sleep(QUIET_S)

    async def close(self) -> None:
        await self.jobs.close()


def add_missing_moves() -> None:
    """Emit ``map.moved`` events for the moves that are in the shard map but not in the live state."""
    traffic, state = gatherer(), live_feed().state
    live_incarnation = state["inc"]
    if traffic.incarnation < live_incarnation:  # the shard map was read before the last reset of the bank
        return
    # Maps each moved account to (cluster, epoch).
    live_owners = state["owners"] if traffic.incarnation == live_incarnation else {}
    placement, room = traffic.placement, max(0, OWNERS_MAX - len(live_owners))
    outdated = [int(key) for key, (_, epoch) in live_owners.items() if placement.epoch(int(key)) > epoch]
    absent = islice((account for account, *_ in placement.rows() if str(account) not in live_owners), room)
    missing_moves = [(id, placement.owner(id), placement.epoch(id)) for id in sorted([*outdated, *absent])]
    for rows in batched(missing_moves, ROWS_MAX):
        flat_rows = [value for row in rows for value in row]
        connections().on_event({"k": "map.moved", "n": 0, "inc": traffic.incarnation, "rows": flat_rows})


@cache
def watch() -> OwnersWatch:
    listener = OwnersWatch()
    connections().listeners.append(listener)
    return listener
