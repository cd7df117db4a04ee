"""Everything that relies on the internals of Django or Twisted.

None of it has a public equivalent. ``pyproject.toml`` bounds the versions of these libraries, and
``tests/site/test_internals.py`` fails when one of them changes the code on which this module relies.
"""

from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import lru_cache
from typing import Any

from django.conf import settings
from django.core.cache import close_caches
from django.core.exceptions import RequestAborted
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.handlers.base import reset_urlconf
from django.core.handlers.exception import convert_exception_to_response
from django.core.signals import request_finished, request_started
from django.db import close_old_connections, reset_queries
from django.http import HttpRequest, HttpResponse
from django.urls import ResolverMatch, URLResolver, resolve, set_script_prefix
from django.utils.module_loading import import_string

from bankweb.authorization import from_header

type Scope = dict[str, Any]
type Receive = Callable[[], Awaitable[dict[str, Any]]]
type SendMessage = Callable[[dict[str, Any]], Awaitable[None]]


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
        request_finished.disconnect(close_old_connections)
        request_finished.connect(close_old_connections, sender=type(self))  # not for the token handler
        # The site has no caches, and the URLconf is local to the request's task.
        request_finished.disconnect(close_caches)
        request_finished.disconnect(reset_urlconf)
        self._token_handler = _TokenHandler()

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if _is_api_call_with_token(scope):
            await self._token_handler(scope, receive, send)
        else:
            await self.handle(scope, receive, send)


class _TokenHandler(ASGIHandler):
    """Handles REST requests that carry a token.

    They need no cookies, so they pass only through the short list ``settings.TOKEN_MIDDLEWARE``.
    """

    def load_middleware(self, is_async: bool = True) -> None:
        """Build the chain of ``settings.TOKEN_MIDDLEWARE``, where Django would use ``settings.MIDDLEWARE``.

        Only the hook ``process_view`` is registered, because these middlewares use no other.
        """
        self._view_middleware: list[Any] = []
        self._template_response_middleware: list[Any] = []
        self._exception_middleware: list[Any] = []
        self._middleware_chain = convert_exception_to_response(self._get_response_async)
        for path in reversed(settings.TOKEN_MIDDLEWARE):
            middleware = import_string(path)(self._middleware_chain)
            if hasattr(middleware, "process_view"):
                self._view_middleware.insert(0, middleware.process_view)
            self._middleware_chain = convert_exception_to_response(middleware)

    def resolve_request(self, request: HttpRequest) -> ResolverMatch:
        request.resolver_match = match = _resolve(request.path_info)
        return match

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        # This is Django's ``handle`` with two parts removed. There is no task that waits for the client to
        # disconnect, because requests run to completion anyway. There is also no switch to a thread to close
        # database connections, because the views use the connections of ``bankweb.store``.
        with suppress(RequestAborted), await self.read_body(receive) as body:
            set_script_prefix(get_script_prefix(scope))
            request, error_response = self.create_request(scope, body)
            response = await self.run_get_response(request) if error_response is None else error_response
            with closing(response):
                await self.send_response(response, send)


_resolve = lru_cache(maxsize=64)(resolve)
"""Django's URL resolver with a cache, since programs request the same few paths again and again."""


def _is_api_call_with_token(scope: Scope) -> bool:
    """Whether a request goes to ``/api/`` and carries a token, valid or not.

    The path and the header are read in the same way as Django will read them.
    """
    if not scope["path"].removeprefix(get_script_prefix(scope)).startswith("/api/"):
        return False
    header = b",".join([value for name, value in scope["headers"] if name == b"authorization"])
    return from_header(header.decode("latin-1")) is not None


def reverse_under_prefix() -> None:
    """Patch Django's ``reverse``, so that every URL begins with ``BANK_PREFIX`` exactly as it is configured.

    Django would percent-encode the prefix differently, and leave it out in code run by ``asyncio.to_thread``.
    """

    def reverse(resolver: URLResolver, view: Any, _prefix: str, /, *args: Any, **kwargs: Any) -> str:
        return f"{settings.BANK_PREFIX}{_reverse_with_prefix(resolver, view, '/', *args, **kwargs)}"

    URLResolver._reverse_with_prefix = reverse


_reverse_with_prefix = URLResolver._reverse_with_prefix


def skip_csrf_check(request: HttpRequest) -> None:
    request._dont_enforce_csrf_checks = True


def skip_error_log(response: HttpResponse) -> None:
    """Keep Django from logging this 5xx response as an error of the site."""
    response._has_been_logged = True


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
