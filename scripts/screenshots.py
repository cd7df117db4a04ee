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

IMAGES_DIR = ROOT / "docs" / "images"
PAGES_SUBFOLDER = "pages"
WIDE = {"width": 1280, "height": 900}
NARROW = {"width": 390, "height": 844}
THEMES = ("light", "dark")
JPEG_QUALITY = 80
BROWSER_TIMEOUT_MS = 30_000
JOB_TIMEOUT_S = 180
LIVE_DATA_WAIT_MS = 1_500
"""How long to wait after loading a page, so that its charts have some live data."""
REDRAW_WAIT_MS = 500
"""How long to wait for the page to redraw after a change of width or theme."""
TRANSFER_ROUNDS = 40
ROUND_PAUSE_MS = 300
"""The pause between rounds of transfers. All rounds together fill the charts and feeds with 12 s of data."""
BENCHMARK_S = 50
"""The duration of the first benchmark, which provides the traffic for a redistribution of accounts."""
PLAN_AFTER_S = 12
"""How long that benchmark runs before the redistribution is planned. It keeps running afterwards."""
ALSO_AS_PNG = ("cluster-light", "consensus-light", "transactions-light")
"""Screenshots that are also saved as PNG files, for use in other pages of the documentation."""
FAILING_NODE = 4
"""A cluster's leader, which is made to fail during the transfers."""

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
        self.base_url, _, token = url.partition("/?token=")
        self._request = request
        self._headers = {"Authorization": f"Token {token}"}

    def get(self, path: str) -> Any:
        response = self._request.get(f"{self.base_url}/api/{path}", headers=self._headers)
        assert response.ok, (path, response.text())
        return response.json()

    def post(self, path: str, body: Any = None) -> Any:
        response = self._request.post(
            f"{self.base_url}/api/{path}", headers=self._headers, data=body, timeout=JOB_TIMEOUT_S * 1e3
        )
        assert response.ok, (path, response.text())
        return response.json() if response.text() else None

    def wait_for_job(self, path: str) -> Any:
        """Poll the job at ``path`` until it has finished, and return its final state."""
        deadline = time.monotonic() + JOB_TIMEOUT_S
        while (job := self.get(path))["status"] in ("queued", "planning", "running"):
            assert time.monotonic() < deadline, job
            time.sleep(0.5)
        return job


def send_traffic(site: Site) -> str:
    """Send transfers while a leader fails and recovers. Returns the id of a cross-cluster transfer."""
    cross_cluster_id = ""
    for round_number in range(TRANSFER_ROUNDS):
        if round_number == TRANSFER_ROUNDS // 2:
            site.post(f"nodes/{FAILING_NODE}/fail/")
        if round_number == TRANSFER_ROUNDS * 3 // 4:
            site.post(f"nodes/{FAILING_NODE}/recover/")
        for account_offset in (0, 3000, 6000):  # each cluster has 3,000 accounts
            sender = account_offset + 21 + round_number
            receiver = account_offset + 700 + round_number
            amount = 1 + round_number % 3
            site.post("transactions/", {"sender": sender, "receiver": receiver, "amount": amount})
        cross_cluster_id = site.post(
            "transactions/", {"sender": 30 + round_number, "receiver": 7000 + round_number, "amount": 1}
        )["id"]
        time.sleep(ROUND_PAUSE_MS / 1e3)
    return cross_cluster_id


def fill_site(site: Site) -> list[Page]:
    """Use each feature of the site once, and return the pages to capture."""
    # The bank "shown" is the one that the site displays. A "private" bank is started for one job only.
    bench = site.post("benchmarks/", {"preset": "communities", "duration": BENCHMARK_S, "bank": "shown"})
    time.sleep(PLAN_AFTER_S)
    plan = site.post("redistributions/", {"dry_run": True, "wait_s": 60})
    plan = site.wait_for_job(f"redistributions/{plan['id']}/")
    if plan["status"] == "planned":
        site.post(f"redistributions/{plan['id']}/apply/")
        plan = site.wait_for_job(f"redistributions/{plan['id']}/")
    partition = site.post("partitions/?parts=3&name=groups.hgr", three_group_hypergraph())
    partition = site.wait_for_job(f"partitions/{partition['id']}/")
    bench = site.wait_for_job(f"benchmarks/{bench['id']}/")
    second_bench = site.post(
        "benchmarks/", {"preset": "high-throughput", "transactions": 40_000, "bank": "private"}
    )
    second_bench = site.wait_for_job(f"benchmarks/{second_bench['id']}/")
    # A verdict is the result of a run in the lab, here a simulation.
    verdict = site.post("verdicts/", {"kind": "simulation", "seed": 7})
    verdict = site.wait_for_job(f"verdicts/{verdict['id']}/")
    test_set = site.post("testsets/", {"file": "course-testcases.csv"})
    site.post(f"testsets/{test_set['id']}/next/")
    cross_cluster_id = send_traffic(site)
    live_recording_id = next(row["id"] for row in site.get("recordings/")["results"] if row["src"] == "live")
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
            "testset",
            f"/testsets/{test_set['id']}/",
            "A test set: the result of each command in one test case",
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
            f"/recordings/{live_recording_id}/",
            "A recording: play back the recorded events, or step through them",
        ),
        Page(
            "recorded-map",
            f"/recordings/{live_recording_id}/?t={now_us()}#map",
            "A recorded shard map: which cluster owned each account at the selected time",
        ),
        Page(
            "recorded-transaction",
            f"/recordings/{live_recording_id}/?tx={cross_cluster_id}#steps",
            "A recorded transaction: the steps of one transaction, rebuilt from a recording",
        ),
        Page("help", "/help/", "Help: symbols, terms and keyboard shortcuts"),
    ]


def three_group_hypergraph() -> str:
    """A hypergraph in hMETIS format: three groups of 30 vertices, with many edges inside and few between."""
    rng = random.Random(1)
    edges = [rng.sample(range(start, start + 30), 2) for start in (1, 31, 61) for _ in range(90)]
    edges += [rng.sample(range(1, 91), 2) for _ in range(12)]
    header = f"{len(edges)} 90"  # the numbers of edges and vertices
    return "\n".join([header, *(f"{first} {second}" for first, second in edges)])


def now_us() -> int:
    """The current time in UTC microseconds. As a position in a recording in progress, it selects the end."""
    return time.time_ns() // 1_000


def take_screenshots(browser: Browser, url: str) -> list[Page]:
    """Capture every page in each width and theme, and return the pages."""
    context = browser.new_context(viewport=WIDE, reduced_motion="reduce")  # type: ignore[arg-type]
    tab = context.new_page()
    tab.set_default_timeout(BROWSER_TIMEOUT_MS)
    tab.goto(url)
    site = Site(url, context.request)
    pages = fill_site(site)
    for page in pages:
        tab.goto(f"{site.base_url}{page.path}")
        tab.locator("main h1").wait_for()
        tab.wait_for_timeout(LIVE_DATA_WAIT_MS)
        for size in (WIDE, NARROW):
            tab.set_viewport_size(size)  # type: ignore[arg-type]
            for theme in THEMES:
                tab.emulate_media(color_scheme=theme)  # type: ignore[arg-type]
                tab.wait_for_timeout(REDRAW_WAIT_MS)
                path = IMAGES_DIR / PAGES_SUBFOLDER / f"{page.name}-{theme}-{size['width']}.jpg"
                tab.screenshot(path=path, type="jpeg", quality=JPEG_QUALITY)
                name = f"{page.name}-{theme}"
                if name in ALSO_AS_PNG and size is WIDE:
                    tab.screenshot(path=IMAGES_DIR / f"{name}.png")
                print(path.relative_to(ROOT), flush=True)
        tab.set_viewport_size(WIDE)  # type: ignore[arg-type]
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
    for page in pages:
        title, _, description = page.caption.partition(": ")
        lines += ["", f"## {title}", "", f"{description[0].upper()}{description[1:]}.{page.extra_text}", ""]
        lines += [f"![{page.caption}]({image_link(page, 'light', 1280)})", ""]
        lines += ["| dark | narrow | narrow, dark |", "|---|---|---|"]
        cells = (("dark", 1280), ("light", 390), ("dark", 390))
        row = " | ".join(
            f"![{page.caption}; {theme}, {width}]({image_link(page, theme, width)})" for theme, width in cells
        )
        lines.append(f"| {row} |")
    (ROOT / "docs" / "pages.md").write_text("\n".join(lines) + "\n", encoding="utf-8")


def image_link(page: Page, theme: str, width: int) -> str:
    return f"images/{PAGES_SUBFOLDER}/{page.name}-{theme}-{width}.jpg"


def main() -> None:
    """Start a bank, take the screenshots and write docs/pages.md."""
    (IMAGES_DIR / PAGES_SUBFOLDER).mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory() as folder,
        running_bank(Path(folder) / "bank", "--balance", "100000") as url,
        chromium() as browser,
    ):
        write_index(take_screenshots(browser, url))


if __name__ == "__main__":
    main()
