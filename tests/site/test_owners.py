"""The site adds account moves to the live feed if it missed their events.

Events can get lost, and accounts may have moved before the site started. ``OwnersWatch`` therefore reads
the shard map from the nodes and emits the missing moves.

In the live feed's state, "owners" maps each moved account to [cluster, epoch], where the epoch counts moves.
"q" is the sequence number of the last event.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from bankweb.redistribution import traffic
from bankweb.redistribution.map import owners
from tests.site.fakes import FakeWorker, until

STATUS_AFTER_MOVES = {"incarnation": 1, "epoch": 2}


@pytest.fixture
async def watch(
    workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[owners.OwnersWatch]:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    local_gatherer = traffic.Gatherer()
    monkeypatch.setattr(owners, "gatherer", lambda: local_gatherer)
    monkeypatch.setattr(owners, "QUIET_S", 0.01)
    owners_watch = owners.OwnersWatch()
    yield owners_watch
    await owners_watch.close()


@pytest.fixture
def shard_map_rows(monkeypatch: pytest.MonkeyPatch) -> list[list[int]]:
    """The shard map that all nodes return, as rows of [account, cluster, epoch]. Tests add rows to it."""
    rows: list[list[int]] = []

    async def ask(node: int, name: str, **arguments: int) -> object:
        await asyncio.sleep(0)
        return {"rows": list(rows), "next": None}

    monkeypatch.setattr(traffic, "ask", ask)
    return rows


def _update_all_statuses(**status: Any) -> None:
    from bankweb.orchestration.node_connections import connections

    for view in connections().nodes.values():
        view.status.update(status)


async def test_earlier_moves_are_emitted_only_once(
    watch: owners.OwnersWatch, shard_map_rows: list[list[int]], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed

    sequence_before = live_feed().state["q"]
    watch.on_report(1, {"incarnation": 1, "epoch": 0}, events=[], dropped=0)
    assert not watch.jobs, "nothing has ever moved"
    monkeypatch.setattr(owners, "ROWS_MAX", 2)
    shard_map_rows.extend([[7, 2, 1], [8, 2, 3], [11, 1, 2]])
    _update_all_statuses(**STATUS_AFTER_MOVES)
    watch.on_report(1, STATUS_AFTER_MOVES, events=[], dropped=0)
    watch.on_report(4, STATUS_AFTER_MOVES, events=[], dropped=0)
    await until(lambda: live_feed().state["owners"] == {"7": [2, 1], "8": [2, 3], "11": [1, 2]})
    assert live_feed().state["q"] == sequence_before + 2, "three moves need two events of ROWS_MAX rows"
    await until(lambda: not watch.jobs)
    watch.on_report(1, STATUS_AFTER_MOVES, events=[], dropped=0)
    assert not watch.jobs, "nothing has moved since"
    owners.add_missing_moves()
    assert live_feed().state["q"] == sequence_before + 2


async def test_only_missing_moves_are_emitted_and_an_unanswered_query_is_retried(
    watch: owners.OwnersWatch, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed

    queried_nodes: list[int] = []

    async def ask(node: int, name: str, **arguments: int) -> object:
        await asyncio.sleep(0)
        queried_nodes.append(node)
        return None if len(queried_nodes) < 3 else {"rows": [[7, 2, 1], [8, 2, 1]], "next": None}

    monkeypatch.setattr(traffic, "ask", ask)
    # The live feed already has the move of account 7 to cluster 2. It lacks only that of account 8.
    move_event = {
        "k": "mig.flip",
        "n": 1,
        "cl": 1,
        "inc": 1,
        "plan": "p",
        "batch": 1,
        "to": 2,
        "accounts": [7],
    }
    live_feed().on_event({**move_event, "epochs": [1]})
    sequence_before = live_feed().state["q"]
    new_status = {**STATUS_AFTER_MOVES, "epoch": 3}
    _update_all_statuses(**new_status)
    watch.on_report(1, new_status, events=[], dropped=0)
    await until(lambda: "8" in live_feed().state["owners"])
    assert len(queried_nodes) >= 4
    assert live_feed().state["q"] == sequence_before + 1


async def test_shard_map_from_before_a_reset_is_not_emitted(
    watch: owners.OwnersWatch, shard_map_rows: list[list[int]]
) -> None:
    from bankweb.observatory.live import live_feed

    # Each reset starts a new incarnation ("inc"). The feed is at 9, while the shard map belongs to 1.
    live_feed().on_event({"k": "node.up", "n": 1, "inc": 9})
    shard_map_rows.append([7, 2, 1])
    _update_all_statuses(**STATUS_AFTER_MOVES)
    watch.on_report(1, STATUS_AFTER_MOVES, events=[], dropped=0)
    await until(lambda: not watch.jobs)
    assert owners.gatherer().placement.owner(7) == 2
    assert live_feed().state["owners"] == {}


async def test_no_more_moves_are_emitted_than_the_live_state_can_hold(
    watch: owners.OwnersWatch, shard_map_rows: list[list[int]], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed

    monkeypatch.setattr(owners, "OWNERS_MAX", 2)
    shard_map_rows.extend([[7, 2, 1], [8, 2, 1], [9, 2, 1]])
    _update_all_statuses(**STATUS_AFTER_MOVES)
    watch.on_report(1, STATUS_AFTER_MOVES, events=[], dropped=0)
    await until(lambda: not watch.jobs)
    owners.gatherer().placement.update(8, 1, 2)
    owners.add_missing_moves()
    assert live_feed().state["owners"] == {"7": [2, 1], "8": [1, 2]}
