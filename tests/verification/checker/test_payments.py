"""What HTTP clients were told about money is held against the balances: each lie is refused, and named."""

from __future__ import annotations

import msgspec
import pytest

from consensus.verification.checker.history import ACKNOWLEDGED, AccountState, Event
from consensus.verification.checker.judge import judge
from tests.verification.checker.histories import genesis, ok, paired

PAID = [(0, -7), (1, 7)]
OTHER = [(0, -11), (1, 11)]


def told(name: str, begin: int, kind: str, legs: list[tuple[int, int]], **answer: object) -> list[Event]:
    """A payment over REST, answered ten nanoseconds after it began."""
    return [
        Event(name, "invoke", "transfer", name, begin, legs=legs, via="rest"),
        Event(name, kind, "transfer", name, begin + 10, **answer),  # type: ignore[arg-type]
    ]


def committed(name: str, begin: int, legs: list[tuple[int, int]], version: int, moved: int) -> list[Event]:
    """``moved``: what has left account 0 by then."""
    seen = {0: AccountState(version, 100 - moved), 1: AccountState(version, 100 + moved)}
    return told(name, begin, "ok", legs, accounts=seen)


def at_the_end(version: int, moved: int) -> list[Event]:
    return [
        *ok("last-0", 900, 910, [], {0: (version, 100 - moved)}),
        *ok("last-1", 920, 930, [], {1: (version, 100 + moved)}),
    ]


def found(events: list[Event]) -> dict[str, str]:
    """Kind and text of each anomaly about a payment."""
    anomalies = judge(paired([genesis(2), *events])).anomalies
    return {a.kind: a.text for a in anomalies if a.kind in ("paid_twice", "told_aborted", "payment_lost")}


REFUSED = {"reason": "unavailable"}
HONEST = {
    "committed": [*committed("a", 10, PAID, 1, 7), *committed("b", 30, OTHER, 2, 18), *at_the_end(2, 18)],
    "refused, then repeated": [
        *told("a", 10, "fail", PAID, **REFUSED),
        *committed("a-again", 30, PAID, 1, 7),
        *at_the_end(1, 7),
    ],
    "unanswered, and done": [
        *told("a", 10, "info", PAID),
        *committed("b", 30, OTHER, 2, 18),
        *at_the_end(2, 18),
    ],
    "unanswered, and not done": [*told("a", 10, "info", PAID), *at_the_end(0, 0)],
    "acknowledged without versions": [*told("a", 10, "info", PAID, reason=ACKNOWLEDGED), *at_the_end(1, 7)],
}
SPOILED = {
    "a key that runs twice": (
        "paid_twice",
        [*committed("a", 10, PAID, 1, 7), *committed("b", 30, OTHER, 3, 25), *at_the_end(3, 25)],
    ),
    "nothing was done, says the answer, and the repetition pays again": (
        "paid_twice",
        [
            *told("a", 10, "fail", PAID, **REFUSED),
            *committed("a-again", 30, PAID, 2, 14),
            *at_the_end(2, 14),
        ],
    ),
    "aborted, says the answer": (
        "told_aborted",
        [*told("a", 10, "fail", PAID, reason="coordinator_timeout"), *at_the_end(1, 7)],
    ),
    "committed, says the answer, and nothing has moved": (
        "payment_lost",
        [*committed("a", 10, PAID, 1, 7), *committed("b", 30, OTHER, 1, 11), *at_the_end(1, 11)],
    ),
    "acknowledged without versions, and nothing has moved": (
        "payment_lost",
        [*told("a", 10, "info", PAID, reason=ACKNOWLEDGED), *at_the_end(0, 0)],
    ),
    "paid twice beside one that was never answered": (
        "paid_twice",
        [*told("u", 5, "info", OTHER), *committed("a", 20, PAID, 1, 7), *at_the_end(2, 14)],
    ),
}


@pytest.mark.parametrize("name", HONEST)
def test_honest_answers_pass(name: str) -> None:
    assert judge(paired([genesis(2), *HONEST[name]])).anomalies == []


@pytest.mark.parametrize("name", SPOILED)
def test_a_lie_about_money_is_refused(name: str) -> None:
    kind, events = SPOILED[name]
    names = found(events)
    assert set(names) == {kind}
    assert names[kind][:2] in ("a ", "b "), "it names the payment"


def test_a_key_that_first_says_committed_and_then_aborted_is_refused() -> None:
    later = Event("a", "fail", "transfer", "a", 40, reason="coordinator_timeout")
    for first in (committed("a", 10, PAID, 1, 7), told("a", 10, "info", PAID, reason=ACKNOWLEDGED)):
        anomalies = judge(paired([genesis(2), *first, later, *at_the_end(1, 7)])).anomalies
        assert "doubled_acknowledgement" in {anomaly.kind for anomaly in anomalies}


def test_transfers_of_the_client_library_are_left_to_the_other_checks() -> None:
    _, events = SPOILED["a key that runs twice"]
    assert found([msgspec.structs.replace(event, via="") for event in events]) == {}


def test_a_read_before_the_last_answer_proves_nothing() -> None:
    _, events = SPOILED["committed, says the answer, and nothing has moved"]
    moved = [msgspec.structs.replace(e, t_ns=e.t_ns - 890) if e.id.startswith("last") else e for e in events]
    assert found(sorted(moved, key=lambda event: event.t_ns)) == {}
