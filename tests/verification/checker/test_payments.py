"""The checker compares the balances with the answers to REST payments, and reports each false answer.

All payments go from account 0 to account 1, which both start with 100. An account's *version* counts its
changes. As in Jepsen, an answer has the type ``ok``, ``fail`` or ``info`` (the outcome is unknown).
"""

import msgspec
import pytest

from consensus.verification.checker.history import ACKNOWLEDGED, AccountState, Event
from consensus.verification.checker.judge import judge
from tests.verification.checker.histories import genesis, successful_op, to_history

PAY_7 = [(0, -7), (1, 7)]
PAY_11 = [(0, -11), (1, 11)]


def payment(
    name: str, begin_ns: int, answer_type: str, legs: list[tuple[int, int]], **answer_fields: object
) -> list[Event]:
    """A payment over REST, answered ten nanoseconds after it began."""
    return [
        Event(name, "invoke", "transfer", name, begin_ns, legs=legs, via="rest"),
        Event(name, answer_type, "transfer", name, begin_ns + 10, **answer_fields),  # type: ignore[arg-type]
    ]


def committed_payment(
    name: str, begin_ns: int, legs: list[tuple[int, int]], version: int, total_paid: int
) -> list[Event]:
    """A payment whose answer shows both accounts at ``version``, with ``total_paid`` transferred so far."""
    account_states = {0: AccountState(version, 100 - total_paid), 1: AccountState(version, 100 + total_paid)}
    return payment(name, begin_ns, "ok", legs, accounts=account_states)


def final_reads(version: int, total_paid: int) -> list[Event]:
    """Reads of both accounts after all payments. They show that ``total_paid`` was transferred in all."""
    return [
        *successful_op("last-0", 900, 910, [], {0: (version, 100 - total_paid)}),
        *successful_op("last-1", 920, 930, [], {1: (version, 100 + total_paid)}),
    ]


def payment_anomalies(events: list[Event]) -> dict[str, str]:
    """The text of each anomaly that concerns a payment, by kind of anomaly."""
    anomalies = judge(to_history([genesis(2), *events])).anomalies
    return {
        anomaly.kind: anomaly.text
        for anomaly in anomalies
        if anomaly.kind in ("paid_twice", "told_aborted", "payment_lost")
    }


REFUSAL_FIELDS = {"reason": "unavailable"}
TRUE_ANSWERS = {
    "committed": [
        *committed_payment("a", 10, PAY_7, 1, 7),
        *committed_payment("b", 30, PAY_11, 2, 18),
        *final_reads(2, 18),
    ],
    "refused, then repeated": [
        *payment("a", 10, "fail", PAY_7, **REFUSAL_FIELDS),
        *committed_payment("a-again", 30, PAY_7, 1, 7),
        *final_reads(1, 7),
    ],
    "unanswered, and done": [
        *payment("a", 10, "info", PAY_7),
        *committed_payment("b", 30, PAY_11, 2, 18),
        *final_reads(2, 18),
    ],
    "unanswered, and not done": [*payment("a", 10, "info", PAY_7), *final_reads(0, 0)],
    "acknowledged without versions": [
        *payment("a", 10, "info", PAY_7, reason=ACKNOWLEDGED),
        *final_reads(1, 7),
    ],
}
# By test id: the expected kind of anomaly, and the events that contain it.
FALSE_ANSWERS = {
    "a key that runs twice": (
        "paid_twice",
        [
            *committed_payment("a", 10, PAY_7, 1, 7),
            *committed_payment("b", 30, PAY_11, 3, 25),
            *final_reads(3, 25),
        ],
    ),
    "nothing was done, says the answer, and the repetition pays again": (
        "paid_twice",
        [
            *payment("a", 10, "fail", PAY_7, **REFUSAL_FIELDS),
            *committed_payment("a-again", 30, PAY_7, 2, 14),
            *final_reads(2, 14),
        ],
    ),
    "aborted, says the answer": (
        "told_aborted",
        [*payment("a", 10, "fail", PAY_7, reason="coordinator_timeout"), *final_reads(1, 7)],
    ),
    "committed, says the answer, and nothing has moved": (
        "payment_lost",
        [
            *committed_payment("a", 10, PAY_7, 1, 7),
            *committed_payment("b", 30, PAY_11, 1, 11),
            *final_reads(1, 11),
        ],
    ),
    "acknowledged without versions, and nothing has moved": (
        "payment_lost",
        [*payment("a", 10, "info", PAY_7, reason=ACKNOWLEDGED), *final_reads(0, 0)],
    ),
    "paid twice beside one that was never answered": (
        "paid_twice",
        [*payment("u", 5, "info", PAY_11), *committed_payment("a", 20, PAY_7, 1, 7), *final_reads(2, 14)],
    ),
}


@pytest.mark.parametrize("name", TRUE_ANSWERS)
def test_true_answers_pass(name: str) -> None:
    assert judge(to_history([genesis(2), *TRUE_ANSWERS[name]])).anomalies == []


@pytest.mark.parametrize("name", FALSE_ANSWERS)
def test_false_answer_is_reported_with_its_payment(name: str) -> None:
    kind, events = FALSE_ANSWERS[name]
    text_by_kind = payment_anomalies(events)
    assert set(text_by_kind) == {kind}
    assert text_by_kind[kind][:2] in ("a ", "b "), "the text begins with the payment's id"


def test_abort_after_a_commit_of_the_same_payment_is_reported() -> None:
    later_abort = Event("a", "fail", "transfer", "a", 40, reason="coordinator_timeout")
    for commit_events in (
        committed_payment("a", 10, PAY_7, 1, 7),
        payment("a", 10, "info", PAY_7, reason=ACKNOWLEDGED),
    ):
        anomalies = judge(to_history([genesis(2), *commit_events, later_abort, *final_reads(1, 7)])).anomalies
        assert "doubled_acknowledgement" in {anomaly.kind for anomaly in anomalies}


def test_payment_check_ignores_transfers_made_with_the_client_library() -> None:
    _, events = FALSE_ANSWERS["a key that runs twice"]
    assert payment_anomalies([msgspec.structs.replace(event, via="") for event in events]) == {}


def test_read_before_the_last_answer_does_not_prove_a_lost_payment() -> None:
    _, events = FALSE_ANSWERS["committed, says the answer, and nothing has moved"]
    # Move the final reads from times 900-930 to 10-40, so that they overlap the payments.
    shifted_events = [
        msgspec.structs.replace(event, t_ns=event.t_ns - 890) if event.id.startswith("last") else event
        for event in events
    ]
    assert payment_anomalies(sorted(shifted_events, key=lambda event: event.t_ns)) == {}
