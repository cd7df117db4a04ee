"""The account map that works without JavaScript draws each cell once, in its owning cluster's colour."""

from __future__ import annotations

import re

import numpy as np
import pytest

from bankweb.redistribution.map_picture import CELLS_MAX, picture
from consensus.protocol.topology_file import generate
from consensus.redistribution.plans import Placement


def filled_cells(path: str) -> set[tuple[int, int]]:
    """The (column, row) of each cell that an SVG path fills. The path consists of one-row rectangles."""
    rectangles = [tuple(map(int, match)) for match in re.findall(r"M(\d+) (\d+)h(\d+)v1h-\3z", path)]
    return {(left + offset, top) for left, top, width in rectangles for offset in range(width)}


@pytest.mark.parametrize("accounts", [9, 2_000, 9_000])
def test_every_cell_has_the_colour_of_its_owner(accounts: int) -> None:
    placement = Placement(generate(accounts=accounts))
    rng = np.random.default_rng(1)
    for epoch, account in enumerate(rng.integers(1, accounts + 1, accounts // 3).tolist(), 1):
        placement.moved(account, int(rng.integers(1, 4)), epoch)
    map_picture = picture(placement)
    accounts_per_cell = -(-accounts // CELLS_MAX)  # rounded up
    cluster_by_cell: dict[tuple[int, int], int] = {}
    for cluster, path in map_picture["paths"]:
        owned_count = (placement.blocks == placement.block_of[cluster]).sum()
        assert f" {owned_count:,} in C{cluster}" in map_picture["text"]
        cells = filled_cells(path)
        assert not cells & cluster_by_cell.keys()
        cluster_by_cell |= dict.fromkeys(cells, cluster)
    assert len(cluster_by_cell) == -(-accounts // accounts_per_cell)
    for (column, row), cluster in cluster_by_cell.items():
        first_account = (row * map_picture["columns"] + column) * accounts_per_cell + 1
        assert placement.owner(first_account) == cluster
        assert row < map_picture["rows"]
