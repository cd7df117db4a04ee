"""What a visitor does on the stage."""

from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Page, expect


def fill_transfer_form(page: Page, sender: str, receiver: str, amount: str = "1") -> None:
    page.get_by_label("From account").fill(sender)
    page.get_by_label("To account").fill(receiver)
    page.get_by_role("textbox", name="Amount").fill(amount)


def start_transfer(page: Page, sender: str, receiver: str, amount: str = "1") -> None:
    fill_transfer_form(page, sender, receiver, amount)
    page.get_by_role("button", name="Send a transfer").click()


def back_to_live(page: Page) -> None:
    """Leave the beats that follow an action, once they have begun, or a view that is held."""
    page.get_by_role("button", name="Back to live").click()
    expect(page.locator("#stage[data-following], #stage[data-held]")).to_have_count(0)


def send_transfer(page: Page, sender: str, receiver: str) -> None:
    """Send a transfer that commits, without watching it."""
    start_transfer(page, sender, receiver)
    page.locator("[data-result=committed]", has_text=f"{sender} ").wait_for(state="attached")
    back_to_live(page)


def open_view(page: Page, name: str) -> None:
    page.get_by_role("group", name="View").get_by_role("button", name=name).click()


def open_about(page: Page) -> None:
    """Open the sheet with a recording's name, exports and download."""
    page.locator(".recording-name").click()


def moment_url(page: Page) -> str:
    return str(page.locator("[data-time=link]").get_attribute("href"))


def read_position(page: Page, other_than: str = "") -> str:
    """The event at which a held view stands. The page may have to fetch it first."""
    script = """(other) => {
        const text = document.querySelector("[data-live=where]").innerText;
        return text.startsWith("at event") && text !== other && text;
    }"""
    return str(page.wait_for_function(script, arg=other_than).json_value())


def beats(page: Page) -> Iterator[str]:
    """Step from the first beat to the last, once all are there, and yield the kind of each."""
    stage = page.locator("#stage[data-following]:not([data-growing])")
    stage.locator("[data-phase]").first.click()
    forward = page.get_by_role("button", name="One beat forward")
    while True:
        yield str(stage.get_attribute("data-following"))
        if forward.is_disabled():
            return
        page.keyboard.press(".")


def step_to(page: Page, kind: str) -> None:
    seen = []
    for other in beats(page):
        if other == kind:
            return
        seen.append(other)
    raise AssertionError(f"no beat {kind!r} among {seen}")


def pills(page: Page) -> list[str]:
    return list(page.locator(".pill").evaluate_all("all => all.map(({ dataset }) => dataset.message)"))


def save(page: Page, folder: Path) -> Path:
    """A stage offers its beats as slides, of which a web page is one form. A map is saved at once."""
    has_slides = page.locator("#stage [data-picture] [data-node]:visible").count() > 0
    with page.expect_download() as download:
        page.get_by_role("button", name="Save", exact=True).click()
        if has_slides:
            page.get_by_role("button", name="Web page").click()
    download.value.save_as(folder / "saved.html")
    if has_slides:
        page.get_by_role("dialog").get_by_role("button", name="Close").click()
    return folder / "saved.html"


def settled(page: Page) -> None:
    """Wait until the sandbox has its beats, also those after the last move."""
    page.locator("#stage[data-following=sandbox]:not([data-growing], [aria-busy])").wait_for()


def draw_every_card(page: Page) -> int:
    """Scroll through Learn, and return the number of its stories."""
    cards = page.locator("[data-story]").all()
    for card in cards:
        card.scroll_into_view_if_needed()
        expect(card.locator("svg")).to_have_count(1)
    return len(cards)


def choose(page: Page, thing: str, offer: str) -> None:
    """Make a move in the sandbox, by a click on a thing and one in its menu."""
    before = page.url
    page.locator(thing).first.click()
    page.get_by_role("menuitem", name=offer).first.click()
    expect(page).not_to_have_url(before)
    settled(page)


def play_to_the_end(page: Page) -> list[str]:
    """Step through the sandbox's remaining beats, and return their captions."""
    captions: list[str] = []
    forward = page.get_by_role("button", name="One beat forward")
    while not forward.is_disabled():
        if captions:
            page.keyboard.press(".")  # costs a third of a click
        else:
            forward.click()
        captions.append(page.locator("[data-caption]").inner_text())
    return captions


def go_to_the_diagrams_first_beat(page: Page) -> None:
    column = page.locator("[data-pick=beat]").first
    caption = str(column.locator("> title").text_content())
    column.press("Enter")
    expect(page.locator("[data-caption]")).to_have_text(caption)
