"""The menu in the bar of every page."""

from playwright.sync_api import Page


def choose(page: Page, name: str) -> None:
    """Open the menu and click the link or button with this name."""
    page.get_by_role("button", name="Menu", exact=True).click()
    menu = page.locator("#menu")
    link, button = (menu.get_by_role(role, name=name, exact=True) for role in ("link", "button"))
    link.or_(button).click()


def choose_level(page: Page, level: str) -> None:
    """Choose how much the sentences explain."""
    page.get_by_role("button", name="Menu", exact=True).click()
    page.locator("#menu").get_by_label("Explain").select_option(level)
    page.get_by_role("button", name="Menu", exact=True).click()
