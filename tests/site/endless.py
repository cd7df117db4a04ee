"""An ASGI application that sends 512 messages of 64 KiB as fast as a websocket accepts them.

Any HTTP request returns the progress: the sender's state and the number of messages sent.
``test_paced.py`` serves this application with Daphne, the server that the site uses.
"""

import asyncio
from typing import Any

from bankweb.sockets import Paced

MESSAGES = 512
PIECE = b"x" * (64 << 10)
BLOCKED_AFTER_S = 0.5
"""If a send takes longer than this, the state changes from ``sends`` to ``waits``."""

progress = {"sent": 0, "state": "idle"}


async def _send_all(scope: dict[str, Any], receive: Any, send: Any) -> None:
    await receive()
    await send({"type": "websocket.accept"})
    for _ in range(MESSAGES):
        send_task = asyncio.ensure_future(send({"type": "websocket.send", "bytes": PIECE}))
        finished_tasks, _ = await asyncio.wait((send_task,), timeout=BLOCKED_AFTER_S)
        progress["state"] = "sends" if finished_tasks else "waits"
        await send_task
        progress["sent"] += 1
    progress["state"] = "done"
    await receive()  # the client closes, so that no close handshake races with the last message


async def application(scope: dict[str, Any], receive: Any, send: Any) -> None:
    if scope["type"] == "websocket":
        await Paced(_send_all)(scope, receive, send)
        return
    body = f"{progress['state']} {progress['sent']}".encode()
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": body})
