"""After a failed request or a lost session, a page goes on, or says what to do."""

import re
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.browser.menu import choose
from tests.browser.stage import settled
from tests.browser.test_after_faults import forget_problems
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_form_state import sign_in
from tests.browser.test_pages import PATH_BY_PAGE
from tests.browser.test_uploads import preview
from tests.process.served import until
from tests.sweeps import sweep

PROXYS_PAGE = "<main><input type=password></main>"
ADVICE = re.compile("reload|try again", re.IGNORECASE)
DATA = re.compile(r"^(?!.*/static/)")
PATHS = PATH_BY_PAGE | {"sandbox": "/lab/step/#story=chosen-stays&at=0"}
PAGES = pytest.mark.parametrize(
    "name",
    sweep(
        [*PATHS, "transaction", "benchmark", "redistribution", "recording"],
        ["account", "redistribution"],
        pytest.mark.controls,
    ),
)


def ended_run(visitor, route: str, **body) -> int:
    run = api_post(visitor, f"/api/{route}/", **body)["id"]
    has_ended = ("done", "refused", "planned")
    until(lambda: api_get(visitor, f"/api/{route}/{run}/")["status"] in has_ended, "the run has ended")
    return run


def path_of(visitor, name: str) -> str:
    match name:
        case "transaction":
            paid = api_post(visitor, "/api/transactions/", sender=2971, receiver=2972, amount=1)
            return f"/transactions/{paid['id']}/"
        case "benchmark":
            run = ended_run(visitor, "benchmarks", bank="shown", duration=1, warmup=0, rate=5, read_only=100)
            return f"/benchmarks/{run}/"
        case "redistribution":
            return f"/redistributions/{ended_run(visitor, 'redistributions', dry_run=True, wait_s=0)}/"
        case "recording":
            return f"/?recording={api_post(visitor, '/api/recordings/')['id']}"
    return PATHS[name]


def eventually(page, condition, what) -> None:
    """Playwright calls the handlers of routes only while a call to it waits."""
    until(lambda: page.wait_for_timeout(50) or condition(), what)


def says(page, words: re.Pattern) -> bool:
    return page.get_by_text(words).filter(visible=True).count() > 0


@PAGES
def test_a_page_repeats_a_failed_request_or_says_what_to_do(visit, name: str) -> None:
    visitor = visit()
    page, is_repeated_by_path = visitor.page, {}

    def fail_the_first(route) -> None:
        if route.request.resource_type != "fetch":
            return route.fallback()
        path = urlsplit(route.request.url).path
        is_repeated_by_path[path] = path in is_repeated_by_path
        return route.fallback() if is_repeated_by_path[path] else route.abort()

    page.route(DATA, fail_the_first)
    page.goto(path_of(visitor, name), wait_until="networkidle")
    eventually(page, lambda: is_repeated_by_path, "the page has asked for something")
    eventually(page, lambda: all(is_repeated_by_path.values()) or says(page, ADVICE), is_repeated_by_path)
    forget_problems(visitor, "ERR_FAILED")


@PAGES
def test_a_page_says_that_its_session_is_lost(visit, name: str) -> None:
    visitor = visit()
    page = visitor.page

    def lose_the_session(route) -> None:
        visitor.context.clear_cookies()
        route.fallback()

    page.route("**/shell/early.js", lose_the_session, times=1)
    page.goto(path_of(visitor, name))
    words = page.get_by_text(re.compile("signed out|Sign in to Paxos Bank", re.IGNORECASE))
    expect(words.filter(visible=True).first).to_be_visible()
    forget_problems(visitor, "401")


@pytest.mark.parametrize("has_noticed", [True, False])
def test_pay_without_a_session_says_that_nothing_was_paid(visit, tmp_path, has_noticed: bool) -> None:
    visitor, file = visit(), tmp_path / "rent.csv"
    file.write_text("from,to,amount\n2973,2974,1\n")
    page = visitor.page
    preview(page, file)
    page.locator("#live[data-link=live]").wait_for()
    if has_noticed:
        other_tab = visitor.context.new_page()
        other_tab.goto("/help/")
        choose(other_tab, "Sign out")
        other_tab.wait_for_url(re.compile("/sign-in/"))
        expect(page.locator("#signed-out")).to_be_visible()
    else:
        visitor.context.clear_cookies(name=re.compile("session"))
    page.get_by_role("button", name="Pay a total").click()
    expect(page.get_by_text("did nothing and paid nothing")).to_be_visible()
    sign_in(visitor, page)
    expect(page.get_by_text("Nothing is paid yet")).to_be_visible()
    forget_problems(visitor, "401")


def test_an_upload_without_a_session_says_so(visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/recordings/")
    page.locator("[data-upload] [type=file]").set_input_files(
        {"name": "run.jsonl", "mimeType": "text/plain", "buffer": b"{}"}
    )
    visitor.context.clear_cookies()
    page.locator("[data-upload] button").click()
    expect(page.locator("[data-upload-said]")).to_contain_text("signed out")


def test_a_statement_that_did_not_come_is_called_out_of_date_although_polls_succeed(visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/accounts/2975/")
    page.route(re.compile("part=history"), lambda route: route.abort())
    api_post(visitor, "/api/transactions/", sender=2975, receiver=2976, amount=1)
    expect(page.locator("#toasts")).to_contain_text("out of date")
    for _ in range(2):
        page.wait_for_event("response", lambda response: "seen=" in response.url)
    expect(page.locator("#toasts")).to_contain_text("out of date")
    forget_problems(visitor, "ERR_FAILED")


def test_a_proxys_sign_in_page_is_not_swapped_in(visit) -> None:
    page = visit().open_live_page("/accounts/21/")
    page.route("**/accounts/21/**", lambda route: route.fulfill(body=PROXYS_PAGE, content_type="text/html"))
    expect(page.locator("#signed-out")).to_be_visible()
    expect(page.locator("#live")).to_have_attribute("data-link", "signed-out")
    expect(page.locator("input[type=password]")).to_have_count(0)


@pytest.mark.parametrize("file", ["shell/toasts.js", "pages/cluster.js", "base/sentences.json"])
def test_a_page_says_that_a_file_did_not_load(visit, file: str) -> None:
    visitor = visit()
    page = visitor.page
    page.route(f"**/{file}", lambda route: route.abort(), times=1)
    page.goto("/")
    expect(page.locator("#failed")).to_be_visible()
    visitor.page_problems.clear()
    expect(visitor.open_live_page().locator("#failed")).to_be_hidden()


def test_the_sandbox_goes_on_after_a_failed_request_and_names_a_lost_session(visit) -> None:
    visitor = visit()
    page = visitor.page
    page.goto("/lab/step/#one=3&moves=prepare+1+X")
    settled(page)
    page.route(lambda url: "first=" in url and "ahead" not in url, lambda route: route.abort(), times=1)
    page.locator("[data-pick=offer][data-id='1-2 Prepare 1']").click()
    expect(page.locator("#toasts")).to_contain_text("cannot be reached")
    settled(page)
    expect(page.get_by_role("button", name="One beat forward")).to_be_enabled()

    visitor.context.clear_cookies()
    page.locator("[data-pick=offer][data-id='1-3 Prepare 1']").click()
    expect(page.locator("#toasts")).to_contain_text("signed out")
    visitor.page_problems[:] = [each for each in visitor.page_problems if "ERR_FAILED" not in each]
