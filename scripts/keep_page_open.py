"""Keeps the site's home page open in Chromium, on behalf of another program.

The script reads the page's URL from the first line of stdin, and prints ``live`` once the page shows live
data. When stdin is closed, it prints the number of animation frames that the page has drawn, and exits.
"""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.browser.bank import chromium  # noqa: E402

PAGE_TIMEOUT_MS = 60_000
COUNT_FRAMES_JS = """() => {
  window.__frameCount = 0;
  const tick = () => { window.__frameCount += 1; requestAnimationFrame(tick); };
  requestAnimationFrame(tick);
}"""


def main() -> int:
    url = sys.stdin.readline().strip()
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 900})
        page.set_default_timeout(PAGE_TIMEOUT_MS)
        page.goto(url)
        page.locator("#live[data-link=live]").wait_for()  # the page is receiving live data
        page.evaluate(COUNT_FRAMES_JS)
        print("live", flush=True)
        sys.stdin.read()  # blocks until stdin is closed
        print(page.evaluate("window.__frameCount"), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
