"""``why_balance`` explains in a sentence the balance that each replica shows for an account.

Its arguments are the balance by node, the initial balance, the changes, and the nodes that missed changes.
A transfer is written as (sender, receiver, amount).
"""

from consensus.trace.balances import Absence, Change, why_balance

DEBIT = Change(at=1, amount=-1, text="(1, 2, 1)")
CREDIT = Change(at=5, amount=4, text="(3, 1, 4)")


def test_balance_shared_by_all_replicas_is_explained_by_its_history() -> None:
    assert why_balance({1: 10, 2: 10}, 10, []) == "all nodes have 10: no transfer changed it"
    assert why_balance({1: 13}, 10, [DEBIT, CREDIT]) == (
        "n1 has 13: 10 at first, -1 by (1, 2, 1), +4 by (3, 1, 4)"
    )
    five_credits = [Change(at, 1, f"({at}, 1, 1)") for at in range(5)]
    assert why_balance({1: 15, 2: 15}, 10, five_credits) == (
        "all nodes have 15: 12 after 2 transfers, +1 by (2, 1, 1), +1 by (3, 1, 1), +1 by (4, 1, 1)"
    )


def test_stale_balance_is_explained_by_the_transfers_that_the_node_missed() -> None:
    balance_by_node = {1: 13, 2: 9, 3: 13}
    assert why_balance(balance_by_node, 10, [DEBIT, CREDIT], [Absence(node=2, since=3)]) == (
        "n2 has 9, the others 13: n2 failed before (3, 1, 4)"
    )
    simultaneous_failures = [Absence(node=2, since=3), Absence(node=3, since=3), Absence(node=7, since=0)]
    assert why_balance({1: 13, 2: 9, 3: 9}, 10, [DEBIT, CREDIT], simultaneous_failures) == (
        "n2 and n3 have 9, n1 13: n2 and n3 failed before (3, 1, 4)"
    )
    staggered_failures = [Absence(node=2, since=0), Absence(node=3, since=3)]
    assert why_balance({1: 13, 2: 10, 3: 9}, 10, [DEBIT, CREDIT], staggered_failures) == (
        "n2 has 10, n3 has 9, n1 13: n2 failed before (1, 2, 1) and (3, 1, 4); n3 failed before (3, 1, 4)"
    )


def test_failed_node_that_missed_no_transfer_is_not_mentioned() -> None:
    assert "n2" not in why_balance({1: 13, 2: 13}, 10, [DEBIT, CREDIT], [Absence(node=2, since=6)])


def test_unexplained_balance_is_reported() -> None:
    assert why_balance({1: 13, 2: 12}, 10, [DEBIT, CREDIT]) == "no transfer explains this: n2 has 12, not 13"
