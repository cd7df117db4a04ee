"""Serves the site under a path prefix, which is Django's setting ``FORCE_SCRIPT_NAME``.

Some proxies strip the prefix from a request, and others keep it. The nodes, which dial the site's port, do
not know it. :class:`UnderPrefix` gives all these requests the form that ASGI prescribes, in which ``path``
begins with ``root_path``. Django and Channels do the rest, for every address that comes from ``reverse``.
"""

import re
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpRequest
from django.urls import get_resolver, is_valid_path
from django.utils.encoding import escape_uri_path

from bankweb.internals import Receive, Scope, SendMessage

_REDIRECTS: Final = (301, 302, 303, 307, 308)


def _is_below(path: str, prefix: str) -> bool:
    return f"{path}/".startswith(f"{prefix}/")


def is_inside(url_path: str) -> bool:
    """Whether a percent-encoded path, as a browser has it, belongs to this site."""
    return _is_below(unquote(url_path), settings.FORCE_SCRIPT_NAME or "")


def path_of(request: HttpRequest) -> str:
    """The request's path for use in a link: percent-encoded, with the prefix spelt as in the setting."""
    return _as_configured(escape_uri_path(request.path))


def _as_configured(address: str) -> str:
    """``address`` with its prefix percent-encoded exactly as in the setting.

    Django decodes a request's path and encodes it anew, which may spell the prefix differently.
    """
    prefix: str = settings.BANK_PREFIX
    start = re.match("/[^/?#]*" * prefix.count("/"), address)
    return prefix + address[start.end() :] if start and is_inside(start[0]) else address


def without_prefix(path: str) -> str:
    """A decoded path as the URLconf has it, whether or not it came with the prefix."""
    prefix = settings.FORCE_SCRIPT_NAME
    return path.removeprefix(prefix) if prefix and _is_below(path, prefix) else path


def require_distinct(sockets: Iterable[Any]) -> None:
    """Refuse a prefix with which one of the site's own URLs begins.

    With the prefix ``/lab``, a request for ``/lab/`` could mean the home page or, from a proxy that strips
    the prefix, the page *Learn*.
    """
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
    """ASGI middleware that puts the prefix before the path of each request that lacks it."""

    def __init__(self, application: Any) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if prefix := settings.FORCE_SCRIPT_NAME:
            scope, root = {**scope, "root_path": prefix}, "/"
            if not _is_below(scope["path"], prefix):
                scope["path"] = prefix + scope["path"]
                # Jupyter's and code-server's proxies put the prefix that they have stripped before a
                # redirect's path. It would then stand there twice. They leave a relative one alone.
                root = "../" * (scope["path"].count("/") - 1)
            send = partial(_send_redirect_from, root, send)
        await self._application(scope, receive, send)


async def _send_redirect_from(root: str, send: SendMessage, message: dict[str, Any]) -> None:
    def rewritten(location: bytes) -> bytes:
        return re.sub("^/", root, _as_configured(location.decode("latin-1"))).encode("latin-1")

    if message.get("status") in _REDIRECTS:
        message["headers"] = [
            (name, rewritten(value) if name.lower() == b"location" else value)
            for name, value in message["headers"]
        ]
    await send(message)
