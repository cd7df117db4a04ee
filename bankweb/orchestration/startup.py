"""Starts the site's background work.

Daphne has no start-up hook, so the work starts when the first node connects to the site.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from bankweb.orchestration.node_connections import Listener, connections
from consensus.protocol.types import NodeId

_log = logging.getLogger(__name__)


class FirstConnectionListener(Listener):
    """Runs ``work`` when the first node connects, since Daphne has no start-up hook."""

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


def run_at_first_connection(work: Callable[[], Awaitable[Any]]) -> None:
    connections().listeners.append(FirstConnectionListener(work))
