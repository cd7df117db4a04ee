"""Partitions the nodes of a run again and again."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

from consensus.course.maelstrom.network import Network


def draw_groups(nodes: Sequence[str], draw: random.Random) -> list[list[str]]:
    """Groups of nodes that reach each other: one node alone, a minority, or overlapping majorities."""
    shuffled = draw.sample(nodes, len(nodes))
    majority = len(nodes) // 2 + 1
    kind = draw.choice(("one", "minority", "ring") if len(nodes) > 3 else ("one",))
    if kind == "ring":  # each node reaches a majority, but no two reach the same majority
        reach = majority // 2
        places = range(len(nodes))
        return [
            [shuffled[at], shuffled[(at + step) % len(nodes)]]
            for at in places
            for step in range(1, reach + 1)
        ]
    size = 1 if kind == "one" else len(nodes) - majority
    return [shuffled[:size], shuffled[size:]]


async def keep_partitioning(
    network: Network, nodes: Sequence[str], interval_s: float, draw: random.Random
) -> None:
    """Partition and heal in turn, each after about ``interval_s``, until cancelled; then heal."""
    try:
        while True:
            await asyncio.sleep(interval_s * draw.uniform(0.5, 1.5))
            network.partition(draw_groups(nodes, draw))
            await asyncio.sleep(interval_s * draw.uniform(0.5, 1.5))
            network.partition([nodes])
    finally:
        network.partition([nodes])
