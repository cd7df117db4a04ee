"""The checker finds what can go wrong inside a bulk, and a bulk that runs twice."""

from collections import Counter

import pytest

from consensus.verification.checker.history import AccountState, BulkTransfer, Event, collect
from consensus.verification.checker.judge import judge

type Transfers = list[tuple[str, int, int, int, str]]
type States = dict[int, tuple[int, int]]


def anomalies(*bulks: tuple[Transfers, States]) -> set[str]:
    """Judge bulks that ran one after the other, on the accounts 1 to 3, which began with 10 each."""
    events = [
        Event("bank", "ok", "genesis", "genesis", 0, accounts=dict.fromkeys((1, 2, 3), AccountState(0, 10)))
    ]
    for number, (rows, states) in enumerate(bulks, 1):
        legs: Counter[int] = Counter()
        for _, sender, receiver, amount, status in rows:
            if status == "committed":
                legs.update({sender: -amount, receiver: amount})
        name, transfers = f"b{number}", [BulkTransfer(*row) for row in rows]
        accounts = {account: AccountState(*state) for account, state in states.items()}
        events += [
            Event(name, "invoke", "transfer", name, 2 * number, legs=list(legs.items()), transfers=transfers),
            Event(name, "ok", "transfer", name, 2 * number + 1, accounts=accounts),
        ]
    return {anomaly.kind for anomaly in judge(collect(enumerate(events))).anomalies}


FIRST = ("a", 1, 2, 4, "committed")


def test_money_that_passes_through_an_account_makes_a_version() -> None:
    rows = [FIRST, ("b", 2, 3, 4, "committed"), ("c", 1, 3, 7, "insufficient_funds")]
    assert anomalies((rows, {1: (1, 6), 2: (1, 10), 3: (1, 14)})) == set()


@pytest.mark.parametrize(
    ("bulks", "kind"),
    [
        ([([FIRST], {1: (2, 2), 2: (2, 18)})], "aborted_read"),  # the bulk ran twice
        ([([FIRST], {1: (1, 6), 2: (1, 14)}), ([FIRST], {1: (2, 2), 2: (2, 18)})], "paid_twice"),
        ([([FIRST, ("b", 1, 2, 6, "insufficient_funds")], {1: (1, 6), 2: (1, 14)})], "wrong_abort"),
        ([([("b", 2, 1, 11, "committed"), FIRST], {1: (1, 17), 2: (1, 3)})], "impossible_value"),
    ],
)
def test_anomaly_is_found(bulks: list[tuple[Transfers, States]], kind: str) -> None:
    assert anomalies(*bulks) == {kind}
