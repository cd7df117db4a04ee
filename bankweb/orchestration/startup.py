"""Starts the site's background work.

Daphne has no start-up hook, so the work starts when the first node connects to the site.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from bankweb.orchestration.node_connections import connections
from consensus.protocol.types import NodeId

_log = logging.getLogger(__name__)


class FirstConnectionListener:
    """Runs ``work`` when the first node connects, and ignores all other notifications."""

    def __init__(self, work: Callable[[], Awaitable[Any]]) -> None:
        self._work = work
        self._task: asyncio.Future[Any] | None = None

    def on_connect(self, node: NodeId) -> None:
        if self._task is None:
            self._task = asyncio.ensure_future(self._run())

    async def _run(self) -> None:
        try:
            await self._work()
        except Exception:
            _log.exception("a startup task failed")

    def on_disconnect(self, node: NodeId) -> None: ...

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None: ...

    def on_event(self, event: dict[str, Any]) -> None: ...


def run_at_first_connection(work: Callable[[], Awaitable[Any]]) -> None:
    connections().listeners.append(FirstConnectionListener(work))
