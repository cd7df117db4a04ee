"""Limits the size of request bodies; larger ones are refused while they arrive.

:class:`BodyLimit` wraps the ASGI application and passes oversized requests on without their body. A server
that reads the whole body before it calls the application needs a limit in the server as well.
:mod:`bankweb.server` adds one to Daphne.
"""

import secrets
from collections.abc import Callable
from typing import Any, Final

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from bankweb.internals import Receive, Scope, SendMessage
from bankweb.prefix import path_of, without_prefix
from bankweb.rest.parsers import too_large
from bankweb.rest.problems import to_response

ANONYMOUS_BYTES_MAX: Final = 64 << 10
"""The body limit for a client that has not signed in. It fits the sign-in form, but not file uploads."""
CUT_HEADER: Final = b"x-body-cut-" + secrets.token_hex(8).encode()
"""The header that the server adds to a request whose body it has refused. It holds the exceeded limit.

The name is random in each process, so that a client cannot forge the header, whichever server is used.
"""


class _TooLargeError(Exception):
    pass


def is_upload(path: str) -> bool:
    return f"{without_prefix(path).rstrip('/')}/" in settings.UPLOAD_PATHS


def bytes_max(path: str) -> int:
    return int(settings.UPLOAD_BYTES_MAX if is_upload(path) else settings.BODY_BYTES_MAX)


class BodyLimit:
    """Refuses oversized bodies, including chunked ones, before Django stores them.

    The application still gets the request, with an empty body and with the limit in ``scope["body_max"]``. A
    client that has not signed in is then asked to sign in. Other clients get the response of :func:`refusal`.
    """

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        limit = bytes_max(scope["path"])
        headers = dict(scope["headers"])
        if CUT_HEADER in headers:
            await self._refuse(_int_or_zero(headers[CUT_HEADER]), scope, receive, send)
            return
        if _int_or_zero(headers.get(b"content-length", b"")) > limit:
            await self._refuse(limit, scope, receive, send)
            return
        bytes_received = 0

        async def receive_within_limit() -> dict[str, Any]:
            nonlocal bytes_received
            message = await receive()
            bytes_received += len(message.get("body", b""))
            if bytes_received > limit:
                raise _TooLargeError
            return message

        try:
            await self._app(scope, receive_within_limit, send)
        except _TooLargeError:
            await self._refuse(limit, scope, receive, send)

    async def _refuse(self, limit: int, scope: Scope, receive: Receive, send: SendMessage) -> None:
        await self._app({**scope, "body_max": limit}, _without_body(receive), send)


def _int_or_zero(text: bytes) -> int:
    # 20 digits exceed any limit, and int() raises an error for very long numbers.
    return int(text[:20]) if text.isdigit() else 0


def _without_body(receive: Receive) -> Receive:
    """Wrap ``receive`` so that it returns an empty body. Later calls wait until the client disconnects."""
    is_first = True

    async def receive_empty_body() -> dict[str, Any]:
        nonlocal is_first
        if is_first:
            is_first = False
            return {"type": "http.request", "body": b"", "more_body": False}
        while (message := await receive())["type"] == "http.request":
            pass  # discard the rest of the real body
        return message

    return receive_empty_body


def exceeded_limit(request: HttpRequest) -> int | None:
    """The limit that a refused body has exceeded; None if the body was not refused."""
    limit: int | None = getattr(request, "scope", {}).get("body_max")
    return limit


def shows_refusal[View: Callable[..., Any]](view: View) -> View:
    """Mark a view that handles refused bodies itself, for example by showing an error in its form.

    Such a view calls :func:`exceeded_limit` to detect a refused body.
    """
    vars(view)["shows_refusal"] = True
    return view


def refusal(request: HttpRequest, view: Any = None) -> HttpResponse | None:
    """The 413 response for a refused body.

    Returns None if the body was accepted, or if ``view`` handles refused bodies itself.
    """
    limit = exceeded_limit(request)
    if limit is None or getattr(view, "shows_refusal", False):
        return None
    if request.path_info.startswith("/api/"):
        return to_response(too_large(limit), request)
    return render(request, "413.html", {"bytes_max": limit, "form_url": path_of(request)}, status=413)
