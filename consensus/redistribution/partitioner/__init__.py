"""Computes which cluster should own which account, from a hypergraph of the traffic."""

from typing import Final

K_MAX: Final = 64
"""Maximum number of blocks in a partition."""
