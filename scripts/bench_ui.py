"""``make bench-ui``: measure the frame rate, script time and memory of the live pages against their budgets.

First, trace events are captured from a real bank under load while one of its leaders fails. They are then
replayed to each page by a proxy (:mod:`retelling`), which sends 20,000 events in 20 websocket frames each
second. The browser is headless and has no GPU, so a desktop browser does better.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from playwright.sync_api import Browser, CDPSession  # noqa: E402
from retelling import ReplayProxy  # noqa: E402

from tests.browser.bank import chromium, running_bank  # noqa: E402

FRAMES_PER_S = 20
EVENTS_PER_S = 20_000
EVENTS_MIN = 100
EVENTS_MAX = 20_000
LOAD_S = 8.0
SETTLE_S = 2.0
PAGES = (
    ("/", "Cluster"),
    ("/consensus/1/", "Consensus"),
    ("/shards/", "Shards"),
    ("/transactions/", "Transactions"),
)
FPS_MIN = 50.0
GAP_P95_MS_MAX = 34.0
SCRIPT_MS_MAX = 4.0
HEAP_GROWTH_PCT_MAX = 20.0
WAIT_MS = 60_000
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


class Row(NamedTuple):
    """One measurement and its target. If ``least`` is true, the target is a minimum; otherwise a maximum."""

    page: str
    name: str
    target: float
    value: float
    least: bool = False

    @property
    def met(self) -> bool:
        return self.value >= self.target if self.least else self.value <= self.target


def capture_events(browser: Browser, url: str) -> list[dict[str, Any]]:
    """Put the bank under load, force an election, and return the trace events that the site recorded.

    Transactions are traced step by step only while a page is open, so this opens one. The election is
    forced so that the mix of events does not depend on whether one happens by chance.
    """
    base, token = url.partition("/?")[0], url.partition("?token=")[2]
    context = browser.new_context(extra_http_headers={"Authorization": f"Token {token}"})
    page = context.new_page()
    page.goto(url)
    page.locator("#live[data-link=live]").wait_for()
    begun_us = time.time_ns() // 1_000
    environment = {**os.environ, "PAXOS_BANK_TOKEN": token}
    with subprocess.Popen(
        load_command(base), cwd=ROOT, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as loader:
        page.wait_for_timeout(LOAD_S / 2 * 1e3)
        clusters = context.request.get(f"{base}/api/clusters/").json()["results"]
        leader = clusters[0]["leader"]
        for path in (f"nodes/{leader}/fail/", "faults/heal/"):
            assert context.request.post(f"{base}/api/{path}").ok, path
            page.wait_for_timeout(SETTLE_S * 1e3)
    assert loader.returncode == 0, "the load failed"
    recordings = context.request.get(f"{base}/api/recordings/").json()["results"]
    run = next(recording["id"] for recording in recordings if recording["src"] == "live")
    answer = context.request.get(
        f"{base}/api/recordings/{run}/events", params={"from": begun_us, "limit": EVENTS_MAX}
    )
    events = [event for event in answer.json()["events"] if "q" in event]
    context.close()
    assert len(events) >= EVENTS_MIN, f"only {len(events)} events to replay"
    return events


def metrics(session: CDPSession) -> dict[str, float]:
    entries = session.send("Performance.getMetrics")["metrics"]
    return {entry["name"]: entry["value"] for entry in entries}


def heap_bytes(session: CDPSession) -> float:
    """The size of the JavaScript heap in bytes, after a garbage collection."""
    session.send("HeapProfiler.collectGarbage")
    return metrics(session)["JSHeapUsedSize"]


def measure(browser: Browser, url: str, path: str, title: str, options: argparse.Namespace) -> list[Row]:
    """Open a page through the replaying proxy at ``url``, and measure it."""
    context = browser.new_context(viewport={"width": 1280, "height": 900})
    page = context.new_page()
    page.set_default_timeout(WAIT_MS)
    page.goto(url)
    page.goto(url.partition("/?")[0] + path)
    page.locator("#live[data-link=live]").wait_for()
    session = context.new_cdp_session(page)
    session.send("Performance.enable")
    page.wait_for_timeout(SETTLE_S * 1e3)
    heap_before = heap_bytes(session)
    page.evaluate(RECORD_FRAME_GAPS_JS)
    before = metrics(session)
    page.wait_for_timeout(options.seconds * 1e3)
    after = metrics(session)
    gaps = sorted(page.evaluate("window.__gaps.slice(1)"))
    # Drop our own list of frame gaps, which would otherwise count as growth of the page's heap.
    page.evaluate("window.__gaps = null")
    script_ms = 1e3 * (after["ScriptDuration"] - before["ScriptDuration"]) / max(1, len(gaps))
    rows = [
        Row(title, "frames per second", FPS_MIN, 1e3 * len(gaps) / sum(gaps), least=True),
        Row(title, "95th percentile between frames, ms", GAP_P95_MS_MAX, gaps[int(0.95 * len(gaps))]),
        Row(title, "script time per frame, ms", SCRIPT_MS_MAX, script_ms),
    ]
    if options.heap:
        page.wait_for_timeout(options.heap * 1e3)
        heap_after = heap_bytes(session)
        grown = 100 * (heap_after / heap_before - 1)
        seconds = options.seconds + options.heap
        name = f"heap from {heap_before / 1e6:.1f} to {heap_after / 1e6:.1f} MB in {seconds:g} s, %"
        rows.append(Row(title, name, HEAP_GROWTH_PCT_MAX, grown))
    context.close()
    return rows


def load_command(site: str) -> list[str]:
    """The command that sends transfers for :data:`LOAD_S`."""
    command = [sys.executable, "manage.py", "bench", "--site", site]
    return [*command, "--duration", f"{LOAD_S:g}", "--clients", "20", "--cross-shard", "30", "--json"]


def main() -> int:
    """Measure the pages and print the results.

    A missed budget is reported, but the exit status is still 0.
    """
    parser = argparse.ArgumentParser(prog="make bench-ui", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="how long to measure each page (10)")
    parser.add_argument(
        "--heap", type=float, default=0.0, help="wait this many more seconds, then measure heap growth (off)"
    )
    parser.add_argument(
        "--page", action="append", choices=[title for _, title in PAGES], help="measure only this page"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    options = parser.parse_args()
    rows: list[Row] = []
    with (
        tempfile.TemporaryDirectory() as folder,
        running_bank(Path(folder) / "bank") as url,
        chromium() as browser,
    ):
        proxy = ReplayProxy(url, capture_events(browser, url), EVENTS_PER_S // FRAMES_PER_S, FRAMES_PER_S)
        with proxy.running():
            sign_in_url = proxy.url + url[url.index("/?") :]  # the same token, at the proxy's address
            for path, title in PAGES:
                if not options.page or title in options.page:
                    rows += measure(browser, sign_in_url, path, title, options)
    if options.json:
        print(json.dumps({"rows": [{**row._asdict(), "met": row.met} for row in rows]}))
        return 0
    print(f"{EVENTS_PER_S:,} events a second in {FRAMES_PER_S} frames")
    for row in rows:
        bound = f"{'≥' if row.least else '≤'} {row.target:g}"
        missed = "" if row.met else "  missed"
        print(f"{row.page:14}{row.name:42}{bound:>8}{row.value:10.1f}{row.value / row.target:8.2f}{missed}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
