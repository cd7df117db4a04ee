"""A link that is opened while signed out shows the same as one that is opened while signed in."""

import re
from collections.abc import Callable

from playwright.sync_api import Page, expect

from consensus.sandbox.exercises.exercise import fragment_of
from tests.browser import menu
from tests.browser.conftest import Visitor
from tests.browser.stage import choose, settled
from tests.browser.test_after_faults import forget_problems
from tests.browser.test_consensus import api_post
from tests.browser.test_exercise_page import copied_answer
from tests.course.mark.test_marking import ALONE

type Visit = Callable[..., Visitor]


def sign_in(visitor: Visitor, token: str = "") -> None:
    visitor.page.get_by_label("The bank's token").fill(token or visitor.site.partition("?token=")[2])
    visitor.page.get_by_role("button", name="Sign in").click()


def follow_signed_out(visitor: Visitor, link: str) -> Page:
    visitor.page.goto("about:blank")
    visitor.context.clear_cookies()
    visitor.page.goto(link)
    sign_in(visitor)
    return visitor.page


def test_a_wrong_token_in_a_link_is_called_wrong_and_the_right_one_leads_on(visit: Visit) -> None:
    visitor = visit(java_script_enabled=False)
    visitor.context.clear_cookies()
    visitor.page.goto("/transactions/?q=7&token=stale")
    expect(visitor.page.get_by_role("alert")).to_contain_text("token in your link")
    sign_in(visitor)
    expect(visitor.page).to_have_url(f"{visitor.origin}{visitor.prefix}/transactions/?q=7")


def test_each_kind_of_link_opens_after_signing_in(visit: Visit) -> None:
    """Without scripts, the page leaves its address as it has arrived."""
    visitor = visit(java_script_enabled=False)
    run = api_post(visitor, "/api/testsets/", file="one-node.csv")
    for link in [
        "/lab/step/#story=write-ahead&at=3",
        "/lab/step/#bank=2x3&moves=pay+1+1-6+5,kill+1&title=Caf%C3%A9+%26+bar",
        "/lab/step/#one=5",
        f"/lab/step/{fragment_of(ALONE.link_fields())}",
        "/shards/by-hand/#story=fm-net&at=0",
        "/?follow=slot%3A1.2%401800000000000000&view=messages",
        "/?t=1800000000000000&q=7#node-2",
        f"/testsets/{run['id']}/#set-1",
        "/benchmarks/?run=1&run=2",
    ]:
        expect(follow_signed_out(visitor, link)).to_have_url(visitor.origin + visitor.prefix + link)


def test_an_answer_to_an_exercise_survives_a_wrong_token_and_the_sign_in(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    page.goto(f"/lab/step/{fragment_of(ALONE.link_fields())}")
    settled(page)
    choose(page, "[data-node='1']", "Cut its link to n3")
    answer, caption = copied_answer(page), page.locator("[data-caption]").inner_text()
    page.goto("about:blank")
    visitor.context.clear_cookies()
    page.goto(answer)
    sign_in(visitor, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("not the token")
    forget_problems(visitor, "403")
    sign_in(visitor)
    expect(page.locator("[data-caption]")).to_have_text(caption)


def test_signing_in_again_leads_back_to_what_the_page_showed(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    page.locator("[data-pick=node][data-id='2']").click()
    expect(page).to_have_url(re.compile("#node-2$"))
    shown = page.url
    other_tab = visitor.context.new_page()
    other_tab.goto("/help/")
    menu.choose(other_tab, "Sign out")
    other_tab.wait_for_url(re.compile("/sign-in/"))  # by then it has set its cookies
    page.get_by_role("link", name="Sign in again").click()
    sign_in(visitor)
    expect(page).to_have_url(shown)
