"""Reads the map as a viewer sees it."""

import time
from collections.abc import Callable

from playwright.sync_api import Page, expect

WAIT_S = 60
OWNERS_JS = """async () => {
  const { colour } = await import("bank/base/dom.js").catch(() => import("saved/static/js/base/dom.js"));
  const root = [...document.querySelectorAll(".map-picture")].at(-1);
  if (!root?.map.layout) return [];
  const { marks, layout, paint: { canvases, ratio } } = root.map;
  const { width, height } = canvases[1];
  const copy = new OffscreenCanvas(width, height).getContext("2d", { willReadFrequently: true });
  copy.drawImage(canvases[1], 0, 0);
  const { data } = copy.getImageData(0, 0, width, height);
  const hues = new Map([...layout.lands.keys()].map((id) => [id, colour(`--c${id}`).match(/\\d+/g)]));
  return marks.map(({ x, y }) => {
    const at = 4 * (Math.floor(y * ratio) * width + Math.floor(x * ratio));
    const [id] = [...layout.lands].find(([, land]) => Math.hypot(land.x - x, land.y - y) <= land.r) ?? [0];
    return id && hues.get(id).every((value, channel) => Math.abs(value - data[at + channel]) < 16) ? id : 0;
  });
}"""
"""For each dot, the cluster in whose territory it stands and whose colour its pixel has; 0 if they differ."""


def expect_dots(page: Page, owners: list[int] | Callable[[], list[int]]) -> list[int]:
    """Wait until the dots show ``owners``, which may change meanwhile."""
    deadline = time.monotonic() + WAIT_S
    while True:
        true = owners() if callable(owners) else owners
        seen = page.evaluate(OWNERS_JS)
        if seen == true or time.monotonic() > deadline:
            assert seen == true
            return true
        page.wait_for_timeout(100)


def click_dot(page: Page, account: int) -> None:
    position = page.locator(".map-picture").evaluate(
        "(root, dot) => (({ x, y }) => ({ x, y }))(root.map.marks[dot])", account - 1
    )
    page.locator(".map-surface").click(position=position)
    expect(page.locator(".map-card strong")).to_have_text(f"Account {account}")


def expect_state(page: Page, state: str) -> None:
    expect(page.locator(".map-picture")).to_have_attribute("data-state", state, timeout=WAIT_S * 1e3)


def show_state(page: Page, state: str) -> None:
    page.locator("[data-phase]", has_text=state.capitalize()).click()
    expect_state(page, state)
