"""The sandbox and Learn: a visitor interferes, solves a puzzle, and takes beats into a lecture."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest
from playwright.sync_api import Page, expect

from consensus.sandbox.boards.rules import RULES, SOLUTIONS
from consensus.sandbox.exercises.files import WATCH, built_in
from consensus.sandbox.fm.stories import graph_stories
from consensus.sandbox.stories import CHAPTERS, one_value_stories, sharding_stories, stories
from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import choose, draw_every_card, play_to_the_end, settled, start_transfer, step_to
from tests.browser.test_verdicts import insert_verdict

ROOT = Path(__file__).parents[2]
type Visit = Callable[..., Visitor]


def opened(visit: Visit, link: str = "", **options: object) -> Page:
    page = visit(**options).page
    page.goto(f"/lab/step/{link}")
    settled(page)
    return page


def node(page: Page, number: int, offer: str) -> None:
    choose(page, f"[data-node='{number}']", offer)


def send(page: Page) -> None:
    page.get_by_role("button", name="Send a transfer").click()
    page.get_by_role("button", name="Send", exact=True).click()
    settled(page)


def read_the_hints(page: Page, puzzle: str) -> None:
    for hint in built_in()[puzzle].hints:
        page.get_by_role("button", name="Hint", exact=True).click()
        expect(page.locator(".exercise-status")).to_have_text(hint)


def captions_to_the_end(page: Page) -> str:
    return " ".join(play_to_the_end(page))


def assert_is_accessible(page: Page, axe: str) -> None:
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


def test_what_if_kills_the_coordinator_of_a_real_transfer_at_its_vote(visit: Visit, axe: str) -> None:
    page = visit().open_live_page()
    start_transfer(page, "2871", "8113", "2")
    step_to(page, "vote")
    balances = page.locator("[data-account] .amount").all_text_contents()
    leaders = page.locator("[data-cluster='1'] [data-lead], [data-cluster='3'] [data-lead]")
    coordinator, participant = (int(each.get_attribute("data-node")) for each in leaders.all())
    page.get_by_role("button", name="What if?").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("A re-enactment")
    expect(page.locator("[data-message='tx.vote']")).to_be_visible()
    expect(page.locator("[data-cluster='3']")).to_have_attribute("data-hue", "3")  # the second one here
    assert page.locator("[data-account] .amount").all_text_contents()[-1] == balances[-1]
    expect(page.locator(f"[data-node='{participant}'][data-lead]")).to_be_visible()
    node(page, coordinator, "Kill")
    after_one_kill = page.url
    play_to_the_end(page)
    expect(page.locator("[data-request=A][data-outcome-shown=committed]")).to_contain_text(
        "2871 pays 2 to 8113"
    )
    page.goto(after_one_kill)
    settled(page)
    second = coordinator % 3 + 1
    node(page, second, "Kill")
    play_to_the_end(page)
    expect(page.locator("#stage[data-end=blocked] [data-account='8113'][data-locked]")).to_be_visible()
    node(page, second, "Restart")
    play_to_the_end(page)
    expect(page.locator("[data-outcome-shown=committed]")).to_be_visible()
    expect(page.locator("[data-locked]")).to_have_count(0)
    assert_is_accessible(page, axe)


def test_play_runs_on_by_itself_and_a_click_on_a_node_pauses_it(visit: Visit) -> None:
    page = opened(visit)
    send(page)
    page.get_by_role("button", name="Play", exact=True).click()
    expect(page.locator("[data-account='1'][data-locked]")).to_be_visible()
    page.locator("[data-node='1']").click()
    expect(page.get_by_role("button", name="Play", exact=True)).to_be_visible()
    expect(page.get_by_role("menuitem").first).to_have_text("Kill n1")


@pytest.mark.controls
def test_five_scenes_of_every_lecture_take_a_few_clicks_each(visit: Visit) -> None:
    page = opened(visit)

    def again() -> None:
        page.get_by_role("button", name="More", exact=True).click()
        page.get_by_role("link", name="Empty sandbox").click()
        expect(page.locator("[data-stop]")).to_have_count(0)
        settled(page)

    node(page, 1, "Cut it off")
    node(page, 1, "Send it a transfer")
    play_to_the_end(page)
    node(page, 1, "Reconnect")
    play_to_the_end(page)
    expect(page.locator("[data-slot='2'] .replaced")).to_have_text("A")
    again()
    node(page, 2, "Fire its timer")
    node(page, 3, "Fire its timer")
    expect(page.locator("[data-role=candidate]")).to_have_count(2)
    again()
    node(page, 1, "Send it a transfer")
    node(page, 1, "Kill")
    assert "reports A in slot 2" in captions_to_the_end(page)
    again()
    send(page)
    node(page, 1, "Kill")
    node(page, 2, "Kill")
    play_to_the_end(page)
    expect(page.get_by_role("button", name="End: blocked")).to_be_visible()
    again()
    send(page)
    send(page)
    expect(page.locator("[data-account='1'] [data-waiters=B]")).to_be_visible()


def test_the_link_has_every_branch_and_the_keyboard_reaches_the_moves(visit: Visit) -> None:
    page = opened(visit, "#bank=1x3&moves=pay+1+1-2+5")
    play_to_the_end(page)
    page.get_by_role("button", name="send A", exact=True).press("Enter")
    page.locator("[data-node='1']").focus()
    for key in ("Enter", "ArrowDown", "ArrowUp", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("[data-node='1']")).to_have_attribute("data-state", "down")
    settled(page)
    expect(page.get_by_role("button", name="Play to the end")).to_be_visible()
    picture, stops = page.locator("[data-picture] > svg").inner_html(), page.locator("[data-stop]")
    page.reload()
    settled(page)
    expect(stops).to_have_text(["send A", "End: A commits", "kill n1", re.compile("End: ")])
    assert page.locator("[data-picture] > svg").text_content() == re.sub("<[^>]*>", "", picture)
    page.get_by_role("button", name="End: A commits").first.click()
    expect(page.locator("[data-node='1'][data-lead]")).to_be_visible()


@pytest.mark.controls
def test_an_open_branch_plays_from_its_fork_and_keeps_its_row_in_the_link(visit: Visit) -> None:
    page = opened(visit, "#bank=1x3&moves=pay+1+1-2+5")
    play_to_the_end(page)
    page.get_by_role("button", name="send A", exact=True).click()
    node(page, 3, "Kill")
    page.get_by_role("button", name="End: A commits").click()
    page.get_by_role("button", name="Play to the end").press("Enter")
    expect(page.locator("#stage")).to_have_attribute("data-playing", "")
    stops, names = page.locator("[data-stop]"), ["send A", "End: A commits", "kill n3", "End: A commits"]
    expect(stops).to_have_text(names)
    expect(page.locator("[data-node='3']")).to_have_attribute("data-state", "down")

    stops.nth(1).click()
    page.reload()
    settled(page)
    expect(stops).to_have_text(names)
    page.set_viewport_size({"width": 390, "height": 844})
    for stop in stops.all():
        expect(stop.locator("text")).to_be_in_viewport(ratio=0.8)


@pytest.mark.controls
def test_links_messages_accounts_and_the_size_are_in_the_visitors_hands(visit: Visit) -> None:
    page = opened(visit, permissions=["clipboard-read", "clipboard-write"])
    page.get_by_label("Clusters", exact=True).select_option("3")
    expect(page.locator("[data-node]")).to_have_count(9)
    page.get_by_label("Nodes in each").select_option("2")
    expect(page.locator("[data-node]")).to_have_count(6)
    page.get_by_role("button", name="Send a transfer").click()
    page.get_by_label("From account").select_option("6")
    page.get_by_label("To account").select_option("12")
    page.get_by_label("Amount").fill("7")
    page.get_by_label("The node to ask").select_option("n3")
    page.get_by_role("button", name="Send", exact=True).click()
    expect(page.locator("[data-request=A]")).to_contain_text("6 pays 7 to 12")
    choose(page, "[data-message=accept]", "Hold")
    expect(page.locator("[data-held]")).to_have_count(1)
    choose(page, "[data-account='1']", "Move it to cluster 2")
    page.locator("[data-link='5-6']").press("Enter")
    page.get_by_role("menuitem", name="Cut the link").click()
    expect(page.locator("[data-cut]")).to_have_count(1)
    page.locator("[data-pick=arc]").press("Enter")
    page.get_by_role("menuitem", name="More").click()
    page.get_by_role("menuitem", name="double it").click()
    settled(page)
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("button", name="Heal everything").click()
    expect(page.locator("[data-cut], [data-held]")).to_have_count(0)
    page.get_by_role("button", name="One beat back").click()
    page.get_by_role("button", name="Copy link").click()
    assert page.evaluate("navigator.clipboard.readText()") == page.url


def test_a_slot_and_a_focused_node_explain_themselves_and_a_long_balance_fits_its_card(visit: Visit) -> None:
    page = opened(visit, "#bank=1:1.2.3:1-999999999999999.2-5")
    page.locator("[data-slot='1']").click()
    expect(page.locator(".stage-tip")).to_contain_text("each request only once")
    page.keyboard.press("ArrowLeft")
    page.locator("[data-node='3']").focus()
    expect(page.locator(".stage-tip")).to_contain_text("election timer")
    card, amount = (
        page.locator(f"[data-account='1'] {part}").bounding_box() for part in ("> rect", ".amount")
    )
    assert amount["x"] + amount["width"] < card["x"] + card["width"]


def test_a_new_link_opens_although_the_old_sandbox_shows_one_more_beat(visit: Visit) -> None:
    page = opened(visit, "#bank=1x3&moves=kill+1")
    page.get_by_role("button", name="One beat back").evaluate(
        "back => { location.hash = '#bank=1x5'; back.click() }"
    )
    expect(page.locator("[data-node='5']")).to_be_visible()
    expect(page).to_have_url(re.compile("bank=1x5"))


def test_a_link_that_cannot_be_played_says_why(visit: Visit) -> None:
    page = opened(visit, "#moves=kill+1,kill+1")
    expect(page.locator("#toasts")).to_contain_text("n1 is down")
    page.goto("/lab/step/#bank=1x3&mov")
    expect(page.locator("#toasts")).to_contain_text("damaged")
    page.goto("/lab/step/#bank=1x3&moves=kill+1&at=90")
    expect(page.locator("#toasts")).to_contain_text("asks for beat 90")
    page.get_by_role("link", name="Skip to content").press("Enter")
    expect(page).to_have_url(re.compile("moves=kill"))
    page.goto("/lab/step/#bank=9x9")
    expect(page.locator("[data-caption]")).to_contain_text("1 to 5 clusters")


@pytest.mark.controls
def test_learn_draws_its_cards_asks_questions_and_remembers_what_was_seen(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/lab/")
    assert draw_every_card(page) == len(
        [*one_value_stories(), *stories(), *sharding_stories(), *graph_stories()]
    )
    page.locator("[data-story=leader-dies]").click()
    page.get_by_role("button", name="The next in line").click()
    expect(page.locator("[data-choice=right]")).to_contain_text("times out first")
    page.get_by_role("button", name="Continue").click()
    expect(page.locator("[data-caption]")).to_contain_text("Timeouts are random")
    play_to_the_end(page)
    page.get_by_role("button", name="Next story").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(stories()[2].title)
    page.goto("/lab/step/#story=one-round&at=1")
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("link", name="On real processes").click()
    expect(page).to_have_url(re.compile("/lab/scenarios/first-transfer/"))
    page.goto("/lab/")
    expect(page.locator("[data-story][data-seen]")).to_have_attribute("data-story", "leader-dies")
    assert_is_accessible(page, axe)


@pytest.mark.controls
@pytest.mark.parametrize("chapter", ["one-value", "clusters", "wal", "moving"])
def test_a_chapters_card_opens_its_story(visit, chapter):
    page = visit().open_live_page("/lab/")
    card = page.locator(f"[aria-labelledby=chapter-{chapter}] [data-story]").first
    titles = {story.name: story.title for story in (*one_value_stories(), *stories())}
    title = titles[card.get_attribute("data-story")]
    card.click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(title)


@pytest.mark.controls
def test_a_node_is_asked_for_its_own_copy(visit):
    page = opened(visit, "#rule=read-confirmed")
    page.locator("[data-node='2']").first.click()
    page.get_by_role("menuitem", name="More").click()
    page.get_by_role("menuitem", name="Ask it for its own copy").click()
    expect(page.locator("[data-caption]")).to_contain_text("asks n2 for its own copy")


@pytest.mark.controls
def test_an_arrow_of_the_diagram_says_what_it_is(visit):
    page = opened(visit, "?view=messages#bank=4x1&moves=pay+1+1-6.11.16+2&at=3")
    page.locator("[data-pick=arrow]").first.press("Enter")
    expect(page.locator(".stage-tip")).to_contain_text(" to ")


@pytest.mark.controls
def test_learn_has_its_chapters_and_leads_on_to_the_map_and_to_real_processes(visit: Visit) -> None:
    page = visit().page
    for name, path in (
        ("Propose a value", "/lab/step/#one=3"),
        ("The map", "/shards/"),
        ("Watch every step", "/shards/by-hand/"),
        ("scenarios and lessons", "/lab/scenarios/"),
    ):
        page.goto("/lab/")
        chapters = [chapter.title for chapter in CHAPTERS.values()]
        expect(page.get_by_role("main").get_by_role("heading", level=2)).to_contain_text(chapters)
        page.get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(re.escape(path)))


def test_a_storys_captions_stop_where_the_visitor_does_otherwise(visit: Visit) -> None:
    page = opened(visit, "#story=one-round&at=1")
    node(page, 2, "Kill")
    captions = captions_to_the_end(page)
    assert not any(caption in captions for index, caption in stories()[0].captions.items() if index > 1)
    assert "story=one-round" in page.url


def test_a_teacher_writes_a_story_by_doing_it_and_its_words_stay_text(visit: Visit) -> None:
    page = opened(visit, "#bank=1x3&moves=kill+1")
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("button", name="Write captions").click()
    caption = "<img src=x> & 100 % gone, #1"
    for label, value in (
        ("Title", "Mine"),
        ("Question", "Now?"),
        ("Choice 1", "a"),
        ("Choice 2", "*b|c"),
        ("Reason for choice 2", caption),
    ):
        page.get_by_label(label, exact=True).fill(value)
    page.get_by_label("Caption").fill(caption)
    page.get_by_label("Choice 1 is right").check()
    page.get_by_role("button", name="Done").click()
    link = page.url
    page.goto("about:blank")
    page.goto(link)
    expect(page.get_by_role("heading", level=1)).to_have_text("Mine")
    expect(page.locator("[data-caption]")).to_have_text(f"{caption} Now?")
    page.get_by_role("button", name="b/c").click()
    expect(page.locator("[data-choice=right]")).to_have_text("✓ a")
    expect(page.locator("[data-caption]")).to_contain_text(f"Wrong. {caption}")


def test_chosen_beats_become_a_vector_pdf_pictures_and_a_page_for_any_frame(
    visit: Visit, tmp_path: Path
) -> None:
    page = opened(visit, "#story=across-clusters&at=6")
    page.get_by_role("button", name="Save as slides").click()
    page.get_by_role("checkbox", name="All").uncheck()
    for beat in (1, 6, 9):
        page.get_by_role("checkbox", name=f"Beat {beat}", exact=True).check()
    pdf = page.pdf(prefer_css_page_size=True)
    assert (len(re.findall(rb"/Type /Page\b", pdf)), b"/Subtype /Image" in pdf) == (3, False)
    page.evaluate("window.print = () => { window.isPrinted = true; }; null")
    page.get_by_role("button", name="PDF").click()
    assert page.evaluate("window.isPrinted")
    for name in ("Beat 6 as SVG", "Beat 6 as PNG", "Web page"):
        with page.expect_download() as download:
            page.get_by_role("button", name=name).click()
        download.value.save_as(tmp_path / download.value.suggested_filename)
    page.get_by_role("button", name="Close").click()
    assert "vote: yes" in ElementTree.parse(tmp_path / "paxos-underneath-6.svg").getroot().itertext()
    assert (tmp_path / "paxos-underneath-6.png").read_bytes().startswith(b"\x89PNG")
    frame = page.context.browser.new_page(viewport={"width": 560, "height": 315})
    frame.goto((tmp_path / "paxos-underneath.html").as_uri())
    expect(frame.locator("[data-slot='2']")).to_have_count(2)
    for part in ("[data-caption]", "[data-beat=play]", "[data-node='6']", "[data-slot='2'] >> nth=1"):
        expect(frame.locator(part)).to_be_in_viewport(ratio=1)
    frame.close()


@pytest.mark.parametrize(
    "rule_names",
    [
        ("promise", "decision-on-disk"),
        pytest.param(tuple(RULES), marks=[pytest.mark.controls, pytest.mark.timeout(400)]),
    ],
    ids=["two", "all"],
)
def test_puzzles_are_solved_by_clicks_and_stopped_by_their_rule(
    visit: Visit, rule_names: tuple[str, ...]
) -> None:
    page = visit().page
    for name in rule_names:
        page.goto("/lab/")
        page.get_by_role("link", name=RULES[name].title, exact=True).click()
        expect(page.locator(".exercise")).to_contain_text(RULES[name].goal)
        read_the_hints(page, name)
        for move in (each for each in built_in()[name].solution if each != WATCH):
            expect(page.locator("[data-cell=conflict], .card.is-bad")).to_have_count(0)
            page.get_by_role("button", name="Show me").click()
            if move == "1":
                expect(page.get_by_role("button", name="Let a beat pass")).to_be_visible()
                page.get_by_role("button", name="One beat forward").click()
                continue
            expect(page.get_by_role("button", name="Make that move")).to_be_visible()
            account = "[data-pick=account][data-id='1']"
            page.locator(account if move.startswith("move ") else "[data-tone=pointed]").click()
            if page.locator(f'[data-move="{move}"]').count() == 0:
                page.get_by_role("menuitem", name="More").click()
            page.locator(f'[data-move="{move}"]').click()
            expect(page.locator("[data-tone=pointed]")).to_have_count(0)
        expect(page.locator("[data-cell=conflict], .card.is-bad, .disk .is-bad").first).to_be_visible()
        page.get_by_role("button", name="With the rule").click()
        expect(page.locator("#stage")).to_have_attribute("data-end", "kept")
        expect(page.locator("[data-cell=conflict], .card.is-bad")).to_have_count(0)
    page.get_by_role("button", name="Next chapter").click()
    expect(page).to_have_url(re.compile("#story=(write-ahead|fm-net)"))


@pytest.mark.controls
def test_hints_lead_back_from_a_dead_end(visit: Visit) -> None:
    page = opened(visit, "#rule=majority-accepts&moves=pay+1+1-2+5,deliver+1-3+Accept")
    read_the_hints(page, "majority-accepts")
    page.get_by_role("button", name="Show me").click()
    for _ in SOLUTIONS["majority-accepts"]:
        page.get_by_role("button", name="Make that move").click()
    expect(page.locator("[data-request=A]")).to_contain_text("5 lost")


def test_a_link_of_an_earlier_release_opens_goes_on_and_is_recorded(visit: Visit) -> None:
    page = opened(visit, "?rule=majority-accepts&moves=stand+2,deliver+2-3+Prepare")
    choose(page, "[data-message=promise]", "Deliver")
    expect(page.locator("[data-cell=conflict]")).to_have_count(2)
    page.get_by_role("button", name="More", exact=True).click()
    page.get_by_role("button", name="Play as a recording").click()
    page.locator("body[data-replay-ready]").wait_for()


@pytest.mark.controls
def test_failed_simulation_is_stepped_by_keyboard_from_just_before_the_failure(
    visit: Visit, axe: str, data_folder: Path
) -> None:
    command = [sys.executable, "manage.py", "simulate", "--seed", "1", "--steps", "500", "--json"]
    environment = {**os.environ, "PAXOS_BANK_DATA": str(data_folder)}
    process = subprocess.run(
        [*command, "--without", "accepted-on-disk"],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        check=False,
    )
    result = json.loads(process.stdout)
    (failure,) = result["failures"]
    parameters = {"seed": 1, "last": 2, "steps": 500, "scenario": ""}
    verdict_id = insert_verdict(
        data_folder, kind="simulation", name="a rule is off", parameters=parameters, result=result
    )
    visitor = visit()
    page = visitor.page
    page.goto(f"{visitor.origin}/lab/{verdict_id}/")
    page.get_by_role("link", name="Open it just before the failure").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(failure["invariant"])
    state_before_failure = page.locator("#live").inner_text()
    page.get_by_role("button", name="Make that move").press("Enter")
    expect(page.locator("#stage")).to_have_attribute("data-end", "broken")
    expect(page.locator("[data-caption]")).to_contain_text(failure["invariant"])
    page.keyboard.press(",")
    expect(page.locator("#live")).to_have_text(state_before_failure, use_inner_text=True)
    for offer in ("", "[data-move=audit]", "[data-move=migrate]"):
        page.get_by_role("button", name="More", exact=True).click()
        page.get_by_role("button", name="Clients and faults").click()
        page.locator(f"[role=menuitem]{offer}").first.click()
        expect(page.locator("#live")).not_to_have_text(state_before_failure, use_inner_text=True)
        page.keyboard.press(",")
        expect(page.locator("#live")).to_have_text(state_before_failure, use_inner_text=True)
    assert_is_accessible(page, axe)


@pytest.mark.controls
def test_rarer_moves_have_their_effects(visit: Visit) -> None:
    page = visit().open_live_page("/lab/")
    page.get_by_role("link", name="Open the sandbox").click()
    settled(page)
    choose(page, "[data-account='1']", "Read its balance")
    expect(page.locator("[data-request=A]")).to_contain_text("read 1")
    choose(page, "[data-message]:not([data-look=client])", "Drop it")
    expect(page.locator(".pill[data-lost]")).to_have_count(1)
    node(page, 1, "Stall its disk")
    expect(page.locator("[data-node='1']")).to_contain_text("disk stalled")
    page.locator("[data-link='2-3']").press("Enter")
    page.get_by_role("menuitem", name="Slow it down").click()
    expect(page.locator(".link.is-slow")).to_have_count(1)
    node(page, 3, "Kill")
    node(page, 3, "Wipe its disk")
    node(page, 3, "Restart")
    expect(page.locator("[data-node='3']")).to_contain_text("no vote yet")
    time_line = page.get_by_role("group", name="Your moves, and where they lead")
    time_line.click(position={"x": 2, "y": 2})
    expect(page.locator("[data-request]")).to_have_count(0)
    page.set_viewport_size({"width": 390, "height": 844})
    page.get_by_role("button", name="Cluster 2: open").press("Enter")
    expect(page.get_by_role("button", name="Cluster 1: open")).to_be_visible()
