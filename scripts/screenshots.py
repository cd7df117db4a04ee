"""Make the pictures in docs/images from a real bank, among them the README's moving ones."""

import io
import sys
import tempfile
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from PIL import Image  # noqa: E402
from playwright.sync_api import Browser, Page, ViewportSize  # noqa: E402

from tests.browser import stage  # noqa: E402
from tests.browser.bank import chromium, running_bank, write_long_timeout_config  # noqa: E402
from tests.browser.map import show_state  # noqa: E402

IMAGES = ROOT / "docs" / "images"
LAPTOP: ViewportSize = {"width": 1280, "height": 720}
PHONE: ViewportSize = {"width": 390, "height": 844}
FILM: ViewportSize = {"width": 1120, "height": 600}
FILM_BYTES_MAX = 2_000_000
FILM_COLOURS = 80
FRAME_MS = 100
MOVING_FRAMES = 9
"""The frames of a beat in which something moves. The last one is held, so that the sentence can be read."""
HOLD_MS = 900
MAP_FILM: ViewportSize = {"width": 900, "height": 460}
MAP_FRAMES = {"traffic": 1, "groups": 5, "divide": 4, "plan": 4, "move": 12, "result": 4}
"""For each state of the map, the frames of each of its beats."""
SHORT_MAP_FRAMES = {"traffic": 1, "groups": 0, "divide": 1, "plan": 0, "move": 2, "result": 1}
"""The same for the beginning of the README's first film."""
MAP_BEAT_MS = 1_600
MOVES_MS = 10_400
MAP_FRAME_MS = 150
SHOWN_MOVES_MS = 3_600
MAP_HOLD_MS = 2_200
MAP_COLOURS = 16
TIMEOUT_S = 180
type Frames = list[tuple[Image.Image, int]]
"""Pictures, each with the milliseconds for which it is shown."""
ADVANCE_JS = """(ms) => document.getAnimations().forEach((animation) => {
  animation.pause();
  animation.currentTime += ms;
})"""

KILL_IN_MID_ROUND_JS = """async ([leader, followers, headers]) => {
  await Promise.all(followers.map((from) => fetch("/api/links/", {
    method: "POST",
    headers: { ...headers, "Content-Type": "application/json" },
    body: JSON.stringify({ from, to: leader, cut: true }),
  })));
  document.querySelector("[data-transfer]").requestSubmit();
  setTimeout(() => document.querySelector(`#node-${leader} [data-act=kill]`).requestSubmit(), 200);
}"""
"""The leader hears no Accepted, and is killed before it notices. One script is quick enough for that."""


class Site:
    """A signed-in page of the site, and its REST API."""

    def __init__(self, browser: Browser, url: str) -> None:
        base_url, _, token = url.partition("/?token=")
        self.headers = {"Authorization": f"Token {token}"}
        self.page = browser.new_context(
            viewport=LAPTOP, reduced_motion="reduce", base_url=base_url
        ).new_page()
        self.page.set_default_timeout(TIMEOUT_S * 1e3)
        self.page.goto(url)

    def call(self, path: str, body: Any = None) -> Any:
        response = self.page.request.fetch(
            f"/api/{path}", method="POST", headers=self.headers, data=body, timeout=TIMEOUT_S * 1e3
        )
        assert response.ok, (path, response.text())
        return response.json() if response.text() else None

    def open(self, path: str) -> None:
        self.page.goto(path)
        self.page.locator("[data-checks-chip]").wait_for()
        self.page.wait_for_timeout(1_500)  # so that charts have some live data

    def shoot(self, name: str) -> None:
        self.page.evaluate(
            "document.querySelector('#toasts').replaceChildren(); document.activeElement.blur()"
        )
        self.page.mouse.move(0, 0)
        self.page.wait_for_timeout(300)
        self.page.screenshot(path=IMAGES / f"{name}.png")
        print(f"docs/images/{name}.png", flush=True)


def shoot_stage(site: Site, folder: Path) -> list[bytes]:
    """Follow a transfer and a kill. Returns the two as the files that *Save* makes."""
    page = site.page
    site.open("/")
    for sender, receiver in ((7, 12), (88, 3), (6020, 7311), (7311, 6020), (3105, 4410)):
        site.call("transactions/", {"sender": sender, "receiver": receiver, "amount": 1})
    stage.start_transfer(page, "21", "7000", "2")
    stage.step_to(page, "vote")
    site.shoot("stage-transfer")
    page.set_viewport_size(PHONE)
    site.shoot("stage-phone")
    page.set_viewport_size(LAPTOP)
    stage.open_view(page, "Messages")
    page.get_by_role("button", name="Decide", exact=True).click()
    site.shoot("consensus")
    stage.open_view(page, "Nodes")
    transfer = stage.save(page, folder).read_bytes()
    stage.back_to_live(page)

    leader = int(str(page.locator("[data-cluster='1'] [data-lead]").get_attribute("data-node")))
    stage.fill_transfer_form(page, "21", "700")
    site.call("transactions/", {"sender": 88, "receiver": 7, "amount": 1})
    page.evaluate(KILL_IN_MID_ROUND_JS, [leader, sorted({1, 2, 3} - {leader}), site.headers])
    page.emulate_media(color_scheme="dark")
    stage.step_to(page, "promise")
    assert page.locator("[data-state=down] .body").count() == 1, "the leader was not killed"
    assert page.locator(".cargo").count() > 0, "no promise carries a value"
    site.shoot("stage-election")
    page.emulate_media(color_scheme="light")
    election = stage.save(page, folder).read_bytes()
    site.call("faults/heal/")
    return [transfer, election]


def shoot_sandbox(site: Site) -> None:
    page, moves = site.page, "pay+1+1-6+5,pay+1+1-2+3"
    page.goto(f"/lab/step/#moves={moves}&tried={moves},5,kill+1,kill+2&at=7")
    stage.settled(page)
    site.shoot("sandbox")
    moves = "prepare+1+X+4.5,prepare+2+Y+4.5,prepare+3+Z+1.4,accept+3+4,prepare+5+Y"
    page.goto(f"/lab/step/#one=5&moves={moves}")
    page.locator("[data-chosen]").wait_for()
    stage.settled(page)
    site.shoot("one-value")
    page.goto(f"/lab/step/#exercise=majority-is-not-chosen&moves={moves}")
    page.locator("[data-reached]").wait_for()
    stage.settled(page)
    site.shoot("exercise")


def present(browser: Browser, saved: bytes, folder: Path, size: ViewportSize) -> Page:
    """Open a saved file on a clock that moves frame by frame, so that a slow machine makes the same film."""
    (folder / "film.html").write_bytes(saved)
    page = browser.new_context(viewport=size).new_page()
    page.clock.install(time=0)
    page.clock.pause_at(1)
    page.goto((folder / "film.html").as_uri())
    page.locator("[data-playing]").wait_for()
    page.keyboard.press("p")
    page.keyboard.press("Space")
    page.wait_for_timeout(1_000)
    return page


def film_stage(browser: Browser, saved_files: list[bytes], folder: Path) -> Frames:
    frames: Frames = []
    for saved in saved_files:
        page = present(browser, saved, folder, FILM)
        frames += frames_of_beat(page)
        while page.locator("[data-beat=forward]").get_attribute("aria-disabled") is None:
            page.keyboard.press(".")
            if page.locator("#stage").get_attribute("data-following") == "learn":
                break
            frames += frames_of_beat(page)
        page.context.close()
    return with_one_palette(frames, FILM_COLOURS)


def with_one_palette(frames: Frames, colours: int) -> Frames:
    """One palette for many frames lets the encoder store only what changes."""
    width, height = frames[0][0].size
    samples = [image for image, _ in frames[:: max(1, len(frames) // 8)]]
    strip = Image.new("RGB", (width, height * len(samples)))
    for index, image in enumerate(samples):
        strip.paste(image, (0, index * height))
    palette = strip.quantize(colours, Image.Quantize.MAXCOVERAGE, kmeans=3)
    return [(image.quantize(palette=palette, dither=Image.Dither.NONE), ms) for image, ms in frames]


def write_film(name: str, frames: Frames) -> None:
    first, *rest = (image for image, _ in frames)
    path = IMAGES / f"{name}.gif"
    first.save(path, save_all=True, append_images=rest, duration=[ms for _, ms in frames], loop=0)
    print(f"docs/images/{name}.gif, {path.stat().st_size:,} bytes")
    assert path.stat().st_size <= FILM_BYTES_MAX


def frames_of_beat(page: Page) -> Frames:
    frames = []
    for number in range(1, MOVING_FRAMES + 1):
        is_last = number == MOVING_FRAMES
        page.evaluate(ADVANCE_JS, 10_000 if is_last else FRAME_MS)
        image = Image.open(io.BytesIO(page.screenshot())).convert("RGB")
        frames.append((image, HOLD_MS if is_last else FRAME_MS))
        page.clock.run_for(FRAME_MS)
    return frames


def shoot_map(site: Site, folder: Path) -> bytes:
    """Redistribute with one click. Returns the file that *Save* makes."""
    page = site.page
    site.open("/")
    page.get_by_role("button", name="Redistribute").click()
    page.locator("[data-picture][data-state=result]").wait_for(timeout=5 * TIMEOUT_S * 1e3)
    page.emulate_media(color_scheme="dark")
    show_state(page, "groups")
    site.shoot("map-groups")
    page.emulate_media(color_scheme="light")
    page.get_by_role("button", name="More").click()
    return stage.save(page, folder).read_bytes()


def film_map(page: Page, counts: dict[str, int]) -> Frames:
    frames: Frames = []
    state = ""
    while state != "result":
        state = str(page.locator("#stage").get_attribute("data-following"))
        count = counts[state]
        for number in range(1, count + 1):
            page.clock.run_for((MOVES_MS if state == "move" else MAP_BEAT_MS) // count)
            page.evaluate(ADVANCE_JS, 10_000)
            shown_ms = MAP_HOLD_MS if number == count else MAP_FRAME_MS
            image = Image.open(io.BytesIO(page.screenshot())).convert("RGB")
            frames.append((image, SHOWN_MOVES_MS // count if state == "move" else shown_ms))
        page.keyboard.press(".")
    page.context.close()
    return with_one_palette(frames, MAP_COLOURS)


def shoot_transactions(site: Site) -> None:
    payments = (
        (12, 3105, 40, "rent, January"), (7311, 88, 7, "order 1041"), (4410, 4411, 15, "order 1042"),
        (3, 6020, 250, "invoice 2027-003"), (88, 7311, 7, "refund 1041"), (700, 21, 12, "order 1043"),
    )  # fmt: skip
    for payment in payments:
        site.call(
            "transactions/", dict(zip(("sender", "receiver", "amount", "reference"), payment, strict=True))
        )
    site.open("/transactions/")
    site.shoot("transactions")


def shoot_other_pages(site: Site) -> None:
    site.page.set_viewport_size(LAPTOP)
    shoot_transactions(site)
    site.page.goto("/shards/by-hand/")
    site.page.locator("[data-following]").wait_for()
    for _ in range(7):
        site.page.keyboard.press(".")
    site.shoot("by-hand")


def main() -> None:
    with tempfile.TemporaryDirectory() as name, chromium() as browser:
        folder = Path(name)
        with running_bank(
            folder / "bank", *write_long_timeout_config(folder / "bank.yaml", balance=100)
        ) as url:
            site = Site(browser, url)
            saved_files = shoot_stage(site, folder)
            shoot_sandbox(site)
            shoot_other_pages(site)
            saved_map = shoot_map(site, folder)
            site.page.context.close()
        short_map = film_map(present(browser, saved_map, folder, FILM), SHORT_MAP_FRAMES)
        write_film("stage", short_map + film_stage(browser, saved_files, folder))
        write_film("map", film_map(present(browser, saved_map, folder, MAP_FILM), MAP_FRAMES))


if __name__ == "__main__":
    main()
