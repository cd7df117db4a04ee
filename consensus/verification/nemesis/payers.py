"""Clients that make payments over REST, retry as careful HTTP clients do, and record the answers.

A request with an Idempotency-Key is retried until its answer is final. A request without a key is retried
only if the connection could not be made, or if the answer says that nothing was done. If the site reports an
outcome as unknown, the client polls the transaction's URL.

:mod:`consensus.verification.checker.payments` must be able to trace each change of a balance to one payment.
To make that possible, each client:

* pays between two accounts that no other client uses;
* varies the amount from payment to payment;
* switches to new accounts when it cannot learn the outcome of a payment.
"""

import asyncio
import json
import time
from collections import Counter, deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any, Final, NamedTuple, Self

from consensus.client.rest import NoResponseError
from consensus.client.results import REFUSED, UNKNOWN
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId
from consensus.verification.nemesis.recorder import REST, Recorder
from consensus.verification.nemesis.site import SiteProcess

SINGLE_PAYMENT_PATH: Final = "/api/transactions/"
BATCH_PATH: Final = "/api/transactions/batch/"
BATCH_SIZE: Final = 5
PAYER_COUNT: Final = 8
SHARED_ACCOUNTS: Final = 20
"""This many accounts at the start of each cluster's range are left to the clients that do not use REST."""
AMOUNT_MAX: Final = 150
PAUSE_S: Final = 0.05
SHORT_TIMEOUT_S: Final = 4.0
LONG_TIMEOUT_S: Final = 15.0
"""The request timeout of the clients that pay across clusters. It exceeds the site's database timeout."""
REPEAT_PROBABILITY: Final = 0.1
"""The probability that a client, after a request, also resends an old one with its original key."""
FINISHED_REQUESTS_MAX: Final = 20
"""How many old requests with a final answer a client remembers for resending."""
FINISH_TIMEOUT_S: Final = 60.0
"""How long after the last fault an answer may take to become final."""

OK, ACCEPTED, CONFLICT, SERVER_ERROR, UNAVAILABLE = 200, 202, 409, 500, 503


RETRY_AFTER_S: Final = 0.5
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


class Request(NamedTuple):
    """One HTTP request, with one payment or a batch of payments.

    ``key`` is the Idempotency-Key, or empty if there is none. ``payment_ids`` identify the payments in the
    recorded history.
    """

    key: str
    payment_ids: list[str]
    legs_by_payment: list[list[tuple[AccountId, int]]]
    is_batch: bool

    @property
    def path(self) -> str:
        return BATCH_PATH if self.is_batch else SINGLE_PAYMENT_PATH

    @property
    def body(self) -> Any:
        items = [{"legs": legs} for legs in self.legs_by_payment]
        return items if self.is_batch else items[0]


def create_payers(topology: Topology, rest: RestClient, recorder: Recorder, random: Random) -> list[Payer]:
    """Create eight clients, one for each combination of three choices.

    A client uses idempotency keys or not, sends single payments or batches, and pays within one cluster or
    across two.
    """
    # One iterator per cluster, shared by the clients, so that no account is handed out twice.
    free_accounts = [
        iter(range(cluster.first_account + SHARED_ACCOUNTS, cluster.last_account + 1))
        for cluster in topology.clusters
    ]
    clients = []
    for number in range(PAYER_COUNT):
        crosses_clusters = number >= PAYER_COUNT // 2
        home_accounts = free_accounts[number % len(free_accounts)]
        partner_accounts = (
            free_accounts[(number + 1) % len(free_accounts)] if crosses_clusters else home_accounts
        )
        account_pairs = zip(home_accounts, partner_accounts, strict=False)
        payer = Payer(number, account_pairs, rest, recorder, random)
        payer.has_keys = number % 2 == 0  # clients 0, 2, 4 and 6
        payer.is_batch = number % 4 > 1  # clients 2, 3, 6 and 7
        payer.timeout_s = LONG_TIMEOUT_S if crosses_clusters else SHORT_TIMEOUT_S
        clients.append(payer)
    return clients


class Payer:
    """A client that makes payments over REST. It draws a new pair from ``account_pairs`` when it needs one.

    Attributes:
        has_keys: whether its requests carry an Idempotency-Key.
        payments: the number of payments that it has started.
        resent_count: the number of requests that it has sent again.
        polled_count: the number of payments whose outcome it had to poll.
        unfinished: descriptions of the requests that got no final answer, or an invalid one.
        answered: each request with its final outcomes, and the time at which it had them.
    """

    def __init__(
        self,
        number: int,
        account_pairs: Iterator[tuple[AccountId, AccountId]],
        rest: RestClient,
        recorder: Recorder,
        random: Random,
    ) -> None:
        self._pairs = account_pairs
        self._accounts = next(account_pairs)
        self.has_keys = self.is_batch = False
        self.timeout_s = SHORT_TIMEOUT_S
        self.payments = self.resent_count = self.polled_count = 0
        self.unfinished: list[str] = []
        self.answered: list[tuple[Request, list[str], float]] = []
        self._id_prefix = f"{REST}-{number}"
        self._rest = rest
        self._recorder = recorder
        self._random = Random(f"{random.random()}/{number}")
        # All possible amounts in random order. The client cycles through them.
        self._amounts = deque(self._random.sample(range(1, AMOUNT_MAX + 1), AMOUNT_MAX))
        self._finished_requests: deque[Request] = deque(maxlen=FINISHED_REQUESTS_MAX)
        self._deadline_s = float("inf")

    async def run(self, stop: asyncio.Event) -> None:
        """Pay until ``stop`` is set, then finish the open requests."""
        deadline_task = asyncio.create_task(self._set_deadline_on_stop(stop))
        try:
            while not stop.is_set():
                await self._send(self._new_request())
                if self._finished_requests and self._random.random() < REPEAT_PROBABILITY:
                    await self._repeat_finished(self._random.choice(self._finished_requests))
                await asyncio.sleep(PAUSE_S)
        finally:
            deadline_task.cancel()

    async def _set_deadline_on_stop(self, stop: asyncio.Event) -> None:
        await stop.wait()
        self._deadline_s = time.monotonic() + FINISH_TIMEOUT_S

    # --- requests ----------------------------------------------------------------------

    def _new_request(self) -> Request:
        payment_count = BATCH_SIZE if self.is_batch else 1
        legs_by_payment = []
        for _ in range(payment_count):
            sender, receiver = self._random.sample(self._accounts, 2)
            amount = self._amounts[0]
            legs_by_payment.append([(sender, -amount), (receiver, amount)])
            self._amounts.rotate()
        return self._build_and_record_request(legs_by_payment)

    def _build_and_record_request(self, legs_by_payment: list[list[tuple[AccountId, int]]]) -> Request:
        payment_ids = [f"{self._id_prefix}-{self.payments + index}" for index in range(len(legs_by_payment))]
        self.payments += len(legs_by_payment)
        for payment_id, payment_legs in zip(payment_ids, legs_by_payment, strict=True):
            self._recorder.record_transfer_request(payment_id, payment_legs, REST)
        key = payment_ids[0] if self.has_keys else ""
        return Request(key, payment_ids, legs_by_payment, self.is_batch)

    async def _send(self, request: Request) -> None:
        """Send a request, and retry while that is safe, until each payment has a final answer."""
        while True:
            answer = await self._rest.post(request.path, request.body, self.timeout_s, request.key)
            if answer.status in (OK, ACCEPTED):
                await self._record_outcomes(request, answer)
                return
            if answer.status not in (NO_RESPONSE, CONFLICT, SERVER_ERROR, UNAVAILABLE):
                self._give_up(request, f"{answer.status} {answer.body}")
                return
            was_sent_without_key = not request.key and answer.sent
            if was_sent_without_key and answer.status != UNAVAILABLE:
                # Only a 503 promises that nothing was done. After any other failure, a retry could pay twice.
                self._record_unknown(request)
                return
            if time.monotonic() > self._deadline_s:
                self._give_up(request, f"the last answer was {answer.status} {answer.body}")
                return
            await asyncio.sleep(answer.retry_after_s)
            self.resent_count += 1
            if was_sent_without_key:
                # The site refused with a 503. Record that as final, and retry the payments under new ids.
                for payment_id in request.payment_ids:
                    body = {"outcome": REFUSED, "reason": answer.body["code"], "positions": []}
                    self._recorder.record_transfer_answer(payment_id, body)
                request = self._build_and_record_request(request.legs_by_payment)

    async def _repeat_finished(self, request: Request) -> None:
        """Repeat a request after its final answer: the same key must give the same answer."""
        answer = await self._rest.post(request.path, request.body, self.timeout_s, request.key)
        self.resent_count += 1
        if answer.status == OK:
            for payment_id, body in zip(request.payment_ids, _payment_results(request, answer), strict=True):
                self._recorder.record_transfer_answer(payment_id, body)

    # --- answers -----------------------------------------------------------------------

    async def _record_outcomes(self, request: Request, answer: Answer) -> None:
        """Record the outcome of each payment; poll unknown outcomes until they are final."""
        outcomes = []
        for payment_id, body in zip(request.payment_ids, _payment_results(request, answer), strict=True):
            if body["outcome"] == UNKNOWN:
                self._recorder.record_transfer_answer(payment_id, body)
                location = answer.location or f"{SINGLE_PAYMENT_PATH}{body['id']}/"
                body = await self._poll_outcome(payment_id, location)
            if body is not None:
                self._recorder.record_transfer_answer(payment_id, body)
            outcomes.append(UNKNOWN if body is None else body["outcome"])
        self.answered.append((request, outcomes, time.monotonic()))
        if request.key:
            self._finished_requests.append(request)

    async def _poll_outcome(self, payment_id: str, location: str) -> Any:
        """Poll a transaction until its outcome is final. Returns None if the deadline passes first."""
        self.polled_count += 1
        while True:
            answer = await self._rest.get(location, self.timeout_s)
            if answer.status == OK and answer.body["outcome"] != UNKNOWN:
                return answer.body
            if time.monotonic() > self._deadline_s:
                self.unfinished.append(
                    f"{payment_id}: {location} still answers {answer.status} {answer.body}"
                )
                return None
            await asyncio.sleep(answer.retry_after_s)

    def _record_unknown(self, request: Request) -> None:
        """Record the outcomes as unknown, and switch to new accounts.

        This is for a request that had no key and got no usable answer.
        """
        for payment_id in request.payment_ids:
            self._recorder.record_transfer_answer(
                payment_id, {"outcome": UNKNOWN, "reason": "no answer", "positions": []}
            )
        next_pair = next(self._pairs, None)
        if next_pair is None:
            self.has_keys = True  # no fresh accounts left; keys prevent further unknown outcomes
        else:
            self._accounts = next_pair

    def _give_up(self, request: Request, reason: str) -> None:
        self.unfinished.append(f"{', '.join(request.payment_ids)}: {reason}")


def _payment_results(request: Request, answer: Answer) -> Any:
    return answer.body["results"] if request.is_batch else [answer.body]
