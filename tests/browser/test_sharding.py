"""Learn's chapter on sharding: by mouse, by keys, and as slides."""

import re

import pytest
from playwright.sync_api import Page, expect

from consensus.sandbox.stories import sharding_stories
from tests.browser.stage import choose, play_to_the_end, settled
from tests.browser.test_sandbox import Visit, assert_is_accessible, opened

pytestmark = pytest.mark.controls


def expect_figures(page: Page, *values: str) -> None:
    """The marks of the picture must add up to them."""
    expect(page.locator("#stage .shard-figure .value")).to_have_text(list(values))
    expect(page.locator("#stage .shard-transfer.is-across")).to_have_count(int(values[0].split()[0]))


def test_dots_and_figures_follow_the_placement_and_the_traffic(visit: Visit, axe: str) -> None:
    page = opened(visit, "#map=neighbours")
    expect_figures(page, "3 of 12", "8 of 24", "–")
    choose(page, "[data-id=traffic]", "newest")
    expect(page.locator("[data-hot]")).to_contain_text("Cluster 3")
    choose(page, "[data-id=placement]", "Consistent hashing")
    page.get_by_role("button", name="Add a cluster").press("Enter")
    expect(page.locator("[data-pick=account].is-moved[data-hue='4']")).to_have_count(3)
    assert_is_accessible(page, axe)
    page.get_by_role("button", name="Remove cluster 4").click()
    expect(page.locator("[data-pick=account][data-hue='4']")).to_have_count(0)
    settled(page)
    choose(page, "[data-id=placement]", "A directory")
    page.get_by_role("button", name="Account 1, in cluster 1").press("Enter")
    page.get_by_role("menuitem", name="Move to cluster 2").press("Enter")
    expect(page.locator(".shard-chip.is-old")).to_have_count(1)
    settled(page)
    choose(page, "[data-pick=account][data-id='1']", "Let the client find")
    page.reload()
    expect(page.locator(".shard-request text")).to_have_text("Not here. Ask cluster 2.")


def test_the_filter_finds_the_stories_and_their_captions_get_figures(visit: Visit) -> None:
    page = visit().page
    page.goto("/lab/")
    for word, story in (("range", "finding-an-account"), ("hash", "one-more-cluster"), ("hot", "hot-shard")):
        page.get_by_role("searchbox").fill(word)
        expect(page.locator("[data-story=agreeing]")).to_be_hidden()
        expect(page.locator(f"[data-story={story}]")).to_be_visible()
    for story in sharding_stories():
        page.goto(f"/lab/step/#story={story.name}&at=0")
        expect(page.get_by_role("heading", level=1)).to_contain_text(story.title)
        settled(page)
        captions = play_to_the_end(page)
        assert len(captions) == len(story.moves) and "{" not in "".join(captions)


def test_a_story_is_saved_as_a_page_that_plays_offline(visit: Visit, tmp_path) -> None:
    page = opened(visit, "#story=hot-shard&at=1")
    page.get_by_role("button", name="Save as slides").click()
    expect(page.locator(".slides-list .shards")).to_have_count(6)
    with page.expect_download() as download:
        page.get_by_role("button", name="Web page").click()
    download.value.save_as(tmp_path / "saved.html")
    with page.context.browser.new_page() as offline:
        offline.goto((tmp_path / "saved.html").as_uri())
        expect(offline.locator("[data-caption]")).to_contain_text("16 of 24 accesses")
        expect_figures(offline, "4 of 12", "16 of 24", "–")


def test_the_student_splits_the_hot_range_and_finds_back_from_a_bad_cut(visit: Visit) -> None:
    page = opened(visit, "#story=split-a-range&at=1")
    page.get_by_role("button", name="Play", exact=True).click()
    expect(page.locator("[data-caption]")).to_contain_text("Your turn")
    assert page.locator("#stage[data-playing]").count() == 0
    choose(page, "[data-pick=account][data-id='10']", "give 10–12 to a new cluster")
    expect(page.locator("[data-hot]")).to_contain_text("Cluster 4")
    page.get_by_role("button", name="Back to the story").click()
    choose(page, "[data-pick=account][data-id='11']", "give 11–12 to a new cluster")
    expect(page.locator("[data-caption]")).to_contain_text("falls from 16 to 8")
    expect_figures(page, "8 of 12", "8 of 24", "2 of 12")
    expect(page.locator(".shard-chip")).to_have_text(["1–4 → 1", "5–8 → 2", "9–10 → 3", "11–12 → 4"])


def test_the_banks_placement_draws_no_directory_but_hints_with_epochs(visit: Visit, axe: str) -> None:
    page = opened(visit, "#story=no-directory&at=1")
    expect(page.locator(".shard-lookup")).to_contain_text("stored directory")
    page.goto("/lab/step/#story=no-directory&at=5")
    expect(page.locator(".shard-request text")).to_have_text("Not here. Ask cluster 3 (epoch 2).")
    expect(page.locator(".shard-chip")).to_have_count(12)
    expect(page.locator(".shard-chip.is-old")).to_have_text(["2"])
    choose(page, "[data-pick=account][data-id='6']", "hint of epoch 1")
    expect(page.locator(".shard-lookup")).to_contain_text("Ignored: cluster 1 in epoch 1")
    expect(page.locator(".shard-chip.is-old")).to_have_count(0)
    assert_is_accessible(page, axe)


def test_another_placement_is_not_the_end_of_the_story(visit: Visit) -> None:
    page = opened(visit, "#story=hot-shard&at=2")
    choose(page, "[data-id=placement]", "Consistent hashing")
    page.reload()
    expect(page.locator("[data-part=lead]")).to_have_text("Back to the story")
    expect(page.locator("[data-timeline]")).not_to_contain_text("End")
    page.get_by_role("button", name="Back to the story").click()
    expect(page.locator("[data-caption]")).to_contain_text("A hash spreads the busy accounts")
    expect(page).to_have_url(re.compile("&at=2"))
    expect(page.get_by_role("button", name="Play", exact=True)).to_be_focused()
    play_to_the_end(page)
    choose(page, "[data-id=placement]", "Ranges")
    expect(page.locator("[data-part=lead]")).to_have_text("Next story")
