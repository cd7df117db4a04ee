"""A REST client with one connection per request, so that a broken connection fails only one request."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from typing import Any, Final, NamedTuple, Self

from consensus.verification.nemesis.site import HOST, SiteProcess

RETRY_AFTER_S: Final = 0.5
"""Delay before a retry, unless the response has a Retry-After header."""


class Answer(NamedTuple):
    """An HTTP response; ``status`` is 0 if there was none. ``sent`` is false only if connecting failed."""

    status: int
    body: Any = None
    location: str = ""
    retry_after_s: float = RETRY_AFTER_S
    sent: bool = True


class RestClient:
    """Sends up to ``count`` concurrent requests to a site.

    ``answers`` counts the responses by status, with 0 for no response.
    """

    def __init__(self, site: SiteProcess, count: int) -> None:
        self.answers: Counter[int] = Counter()
        self._site = site
        self._threads = ThreadPoolExecutor(count, thread_name_prefix="rest")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def post(self, path: str, body: Any, timeout_s: float, key: str = "") -> Answer:
        """Send a JSON body, with ``key`` as its Idempotency-Key if given."""
        headers = {"Content-Type": "application/json"} | ({"Idempotency-Key": key} if key else {})
        return await self._request_in_thread("POST", path, json.dumps(body), headers, timeout_s)

    async def get(self, path: str, timeout_s: float) -> Answer:
        return await self._request_in_thread("GET", path, None, {}, timeout_s)

    async def _request_in_thread(self, *request: Any) -> Answer:
        answer = await asyncio.get_running_loop().run_in_executor(
            self._threads, self._request_blocking, *request
        )
        self.answers[answer.status] += 1
        return answer

    def _request_blocking(
        self, method: str, path: str, body: str | None, headers: Mapping[str, str], timeout_s: float
    ) -> Answer:
        connection = HTTPConnection(HOST, self._site.port, timeout=timeout_s)
        sent = False
        try:
            connection.connect()
            sent = True
            connection.request(method, path, body, {"Authorization": f"Token {self._site.token}", **headers})
            response = connection.getresponse()
            document = json.loads(response.read())
        except (OSError, HTTPException, ValueError):
            # Only a failure to connect proves that the site did not receive the request.
            return Answer(0, sent=sent)
        finally:
            connection.close()
        location = response.getheader("Location", "")
        wait_s = float(response.getheader("Retry-After") or RETRY_AFTER_S)
        return Answer(response.status, document, location, wait_s)
