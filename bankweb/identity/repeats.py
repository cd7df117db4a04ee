"""Carries out a form once, however often a browser sends it before it has got an answer.

That happens after a double click, a lost answer, or a reload of the browser's own error page. A cookie tells
such a repeat from a deliberate second submission: each page that the browser opens, and each answer to a
form, gives the cookie a new value. So the same form with the same cookie comes from a browser that has heard
nothing since the first time. This needs neither a script nor a field in the form.

The answers are kept in memory. Whatever must not be repeated after a restart has a key in the database too.
"""

import asyncio
import hashlib
import secrets
from copy import deepcopy
from typing import Any, Final, NamedTuple

from asgiref.sync import markcoroutinefunction
from cachetools import LRUCache
from django.conf import settings
from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.middleware.csp import get_nonce

from bankweb.identity.gate import is_api
from bankweb.middleware import Handler
from bankweb.tasks import start

KEPT_MAX: Final = 200
REPEATED: Final = "This had been sent already, and was not done again."


class Answer(NamedTuple):
    response: HttpResponse
    nonce: str
    """The Content-Security-Policy nonce that the stored response has in its inline script.

    A repeated request gets a new nonce, which must replace this one in its copy of the response.
    """
    said: list[Any]
    """The Django messages to show on the next page, if the response is a redirect."""


class Submission(NamedTuple):
    cookie: str
    answer: asyncio.Task[Answer]

    def is_repeated_with(self, cookie: str) -> bool:
        """Whether the same form, sent again with ``cookie``, is a repeat that gets this submission's answer.

        An error response is not reused, because its cause may be over by now.
        """
        if not self.answer.done():
            return True
        if cookie != self.cookie or self.answer.cancelled() or self.answer.exception():
            return False
        response = self.answer.result().response
        return response.status_code < 400 and not _is_never_reused(response)


class Repeats:
    async_capable = True
    sync_capable = False

    def __init__(self, get_response: Handler) -> None:
        self.get_response = get_response
        self._submissions: LRUCache[bytes, Submission] = LRUCache(KEPT_MAX)
        markcoroutinefunction(self)

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        if not request.actor or is_api(request):
            return await self.get_response(request)
        cookie = request.COOKIES.get(settings.ANSWER_COOKIE_NAME, "")
        is_form = request.method == "POST" and bool(cookie)
        response = await (self._once(request, cookie) if is_form else self.get_response(request))
        # htmx asks for HTML too, also when a page in another tab polls.
        opens_page = "text/html" in request.headers.get("Accept", "") and "HX-Request" not in request.headers
        # While it follows a redirect to a page, the browser still shows the form.
        is_heard = not _is_redirect(response) if opens_page else is_form and not _is_never_reused(response)
        if is_heard:
            response.set_cookie(
                settings.ANSWER_COOKIE_NAME,
                secrets.token_urlsafe(8),
                secure=settings.SESSION_COOKIE_SECURE,
                httponly=True,
                samesite="Lax",
            )
        return response

    async def _once(self, request: HttpRequest, cookie: str) -> HttpResponse:
        digest = await asyncio.to_thread(_digest, request)
        first = self._submissions.get(digest)
        if first is None or not first.is_repeated_with(cookie):
            first = None
        # As a task, it outlives a browser that hangs up in order to send the form again.
        submission = self._submissions[digest] = first or Submission(cookie, start(self._answer(request)))
        response, nonce, said = await asyncio.shield(submission.answer)
        if response.streaming:  # a download, which can be read only once
            return response if first is None else await self.get_response(request)
        for message in said:
            messages.add_message(request, message.level, message.message, message.extra_tags)
        if first is not None and _is_redirect(response):
            messages.info(request, REPEATED)
        return _copy(response, nonce, request)

    async def _answer(self, request: HttpRequest) -> Answer:
        response = await self.get_response(request)
        nonce = str(get_nonce(request) or "")  # it is false until a page has used it
        return Answer(response, nonce, list(messages.get_messages(request)) if _is_redirect(response) else [])


def _is_redirect(response: HttpResponse) -> bool:
    return response.status_code in (302, 303)


def _is_never_reused(response: HttpResponse) -> bool:
    """Whether its view recognises repeats itself, or changes nothing, as a preview that polls by POST."""
    return "no-store" in response.get("Cache-Control", "")


def _digest(request: HttpRequest) -> bytes:
    """A hash of a request's sender, URL, fields and files.

    The CSRF token is left out, since it differs each time that a form is drawn.
    """
    fields = [field for field in request.POST.lists() if field[0] != "csrfmiddlewaretoken"]
    parts = [request.session.session_key, request.actor, request.get_full_path(), fields]
    digest = hashlib.sha256(repr([*parts, "HX-Request" in request.headers]).encode())
    for _, files in request.FILES.lists():
        for file in files:
            digest.update(repr((file.name, file.size)).encode())
            for chunk in file.chunks():
                digest.update(chunk)
            file.seek(0)
    return digest.digest()


def _copy(response: HttpResponse, nonce: str, request: HttpRequest) -> HttpResponse:
    """Copy the stored ``response`` for the repeated ``request``, replacing its CSP ``nonce`` by the new one.

    Each request needs its own copy, because the outer middlewares change a response.
    """
    copy = deepcopy(response)
    if nonce:
        copy.content = copy.content.replace(nonce.encode(), str(get_nonce(request)).encode())
    return copy
