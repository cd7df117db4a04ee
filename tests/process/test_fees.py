"""Payments with a fee on a real bank, over REST: the plan sees their nets, and gains what it predicts."""

import numpy as np
import pytest

from tests.process.served import runbank, until

ACCOUNTS, FEES = 241, 241
PAYMENTS = 1_500


def pay(bank, rng, groups):
    """Send payments from one member of a group to another. Returns the accounts of each."""
    members = rng.permuted(rng.choice(groups, PAYMENTS), axis=1)[:, :2].tolist()
    for start in range(0, PAYMENTS, 20):
        waiting = [{"legs": [[one, -2], [other, 1], [FEES, 1]]} for one, other in members[start : start + 20]]
        while waiting:  # they all want the lock of the account for fees
            results = bank.rest("POST", "transactions/batch/", waiting)[1]["results"]
            assert {result["outcome"] for result in results} <= {"committed", "aborted"}
            waiting = [each for each, result in zip(waiting, results, strict=True) if result["reason"]]
    return np.c_[members, np.full(PAYMENTS, FEES)]


def clusters_touched(bank, nets):
    owners = np.zeros(ACCOUNTS + 1, dtype=int)
    for first, last, cluster in bank.rest("GET", "shard-map/")[1]["ranges"]:
        owners[first : last + 1] = cluster
    return np.array([len(set(net)) for net in owners[nets].tolist()])


@pytest.mark.timeout(240)
def test_a_plan_for_payments_with_a_fee_gains_what_it_predicts(tmp_path):
    rng = np.random.default_rng(1)
    groups = rng.permutation(ACCOUNTS - 1).reshape(-1, 8) + 1
    with runbank(tmp_path / "bank", "--nodes", "1", "--accounts", str(ACCOUNTS), "--balance", "1000") as bank:
        until(lambda: bank.rest("GET", "access-stats/")[1]["silent"] == [], "every worker answers the site")
        before = clusters_touched(bank, pay(bank, rng, groups))
        plan = bank.rest("POST", "redistributions/", {"dry_run": False, "quick": True})[1]
        path = f"redistributions/{plan['id']}/"
        until(lambda: bank.rest("GET", path)[1]["status"] == "done", "everything is moved")
        after = clusters_touched(bank, pay(bank, rng, groups))
        division = bank.rest("GET", f"{path}picture/")[1]["division"]

    assert plan["method"] == "whole groups"
    assert 0.5 * PAYMENTS < division["transactions"] <= PAYMENTS  # a window drops older ones at random
    assert division["km1"] / division["transactions"] == pytest.approx(before.mean() - 1, abs=0.05)
    assert before.mean() > 2.05 and after.mean() < 1.72
    assert 100 * (after > 1).mean() == pytest.approx(plan["predicted"]["cross_shard_pct"], abs=4)
