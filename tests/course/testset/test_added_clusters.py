"""Test sets on a bank that has gained clusters."""

import pytest

from consensus.course.testset.agreement import deviations
from consensus.course.testset.banks import live_at_start
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology_file import generate
from consensus.protocol.topology_hosts import with_new_cluster
from tests.course.testset.test_runner import make_set

GROWN = with_new_cluster(with_new_cluster(generate(2, 1, 10, 10), ["127.0.0.1"] * 2), ["127.0.0.1"] * 2)


@pytest.mark.parametrize(
    ("live", "command", "expected"),
    [
        ("[n1]", "(1, 2, 3)", {1, 3, 4, 5, 6}),
        ("[n1, n2, n3]", "(1, 2, 3)", {1, 2, 3, 5, 6}),
        ("[n1, n2]", "R(n6)", {1, 2, 3, 4}),
    ],
)
def test_an_added_cluster_stays_up_unless_the_set_names_one_of_its_nodes(live, command, expected):
    assert set(live_at_start(make_set(command, live=live), GROWN)) == expected


@pytest.mark.parametrize(("balance", "is_wrong"), [(13, False), (10, True)])
def test_a_set_is_judged_by_the_clusters_that_begin_with_accounts(balance, is_wrong):
    results = [CommandResult("(5, 6, 3)", "linearizable", "transfer", "committed")]
    report = SetReport(1, list(GROWN.nodes), results, {"5": {"1": 7}, "6": {"2": balance}}, [], {}, [])
    found = deviations(report, make_set("(5, 6, 3)", live="[n1, n2]"), GROWN)
    assert found is not None and bool(found) == is_wrong
