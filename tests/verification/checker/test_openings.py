"""The checker on histories with openings. The accounts 0 and 1 are initial, with 100 each."""

import pytest

from consensus.verification.checker.history import AccountState, Event, HistoryError, collect
from consensus.verification.checker.judge import judge
from tests.verification.checker.histories import genesis

EMPTY = AccountState(0, 0)


def operation(op, begin, end, answer="ok", *, count=0, legs=(), **fields):
    name = f"{op}-{begin}"
    return [
        Event(name, "invoke", op, name, begin, list(legs), count=count),
        Event(name, answer, op, name, end, **fields),
    ]


def opening(begin, end, *ids):
    return operation("open", begin, end, count=len(ids), accounts=dict.fromkeys(ids, EMPTY))


def unknown(op, begin, end, *legs):
    return operation(op, begin, end, "fail", legs=legs, reason="unknown_account")


def payment(begin, end, balance=5):
    after = {0: AccountState(1, 95), 2: AccountState(1, balance)}
    return operation("transfer", begin, end, legs=[(0, -5), (2, 5)], accounts=after)


def backup(begin, end, *opened):
    accounts = dict.fromkeys((0, 1), AccountState(0, 100)) | dict.fromkeys(opened, EMPTY)
    return operation("backup", begin, end, accounts=accounts)


LOST = operation("open", 1, 2, "info", count=1)


@pytest.mark.parametrize(
    ("events", "kinds"),
    [
        (opening(1, 9, 4) + opening(2, 3, 2, 3) + payment(10, 11), set()),
        (LOST + opening(3, 4, 3) + payment(5, 6), set()),
        (
            opening(1, 5, 2) + unknown("transfer", 4, 6, (0, -1), (2, 1)) + unknown("read", 7, 8, (3, 0)),
            set(),
        ),
        (opening(1, 5, 2) + backup(2, 3) + backup(6, 7, 2) + payment(8, 9), set()),
        (opening(1, 4, 2) + opening(2, 3, 2), {"doubled_id"}),
        (opening(1, 2, 3), {"skipped_id"}),
        (opening(1, 2, 3) + opening(3, 4, 2), {"skipped_id"}),
        (payment(1, 2), {"skipped_id"}),
        (opening(1, 2, 2) + unknown("transfer", 3, 4, (0, -1), (2, 1)), {"false_unknown_account"}),
        (opening(1, 2, 2) + unknown("read", 3, 4, (2, 0)), {"false_unknown_account"}),
        (opening(1, 2, 2) + payment(3, 4, balance=105), {"wrong_balance"}),
        (payment(1, 2) + opening(3, 4, 2), {"cycle"}),
        (opening(1, 2, 2) + backup(3, 4), {"torn_backup"}),
    ],
)
def test_anomalies(events, kinds):
    in_order = sorted(events, key=lambda event: event.t_ns)
    verdict = judge(collect(enumerate([genesis(2), *in_order], 1)))
    assert {anomaly.kind for anomaly in verdict.anomalies} == kinds


@pytest.mark.parametrize(
    "events", [operation("open", 1, 2), operation("open", 1, 2, count=1), opening(1, 2, 10**12)]
)
def test_malformed_openings_are_refused(events):
    with pytest.raises(HistoryError):
        collect(enumerate([genesis(2), *events], 1))
