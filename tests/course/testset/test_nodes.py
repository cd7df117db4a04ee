"""Lists of live nodes."""

from __future__ import annotations

import pytest

from consensus.course.testset.errors import Cell, FaultError
from consensus.course.testset.node_names import node_list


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
def test_spellings(text: str, nodes: tuple[int, ...]) -> None:
    assert node_list(Cell(text, 2, 5)) == nodes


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
def test_what_is_no_list(text: str, column: int, cause: str) -> None:
    with pytest.raises(FaultError, match=cause) as caught:
        node_list(Cell(text, 2, 5))
    assert (caught.value.line, caught.value.column) == (2, column)


def test_a_range_of_large_numbers_needs_a_prefix() -> None:
    assert node_list(Cell("n100-101", 2, 5)) == (100, 101)
    with pytest.raises(FaultError, match="'100-200' is not a node"):
        node_list(Cell("100-200", 2, 5))
