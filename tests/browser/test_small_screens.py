"""On a phone and on a low laptop, a finger drags, and what matters is in view and can be read."""

import pytest
from playwright.sync_api import Page, expect

from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.stories import stories
from tests.browser import test_by_hand as by_hand
from tests.browser.stage import settled
from tests.browser.test_corrections import ERRORS, forgive_refusals
from tests.browser.test_sandbox import Visit, opened

PHONE = {"viewport": {"width": 390, "height": 664}, "has_touch": True, "is_mobile": True}
LAPTOP = {"viewport": {"width": 1366, "height": 650}}
ARE_UNCOVERED = """(selector) => [...document.querySelectorAll(selector)].every((element) => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return document.elementFromPoint(x + width / 2, y + height / 2) === element;
})"""
ARE_BELOW_EACH_OTHER = """(selectors) => selectors
  .map((selector) => [...document.querySelectorAll(selector)].at(-1)?.getBoundingClientRect())
  .map((box) => (box?.top + box?.bottom) / 2)
  .every((middle, index, all) => index === 0 || all[index - 1] < middle)"""
AFTER_A_FRAME = "new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))"
FLAWS_OF_EACH_BEAT = """([beats, direction]) => Array.from({ length: beats }, () => {
  const texts = [...document.querySelectorAll(":is([data-memory], [data-disk]) text")];
  const cutOff = texts.filter(({ textContent }) => textContent.endsWith("…"));
  const crowded = [...document.querySelectorAll(".record > .fate")].filter((fate) => (
    fate.getBoundingClientRect().left - fate.previousElementSibling.getBoundingClientRect().right < 4));
  document.querySelector(`[data-beat=${direction}]`).click();
  return [...cutOff, ...crowded].map(({ parentElement }) => parentElement.textContent);
}).flat()"""


def swipe(page: Page, start: tuple[float, float], end: tuple[float, float]) -> None:
    session = page.context.new_cdp_session(page)
    for step in range(9):
        x, y = (a + (b - a) * step / 8 for a, b in zip(start, end, strict=True))
        kind = "touchMove" if step else "touchStart"
        session.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": [{"x": x, "y": y}]})
    session.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})


def middle_of(page: Page, selector: str) -> tuple[float, float]:
    box = page.locator(selector).last.bounding_box()
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def test_a_finger_drags_an_account_either_way_and_scrolls_the_page_from_the_ground(visit: Visit) -> None:
    page = visit(**PHONE).page
    page.goto(f"{by_hand.PATH}#exercise=whole-pass")
    by_hand.settled(page)
    for moves, (name, goal) in enumerate((("C", 320), ("E", 70)), 1):
        x, y = middle_of(page, f"[data-account={name}] .body")
        swipe(page, (x, y), (goal, y + 20))
        expect(page.locator(".gain.is-locked")).to_have_count(moves)
        by_hand.settled(page)
    x, y = middle_of(page, ".cluster-name")
    swipe(page, (x, y), (x, y - 120))
    page.wait_for_function("document.querySelector('#stage').scrollTop > 0")


@pytest.mark.parametrize("screen", [PHONE, LAPTOP], ids=["phone", "laptop"])
def test_a_whole_pass_shows_its_best_row_and_the_buttons_and_says_what_it_hides(visit: Visit, screen) -> None:
    page = visit(**screen).page
    *moves, keep = built_in()["over-the-hill"].solution
    for made in ([], moves):
        page.goto(f"{by_hand.PATH}#exercise=over-the-hill&moves={','.join(made)}")
        expect(page.locator(".gain.is-locked")).to_have_count(len(made))
        for part in ("[data-caption]", "[data-part=answer]", "[data-part=again]", "[data-beat=back]"):
            expect(page.locator(part)).to_be_in_viewport(ratio=0.99)
    page.wait_for_function(ARE_UNCOVERED, arg="[data-keep]")
    page.locator(f"[data-keep='{keep.split()[1]}']").click()
    page.locator("[data-row=kept]").wait_for()
    page.wait_for_function(ARE_UNCOVERED, arg="[data-row=kept] button")
    page.goto(
        f"{by_hand.PATH}#example=2&practice=1&moves=" + ",".join(f"move {name}" for name in "JCEHFIBKGAL")
    )
    expect(page.locator(".hand-sheet small")).to_contain_text("Scroll for more ↑")


def test_a_refused_files_error_is_in_view(visit: Visit) -> None:
    visitor = visit(**PHONE)
    page = visitor.page
    for path in ("/testsets/", "/partitions/", "/transactions/", "/report/", by_hand.PATH):
        page.goto(path)
        field = page.locator("main input[type=file]").first
        field.set_input_files({"name": "notes.csv", "mimeType": "text/csv", "buffer": b"\x00\x01"})
        field.evaluate("(field) => field.form.requestSubmit()")
        expect(page.locator(ERRORS).first, path).to_be_in_viewport(ratio=0.9)
    forgive_refusals(visitor)


def test_memory_and_disk_are_neither_tiny_nor_cut_off_nor_run_together(visit: Visit) -> None:
    page = opened(visit, "#exercise=undo-a-checkpoint", **LAPTOP)
    page.wait_for_function("""() => {
      const text = document.querySelector("[data-disk] .record > text");
      return text && parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a >= 12;
    }""")
    for story in (each for each in stories() if each.chapter == "wal"):
        page.goto(f"/lab/step/#story={story.name}&at=0")
        expect(page.get_by_role("heading", level=1)).to_contain_text(story.title)
        settled(page)
        for turn, (width, height) in enumerate(((1280, 900), (1100, 700), (390, 664), (1366, 650))):
            old = page.locator("[data-picture] > svg").get_attribute("viewBox")
            page.set_viewport_size({"width": width, "height": height})
            expect(page.locator("[data-picture] > svg")).not_to_have_attribute("viewBox", old)
            page.evaluate(AFTER_A_FRAME)  # that change may have been the last beat's
            step = [max(story.captions) + 1, "back" if turn % 2 else "forward"]
            assert page.evaluate(FLAWS_OF_EACH_BEAT, step) == [], (story.name, width)


@pytest.mark.parametrize("screen", [PHONE, LAPTOP], ids=["phone", "laptop"])
def test_a_checkpoint_stands_in_the_log_where_it_was_written(visit: Visit, screen) -> None:
    page = opened(visit, "#story=redo&at=7", **screen)
    lines = [f"[data-disk] {line}" for line in ("[data-tx=B]", ".checkpoint-rule", "[data-tx=C]")]
    page.wait_for_function(ARE_BELOW_EACH_OTHER, arg=lines)


FLAWS_OF_A_SMALL_MAP = """() => {
  const boxesOf = (all) => [...document.querySelectorAll(all)].map((each) => each.getBoundingClientRect());
  const dots = boxesOf("[data-pick=account] > .body");
  const gap = (a, b) => (
    Math.hypot(a.left + a.right - b.left - b.right, a.top + a.bottom - b.top - b.bottom) - a.width - b.width);
  const [bar] = boxesOf(".stage-bar");
  return {
    touching: dots.filter((dot, index) => dots.slice(0, index).some((other) => gap(dot, other) < 0)).length,
    covered: boxesOf(".shard-cluster, .shard-figure").filter(({ bottom }) => bottom > bar.top).length,
  };
}"""


@pytest.mark.parametrize("size", [(375, 667), (1366, 650)], ids=["phone", "laptop"])
def test_a_small_map_is_in_sight_and_its_dots_are_apart(visit: Visit, size: tuple[int, int]) -> None:
    page = visit(viewport=dict(zip(("width", "height"), size, strict=True))).page
    crowded = "moves=place directory,move 1.2.3.4.5.6.7.8 3"
    for link in (
        "exercise=cool-it",
        "exercise=fill-the-fourth",
        f"map=newest&{crowded}",
        f"map=shop&{crowded}",
    ):
        page.goto("about:blank")
        page.goto(f"/lab/step/#{link}")
        settled(page)
        page.evaluate(AFTER_A_FRAME)
        assert page.evaluate(FLAWS_OF_A_SMALL_MAP) == {"touching": 0, "covered": 0}, link


@pytest.mark.parametrize("name", ["livelock", "both-leaders-die", "undo-a-checkpoint"])
def test_the_bar_covers_none_of_the_picture_under_a_long_task(visit: Visit, name: str) -> None:
    page = opened(visit, f"#exercise={name}", viewport={"width": 375, "height": 667})
    picture, bar = (page.locator(part).bounding_box() for part in ("[data-picture]", ".stage-bar"))
    assert picture["y"] + picture["height"] <= bar["y"]
    expect(page.get_by_role("button", name="Copy my answer")).to_be_in_viewport(ratio=0.99)
