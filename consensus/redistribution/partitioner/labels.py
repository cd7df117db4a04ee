"""Renumbers the blocks of a new partition so that as many accounts as possible stay in their cluster.

A partitioner numbers its blocks arbitrarily, but in the bank each block number stands for a specific cluster.
"""

from __future__ import annotations

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, Hypergraph


def matched(graph: Hypergraph, part: Ids, current: Ids, k: int) -> Ids:
    """``part`` with its blocks renumbered to agree with ``current`` in as many accounts as possible."""
    overlap = np.zeros((k, k), dtype=np.int64)
    np.add.at(overlap, (part, current), graph.vertex_weight[:, ACCOUNTS])
    new_number = np.array(assignment(-overlap), dtype=np.int32)
    return new_number[part]


def assignment(cost: Ints) -> list[int]:
    """Assign each row of a square matrix a different column, with the least sum of costs.

    The Hungarian method with potentials (Kuhn 1955; Jonker and Volgenant 1987), O(k³).
    """
    size = len(cost)
    infinity = int(abs(cost).sum()) + 1
    # Rows and columns are numbered from 1. ``row_of`` holds each column's row, or 0 if the column is free.
    # Column 0 is a dummy that holds the row being added.
    row_price, column_price = [0] * (size + 1), [0] * (size + 1)
    row_of = [0] * (size + 1)
    for row in range(1, size + 1):
        row_of[0] = row
        column, slack = 0, [infinity] * (size + 1)
        came_from, visited = [0] * (size + 1), [False] * (size + 1)
        while row_of[column] != 0:
            visited[column] = True
            min_slack, next_column = infinity, 0
            for other in range(1, size + 1):
                if visited[other]:
                    continue
                reduced_cost = (
                    int(cost[row_of[column] - 1, other - 1]) - row_price[row_of[column]] - column_price[other]
                )
                if reduced_cost < slack[other]:
                    slack[other], came_from[other] = reduced_cost, column
                if slack[other] < min_slack:
                    min_slack, next_column = slack[other], other
            for other in range(size + 1):
                if visited[other]:
                    row_price[row_of[other]] += min_slack
                    column_price[other] -= min_slack
                else:
                    slack[other] -= min_slack
            column = next_column
        # A free column was reached. Reassign the rows along the path that led to it.
        while column:
            row_of[column], column = row_of[came_from[column]], came_from[column]
    result = [0] * size
    for column in range(1, size + 1):
        result[row_of[column] - 1] = column - 1
    return result
