"""Checks passwords, off the event loop and at a limited rate.

Hashing a password takes a quarter of a second, even for an unknown user name, and any visitor can cause it by
trying to sign in. Django's ``aauthenticate`` would hash on the event loop, and ``sync_to_async`` on the
thread on which every page loads its session. Both would stall the site, so hashing has a thread of its own.
"""

import asyncio
import math
from concurrent.futures import ThreadPoolExecutor
from time import monotonic
from typing import Any, Final

from django.contrib.auth import authenticate
from django.contrib.auth.forms import UsernameField
from django.db import connection
from django.http import HttpRequest

NAME_LENGTH_MAX: Final = 150
WINDOW_S: Final = 60
ATTEMPTS_PER_NAME_MAX: Final = 5
ATTEMPTS_MAX: Final = 100
"""The most failed or unfinished sign-in attempts in ``WINDOW_S``, for all names together.

This also bounds the queue of checks. There is no limit per IP address, since a proxy hides the addresses.
"""

_hasher: Final = ThreadPoolExecutor(max_workers=1, thread_name_prefix="site-passwords")
_attempts: list[tuple[float, str]] = []
"""The time and name of the failed and the unfinished attempts, oldest first."""


class TooManyAttemptsError(Exception):
    def __init__(self, wait_s: int) -> None:
        super().__init__(f"Too many wrong passwords. Try again in {wait_s} s, or use the bank's token.")
        self.wait_s = wait_s


async def user_with(request: HttpRequest, name: str, password: str) -> Any:
    """The active user with this name and password, or None.

    Raises:
        TooManyAttemptsError: the password was not checked.
    """
    name = UsernameField(max_length=NAME_LENGTH_MAX).to_python(
        name
    )  # as it was normalised when it was stored
    _count_attempt(name)
    user = await asyncio.get_running_loop().run_in_executor(_hasher, _authenticate, request, name, password)
    if user is not None:
        _attempts[:] = [(at, other) for at, other in _attempts if other != name]
    return user


def _count_attempt(name: str) -> None:
    now = monotonic()
    _attempts[:] = [(at, other) for at, other in _attempts if at > now - WINDOW_S]
    of_name = [(at, other) for at, other in _attempts if other == name]
    for attempts, limit in ((of_name, ATTEMPTS_PER_NAME_MAX), (_attempts, ATTEMPTS_MAX)):
        if len(attempts) >= limit:
            oldest_at, _ = attempts[0]
            raise TooManyAttemptsError(math.ceil(oldest_at + WINDOW_S - now))
    _attempts.append((now, name))


def _authenticate(request: HttpRequest, name: str, password: str) -> Any:
    try:
        return authenticate(request, username=name, password=password)
    finally:
        connection.close()  # nothing else would replace this thread's connection once it is stale
