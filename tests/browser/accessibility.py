"""Checks an open page with axe-core, the accessibility engine."""

from __future__ import annotations

import os

from playwright.sync_api import Page

from tests.browser.controls import FOLDER

WIDE = {"width": 1280, "height": 900}
NARROW = {"width": 390, "height": 844}
COLOUR_RULES = ("color-contrast", "link-in-text-block")
"""The only rules of axe-core whose result depends on the theme."""
IS_FULL_RUN = FOLDER in os.environ
"""True under ``make controls``."""


def serious_violations(page: Page, axe: str, rules: tuple[str, ...] = (), within: str = "html") -> list[str]:
    """The violations that axe-core rates as serious or critical.

    Args:
        page: the page to check.
        axe: the source of axe-core.
        rules: the rules to run; by default, all.
        within: a selector for the part of the page to check.
    """
    if not page.evaluate("'axe' in window"):
        page.evaluate(axe)
    # Wait until the colours have faded to the current theme. The pages' content security policy rules out
    # wait_for_function.
    page.evaluate(
        "Promise.allSettled("
        "document.getAnimations().filter((a) => a instanceof CSSTransition).map((a) => a.finished))"
    )
    options = {"resultTypes": ["violations"], **({"runOnly": list(rules)} if rules else {})}
    # The violations are picked out in the browser, because the full result is slow to transfer.
    violations = page.evaluate(
        "([part, options]) => axe.run(part, options).then((result) => result.violations)", [within, options]
    )
    return [
        f"{violation['id']}: {node['target']} {node['failureSummary']}"
        for violation in violations
        if violation["impact"] in ("serious", "critical")
        for node in violation["nodes"]
    ]


def problems_by_layout(page: Page, axe: str, within: str = "html") -> dict[str, list[str]]:
    """The problems of a page in a wide, light window and in a narrow, dark one.

    ``make controls`` also checks the colours of each width in the other theme.
    """
    problems = {}
    for size, theme, other_theme in ((WIDE, "light", "dark"), (NARROW, "dark", "light")):
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=theme)
        violations = serious_violations(page, axe, within=within)
        if not page.evaluate("document.documentElement.scrollWidth <= innerWidth"):
            violations.append("the page is wider than the window")
        problems[f"{size['width']} {theme}"] = violations
        if IS_FULL_RUN:
            page.emulate_media(color_scheme=other_theme)
            problems[f"{size['width']} {other_theme}"] = serious_violations(page, axe, COLOUR_RULES, within)
    return {layout: violations for layout, violations in problems.items() if violations}
