"""``make bench-live`` measures readers that ask of the site exactly what the pages do."""

import json
import time
from collections import Counter
from collections.abc import Callable
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import WebSocket

from benchmarks.live_reader import ACK_EVERY, PAGES
from tests.browser.conftest import Visitor

WATCHED_S = 16
STEP_S = 0.25
ONCE = ("/static/", "/api/recordings/")
"""What a page may still be loading: its scripts, and the marks of its time line."""


@pytest.mark.parametrize(
    ("name", "path", "zone"), [("stage", "/", "Etc/GMT+7"), ("map", "/shards/", "Etc/GMT+8")]
)
def test_page_at_rest_asks_for_what_the_benchmark_s_reader_does(
    visit: Callable[..., Visitor], name: str, path: str, zone: str
) -> None:
    visitor = visit(timezone_id=zone)  # a context of its own, since a fake clock stays in it
    page = visitor.page
    sockets: list[str] = []
    sent: list[dict] = []
    requests: Counter[str] = Counter()

    def on_socket(socket: WebSocket) -> None:
        address = urlsplit(socket.url)
        sockets.append(f"{address.path}?{address.query}")
        socket.on("framesent", lambda text: sent.append(json.loads(text)))

    # Other tests leave transfers and plans in the bank, which the map would follow.
    at_rest = page.request.get("/api/map/now/").json() | {"few": None, "redistribution": None}
    at_rest |= {"headline": {"of": "none", "transactions": 0, "cross_shard_pct": None}, "last_traffic": None}
    page.route("**/api/map/now/*", lambda route: route.fulfill(json=at_rest))
    page.on("websocket", on_socket)
    page.clock.install()
    visitor.open_live_page(path)
    page.clock.pause_at(time.time() + 60)
    page.on("request", lambda request: requests.update([request.url.removeprefix(visitor.origin)]))
    subscription = PAGES[name]
    pauses_s = {f"/api/{polled}": pause_s for polled, pause_s in subscription.polls.items()}
    watched_s = 0.0
    while watched_s < WATCHED_S or (pauses_s.keys() - requests.keys() and watched_s < 100 * WATCHED_S):
        page.clock.fast_forward(round(1_000 * STEP_S))
        watched_s += STEP_S
    assert sockets == [subscription.path]
    assert all(message["type"] == "ack" and message["f"] % ACK_EVERY == 0 for message in sent), sent
    assert {polled for polled in requests if not polled.startswith(ONCE)} == pauses_s.keys()
    for polled, pause_s in pauses_s.items():
        assert requests[polled] <= watched_s / pause_s + 2, polled  # one may be under way, one overdue
    page.unroute_all(behavior="ignoreErrors")
