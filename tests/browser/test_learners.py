"""What a learner meets in the sandbox, in Learn and in the partitioner's exercises."""

from itertools import combinations

from playwright.sync_api import Locator, Page, expect

from tests.browser import test_by_hand as by_hand
from tests.browser.stage import settled
from tests.browser.test_sandbox import Visit, opened

SPLIT = "traffic+newest,ask+12,split+{}+4"


def overprinted(labels: Locator) -> list[tuple[str, str]]:
    boxes = labels.evaluate_all("all => all.map((e) => [e.textContent, e.getBoundingClientRect().toJSON()])")
    assert len(boxes) > 5
    return [
        (words, other_words)
        for (words, one), (other_words, other) in combinations(boxes, 2)
        if min(one["right"], other["right"]) - max(one["left"], other["left"]) > 3
        and min(one["bottom"], other["bottom"]) - max(one["top"], other["top"]) > 4
    ]


def card_in_learn(page: Page, selector: str) -> Locator:
    page.goto("/lab/")
    return page.locator(selector)


def test_a_caption_stays_long_enough_to_be_read(visit: Visit) -> None:
    page = visit().page
    page.add_init_script("""const later = setTimeout;
      window.delays = [];
      window.setTimeout = (action, ms, ...rest) => (delays.push(ms), later(action, ms, ...rest));""")
    page.goto("/lab/step/#story=without-prepare&at=4")
    settled(page)
    words = len(page.locator("[data-caption]").inner_text().split())
    assert page.evaluate("delays").count(words * 60_000 // 200) > 0


def test_a_story_is_done_with_its_own_last_words(visit: Visit) -> None:
    page = opened(visit, "#story=chosen-stays&at=0")
    while "X is chosen again" not in page.locator("[data-caption]").inner_text():
        if (choice := page.locator("[data-choice]").first).is_visible():
            choice.click()
        page.get_by_role("button", name="One beat forward").click()
    expect(card_in_learn(page, "[data-story=chosen-stays]")).to_have_attribute("data-seen", "")


def test_three_tries_to_split_are_judged_and_told_apart(visit: Visit) -> None:
    page = opened(visit, f"#story=split-a-range&tried={SPLIT.format(10)}&moves={SPLIT.format(12)}&at=3")
    expect(page.locator("[data-caption]")).to_contain_text("does not halve")
    labels = page.locator("[data-timeline] text")
    expect(labels.filter(has_text="split")).to_have_text(["split", "split at 10", "split at 12"])
    assert overprinted(labels) == []
    for label in labels.all():
        expect(label).to_be_in_viewport(ratio=0.9)
    page.goto("/lab/step/#story=split-a-range&at=3")
    expect(page.locator("[data-caption]")).to_contain_text("the right one")


def test_a_double_click_delivers_once(visit: Visit) -> None:
    page = opened(visit, "#one=3&moves=prepare+1+X")
    requests: list[str] = []
    page.on("request", lambda request: requests.append(request.url))
    page.locator("[data-pick=offer][data-id='1-2 Prepare 1']").dblclick()
    expect(page.locator("[data-event=promise]")).to_have_count(1)
    settled(page)
    assert max(url.count("deliver") for url in requests) == 1


def test_the_labels_of_five_proposers_keep_apart(visit: Visit) -> None:
    moves = (
        "prepare+3+Z+4.1,accept+3+4.1,prepare+4+X+3.1,prepare+5+Z,prepare+2+Y,prepare+1+X+5.2,accept+1+5.2"
    )
    page = opened(visit, f"#one=5&moves={moves}&at=end", viewport={"width": 1280, "height": 640})
    assert overprinted(page.locator(".one text.halo")) == []


def test_a_wrong_pick_on_a_phone_in_landscape_leaves_all_weights_legible(visit: Visit) -> None:
    page = visit(viewport={"width": 844, "height": 340}).open_live_page(
        f"{by_hand.PATH}#exercise=first-moves"
    )
    by_hand.pick(page, "A")
    expect(page.locator("[data-caption]")).to_contain_text("Not A")
    weights = page.locator(".weight text")
    expect(weights).to_have_count(5)
    for weight in weights.all():
        expect(weight).to_be_in_viewport(ratio=1)
        assert weight.bounding_box()["height"] >= 11


def test_showing_the_gains_counts_as_help(visit: Visit) -> None:
    page = by_hand.opened(visit, "#exercise=first-moves")
    page.get_by_role("button", name="Show gains").click()
    by_hand.pick(page, "CF")
    expect(page.locator("[data-exercise-banner=solved]")).to_contain_text("with help")
    expect(card_in_learn(page, "[data-exercise=first-moves] [data-shown]")).to_be_visible()


def test_the_filter_knows_kinds_and_levels(visit: Visit) -> None:
    page = visit().page
    exercise = card_in_learn(page, "[data-exercise=first-moves]")
    puzzle = page.locator(".learn-puzzles li").first
    for word, found, other in (("exercise", exercise, puzzle), ("puzzle", puzzle, exercise)):
        page.get_by_label("Find a story").fill(word)
        expect(other).to_be_hidden()
        expect(found).to_be_visible()
    page.get_by_label("Find a story").fill("easy")
    expect(exercise).to_be_visible()
