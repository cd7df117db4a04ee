"""The site soon marks a node that stops reporting as down, but tolerates a node whose reports are late."""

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


class FakeClock:
    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def test_report_that_is_two_seconds_late_is_tolerated() -> None:
    pulse = Pulse()
    pulse.beat(100)  # a report arrives at second 100, so the next one is due at second 101
    assert not pulse.is_silent(103.1)
    assert pulse.is_silent(100 + SILENT_S + 0.1)


def test_slow_node_gets_a_longer_timeout_for_a_limited_period() -> None:
    pulse = Pulse()
    pulse.beat(100)
    pulse.beat(105)  # later than the normal timeout, so the node now counts as slow
    assert not pulse.is_silent(105 + SLOW_NODE_TIMEOUT_S - 0.1)
    assert pulse.is_silent(105 + SLOW_NODE_TIMEOUT_S + 0.1)
    last_report_s = 105.0
    while last_report_s < 105 + SLOW_NODE_PERIOD_S:
        last_report_s += 1
        pulse.beat(last_report_s)
    assert pulse.is_silent(last_report_s + SILENT_S + 0.1)


def test_node_that_returns_from_an_outage_keeps_the_normal_timeout() -> None:
    pulse = Pulse()
    pulse.beat(100)
    pulse.beat(100 + SLOW_NODE_TIMEOUT_S + 1)
    assert pulse.is_silent(100 + SLOW_NODE_TIMEOUT_S + 1 + SILENT_S + 0.1)


def test_time_with_a_blocked_event_loop_does_not_count_as_silence() -> None:
    clock = FakeClock()
    unblocked_clock = UnblockedClock(clock)
    start_s = unblocked_clock.seconds()
    clock.now += 60  # without a call of advance(), as when the event loop is blocked
    assert unblocked_clock.seconds() - start_s <= 2 * CHECK_INTERVAL_S
    for _ in range(20):
        unblocked_clock.advance()
        clock.now += CHECK_INTERVAL_S
    assert unblocked_clock.seconds() - start_s >= 20 * CHECK_INTERVAL_S


def _backdate_last_report(node: int) -> None:
    """Pretend that ``node`` has been silent for longer than the longest timeout."""
    from bankweb.orchestration.node_connections import connections

    connections().nodes[node].pulse.restart_timeout(
        connections().silence_clock.seconds() - SLOW_NODE_TIMEOUT_S - 1
    )


async def test_silent_node_is_reported_down_everywhere_and_disconnected(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from bankweb.orchestration import node_connections

    with monkeypatch.context() as patched:
        # Keep the silent connections open for now: the nodes must count as down even before they close.
        patched.setattr(node_connections.NodeConnections, "_close_if_silent", lambda self, node: None)
        for node in (4, 5):
            await until(lambda node=node: node_connections.connections().nodes[node].reports)
            _backdate_last_report(node)
        rows = (await site.get("/api/nodes/")).json["results"]
        assert [row["state"] for row in rows] == ["up", "up", "up", "down", "down", "up"]
        ready = await site.get("/api/health/ready/")
        assert (ready.status, ready.json["clusters"][1]) == (503, {"cluster": 2, "leader": 0, "up": 1})
        metrics = (await site.get("/api/metrics/")).text
        assert 'bank_node_up{cluster="2",node="5"} 0.0' in metrics
        assert 'bank_node_up{cluster="1",node="1"} 1.0' in metrics
    await until(lambda: workers[4].closed_with and workers[5].closed_with)
    assert workers[4].closed_with == node_connections.CLOSE_SILENT
    assert node_connections.connections().connected() == [1, 2, 3, 6]
    await until(lambda: live_feed().state["nodes"]["5"]["up"] == "down")
    # In an event, "k" is the kind and "n" is the node.
    [event] = [event for event in live_feed().state["feed"] if event["k"] == "node.down" and event["n"] == 5]
    assert event["why"].startswith("nothing has come from it for")


async def test_paused_node_keeps_its_connection(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import processes
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setitem(processes._states, 2, "paused")
    monkeypatch.setattr(processes, "_asked_at", float("inf"))  # the cached process states never expire
    _backdate_last_report(2)
    await until(lambda: connections().is_up(2), "the periodic check for silent nodes")
    assert 2 in connections().connected()
    assert (await site.get("/api/nodes/2/")).json["state"] == "paused"
