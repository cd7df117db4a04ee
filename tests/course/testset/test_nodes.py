"""Parsing the CSV cell that lists the live nodes: those that are up when a test set starts."""

import pytest

from consensus.course.testset.commands import node_list
from consensus.course.testset.errors import Cell, FaultError


@pytest.mark.parametrize(
    ("text", "nodes"),
    [
        ("[n1, n2, n4]", (1, 2, 4)),
        ("n_1;N2 s-4", (1, 2, 4)),
        ("{1, 2, 4}", (1, 2, 4)),
        ("['node 1', 'Server 2']", (1, 2)),
        ("[n1-n3, n5]", (1, 2, 3, 5)),
        ("S7..S9", (7, 8, 9)),
        ("[ ]", ()),
    ],
)
def test_accepted_spellings_of_node_lists(text: str, nodes: tuple[int, ...]) -> None:
    assert node_list(Cell(text, line=2, column=5)) == nodes


@pytest.mark.parametrize(
    ("text", "column", "cause"),
    [
        ("", 5, "live nodes are missing"),
        ("[n1, n0]", 10, "not a node: 'n0'"),
        ("[n1, 2nd]", 10, "not a node: '2nd'"),
        ("[n1-n3, n2]", 13, "node 2 occurs twice"),
        ("[n3-n1]", 6, "not a range"),
        ("[n1-n99999]", 6, "not a range"),
    ],
)
def test_invalid_node_list_is_rejected_with_its_position(text: str, column: int, cause: str) -> None:
    with pytest.raises(FaultError, match=cause) as error_info:
        node_list(Cell(text, line=2, column=5))
    assert (error_info.value.line, error_info.value.column) == (2, column)


def test_range_of_large_node_numbers_needs_a_prefix() -> None:
    assert node_list(Cell("n100-101", line=2, column=5)) == (100, 101)
    with pytest.raises(FaultError, match="'100-200' is not a node"):
        node_list(Cell("100-200", line=2, column=5))
