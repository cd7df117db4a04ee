"""Checks an open page with axe-core, the accessibility engine."""

from playwright.sync_api import Page

WIDE_VIEWPORT = {"width": 1280, "height": 900}
NARROW_VIEWPORT = {"width": 390, "height": 844}
COLOUR_RULES = ("color-contrast", "link-in-text-block")
"""The only rules of axe-core whose result depends on the theme."""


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
    # Wait until the CSS transitions to the current theme's colours have finished. This uses evaluate, because
    # the pages' content security policy blocks wait_for_function.
    page.evaluate(
        "Promise.allSettled("
        "document.getAnimations().filter((a) => a instanceof CSSTransition).map((a) => a.finished))"
    )
    rule_filter = {"runOnly": list(rules)} if rules else {}
    options = {"resultTypes": ["violations"], **rule_filter}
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
    """Check a page in a wide and a narrow window, with both themes. The second theme can only change colours.

    The result has a key such as "1280 light" for each layout that has problems.
    """
    problems = {}
    for viewport, theme, other_theme in (
        (WIDE_VIEWPORT, "light", "dark"),
        (NARROW_VIEWPORT, "dark", "light"),
    ):
        page.set_viewport_size(viewport)
        page.emulate_media(color_scheme=theme)
        violations = serious_violations(page, axe, within=within)
        if not page.evaluate("document.documentElement.scrollWidth <= innerWidth"):
            violations.append("the page is wider than the window")
        problems[f"{viewport['width']} {theme}"] = violations
        page.emulate_media(color_scheme=other_theme)
        problems[f"{viewport['width']} {other_theme}"] = serious_violations(page, axe, COLOUR_RULES, within)
    return {layout: violations for layout, violations in problems.items() if violations}
