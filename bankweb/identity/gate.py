"""Access control for the whole site: a middleware that enforces the role that each view requires.

The URLconf marks each view with its role, using the ``open_to_…`` functions of :mod:`bankweb.identity.roles`.

A request identifies its user with a session cookie, or with a token in the ``Authorization`` header. That
token is either a user's personal token or the *bank's token*, a shared secret that gives admin rights.
If a page's URL has the bank's token in ``?token=…``, the middleware opens a session and redirects to the same
URL without the token.
"""

import re
from functools import lru_cache
from html import escape, unescape
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from asgiref.sync import markcoroutinefunction
from django.conf import settings
from django.contrib.auth.models import AnonymousUser
from django.core.exceptions import PermissionDenied
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.urls import Resolver404, resolve, reverse

from bankweb import prefix
from bankweb.identity import origins, sign_in, tokens
from bankweb.identity.roles import UNMARKED, Person, RequiredRoles, Role, refusal, required_roles_of
from bankweb.internals import skip_csrf_check
from bankweb.middleware import Handler
from bankweb.rest.body_limit import refusal as body_too_large_response
from bankweb.rest.problems import Problem, to_response


class Gate:
    """Authenticates each request, and refuses it if the user's role is too low for the view.

    Sets ``request.role`` to the user's role and ``request.actor`` to the user's name ("" if anonymous).
    For the menu of a session, ``request.is_person`` says that the user has a name of their own, and
    ``request.manages_people`` that this is an admin of a site that has such users.
    """

    async_capable = True
    sync_capable = False

    def __init__(self, get_response: Handler) -> None:
        self.get_response = get_response
        markcoroutinefunction(self)

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        request.actor, request.role = "", Role.NOBODY
        token = tokens.from_header(request.META.get("HTTP_AUTHORIZATION", ""))
        if token is not None:
            person = await sign_in.holder_of(token)
            if person is not None:
                if person.user is sign_in.BANK_TOKEN_USER and request.path_info.startswith("/admin/"):
                    # This stand-in user is not in the database. Django's admin needs a stored user, because
                    # it checks permissions and logs who made each change.
                    person = person._replace(user=await sign_in.bank_token_user_row())
                _set_user(request, person)
                # A page of another site cannot make a browser send this header, so CSRF is impossible.
                skip_csrf_check(request)
            else:
                # The token is invalid. Public views still run, and they read ``request.user``.
                request.user = AnonymousUser()
        elif "token" in request.GET and request.method == "GET" and not is_api(request):
            if await sign_in.sign_in(request, request.GET["token"]):
                return redirect(_url_without_token(request))
        else:
            person = await sign_in.signed_in_person(request)
            if person is not None:
                _set_user(request, person)
                request.is_person = request.actor != settings.BANK_ACTOR
                if request.role == Role.ADMIN and not is_api(request) and "HX-Request" not in request.headers:
                    request.manages_people = request.is_person or await sign_in.people().aexists()
        response = await self.get_response(request)
        if Role.NOBODY < request.role < Role.ADMIN:
            disable_forms(request, response, Person(request.user, request.role))
        return response

    async def process_view(
        self, request: HttpRequest, view: Any, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> HttpResponse | None:
        required_role = required_roles_of(view).for_method(request.method or "")
        if request.role >= required_role:
            return body_too_large_response(request, view)
        if request.actor:
            raise PermissionDenied(refusal(Person(request.user, request.role), required_role))
        if is_api(request):
            has_header = "HTTP_AUTHORIZATION" in request.META
            detail = (
                "the token is neither this bank's token nor a valid personal token"
                if has_header
                else "send the bank's token in the header `Authorization: Token …`"
            )
            problem = Problem("unauthenticated", detail, headers={"WWW-Authenticate": "Token"})
            return to_response(problem, request)
        refused = {"unsent": 1} if request.method == "POST" else {}
        sign_in_url = reverse("sign-in", query={"next": url_to_resume(request, view)} | refused)
        if request.headers.get("HX-Request"):
            # After a normal redirect, htmx would insert the whole sign-in page where a fragment belongs.
            fragment = request.headers.get("HX-Current-URL", "").partition("#")[2]
            sign_in_url += f"#{fragment}" if fragment else ""
            return HttpResponse(status=401, headers={"HX-Redirect": sign_in_url})
        return redirect(sign_in_url)


def is_api(request: HttpRequest) -> bool:
    return request.path_info.startswith("/api/")


def originating_page_url(request: HttpRequest) -> str:
    """The URL of the page that a request came from. For a plain GET, that is the request's own URL."""
    is_htmx = "HX-Request" in request.headers
    if request.method in ("GET", "HEAD") and not is_htmx:
        return request.get_full_path()
    url = request.headers.get("HX-Current-URL") or request.headers.get("Referer", "")
    if not origins.is_own(url, request.get_host()) or not prefix.is_inside(urlsplit(url).path):
        return reverse("cluster")
    page_url = urlsplit(url)
    # A path that begins with two slashes would name another host.
    path = "/" + page_url.path.lstrip("/")
    return f"{path}?{page_url.query}" if page_url.query else path


def url_to_resume(request: HttpRequest, view: Any) -> str:
    """The URL at which a user goes on whose request was refused for lack of a valid session.

    A view may have the attribute ``resume_url``: a function that returns a URL with the values of the form
    in a request, or "". The form then keeps its Idempotency-Key, also without JavaScript.
    """
    resume_url = getattr(view, "resume_url", None)
    if resume_url is None or "HX-Request" in request.headers or body_too_large_response(request) is not None:
        return originating_page_url(request)
    return resume_url(request) or originating_page_url(request)


def _set_user(request: HttpRequest, person: Person) -> None:
    request.user, request.role = person
    request.actor = person.user.username


def _url_without_token(request: HttpRequest) -> str:
    query = request.GET.copy()
    del query["token"]
    # A path that begins with two slashes would name another host.
    path = "/" + request.path.lstrip("/")
    return f"{path}?{query.urlencode()}" if query else path


# --- forms that the user may not submit -----------------------------------------------------------
# The URLconf defines the role that each form's target requires, so templates need no permission checks.
# The content of a forbidden form is wrapped in a disabled ``fieldset``, which works without JavaScript. The
# fieldset's ``title`` tells the user why the form is disabled.

_POST_FORM: Final = re.compile(
    r'(<form\b(?=[^>]*\smethod="post")[^>]*>)(.*?)(</form>)', re.DOTALL | re.IGNORECASE
)
_ACTION_ATTRIBUTE: Final = re.compile(r'\saction="([^"]*)"')


def disable_forms(request: HttpRequest, response: HttpResponse, person: Person) -> None:
    """Disable the forms in an HTML response that ``person`` may not submit."""
    if response.streaming or not response.get("Content-Type", "").startswith("text/html"):
        return

    def disable_if_forbidden(form_match: re.Match[str]) -> str:
        start_tag, content, end_tag = form_match.groups()
        action = _ACTION_ATTRIBUTE.search(start_tag)
        path = prefix.without_prefix(unquote(urlsplit(unescape(action[1])).path)) if action else ""
        required_role = _required_roles(path or request.path_info).changing  # the role for POST
        if person.role >= required_role:
            return form_match[0]
        reason = escape(refusal(person, required_role))
        fieldset = f'<fieldset class="not-allowed" disabled title="{reason}">{content}</fieldset>'
        return f"{start_tag}{fieldset}{end_tag}"

    html = response.content.decode()
    new_html = _POST_FORM.sub(disable_if_forbidden, html)
    if new_html != html:
        response.content = new_html.encode()


@lru_cache(maxsize=1_000)
def _required_roles(path: str) -> RequiredRoles:
    try:
        return required_roles_of(resolve(path).func)
    except Resolver404:
        return UNMARKED
