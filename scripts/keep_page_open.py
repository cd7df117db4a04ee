"""Keeps the Cluster page open in Chromium until stdin is closed. The first line of stdin is the page's URL.

It prints ``live`` once the page shows live data, and at the end the number of animation frames drawn.
"""

from __future__ import annotations

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.browser.bank import chromium  # noqa: E402

WAIT_MS = 60_000
COUNT_FRAMES_JS = """() => {
  window.__drawn = 0;
  const tick = () => { window.__drawn += 1; requestAnimationFrame(tick); };
  requestAnimationFrame(tick);
}"""


def main() -> int:
    url = sys.stdin.readline().strip()
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 900})
        page.set_default_timeout(WAIT_MS)
        page.goto(url)
        page.locator("#live[data-link=live]").wait_for()
        page.evaluate(COUNT_FRAMES_JS)
        print("live", flush=True)
        sys.stdin.read()
        print(page.evaluate("window.__drawn"), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
