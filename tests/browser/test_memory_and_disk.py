"""A student finds a story by a question, crashes a node around a write, and solves a puzzle twice."""

import pytest
from playwright.sync_api import expect

from tests.browser.stage import choose, play_to_the_end, settled
from tests.browser.test_sandbox import assert_is_accessible, node, opened, read_the_hints

QUESTIONS = {
    "Why is a record written before the answer is sent?": "write-ahead",
    "what is lost in a crash just before the write": "write-ahead",
    "What does a node redo when it restarts, and what does a checkpoint spare it?": "redo",
    "What does an abort undo, and from which record?": "undo",
    "how long are locks held": "strict-locking",
    "WAL": "write-ahead",
    "2PL": "strict-locking",
    "serializable": "strict-locking",
    "How do two transfers deadlock, and whom does wait-die abort?": "lock-conflict",
}
FIRST_FOUND = {
    "why do we need a majority": "Why is a majority enough?",
    "idempotent": "A retry at the new owner",
    "two-phase locking": "Strict two-phase locking",
    "losing a majority": "Lose a majority",
}


def test_a_question_filters_learn_down_to_its_story(visit, axe):
    page = visit().page
    page.goto("/lab/")
    field, shown = page.get_by_role("searchbox", name="Find a story"), page.locator("[data-story]:visible")
    total = shown.count()
    order = page.locator("main :is(h2, strong)").all_text_contents()
    for word in ("Multi-Paxos", "election", "write-ahead", "shard", "why is a majority enough?"):
        field.fill(word)
        expect(page.locator("[data-found]")).to_contain_text("found")
        assert 0 < shown.count() < total, word
    field.fill("ACID")
    expect(shown).to_have_count(3)
    field.fill("byzantine")
    expect(page.locator("[data-found]")).to_contain_text("Nothing")
    expect(page.locator("main :is(h2, h3):visible")).to_have_count(0)
    field.fill("")
    expect(shown).to_have_count(total)
    assert page.locator("main :is(h2, strong)").all_text_contents() == order
    for words, first in FIRST_FOUND.items():
        field.fill(words)
        expect(page.locator("main li:visible").first).to_contain_text(first)
    for question, story in QUESTIONS.items():
        field.fill(question)
        assert [card.get_attribute("data-story") for card in shown.all()] == [story], question
    expect(shown.locator("[data-answer]")).to_have_text("How do two transfers deadlock?")
    assert_is_accessible(page, axe)
    shown.click()
    expect(page.locator("[data-age]")).to_contain_text(["older", "younger"])


@pytest.mark.controls
def test_a_crash_takes_the_memory_and_a_restart_redoes_the_disk(visit, axe):
    page = opened(visit, "#bank=1x1&moves=stall+1,pay+1+1-2+5")
    expect(page.locator("[data-memory] [data-fate='not on disk']")).to_have_count(1)
    node(page, 1, "Kill it just after the write")
    expect(page.locator("[data-memory] [data-account]")).to_have_count(0)
    node(page, 1, "Restart")
    expect(page.locator("[data-disk] [data-fate=redone]")).to_have_count(1)
    node(page, 1, "Write a checkpoint")
    expect(page.locator("[data-disk]")).to_contain_text("account 2: 15")
    assert_is_accessible(page, axe)


@pytest.mark.controls
def test_a_stalled_disk_writes_its_record_once_it_works_again(visit):
    page = opened(visit, "#bank=1x1&moves=stall+1,pay+1+1-2+5")
    unwritten = page.locator("[data-memory] [data-fate='not on disk']")
    expect(unwritten).to_have_count(1)
    node(page, 1, "Let its disk work")
    expect(unwritten).to_have_count(0)


@pytest.mark.controls
def test_a_lock_is_released_by_hand_and_another_picture_offers_the_crash_too(visit):
    page = opened(visit, "#bank=2x1&moves=pay+1+1-6+5")
    choose(page, "[data-account='1']", "Release its lock early")
    expect(page.locator("[data-locked]")).to_have_count(0)
    page.goto("/lab/step/#rule=accepted-on-disk")
    expect(page.locator("[data-caption]")).to_contain_text("Your turn")
    page.get_by_role("button", name="One beat forward").click()
    page.get_by_role("button", name="Crash n2 now").click()
    expect(page.get_by_role("button", name="Crash n3 now")).to_be_visible()


def test_a_puzzle_offers_the_crash_before_the_write_and_is_marked_if_the_hints_play_it(visit):
    page = opened(visit, "#rule=decision-on-disk")
    read_the_hints(page, "decision-on-disk")
    page.get_by_role("button", name="Show me").click()
    for _ in range(5):
        page.get_by_role("button", name="Make that move").click()
    expect(page.locator("[data-exercise-banner=solved]")).to_contain_text("with help")
    page.reload()
    expect(page.locator("[data-exercise-banner=solved]")).to_contain_text("with help")
    page.goto("/lab/")
    card = page.locator("[data-exercise=decision-on-disk][data-seen]")
    expect(card.get_by_text("with help")).to_be_visible()

    card.get_by_role("link").click()
    settled(page)
    for _ in range(2):
        page.keyboard.press(".")
    expect(page.locator("[data-memory='1'] [data-record=commit]")).to_be_visible()
    expect(page.locator("[data-disk] [data-record=commit]")).to_have_count(0)
    page.get_by_role("button", name="Crash n1 now").click()
    expect(page.locator("[data-fate='lost in the crash']")).to_be_visible()
    choose(page, "[data-message='tx.decision']", "Deliver it now")
    play_to_the_end(page)
    expect(page.locator(".exercise-status")).to_have_text("Solved.")
    page.goto("/lab/")
    expect(card).to_be_visible()
    expect(card.get_by_text("with help")).to_be_hidden()


def test_a_small_phone_shows_the_button_that_an_exercise_names(visit):
    page = visit().page
    page.set_viewport_size({"width": 375, "height": 667})
    page.goto("/lab/step/#exercise=needless-death")
    expect(page.locator("[data-caption]")).to_contain_text("go forward")
    expect(page.get_by_role("button", name="One beat forward")).to_be_in_viewport(ratio=1)


def test_the_clock_shows_the_seconds_that_have_passed_at_one_node(visit):
    page = opened(visit, "#bank=2x1&moves=pay+1+1-6+5,cut+1-2,wait+1")
    expect(page.locator("[data-live=note]")).to_contain_text("ms, +10 s at n1")
    expect(page.locator("[data-memory='1']")).to_contain_text("outcomes for clients: A aborted")
