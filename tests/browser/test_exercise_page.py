"""A student solves exercises, gets stuck, takes hints, and copies an answer that is then marked."""

import pytest
from playwright.sync_api import expect

from consensus.sandbox.exercises.exercise import fragment_of
from consensus.sandbox.exercises.files import built_in, exercises
from tests.browser.stage import choose, play_to_the_end, settled
from tests.browser.test_sandbox import assert_is_accessible, node, opened
from tests.course.mark.test_marking import ALONE, marks_of


def copied_answer(page):
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.evaluate("navigator.clipboard.writeText('')")
    page.get_by_role("button", name="Copy my answer").press("Enter")  # a click waits for the last toast to go
    expect(page.locator("[data-toast]").last).to_contain_text("clipboard")
    return page.evaluate("navigator.clipboard.readText()")


def deliver(page, message):
    before = page.url
    page.locator(f"[data-pick=offer][data-id^='{message} ']").last.click()
    expect(page).not_to_have_url(before)
    settled(page)


def test_a_dead_end_is_named_and_the_second_attempt_is_marked_as_solved(visit, axe):
    page, exercise = visit().page, built_in()["head-start"]
    page.goto("/lab/")
    page.get_by_role("link", name=exercise.title).click()
    settled(page)
    expect(page.locator("[data-picture]")).not_to_contain_text("may still be")
    expect(page.get_by_role("button", name="Rules")).to_be_hidden()
    deliver(page, "1-3 Accept")
    expect(page.locator("[data-exercise-banner=lost]")).to_contain_text("X is chosen")
    lost = copied_answer(page)
    page.keyboard.press(",")
    node(page, 5, "Propose Y")
    deliver(page, "5-4 Prepare")
    deliver(page, "5-3 Prepare")
    expect(page.locator("[data-reached]")).to_have_count(0)
    unfinished = copied_answer(page)
    page.get_by_role("button", name="One beat forward").click()
    expect(page.locator("[data-reached]")).to_have_count(1)
    marks = marks_of(lost, unfinished, copied_answer(page), page.url, exercise=exercise)
    assert [each.solved for each in marks] == [False, False, True, True]
    assert_is_accessible(page, axe)
    page.get_by_role("button", name="Next exercise").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Exercise 3")
    page.goto("/lab/")
    expect(page.locator("[data-exercise][data-seen]")).to_contain_text(exercise.title)
    page.goto(marks[2].link)
    expect(page.locator("[data-exercise-banner=solved]")).to_contain_text(exercise.task)


def test_an_exercise_without_replicas_opens_in_messages_and_keeps_its_variant(visit):
    page = opened(visit, fragment_of(ALONE.link_fields()))
    expect(page.locator(".disk")).to_have_count(3)
    expect(page.locator(".exercise-rule")).to_contain_text("Cooperative termination")
    page.locator("[data-node='1']").click()
    page.get_by_role("menuitem", name="Cut its link to n3").click()
    settled(page)
    node(page, 1, "Kill")
    play_to_the_end(page)
    expect(page.locator("[data-exercise-banner=solved]")).to_be_visible()
    assert marks_of(copied_answer(page), exercise=ALONE)[0].solved


@pytest.mark.controls
def test_only_allowed_moves_are_offered_and_the_start_stays(visit):
    page = opened(visit, "#exercise=committed-and-blocked")
    expect(page.get_by_role("button", name="Send a transfer")).to_have_count(0)
    page.locator("[data-node='4']").click()
    expect(page.locator("[data-toast]").last).to_contain_text("allows no move")
    page.keyboard.press(",")
    page.locator("[data-node='1']").click()
    expect(page.get_by_role("menuitem")).to_have_text(["Kill n1"])
    page.get_by_role("menuitem").click()
    expect(page.locator("[data-toast]").last).to_contain_text("start")
    page.keyboard.press(".")
    choose(page, "[data-node='3']", "Kill")
    play_to_the_end(page)
    expect(page.locator("[data-reached]")).to_have_text(["A commits"])
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("button", name="Start again").click()
    expect(page.locator("[data-reached], .node[data-state=down]")).to_have_count(0)
    page.goto("/lab/step/#exercise=gone")
    expect(page.locator("[data-caption]")).to_contain_text("no exercise “gone”")


@pytest.mark.controls
@pytest.mark.timeout(300)
def test_the_hints_solve_every_exercise(visit):
    page = visit().page
    for exercise in exercises():
        page.goto("/lab/")
        page.locator(f"[data-exercise={exercise.name}] a").click()
        for hint in exercise.hints:
            page.get_by_role("button", name="Hint", exact=True).click()
            expect(page.locator(".exercise-status")).to_have_text(hint)
        page.get_by_role("button", name="Show me").click()
        lead, solved = page.locator("[data-part=lead]:visible"), page.locator("[data-exercise-banner=solved]")
        while True:
            lead.or_(solved).first.wait_for()
            if solved.count():
                break
            lead.click()
        assert marks_of(copied_answer(page), exercise=exercise)[0].solved, exercise.name


@pytest.mark.controls
def test_a_puzzles_link_may_have_its_own_bank_and_first_move(visit):
    moves = (
        "pay+1+3-4+2,stand+2,deliver+2-3+Prepare,deliver+2-4+Prepare,deliver+3-2+Promise,deliver+4-2+Promise"
    )
    page = opened(visit, f"#rule=majority-accepts&bank=1x5&moves={moves}")
    expect(page.locator("[data-exercise-banner=solved]")).to_be_visible()


def marks_of_claims(page):
    return page.locator(".exercise-met").evaluate_all("all => all.map(({ dataset }) => dataset.met)")


@pytest.mark.controls
def test_each_claim_shows_whether_it_is_met_and_solved_goes_when_the_picture_changes(visit, axe):
    page = opened(visit, "#exercise=cool-it")
    assert marks_of_claims(page) == ["false", "true"]
    for account, cluster in ((9, 1), (11, 2)):
        choose(page, f"[data-pick=account][data-id='{account}']", f"Move to cluster {cluster}")
    assert marks_of_claims(page) == ["true", "true"]
    expect(page.locator(".exercise-status")).to_have_text("Solved.")
    choose(page, "[data-pick=account][data-id='9']", "Move to cluster 3")
    assert marks_of_claims(page) == ["false", "true"]
    expect(page.locator("[data-exercise-banner]")).not_to_contain_text("Solved")
    expect(page.locator("[data-reached], [data-exercise-banner=solved]")).to_have_count(0)
    assert marks_of(copied_answer(page), exercise=built_in()["cool-it"])[0].solved
    assert_is_accessible(page, axe)

    moves = ",".join(built_in()["against-its-will"].solution)
    page.goto(f"/lab/step/#exercise=against-its-will&moves={moves},accept 5 3.4")
    expect(page.get_by_role("heading", level=1)).to_contain_text("Against its will")
    expect(page.locator(".exercise-status")).to_contain_text("no longer holds")
    assert marks_of_claims(page) == ["true", "true", "false"]
    moves = ",".join(built_in()["majority-is-not-chosen"].solution)
    page.goto(f"/lab/step/#exercise=majority-is-not-chosen&moves={moves}")
    expect(page.get_by_role("img", name="done earlier:")).to_have_count(1)
    expect(page.locator(".exercise-status")).to_have_text("Solved.")
