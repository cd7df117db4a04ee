"""What a lecturer and a student must be able to see: Learn's index, a presented diagram, and FM's nets."""

import re

import pytest
from playwright.sync_api import expect

from consensus.sandbox.exercises.exercise import fragment_of
from consensus.sandbox.exercises.files import puzzles
from consensus.sandbox.stories import CHAPTERS
from tests.browser.stage import play_to_the_end, save
from tests.browser.test_by_hand import PATH, opened, pick, settled
from tests.browser.test_exercise_page import copied_answer
from tests.course.mark.test_marking import marks_of
from tests.sandbox.test_fm_practice import HOMEWORK, exercise_with

SEVEN = "#nets=A-B-Cx2,A-Ex3,B-F,C-D-Gx2,D-Ex2,E-F-G,B-Gx2&sides=0000111&limit=5&practice=1"
HULLS_UNDER_WEIGHTS = """() => [...document.querySelectorAll(".weight.is-hull")].map((weight) => {
  const { x, y, width, height } = weight.getBoundingClientRect();
  const toBoard = weight.ownerSVGElement.getScreenCTM().inverse();
  const middle = new DOMPoint(x + width / 2, y + height / 2).matrixTransform(toBoard);
  return [...document.querySelectorAll("path.net.is-hull")]
    .filter((hull) => hull.isPointInFill(middle) || hull.isPointInStroke(middle)).length;
})"""
PILL_PIXELS = """() => Math.min(...[...document.querySelectorAll(".pill > text, .record > text")]
  .map((label) => parseFloat(getComputedStyle(label).fontSize) * label.getScreenCTM().a))"""


@pytest.mark.controls
def test_learns_index_leads_to_each_chapter_and_counts_its_puzzles(visit):
    page = visit().page
    page.goto("/lab/")
    page.evaluate("localStorage.setItem('paxos-bank seen', 'plain-move frozen outcomes-move once')")
    page.reload()
    index = page.get_by_role("navigation", name="Chapters")
    expect(index.locator(".muted")).to_contain_text(["0 of", "1 of", "0 of", "0 of", "0 of", "3 of", "0 of"])
    for name, chapter in reversed(CHAPTERS.items()):
        index.get_by_role("link", name=re.compile(f"^{chapter.title}")).click()
        heading = page.locator(f"#chapter-{name}")
        expect(heading).to_be_in_viewport()
        assert heading.bounding_box()["y"] >= index.bounding_box()["y"] + index.bounding_box()["height"]
    expect(page.locator(".learn-puzzles li")).to_have_count(len(puzzles()))
    expect(page.locator("section:has(#chapter-clusters) [data-exercise=vote-on-disk]")).to_be_visible()


def test_learn_opens_with_a_path_that_next_story_follows(visit):
    page = visit().page
    page.goto("/lab/")
    cards = page.locator(".learn-path").first.get_by_role("link")
    expect(cards).to_have_count(6)
    for card in (cards.nth(2), page.locator("[data-story=leader-dies]")):
        expect(card.locator("strong")).to_have_text("10 The leader dies")
    cards.nth(2).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("10 The leader dies")
    settled(page)
    page.get_by_role("button", name="The next in line").click()
    page.get_by_role("button", name="Continue").click()
    play_to_the_end(page)
    page.get_by_role("button", name="Next story").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("16 All or nothing")
    page.goto("/lab/")
    expect(cards.nth(2).get_by_role("img", name="done")).to_be_visible()
    expect(page.locator("[data-progress]")).to_contain_text("1 of")


@pytest.mark.parametrize(("story", "beats", "pixels"), [("write-in-a-move", 10, 23), ("one-round", 8, 26)])
def test_a_presented_diagram_grows_with_its_room(visit, story, beats, pixels):
    page = visit(viewport={"width": 1920, "height": 1080}).page
    page.goto(f"/lab/step/?view=messages#story={story}&at=end")
    page.locator(".lane").first.wait_for()
    page.keyboard.press("p")
    page.wait_for_function(f"() => ({PILL_PIXELS})() >= {pixels}")
    expect(page.locator(".instant")).to_have_count(beats)


@pytest.mark.parametrize("is_homework", [True, False])
def test_the_start_of_an_exercise_on_fm_stays_as_it_is_given(visit, tmp_path, is_homework):
    first, *rest = HOMEWORK["solution"]
    exercise = exercise_with(tmp_path, start=[first], solution=rest, homework=is_homework)
    page, link = visit().page, PATH + fragment_of(exercise.link_fields())
    page.goto(f"{link}&moves=move+B")
    expect(page.locator("[data-toast]")).to_contain_text("do not begin with the start")
    page.get_by_role("button", name="One beat back").click()
    pick(page, "B")
    expect(page.locator("[data-caption]")).to_contain_text("Not B. The start of the exercise is given")
    expect(page.locator(".gain.is-locked")).to_have_count(0)
    pick(page, [move[-1] for move in (first, *rest[:2])])
    (mark,) = marks_of(copied_answer(page), exercise=exercise)
    assert (mark.reached, mark.moves) == (1, 2)


@pytest.mark.parametrize("width", [390, 1280])
def test_a_weight_lies_in_one_hull_and_the_list_of_nets_stays_in_view(visit, width):
    page = visit(width).page
    page.goto(f"{PATH}{SEVEN}&exercise=seven&homework=1&task=Make+a+pass.&goal=the+pass+is+complete")
    settled(page)
    for name in "EAG":
        pick(page, name)
        assert page.evaluate(HULLS_UNDER_WEIGHTS) == [1, 1, 1]
        expect(page.get_by_text("Nets: A")).to_be_in_viewport(ratio=0.99)
        expect(page.locator(".hand-sheet tbody tr").last).to_be_in_viewport(ratio=0.9)


def test_the_page_says_that_it_leaves_out_the_vertex_weights_of_a_file(visit, tmp_path):
    page, note = opened(visit), "vertex weights are left out"
    expect(page.get_by_text(note)).to_be_hidden()
    (tmp_path / "cells.hgr").write_text("3 4 10\n1 2\n2 3\n3 4\n1\n1\n1\n90\n")
    page.get_by_label("hMETIS file").set_input_files(tmp_path / "cells.hgr")
    page.get_by_role("button", name="Use this graph").click()
    expect(page.locator(".account")).to_have_count(4)
    page.get_by_role("button", name="Practise a pass").click()
    expect(page.locator(".hand-sheet")).to_be_visible()
    expect(page.get_by_text(note)).to_be_visible()


def test_p_presents_the_page_of_fm_and_its_saved_file(visit, browser, tmp_path):
    page = opened(visit)
    with browser.new_context(offline=True, reduced_motion="reduce") as context:
        saved = context.new_page()
        saved.goto(save(page, tmp_path).as_uri())
        for each in (page, saved):
            controls = each.get_by_role("button", name="One beat forward")
            expect(controls).to_be_visible()
            each.locator(".account").first.wait_for()
            each.keyboard.press("p")
            expect(controls).to_be_hidden()
            each.keyboard.press("Escape")
            expect(controls).to_be_visible()
