"""The time line of a move whose source loses its leader while the site stands still."""

import itertools
import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.browser.bank import write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.process.growing import supervisor_status
from tests.process.served import runbank, until
from tests.process.test_move_costs import begin_move, ended

pytestmark = [pytest.mark.alone, pytest.mark.timeout(300)]
STALL_S = 6
WAIT_MS = 60_000


def test_times_and_marks_are_those_of_the_nodes(browser: Browser, tmp_path: Path) -> None:
    """The batch is rolled back at a cut, and cannot end before the heal. Meanwhile its leader is killed."""
    folder = tmp_path / "bank"
    with runbank(folder, *write_long_timeout_config(tmp_path / "bank.yaml", accounts=90)) as bank:

        def events(kind):
            (recording,) = bank.rest("GET", "recordings/")[1]["results"]
            return bank.rest("GET", f"recordings/{recording['id']}/events?kinds={kind}")[1]["events"]

        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "every cluster has a leader")
        visitor = Visitor(browser, bank.url, viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
        visitor.sign_in()
        for node, peer in itertools.product((1, 2, 3), (4, 5, 6)):
            assert bank.rest("POST", "links/", {"from": node, "to": peer, "cut": True})[0] == 200
        page, url = visitor.page, begin_move(bank, 5, 2)
        page.goto(f"/{url}")
        expect(page.locator("[data-caption]")).to_contain_text("wait for cluster 2 to drop", timeout=WAIT_MS)
        (froze,), (freed,) = events("mig.start"), until(lambda: events("mig.abort"), "the rollback is told")
        leader, site = freed["n"], bank.site_pid()
        with ThreadPoolExecutor() as pool:  # this thread has Playwright's event loop
            leader_pid = pool.submit(supervisor_status, folder).result()["nodes"][str(leader)]["pid"]

        os.kill(site, signal.SIGSTOP)
        try:
            os.kill(leader_pid, signal.SIGKILL)
            killed_us = time.time_ns() // 1_000
            time.sleep(STALL_S)
        finally:
            os.kill(site, signal.SIGCONT)
        until(lambda: bank.rest("POST", "faults/heal/")[0] == 200, "the links are healed")
        batch = until(lambda: ended(bank, url), "the move ends")["batches"][0]

        # The batch begins with the proposal of its freeze, and the event comes one round later.
        assert batch["began_us"] < batch["frozen_us"] < froze["ts"]
        assert batch["frozen_us"] + 1_000 * batch["took_ms"] <= freed["ts"] + 1_000
        assert batch["took_ms"] >= 300
        marks = {
            mark["text"]: mark["at_us"] for mark in bank.rest("GET", f"{url}timeline/")[1]["marks"][::-1]
        }
        elected_us = min(at for text, at in marks.items() if re.fullmatch("node [123] elected", text))
        assert marks[f"node {leader} down"] < min(elected_us, killed_us + 1_000_000)

        page.goto(f"/{url}?batch=0")
        expect(page.locator(".timeline-batch")).to_contain_text(re.compile(r"frozen for .* then rolled back"))
        expect(page.locator("#timeline")).to_contain_text(re.compile(f"node {leader} down.*elected"))
        expect(page.locator("[data-f=p99]")).not_to_contain_text("–")
        visitor.close()
