"""``make bench-ui``: measure the frame rate, script time and memory of the live pages against their budgets.

The script first captures trace events from a real bank that is under load while one of its leaders fails.
A proxy (:mod:`retelling`) then replays them to each page at 4,000 events per second, in 20 websocket messages
per second; a real page gets at most 1,200. Then it redistributes, and measures the map while it plays some
6,000 moves again.
The browser is headless and has no GPU, so expect better results in a desktop browser.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple

from playwright.sync_api import Browser, CDPSession, Page

from benchmarks.retelling import ReplayProxy
from consensus.percentiles import percentile
from tests.browser.bank import chromium, running_bank

ROOT = Path(__file__).resolve().parents[1]
WEBSOCKET_MESSAGES_PER_S = 20
EVENTS_PER_S = 4_000
CAPTURED_EVENTS_MIN = 100
CAPTURED_EVENTS_MAX = 20_000
LOAD_DURATION_S = 8.0
SETTLE_S = 2.0
"""The wait after opening a page, and after injecting or healing a fault."""
PAGES = (
    ("/", "the stage"),
    ("/?view=messages", "the messages"),
    ("/?view=log", "the log"),
    ("/shards/", "Shards"),
    ("/transactions/", "Transactions"),
)
FLIGHT = "Flight"
FLIGHT_S = 8.0
REDISTRIBUTION_TIMEOUT_MS = 600_000

# The budgets. A frame gap is the time between two animation frames.
FPS_MIN = 50.0
FRAME_GAP_P95_MS_MAX = 34.0
SCRIPT_MS_PER_FRAME_MAX = 4.0
HEAP_GROWTH_PCT_MAX = 20.0

HEAP_READINGS = 10
PAGE_TIMEOUT_MS = 60_000
RECORD_FRAME_GAPS_JS = """() => {
  window.__gaps = [];
  let last = performance.now();
  const tick = (now) => {
    if (window.__gaps === null) return;
    window.__gaps.push(now - last);
    last = now;
    requestAnimationFrame(tick);
  };
  requestAnimationFrame(tick);
}"""


class Measurement(NamedTuple):
    """One measurement and its target.

    ``least`` means "at least": if it is true, the target is a minimum. Otherwise the target is a maximum.
    """

    page: str
    name: str
    target: float
    value: float
    least: bool = False

    @property
    def meets_target(self) -> bool:
        return self.value >= self.target if self.least else self.value <= self.target


def capture_events(browser: Browser, url: str) -> list[dict[str, Any]]:
    """Put the bank under load, force an election, and return the trace events that the site recorded.

    ``url`` is the site's sign-in URL, which ends in ``/?token=...``.

    The function opens a page, because transactions are traced step by step only while a page is open. It
    forces the election so that the mix of events does not depend on whether an election happens by chance.
    """
    site_url, token = url.partition("/?")[0], url.partition("?token=")[2]
    context = browser.new_context(extra_http_headers={"Authorization": f"Token {token}"})
    page = context.new_page()
    page.goto(url)
    page.locator("#live[data-link=live]").wait_for()
    load_started_us = time.time_ns() // 1_000
    environment = {**os.environ, "PAXOS_BANK_TOKEN": token}
    with subprocess.Popen(
        build_load_command(site_url),
        cwd=ROOT,
        env=environment,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as load_process:
        page.wait_for_timeout(LOAD_DURATION_S / 2 * 1e3)
        clusters = context.request.get(f"{site_url}/api/clusters/").json()["results"]
        leader = clusters[0]["leader"]
        for path in (f"nodes/{leader}/fail/", "faults/heal/"):
            assert context.request.post(f"{site_url}/api/{path}").ok, path
            page.wait_for_timeout(SETTLE_S * 1e3)
    assert load_process.returncode == 0, "the load failed"
    recordings = context.request.get(f"{site_url}/api/recordings/").json()["results"]
    live_recording_id = next(recording["id"] for recording in recordings if recording["src"] == "live")
    response = context.request.get(
        f"{site_url}/api/recordings/{live_recording_id}/events",
        params={"from": load_started_us, "limit": CAPTURED_EVENTS_MAX},
    )
    # Keep the entries that have a sequence number ("q").
    events = [event for event in response.json()["events"] if "q" in event]
    context.close()
    assert len(events) >= CAPTURED_EVENTS_MIN, f"only {len(events)} events to replay"
    return events


def read_metrics(session: CDPSession) -> dict[str, float]:
    """Chromium's performance counters, by name."""
    entries = session.send("Performance.getMetrics")["metrics"]
    return {entry["name"]: entry["value"] for entry in entries}


def heap_bytes(session: CDPSession) -> float:
    """The bytes that the page's scripts hold on to.

    The page runs on between a garbage collection and the reading, and may make megabytes of garbage
    meanwhile. That can only add, so the smallest of several readings counts.
    """
    readings = []
    for _ in range(HEAP_READINGS):
        session.send("HeapProfiler.collectGarbage")
        readings.append(read_metrics(session)["JSHeapUsedSize"])
    return min(readings)


def measure(
    browser: Browser, url: str, path: str, title: str, options: argparse.Namespace
) -> list[Measurement]:
    """Open the page at ``path`` and measure it. ``url`` is the sign-in URL at the proxy's address."""
    context = browser.new_context(viewport={"width": 1280, "height": 900})
    page = context.new_page()
    page.set_default_timeout(PAGE_TIMEOUT_MS)
    page.goto(url)  # signs in
    proxy_url = url.partition("/?")[0]
    page.goto(proxy_url + path)
    page.locator("#live[data-link=live]").wait_for()
    session = context.new_cdp_session(page)
    session.send("Performance.enable")
    page.wait_for_timeout(SETTLE_S * 1e3)
    heap_before = heap_bytes(session)
    measurements = measure_frames(page, session, title, options.seconds)
    heap_wait_s = options.heap
    if heap_wait_s:
        page.wait_for_timeout(heap_wait_s * 1e3)
        heap_after = heap_bytes(session)
        growth_pct = 100 * (heap_after / heap_before - 1)
        seconds = options.seconds + heap_wait_s
        name = f"heap from {heap_before / 1e6:.1f} to {heap_after / 1e6:.1f} MB in {seconds:g} s, %"
        measurements.append(Measurement(title, name, HEAP_GROWTH_PCT_MAX, growth_pct))
    context.close()
    return measurements


def measure_frames(page: Page, session: CDPSession, title: str, seconds: float) -> list[Measurement]:
    page.evaluate(RECORD_FRAME_GAPS_JS)
    metrics_before = read_metrics(session)
    page.wait_for_timeout(seconds * 1e3)
    metrics_after = read_metrics(session)
    frame_gaps_ms = sorted(page.evaluate("window.__gaps.slice(1)"))
    # Drop our own list of frame gaps, which would otherwise count as growth of the page's heap.
    page.evaluate("window.__gaps = null")
    script_total_s = metrics_after["ScriptDuration"] - metrics_before["ScriptDuration"]
    script_ms = 1e3 * script_total_s / max(1, len(frame_gaps_ms))
    frames_per_s = 1e3 * len(frame_gaps_ms) / sum(frame_gaps_ms)
    gap_p95_ms = percentile(frame_gaps_ms, 95)
    return [
        Measurement(title, "frames per second", FPS_MIN, frames_per_s, least=True),
        Measurement(title, "95th percentile between frames, ms", FRAME_GAP_P95_MS_MAX, gap_p95_ms),
        Measurement(title, "script time per frame, ms", SCRIPT_MS_PER_FRAME_MAX, script_ms),
    ]


def measure_flight(browser: Browser, url: str) -> list[Measurement]:
    """The moves are played again, when the load that would take both cores from the browser is over."""
    page = browser.new_context(viewport={"width": 1280, "height": 900}).new_page()
    page.goto(url)
    page.get_by_role("button", name="Redistribute").click()
    page.locator("[data-picture][data-state=result]").wait_for(timeout=REDISTRIBUTION_TIMEOUT_MS)
    page.locator("[data-phase]", has_text="Plan").click()
    page.wait_for_timeout(SETTLE_S * 1e3)
    session = page.context.new_cdp_session(page)
    session.send("Performance.enable")
    page.locator("[data-phase]", has_text="Move").click()
    measurements = measure_frames(page, session, FLIGHT, FLIGHT_S)
    page.context.close()
    return measurements


def build_load_command(site_url: str) -> list[str]:
    """The command that sends transfers for :data:`LOAD_DURATION_S`."""
    command = [sys.executable, "manage.py", "bench", "--site", site_url]
    return [
        *command,
        "--duration",
        f"{LOAD_DURATION_S:g}",
        "--clients",
        "20",
        "--cross-shard",
        "30",
        "--json",
    ]


def main() -> int:
    """Measure the pages and print the results.

    A missed budget is reported, but the exit status is still 0.
    """
    parser = argparse.ArgumentParser(prog="make bench-ui", description=__doc__)
    parser.add_argument(
        "--seconds", type=float, default=10.0, help="how long to measure each page (default: 10)"
    )
    parser.add_argument(
        "--heap",
        type=float,
        default=0.0,
        help="wait this many more seconds, then measure heap growth (default: off)",
    )
    parser.add_argument(
        "--page",
        action="append",
        choices=[*(title for _, title in PAGES), FLIGHT],
        help="measure only this page",
    )
    parser.add_argument(
        "--events",
        type=int,
        default=EVENTS_PER_S,
        help="events a second for each page (default: %(default)s)",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    options = parser.parse_args()
    if options.events < WEBSOCKET_MESSAGES_PER_S:
        parser.error(f"--events: must be at least {WEBSOCKET_MESSAGES_PER_S}, one for each websocket message")
    measurements: list[Measurement] = []
    pages = [(path, title) for path, title in PAGES if not options.page or title in options.page]
    with tempfile.TemporaryDirectory() as folder, chromium() as browser:
        if pages:
            with running_bank(Path(folder) / "bank") as url:
                events, per_message = capture_events(browser, url), options.events // WEBSOCKET_MESSAGES_PER_S
                proxy = ReplayProxy(url, events, per_message, WEBSOCKET_MESSAGES_PER_S)
                with proxy.running():
                    sign_in_url = proxy.url + url[url.index("/?") :]  # the same token, at the proxy's address
                    for path, title in pages:
                        measurements += measure(browser, sign_in_url, path, title, options)
        if not options.page or FLIGHT in options.page:
            # The first bank has seen enough uniform traffic to refuse a plan.
            with running_bank(Path(folder) / "new") as url:
                measurements += measure_flight(browser, url)
    if options.json:
        rows = [{**measurement._asdict(), "met": measurement.meets_target} for measurement in measurements]
        print(json.dumps({"rows": rows}))
        return 0
    print(f"{options.events:,} events a second in {WEBSOCKET_MESSAGES_PER_S} websocket messages")
    for measurement in measurements:
        bound = f"{'≥' if measurement.least else '≤'} {measurement.target:g}"
        missed_note = "" if measurement.meets_target else "  missed"
        ratio = measurement.value / measurement.target
        label = f"{measurement.page:14}{measurement.name:42}"
        print(f"{label}{bound:>8}{measurement.value:10.1f}{ratio:8.2f}{missed_note}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
