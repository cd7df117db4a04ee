"""``/ws/live/``: the websocket that sends the live feed of trace events to one browser.

:mod:`bankweb.observatory.live` describes the messages in both directions.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import cache
from typing import Annotated, Any, Final, Literal
from urllib.parse import parse_qsl

import msgspec
from django.contrib.auth.signals import user_logged_out
from django.db import Error as DatabaseError
from django.http import HttpRequest

from bankweb import store
from bankweb.identity.lost_access import access_changed
from bankweb.identity.sign_in import person_of_key
from bankweb.identity.socket_gate import CLOSE_NOT_SIGNED_IN
from bankweb.observatory import bank_identity
from bankweb.observatory.browser import Browser
from bankweb.observatory.live import live_feed
from bankweb.sockets import BusySocket
from bankweb.tasks import start
from consensus.trace.events import SAMPLED_PER_S

CLOSE_MALFORMED: Final = 4400
MESSAGE_BYTES_MAX: Final = 8_000
"""The size limit for a message from the browser.

The largest message type, ``seen``, has an entry per cluster. This limit allows hundreds of clusters.
"""
HISTORY_RETRY_S: Final = 1.0
"""The pause before asking the nodes again whether the bank has been reset or rolled back."""
_CLUSTER_DIGITS_MAX: Final = 18


class _Detail(msgspec.Struct):
    level: Literal[1, 2] = 1
    sample: Annotated[int, msgspec.Meta(ge=0, le=SAMPLED_PER_S)] = SAMPLED_PER_S


class LiveConsumer(BusySocket):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._browser: Browser | None = None
        self._send_task: asyncio.Task[None] | None = None
        self._history_task: asyncio.Task[None] | None = None
        self._session_key = ""
        """Identifies the session or personal token that opened this socket; "" for the bank's token.

        The socket is closed when the session or personal token expires or is revoked.
        """

    async def connect(self) -> None:
        await self.accept()
        query = dict(parse_qsl(self.scope["query_string"].decode("latin-1"), keep_blank_values=True))
        detail = _detail_of({"sample": query.get("sample", SAMPLED_PER_S)}, is_text=True)
        if detail is None:
            await self.close(CLOSE_MALFORMED)
            return
        self._session_key = self.scope["session_key"]
        if self._session_key:
            open_sockets().add(self._session_key, self._on_signed_out)
        self._browser = live_feed().join(detail.sample)
        self._send_task = asyncio.get_running_loop().create_task(self._send_loop(self._browser))

    async def _on_signed_out(self) -> None:
        if self._send_task is not None:
            self._send_task.cancel()
        await self.close(CLOSE_NOT_SIGNED_IN)

    async def _send_loop(self, browser: Browser) -> None:
        while True:
            for frame in await browser.next():
                await self.send_encoded(frame)

    async def _check_history(self, displayed_history: bank_identity.Past) -> None:
        """Once enough nodes answer, notify the browser if the bank has been reset or rolled back."""
        while True:
            change_text = await bank_identity.describe_change(displayed_history)
            if change_text is not None:
                break
            await asyncio.sleep(HISTORY_RETRY_S)
        if change_text:
            message = msgspec.json.encode({"type": "history", "text": change_text})
            await self.send(text_data=message.decode())

    def release(self) -> None:
        for task in (self._send_task, self._history_task):
            if task is not None:
                task.cancel()
        if self._browser is not None:
            live_feed().leave(self._browser)
            self._browser = None
        if self._session_key:
            open_sockets().remove(self._session_key, self._on_signed_out)

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        if self._browser is None:
            return
        match _decode(text_data):
            case {"type": "ack", "f": int(frame_number)} if frame_number >= 0:
                self._browser.ack(frame_number)
            case {"type": "watch", **wishes} if detail := _detail_of(
                {"level": self._browser.level, "sample": self._browser.sample} | wishes
            ):
                self._browser.level, self._browser.sample = detail.level, detail.sample
                live_feed().request_reports()
            case {"type": "seen", "inc": int(incarnation), "slots": dict(slots)} if _is_slot_map(slots):
                # The browser reports how far the bank had advanced when the page last displayed it.
                slot_by_cluster = {int(cluster): slot for cluster, slot in slots.items()}
                displayed_history = bank_identity.Past(incarnation, slot_by_cluster)
                if self._history_task is not None:
                    self._history_task.cancel()
                self._history_task = asyncio.get_running_loop().create_task(
                    self._check_history(displayed_history)
                )
            case _:
                await self.close(CLOSE_MALFORMED)


def _detail_of(fields: dict[Any, Any], *, is_text: bool = False) -> _Detail | None:
    try:
        return msgspec.convert(fields, _Detail, strict=not is_text)
    except msgspec.ValidationError:
        return None


def _is_slot_map(slots: dict[str, Any]) -> bool:
    return all(
        cluster.isdecimal() and len(cluster) <= _CLUSTER_DIGITS_MAX and type(slot) is int
        for cluster, slot in slots.items()
    )


def _decode(text: str | None) -> Any:
    if text is None or len(text) > MESSAGE_BYTES_MAX:
        return None
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return None


# --- sessions that end while a page is open -------------------------------------------------------
# Signing out in any tab closes them immediately, and so does lost access. A session can also expire, or be
# ended by another site that shares the database. So the sessions are also checked every half minute.

_log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 30.0

type CloseSocket = Callable[[], Coroutine[Any, Any, None]]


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

    def check_soon(self, **_: Any) -> None:
        """Handle the signal ``access_changed``, which may be sent from any thread."""
        if self._loop is not None and not self._loop.is_closed() and self._callbacks_by_session:
            self._loop.call_soon_threadsafe(lambda: start(self.close_ended_sessions()))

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
    access_changed.connect(sockets.check_soon, weak=False, dispatch_uid=__name__)
    return sockets
