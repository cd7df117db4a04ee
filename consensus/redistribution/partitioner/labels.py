"""Renumbers the blocks of a new partition so that as many accounts as possible stay in their cluster.

A partitioner splits the accounts into k groups, called *blocks*, and numbers them arbitrarily. In the bank,
however, each block number stands for a specific cluster.
"""

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, Hypergraph


def block_numbers(graph: Hypergraph, part: Ints, current: Ids, k: int) -> Ids:
    """New numbers for the blocks of ``part``, with which most accounts stay as in ``current``."""
    # ``overlap[a, b]`` counts the accounts that are in block a of ``part`` and in block b of ``current``.
    overlap = np.zeros((k, k), dtype=np.int64)
    np.add.at(overlap, (part, current), graph.vertex_weight[:, ACCOUNTS])
    return np.array(assignment(-overlap), dtype=np.int32)  # negated, to maximize the overlap


def assignment(cost: Ints) -> list[int]:
    """Assign each row of a square matrix a different column, with the least sum of costs.

    The Hungarian method with potentials (Kuhn 1955; Jonker and Volgenant 1987), O(k³).
    """
    size = len(cost)
    infinity = int(abs(cost).sum()) + 1
    # Rows and columns are numbered from 1. ``row_of`` holds each column's row, or 0 if the column is free.
    # Column 0 is a dummy that holds the row being added.
    row_potential, column_potential = [0] * (size + 1), [0] * (size + 1)
    row_of = [0] * (size + 1)
    for row in range(1, size + 1):
        row_of[0] = row
        # Search for the cheapest path from the new row to a free column, as in Dijkstra's algorithm.
        # ``slack`` holds the lowest reduced cost found so far for reaching each column.
        column, slack = 0, [infinity] * (size + 1)
        came_from, is_visited = [0] * (size + 1), [False] * (size + 1)
        while row_of[column] != 0:
            is_visited[column] = True
            path_row = row_of[column]
            min_slack, next_column = infinity, 0
            for other_column in range(1, size + 1):
                if is_visited[other_column]:
                    continue
                entry_cost = int(cost[path_row - 1, other_column - 1])
                reduced_cost = entry_cost - row_potential[path_row] - column_potential[other_column]
                if reduced_cost < slack[other_column]:
                    slack[other_column], came_from[other_column] = reduced_cost, column
                if slack[other_column] < min_slack:
                    min_slack, next_column = slack[other_column], other_column
            for other_column in range(size + 1):
                if is_visited[other_column]:
                    row_potential[row_of[other_column]] += min_slack
                    column_potential[other_column] -= min_slack
                else:
                    slack[other_column] -= min_slack
            column = next_column
        # A free column was reached. Reassign the rows along the path that led to it.
        while column:
            row_of[column], column = row_of[came_from[column]], came_from[column]
    column_by_row = [0] * size
    for column in range(1, size + 1):
        column_by_row[row_of[column] - 1] = column - 1
    return column_by_row
