"""A cut that another one overtakes."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from consensus.protocol import topology_file
from consensus.supervisor.consistent_cut import CutError, take_cut


async def test_failed_attempt_stops_asking_the_other_clusters() -> None:
    async def ask(node: int, name: str, number: int) -> Any:
        """Cluster 1 is always past the cut, and cluster 2 never reaches it."""
        return {"report": None, "last": number + 1 if node == 1 else 0}

    topology = topology_file.generate(clusters=2, nodes=1, accounts=4, balance=1)
    tasks_before = asyncio.all_tasks()
    with pytest.raises(CutError, match="replaced by others"):
        await take_cut(topology, ask, lambda cluster: cluster.members)
    assert asyncio.all_tasks() == tasks_before
