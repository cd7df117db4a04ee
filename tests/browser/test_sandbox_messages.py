"""The sandbox's picture of five nodes, its Messages view, and a whole run as one slide."""

import re
from itertools import combinations
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.browser.stage import choose, open_view, play_to_the_end, settled, start_transfer, step_to
from tests.browser.test_sandbox import Visit, assert_is_accessible, opened

TWO_REPORTS = (
    "#bank=1x5&moves=stand+2,5,isolate+2,pay+2+1-2+5,stand+1,2,restart+2,isolate+1,restart+1,"
    "connect+1,connect+2,stand+3&at=18"
)
ACCEPTED_BY_ALL = "#bank=1x3&moves=pay+1+1-2+5&at=2"


def overlapping_pills(page: Page) -> list[tuple[str, str]]:
    boxes = page.locator(".pill > rect, .cargo > rect").evaluate_all(
        "all => all.map((each) => [each.parentElement.textContent, each.getBoundingClientRect().toJSON()])"
    )
    assert len(boxes) > 4
    return [
        (one, other)
        for (one, a), (other, b) in combinations(boxes, 2)
        if min(a["right"], b["right"]) > max(a["left"], b["left"])
        and min(a["bottom"], b["bottom"]) > max(a["top"], b["top"])
    ]


@pytest.mark.parametrize(("width", "height"), [(1280, 720), (560, 315), (390, 844)])
def test_five_nodes_keep_their_pills_apart_and_their_ballots(visit: Visit, width: int, height: int) -> None:
    page = opened(visit, TWO_REPORTS, viewport={"width": width, "height": height}, reduced_motion="reduce")
    assert overlapping_pills(page) == []
    texts = page.locator("[data-cell=accepted]:not(.is-minor) > text.second").all_text_contents()
    assert len(texts) == page.locator("[data-cell=accepted]:not(.is-minor)").count()
    assert len(set(texts)) > 1, "the rival values show their different ballots"


def test_the_messages_view_marks_a_choice_takes_moves_and_becomes_one_slide(visit: Visit, axe: str) -> None:
    page = opened(visit, ACCEPTED_BY_ALL)
    expect(page.locator("[data-slot='2'][data-progress=chosen] .bracket")).to_be_visible()
    page.get_by_role("button", name="Messages").click()
    expect(page.locator(".lane [data-cell=accepted]")).to_have_count(3)
    expect(page.locator(".lane [data-cell=chosen]")).to_have_count(0)
    expect(page.locator(".choice")).to_have_text("chosen")
    choose(page, "[data-node='1']", "Kill")
    expect(page.locator(".lane [data-node='1']")).to_have_attribute("data-state", "down")
    page.reload()
    expect(page.locator(".lane [data-node='1']")).to_have_attribute("data-state", "down")
    page.locator(".instant[data-id='1']").press("Enter")
    expect(page.locator(".lane [data-cell=accepted]")).to_have_count(1)

    page.get_by_role("button", name="Save as slides").click()
    page.get_by_label("Whole run on one slide").check()
    beats = page.locator(".slides-list li").count()
    expect(page.locator(".slides-whole .instant")).to_have_count(beats)
    for kind in ("SVG", "PNG"):
        with page.expect_download() as download:
            page.get_by_role("button", name=f"The whole run as {kind}").click()
        assert download.value.suggested_filename.endswith(kind.lower())
    assert len(re.findall(rb"/Type /Page\b", page.pdf(prefer_css_page_size=True))) == 1
    page_names = """[...document.styleSheets].filter(({ media }) => media.mediaText !== "screen")
      .flatMap(({ cssRules }) => [...cssRules]).filter((rule) => rule instanceof CSSPageRule)
      .map(({ selectorText }) => selectorText)"""
    assert page.evaluate(page_names) == [""], "Firefox prints several slides on a named page"
    page.get_by_role("button", name="Close").click()
    assert_is_accessible(page, axe)
    page.get_by_role("button", name="Messages").click()
    expect(page.locator(".lane")).to_have_count(0)


def test_learn_leads_to_the_diagram_of_a_database_course(visit: Visit, axe: str) -> None:
    page = visit().page
    page.goto("/lab/")
    page.get_by_role("link", name="Commit in two phases").click()
    expect(page.locator(".disk")).to_have_count(4)
    page.keyboard.press(".")
    expect(page.locator(".lane [data-record=prepare]")).to_have_count(2)
    expect(page.locator(".lane .is-doubt")).to_have_text("in doubt")
    expect(page.locator(".lane .cell")).to_have_count(0)
    choose(page, "[data-disk='4'] [data-pick=account]", "Pay 3 to 17")
    expect(page.locator("[data-disk='4'] [data-record=transfer]")).to_be_visible()
    assert_is_accessible(page, axe)


def test_a_variant_plays_the_same_moves_to_another_end(visit: Visit) -> None:
    page = opened(visit, "#bank=3x1&moves=pay+1+1-6.11+2,2,restart+1&at=4")
    page.get_by_role("button", name="Messages").click()
    page.get_by_role("button", name="Variants").click()
    page.get_by_label("ask-peers").check()
    expect(page).to_have_url(re.compile("variant=ask-peers.*&at=4"))
    settled(page)
    expect(page.locator(".disk [data-record=commit]")).to_have_count(0)
    page.keyboard.press("Escape")
    play_to_the_end(page)
    page.get_by_role("button", name="Variants").click()
    expect(page.locator(".disk [data-record=commit]")).to_have_count(3)
    page.get_by_label("abort-on-restart").check()
    expect(page.locator(".disk [data-record=abort]")).to_have_count(3)
    page.reload()
    expect(page.locator(".disk [data-record=abort]")).to_have_count(3)
    assert "variant=abort-on-restart,ask-peers" in page.url


def test_a_move_has_named_records_and_bars_for_its_owner_and_the_clients_map(visit: Visit, axe: str) -> None:
    page = opened(visit, "?view=messages#bank=2x1")
    choose(page, "[data-disk='1'] [data-pick=account]", "Move it to cluster 2")
    choose(page, "[data-disk='1'] [data-pick=account]", "Pay 5 to 6")
    play_to_the_end(page)
    expect(page.locator(".disk .record > text")).to_have_text(
        ["freeze", "flip", "copy", "activate", "transfer"]
    )
    owners = page.locator(".owner").evaluate_all("all => all.map(({ dataset }) => dataset.owner)")
    assert owners == ["serves", "frozen", "nobody", "serves", "belief", "belief"]
    expect(page.locator("[data-message=reply] > text")).to_have_text(["frozen", "not here", "committed"])
    assert_is_accessible(page, axe)


def test_slides_and_their_web_page_have_the_view_that_is_on_the_screen(visit: Visit, tmp_path: Path) -> None:
    page = opened(visit, "?view=messages#story=old-map&at=7")
    expect(page.locator("#stage .instant")).not_to_have_count(0)
    shown = {
        part: page.locator(f"#stage {part}").count() for part in (".instant", ".owner", "[data-message]")
    }
    page.get_by_role("button", name="Save as slides").click()
    for part, count in shown.items():
        expect(page.locator(".slides-list li").nth(7).locator(part)).to_have_count(count)
    page.get_by_role("checkbox", name="All").uncheck()
    page.get_by_role("checkbox", name="Beat 7", exact=True).check()
    with page.expect_download() as download:
        page.get_by_role("button", name="Web page").click()
    download.value.save_as(tmp_path / "saved.html")
    with page.context.browser.new_page() as offline:
        offline.goto((tmp_path / "saved.html").as_uri())
        expect(offline.locator("[data-caption]")).to_contain_text("sends A to cluster 2")
        for part, count in shown.items():
            expect(offline.locator(part)).to_have_count(count)


def test_slides_of_a_replay_have_its_view(visit: Visit) -> None:
    page = visit().open_live_page()
    start_transfer(page, "2872", "8114")
    step_to(page, "vote")
    for view, has_lanes, has_rings in (
        ("Messages", True, False),
        ("Log", False, False),
        ("Nodes", False, True),
    ):
        open_view(page, view)
        expect(page.locator("#stage .lane").first).to_have_count(int(has_lanes))
        expect(page.locator("#stage .node:not(.lane *)").first).to_have_count(int(has_rings))
        page.get_by_role("button", name="Save", exact=True).click()
        expect(page.locator(".slides-list .cell").first).to_be_attached()
        expect(page.locator(".slides-list .lane").first).to_have_count(int(has_lanes))
        expect(page.locator(".slides-list .node:not(.lane *)").first).to_have_count(int(has_rings))
        page.get_by_role("dialog").get_by_role("button", name="Close").click()
