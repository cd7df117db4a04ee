"""Serves the site under a path prefix, which is Django's setting ``FORCE_SCRIPT_NAME``.

Some proxies strip the prefix from a request, and others keep it. The nodes, which dial the site's port, do
not know it. :class:`UnderPrefix` gives all these requests the form that ASGI prescribes, in which ``path``
begins with ``root_path``. Django and Channels do the rest, for every address that comes from ``reverse``.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.urls import get_resolver, is_valid_path

from bankweb.internals import Receive, Scope, SendMessage

_REDIRECTS: Final = (301, 302, 303, 307, 308)


def _is_below(path: str, prefix: str) -> bool:
    return f"{path}/".startswith(f"{prefix}/")


def is_inside(url_path: str) -> bool:
    """Whether a percent-encoded path, as a browser has it, belongs to this site."""
    return _is_below(url_path, settings.BANK_PREFIX)


def without_prefix(path: str) -> str:
    """A decoded path as the URLconf has it, whether or not it came with the prefix."""
    prefix = settings.FORCE_SCRIPT_NAME
    return path.removeprefix(prefix) if prefix and _is_below(path, prefix) else path


def require_distinct(sockets: Iterable[Any]) -> None:
    """Refuse a prefix such as ``/lab``: ``/lab/`` could then be the first page or, if stripped, *Learn*."""
    prefix = settings.FORCE_SCRIPT_NAME
    if not prefix:
        return
    own_paths = _paths([*get_resolver().url_patterns, *sockets], "/")
    is_own = is_valid_path(f"{prefix}/") or _is_below(f"{prefix}/", settings.WHITENOISE_STATIC_PREFIX[:-1])
    if is_own or any(_is_below(path, prefix) for path in own_paths):
        raise ImproperlyConfigured(
            f"PAXOS_BANK_PREFIX: the site has addresses of its own that begin with {prefix}/; "
            "choose another prefix"
        )


def _paths(patterns: Iterable[Any], start: str) -> Iterator[str]:
    for pattern in patterns:
        path = f"{start}{pattern.pattern}"
        yield path
        yield from _paths(getattr(pattern, "url_patterns", ()), path)


class UnderPrefix:
    """ASGI middleware."""

    def __init__(self, application: Any) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if prefix := settings.FORCE_SCRIPT_NAME:
            scope = {**scope, "root_path": prefix}
            if not _is_below(scope["path"], prefix):
                scope["path"] = prefix + scope["path"]
                send = partial(_send_redirect_as_relative, send, scope["path"])
        await self._application(scope, receive, send)


async def _send_redirect_as_relative(send: SendMessage, path: str, message: dict[str, Any]) -> None:
    """Jupyter's and code-server's proxies put the prefix that they have stripped before a redirect's path.

    It would then stand there twice. They leave a relative address alone.
    """
    if message.get("status") in _REDIRECTS:
        to_root = b"../" * (path.count("/") - 1)
        message["headers"] = [
            (name, to_root + value[1:] if name.lower() == b"location" and value.startswith(b"/") else value)
            for name, value in message["headers"]
        ]
    await send(message)
