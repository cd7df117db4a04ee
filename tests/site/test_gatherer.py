"""The gatherer collects traffic from the nodes. These tests check when it also reads the shard map."""

import asyncio

import pytest

from bankweb.redistribution import traffic
from tests.site.fakes import FakeWorker, until

ALWAYS_STALE_S = 1e-9
"""With this ``fresh_s``, every call gathers again. Unlike 0, it does not force a read of the shard map."""


@pytest.fixture
async def gatherer(workers: dict[int, FakeWorker]) -> traffic.Gatherer:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    return traffic.Gatherer()


async def test_shard_map_is_read_again_only_after_a_move_or_when_forced(
    gatherer: traffic.Gatherer, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration.node_connections import connections

    map_rows: list[list[int]] = []
    nodes_asked_for_map: list[int] = []

    async def fake_ask(node: int, name: str, **arguments: int) -> object:
        await asyncio.sleep(0)
        if name != "map":
            return None
        nodes_asked_for_map.append(node)
        return {"rows": map_rows, "next": None}

    monkeypatch.setattr(traffic, "ask", fake_ask)
    await gatherer.gather(fresh_s=ALWAYS_STALE_S)
    assert sorted(nodes_asked_for_map) == [1, 4], "the leaders have the most recent map"
    await gatherer.gather(fresh_s=ALWAYS_STALE_S)
    assert len(nodes_asked_for_map) == 2, "nothing has moved"
    assert gatherer.placement.owner(7) == 1

    map_rows.append([7, 2, 1])  # account 7 now belongs to cluster 2, in epoch 1
    connections().nodes[1].status["epoch"] = 1
    await gatherer.gather(fresh_s=ALWAYS_STALE_S)
    assert (len(nodes_asked_for_map), gatherer.placement.owner(7), gatherer.placement.epoch(7)) == (4, 2, 1)
    await gatherer.gather(fresh_s=0.0)
    assert len(nodes_asked_for_map) == 6, "fresh_s=0 reads the map even if no status shows a change"


async def test_shard_map_is_read_again_if_a_cluster_did_not_answer(
    gatherer: traffic.Gatherer, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes_asked: list[int] = []

    async def fake_ask(node: int, name: str, **arguments: int) -> object:
        nodes_asked.append(node)
        return {"rows": [], "next": None} if name == "map" and node == 4 else None

    monkeypatch.setattr(traffic, "ask", fake_ask)
    await gatherer.gather(fresh_s=ALWAYS_STALE_S)
    nodes_asked.clear()
    await gatherer.gather(fresh_s=ALWAYS_STALE_S)
    assert 1 in nodes_asked
