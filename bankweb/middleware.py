"""Runs Django's middlewares on the event loop.

Under ASGI, Django runs the synchronous hooks of middlewares in a thread, twice per request for each
middleware. The hooks here do no I/O, because sessions and users are read later, on demand. Switching threads
therefore takes longer than the hooks themselves. With that cost, the site could not serve 300 requests a
second while it shares two cores with nine nodes.

The mixin :class:`Inline` avoids the switches by calling the hooks on the event loop.
"""

import asyncio
import gzip
import re
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any, Final

from asgiref.sync import iscoroutinefunction, markcoroutinefunction, sync_to_async
from django.conf import settings
from django.contrib.auth.middleware import AuthenticationMiddleware
from django.contrib.messages.middleware import MessageMiddleware
from django.contrib.sessions.middleware import SessionMiddleware
from django.http import HttpRequest, HttpResponse
from django.middleware.common import CommonMiddleware
from django.middleware.csp import ContentSecurityPolicyMiddleware
from django.middleware.csrf import CsrfViewMiddleware
from django.middleware.gzip import GZipMiddleware, re_accepts_gzip
from django.utils.cache import get_conditional_response, patch_vary_headers
from django.utils.csp import build_policy
from django.utils.http import parse_http_date_safe
from whitenoise.middleware import WhiteNoiseMiddleware
from whitenoise.responders import StaticFile

from bankweb.rest.body_limit import exceeded_limit

type Handler = Callable[[HttpRequest], Awaitable[HttpResponse]]

COMPRESSED_BYTES_MIN: Final = 1_400
"""The size of the smallest response body that is compressed. A smaller body fits one packet anyway."""
INLINE_BYTES_MAX: Final = 20_000
"""A larger body is compressed in a thread, because it would hold up the event loop for too long."""
_TEXT_TYPE: Final = re.compile(r"text/|json|openapi|yaml|\+xml")


class Inline:
    """Makes a Django middleware (a subclass of ``MiddlewareMixin``) run its hooks on the event loop."""

    get_response: Handler

    async def __call__(self, request: HttpRequest) -> Any:
        request_hook = getattr(self, "process_request", None)
        response_hook = getattr(self, "process_response", None)
        response = request_hook(request) if request_hook else None
        if response is None:
            response = await self.get_response(request)
        return response_hook(request, response) if response_hook else response


class Sessions(Inline, SessionMiddleware):
    """Django's session middleware. It switches to a thread only to save a session, which is rare.

    Saving a session is the only database write in these middlewares.
    """

    async def __call__(self, request: HttpRequest) -> Any:
        self.process_request(request)
        response = await self.get_response(request)
        if request.session.modified or settings.SESSION_SAVE_EVERY_REQUEST:
            return await sync_to_async(self.process_response)(request, response)
        if not request.session.accessed:
            return response
        return self.process_response(request, response)


class Common(Inline, CommonMiddleware):
    """Django's ``CommonMiddleware``, with two more rules for all views.

    If a URL lacks its trailing slash, only GET and HEAD are redirected, since a redirect loses the body of a
    POST. Other methods are handled as if the slash were there.

    Responses outside ``/api/`` get ``Vary: HX-Request``. An htmx request gets a fragment under the same URL
    as the page, so caches (including the browser's back/forward cache) must distinguish the two.
    """

    def process_request(self, request: HttpRequest) -> HttpResponse | None:
        if request.method not in ("GET", "HEAD") and self.should_redirect_with_slash(request):
            request.path += "/"
            request.path_info += "/"
            request.META["PATH_INFO"] = request.path_info
        return super().process_request(request)

    def process_response(self, request: HttpRequest, response: HttpResponse) -> HttpResponse:
        if not request.path_info.startswith("/api/"):
            patch_vary_headers(response, ("HX-Request",))
        return super().process_response(request, response)


class Authentication(Inline, AuthenticationMiddleware):
    pass


class Csrf(Inline, CsrfViewMiddleware):
    async def process_view(self, request: HttpRequest, callback: Any, args: Any, kwargs: Any) -> Any:
        # If the body was refused as too large, its CSRF token was not read. ``Gate`` has let the request
        # through only if its view does nothing but report that.
        if exceeded_limit(request) is not None:
            return None
        # Behind a forwarder that adds HTTPS, Django would take the site's own pages for another origin.
        # The form's token is still checked.
        if not request.is_secure() and request.META.get("HTTP_ORIGIN") == f"https://{request.get_host()}":
            del request.META["HTTP_ORIGIN"]
        return super().process_view(request, callback, args, kwargs)


class Messages(Inline, MessageMiddleware):
    """Django's messages middleware. It does no I/O, because messages are stored in a cookie."""


class Compression(GZipMiddleware):
    """Django's ``GZipMiddleware``, which pads each body to a random length against the attack BREACH."""

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        response = await self.get_response(request)
        if not _should_compress(request, response):
            return response
        if len(response.content) <= INLINE_BYTES_MAX:
            return self.process_response(request, response)
        return await asyncio.to_thread(self.process_response, request, response)


def _should_compress(request: HttpRequest, response: HttpResponse) -> bool:
    # Django would make a gzip file of each piece of a stream, and some clients read only the first.
    if response.streaming or len(response.content) < COMPRESSED_BYTES_MIN:
        return False
    if "no-store" in response.get("Cache-Control", ""):  # it may show a secret, which padding only blurs
        return False
    is_payment = request.method == "POST" and request.path_info in settings.PAYING_PATHS
    return not is_payment and _TEXT_TYPE.search(response.get("Content-Type", "")) is not None


class StaticFiles(WhiteNoiseMiddleware):
    """Serves static files through WhiteNoise, but reads each file in one piece, and gzips text.

    WhiteNoise itself would return an iterator over the file, which Django would read in a thread.
    """

    async_capable = True
    sync_capable = False

    def __init__(self, get_response: Handler) -> None:
        super().__init__(get_response)
        markcoroutinefunction(self)

    def add_files(self, root: str, prefix: str | None = None) -> None:
        """Do nothing. WhiteNoise would index the copies in ``STATIC_ROOT`` here, which may be stale.

        The original files are served instead, which Django's finders locate.
        """

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        static_file = self.files.get(request.path_info)
        if static_file is None:
            return await self.get_response(request)
        if not request.path_info.endswith((".js", ".css", ".json")):
            return _read_file(static_file, request.method, request.META)
        if _wants_gzip(request):
            response = _gzipped_file(request, _read_file(static_file, "GET", {}))
        else:
            response = _read_file(static_file, request.method, request.META)
        patch_vary_headers(response, ("Accept-Encoding",))
        return response


def _read_file(static_file: StaticFile, method: str | None, headers: dict[str, Any]) -> HttpResponse:
    file_response = static_file.get_response(method, headers)
    response = HttpResponse(status=int(file_response.status))
    if file_response.file is not None:
        with file_response.file:
            response.content = file_response.file.read()
    del response["Content-Type"]  # Django's default; WhiteNoise supplies all headers
    for name, value in file_response.headers:
        response[name] = value
    return response


def _wants_gzip(request: HttpRequest) -> bool:
    """Whether to answer a request for a static file with the gzipped file.

    A request for a byte range gets that range of the uncompressed file. The exception is one with
    ``If-Range``, which may be resuming a gzipped download: it gets the whole gzipped file again.
    """
    wants_plain_range = "HTTP_RANGE" in request.META and "HTTP_IF_RANGE" not in request.META
    accepts_gzip = re_accepts_gzip.search(request.META.get("HTTP_ACCEPT_ENCODING", ""))
    return request.method in ("GET", "HEAD") and bool(accepts_gzip) and not wants_plain_range


@lru_cache(maxsize=512)
def _compress(source: bytes) -> bytes:
    return gzip.compress(source, 9, mtime=0)


def _gzipped_file(request: HttpRequest, response: HttpResponse) -> HttpResponse:
    """Gzip the static file in ``response``, and give it an ETag that differs from the uncompressed file's."""
    content = _compress(response.content)
    response.content = b"" if request.method == "HEAD" else content
    response["Content-Encoding"] = "gzip"
    response["Content-Length"] = len(content)
    etag = response["ETag"] = response["ETag"].removesuffix('"') + '-gzip"'
    last_modified = parse_http_date_safe(response.get("Last-Modified", ""))
    return get_conditional_response(request, etag, last_modified, response)


class ContentSecurityPolicy(Inline, ContentSecurityPolicyMiddleware):
    pass


class SecureHeaders:
    """Adds security headers: pages cannot load content from other sites, or be embedded in them.

    It also limits the path of every cookie to the site's prefix, because Django has no setting for the path
    of its messages cookie.

    Static files and REST calls with a token need no nonce. They skip :class:`ContentSecurityPolicy`, which
    builds the policy for each response, and get a fixed policy here.
    """

    async_capable = True
    sync_capable = False

    def __init__(self, get_response: Handler) -> None:
        assert iscoroutinefunction(get_response)
        self.get_response = get_response
        self._hsts_seconds = settings.SECURE_HSTS_SECONDS
        self._policy = build_policy(settings.SECURE_CSP)
        markcoroutinefunction(self)

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        response = await self.get_response(request)
        response.headers["X-Content-Type-Options"] = "nosniff"
        response.headers["Referrer-Policy"] = "same-origin"
        response.headers["Cross-Origin-Opener-Policy"] = "same-origin"
        response.headers["X-Frame-Options"] = "DENY"
        response.headers.setdefault("Content-Security-Policy", self._policy)
        if "html" in response.get("Content-Type", ""):
            response.headers["Bank-Site"] = "1"  # a proxy's own sign-in page lacks it (base/rest.js)
        for cookie in response.cookies.values():
            cookie["path"] = settings.SESSION_COOKIE_PATH
            cookie["secure"] = cookie["secure"] or request.is_secure()
        if self._hsts_seconds and request.is_secure():
            response.headers["Strict-Transport-Security"] = f"max-age={self._hsts_seconds}"
        return response
