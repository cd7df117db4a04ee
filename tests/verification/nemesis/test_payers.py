"""Payers retry a request only when that is safe, and record every answer in the history.

A *payer* is a client that makes payments over REST while faults are injected. A *key* is an Idempotency-Key.
A payment's *legs* are pairs of an account and its balance change.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any

from consensus.protocol.topology_file import generate
from consensus.verification.nemesis.payers import BATCH_SIZE, SHARED_ACCOUNTS, Answer, Payer, create_payers
from consensus.verification.nemesis.recorder import Recorder

NEVER_SENT, NO_ANSWER = Answer(0, sent=False), Answer(0)
UNAVAILABLE = Answer(503, {"code": "unavailable"}, retry_after_s=0)


def response_body(outcome: str, legs: Any = ()) -> dict[str, Any]:
    """The body of a REST response. For simplicity, a commit always reports its accounts at version 1."""
    account_states = {str(account): {"version": 1, "balance": 100 + delta} for account, delta in legs}
    is_committed = outcome == "committed"
    return {
        "id": "s-1",
        "outcome": outcome,
        "reason": None,
        "positions": [],
        "accounts": account_states if is_committed else {},
    }


class FakeRest:
    """A REST client that returns scripted answers, and sets ``stop`` when it returns the last one.

    An entry of the script is an answer, or a function that builds an answer from the request's body.
    """

    def __init__(self, *script: Answer | Callable[[Any], Answer]) -> None:
        self.requests: list[tuple[str, Any, str]] = []
        """The path, body and key of each request."""
        self.stop = asyncio.Event()
        self._script = deque(script)

    async def post(self, path: str, body: Any, timeout_s: float, key: str = "") -> Answer:
        self.requests.append((path, body, key))
        return self._next_answer(body)

    async def get(self, path: str, timeout_s: float) -> Answer:
        self.requests.append((path, None, ""))
        return self._next_answer(None)

    def _next_answer(self, body: Any) -> Answer:
        answer = self._script.popleft()
        if not self._script:
            self.stop.set()
        return answer(body) if callable(answer) else answer


def answer_committed(body: Any) -> Answer:
    return Answer(200, response_body("committed", body["legs"]))


async def run_payer(
    rest: FakeRest, *, has_keys: bool, is_batch: bool = False
) -> tuple[Payer, list[tuple[str, str]]]:
    """Run a payer through the script. Returns the payer and its history, as (event type, payment number)."""
    recorder = Recorder(SimpleNamespace(), {1: 100, 2: 100, 3: 100, 4: 100})  # type: ignore[arg-type]
    payer = Payer(0, iter([(1, 2), (3, 4)]), rest, recorder, Random(1))  # type: ignore[arg-type]
    payer.has_keys, payer.is_batch = has_keys, is_batch
    async with asyncio.timeout(10):
        await payer.run(rest.stop)
    return payer, [(event.type, event.id.removeprefix("rest-0-")) for event in recorder.events[1:]]


async def test_request_with_a_key_is_retried_until_the_answer_is_final() -> None:
    rest = FakeRest(
        NO_ANSWER, UNAVAILABLE, Answer(409, {}, retry_after_s=0), Answer(500, {}), answer_committed
    )
    _, events = await run_payer(rest, has_keys=True)
    assert len({str(request) for request in rest.requests}) == 1 and len(rest.requests) == 5
    _, _, key = rest.requests[0]
    assert key
    assert events == [("invoke", "0"), ("ok", "0")]


async def test_request_without_a_key_is_retried_only_if_it_had_no_effect() -> None:
    rest = FakeRest(NEVER_SENT, UNAVAILABLE, NO_ANSWER, answer_committed)
    _, events = await run_payer(rest, has_keys=False)
    bodies = [body for _, body, _ in rest.requests]
    assert bodies[0] == bodies[1] == bodies[2] and all(not key for _, _, key in rest.requests)
    assert events == [
        *(("invoke", "0"), ("fail", "0")),
        *(("invoke", "1"), ("info", "1")),
        *(("invoke", "2"), ("ok", "2")),
    ]
    # The third request got no answer and may still commit, so the payer switches to other accounts.
    assert {account for account, _ in bodies[2]["legs"]} == {1, 2}
    assert {account for account, _ in bodies[3]["legs"]} == {3, 4}


async def test_unknown_outcome_is_polled_at_the_transaction_url() -> None:
    rest = FakeRest(
        Answer(202, response_body("unknown"), "/api/transactions/s-1/"),
        NO_ANSWER,
        Answer(200, response_body("unknown"), retry_after_s=0),
        Answer(200, response_body("committed", [(1, 0), (2, 0)])),
    )
    payer, events = await run_payer(rest, has_keys=True)
    assert [path for path, _, _ in rest.requests[1:]] == ["/api/transactions/s-1/"] * 3
    assert events == [("invoke", "0"), ("info", "0"), ("ok", "0")]
    assert payer.polled_count == 1 and not payer.unfinished


async def test_each_payment_of_a_batch_has_its_own_outcome() -> None:
    def answer_with_mixed_outcomes(body: Any) -> Answer:
        outcomes = ["committed", "aborted", "refused", "unknown", "committed"]
        results = [
            response_body(outcome, payment["legs"]) for outcome, payment in zip(outcomes, body, strict=True)
        ]
        return Answer(200, {"results": results})

    # The second answer is for the poll of the payment whose outcome is unknown.
    rest = FakeRest(answer_with_mixed_outcomes, Answer(200, response_body("aborted")))
    _, events = await run_payer(rest, has_keys=False, is_batch=True)
    _, batch, _ = rest.requests[0]
    first_leg_amounts = {payment["legs"][0][1] for payment in batch}
    second_leg_amounts = {payment["legs"][1][1] for payment in batch}
    # No two payments have the same amount.
    assert len(first_leg_amounts | second_leg_amounts) == 2 * BATCH_SIZE
    answer_events = [event for event in events if event[0] != "invoke"]
    assert answer_events == [
        ("ok", "0"),
        ("fail", "1"),
        ("fail", "2"),
        ("info", "3"),
        ("fail", "3"),
        ("ok", "4"),
    ]


async def test_unexpected_answer_is_reported() -> None:
    payer, _ = await run_payer(FakeRest(Answer(422, {"code": "key_reused"})), has_keys=True)
    assert payer.unfinished == ["rest-0-0: 422 {'code': 'key_reused'}"]


def test_no_two_payers_share_an_account() -> None:
    topology = generate(clusters=3, nodes=3, accounts=360, balance=10)
    payers = create_payers(topology, SimpleNamespace(), SimpleNamespace(), Random(1))  # type: ignore[arg-type]
    pairs = [payer._accounts for payer in payers] + [next(payer._pairs) for payer in payers]
    used_accounts = [account for pair in pairs for account in pair]
    assert len(used_accounts) == len(set(used_accounts)) == 32  # 8 payers, each with 2 pairs
    # Each cluster has 120 accounts, of which the first SHARED_ACCOUNTS are reserved for other clients.
    assert all((account - 1) % 120 >= SHARED_ACCOUNTS for account in used_accounts)
    assert {(payer.has_keys, payer.is_batch) for payer in payers} == {
        (has_keys, is_batch) for has_keys in (True, False) for is_batch in (True, False)
    }
