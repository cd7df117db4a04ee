"""Everything that relies on the internals of Django, Django REST framework or Twisted.

None of it has a public equivalent. ``pyproject.toml`` bounds the versions of these libraries, and
``tests/site/test_internals.py`` fails when one of them changes the code on which this module relies.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from django.core.exceptions import RequestAborted
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.signals import request_started
from django.db import close_old_connections, reset_queries
from django.http import HttpRequest, HttpResponse
from django.urls import set_script_prefix

from bankweb.authorization import from_header

Scope = dict[str, Any]
Receive = Callable[[], Awaitable[dict[str, Any]]]
SendMessage = Callable[[dict[str, Any]], Awaitable[None]]


class Handler(ASGIHandler):
    """Django's handler, without a new thread for each request.

    Django starts a thread for the synchronous code of each request and waits for it to finish. That takes
    longer than the rest of a small request. Here, all requests share asgiref's single thread instead.

    Django also closes unusable database connections, in that thread, at the start and at the end of each
    request. This handler does so only at the end, so that the response does not have to wait for the thread.
    """

    def __init__(self) -> None:
        super().__init__()
        request_started.disconnect(close_old_connections)
        request_started.disconnect(reset_queries)

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if not _is_api_call_with_token(scope):
            await self.handle(scope, receive, send)
            return
        # This is Django's ``handle`` with two parts removed. There is no task that waits for the client to
        # disconnect, because requests run to completion anyway. There is also no switch to a thread to close
        # database connections, because the views use the connections of ``bankweb.store``.
        try:
            body = await self.read_body(receive)
        except RequestAborted:
            return
        with contextlib.closing(body):
            set_script_prefix(get_script_prefix(scope))
            request, error_response = self.create_request(scope, body)
            response = await self.run_get_response(request) if error_response is None else error_response
            await self.send_response(response, send)
            response.close()


def _is_api_call_with_token(scope: Scope) -> bool:
    """Whether an ASGI scope is a REST request with a token.

    :func:`bankweb.middleware.is_token_request` makes the same check on a Django request.
    """
    return scope["path"].startswith("/api/") and any(
        name == b"authorization" and from_header(value.decode("latin-1")) is not None
        for name, value in scope["headers"]
    )


def skip_csrf_check(request: HttpRequest) -> None:
    request._dont_enforce_csrf_checks = True


def skip_error_log(response: HttpResponse) -> None:
    """Keep Django from logging this 5xx response as an error of the site."""
    response._has_been_logged = True


def django_request(request: Any) -> HttpRequest:
    """The request that DRF's wraps. Asking the wrapper for ``user`` would start the authentication again."""
    return request._request


def write_now(transport: Any, data: bytes) -> None:
    """Like a Twisted transport's ``write``, but without first polling the socket if nothing is buffered."""
    # Check the class, not the instance: a TLS transport forwards unknown attributes to its TCP transport.
    is_plain_tcp = hasattr(type(transport), "writeSomeData")
    if is_plain_tcp and transport.connected and not (transport.dataBuffer or transport._tempDataBuffer):
        bytes_sent = transport.writeSomeData(data)  # returns an exception if the connection is lost
        if isinstance(bytes_sent, int):
            data = data[bytes_sent:]
    if data:
        transport.write(data)
