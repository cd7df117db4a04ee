"""Limits the size of request bodies; larger ones are refused while they arrive.

:class:`BodyLimit` wraps the ASGI application and passes it oversized requests without their body. A server
that reads the whole body before it calls the application needs another limit; for Daphne, that is
:mod:`bankweb.rest.daphne_http`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from bankweb.rest.parsers import too_large
from bankweb.rest.problems import to_response

Scope = dict[str, Any]
View = TypeVar("View", bound=Callable[..., Any])
Receive = Callable[[], Awaitable[dict[str, Any]]]
SendMessage = Callable[[dict[str, Any]], Awaitable[None]]

STRANGER_BYTES_MAX: Final = 64 << 10
"""The largest body of a client that has not signed in: enough for the sign-in form, but not for files."""
CUT_HEADER: Final = b"x-body-cut"
"""Marks a request whose body the server has refused; its value is the limit."""


class _TooLargeError(Exception):
    pass


def is_upload(path: str) -> bool:
    """Whether this path accepts uploads, which are stored in chunks and may be larger."""
    return f"{path.rstrip('/')}/" in settings.UPLOAD_PATHS


def bytes_max(path: str) -> int:
    """The largest body for ``path``."""
    return int(settings.UPLOAD_BYTES_MAX if is_upload(path) else settings.BODY_BYTES_MAX)


class BodyLimit:
    """Refuses bodies over the limit before Django stores them, including chunked ones.

    The application still gets the request, with an empty body and ``scope["body_max"]``: clients that have
    not signed in are asked to do so, others get :func:`refusal`.
    """

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        most = bytes_max(scope["path"])
        headers = dict(scope["headers"])
        if CUT_HEADER in headers:
            await self._refuse(_number(headers[CUT_HEADER]), scope, receive, send)
            return
        if _number(headers.get(b"content-length", b"")) > most:
            await self._refuse(most, scope, receive, send)
            return
        seen = 0

        async def counted() -> dict[str, Any]:
            nonlocal seen
            message = await receive()
            seen += len(message.get("body", b""))
            if seen > most:
                raise _TooLargeError
            return message

        try:
            await self._app(scope, counted, send)
        except _TooLargeError:
            await self._refuse(most, scope, receive, send)

    async def _refuse(self, most: int, scope: Scope, receive: Receive, send: SendMessage) -> None:
        await self._app({**scope, "body_max": most}, _without_body(receive), send)


def _number(text: bytes) -> int:
    return int(text[:20]) if text.isdigit() else 0


def _without_body(receive: Receive) -> Receive:
    """The rest of a request as if it had no body; further calls wait until the client disconnects."""
    is_first = True

    async def received() -> dict[str, Any]:
        nonlocal is_first
        if is_first:
            is_first = False
            return {"type": "http.request", "body": b"", "more_body": False}
        while (message := await receive())["type"] == "http.request":
            pass
        return message

    return received


def refused_at(request: HttpRequest) -> int | None:
    """The limit that a refused body has exceeded; None if the body was not refused."""
    most: int | None = getattr(request, "scope", {}).get("body_max")
    return most


def shows_refusal(view: View) -> View:
    """Mark a view that handles refused bodies itself, for example in its form: see :func:`refused_at`."""
    vars(view)["shows_refusal"] = True
    return view


def refusal(request: HttpRequest, view: Any = None) -> HttpResponse | None:
    """The response if the body was refused; None otherwise, or if ``view`` handles that itself."""
    most = refused_at(request)
    if most is None or getattr(view, "shows_refusal", False):
        return None
    if request.path_info.startswith("/api/"):
        return to_response(too_large(most))
    return render(request, "413.html", {"bytes_max": most}, status=413)
