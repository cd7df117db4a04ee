"""Adds account moves that the site has missed to the live feed, such as moves before the site started.

Nodes report each move while it happens (``mig.flip``, ``map.epoch``), but the site can miss those events.
Once no account has moved for a while, the site reads the shard map from the clusters. It emits ``map.moved``
events for the moves that the live feed's state lacks. If no account has moved, it sends no requests.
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
"""How long to wait after a move. It exceeds the report interval, so all its events have arrived by then."""
TRIES_MAX: Final = 5
"""Maximum number of attempts while a cluster does not answer. The next move triggers new attempts."""
ROWS_MAX: Final = 1_000
"""Maximum number of rows per event."""
_NOT_MOVED: Final = (0, 0)
"""The (cluster, epoch) assumed for an account that has no move in the live state."""
_UP_TO_DATE: Final = (0, INT64_MAX)
"""Used instead of ``_NOT_MOVED`` once the state's table of owners is full.

No epoch is higher, so moves that do not fit in the table are not emitted again and again.
"""


class OwnersWatch:
    """Triggers the update after moves. It is a :class:`bankweb.orchestration.node_connections.Listener`."""

    def __init__(self) -> None:
        self._last_reported: dict[NodeId, tuple[int, int]] = {}
        """The incarnation and the epoch (number of moves) in each node's last report."""
        self._changed_at = 0.0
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
        self._changed_at = time.monotonic()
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
            while (wait_s := self._changed_at + QUIET_S - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(wait_s)
            try:
                all_answered = await gatherer().place()
                add_missing_moves()
            except Exception:
                _log.exception("the shard map was not added to the trace")
                return
            if all_answered and time.monotonic() - self._changed_at >= QUIET_S:
                return
            if not all_answered:
                await asyncio.sleep(QUIET_S)

    async def close(self) -> None:
        """Cancel the background task."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)


def add_missing_moves() -> None:
    """Add the moves that the live state lacks to the trace."""
    traffic, state = gatherer(), live_feed().state
    if traffic.incarnation < state["inc"]:  # the placement was read before the last reset of the bank
        return
    known = state["owners"] if traffic.incarnation == state["inc"] else {}  # account -> (cluster, epoch)
    default = _NOT_MOVED if len(known) < OWNERS_MAX else _UP_TO_DATE
    missing = [
        (account, traffic.placement.owner(account), epoch)
        for account, epoch in sorted(traffic.placement.epochs.items())
        if epoch > known.get(str(account), default)[1]
    ]
    for start in range(0, len(missing), ROWS_MAX):
        flat_rows = [value for row in missing[start : start + ROWS_MAX] for value in row]
        connections().on_event({"k": "map.moved", "n": 0, "inc": traffic.incarnation, "rows": flat_rows})


@cache
def watch() -> OwnersWatch:
    """The process-wide :class:`OwnersWatch`."""
    listener = OwnersWatch()
    connections().listeners.append(listener)
    return listener
