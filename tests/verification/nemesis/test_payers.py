"""Clients of REST repeat what may be repeated and nothing else, and record what they are told."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any

from consensus.protocol.topology_file import generate
from consensus.verification.nemesis.payers import BATCH_SIZE, SHARED_ACCOUNTS, Payer, create_payers
from consensus.verification.nemesis.recorder import Recorder
from consensus.verification.nemesis.rest_client import Answer

NEVER_SENT, NO_ANSWER = Answer(0, sent=False), Answer(0)
UNAVAILABLE = Answer(503, {"code": "unavailable"}, retry_after_s=0)


def result(outcome: str, legs: Any = ()) -> dict[str, Any]:
    """A body of REST; each committed payment makes version 1 here."""
    seen = {str(account): {"version": 1, "balance": 100 + delta} for account, delta in legs}
    committed = outcome == "committed"
    return {
        "id": "s-1",
        "outcome": outcome,
        "reason": None,
        "positions": [],
        "accounts": seen if committed else {},
    }


class FakeRest:
    """Gives the answers of a script; a function makes one of the body. Ends the run with the last."""

    def __init__(self, *script: Answer | Callable[[Any], Answer]) -> None:
        self.asked: list[tuple[str, Any, str]] = []
        self.stop = asyncio.Event()
        self._script = deque(script)

    async def post(self, path: str, body: Any, timeout_s: float, key: str = "") -> Answer:
        self.asked.append((path, body, key))
        return self._next(body)

    async def get(self, path: str, timeout_s: float) -> Answer:
        self.asked.append((path, None, ""))
        return self._next(None)

    def _next(self, body: Any) -> Answer:
        answer = self._script.popleft()
        if not self._script:
            self.stop.set()
        return answer(body) if callable(answer) else answer


def committed(body: Any) -> Answer:
    return Answer(200, result("committed", body["legs"]))


async def run(
    rest: FakeRest, *, has_keys: bool, is_batch: bool = False
) -> tuple[Payer, list[tuple[str, str]]]:
    """The client, and what the history says: (kind of event, number of the payment)."""
    recorder = Recorder(SimpleNamespace(), {1: 100, 2: 100, 3: 100, 4: 100})  # type: ignore[arg-type]
    payer = Payer(0, iter([(1, 2), (3, 4)]), rest, recorder, Random(1))  # type: ignore[arg-type]
    payer.has_keys, payer.is_batch = has_keys, is_batch
    async with asyncio.timeout(10):
        await payer.run(rest.stop)
    return payer, [(event.type, event.id.removeprefix("rest-0-")) for event in recorder.events[1:]]


async def test_with_a_key_the_same_request_is_repeated_until_it_is_answered() -> None:
    rest = FakeRest(NO_ANSWER, UNAVAILABLE, Answer(409, {}, retry_after_s=0), Answer(500, {}), committed)
    _, events = await run(rest, has_keys=True)
    assert len({str(asked) for asked in rest.asked}) == 1 and len(rest.asked) == 5 and rest.asked[0][2]
    assert events == [("invoke", "0"), ("ok", "0")]


async def test_without_a_key_only_what_was_not_done_is_repeated() -> None:
    rest = FakeRest(NEVER_SENT, UNAVAILABLE, NO_ANSWER, committed)
    _, events = await run(rest, has_keys=False)
    bodies = [body for _, body, _ in rest.asked]
    assert bodies[0] == bodies[1] == bodies[2] and all(not key for _, _, key in rest.asked)
    assert events == [
        *(("invoke", "0"), ("fail", "0")),
        *(("invoke", "1"), ("info", "1")),
        *(("invoke", "2"), ("ok", "2")),
    ]
    # The third may still be done at any time: the accounts that it is about are left alone.
    assert {account for account, _ in bodies[2]["legs"]} == {1, 2}
    assert {account for account, _ in bodies[3]["legs"]} == {3, 4}


async def test_an_unknown_outcome_is_followed_at_its_address() -> None:
    rest = FakeRest(
        Answer(202, result("unknown"), "/api/transactions/s-1/"),
        NO_ANSWER,
        Answer(200, result("unknown"), retry_after_s=0),
        Answer(200, result("committed", [(1, 0), (2, 0)])),
    )
    payer, events = await run(rest, has_keys=True)
    assert [path for path, _, _ in rest.asked[1:]] == ["/api/transactions/s-1/"] * 3
    assert events == [("invoke", "0"), ("info", "0"), ("ok", "0")]
    assert payer.polled_count == 1 and not payer.unfinished


async def test_each_payment_of_a_batch_has_its_own_outcome() -> None:
    def mixed(body: Any) -> Answer:
        outcomes = ["committed", "aborted", "refused", "unknown", "committed"]
        return Answer(200, {"results": [result(o, i["legs"]) for o, i in zip(outcomes, body, strict=True)]})

    rest = FakeRest(mixed, Answer(200, result("aborted")))
    _, events = await run(rest, has_keys=False, is_batch=True)
    assert (
        len({i["legs"][0][1] for i in rest.asked[0][1]} | {i["legs"][1][1] for i in rest.asked[0][1]})
        == 2 * BATCH_SIZE
    )
    ends = [event for event in events if event[0] != "invoke"]
    assert ends == [("ok", "0"), ("fail", "1"), ("fail", "2"), ("info", "3"), ("fail", "3"), ("ok", "4")]


async def test_an_answer_that_makes_no_sense_is_reported() -> None:
    payer, _ = await run(FakeRest(Answer(422, {"code": "key_reused"})), has_keys=True)
    assert payer.unfinished == ["rest-0-0: 422 {'code': 'key_reused'}"]


def test_no_two_clients_share_an_account() -> None:
    topology = generate(clusters=3, nodes=3, accounts=360, balance=10)
    found = create_payers(topology, SimpleNamespace(), SimpleNamespace(), Random(1))  # type: ignore[arg-type]
    pairs = [payer._accounts for payer in found] + [next(payer._pairs) for payer in found]
    used = [account for pair in pairs for account in pair]
    assert len(used) == len(set(used)) == 32
    assert all((account - 1) % 120 >= SHARED_ACCOUNTS for account in used)
    assert {(payer.has_keys, payer.is_batch) for payer in found} == {
        (k, b) for k in (True, False) for b in (True, False)
    }
