"""Keeps the live feed up to date on which cluster owns each account.

The *live feed* is the stream of events that the site sends to browsers, with the state built from them.
When an account moves to another cluster, nodes report that in the events ``mig.flip`` and ``map.epoch``.
The site can miss those events, for example if it was not running at the time.

So, shortly after the last move, the site reads the shard map from the clusters. It then emits ``map.moved``
events for the moves that the live state lacks. In a bank where no account has ever moved, it reads nothing.

An account's *epoch* is the number of times that it has moved. An *incarnation* is the period between two
resets of the bank.
"""

from __future__ import annotations

import asyncio
import logging
import time
from functools import cache
from typing import Any, Final

from bankweb.observatory.live import live_feed
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.fields import INT64_MAX
from consensus.protocol.types import NodeId
from consensus.trace.fold_moves import OWNERS_MAX

_log = logging.getLogger(__name__)

QUIET_S: Final = 1.5
"""How long to wait after a move. Nodes report more often than this, so the move's events arrive in time."""
TRIES_MAX: Final = 5
"""Maximum number of attempts to read the shard map from all clusters. The next move starts new attempts."""
ROWS_MAX: Final = 1_000
"""Maximum number of moves in one ``map.moved`` event."""
_NOT_MOVED: Final = (0, 0)
"""The (cluster, epoch) assumed for an account that has no move in the live state."""
_UP_TO_DATE: Final = (0, INT64_MAX)
"""Used instead of ``_NOT_MOVED`` once the state's table of owners is full.

No epoch is higher, so moves that do not fit in the table are not emitted again and again.
"""


class OwnersWatch:
    """Notices in the nodes' reports that accounts have moved, and then calls :func:`add_missing_moves`.

    It is a :class:`bankweb.orchestration.node_connections.Listener`.
    """

    def __init__(self) -> None:
        self._last_reported: dict[NodeId, tuple[int, int]] = {}
        """The incarnation and the epoch (a count of moves) in each node's last report."""
        self._last_move_seen_at = 0.0
        self._task: asyncio.Task[None] | None = None

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        incarnation, epoch = status.get("incarnation") or 0, status.get("epoch") or 0
        if (incarnation, epoch) == self._last_reported.get(node):
            return
        self._last_reported[node] = (incarnation, epoch)
        if epoch == 0:  # no account has moved
            return
        self._last_move_seen_at = time.monotonic()
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._sync_shard_map(), name="owners")

    def on_connect(self, node: NodeId) -> None:
        """Nothing to do: the node's first report shows whether accounts have moved."""

    def on_disconnect(self, node: NodeId) -> None:
        """Nothing to do."""

    def on_event(self, event: dict[str, Any]) -> None:
        """Nothing to do."""

    async def _sync_shard_map(self) -> None:
        for _ in range(TRIES_MAX):
            while (wait_s := self._last_move_seen_at + QUIET_S - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(wait_s)
            try:
                all_answered = await gatherer().refresh_placement()  # reads the shard map
                add_missing_moves()
            except Exception:
                _log.exception("the shard map was not added to the trace")
                return
            if all_answered and time.monotonic() - self._last_move_seen_at >= QUIET_S:
                return
            if not all_answered:
                await asyncio.sleep(QUIET_S)

    async def close(self) -> None:
        """Cancel the background task."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)


def add_missing_moves() -> None:
    """Emit ``map.moved`` events for the moves that are in the shard map but not in the live state."""
    traffic, state = gatherer(), live_feed().state
    live_incarnation = state["inc"]
    if traffic.incarnation < live_incarnation:  # the shard map was read before the last reset of the bank
        return
    # Maps each moved account to (cluster, epoch).
    live_owners = state["owners"] if traffic.incarnation == live_incarnation else {}
    default_entry = _NOT_MOVED if len(live_owners) < OWNERS_MAX else _UP_TO_DATE
    missing_moves = [
        (account, traffic.placement.owner(account), epoch)
        for account, epoch in sorted(traffic.placement.epochs.items())
        if epoch > live_owners.get(str(account), default_entry)[1]  # newer than the live epoch
    ]
    for start in range(0, len(missing_moves), ROWS_MAX):
        flat_rows = [value for row in missing_moves[start : start + ROWS_MAX] for value in row]
        # "k" is the kind of event, and "n" is its node. Node 0 stands for the site.
        connections().on_event({"k": "map.moved", "n": 0, "inc": traffic.incarnation, "rows": flat_rows})


@cache
def watch() -> OwnersWatch:
    """The process-wide :class:`OwnersWatch`."""
    listener = OwnersWatch()
    connections().listeners.append(listener)
    return listener
