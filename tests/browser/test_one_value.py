"""The sandbox's mode One value: lectures by clicks and by keys, its links, its rules and its slides."""

import re
from itertools import product
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from consensus.sandbox.one_value.rules import RULES
from tests.browser.stage import play_to_the_end, settled
from tests.browser.test_sandbox import Visit, assert_is_accessible, opened

LONG_RUN = ",".join(["prepare+1+X+2.3,prepare+5+Y+3.4,accept+1+3"] * 4 + ["accept+5+3.4"])


def expect_chosen(page: Page, values: str) -> None:
    expect(page.locator("[data-chosen]")).to_have_attribute("data-chosen", values)


class Hand:
    """Counts its clicks."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self.clicks = 0

    def move(self, *things: Locator) -> None:
        before = self.page.url
        for thing in things:
            thing.click()
            self.clicks += 1
        expect(self.page).not_to_have_url(before)
        settled(self.page)

    def choose(self, node: int, offer: str) -> None:
        self.move(self.page.locator(f"[data-node='{node}']"), self.page.get_by_role("menuitem", name=offer))

    def deliver(self, sender: int, kind: str, *receivers: int) -> None:
        for receiver in receivers:
            self.move(self.page.locator(f"[data-pick=offer][data-id='{sender}-{receiver} {kind} 1']"))


@pytest.mark.parametrize(
    ("early", "late", "chosen"),
    [
        pytest.param((2, 3), (), "X", marks=pytest.mark.controls),
        ((3,), (2,), "X"),
        pytest.param((), (2, 3), "Y", marks=pytest.mark.controls),
    ],
    ids=["chosen already", "not chosen but seen", "not seen"],
)
def test_a_case_of_ongaro_and_ousterhout_takes_at_most_14_clicks(visit: Visit, early, late, chosen) -> None:
    page = opened(visit, "#one=5", viewport={"width": 1280, "height": 720})
    hand = Hand(page)
    hand.choose(1, "Propose X")
    hand.deliver(1, "Prepare", 2, 3)
    hand.deliver(1, "Accept", *early)
    expect_chosen(page, "X" if len(early) == 2 else "")
    hand.choose(5, "Propose Y")
    hand.deliver(5, "Prepare", 3, 4)
    hand.deliver(1, "Accept", *late)
    hand.deliver(5, "Accept", 3, 4)
    expect_chosen(page, chosen)
    expect(page.locator(".one-row[data-row='4'] .one-vote")).to_have_text(f"{chosen}(1, n5)")
    assert hand.clicks <= 14


def test_nothing_travels_until_play_and_chosen_comes_before_known(visit: Visit, axe: str) -> None:
    page = opened(visit, "#one=5&moves=prepare+1+X+2.3,accept+1+3&at=end")
    expect_chosen(page, "")
    expect(page.locator(".one-verdict .letter")).to_have_text(["X", "Y", "Z"])
    page.get_by_role("button", name=re.compile("Lose or delay.*to n2")).click()
    page.get_by_role("menuitem", name="delay the answer").click()
    expect_chosen(page, "X")
    expect(page.locator(".one-bracket circle")).to_have_count(3)
    expect(page.locator("[data-cell=chosen]")).to_have_count(0)
    settled(page)
    play_to_the_end(page)
    expect(page.locator(".one-row[data-row] .letter")).to_have_count(5)
    expect(page.locator(".one-row[data-row] [data-cell=chosen]")).to_have_count(3)
    assert_is_accessible(page, axe)


def test_the_keyboard_alone_gets_a_value_chosen(visit: Visit) -> None:
    page = opened(visit, "#one=3")
    for _ in range(30):
        page.keyboard.press("Tab")
        if page.locator("[data-node]:focus").count():
            break
    for key in ("ArrowDown", "Enter", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    for kind in ("Prepare", "Accept"):
        expect(page.locator(f"[data-id='2-1 {kind} 1']:focus")).to_have_count(1)
        page.keyboard.press("Enter")
    expect_chosen(page, "Y")


def test_a_rule_is_switched_off_and_on_for_the_same_moves(visit: Visit, axe: str) -> None:
    page = opened(visit, "#one=3&moves=prepare+1+X+2,prepare+3+Y+2,restart+2,accept+1+2,accept+3+2")
    expect_chosen(page, "Y")
    page.get_by_role("button", name="Rules").click()
    page.get_by_label("The promise is on disk").uncheck()
    expect_chosen(page, "X Y")
    expect(page.locator(".one-bracket.is-broken")).to_have_count(2)
    expect(page.locator("[data-event=crash]")).to_contain_text("forgets (1, n3)")
    assert "rule=promise-on-disk" in page.url
    assert_is_accessible(page, axe)
    page.keyboard.press("Escape")
    page.get_by_role("button", name="With all rules").click()
    expect_chosen(page, "Y")


@pytest.mark.controls
def test_every_rule_size_and_mode_can_be_chosen_and_a_long_run_shown_whole(visit: Visit) -> None:
    page = opened(visit, "?view=messages")
    page.get_by_label("Clusters", exact=True).select_option("one")
    expect_chosen(page, "")
    page.get_by_label("Nodes in each").select_option("4")
    expect(page.locator(".one-row[data-row]")).to_have_count(4)
    page.get_by_role("button", name="Rules").click()
    for box in page.locator("#sandbox-rules input").all():
        box.uncheck()
        expect(page).to_have_url(re.compile(f"rule=[^&]*{box.get_attribute('value')}(&|$)"))
        settled(page)
    expect(page.locator(".one-verdict")).to_contain_text(f"{len(RULES)} rules are off")
    page.keyboard.press("Escape")
    page.get_by_label("Clusters", exact=True).select_option("2")
    expect(page.locator(".one, [data-picture][data-chosen]")).to_have_count(0)
    page.goto(f"/lab/step/#one=5&moves={LONG_RUN}")
    page.get_by_role("button", name="Show the whole run").click()
    expect(page.locator("[data-event=want]")).to_have_count(8)
    page.get_by_role("button", name="Show the latest part").click()
    expect(page.locator("[data-event=want]")).not_to_have_count(8)
    page.set_viewport_size({"width": 390, "height": 664})
    for part in ("[data-node='5']", ".one-row[data-row='5']", ".one-bracket"):
        expect(page.locator(part)).to_be_in_viewport(ratio=1)


def test_messages_are_lost_and_nodes_crash_on_a_branch_that_the_link_keeps(visit: Visit) -> None:
    page = opened(visit, "#one=3&moves=prepare+1+X+2,accept+1+2&at=1")
    hand = Hand(page)
    page.locator("[data-pick=offer][data-id='1-2 Accept 1']").click(button="right")
    hand.move(page.get_by_role("menuitem", name="Lose it"))
    hand.choose(3, "Crash n3")
    expect(page.locator("[data-pick=offer]")).to_have_count(0)
    hand.choose(3, "Restart n3")
    page.locator("[data-node='3']").click()
    page.get_by_role("menuitem", name="More").click()
    hand.move(page.get_by_role("menuitem", name="Accept X (1, n1), and lose the answer"))
    page.reload()
    expect_chosen(page, "X")
    expect(page.locator(".trail[data-lost]")).to_have_count(2)
    page.get_by_role("button", name="Accept→n2", exact=True).click()
    expect(page.locator(".trail[data-lost]")).to_have_count(0)


def test_a_bad_link_says_why_and_a_story_asks_its_question(visit: Visit) -> None:
    page = opened(visit, "#one=3&moves=prepare+1+X,prepare+4+Y")
    expect(page.locator("#toasts")).to_contain_text("nodes are 1 to 3")
    page.goto("/lab/step/#one=7")
    expect(page.locator("[data-caption]")).to_contain_text("3, 4 or 5 nodes")
    expect(page.locator("[data-chosen], [data-node]")).to_have_count(0)
    page.goto("/lab/step/#story=without-prepare&at=3")
    page.get_by_role("button", name="It accepts Y").click()
    expect(page.locator("[data-choice=right]")).to_be_visible()
    play_to_the_end(page)
    expect_chosen(page, "X Y")
    page.get_by_role("button", name="Next story").click()
    expect(page.locator("[data-node]")).to_have_count(5)


def test_a_whole_run_is_one_slide_and_a_page_for_any_frame(visit: Visit, tmp_path: Path) -> None:
    page = opened(visit, f"#one=5&moves={LONG_RUN}&at=2")
    page.get_by_role("button", name="Save as slides").click()
    expect(page.locator(".slides-list label:has(:checked) [data-event=want]")).to_have_count(8)
    assert len(re.findall(rb"/Type /Page\b", page.pdf(prefer_css_page_size=True))) == 1
    with page.expect_download() as download:
        page.get_by_role("button", name="Web page").click()
    download.value.save_as(tmp_path / "saved.html")
    frame = page.context.browser.new_page(viewport={"width": 560, "height": 315})
    frame.goto((tmp_path / "saved.html").as_uri())
    expect(frame.locator(".one-bracket")).to_be_in_viewport(ratio=1)
    frame.close()


def test_separate_proposers_are_offered_and_a_late_promise_looks_ignored(visit: Visit, axe: str) -> None:
    page = opened(visit, "#one=3")
    page.get_by_label("Nodes in each").select_option("3p2")
    hand = Hand(page)
    expect(page.locator(".lane", has_text="proposer")).to_have_count(2)
    hand.choose(4, "Propose X")
    hand.deliver(4, "Prepare", 1, 2, 3)
    expect(page.locator(".one-event.is-ignored")).to_contain_text("n3 promises")
    hand.deliver(4, "Accept", 1)
    expect_chosen(page, "")
    hand.deliver(4, "Accept", 2)
    expect_chosen(page, "X")
    assert_is_accessible(page, axe)


@pytest.mark.parametrize("width", [1280, 390])
def test_no_offer_covers_a_label(visit: Visit, width: int) -> None:
    link = "#one=3&rule=promise-on-disk&moves=prepare+1+X+2,prepare+3+Y+2,restart+2,accept+1+2,accept+3+2"
    page = opened(visit, link, viewport={"width": width, "height": 800}, reduced_motion="reduce")
    offers, labels = (
        page.locator(selector).evaluate_all("all => all.map((each) => each.getBoundingClientRect().toJSON())")
        for selector in (".one-offer circle.body", ".one-event text, .one-bracket text")
    )
    assert min(len(offers), len(labels)) > 3
    for offer, label in product(offers, labels):
        across = min(offer["right"], label["right"]) - max(offer["left"], label["left"])
        down = min(offer["bottom"], label["bottom"]) - max(offer["top"], label["top"])
        assert min(across, down) < 3
