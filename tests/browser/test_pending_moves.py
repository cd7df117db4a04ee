"""A control that is used before the engine has answered acts on the run that the answer brings."""

from contextlib import contextmanager

from playwright.sync_api import expect

from tests.browser.stage import settled
from tests.browser.test_sandbox import opened

HOLD_JS = """() => {
  const send = window.fetch;
  const released = new Promise((resolve) => { window.release = resolve; });
  window.fetch = (...request) => released.then(() => send(...request));
  navigator.clipboard.writeText = async (link) => { window.copied = link; };
}"""


@contextmanager
def slow_engine(page):
    caption = page.locator("[data-caption]").inner_text()
    page.evaluate(HOLD_JS)
    yield
    assert page.locator("[data-caption]").inner_text() == caption, "the old run moved on"
    page.evaluate("release()")
    settled(page)


def kill(page, node):
    page.locator(f"[data-node='{node}']").click()
    page.get_by_role("menuitem", name="Kill").click()


def test_controls_wait_for_a_move_and_for_a_link(visit):
    page = opened(visit, "#story=one-round&at=0")
    play = page.locator("[data-beat=play]")
    with slow_engine(page):
        kill(page, 1)
        play.click()
    expect(page.locator("[data-playing] [data-node='1'][data-state=down]")).to_be_visible()
    play.click()

    with slow_engine(page):
        page.evaluate("location.hash = 'bank=1x5&moves=pay+1+1-2+5&at=1'")
        page.locator("#stage[aria-busy]").wait_for()
        page.keyboard.press(".")
    assert page.url.endswith("at=2")

    with slow_engine(page):
        kill(page, 2)
        page.keyboard.type("..,")
        page.locator("[data-part=copy]").click()
    assert "kill+2" in page.url
    assert page.url.endswith("at=4")
    assert page.evaluate("copied") == page.url
