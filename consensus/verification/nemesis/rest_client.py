"""Sends the payers' requests to the site, and counts the answers."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple, Self

from consensus.client.rest import NoResponseError
from consensus.verification.nemesis.site import SiteProcess

RETRY_AFTER_S: Final = 0.5
"""Delay before a retry, unless the response has a Retry-After header."""
NO_RESPONSE: Final = 0
"""Stands in for the HTTP status of a request that got no valid response."""


class Answer(NamedTuple):
    """The result of an HTTP request.

    ``status`` is ``NO_RESPONSE`` if no valid response arrived. ``location`` is the Location header. ``sent``
    is true if the site may have received the request, and false if no connection could be made.
    """

    status: int
    body: Any = None
    location: str = ""
    retry_after_s: float = RETRY_AFTER_S
    sent: bool = True


class RestClient:
    """Sends requests to the Django site, up to ``concurrency`` at a time.

    ``answers`` counts the responses by status, including ``NO_RESPONSE``.
    """

    def __init__(self, site: SiteProcess, concurrency: int) -> None:
        self.answers: Counter[int] = Counter()
        self._site = site
        self._threads = ThreadPoolExecutor(concurrency, thread_name_prefix="rest")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def post(self, path: str, body: Any, timeout_s: float, key: str = "") -> Answer:
        """Send a JSON body, with ``key`` as its Idempotency-Key unless ``key`` is empty."""
        headers = {"Idempotency-Key": key} if key else {}
        return await self._request_in_thread("POST", path, body, headers, timeout_s)

    async def get(self, path: str, timeout_s: float) -> Answer:
        return await self._request_in_thread("GET", path, None, {}, timeout_s)

    async def _request_in_thread(self, *arguments: Any) -> Answer:
        answer = await asyncio.get_running_loop().run_in_executor(
            self._threads, self._request_blocking, *arguments
        )
        self.answers[answer.status] += 1
        return answer

    def _request_blocking(
        self, method: str, path: str, body: Any, headers: dict[str, str], timeout_s: float
    ) -> Answer:
        try:
            response = self._site.api.send(
                method, path.removeprefix("/api/"), body, headers, timeout_s=timeout_s
            )
            response_body = json.loads(response.data)
        except NoResponseError as error:
            return Answer(NO_RESPONSE, sent=error.was_connected)
        except ValueError:
            return Answer(NO_RESPONSE)
        retry_after_s = float(response.headers.get("Retry-After") or RETRY_AFTER_S)
        return Answer(response.status, response_body, response.headers.get("Location", ""), retry_after_s)
