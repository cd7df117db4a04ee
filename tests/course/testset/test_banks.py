"""Choosing the size of the bank on which a test set runs.

A size *fits* a set if the bank has every node that the set names, and the nodes that are live at the start
give each cluster a majority. If no size fits, the set runs on the default size.
"""

from pathlib import Path

import pytest

from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import parse

SHIPPED_SETS_DIR = Path(__file__).resolve().parents[3] / "testcases"
THREE_OF_THREE = BankSize(clusters=3, nodes=3)


def nodes_up_to(last_node: int) -> list[int]:
    return list(range(1, last_node + 1))


@pytest.mark.parametrize(
    ("live", "command", "default_size", "expected_size"),
    [
        (nodes_up_to(9), "(1)", THREE_OF_THREE, THREE_OF_THREE),
        ([1, 2, 4, 5, 7, 8], "(1)", THREE_OF_THREE, THREE_OF_THREE),
        (nodes_up_to(12), "(1)", THREE_OF_THREE, BankSize(4, 3)),
        (nodes_up_to(15), "(1)", THREE_OF_THREE, BankSize(5, 3)),
        (nodes_up_to(15), "(1)", BankSize(4, 5), BankSize(3, 5)),
        ([node for node in nodes_up_to(25) if node % 5 in (1, 2, 3)], "(1)", THREE_OF_THREE, BankSize(5, 5)),
        (nodes_up_to(9), "(1)", BankSize(5, 5), THREE_OF_THREE),
        (nodes_up_to(10), "(1)", THREE_OF_THREE, THREE_OF_THREE),
        (nodes_up_to(9), "F(n10)", THREE_OF_THREE, THREE_OF_THREE),
        (nodes_up_to(6), "(1)", THREE_OF_THREE, THREE_OF_THREE),
        ([], "R(n1)", THREE_OF_THREE, THREE_OF_THREE),
        # Letters as accounts, or LF (the leader fails), mark a set that is written for one cluster.
        (nodes_up_to(5), "(A)", THREE_OF_THREE, BankSize(1, 5)),
        (nodes_up_to(7), "LF", THREE_OF_THREE, BankSize(1, 7)),
        (nodes_up_to(3), "(A)", BankSize(1, 3), BankSize(1, 3)),
    ],
)
def test_set_runs_on_the_default_size_or_the_smallest_that_fits(
    live: list[int], command: str, default_size: BankSize, expected_size: BankSize
) -> None:
    nodes = ", ".join(f"n{node}" for node in live)
    [test_set] = parse(f'Set Number,Transactions,Live Nodes\n1,{command},"[{nodes}]"\n'.encode())
    chosen_size, remark = bank_for(test_set, default_size)
    assert chosen_size == expected_size
    assert (f"runs on {expected_size}" in remark) == (expected_size != default_size)


@pytest.mark.parametrize(
    ("name", "size"),
    [
        ("course-testcases.csv", THREE_OF_THREE),
        ("four-clusters-120-accounts.csv", BankSize(4, 3)),
        ("five-clusters-of-five.csv", BankSize(5, 5)),
        ("one-node.csv", BankSize(1, 1)),
    ],
)
def test_shipped_sets_fit_their_banks(name: str, size: BankSize) -> None:
    size_exceptions = {("course-testcases.csv", 15): BankSize(5, 5)}  # by file name and set number
    for test_set in parse((SHIPPED_SETS_DIR / name).read_bytes()):
        expected = size_exceptions.get((name, test_set.number), size)
        chosen_size, _remark = bank_for(test_set, size)
        assert chosen_size == expected, test_set.number
