"""A student finds the way through Learn, and loses neither a hint nor a branch without being told."""

import re
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Page, expect

from consensus.sandbox.exercises.files import built_in
from tests.browser import test_by_hand as by_hand
from tests.browser.stage import settled
from tests.browser.test_sandbox import Visit, assert_is_accessible, node, opened, read_the_hints

pytestmark = pytest.mark.controls
LINKS_OF_CARDS = "(cards) => cards.map((card) => card.querySelector('a').hash)"


def branches_in(page: Page) -> set[str]:
    fields = parse_qs(urlsplit(page.url).fragment)
    return {*fields.get("moves", []), *fields.get("tried", [])}


def test_the_filter_finds_a_scenario(visit: Visit) -> None:
    page = visit().page
    page.goto("/lab/")
    page.get_by_role("searchbox").fill("ninety accounts")
    expect(page.locator("[data-found]")).to_contain_text("found")
    page.locator("[data-scenario] a:visible, a[data-scenario]:visible").click()
    expect(page).to_have_url(re.compile("/lab/scenarios/hot-account/"))


def test_every_lead_follows_the_order_of_the_page(visit: Visit) -> None:
    page = visit().page
    page.goto("/lab/")
    links = page.locator("a[data-story], [data-exercise] > a").evaluate_all("all => all.map((a) => a.hash)")
    page.goto("/lab/step/#story=lock-conflict&at=end")
    shelf = page.evaluate("JSON.parse(document.querySelector('#shelf').textContent)")
    leads = {
        f"#{field}={entry['name']}": "#" + entry["lead"][1].partition("#")[2]
        for kind, field in (("stories", "story"), ("exercises", "exercise"), ("puzzles", "rule"))
        for entry in shelf[kind]
        if "lead" in entry
    }
    assert [leads[link] for link in links[:-1]] == links[1:]
    page.get_by_role("button", name="First exercise").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(built_in()["undo-a-checkpoint"].title)


def test_an_exercise_invites_only_allowed_clicks_and_its_hints_can_be_read_again(
    visit: Visit, axe: str
) -> None:
    page = opened(visit, "#exercise=needless-death")
    expect(page.locator("[data-caption]")).to_contain_text("Click the +, or go forward")
    read_the_hints(page, "needless-death")
    page.get_by_role("group", name="Read again").get_by_role("button", name="1").click()
    expect(page.locator(".exercise-status")).to_have_text(built_in()["needless-death"].hints[0])
    assert_is_accessible(page, axe)
    page.get_by_role("button", name="Show me").click()
    expect(page.get_by_role("button", name="Make that move")).to_be_visible()
    page.goto("/lab/step/#exercise=both-leaders-die")
    expect(page.locator("[data-caption]")).to_contain_text("Click a node, or go forward")
    expect(page.get_by_role("group", name="Read again").get_by_role("button")).to_have_count(0)


def test_a_story_of_the_partitioner_leads_back_to_its_skipped_questions(visit: Visit) -> None:
    page = by_hand.opened(visit, "#story=fm-balance&at=end")
    for choice in ("0", "D"):
        page.get_by_role("button", name="Skipped question").click()
        page.locator("[data-choices]").get_by_role("button", name=choice, exact=True).click()
        page.goto(f"{by_hand.PATH}#story=fm-balance&at=end")
        expect(page.get_by_role("button", name="Next story")).to_be_visible()
    expect(page.get_by_role("button", name="Skipped question")).to_be_hidden()
    page.goto("/lab/")
    expect(page.locator("[data-story][data-seen]")).to_have_attribute("data-story", "fm-balance")


@pytest.mark.parametrize(
    ("setup", "first", "menu", "field"),
    [("bank=2x1", "pay 1 1-6 5", "Variants", "variant="), ("one=3", "prepare 1 X", "Rules", "rule=")],
)
def test_a_variant_or_a_rule_keeps_all_branches(
    visit: Visit, setup: str, first: str, menu: str, field: str
) -> None:
    page = opened(visit, f"#{setup}&moves={first},restart 1&tried={first},restart 2&at=1")
    page.get_by_role("button", name=menu).click()
    page.get_by_role("checkbox").first.click()
    expect(page).to_have_url(re.compile(rf"(?=.*{field}).*&at=\d"))
    assert branches_in(page) >= {f"{first},restart 1", f"{first},restart 2"}


def test_a_seventh_branch_says_which_one_is_dropped(visit: Visit) -> None:
    page = opened(
        visit, "#bank=2x3&moves=kill 6" + "".join(f"&tried=kill {n}" for n in range(1, 6)) + "&at=0"
    )
    before = branches_in(page)
    node(page, 1, "Cut it off")
    (dropped,) = before - branches_in(page)
    expect(page.locator("[data-toast]")).to_contain_text(f"dropped the one with {dropped}")


@pytest.mark.parametrize(
    ("link", "menu"),
    [
        ("#story=plain-commit&at=2", "Variants"),
        ("#story=agreeing&at=2", "Rules"),
        ("#bank=2x1&title=Mine&moves=pay+1+1-6+5,2,restart+1&say=2:My+words.&at=2", "Variants"),
    ],
)
def test_a_variant_or_a_rule_keeps_the_place_and_offers_the_way_back(
    visit: Visit, link: str, menu: str
) -> None:
    page = opened(visit, link)
    caption = page.locator("[data-caption]").inner_text()
    page.get_by_role("button", name=menu).click()
    for box in (0, 1):
        before = page.url
        page.get_by_role("checkbox").nth(box).click()
        expect(page).not_to_have_url(before)
        expect(page).to_have_url(re.compile(r"&at=2\b"))
        settled(page)
    page.reload()
    page.get_by_role("button", name="Back to the story").click()
    expect(page.locator("[data-caption]")).to_have_text(caption)
    expect(page.get_by_role("button", name="Back to the story")).to_be_hidden()


def test_the_filter_loses_no_card_while_a_word_is_typed(visit: Visit) -> None:
    page = visit().page
    page.goto("/lab/")
    for word in ("leader", "rebalancing", "splitting"):
        found = []
        for length in range(3, len(word) + 1):
            page.get_by_role("searchbox").fill(word[:length])
            expect(page.locator("[data-found]")).to_contain_text("found")
            found.append(set(page.locator("[data-chapter] li:visible").evaluate_all(LINKS_OF_CARDS)))
        assert all(found[-1] <= each for each in found), word
    assert "#story=split-a-range" in found[-1]
