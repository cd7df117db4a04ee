"""Clients that make payments over REST, retry as careful HTTP clients do, and record the answers.

A request with an Idempotency-Key is repeated until its answer is final. A request without one is repeated
only if the connection could not be made, or if the answer says that nothing was done. Transactions with an
unknown outcome are polled at their URL.

Each client has two private accounts, uses a different amount for each payment, and switches to new accounts
after a payment with an unknown outcome. So each change of a balance belongs to one payment, and
:mod:`consensus.verification.checker.payments` can identify it.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Iterator
from random import Random
from typing import Any, Final, NamedTuple

from consensus.client.results import REFUSED, UNKNOWN
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId
from consensus.verification.nemesis.recorder import REST, Recorder
from consensus.verification.nemesis.rest_client import Answer, RestClient

SINGLE_PATH: Final = "/api/transactions/"
BATCH_PATH: Final = "/api/transactions/batch/"
BATCH_SIZE: Final = 5
"""Payments in a batch."""
PAYERS: Final = 8
SHARED_ACCOUNTS: Final = 20
"""This many accounts at the start of each cluster's range are left to the clients that do not use REST."""
AMOUNT_MAX: Final = 150
PAUSE_S: Final = 0.05
TIMEOUTS_S: Final = (4.0, 15.0)
"""The request timeouts of the clients: a short one, and one that exceeds the site's database timeout."""
REPEAT_SHARE: Final = 0.1
"""Probability of following a request with a repeat of an earlier, finished one, under its old key."""
FINISHED_REQUESTS_MAX: Final = 20
FINISH_TIMEOUT_S: Final = 60.0
"""How long after the last fault an answer may take to become final."""

NO_RESPONSE = 0
OK, ACCEPTED, CONFLICT, SERVER_ERROR, UNAVAILABLE = 200, 202, 409, 500, 503


class Request(NamedTuple):
    """One HTTP request. ``key`` is its Idempotency-Key or empty; ``names`` are its payments' history ids."""

    key: str
    names: list[str]
    legs: list[list[tuple[AccountId, int]]]
    is_batch: bool

    @property
    def path(self) -> str:
        return BATCH_PATH if self.is_batch else SINGLE_PATH

    @property
    def body(self) -> Any:
        items = [{"legs": legs} for legs in self.legs]
        return items if self.is_batch else items[0]


def payers(topology: Topology, rest: RestClient, recorder: Recorder, random: Random) -> list[Payer]:
    """Create eight clients, one for each combination of three choices.

    A client uses idempotency keys or not, sends single payments or batches, and pays within one cluster or
    across two.
    """
    # One iterator per cluster, shared by the clients, so that no account is handed out twice.
    free_accounts = [
        iter(range(c.first_account + SHARED_ACCOUNTS, c.last_account + 1)) for c in topology.clusters
    ]
    clients = []
    for number in range(PAYERS):
        crosses_clusters = number >= PAYERS // 2
        home = free_accounts[number % len(free_accounts)]
        away = free_accounts[(number + 1) % len(free_accounts)] if crosses_clusters else home
        payer = Payer(number, zip(home, away, strict=False), rest, recorder, random)
        payer.has_keys, payer.is_batch = number % 2 == 0, number % 4 > 1
        payer.timeout_s = TIMEOUTS_S[1 if crosses_clusters else 0]
        clients.append(payer)
    return clients


class Payer:
    """A client. ``unfinished`` describes requests without a final answer or with an invalid one.

    ``accounts`` yields pairs of accounts; the client takes another pair when it needs one.
    """

    def __init__(
        self,
        number: int,
        accounts: Iterator[tuple[AccountId, AccountId]],
        rest: RestClient,
        recorder: Recorder,
        random: Random,
    ) -> None:
        self._pairs = accounts
        self._accounts = next(accounts)
        self.has_keys = self.is_batch = False
        self.timeout_s = TIMEOUTS_S[0]
        self.payments = self.repeated = self.followed = 0
        self.unfinished: list[str] = []
        self._name = f"{REST}-{number}"
        self._rest = rest
        self._recorder = recorder
        self._random = Random(f"{random.random()}/{number}")
        self._amounts = deque(self._random.sample(range(1, AMOUNT_MAX + 1), AMOUNT_MAX))
        self._finished_requests: deque[Request] = deque(maxlen=FINISHED_REQUESTS_MAX)
        self._deadline_s = float("inf")

    async def run(self, stop: asyncio.Event) -> None:
        """Pay until ``stop`` is set, then finish the open requests."""
        stopping = asyncio.create_task(self._set_deadline_on_stop(stop))
        try:
            while not stop.is_set():
                await self._send(self._new_request())
                if self._finished_requests and self._random.random() < REPEAT_SHARE:
                    await self._repeat_finished(self._random.choice(self._finished_requests))
                await asyncio.sleep(PAUSE_S)
        finally:
            stopping.cancel()

    async def _set_deadline_on_stop(self, stop: asyncio.Event) -> None:
        await stop.wait()
        self._deadline_s = time.monotonic() + FINISH_TIMEOUT_S

    # --- requests ----------------------------------------------------------------------

    def _new_request(self) -> Request:
        count = BATCH_SIZE if self.is_batch else 1
        legs = []
        for _ in range(count):
            sender, receiver = self._random.sample(self._accounts, 2)
            legs.append([(sender, -self._amounts[0]), (receiver, self._amounts[0])])
            self._amounts.rotate()
        return self._record_request(legs)

    def _record_request(self, legs: list[list[tuple[AccountId, int]]]) -> Request:
        names = [f"{self._name}-{self.payments + index}" for index in range(len(legs))]
        self.payments += len(legs)
        for name, payment_legs in zip(names, legs, strict=True):
            self._recorder.paying(name, payment_legs, REST)
        return Request(names[0] if self.has_keys else "", names, legs, self.is_batch)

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
            if not request.key and answer.sent and answer.status != UNAVAILABLE:
                self._record_unknown(request)
                return
            if time.monotonic() > self._deadline_s:
                self._give_up(request, f"the last answer was {answer.status} {answer.body}")
                return
            await asyncio.sleep(answer.retry_after_s)
            self.repeated += 1
            if not request.key and answer.sent:
                # A refusal is final; the retry counts as a new payment.
                for name in request.names:
                    body = {"outcome": REFUSED, "reason": answer.body["code"], "positions": []}
                    self._recorder.paid(name, body)
                request = self._record_request(request.legs)

    async def _repeat_finished(self, request: Request) -> None:
        """Repeat a request after its final answer: the same key must give the same answer."""
        answer = await self._rest.post(request.path, request.body, self.timeout_s, request.key)
        self.repeated += 1
        if answer.status == OK:
            for name, body in zip(request.names, _results(request, answer), strict=True):
                self._recorder.paid(name, body)

    # --- answers -----------------------------------------------------------------------

    async def _record_outcomes(self, request: Request, answer: Answer) -> None:
        """Record the outcome of each payment; poll unknown outcomes until they are final."""
        for name, body in zip(request.names, _results(request, answer), strict=True):
            if body["outcome"] == UNKNOWN:
                self._recorder.paid(name, body)
                body = await self._poll_outcome(name, answer.location or f"{SINGLE_PATH}{body['id']}/")
            if body is not None:
                self._recorder.paid(name, body)
        if request.key:
            self._finished_requests.append(request)

    async def _poll_outcome(self, name: str, location: str) -> Any:
        """Poll a transaction until its outcome is final. Returns None if the deadline passes first."""
        self.followed += 1
        while True:
            answer = await self._rest.get(location, self.timeout_s)
            if answer.status == OK and answer.body["outcome"] != UNKNOWN:
                return answer.body
            if time.monotonic() > self._deadline_s:
                self.unfinished.append(f"{name}: {location} still answers {answer.status} {answer.body}")
                return None
            await asyncio.sleep(answer.retry_after_s)

    def _record_unknown(self, request: Request) -> None:
        """Record an unknown outcome for a keyless request without a usable answer, and switch accounts."""
        for name in request.names:
            self._recorder.paid(name, {"outcome": UNKNOWN, "reason": "no answer", "positions": []})
        next_pair = next(self._pairs, None)
        if next_pair is None:
            self.has_keys = True  # no fresh accounts left; keys prevent further unknown outcomes
        else:
            self._accounts = next_pair

    def _give_up(self, request: Request, why: str) -> None:
        self.unfinished.append(f"{', '.join(request.names)}: {why}")


def _results(request: Request, answer: Answer) -> Iterator[Any]:
    """The outcome of each payment of an answered request."""
    yield from answer.body["results"] if request.is_batch else [answer.body]
