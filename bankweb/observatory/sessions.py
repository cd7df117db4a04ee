"""Closes the websockets of open pages when the login session that opened them ends.

Signing out in any tab closes them immediately. A session can also expire, be deleted, or become invalid
because the bank's token has changed. So the sessions of open sockets are also checked every half minute.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import cache
from typing import Any, Final

from django.contrib.auth.signals import user_logged_out
from django.db import Error as DatabaseError
from django.http import HttpRequest

from bankweb import store
from bankweb.identity.sign_in import person_of_key
from bankweb.tasks import start

_log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 30.0

CloseSocket = Callable[[], Coroutine[Any, Any, None]]


class OpenSockets:
    """Maps session keys to the callbacks that close their sockets. Use it on one event loop only."""

    def __init__(self) -> None:
        self._callbacks_by_session: dict[str, set[CloseSocket]] = {}
        self._polling_task: asyncio.Task[None] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    def add(self, session_key: str, close: CloseSocket) -> None:
        self._callbacks_by_session.setdefault(session_key, set()).add(close)
        if self._polling_task is None or self._polling_task.done():
            self._loop = asyncio.get_running_loop()
            self._polling_task = self._loop.create_task(self._poll_sessions(), name="sessions")

    def remove(self, session_key: str, close: CloseSocket) -> None:
        callbacks = self._callbacks_by_session.get(session_key, set())
        callbacks.discard(close)
        if not callbacks:
            self._callbacks_by_session.pop(session_key, None)

    def signed_out(self, sender: Any, request: HttpRequest, **_: Any) -> None:
        """Handle Django's ``user_logged_out`` signal, which may be sent from any thread."""
        if self._loop is not None and not self._loop.is_closed() and request.session.session_key:
            self._loop.call_soon_threadsafe(self._close_sockets, request.session.session_key)

    def _close_sockets(self, session_key: str) -> None:
        for close in self._callbacks_by_session.pop(session_key, set()):
            start(close())

    async def _poll_sessions(self) -> None:
        while self._callbacks_by_session:
            await asyncio.sleep(CHECK_INTERVAL_S)
            await self.close_ended_sessions()

    async def close_ended_sessions(self) -> None:
        try:
            ended_keys = await store.read(_ended_sessions, list(self._callbacks_by_session))
        except DatabaseError as error:
            _log.warning("sessions of live pages could not be checked; will retry: %s", error)
            return
        for session_key in ended_keys:
            self._close_sockets(session_key)


def _ended_sessions(session_keys: list[str]) -> list[str]:
    return [key for key in session_keys if person_of_key(key) is None]


@cache
def open_sockets() -> OpenSockets:
    sockets = OpenSockets()
    user_logged_out.connect(sockets.signed_out, weak=False, dispatch_uid=__name__)
    return sockets
