"""The shard map as SVG paths, shown until the page's script draws the interactive heat map."""

from __future__ import annotations

import math
from typing import Any, Final

from consensus.redistribution.plans import Placement

CELLS_MAX: Final = 2_500
"""Maximum number of cells: fewer than on the script's map, since the paths are part of the page."""
ASPECT_RATIO: Final = 10 / 6


def picture(placement: Placement) -> dict[str, Any]:
    """The map as a dict for the template.

    ``columns`` and ``rows`` give the size of the grid. ``paths`` has pairs of a cluster and its SVG path.
    ``text`` describes the map in words.

    One cell is one account, or several adjacent accounts, coloured by the owner of the first.
    """
    import numpy as np

    per_cell = max(1, math.ceil(placement.accounts / CELLS_MAX))
    cells = placement.blocks[::per_cell].tolist()
    columns = max(1, math.ceil(math.sqrt(len(cells) * ASPECT_RATIO)))
    sizes = np.bincount(placement.blocks, minlength=len(placement.clusters)).tolist()
    paths = _paths(cells, columns, len(placement.clusters))
    counts = (f"{size:,} in C{cluster}" for cluster, size in zip(placement.clusters, sizes, strict=True))
    return {
        "columns": columns,
        "rows": math.ceil(len(cells) / columns),
        "paths": list(zip(placement.clusters, paths, strict=True)),
        "text": f"{placement.accounts:,} accounts: {', '.join(counts)}.",
    }


def _paths(cells: list[int], columns: int, clusters: int) -> list[str]:
    """One path for each cluster: a rectangle for each run of its cells in a row."""
    by_cluster: list[list[str]] = [[] for _ in range(clusters)]
    run_start = 0
    for index in range(1, len(cells) + 1):
        starts_row = index % columns == 0
        if index < len(cells) and cells[index] == cells[run_start] and not starts_row:
            continue
        width = index - run_start
        y, x = divmod(run_start, columns)
        by_cluster[cells[run_start]].append(f"M{x} {y}h{width}v1h-{width}z")
        run_start = index
    return ["".join(rectangles) for rectangles in by_cluster]
