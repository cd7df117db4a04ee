"""Reports every error of the REST API as an RFC 9457 problem document.

A document has the members ``type``, ``code``, ``title``, ``status`` and ``detail``. ``type`` is a link into
the help page. If one input is invalid, the member ``field`` names it. That input may be a query parameter, a
header, or a part of the body such as ``items[3].sender``.
"""

import logging
from typing import Annotated, Any, Final, NamedTuple, TypedDict

import msgspec
from django.core.exceptions import BadRequest, PermissionDenied, SuspiciousOperation
from django.db import Error as DatabaseError
from django.http import Http404, HttpRequest, HttpResponse
from django.urls import reverse
from msgspec import UNSET, Meta, UnsetType

from bankweb.database_errors import describe_database_error
from bankweb.internals import skip_error_log
from bankweb.rest import retry
from bankweb.rest.retry import RETRY_MEANING, Retry
from bankweb.store import StoreError, StoreOverloadedError

_log = logging.getLogger(__name__)

CONTENT_TYPE: Final = "application/problem+json"
RETRY_AFTER_S: Final = 1
BRIEF_MAX: Final = 80
_EXCEPTION_TEXT_MAX: Final = 300


class Kind(NamedTuple):
    status: int
    title: str


KINDS: Final[dict[str, Kind]] = {
    "malformed": Kind(400, "The body is not JSON"),
    "invalid": Kind(400, "A field is not acceptable"),
    "bad_request": Kind(400, "The request is not acceptable"),
    "unauthenticated": Kind(401, "Not signed in"),
    "forbidden": Kind(403, "Not allowed"),
    "not_found": Kind(404, "There is no such thing"),
    "method_not_allowed": Kind(405, "The address does not take this method"),
    "conflict": Kind(409, "It cannot be done at the moment"),
    "too_large": Kind(413, "The body is too large"),
    "unsupported_media_type": Kind(415, "The body's content type is not application/json"),
    "key_reused": Kind(422, "The Idempotency-Key belongs to another request"),
    "internal": Kind(500, "The site failed"),
    "unsupported": Kind(501, "This bank cannot do that"),
    "overloaded": Kind(503, "The bank is overloaded"),
    "refused": Kind(503, "The bank refused; nothing was done"),
    "unavailable": Kind(503, "Not reachable at the moment"),
    "unconfirmed": Kind(504, "It may have been done, wholly or in part"),
}


class Extra(TypedDict, total=False):
    """The members of a :class:`ProblemDocument` that only some problems have."""

    reason: str
    cause: str
    retry: Retry
    id: str
    bulk: str
    scope: str
    redistribution: str
    line: int
    column: int
    replay: str
    columns: list[str]
    found: dict[str, str]
    clusters: list[dict[str, int]]
    disks: list[str]


class ProblemDocument(msgspec.Struct):
    """An RFC 9457 problem document."""

    type: Annotated[str, Meta(description="Address of the explanation of this error on the help page.")]
    code: Annotated[
        str, Meta(description="Machine-readable error code.", extra_json_schema={"enum": sorted(KINDS)})
    ]
    title: Annotated[str, Meta(description="The meaning of the code.")]
    status: int
    detail: Annotated[str, Meta(description="What went wrong in this request, and how to fix it.")]
    field: Annotated[str | UnsetType, Meta(description="The field that has the error.")] = UNSET
    reason: Annotated[str | UnsetType, Meta(description="Why the bank refused.")] = UNSET
    cause: Annotated[str | UnsetType, Meta(description="`detail`, without what holds for this try only.")] = (
        UNSET
    )
    retry: Annotated[Retry | UnsetType, Meta(description=f"On the routes that pay. {RETRY_MEANING}")] = UNSET
    id: Annotated[
        str | UnsetType, Meta(description="The transaction, bulk request or run that it concerns.")
    ] = UNSET
    bulk: Annotated[str | UnsetType, Meta(description="The bulk request that has sent this id.")] = UNSET
    scope: Annotated[str | UnsetType, Meta(description="Your scope, as in `/api/clusters/`.")] = UNSET
    redistribution: Annotated[str | UnsetType, Meta(description="The id of the conflicting one.")] = UNSET
    line: Annotated[int | UnsetType, Meta(description="The line of the file that has the error.")] = UNSET
    column: Annotated[int | UnsetType, Meta(description="The character in that line, from 1.")] = UNSET
    replay: Annotated[str | UnsetType, Meta(description="The stored file whose columns are unclear.")] = UNSET
    columns: Annotated[list[str] | UnsetType, Meta(description="The headings of that file.")] = UNSET
    found: Annotated[
        dict[str, str] | UnsetType, Meta(description="The heading that was recognized for each field.")
    ] = UNSET
    clusters: Annotated[
        list[dict[str, int]] | UnsetType, Meta(description="As in `Readiness`, if the bank is not ready.")
    ] = UNSET
    disks: Annotated[list[str] | UnsetType, Meta(description="As in `Readiness`.")] = UNSET


def encodable(text: str) -> str:
    """Escape the characters of ``text`` that UTF-8 cannot encode, so that a page or JSON can hold it.

    Such characters (lone surrogates) come from file paths that are not valid UTF-8.
    """
    return text.encode(errors="backslashreplace").decode()


class Problem(Exception):
    """An error for the client. Any code that a REST view calls may raise it.

    Args:
        code: a key of ``KINDS``.
        detail: the error and the remedy, in one sentence.
        field: the name of the invalid field, or "".
        headers: headers to add to the response.
        extra: further members of the document.

    Attributes:
        cause: ``detail`` without the field's name and the advice, for a form or a caller that has its own.
    """

    def __init__(
        self,
        code: str,
        detail: str,
        field: str = "",
        headers: dict[str, str] | None = None,
        extra: Extra | None = None,
    ) -> None:
        super().__init__(detail)
        self.code = code
        self.detail = self.cause = encodable(detail)
        self.field = field
        self.headers = headers or {}
        self.extra: Extra = extra or {}

    @property
    def status(self) -> int:
        return KINDS[self.code].status

    def document(self) -> ProblemDocument:
        return ProblemDocument(
            type=f"{reverse('help')}#problem-{self.code}",
            code=self.code,
            title=KINDS[self.code].title,
            status=self.status,
            detail=self.detail,
            field=self.field or UNSET,
            **self.extra,
        )


class Unanswered(Problem):
    """A node or the supervisor did not answer a command, so it may or may not have been carried out.

    This problem has the status 503, which tells a client that nothing was done. That is true only of a read.
    So code that sends a command that changes something must catch this, and report another status.
    """

    def __init__(self, detail: str) -> None:
        super().__init__("unavailable", detail)


def invalid(field: str, cause: str, extra: Extra | None = None) -> Problem:
    problem = Problem("invalid", f"{field}: {cause}", field, extra=extra)
    problem.cause = encodable(cause)
    return problem


def unsent(
    code: str, cause: str, advice: str, extra: Extra | None = None, field: str = "", did: str = "sent now"
) -> Problem:
    """The refusal of one try of a payment. An earlier one may have paid, so clients show the cause."""
    problem = Problem(code, f"{cause}; nothing was {did}, {advice}", field)
    problem.cause = encodable(cause)
    problem.extra = Extra(cause=problem.cause) | (extra or {})
    return problem


def brief(value: Any) -> str:
    """Format a value from a request for an error message: shortened, and in ASCII."""
    try:
        text = ascii(value)
    except RecursionError, ValueError:
        # Nested too deeply, or an integer that is too long to print.
        text = f"a value of type {type(value).__name__}"
    return text if len(text) <= BRIEF_MAX else f"{text[: BRIEF_MAX - 1]}…"


def to_response(problem: Problem, request: HttpRequest | None = None) -> HttpResponse:
    """The HTTP response for ``problem``. With ``request``, the error of a payment says how to retry."""
    document = problem.document()
    if request is not None and document.retry is UNSET:
        document.retry = retry.after_error(request, problem.status) or UNSET
    response = HttpResponse(msgspec.json.encode(document), CONTENT_TYPE, problem.status)
    if problem.status == 503:
        response["Retry-After"] = str(RETRY_AFTER_S)
    for name, value in problem.headers.items():
        response[name] = value
    skip_error_log(response)  # a busy bank is not an error of the site
    return response


def from_exception(error: Exception) -> Problem:
    """Convert an exception to a problem. An unexpected one is logged and gets the code ``internal``."""
    match error:
        case Problem():
            return error
        case PermissionDenied():
            return Problem("forbidden", str(error) or "this user may not do that")
        case Http404():
            return Problem("not_found", "there is nothing at this address")
        case SuspiciousOperation() | BadRequest():
            return Problem("bad_request", str(error)[:_EXCEPTION_TEXT_MAX] or "the request is not acceptable")
        case StoreOverloadedError():
            return Problem("overloaded", str(error))
        case StoreError():
            return Problem("unavailable", str(error))
        case DatabaseError():
            _log.error("the site's database: %s", error)
            return Problem(
                "unavailable", f"the site's database does not answer: {describe_database_error(error)}"
            )
    _log.error("unforeseen error in a REST view", exc_info=error)
    return Problem("internal", "the site's log has the reason; whether it was done is unknown")
