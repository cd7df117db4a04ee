"""Whatever a page shows as the present is true, also after actions in an order that nobody has rehearsed."""

import secrets
from pathlib import Path

import pytest
from playwright.sync_api import Browser

from tests.browser.conftest import CONTROL_TRACKER
from tests.browser.walk.walk import Walk


@pytest.mark.timeout(400)
def test_a_short_walk_meets_no_contradiction(browser: Browser, tmp_path: Path) -> None:
    walk = Walk(seed=3)
    walk.run(browser, tmp_path, count=6)
    assert not walk.findings, walk


@pytest.mark.controls
@pytest.mark.timeout(900)
def test_a_fresh_walk_meets_no_contradiction(browser, tmp_path, monkeypatch):
    # Which controls it meets is chance, so they count neither as seen nor as used.
    monkeypatch.setattr(CONTROL_TRACKER, "keys_by_status", {"seen": set(), "used": set()})
    walk = Walk(seed=secrets.randbelow(10**9))
    walk.run(browser, tmp_path, count=30)
    assert not walk.findings, walk
