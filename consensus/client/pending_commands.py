"""Sends an operator's commands to one node, and matches the node's replies to them by id.

The module serves two kinds of connection: one that this process opens to the node
(:mod:`consensus.client.operator`), and one that the node opens to the site's ``/ws/worker/`` endpoint.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from consensus.client.errors import OperatorError
from consensus.protocol import codec
from consensus.protocol.messages.control import Command, CommandReply


class PendingCommands:
    def __init__(self) -> None:
        self._next_id = 1
        self._futures: dict[int, asyncio.Future[CommandReply]] = {}

    def __len__(self) -> int:
        return len(self._futures)

    async def call(self, send: Callable[[bytes], Awaitable[None]], name: str, args: dict[str, Any]) -> Any:
        """Pass an encoded command to ``send`` and return the body of its reply.

        There is no built-in timeout; wrap the call in ``asyncio.timeout``.

        Raises:
            OperatorError: the node refuses the command; the message names the command and the reason.
            Exception: the error passed to :meth:`fail`.
        """
        command_id = self._next_id
        self._next_id += 1
        future = self._futures[command_id] = asyncio.get_running_loop().create_future()
        try:
            await send(codec.encode(Command(command_id, name, args)))
            reply = await future
        finally:
            self._futures.pop(command_id, None)
        if not reply.ok:
            reason = reply.body.get("error") if isinstance(reply.body, dict) else None
            raise OperatorError(f"{name}: {reason or reply.body}")
        return reply.body

    def on_reply(self, reply: CommandReply) -> None:
        """Pass ``reply`` to the call that waits for it. The reply is dropped if that call has timed out."""
        future = self._futures.get(reply.id)
        if future is not None and not future.done():
            future.set_result(reply)

    def fail(self, error: Exception) -> None:
        """Fail every pending call with ``error``. Called when the connection has closed."""
        futures, self._futures = self._futures, {}
        for future in futures.values():
            if not future.done():
                future.set_exception(error)
