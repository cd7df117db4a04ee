"""Draws the shard map, which shows the cluster that owns each account, as SVG paths.

The page shows this picture until its script has drawn the interactive heat map.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final

from bankweb.redistribution.groups import has_groups
from consensus.redistribution.plans import Placement

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

DOTS_MAX: Final = 20_000
"""Up to this many accounts, each has a dot."""
TRADING_DOTS: Final = 12_000
IDLE_DOTS: Final = 4_000
"""How many accounts with and without traffic a larger bank shows, roughly."""
TIES_DRAWN: Final = 420
PAIRS_MAX: Final = 40_000
FEW_TRANSFERS: Final = 200
"""Too few for a statistical test: whoever has traded with whom is a group."""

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


def traffic_picture(sample: Sample, blocks: Ids, clusters: list[int], groups: Ids) -> dict[str, Any]:
    """The ``Picture`` of ``static/js/map/dots.js``: a dot for each account, and transfers between dots.

    ``blocks`` and ``groups`` hold each account's index in ``clusters``, and its label or -1.
    """
    import numpy as np

    rng = np.random.default_rng(0)
    load = np.bincount(sample.accounts, minlength=sample.vertices)
    picked = rng.permutation(sample.count)[:PAIRS_MAX]
    ends = (sample.start[picked], sample.start[picked + 1] - 1)
    pairs = np.stack([sample.accounts[end] for end in ends], axis=1)
    # A search finds groups in random traffic too. Drawn, they would promise what no plan can keep.
    are_groups_real = sample.count < FEW_TRANSFERS or has_groups(sample, blocks, len(clusters))
    labels = np.where((load > 0) & are_groups_real, groups, -1)
    labels[np.bincount(labels + 1)[labels + 1] < 2] = -1
    shown = _shown_accounts(load, labels, pairs[:TIES_DRAWN].ravel())
    dot_of = np.full(sample.vertices, -1)
    dot_of[shown] = np.arange(len(shown))
    payer_label, payee_label = labels[pairs].T
    is_inside = (payer_label == payee_label) & (payer_label >= 0)
    dot_pairs = dot_of[pairs]
    return {
        "accounts": sample.vertices,
        "clusters": clusters,
        "sizes": np.bincount(blocks, minlength=len(clusters)).tolist(),
        "transfers": sample.count,
        "trading": int(np.count_nonzero(load)),
        "groups": len(np.unique(labels[labels >= 0])),
        "inside_pct": round(100 * float(is_inside.mean()), 1) if len(pairs) else 0.0,
        "account": (shown + 1).tolist(),
        "owner": blocks[shown].tolist(),
        "group": labels[shown].tolist(),
        "load": load[shown].tolist(),
        "pairs": dot_pairs[(dot_pairs >= 0).all(axis=1)].ravel().tolist(),
    }


def _shown_accounts(load: Any, labels: Any, tied: Any) -> Any:
    """All accounts, or an even sample of a large bank, with the ``tied`` ones and the busiest.

    The sample takes small groups whole or not at all, since one dot of thirty would not look like a group.
    """
    import numpy as np

    if len(load) <= DOTS_MAX:
        return np.arange(len(load))
    trading, idle = np.flatnonzero(load), np.flatnonzero(load == 0)
    step = max(1, math.ceil(len(trading) / TRADING_DOTS))
    _, rank, sizes = np.unique(labels[trading], return_inverse=True, return_counts=True)
    is_taken_whole = (labels[trading] >= 0) & (sizes[rank] < 20 * step)
    turn = np.where(is_taken_whole, rank, np.arange(len(trading)))
    busiest = trading[np.argsort(-load[trading], kind="stable")[:20]]
    idle_step = max(1, math.ceil(len(idle) / IDLE_DOTS))
    return np.unique(np.concatenate((trading[turn % step == 0], idle[::idle_step], tied, busiest)))
