"""A node that says nothing any more is down soon; one that is only late is not."""

from __future__ import annotations

import pytest

from bankweb.orchestration.liveness import (
    CHECK_INTERVAL_S,
    SILENT_S,
    SLOW_NODE_PERIOD_S,
    SLOW_NODE_TIMEOUT_S,
    Pulse,
    UnblockedClock,
)
from tests.site.fakes import FakeWorker, Site, until


class Clock:
    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def test_a_report_that_comes_two_seconds_late_is_in_time() -> None:
    pulse = Pulse()
    pulse.beat(100)
    assert not pulse.is_silent(103.1)
    assert pulse.is_silent(100 + SILENT_S + 0.1)


def test_a_node_that_was_only_late_is_given_more_time_for_a_while() -> None:
    pulse = Pulse()
    pulse.beat(100)
    pulse.beat(105)
    assert not pulse.is_silent(105 + SLOW_NODE_TIMEOUT_S - 0.1)
    assert pulse.is_silent(105 + SLOW_NODE_TIMEOUT_S + 0.1)
    last = 105.0
    while last < 105 + SLOW_NODE_PERIOD_S:
        last += 1
        pulse.beat(last)
    assert pulse.is_silent(last + SILENT_S + 0.1)


def test_an_outage_earns_no_patience() -> None:
    pulse = Pulse()
    pulse.beat(100)
    pulse.beat(100 + SLOW_NODE_TIMEOUT_S + 1)
    assert pulse.is_silent(100 + SLOW_NODE_TIMEOUT_S + 1 + SILENT_S + 0.1)


def test_time_in_which_this_process_stood_still_is_no_silence() -> None:
    clock = Clock()
    listening = UnblockedClock(clock)
    before = listening.seconds()
    clock.now += 60
    assert listening.seconds() - before <= 2 * CHECK_INTERVAL_S
    for _ in range(20):
        listening.advance()
        clock.now += CHECK_INTERVAL_S
    assert listening.seconds() - before >= 20 * CHECK_INTERVAL_S


def _silence(node: int) -> None:
    """As if nothing had come from a node for longer than any node is waited for."""
    from bankweb.orchestration.node_connections import connections

    connections().nodes[node].pulse.restart_timeout(
        connections().silence_clock.seconds() - SLOW_NODE_TIMEOUT_S - 1
    )


async def test_a_vanished_node_is_down_everywhere_and_its_connection_closed(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from bankweb.orchestration import node_connections as hubs

    with monkeypatch.context() as patched:
        patched.setattr(hubs.NodeConnections, "_close_if_silent", lambda self, node: None)
        for node in (4, 5):
            await until(lambda node=node: hubs.connections().nodes[node].reports)
            _silence(node)
        rows = (await site.get("/api/nodes/")).json["results"]
        assert [row["state"] for row in rows] == ["up", "up", "up", "down", "down", "up"]
        ready = await site.get("/api/health/ready/")
        assert (ready.status, ready.json["clusters"][1]) == (503, {"cluster": 2, "leader": 0, "up": 1})
        metrics = (await site.get("/api/metrics/")).text
        assert 'bank_node_up{cluster="2",node="5"} 0.0' in metrics
        assert 'bank_node_up{cluster="1",node="1"} 1.0' in metrics
    await until(lambda: workers[4].closed_with and workers[5].closed_with)
    assert workers[4].closed_with == hubs.CLOSE_SILENT
    assert hubs.connections().connected() == [1, 2, 3, 6]
    await until(lambda: live_feed().state["nodes"]["5"]["up"] == "down")
    [event] = [event for event in live_feed().state["feed"] if event["k"] == "node.down" and event["n"] == 5]
    assert event["why"].startswith("nothing has come from it for")


async def test_a_paused_node_keeps_its_connection(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import processes
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setitem(processes._states, 2, "paused")
    monkeypatch.setattr(processes, "_asked_at", float("inf"))
    _silence(2)
    await until(lambda: connections().is_up(2), "the look at silent nodes")
    assert 2 in connections().connected()
    assert (await site.get("/api/nodes/2/")).json["state"] == "paused"
