"""Measuring the offset of a node's clock: the site asks for the time, and trusts the shortest round trip.

``Reading(offset_us, within_us)`` says that the node is ``offset_us`` ahead, give or take ``within_us``.
"""

from typing import Any

import pytest

from bankweb.orchestration import clocks as clocks_module
from bankweb.orchestration.clocks import READINGS_MAX, Clocks, Reading
from tests.site.fakes import Site


class FakeLink:
    """The connection to a node whose clock is ``ahead_us`` ahead of the site's clock, ``now_us``.

    A request travels for ``request_us``, and its reply for ``reply_us``.
    """

    def __init__(self) -> None:
        self.now_us = 1_000_000
        self.ahead_us, self.request_us, self.reply_us = 700, 100, 300
        self.is_answering = True

    async def ask(self, node: int, name: str, **_: Any) -> Any:
        assert name == "clock"
        self.now_us += self.request_us
        body = {"wall_us": self.now_us + self.ahead_us}
        self.now_us += self.reply_us
        return body if self.is_answering else None


@pytest.fixture
def link(monkeypatch: pytest.MonkeyPatch) -> FakeLink:
    fake_link = FakeLink()
    monkeypatch.setattr(clocks_module, "connections", lambda: fake_link)
    return fake_link


async def test_reading_is_accurate_to_half_the_round_trip(link: FakeLink) -> None:
    clocks = Clocks(lambda: link.now_us)
    assert clocks.reading(1) is None
    await clocks.read(1)
    assert clocks.reading(1) == Reading(600, 200)
    assert abs(600 - link.ahead_us) <= 200
    assert clocks.reading(2) is None


async def test_shortest_round_trip_of_the_last_minute_is_used(link: FakeLink) -> None:
    clocks = Clocks(lambda: link.now_us)
    await clocks.read(1)
    link.request_us, link.reply_us = 10, 30
    await clocks.read(1)
    link.request_us, link.reply_us = 4_000, 9_000
    await clocks.read(1)
    assert clocks.reading(1) == Reading(690, 20)
    for _ in range(READINGS_MAX):
        await clocks.read(1)
    reading = clocks.reading(1)
    assert reading is not None and reading.within_us == 6_500


async def test_each_unanswered_request_drops_the_oldest_reading(link: FakeLink) -> None:
    clocks = Clocks(lambda: link.now_us)
    await clocks.read(1)
    link.request_us = 900
    await clocks.read(1)
    link.is_answering = False
    await clocks.read(1)
    reading = clocks.reading(1)
    assert reading is not None and reading.within_us == 600
    await clocks.read(1)
    assert clocks.reading(1) is None
    await clocks.read(1)  # must not fail when no reading is left to drop


async def test_clock_reading_appears_in_node_api_and_in_aggregate_events(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from bankweb.orchestration.clocks import clocks

    assert (await site.get("/api/nodes/1/")).json["clock"] is None
    monkeypatch.setattr(clocks(), "reading", lambda node: Reading(-400, 90) if node == 1 else None)
    assert (await site.get("/api/nodes/1/")).json["clock"] == {"offset_ms": -0.4, "within_ms": 0.09}
    events: list[dict[str, Any]] = []
    monkeypatch.setattr(live_feed(), "_add", events.append)
    live_feed().on_report(
        1, {}, [{"k": "agg", "n": 1, "ts": 1, "window": 100}, {"k": "mark", "text": "", "ts": 1}], 0
    )
    live_feed().on_report(2, {}, [{"k": "agg", "n": 2, "ts": 1, "window": 100}], 0)
    # Only the "agg" event of node 1 gets an error bound: 400 µs of offset plus 90 µs of uncertainty.
    assert [event.get("err") for event in events] == [490, None, None]
