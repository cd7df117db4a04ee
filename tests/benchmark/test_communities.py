"""Random traffic in which accounts form *communities*, groups whose members mostly pay each other.

In ``planted`` traffic all communities have the same size. In ``lfr`` traffic their sizes follow a power law.
"""

from itertools import islice

import numpy as np
import pytest

from consensus.benchmark.communities import KINDS, Traffic
from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import build_options
from consensus.benchmark.population import Population
from consensus.protocol.topology_file import generate


@pytest.mark.parametrize("kind", KINDS)
def test_transactions_are_well_formed_and_depend_only_on_the_seed(kind: str) -> None:
    transactions = Traffic(kind, 600, 3).transfers(2_000)
    repeated_transactions = Traffic(kind, 600, 3).transfers(2_000)
    assert transactions.accounts.tolist() == repeated_transactions.accounts.tolist()
    # `accounts` lists the accounts of all transactions, and `start` holds the offset of each transaction.
    accounts_per_transaction = np.diff(transactions.start)
    assert len(accounts_per_transaction) == 2_000
    assert transactions.start[-1] == len(transactions.accounts)
    expected_max = 8 if kind == "multi" else 2  # a "multi" transaction has up to seven payees
    assert (accounts_per_transaction.min(), accounts_per_transaction.max()) == (2, expected_max)
    assert transactions.accounts.min() >= 0
    assert transactions.accounts.max() < 600
    # The payer is the first account of a transaction, and must not occur in it again.
    payers = np.repeat(transactions.accounts[transactions.start[:-1]], accounts_per_transaction)
    assert (payers == transactions.accounts).sum() == 2_000


@pytest.mark.parametrize(("kind", "expected_share"), [("planted", 0.9), ("lfr", 0.85), ("planted-zipf", 0.9)])
def test_expected_share_of_transfers_stays_inside_a_community(kind: str, expected_share: float) -> None:
    traffic = Traffic(kind, 9_000, 1)
    pairs = traffic.transfers(20_000).accounts.reshape(-1, 2)
    share_inside = (traffic.community[pairs[:, 0]] == traffic.community[pairs[:, 1]]).mean()
    assert expected_share - 0.01 < share_inside < expected_share + 0.04


@pytest.mark.parametrize(
    ("given", "share"),
    [
        ({}, 0.1),
        ({"bills": 50}, 0.5),
        ({"bills": 0}, 0),
        ({"bulk": 100}, 0),
        ({"engine": "command:./bank"}, 0),
    ],
)
def test_the_preset_has_the_chosen_share_of_bills_and_each_keeps_the_money(given, share) -> None:
    options = build_options({"preset": "communities", **given})
    sent = [each.legs for each in islice(Population(generate(), options).operations(), 2_000)]
    assert options.bill_pct == 100 * share
    assert np.mean([len(legs) > 4 for legs in sent]) == pytest.approx(share, rel=0.2)
    assert all(sum(legs[1::2]) == 0 and 2 * len(set(legs[::2])) == len(legs) <= 8 for legs in sent)


def test_lfr_communities_differ_in_size_and_planted_ones_do_not() -> None:
    lfr_sizes = np.bincount(Traffic("lfr", 9_000, 1).community)
    assert lfr_sizes.max() > 5 * np.median(lfr_sizes)
    assert set(np.bincount(Traffic("planted", 9_000, 1).community).tolist()) == {30}


def test_drift_moves_the_given_share_of_accounts_to_other_communities() -> None:
    traffic = Traffic("planted", 9_000, 1)
    communities_before = traffic.community.copy()
    traffic.drift(0.05)
    assert 0.045 < (communities_before != traffic.community).mean() <= 0.05


def test_unknown_kind_and_single_account_are_refused() -> None:
    with pytest.raises(LoadError, match="none of"):
        Traffic("nobody", 10, 1)
    with pytest.raises(LoadError, match="needs two"):
        Traffic("uniform", 1, 1)
