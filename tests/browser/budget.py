"""How much script a page may load."""

import gzip
import re

from playwright.sync_api import Page

from tests.browser.bank import ROOT

SCRIPT_BYTES_MAX = 200_000


def script_bytes(page: Page, including: str) -> int:
    """The gzipped size of the scripts that the page has loaded."""
    urls = page.evaluate("performance.getEntriesByType('resource').map(({ name }) => name)")
    names = {name for url in urls for name in re.findall(r"/(static/.*\.js)$", url)}
    assert f"static/{including}" in names
    return sum(len(gzip.compress((ROOT / name).read_bytes(), 6)) for name in names)
