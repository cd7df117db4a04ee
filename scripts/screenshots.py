"""Take the screenshots in docs/images, and write docs/pages.md, which shows them.

The script starts a bank and uses each feature once, so that every page has content. It then captures each
page in the light and dark themes, 1,280 and 390 pixels wide.
"""

from __future__ import annotations

import random
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from playwright.sync_api import APIRequestContext, Browser  # noqa: E402

from tests.browser.bank import chromium, running_bank  # noqa: E402

IMAGES = ROOT / "docs" / "images"
FOLDER = "pages"
WIDE = {"width": 1280, "height": 900}
NARROW = {"width": 390, "height": 844}
THEMES = ("light", "dark")
QUALITY = 80
WAIT_MS = 30_000
JOB_TIMEOUT_S = 180
LIVE_MS = 1_500
"""How long to wait after loading a page, so that its charts have some live data."""
SETTLE_MS = 500
"""How long to wait for the page to redraw after a change of width or theme."""
ROUNDS = 40
ROUND_MS = 300
"""The pause between rounds of transfers. All rounds together fill the charts and feeds with 12 s of data."""
LOAD_S = 50
"""The duration of the "communities" benchmark.

After ``PLAN_AFTER_S`` there is enough traffic for a redistribution, which runs while the load continues.
"""
PLAN_AFTER_S = 12
ALSO_AS_PNG = ("cluster-light", "consensus-light", "transactions-light")
"""Screenshots that are also saved as PNG files, for use in other pages of the documentation."""


ACCOUNT_PAGE_TEXT = (
    " Every account number on a live page leads there. It says which node differs and why, draws the balance"
    " since the last reset, and lists the transfers that the site keeps. Changes that it does not keep (of"
    " benchmarks, batches, test sets) are counted and drawn dashed. Below are the account's clusters, and"
    " why it moved."
)


class Page(NamedTuple):
    """A page to capture. ``more`` is extra text that follows the caption in docs/pages.md."""

    name: str
    path: str
    caption: str
    more: str = ""


class Site:
    """A REST client for the running site."""

    def __init__(self, url: str, request: APIRequestContext) -> None:
        self.base, _, token = url.partition("/?token=")
        self._request = request
        self._headers = {"Authorization": f"Token {token}"}

    def get(self, path: str) -> Any:
        answer = self._request.get(f"{self.base}/api/{path}", headers=self._headers)
        assert answer.ok, (path, answer.text())
        return answer.json()

    def post(self, path: str, body: Any = None) -> Any:
        answer = self._request.post(
            f"{self.base}/api/{path}", headers=self._headers, data=body, timeout=JOB_TIMEOUT_S * 1e3
        )
        assert answer.ok, (path, answer.text())
        return answer.json() if answer.text() else None

    def wait_for(self, path: str) -> Any:
        """Poll the job at ``path`` until it has finished, and return its final state."""
        deadline = time.monotonic() + JOB_TIMEOUT_S
        while (job := self.get(path))["status"] in ("queued", "planning", "running"):
            assert time.monotonic() < deadline, job
            time.sleep(0.5)
        return job


def send_traffic(site: Site) -> str:
    """Send transfers while a leader fails and recovers. Returns the id of a cross-cluster transfer."""
    crossing = ""
    for number in range(ROUNDS):
        if number == ROUNDS // 2:
            site.post("nodes/4/fail/")
        if number == ROUNDS * 3 // 4:
            site.post("nodes/4/recover/")
        for first in (0, 3000, 6000):
            body = {"sender": first + 21 + number, "receiver": first + 700 + number, "amount": 1 + number % 3}
            site.post("transactions/", body)
        crossing = site.post(
            "transactions/", {"sender": 30 + number, "receiver": 7000 + number, "amount": 1}
        )["id"]
        time.sleep(ROUND_MS / 1e3)
    return crossing


def prepare(site: Site) -> list[Page]:
    """Use each feature of the site once, and return the pages to capture."""
    bench = site.post("benchmarks/", {"preset": "communities", "duration": LOAD_S, "bank": "shown"})
    time.sleep(PLAN_AFTER_S)
    plan = site.wait_for(
        f"redistributions/{site.post('redistributions/', {'dry_run': True, 'wait_s': 60})['id']}/"
    )
    if plan["status"] == "planned":
        site.post(f"redistributions/{plan['id']}/apply/")
        plan = site.wait_for(f"redistributions/{plan['id']}/")
    graph = site.wait_for(f"partitions/{site.post('partitions/?parts=3&name=groups.hgr', groups())['id']}/")
    bench = site.wait_for(f"benchmarks/{bench['id']}/")
    other = site.post("benchmarks/", {"preset": "high-throughput", "transactions": 40_000, "bank": "private"})
    other = site.wait_for(f"benchmarks/{other['id']}/")
    verdict = site.post("verdicts/", {"kind": "simulation", "seed": 7})
    verdict = site.wait_for(f"verdicts/{verdict['id']}/")
    tests = site.post("testsets/", {"file": "course-testcases.csv"})
    site.post(f"testsets/{tests['id']}/next/")
    crossing = send_traffic(site)
    run = next(row["id"] for row in site.get("recordings/")["results"] if row["src"] == "live")
    return [
        Page(
            "cluster",
            "/",
            "The Cluster page: nodes, messages, figures, what happened; scenarios and a transfer",
        ),
        Page(
            "consensus", "/consensus/2/", "Consensus: slots by replica, messages in space and time, ballots"
        ),
        Page(
            "transactions",
            "/transactions/",
            "Transactions: a form that says what a transfer will touch, and a list",
        ),
        Page("transaction", f"/transactions/{crossing}/", "A transaction across two clusters, step by step"),
        Page(
            "account",
            "/accounts/21/",
            "An account: its balance on each node, and what changed it",
            ACCOUNT_PAGE_TEXT,
        ),
        Page("shards", "/shards/", "Shards: every account by cluster and heat, and over time"),
        Page("redistributions", "/redistributions/", "Redistributions: which accounts should move"),
        Page(
            "redistribution",
            f"/redistributions/{plan['id']}/",
            "A redistribution, from the traffic to the moves",
        ),
        Page("partition", f"/partitions/{graph['id']}/", "A graph from a file, divided into parts"),
        Page("benchmarks", "/benchmarks/", "Benchmarks: every parameter in a form, and the runs"),
        Page("benchmark", f"/benchmarks/{bench['id']}/", "One benchmark, live and afterwards"),
        Page(
            "compare",
            f"/benchmarks/compare/?run={bench['id']}&run={other['id']}",
            "Two benchmarks over each other",
        ),
        Page("testsets", "/testsets/", "Test sets: the course's files and one's own"),
        Page("testset", f"/testsets/{tests['id']}/", "A test set, command by command"),
        Page("lab", "/lab/", "The lab: simulations, verification, scenarios"),
        Page(
            "scenario",
            "/lab/scenarios/kill-the-leader/",
            "A scenario before it starts: on the live bank, or on one of its own",
        ),
        Page(
            "step",
            "/lab/step/?rule=earlier-values&moves=deliver+1-2+Accept,deliver+2-1+Accepted,stand+2",
            "Break Paxos: deliver each message by hand, with a rule taken away",
        ),
        Page("verdict", f"/lab/{verdict['id']}/", "The result of a simulated run"),
        Page("report", "/report/", "The course's fifteen cases, filled in"),
        Page("recordings", "/recordings/", "Recordings: save, download, upload"),
        Page("recording", f"/recordings/{run}/", "A recording, played and stepped through"),
        Page(
            "recorded-map",
            f"/recordings/{run}/?t={now_us()}#map",
            "Who owned which account: the map of a recording, at its clock's moment",
        ),
        Page(
            "recorded-transaction",
            f"/recordings/{run}/?tx={crossing}#steps",
            "A transaction of a recording, from its events alone",
        ),
        Page("help", "/help/", "Help: what the signs mean, the words, the keys"),
    ]


def groups() -> str:
    """An hMETIS hypergraph: three groups of 30 vertices, with many nets inside and few between them."""
    rng = random.Random(1)
    nets = [rng.sample(range(first, first + 30), 2) for first in (1, 31, 61) for _ in range(90)]
    nets += [rng.sample(range(1, 91), 2) for _ in range(12)]
    return "\n".join([f"{len(nets)} 90", *(f"{first} {second}" for first, second in nets)])


def now_us() -> int:
    """The current time in UTC microseconds. In a recording that is still running, this selects its end."""
    return time.time_ns() // 1_000


def take_screenshots(browser: Browser, url: str) -> list[Page]:
    """Capture every page in each width and theme, and return the pages."""
    context = browser.new_context(viewport=WIDE, reduced_motion="reduce")  # type: ignore[arg-type]
    page = context.new_page()
    page.set_default_timeout(WAIT_MS)
    page.goto(url)
    site = Site(url, context.request)
    pages = prepare(site)
    for entry in pages:
        page.goto(f"{site.base}{entry.path}")
        page.locator("main h1").wait_for()
        page.wait_for_timeout(LIVE_MS)
        for size in (WIDE, NARROW):
            page.set_viewport_size(size)  # type: ignore[arg-type]
            for theme in THEMES:
                page.emulate_media(color_scheme=theme)  # type: ignore[arg-type]
                page.wait_for_timeout(SETTLE_MS)
                path = IMAGES / FOLDER / f"{entry.name}-{theme}-{size['width']}.jpg"
                page.screenshot(path=path, type="jpeg", quality=QUALITY)
                name = f"{entry.name}-{theme}"
                if name in ALSO_AS_PNG and size is WIDE:
                    page.screenshot(path=IMAGES / f"{name}.png")
                print(path.relative_to(ROOT), flush=True)
        page.set_viewport_size(WIDE)  # type: ignore[arg-type]
    context.close()
    return pages


def write_index(pages: list[Page]) -> None:
    """Write docs/pages.md, which shows all screenshots."""
    lines = [
        "# The pages",
        "",
        "Every page of a running bank, light and dark, 1,280 and 390 pixels wide, by `make screenshots`.",
    ]
    for entry in pages:
        lines += ["", f"## {entry.caption.partition(':')[0]}", "", f"{entry.caption}.{entry.more}", ""]
        lines += [f"![{entry.caption}]({picture_of(entry, 'light', 1280)})", ""]
        lines += ["| dark | narrow | narrow, dark |", "|---|---|---|"]
        cells = (("dark", 1280), ("light", 390), ("dark", 390))
        row = " | ".join(
            f"![{entry.caption}; {theme}, {width}]({picture_of(entry, theme, width)})"
            for theme, width in cells
        )
        lines.append(f"| {row} |")
    (ROOT / "docs" / "pages.md").write_text("\n".join(lines) + "\n", encoding="utf-8")


def picture_of(entry: Page, theme: str, width: int) -> str:
    return f"images/{FOLDER}/{entry.name}-{theme}-{width}.jpg"


def main() -> None:
    """Start a bank, take the screenshots and write docs/pages.md."""
    (IMAGES / FOLDER).mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory() as folder,
        running_bank(Path(folder) / "bank", "--balance", "100000") as url,
        chromium() as browser,
    ):
        write_index(take_screenshots(browser, url))


if __name__ == "__main__":
    main()
