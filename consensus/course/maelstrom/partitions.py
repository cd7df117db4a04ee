"""Repeatedly partitions and heals the network of a Maelstrom run."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

from consensus.course.maelstrom.network import Network


def random_partition(nodes: Sequence[str], rng: random.Random) -> list[list[str]]:
    """Pick a random partition, as groups of nodes that can reach each other.

    It isolates one node, isolates a minority, or forms a ring of overlapping majorities.
    """
    shuffled = rng.sample(nodes, len(nodes))
    majority = len(nodes) // 2 + 1
    kind = rng.choice(("one", "minority", "ring") if len(nodes) > 3 else ("one",))
    if kind == "ring":  # each node reaches a majority, but no two reach the same majority
        neighbours_per_side = majority // 2
        return [
            [shuffled[index], shuffled[(index + step) % len(nodes)]]
            for index in range(len(nodes))
            for step in range(1, neighbours_per_side + 1)
        ]
    isolated_count = 1 if kind == "one" else len(nodes) - majority
    return [shuffled[:isolated_count], shuffled[isolated_count:]]


async def keep_partitioning(
    network: Network, nodes: Sequence[str], interval_s: float, rng: random.Random
) -> None:
    """Alternate between partitioning and healing, about every ``interval_s``. When cancelled, heal."""
    try:
        while True:
            await asyncio.sleep(interval_s * rng.uniform(0.5, 1.5))
            network.partition(random_partition(nodes, rng))
            await asyncio.sleep(interval_s * rng.uniform(0.5, 1.5))
            network.partition([nodes])
    finally:
        network.partition([nodes])
