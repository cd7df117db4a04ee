"""``/ws/live/``: the websocket that sends the live feed of trace events to one browser.

:mod:`bankweb.observatory.live` describes the messages in both directions.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec
from channels.exceptions import StopConsumer

from bankweb.identity.socket_gate import CLOSE_NOT_SIGNED_IN
from bankweb.observatory import bank_identity
from bankweb.observatory.live import Browser, live_feed
from bankweb.observatory.sessions import open_sockets
from bankweb.sockets import BusySocket

CLOSE_MALFORMED: Final = 4400
MESSAGE_BYTES_MAX: Final = 8_000
"""The size limit for a message from the browser.

The largest message type, ``seen``, has an entry per cluster. This limit allows hundreds of clusters.
"""
HISTORY_RETRY_S: Final = 1.0
"""The pause before asking the nodes again whether the bank has been reset or rolled back."""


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
        self._session_key = self.scope["session_key"]
        if self._session_key:
            open_sockets().add(self._session_key, self._on_signed_out)
        self._browser = live_feed().join()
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

    async def disconnect(self, code: int) -> None:
        for task in (self._send_task, self._history_task):
            if task is not None:
                task.cancel()
        if self._browser is not None:
            live_feed().leave(self._browser)
            self._browser = None
        if self._session_key:
            open_sockets().remove(self._session_key, self._on_signed_out)
        raise StopConsumer

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        if self._browser is None:
            return
        match _decode(text_data):
            case {"type": "ack", "f": int(frame_number)} if frame_number >= 0:
                self._browser.ack(frame_number)
            case {"type": "watch", "level": 1 | 2 as level}:
                self._browser.level = level
                live_feed().request_reports()  # requests the new level from the nodes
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


def _is_slot_map(slots: dict[str, Any]) -> bool:
    return all(cluster.isdecimal() and type(slot) is int for cluster, slot in slots.items())


def _decode(text: str | None) -> Any:
    if text is None or len(text) > MESSAGE_BYTES_MAX:
        return None
    try:
        return msgspec.json.decode(text)
    except (msgspec.DecodeError, UnicodeError, RecursionError):
        return None
