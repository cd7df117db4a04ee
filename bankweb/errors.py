"""The site's handlers for errors that no view has handled.

A request under ``/api/`` or of a page's script gets a JSON problem document. Any other gets an error page.

The templates ``403.html``, ``404.html``, ``500.html`` and ``503.html`` get two context keys. ``reason`` is a
sentence that explains the error. ``back`` is the URL of the page whose form was refused, or "" if no form was
involved.
"""

import logging
import sys
from typing import Any, Final

from django.core.exceptions import DisallowedHost
from django.db import Error as DatabaseError
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse
from django.views.decorators.csrf import requires_csrf_token

from bankweb.database_errors import describe_database_error
from bankweb.identity.gate import is_api, originating_page_url, url_to_resume
from bankweb.internals import skip_error_log
from bankweb.ledger.forms import form_with_values, is_transfer, resume_url
from bankweb.rest.problems import KINDS, RETRY_AFTER_S, Problem, to_response
from bankweb.store import StoreError

_log = logging.getLogger(__name__)

_STATUSES_WITH_TEMPLATE: Final = (403, 404, 500, 503)


def _error_response(request: HttpRequest, problem_code: str, detail: str, back_url: str = "") -> HttpResponse:
    is_of_script = "HX-Request" in request.headers or request.headers.get("Accept") == "application/json"
    if is_api(request) or is_of_script:
        return to_response(Problem(problem_code, detail), request)
    status = KINDS[problem_code].status
    if status not in _STATUSES_WITH_TEMPLATE:
        return HttpResponse(detail, "text/plain; charset=utf-8", status)
    # "page": "error" keeps the template from loading the scripts of the requested page.
    context = {"reason": detail, "back": back_url, "page": "error"}
    return render(request, f"{status}.html", context, status=status)


def bad_request(request: HttpRequest, exception: Any = None) -> HttpResponse:
    if isinstance(exception, DisallowedHost):
        detail = "the site does not answer to this host name; its operator can add it to PAXOS_BANK_HOSTS"
        return _error_response(request, "bad_request", detail)
    return _error_response(request, "bad_request", "the request is not acceptable")


def forbidden(request: HttpRequest, exception: Any = None) -> HttpResponse:
    return _error_response(request, "forbidden", str(exception or "") or "this user may not do that")


def not_found(request: HttpRequest, exception: Any = None) -> HttpResponse:
    # A view raises Http404 with a message, but Django's URL resolver raises it with a dict of URL patterns.
    has_message = exception and exception.args and isinstance(exception.args[0], str)
    detail = str(exception.args[0]) if has_message else ""
    if not detail and is_api(request):
        detail = f"there is nothing at this address; {reverse('api-docs')} lists the routes"
    return _error_response(request, "not_found", detail)


def internal(request: HttpRequest) -> HttpResponse:
    """Django's ``handler500``, called while the exception is being handled.

    Some pages, such as the sign-in page, fail if the database is full, locked or unreachable. That is not a
    bug in the site, so the response is a 503 that says what to do, in a text that any visitor may read.
    """
    error = sys.exception()
    if isinstance(error, DatabaseError | StoreError):
        _log.error("%s %s: the site's database: %s", request.method, request.path, error)
        response = _error_response(
            request, "unavailable", f"The site's database failed: {describe_database_error(error)}."
        )
        response["Retry-After"] = str(RETRY_AFTER_S)
        skip_error_log(response)
        return response
    return _error_response(request, "internal", "the site's log has the reason")


@requires_csrf_token
def csrf_failure(request: HttpRequest, reason: str = "") -> HttpResponse:
    """Django's ``CSRF_FAILURE_VIEW``, usually called because the page was loaded in an earlier session.

    If a signed-in user submitted a transfer, the form is shown again with its values, ready to be resent.
    """
    if reason.startswith("Origin checking failed"):
        detail = (
            f"The form came from {request.headers['Origin']:.200}, but the site was reached as "
            f"{request.scheme}://{request.get_host()}. Nothing was done. If the first is this site's address "
            "behind a proxy, start the site with that address in PAXOS_BANK_ORIGINS."
        )
        return _error_response(request, "forbidden", detail, originating_page_url(request))
    if getattr(request, "actor", "") and is_transfer(request):
        if request.headers.get("HX-Request"):
            return HttpResponse(status=403, headers={"HX-Redirect": resume_url(request)})
        return render(request, "unsent.html", {"form": form_with_values(request, request.POST)}, status=403)
    detail = (
        "The form is older than your session, as after a sign-in in another tab, so it was not accepted."
        f" Load its page again, and send it once more ({reason.rstrip('.')})."
    )
    return _error_response(request, "forbidden", detail, url_to_resume(request, request.resolver_match.func))
