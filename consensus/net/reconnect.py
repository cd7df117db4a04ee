"""A persistent connection, which is opened in the background and reopened with back-off when it breaks."""

import asyncio
import logging
import random
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from consensus.net import releases
from consensus.net.dial import DialError, dial
from consensus.net.wire import (
    GOING_AWAY,
    NORMAL,
    OTHER_BANK,
    QUEUE_BYTES_MAX,
    REPLACED,
    SETTINGS_DIFFER,
    UNKNOWN_VERSION,
    Wire,
)
from consensus.protocol.messages.control import Role

DIAL_TIMEOUT_S: Final = 1.0
"""The timeout of the first attempt to connect.

It doubles after each attempt that times out, since the other machine may only be busy.
"""
DIAL_TIMEOUT_MAX_S: Final = 16.0
HANDSHAKE_TIMEOUT_S: Final = DIAL_TIMEOUT_MAX_S + 2
"""How long a listening node waits for a new connection to complete its handshake.

It exceeds the dialling side's longest timeout, so that the listener does not cut a slow attempt short.
"""
REFUSED_WAIT_S: Final = 1.0
"""Minimum back-off after a refused handshake or ``Hello``.

A quick retry would fail too, because an operator has to change a setting first.
"""
_MOVED: Final = "the node has another address now"
_log = logging.getLogger(__name__)


class Target(NamedTuple):
    name: str
    """The name in log messages, such as ``node 3`` or ``the site``."""
    host: str
    port: int
    path: str = "/"
    tls: ssl.SSLContext | None = None


class Reconnecting:
    """Keeps a connection to ``target`` open.

    Args:
        on_up: called when the handshake is done; it must send the ``Hello`` message immediately.
        on_frame: called with the incarnation and the messages of each received frame.
        on_down: called when the connection has closed, before the next attempt to connect.
        back_off_s: minimum and maximum time from the start of one attempt to the start of the next.
        role: the role in the ``Hello`` that ``on_up`` sends.
        on_failure: called when an attempt to connect has failed, after :attr:`failure` was set.

    Attributes:
        wire: the connection, or None while disconnected.
        failure: why the last attempt failed or the last connection closed; empty until the first failure.
    """

    def __init__(
        self,
        target: Target,
        secret: str,
        on_up: Callable[[Wire], None],
        on_frame: Callable[[int, list[Any]], None],
        on_down: Callable[[Wire], None],
        back_off_s: tuple[float, float],
        queue_bytes_max: int = QUEUE_BYTES_MAX,
        *,
        role: Role = Role.PEER,
        dial_timeout_s: float | None = None,
        on_failure: Callable[[], None] | None = None,
        log_level: int = logging.INFO,
    ) -> None:
        self.wire: Wire | None = None
        self.failure = ""
        self._target = target
        self._secret = secret
        self._on_up = on_up
        self._on_frame = on_frame
        self._on_down = on_down
        self._back_off_s = back_off_s
        self._queue_bytes_max = queue_bytes_max
        self._role = role
        self._first_timeout_s = self._timeout_s = dial_timeout_s or DIAL_TIMEOUT_S
        self._deadline: asyncio.Timeout | None = None
        """The timeout of the attempt to connect that is in progress, if any."""
        self._on_failure = on_failure
        self._log_level = log_level
        self._disconnected: asyncio.Event = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._logged_failure = ""
        """The failure that was logged last, so that repeats are not logged. Empty after a recovery."""
        self._was_hello_accepted = False
        self._was_refused = False
        """Whether the other end refused the last handshake or hello."""
        self._met_other_bank = False

    def start(self) -> None:
        """Start dialling; the first attempt is made immediately. A second call does nothing."""
        if self._task is None:
            loop = asyncio.get_running_loop()
            self._task = loop.create_task(self._keep_connected(), name=f"dial {self._target.name}")

    async def stop(self, wait_s: float = 0.0) -> None:
        """Stop dialling and close the connection; wait up to ``wait_s`` for it to close."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        if self.wire is not None:
            self.wire.close(GOING_AWAY, "stopping")
            if wait_s:
                with suppress(TimeoutError):
                    async with asyncio.timeout(wait_s):
                        await self._disconnected.wait()

    def move(self, host: str, port: int) -> None:
        """Dial another address from now on. An open connection to the old address is closed."""
        if (host, port) != (self._target.host, self._target.port):
            _log.log(self._log_level, "%s is at %s:%d now", self._target.name, host, port)
            self._target = self._target._replace(host=host, port=port)
            if self.wire is not None:
                self.wire.close(NORMAL, _MOVED)
            elif self._deadline and not self._deadline.expired() and self._timeout_s > self._first_timeout_s:
                self._timeout_s = self._first_timeout_s  # the old address is not worth a long wait
                self._deadline.reschedule(asyncio.get_running_loop().time())

    def mark_hello_accepted(self) -> None:
        """Record that the other end accepted the hello, which resets the back-off to its minimum."""
        self._was_hello_accepted = True
        if self._logged_failure:
            _log.log(self._log_level, "connected to %s", self._target.name)
            self._logged_failure = ""

    async def _keep_connected(self) -> None:
        min_s, max_s = self._back_off_s
        back_off_s = min_s
        loop = asyncio.get_running_loop()
        while True:
            started_at = loop.time()
            try:
                await self._connect_once()
            except Exception as error:  # nobody awaits this task, so the link would stay down unnoticed
                _log.exception("connecting to %s failed unexpectedly", self._target.name)
                self.failure = repr(error)
                if self.wire is not None:
                    self.wire.abort(self.failure)
                    await self._disconnected.wait()
            if self._was_hello_accepted:
                self._was_hello_accepted = False
                back_off_s = min_s
            if self.failure != self._logged_failure:
                self._logged_failure = self.failure
                _log.log(self._log_level, "no connection to %s: %s", self._target.name, self.failure)
            interval_s = max(back_off_s, REFUSED_WAIT_S) if self._was_refused else back_off_s
            # The interval counts from the start of the attempt, so a slow attempt is repeated without a wait.
            next_attempt_at = started_at + interval_s * random.uniform(0.5, 1.0)  # with jitter
            await asyncio.sleep(next_attempt_at - loop.time())
            # A node that lost its disk learns its bank at once, but an added one may need minutes.
            back_off_s = min(back_off_s * 2, max(max_s, REFUSED_WAIT_S) if self._met_other_bank else max_s)

    async def _connect_once(self) -> None:
        """Make one attempt; if it succeeds, return once the connection has closed. Sets :attr:`failure`."""
        self._disconnected.clear()
        self._was_refused = self._met_other_bank = False
        dialled = self._target
        try:
            wire = await self._dial_in_time()
        except TimeoutError:
            self.failure = f"no answer within {self._timeout_s:g} s"
            self._timeout_s = min(self._timeout_s * 2, DIAL_TIMEOUT_MAX_S)
        except (OSError, DialError) as error:
            self._was_refused = isinstance(error, DialError)
            self.failure = str(error)
        else:
            self.wire, self._timeout_s = wire, self._first_timeout_s
            if dialled == self._target:
                self._on_up(wire)
            else:
                wire.close(NORMAL, _MOVED)
            await self._disconnected.wait()
            is_final = wire.close_code in (UNKNOWN_VERSION, SETTINGS_DIFFER, REPLACED)
            self._was_refused = is_final or releases.is_mismatch(self.failure)
            self._met_other_bank = wire.close_code == OTHER_BANK
            return
        if self._on_failure is not None:
            self._on_failure()

    async def _dial_in_time(self) -> Wire:
        try:
            async with asyncio.timeout(self._timeout_s) as self._deadline:
                return await self._dial()
        finally:
            self._deadline = None

    async def _dial(self) -> Wire:
        def on_lost(reason: str) -> None:
            if not self._was_hello_accepted and releases.is_refused_by_older(wire):
                reason = releases.mismatch(self._target.name, 0, "this process")
            self.failure = reason
            self.wire = None
            self._on_down(wire)
            self._disconnected.set()

        wire = await dial(
            self._target.host,
            self._target.port,
            self._secret,
            self._on_frame,
            on_lost,
            path=self._target.path,
            tls=self._target.tls,
            queue_bytes_max=self._queue_bytes_max,
            role=self._role,
        )
        return wire
