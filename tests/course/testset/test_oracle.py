"""Tests the oracle, which predicts the results of a test set, on cases that can be checked by hand.

The default bank has three clusters of three nodes. Each cluster owns 3,000 accounts, which start at 10.
A transfer is (sender, receiver, amount). The outcome "none" means that a command cannot succeed.
Predicted balances are keyed by account and then by node.
"""

import pytest

from consensus.course.testset.oracle import Oracle
from consensus.protocol.topology_file import generate

ALL_NODES = range(1, 10)


def test_transfer_needs_enough_money_and_a_majority() -> None:
    prediction = Oracle().run(
        ALL_NODES,
        [
            ("transfer", (1, 2, 10)),
            ("transfer", (1, 2, 1)),
            ("read", (2,)),
            ("fail", (1,)),
            ("transfer", (2, 1, 5)),
            ("fail", (2,)),
            ("transfer", (2, 1, 5)),
            ("read", (2,)),
            ("recover", (1,)),
            ("read", (2,)),
        ],
    )
    assert prediction.outcomes == [
        "committed", "aborted", "ok", "ok", "committed", "ok", "none", "none", "ok", "ok",
    ]  # fmt: skip
    assert prediction.reads == [None, None, 20, None, None, None, None, None, None, 15]
    assert prediction.balances == {1: {1: 5, 2: 5, 3: 5}, 2: {1: 15, 2: 15, 3: 15}}


def test_failed_node_keeps_its_old_balances() -> None:
    prediction = Oracle().run([1, 2, 4, 5, 6, 7, 8, 9], [("transfer", (1, 2, 1))])
    assert prediction.balances == {1: {1: 9, 2: 9, 3: 10}, 2: {1: 11, 2: 11, 3: 10}}


def test_cross_cluster_transfer_needs_a_majority_in_both_clusters() -> None:
    prediction = Oracle().run(
        [1, 2, 3, 4, 5, 7, 8],
        [
            ("transfer", (1, 3001, 4)),
            ("transfer", (1, 3001, 7)),
            ("fail", (4,)),
            ("transfer", (1, 3001, 1)),
            ("transfer", (3001, 6001, 1)),
            ("transfer", (1, 6001, 1)),
        ],
    )
    assert prediction.outcomes == ["committed", "aborted", "ok", "none", "none", "committed"]
    assert prediction.balances == {
        1: {1: 5, 2: 5, 3: 5},
        3001: {4: 14, 5: 14, 6: 10},
        6001: {7: 11, 8: 11, 9: 10},
    }


def test_transfer_that_moves_no_money_cannot_succeed() -> None:
    prediction = Oracle().run(
        ALL_NODES, [("transfer", fields) for fields in ((1, 2, 0), (1, 2, -3), (1, 1, 1), (1, 2, 1))]
    )
    assert prediction.outcomes == ["none", "none", "none", "committed"]


@pytest.mark.parametrize("account_count", [2, 9, 10, 11])
def test_oracle_and_generated_topology_agree_on_account_owners(account_count: int) -> None:
    oracle, topology = Oracle(accounts=account_count), generate(accounts=account_count)
    for account in range(-1, account_count + 3):
        owner = topology.initial_owner(account)
        if owner is None:
            assert oracle.cluster(account) not in oracle.members
        else:
            assert tuple(oracle.members[oracle.cluster(account)]) == owner.members
