"""The base class of the REST views: a DRF view that runs on the event loop."""

import inspect
from collections.abc import Callable
from typing import Any

import msgspec
from django.http import HttpRequest, HttpResponse
from django.utils.http import content_disposition_header
from rest_framework.views import APIView

from bankweb.rest.bodies import Answer, Body
from bankweb.rest.fields import read_query, require_empty_body
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import Problem, from_exception, to_response

_encoder = msgspec.json.Encoder()


class BankView(APIView):
    """A view whose handlers are coroutines that take the request.

    A handler returns the struct that its signature names, or an :class:`Answer` with that struct. One that
    sends a file returns an ``HttpResponse``.

    DRF's own dispatch is synchronous. This one converts every error to an RFC 9457 problem document, and
    checks no permissions, since :mod:`bankweb.identity.gate` has done that.

    DRF exempts its views from CSRF checks. Here, a request with a session needs a CSRF token, like a form.
    :mod:`bankweb.identity.gate` exempts requests that carry a valid API token.
    """

    view_is_async = True

    @classmethod
    def as_view(cls, **initkwargs: Any) -> Callable[..., Any]:
        return inspect.unwrap(super().as_view(**initkwargs))  # without DRF's ``csrf_exempt``

    @property
    def head(self) -> Any:
        """Answer HEAD with the handler for GET.

        This is a property because Django would otherwise store the bound method ``get`` on the view. That
        would be a reference cycle, which only the garbage collector can free.
        """
        return self.get

    async def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        try:
            handler = getattr(self, (request.method or "").lower(), None)
            if request.method == "OPTIONS" or handler is None:
                raise _method_not_allowed(request, self.allowed_methods)
            if not getattr(handler, "has_query", True):
                read_query(request)
            if request.method not in ("GET", "HEAD") and not getattr(handler, "has_body", True):
                require_empty_body(read_bytes(request))
            response = _encoded(await handler(request, *args, **kwargs))
        except Exception as error:
            response = to_response(from_exception(error), request)
        return response


def _encoded(result: Body | Answer[Body] | HttpResponse) -> HttpResponse:
    if isinstance(result, Body):
        result = Answer(result)
    if not isinstance(result, Answer):
        return result
    content = result.body if isinstance(result.body, bytes) else _encoder.encode(result.body)
    return HttpResponse(content, "application/json", result.status, headers=result.headers)


def answer(body: Any, status: int = 200, headers: dict[str, str] | None = None) -> HttpResponse:
    """JSON for the script of a page, outside the REST API."""
    return HttpResponse(_encoder.encode(body), "application/json", status, headers=headers)


def attachment(content: str | bytes, media_type: str, file_name: str) -> HttpResponse:
    headers = {"Content-Disposition": content_disposition_header(True, file_name)}
    return HttpResponse(content, f"{media_type}; charset=utf-8", headers=headers)


def _method_not_allowed(request: HttpRequest, allowed: list[str]) -> Problem:
    method_names = ", ".join(name for name in allowed if name != "OPTIONS")
    detail = f"{request.method} is not allowed here; use {method_names}"
    return Problem("method_not_allowed", detail, headers={"Allow": method_names})
