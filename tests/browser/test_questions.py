"""A story's questions: their verdicts, the focus, the tick on Learn, slides, and the editor."""

from pathlib import Path

import pytest
from playwright.sync_api import expect

from consensus.sandbox.stories import stories
from tests.browser.stage import play_to_the_end, settled
from tests.browser.test_sandbox import Visit, assert_is_accessible, opened

pytestmark = pytest.mark.controls
FIRST, SECOND = stories()[0].questions.values()


def test_a_question_takes_the_focus_announces_each_reason_and_gives_the_focus_back(
    visit: Visit, axe: str
) -> None:
    page = opened(visit, "#story=one-round&at=0")
    forward = page.get_by_role("button", name="One beat forward")
    forward.press("Enter")
    expect(page.get_by_role("group", name=FIRST.ask)).to_be_focused()
    for verdict, why in zip(("Wrong", "Right", "Wrong"), FIRST.why, strict=True):
        page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        expect(page.locator("[data-caption][aria-live]")).to_contain_text(f"{verdict}. {why}")
    assert_is_accessible(page, axe)
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("[data-caption]")).to_have_text(stories()[0].captions[2])
    expect(forward).to_be_focused()


def test_a_story_is_ticked_only_when_all_its_questions_are_answered(visit: Visit) -> None:
    page = opened(visit, "#story=one-round&at=0")
    play_to_the_end(page)
    end = page.url
    for question, ticks in ((FIRST, 0), (SECOND, 1)):
        page.goto(end)
        settled(page)
        page.get_by_role("button", name="Skipped question").click()
        page.get_by_role("button", name=question.choices[0]).click()
        page.goto("/lab/")
        expect(page.locator("[data-progress]")).to_contain_text(f"{ticks} of")
        expect(page.locator("[data-story][data-seen]")).to_have_count(ticks)


@pytest.mark.parametrize(
    ("choices", "verdict"), [("*Yes|No", "Wrong. The answer is “Yes”."), ("Yes|No", "You chose “No”.")]
)
def test_a_question_without_reasons_has_a_verdict(visit: Visit, choices: str, verdict: str) -> None:
    page = opened(visit, f"#bank=1x3&moves=kill+3&ask=1:Now?|{choices}&at=1")
    page.get_by_role("button", name="No", exact=True).click()
    expect(page.locator("[data-caption]")).to_have_text(verdict)


def test_a_slide_keeps_the_choices_and_a_saved_page_asks(visit: Visit, tmp_path: Path) -> None:
    page = opened(visit, "#story=one-round&at=1")
    page.get_by_role("button", name="Save as slides").click()
    expect(page.locator(".slide-choices text")).to_have_text([*FIRST.choices, *SECOND.choices])
    page.get_by_role("checkbox", name="Beat 0", exact=True).uncheck()
    with page.expect_download() as download:
        page.get_by_role("button", name="Web page").click()
    download.value.save_as(tmp_path / "saved.html")
    with page.context.browser.new_page(viewport={"width": 560, "height": 315}) as frame:
        frame.goto((tmp_path / "saved.html").as_uri())
        frame.get_by_role("button", name=FIRST.choices[0]).click()
        expect(frame.locator("[data-caption]")).to_contain_text(FIRST.why[0])
        expect(frame.get_by_role("button", name="Continue")).to_be_in_viewport(ratio=1)


@pytest.mark.parametrize("width", [1280, 390])
def test_the_editor_covers_nothing_and_keeps_the_focus(visit: Visit, axe: str, width: int) -> None:
    page = opened(visit, "#story=one-round&at=1", width=width)
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("button", name="Write captions").click()
    expect(page.get_by_label("Reason for choice 3")).to_have_value(FIRST.why[2])
    page.get_by_label("Choice 4", exact=True).press_sequentially("Never")
    expect(page.locator("[data-choice]")).to_have_text([*FIRST.choices, "Never"])
    picture, editor = (page.locator(part).bounding_box() for part in ("[data-picture]", "[data-editor]"))
    assert picture["x"] + picture["width"] <= editor["x"] or picture["y"] + picture["height"] <= editor["y"]
    assert_is_accessible(page, axe)
