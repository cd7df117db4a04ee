"""Computes which cluster should own which account, from a hypergraph of the traffic.

The package uses the terms of hypergraph partitioning. A *vertex* is an account, a *net* (hyperedge) is a
transaction, and the *pins* of a net are its vertices. A partition assigns each vertex to one of k *blocks*,
which stand for the clusters.

Start reading at ``planner.py``. It calls ``portfolio.py``, which searches for a good partition.
``busy.py`` and ``idle.py`` hold what it shares with ``quick.py`` and with the planner of ``next_epoch``.
"""

from typing import Final

K_MAX: Final = 64
"""Maximum number of blocks in a partition."""
