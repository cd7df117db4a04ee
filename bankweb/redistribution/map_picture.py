"""Draws the shard map, which shows the cluster that owns each account, as SVG paths.

The page shows this picture until its script has drawn the interactive heat map.
"""

from __future__ import annotations

import math
from typing import Any, Final

from consensus.redistribution.plans import Placement

CELLS_MAX: Final = 2_500
"""Maximum number of cells. The interactive map has more, but these paths must be sent inside the HTML."""
ASPECT_RATIO: Final = 10 / 6


def picture(placement: Placement) -> dict[str, Any]:
    """The map as a dict for the template.

    ``columns`` and ``rows`` give the size of the grid. ``paths`` has pairs of a cluster and its SVG path.
    ``text`` describes the map in words.

    Each cell of the grid covers one or more adjacent accounts. It has the colour of its first account's
    cluster.
    """
    import numpy as np

    accounts_per_cell = max(1, math.ceil(placement.accounts / CELLS_MAX))
    cell_owners = placement.blocks[::accounts_per_cell].tolist()  # indexes into placement.clusters
    columns = max(1, math.ceil(math.sqrt(len(cell_owners) * ASPECT_RATIO)))
    account_counts = np.bincount(placement.blocks, minlength=len(placement.clusters)).tolist()
    paths = _cluster_paths(cell_owners, columns, len(placement.clusters))
    cluster_texts = (
        f"{count:,} in C{cluster}" for cluster, count in zip(placement.clusters, account_counts, strict=True)
    )
    return {
        "columns": columns,
        "rows": math.ceil(len(cell_owners) / columns),
        "paths": list(zip(placement.clusters, paths, strict=True)),
        "text": f"{placement.accounts:,} accounts: {', '.join(cluster_texts)}.",
    }


def _cluster_paths(cell_owners: list[int], columns: int, cluster_count: int) -> list[str]:
    """One SVG path per cluster. Neighbouring cells with the same row and owner merge into one rectangle."""
    rectangles_by_cluster: list[list[str]] = [[] for _ in range(cluster_count)]
    run_start = 0
    for index in range(1, len(cell_owners) + 1):
        starts_row = index % columns == 0
        if index < len(cell_owners) and cell_owners[index] == cell_owners[run_start] and not starts_row:
            continue
        width = index - run_start
        y, x = divmod(run_start, columns)
        rectangles_by_cluster[cell_owners[run_start]].append(f"M{x} {y}h{width}v1h-{width}z")
        run_start = index
    return ["".join(rectangles) for rectangles in rectangles_by_cluster]
