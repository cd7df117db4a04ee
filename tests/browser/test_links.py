"""Network links on the stage: selecting them by pointer or keyboard, and injecting faults."""

from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import beats, open_view, send_transfer

type Visit = Callable[..., Visitor]


def test_link_is_cut_by_pointer_delayed_by_keyboard_and_healed(visit: Visit, axe: str) -> None:
    page = visit().open_live_page()
    link = page.locator("[data-link='4-5']")
    dialog = page.get_by_role("dialog", name="A link between nodes")
    link.click()
    expect(dialog.locator("[data-link-now]")).to_have_text("The link works.")
    assert serious_violations(page, axe, within="dialog[open]") == []
    dialog.get_by_role("button", name="Cut").click()
    expect(dialog).to_be_hidden()
    expect(page.locator("#faults")).to_contain_text("n4 → n5 cut")
    expect(page.locator("#faults")).to_contain_text("n5 → n4 cut")
    expect(link).to_have_accessible_name("Link n4 to n5: cut")
    link.focus()
    page.keyboard.press("Enter")
    expect(dialog.locator("[data-link-now]")).to_contain_text("n4 → n5 cut")
    dialog.get_by_label("and back").uncheck()
    dialog.get_by_role("button", name="Delay").click()
    expect(page.locator("#faults")).to_contain_text("n4 → n5 delayed by 150 ms")
    open_view(page, "Figures")
    page.get_by_role("button", name="Break a link").click()
    dialog.get_by_label("and back").check()
    dialog.get_by_role("button", name="Heal").click()
    expect(page.locator("#faults")).to_be_hidden()
    open_view(page, "Nodes")
    expect(link).to_have_accessible_name("Link n4 to n5")


def test_many_faults_do_not_move_the_picture_and_a_heal_shows_the_catch_up(visit: Visit) -> None:
    page = visit().open_live_page()
    picture = page.locator("[data-picture]")
    place = picture.bounding_box()
    leader = int(str(page.locator("[data-cluster='2'] [data-lead]").get_attribute("data-node")))
    lagging = 6 if leader != 6 else 5
    for other in {4, 5, 6} - {lagging}:
        page.locator(f"[data-link='{min(other, lagging)}-{max(other, lagging)}']").press("Enter")
        page.get_by_role("dialog").get_by_role("button", name="Cut").click()
        expect(page.get_by_role("dialog")).to_be_hidden()
    page.get_by_role("button", name="4 faults").click()
    expect(page.locator("#fault-list li").last).to_be_visible()
    page.keyboard.press("Escape")
    assert picture.bounding_box() == place
    send_transfer(page, "3871", "3872")
    page.get_by_role("button", name="Heal everything").click()
    assert {"link.heal", "caught up"} <= set(beats(page))
