"""The partitioner by hand: what the picture shows is recounted from the example's nets."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from bankweb.redistribution.partitioning.by_hand import EXAMPLE
from consensus.files.small_graph import LETTERS
from consensus.sandbox.exercises.exercise import fragment_of
from consensus.sandbox.fm.stories import graph_stories
from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import beats, save
from tests.browser.test_exercise_page import copied_answer
from tests.course.mark.test_marking import marks_of
from tests.sandbox.test_fm_practice import exercise_with

type Visit = Callable[..., Visitor]
PATH = "/shards/by-hand/"
NETS = [
    ([LETTERS[int(pin) - 1] for pin in word.partition("x")[0].split("-")], int(word.partition("x")[2] or 1))
    for word in EXAMPLE["nets"].split(",")
]
# What the sentences rely on, beat by beat. A question about the cut hides it.
CUTS_OF_STORIES = {
    "fm-net": ",,2,,4 → 3,2 → 3,2",
    "fm-gain": "5,,5 → 3,5,3,3",
    "fm-moves-that-lose": "4,5,1,4,1",
    "fm-balance": "6,0,6,5,3",
    "fm-coarsening": "13,6,,,2,2",
}
SHOWN = """() => Object.fromEntries([...document.querySelectorAll(".account")].map((account) => {
  const border = document.querySelector(".ground").getBoundingClientRect().right;
  const gain = account.querySelector("title").textContent.match(/gain (.*)/)?.[1].replace("−", "-");
  return [account.dataset.account, [account.querySelector(".body").getBoundingClientRect().x > border, gain]];
}))"""
SEATS = """() => [...document.querySelectorAll(".account .body")].flatMap((body) => {
  const [seat, whole] = [body, body.ownerSVGElement].map((element) => element.getBoundingClientRect());
  return [(seat.x - whole.x) / whole.width, (seat.y - whole.y) / whole.height];
})"""


def opened(visit: Visit, link: str = "") -> Page:
    page = visit().open_live_page(PATH + link)
    settled(page)
    return page


def settled(page: Page) -> None:
    page.locator("#stage[data-following]:not([aria-busy])").wait_for()


def pick(page: Page, names: str) -> None:
    for name in names:
        page.locator(f"[data-account={name}]").click()
        settled(page)


def cut_of(is_right: dict[str, bool]) -> int:
    return sum(weight for pins, weight in NETS if len({is_right[pin] for pin in pins}) > 1)


def checked_cut(page: Page) -> int:
    """The cut that the places of the accounts give, which must be the one shown; likewise the gains."""
    shown = page.evaluate(SHOWN)
    is_right = {name: side for name, (side, _) in shown.items()}
    cut = cut_of(is_right)
    sign = page.locator(".cut-sign text").text_content()
    assert sign.split()[0] == str(cut)
    for name, (side, gain) in shown.items():
        assert gain is None or int(gain) == cut - cut_of(is_right | {name: not side}), name
    labels = page.locator(".cut-sum text.sum", has_text="crossing").all_text_contents()
    parts = [int(label.split()[0]) * (1 if "stop" in label else -1) for label in labels]
    for chosen in page.locator(".account.is-chosen").all():
        assert sum(parts) == int(shown[chosen.get_attribute("data-account")][1]), "its nets explain its gain"
        weights = re.findall(r"\d+", " ".join(page.locator(".weight").all_text_contents()))
        assert sum(map(int, weights)) == sum(map(abs, parts)), "and the board has their weights"
        assert sign.startswith(f"{cut} → {cut - sum(parts)} ")
        assert page.locator(".cut-sum .value").last.text_content().startswith(f"{abs(sum(parts))} ")
        for curve in page.locator(".curve").all():
            assert curve.locator("> text").last.text_content() == f"next: {cut - sum(parts)}"
    return cut


def test_each_beat_shows_its_cut_and_gains_and_the_saved_file_plays(
    visit: Visit, browser: Browser, tmp_path: Path
) -> None:
    page = opened(visit)
    cuts = {kind: checked_cut(page) for kind in beats(page) if kind not in ("free", "fuse")}
    assert cuts["bands"] > cuts["rewind"] == cuts["fm"] > cuts["divide"] == cuts["result"]
    expect(page.locator(".records .value")).to_have_text([str(cuts[k]) for k in ("bands", "fm", "result")])

    page.get_by_role("button", name="Start", exact=True).click()
    expect(page.locator(".net:not(.cut-sum *)"), "a drag counts them all").to_have_count(len(NETS))
    assert checked_cut(page) == cuts["bands"]
    rows = page.locator(".cut-sum text.sum")
    expect(rows).to_have_count(7)
    *parts, total = (int(text.split()[0]) for text in rows.all_text_contents())
    assert sum(parts) == total == cuts["bands"]

    with browser.new_context(offline=True, reduced_motion="reduce") as context:
        saved = context.new_page()
        saved.goto(save(page, tmp_path).as_uri())
        saved.get_by_role("button", name="Result").click()
        assert checked_cut(saved) == cuts["result"]


def test_accounts_keep_their_seats_when_the_window_grows_and_a_rise_of_the_cut_is_explained(
    visit: Visit,
) -> None:
    page = opened(visit)
    page.get_by_role("button", name="Start", exact=True).click()
    for _ in range(3):
        page.keyboard.press(".")
    expect(page.locator(".bucket").first).to_have_text("gain 33 fewer will cross")
    expect(page.locator(".chip-of-bucket")).to_have_count(12)
    expect(page.locator(".bucket .is-locked")).to_have_count(0)
    page.keyboard.press(".")
    expect(page.locator(".bucket .remark").last).to_have_text("have moved already")
    page.keyboard.press(".")
    expect(page.locator(".cut-sum")).to_contain_text("The loss1 more will cross")
    expect(page.locator(".curve")).not_to_contain_text("least bad")
    page.keyboard.press(".")
    expect(page.locator(".curve")).to_contain_text("least bad")
    before = page.evaluate(SEATS)
    for width in (390, 1700):
        old_box = page.locator("svg.hand").get_attribute("viewBox")
        page.set_viewport_size({"width": width, "height": 900})
        expect(page.locator("svg.hand")).not_to_have_attribute("viewBox", old_box)
    assert page.evaluate(SEATS) == pytest.approx(before, abs=0.04)


def test_visitor_moves_by_click_key_and_drag_and_fm_goes_on_from_there(visit: Visit, axe: str) -> None:
    page = opened(visit)
    for name in ("One beat forward", "One beat back", "Play the beats"):
        page.get_by_role("button", name=name).click()
    page.locator("[data-phase]").last.click()
    page.locator("[data-phase=past]").first.click()
    page.get_by_role("button", name="One beat forward").click()
    assert serious_violations(page, axe) == []
    page.get_by_role("button", name="Move freely").click()
    page.locator("[data-account=J]").click()
    assert checked_cut(page) == 10
    page.locator("[data-account=I]").click()
    expect(page.locator("[data-caption]")).to_contain_text("full")
    assert checked_cut(page) == 10
    page.locator("[data-account=C]").focus()
    page.keyboard.press("Enter")
    assert checked_cut(page) == 11
    page.locator("[data-account=E] .body").drag_to(page.locator(".ground").last, force=True)
    assert checked_cut(page) == 8

    page.get_by_role("button", name="Let FM go on").click()
    expect(page).to_have_url(re.compile("sides=001010111011"))
    page.reload()
    settled(page)
    assert checked_cut(page) == 8


def test_a_link_keeps_the_example_on_which_it_was_made(visit: Visit) -> None:
    page = opened(visit, "#practice=1&moves=move+J")
    expect(page.locator(".hand-sheet p")).to_contain_text(re.compile(r"A\W+D\s\(2\)"))
    page.goto(PATH)
    page.get_by_role("button", name="Practise a pass").click()
    expect(page).to_have_url(re.compile("practice=1"))
    settled(page)
    pick(page, "J")
    expect(page).to_have_url(re.compile(r"moves=move\WJ"))
    page.reload()
    expect(page.locator(".hand-sheet p")).to_contain_text(re.compile(r"A\W+D\s\(4\)"))


@pytest.mark.controls
def test_it_opens_on_an_uploaded_graph_and_on_the_banks_traffic(visit: Visit, tmp_path: Path) -> None:
    visitor = visit()
    page = visitor.open_live_page(PATH)
    (tmp_path / "ring.hgr").write_text("\n".join(["8 8", *(f"{v} {v % 8 + 1}" for v in range(1, 9))]))
    page.get_by_role("link", name="Other graphs").click()
    page.get_by_label("hMETIS file").set_input_files(tmp_path / "ring.hgr")
    page.get_by_role("button", name="Use this graph").click()
    expect(page.locator(".account")).to_have_count(8)

    headers = {"Authorization": f"Token {visitor.site.partition('?token=')[2]}"}
    accounts = [2801, 5801, 2802, 5802, 2803, 5803]
    for sender, receiver in zip(accounts, [*accounts[1:], accounts[0]], strict=True):
        transfer = {"sender": sender, "receiver": receiver, "amount": 1}
        assert page.request.post("/api/transactions/", data=transfer, headers=headers).ok
    page.get_by_label("Around account").fill("2801")
    page.get_by_role("button", name="Use this bank").click()
    for account in accounts:
        expect(page.locator(".account .number", has_text=str(account))).to_be_visible()


@pytest.mark.controls
def test_a_student_practises_a_pass_on_a_typed_graph(visit: Visit, axe: str) -> None:
    page = opened(visit)
    page.get_by_label("Nets, such as").fill("A-Bx3,B-E-Fx2,B-Fx2,C-Dx3,C-F,D-F")
    page.get_by_label("Sides of").fill("000111")
    page.get_by_label("Most accounts").fill("4")
    page.get_by_role("button", name="Use these nets").click()
    expect(page.locator(".account")).to_have_count(6)
    page.get_by_role("button", name="Practise a pass").click()
    caption, rows = page.locator("[data-caption]"), page.locator(".hand-sheet tbody tr")
    expect(rows.last.locator("td")).to_have_text(["?"] * 7)
    assert not any("gain" in title for title in page.locator(".account title").all_text_contents())
    page.get_by_role("button", name="Show gains").click()
    expect(rows.last.locator("td")).to_have_text(["−3", "+1", "+4", "+2", "0", "+2", "?"])

    pick(page, "B")
    expect(page.locator(".cut-sum text.sum")).to_contain_text(["+2", "+2", "−3", "+1"])
    pick(page, "CC")
    expect(caption).to_contain_text("locked: a vertex")
    pick(page, "A")
    expect(caption).to_contain_text("balance")
    pick(page, "FEABD")
    expect(rows.locator(".cut")).to_have_text(["8", "4", "4", "2", "5", "6", "8"])
    page.locator("[data-keep='1']").press("Enter")
    expect(page.locator("[data-row=refused] button")).to_be_focused()
    assert serious_violations(page, axe) == []
    page.locator("[data-keep='3']").click()
    expect(page.locator("[data-row=undone]")).to_have_count(3)

    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.get_by_role("button", name="One beat back").click()
    page.get_by_role("button", name="Copy link").click()
    expect(page.locator("[data-toast]")).to_contain_text("clipboard")
    assert page.evaluate("navigator.clipboard.readText()").endswith("keep+3&at=6")
    page.reload()
    expect(page.locator(".gain.is-locked")).to_have_count(6)
    page.get_by_role("button", name="One beat forward").click()
    page.get_by_role("button", name="Next pass").click()
    expect(rows.locator(".cut")).to_have_text(["2", "?"])


@pytest.mark.controls
def test_homework_shows_no_verdict_and_its_marked_link_shows_the_mistake(
    visit: Visit, tmp_path: Path
) -> None:
    exercise = exercise_with(tmp_path)
    page = visit().page
    page.goto("/lab/step/" + fragment_of(exercise.link_fields()))
    pick(page, "B")
    page.get_by_role("button", name="Start again").click()
    expect(page.locator(".gain.is-locked")).to_have_count(0)
    pick(page, "ADCE")
    expect(page.locator(".gain.is-locked")).to_have_count(4)
    expect(page.locator(".cut-sign, [data-reached], [data-part=gains]:visible")).to_have_count(0)
    assert not re.search(r"\d", "".join(page.locator(".hand-sheet td").all_text_contents()))
    (mark,) = marks_of(copied_answer(page), exercise=exercise)
    assert mark.points == 1
    page.goto(mark.link)
    expect(page.locator("[data-caption]")).to_contain_text("Not E")


@pytest.mark.controls
@pytest.mark.timeout(180)
def test_the_chapter_plays_asks_and_is_remembered(visit: Visit) -> None:
    page = visit().page
    page.goto("/lab/")
    page.locator("[data-story=fm-net]").click()
    settled(page)
    page.goto(f"{PATH}#story=fm-net&at=0")
    for story in graph_stories():
        expect(page).to_have_title(re.compile(f"^{story.title}"))
        page.get_by_role("button", name=story.title).click()
        for beat, cut in zip(story.beats, CUTS_OF_STORIES[story.name].split(","), strict=True):
            expect(page.locator("[data-caption]")).to_contain_text(beat.say)
            assert "".join(page.locator(".cut-sign text").all_text_contents()).removeprefix("cut ") == cut
            if beat.question:
                page.locator("[data-choice]").nth(beat.question.answer).click()
                page.get_by_role("button", name="Continue").click()
            else:
                page.keyboard.press(".")
        page.locator("[data-part=lead]").click()
    expect(page.locator(".exercise-title")).to_contain_text("The first two moves")
    page.goto("/lab/")
    expect(page.locator("[data-story][data-seen]")).to_have_count(len(graph_stories()))
