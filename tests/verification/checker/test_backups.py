"""A backup holds every transfer wholly or not at all, and all that were answered before it began."""

import pytest

from consensus.verification.checker.history import AccountState, Event, collect
from consensus.verification.checker.judge import judge

BEFORE = dict.fromkeys(range(4), AccountState(0, 100))
FIRST = {0: AccountState(1, 93), 1: AccountState(1, 107)}
SECOND = {2: AccountState(1, 93), 3: AccountState(1, 107)}


@pytest.mark.parametrize(
    ("begin_ns", "end_ns", "saved", "kinds"),
    [
        (5, 50, SECOND, []),  # a cut need not keep the order of transfers that share no account
        (45, 50, FIRST | SECOND, []),
        (25, 50, SECOND, ["stale_backup"]),
        (5, 25, FIRST | SECOND, ["impossible_value"]),
        (5, 50, {0: FIRST[0]}, ["torn_backup"]),
        (5, 50, {0: FIRST[0], 3: SECOND[3]}, ["torn_backup"]),  # although the total is right
        (45, 50, {**SECOND, 0: AccountState(1, 90), 1: AccountState(1, 110)}, ["wrong_balance"] * 2),
    ],
)
def test_backup_is_checked_against_two_transfers(begin_ns, end_ns, saved, kinds):
    events = [
        Event("bank", "ok", "genesis", "genesis", 0, accounts=BEFORE),
        Event("a", "invoke", "transfer", "a", 10, legs=[(0, -7), (1, 7)]),
        Event("a", "ok", "transfer", "a", 20, accounts=FIRST),
        Event("b", "invoke", "transfer", "b", 30, legs=[(2, -7), (3, 7)]),
        Event("b", "ok", "transfer", "b", 40, accounts=SECOND),
        Event("c", "invoke", "backup", "c", begin_ns),
        Event("c", "ok", "backup", "c", end_ns, accounts=BEFORE | saved),
    ]
    assert [anomaly.kind for anomaly in judge(collect(enumerate(events, 1))).anomalies] == kinds


@pytest.mark.parametrize(("reason", "is_ok"), [("node 5 does not answer", True), ("torn", False)])
def test_backup_may_fail_but_not_by_being_torn(reason, is_ok):
    events = [
        Event("bank", "ok", "genesis", "genesis", 0, accounts=BEFORE),
        Event("c", "invoke", "backup", "c", 1),
        Event("c", "fail", "backup", "c", 2, reason=reason),
    ]
    assert judge(collect(enumerate(events, 1))).ok == is_ok
