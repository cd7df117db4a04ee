"""Sends requests to the REST API of a bank's web site, using the standard library's HTTP client."""

import asyncio
import http.client
import json
import re
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from typing import Any, Final, NamedTuple, TypeGuard
from urllib.parse import parse_qs, quote, urlsplit

from consensus.client.errors import UnreachableError
from consensus.client.results import KEYS_LOST, OTHER_SCOPE, OTHER_SITE
from consensus.protocol.types import SCOPED_PREFIX

BODY_BYTES_MAX: Final = 16 << 20
RETRY_DELAY_S: Final = 0.25
REQUEST_TIMEOUT_MAX_S: Final = 3_600.0
BULK_TIMEOUT_S: Final = 30.0
"""How long to wait for the site's answer to a bulk request.

It is longer than the 20 s after which the site answers that the request is still running.
"""
STILL_SENDING: Final = "the site is still sending the transfers"
SCENARIO_HEADER: Final = "Bank-Scenario"
"""Header that a scenario adds to its requests.

It holds the scenario's title, percent-encoded. The site shows the title in its events.
"""
_SCOPED_KEY: Final = re.compile(SCOPED_PREFIX.hex() + r"([0-9a-f]{8})[0-9a-f]{16}-\d+")


def scope_in(key: str) -> str:
    """The *scope* in an idempotency key that this library has made; "" for any other key.

    The scope identifies the user and the site's database for which the key was made.
    """
    return match[1] if (match := _SCOPED_KEY.fullmatch(key)) else ""


class Answer(NamedTuple):
    status: int
    body: dict[str, Any]


type Reply = Answer | UnreachableError


def ends_payment(answer: Answer) -> bool:
    """Whether the site's ``answer`` is final, so that the payment need not be repeated with its key.

    An answer without the field ``retry``, such as a proxy's, is not final.
    """
    return bool(answer.body.get("retry", "same_key") != "same_key")


def is_result(reply: Reply) -> TypeGuard[Answer]:
    return isinstance(reply, Answer) and reply.status in (200, 202) and "retry" in reply.body


def _did_nothing(reply: Reply) -> bool:
    """Whether ``reply`` proves that this try of a request has paid nothing, and never will.

    Only a refused connection or a refusal by the site itself proves that.
    """
    if not isinstance(reply, Answer):
        return isinstance(reply.__cause__, ConnectionRefusedError)
    if reply.status == 409:  # most are about an earlier try
        return reply.body.get("reason") in (OTHER_SCOPE, OTHER_SITE, KEYS_LOST)
    is_refusal = 400 <= reply.status < 500 or (reply.status == 503 and "reason" in reply.body)
    return is_refusal and "retry" in reply.body


def may_have_paid(replies: Sequence[Reply]) -> bool:
    return not all(map(_did_nothing, replies))


def cause_of(reply: Reply) -> str:
    """Why a request has failed. It does not say that nothing was done, since an earlier try may have paid."""
    if not isinstance(reply, Answer):
        return str(reply)
    body = reply.body
    return str(body.get("cause") or body.get("detail") or body.get("title") or f"it answered {reply.status}")


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    data: bytes


class NoResponseError(OSError):
    """A request got no response. The site may have received it if ``was_connected``."""

    def __init__(self, cause: Exception, *, was_connected: bool) -> None:
        super().__init__(str(cause) or type(cause).__name__)
        self.was_connected = was_connected


class RestApi:
    """The REST API of one site. Each request opens its own connection and runs in a thread.

    Args:
        url: the site's URL, for example ``http://127.0.0.1:8000``; it may include a prefix and ``?token=``.
        token: the site's access token, if the URL has none.

    Raises:
        ValueError: ``url`` is not an HTTP or HTTPS URL.
    """

    def __init__(self, url: str, token: str = "") -> None:
        url_parts = urlsplit(url)
        try:
            self._host, self._port = url_parts.hostname or "", url_parts.port
        except ValueError:  # the port is not a number
            self._host = ""
        if url_parts.scheme not in ("http", "https") or not self._host:
            raise ValueError(f"expects http://host:port, not {url!r:.80}")
        self._prefix = quote(url_parts.path.rstrip("/"), safe="/%:@!$&'()*+,=")
        self.address = f"{url_parts.scheme}://{url_parts.netloc}{self._prefix}"
        self._connection_class = (
            http.client.HTTPSConnection if url_parts.scheme == "https" else http.client.HTTPConnection
        )
        self._token = token or parse_qs(url_parts.query).get("token", [""])[0]

    async def ask(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
        *,
        timeout_s: float,
    ) -> Answer:
        """Send a request to ``path`` under ``/api/``.

        Raises:
            UnreachableError: there is no response, or the server is not a bank's site. The site may have
                received the request, unless the error's ``__cause__`` is a ConnectionRefusedError.
        """
        try:
            return await asyncio.to_thread(self._request, method, path, body, headers or {}, timeout_s)
        except NoResponseError as error:
            raise UnreachableError(f"{self.address} cannot be reached: {error}") from error.__cause__
        except ValueError as error:
            raise UnreachableError(f"{self.address} is not the site of a bank: {error}") from error

    async def repeat(
        self,
        is_last: Callable[[Answer], bool],
        until_s: float,
        method: str,
        path: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
    ) -> list[Reply]:
        """Send a request until an answer ``is_last``, or until ``until_s``. Returns what each try got."""
        replies: list[Reply] = []
        while True:
            started_s, needed_s = time.monotonic(), RETRY_DELAY_S
            try:
                timeout_s = min(max(until_s - started_s, RETRY_DELAY_S), REQUEST_TIMEOUT_MAX_S)
                answer = await self.ask(method, path, body, headers, timeout_s=timeout_s)
                replies.append(answer)
                if is_last(answer):
                    return replies
                needed_s += (
                    time.monotonic() - started_s + RETRY_DELAY_S
                )  # a try that is cut short would tell less
            except UnreachableError as error:
                replies.append(error)
            if time.monotonic() + needed_s >= until_s:
                return replies
            await asyncio.sleep(RETRY_DELAY_S)

    async def post_bulk(
        self, key: str, columns: Sequence[list[int]], until_s: float, **fields: Any
    ) -> list[Reply]:
        """Post a bulk request under the idempotency key ``key``, and return the reply to each try.

        The request is repeated until ``until_s``, as long as the site asks for a retry and further transfers
        get an outcome.
        """
        body = dict(zip(("senders", "receivers", "amounts"), columns, strict=True), **fields)
        replies: list[Reply] = []
        counts = None
        while True:
            replies += await self.repeat(
                lambda answer: is_result(answer) or ends_payment(answer),
                min(until_s, time.monotonic() + BULK_TIMEOUT_S), "POST", "transactions/bulk/", body,
                {"Idempotency-Key": key},
            )  # fmt: skip
            last = replies[-1]
            if not is_result(last) or ends_payment(last):
                return replies
            if last.body["counts"] == counts or time.monotonic() >= until_s:
                return replies
            counts = last.body["counts"]

    async def status_of(self, path: str, timeout_s: float = 5.0) -> int | None:
        """The status that a GET of ``path`` under ``/api/`` answers; None if there is no response."""
        try:
            return (await asyncio.to_thread(self.send, "GET", path, timeout_s=timeout_s)).status
        except NoResponseError:
            return None

    def _request(
        self, method: str, path: str, body: Any, headers: dict[str, str], timeout_s: float
    ) -> Answer:
        response = self.send(method, path, body, headers, timeout_s=timeout_s)
        return Answer(response.status, _parse_json_object(response.status, response.data))

    def send(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
        *,
        timeout_s: float,
    ) -> Response:
        """Like :meth:`ask`, but blocks, leaves the response undecoded, and raises NoResponseError."""
        all_headers = {"Accept": "application/json", **(headers or {})}
        if self._token:
            all_headers["Authorization"] = f"Token {self._token}"
        encoded_body = None
        if isinstance(body, bytes):  # a file
            encoded_body, all_headers["Content-Type"] = body, "text/plain"
        elif body is not None:
            encoded_body = json.dumps(body).encode()
            all_headers["Content-Type"] = "application/json"
        was_connected = False
        try:
            with closing(self._connection_class(self._host, self._port, timeout=timeout_s)) as connection:
                connection.connect()
                was_connected = True
                connection.request(method, f"{self._prefix}/api/{path}", encoded_body, all_headers)
                response = connection.getresponse()
                return Response(response.status, response.headers, response.read(BODY_BYTES_MAX))
        except (OSError, http.client.HTTPException) as error:
            raise NoResponseError(error, was_connected=was_connected) from error


def _parse_json_object(status: int, encoded_body: bytes) -> dict[str, Any]:
    try:
        document = json.loads(encoded_body)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise ValueError(f"it answered {status} with something that is not a JSON object")
    return document
