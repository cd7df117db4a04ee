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
    " Account numbers on the other pages of the running bank link here. The page:\n\n"
    "* shows whether a node has a different balance from the others, and why;\n"
    "* charts the balance since the bank was last reset;\n"
    "* lists the account's transfers that the site has stored;\n"
    "* counts the changes that the site does not store (from benchmarks, batch requests and test sets), and"
    " draws them as dashed lines;\n"
    "* lists the clusters that have owned the account, and why it moved."
)


class Page(NamedTuple):
    """A page to capture.

    ``caption`` has the form "Title: description". In docs/pages.md, the title becomes a heading, and the
    description and ``extra_text`` follow it.
    """

    name: str
    path: str
    caption: str
    extra_text: str = ""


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
    cross_cluster_id = ""
    for number in range(ROUNDS):
        if number == ROUNDS // 2:
            site.post("nodes/4/fail/")
        if number == ROUNDS * 3 // 4:
            site.post("nodes/4/recover/")
        for base in (0, 3000, 6000):  # each cluster has 3,000 accounts
            body = {"sender": base + 21 + number, "receiver": base + 700 + number, "amount": 1 + number % 3}
            site.post("transactions/", body)
        cross_cluster_id = site.post(
            "transactions/", {"sender": 30 + number, "receiver": 7000 + number, "amount": 1}
        )["id"]
        time.sleep(ROUND_MS / 1e3)
    return cross_cluster_id


def prepare(site: Site) -> list[Page]:
    """Use each feature of the site once, and return the pages to capture."""
    bench = site.post("benchmarks/", {"preset": "communities", "duration": LOAD_S, "bank": "shown"})
    time.sleep(PLAN_AFTER_S)
    plan = site.post("redistributions/", {"dry_run": True, "wait_s": 60})
    plan = site.wait_for(f"redistributions/{plan['id']}/")
    if plan["status"] == "planned":
        site.post(f"redistributions/{plan['id']}/apply/")
        plan = site.wait_for(f"redistributions/{plan['id']}/")
    partition = site.post("partitions/?parts=3&name=groups.hgr", three_group_hypergraph())
    partition = site.wait_for(f"partitions/{partition['id']}/")
    bench = site.wait_for(f"benchmarks/{bench['id']}/")
    second_bench = site.post(
        "benchmarks/", {"preset": "high-throughput", "transactions": 40_000, "bank": "private"}
    )
    second_bench = site.wait_for(f"benchmarks/{second_bench['id']}/")
    verdict = site.post("verdicts/", {"kind": "simulation", "seed": 7})
    verdict = site.wait_for(f"verdicts/{verdict['id']}/")
    tests = site.post("testsets/", {"file": "course-testcases.csv"})
    site.post(f"testsets/{tests['id']}/next/")
    cross_cluster_id = send_traffic(site)
    run = next(row["id"] for row in site.get("recordings/")["results"] if row["src"] == "live")
    return [
        Page(
            "cluster",
            "/",
            "The Cluster page: the nodes and their messages, throughput, latency and recent events",
        ),
        Page("consensus", "/consensus/2/", "Consensus: each replica's log, Paxos messages, and elections"),
        Page(
            "transactions",
            "/transactions/",
            "Transactions: a form to send a transfer, and a list of recent transactions",
        ),
        Page(
            "transaction",
            f"/transactions/{cross_cluster_id}/",
            "A transaction: each step of a transfer across two clusters",
        ),
        Page(
            "account",
            "/accounts/21/",
            "An account: the account's balance on each node, and its history",
            ACCOUNT_PAGE_TEXT,
        ),
        Page("shards", "/shards/", "Shards: which cluster owns each account, and how busy the account is"),
        Page(
            "redistributions", "/redistributions/", "Redistributions: plans to move accounts between clusters"
        ),
        Page(
            "redistribution",
            f"/redistributions/{plan['id']}/",
            "A redistribution: the observed traffic, and the accounts that were chosen to move",
        ),
        Page(
            "partition",
            f"/partitions/{partition['id']}/",
            "A partition: an uploaded graph, divided into parts by the redistribution algorithm",
        ),
        Page(
            "benchmarks",
            "/benchmarks/",
            "Benchmarks: a form to start a benchmark, and a list of earlier runs",
        ),
        Page("benchmark", f"/benchmarks/{bench['id']}/", "A benchmark: the throughput and latency of a run"),
        Page(
            "compare",
            f"/benchmarks/compare/?run={bench['id']}&run={second_bench['id']}",
            "A comparison: two benchmark runs side by side",
        ),
        Page(
            "testsets",
            "/testsets/",
            "Test sets: run the test cases of a university course, or upload your own",
        ),
        Page(
            "testset", f"/testsets/{tests['id']}/", "A test set: the result of each command in one test case"
        ),
        Page("lab", "/lab/", "The lab: simulations, fault injection and guided scenarios"),
        Page(
            "scenario",
            "/lab/scenarios/kill-the-leader/",
            "A scenario: a guided experiment, on the running bank or on a temporary one",
        ),
        Page(
            "step",
            "/lab/step/?rule=earlier-values&moves=deliver+1-2+Accept,deliver+2-1+Accepted,stand+2",
            "Break Paxos: remove a rule, then deliver each message by hand",
        ),
        Page("verdict", f"/lab/{verdict['id']}/", "A simulation: the result of one run"),
        Page(
            "report",
            "/report/",
            "The report: a university course's results form, filled in for its fifteen test cases",
        ),
        Page("recordings", "/recordings/", "Recordings: save, download or upload the bank's events"),
        Page(
            "recording",
            f"/recordings/{run}/",
            "A recording: play back the recorded events, or step through them",
        ),
        Page(
            "recorded-map",
            f"/recordings/{run}/?t={now_us()}#map",
            "A recorded shard map: which cluster owned each account at the selected time",
        ),
        Page(
            "recorded-transaction",
            f"/recordings/{run}/?tx={cross_cluster_id}#steps",
            "A recorded transaction: the steps of one transaction, rebuilt from a recording",
        ),
        Page("help", "/help/", "Help: symbols, terms and keyboard shortcuts"),
    ]


def three_group_hypergraph() -> str:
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
        "These screenshots show every page of Paxos Bank's site in the light and dark themes.",
        "Each was taken at two widths, 1,280 and 390 pixels.",
        "To try the pages yourself, [run a bank](howto/run.md).",
        "",
        "`make screenshots` generates the pictures and this file (`scripts/screenshots.py`).",
    ]
    for entry in pages:
        title, _, description = entry.caption.partition(": ")
        lines += ["", f"## {title}", "", f"{description[0].upper()}{description[1:]}.{entry.extra_text}", ""]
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
