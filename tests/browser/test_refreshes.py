"""A refresh takes nothing from the visitor: no click, focus, selection, scroll position or open section."""

import itertools
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Page, Route, expect

from tests.browser.conftest import Visitor
from tests.browser.stage import fill_transfer_form, open_view, send_transfer
from tests.browser.test_consensus import api_get, api_post, auth_headers
from tests.waiting import until_blocking

type Visit = Callable[..., Visitor]

WATCH_JS = """
const later = setTimeout;
const sooner = (timer) => (task, ms, ...rest) => timer(task, ms >= 400 && ms < 60_000 ? 100 : ms, ...rest);
Object.assign(window, { setTimeout: sooner(setTimeout), setInterval: sooner(setInterval) });
window.answers = 0;
const fetchNow = fetch;
window.fetch = (url, options) => fetchNow(url, options).finally(() => {
  if (options?.headers?.["X-Refresh"]) later(() => window.answers++, 30);
});
addEventListener("htmx:finally:swap", () => window.answers++);
addEventListener("click", (event) => {
  if (!window.pressed) return;
  window.clicked = event.target;
  window.clickedAs = window.nameOf(window.pressed);
  event.preventDefault();
  event.stopImmediatePropagation();
}, true);
window.nameOf = (control) => [
  control.id, control.getAttribute("href"), control.form?.getAttribute("action"), control.textContent.trim(),
].join();
"""
"""Shortens the pauses between refreshes, and counts the answers. A click on ``pressed`` is only noted."""

KINDS_JS = """(parts) => {
  const selector = `:is(${parts}) :is(a[href], button, summary, input:enabled)`;
  window.controls = () => [...document.querySelectorAll(selector)].filter((one) => one.checkVisibility());
  const kindOf = (one) => (one.getAttribute("href") ?? nameOf(one)).replaceAll(/[\\da-f]*\\d[\\da-f]*/g, "");
  return [...new Map(controls().toReversed().map((one) => [kindOf(one), nameOf(one)])).values()];
}"""
"""The name of one control of each kind, since the rows of a list are alike."""

AIM_JS = """(name) => {
  window.pressed = controls().find((one) => nameOf(one) === name);
  if (!pressed) throw new Error(`${name} is gone from ${location.pathname}`);
  pressed.scrollIntoView({ block: "center" });
  const { x, y, width, height } = pressed.getClientRects()[0]; // a link may wrap
  return [x + width / 2, y + height / 2];
}"""

PART_START = re.compile(r"<(?:div|section)\b[^>]*\sdata-fresh\b[^>]*>")
FIRST_TAG = re.compile(r"<\w[^>]*>")


def keep_changing(page: Page) -> None:
    """Make each refresh of the next page differ from the one before, by a line that pushes the rest down.

    The site's first answer is repeated, so that work which runs does not end meanwhile.
    """
    turns, answers = itertools.count(1), {}

    def answer(route: Route) -> None:
        request = route.request
        is_of_parts = "x-refresh" in request.headers
        if not (is_of_parts or "hx-request" in request.headers):
            route.fallback()
            return
        kind = is_of_parts, request.headers.get("hx-target"), *re.findall(r"part=\w+", request.url)
        if kind not in answers:
            first = route.fetch(url=re.sub(r"seen=[^&]*", "", request.url))
            headers = {
                name: value for name, value in first.headers.items() if name.startswith(("hx-", "bank-"))
            }
            answers.setdefault(kind, (first.text(), headers))  # another request may have overtaken this one
        html, headers = answers[kind]
        lines = rf"\g<0>{'<p>news</p>' * (1 + next(turns) % 3)}"
        html = PART_START.sub(lines, html) if is_of_parts else FIRST_TAG.sub(lines, html, count=1)
        route.fulfill(body=html, headers=headers, content_type="text/html")

    page.unroute_all(behavior="ignoreErrors")
    page.goto("about:blank")
    page.route(re.compile(r"//[^/]+/(?!static/|api/)"), answer)


def await_refresh(page: Page) -> None:
    page.wait_for_function("(count) => answers > count", arg=page.evaluate("answers"))


def hold_each_control(page: Page, parts: str) -> list[str]:
    """Press each control in ``parts`` across a refresh, and return their names."""
    # Until its first refresh, a part may have other controls: the live recording's name changes, for one.
    for part in parts.split(", "):
        expect(page.locator(part).get_by_text("news").first).to_be_attached()
    names = page.evaluate(KINDS_JS, parts)
    for name in names:
        # A refresh may move the control between finding its place and pressing.
        while not page.evaluate("window.clicked = null, window.pressed?.matches(':active')"):
            page.mouse.up()
            page.mouse.move(*page.evaluate(AIM_JS, name))
            page.mouse.down()
        await_refresh(page)
        page.mouse.up()
        assert page.evaluate("pressed.contains(clicked) && clickedAs") == name, (
            f"the click on {name} was lost"
        )
        await_refresh(page)
        assert page.evaluate("document.activeElement === pressed && nameOf(pressed)") == name, (
            f"{name} lost the focus"
        )
    page.evaluate("window.pressed = null")
    return names


@pytest.fixture
def visitor(visit: Visit) -> Iterator[Visitor]:
    visitor = visit()
    visitor.page.add_init_script(WATCH_JS)
    yield visitor
    visitor.page.unroute_all(behavior="ignoreErrors")


@pytest.fixture
def runs(visitor: Visitor) -> Iterator[tuple[int, int, int]]:
    """The ids of a benchmark, a scenario and a simulation. None ends by itself, and the bank is left free."""
    with ExitStack() as stack:
        stack.callback(until_blocking, lambda: not api_get(visitor, "/api/experiments/")["running"], "", 60)

        def start(route: str, cancelled_at: str, **body: object) -> int:
            run = api_post(visitor, f"/api/{route}/", **body)["id"]
            delete = visitor.context.request.delete
            stack.callback(delete, f"/api/{cancelled_at}/{run}/", headers=auth_headers(visitor))
            return run

        yield (
            start("benchmarks", "benchmarks", bank="shown", duration=600, rate=1, read_only=100),
            start("scenarios", "verdicts", name="first-transfer", bank="shown", by_step=True),
            start("verdicts", "verdicts", kind="simulation", seed=1, last=50),  # it waits for the scenario
        )


@pytest.fixture
def testset(visitor: Visitor, request: pytest.FixtureRequest) -> Iterator[str]:
    """The page of a run, whose private bank is stopped afterwards."""
    file = getattr(request, "param", "one-node.csv")
    path = f"/testsets/{api_post(visitor, '/api/testsets/', file=file)['id']}/"
    yield path
    # It is refused if the set has ended.
    visitor.context.request.post(f"/api{path}stop/", headers=auth_headers(visitor))
    api_post(visitor, f"/api{path}release/")


def test_a_click_that_spans_a_refresh_arrives_on_every_page(
    visitor: Visitor, runs: tuple[int, int, int], testset: str
) -> None:
    page, (load, scenario, simulation) = visitor.page, runs
    api_post(visitor, "/api/transactions/", sender=2811, receiver=2812, amount=1)
    plan = api_post(visitor, "/api/redistributions/", dry_run=True, wait_s=0)
    for path, parts, expected in [
        (f"/lab/{simulation}/", "#verdict-state", "Cancel"),
        (f"/benchmarks/{load}/", "#bench-state", "Cancel"),
        ("/benchmarks/", "#runs", f"run-{load}"),
        (f"/lab/{scenario}/", "#scenario-panel", "Cancel"),
        ("/lab/scenarios/", "#verdicts", f"verdict-{scenario}"),
        ("/transactions/", "#rows", "Play"),
        ("/accounts/2811/", "#account-history", "Download"),
        ("/shards/", "#plans", f"/redistributions/{plan['id']}/"),
    ]:
        keep_changing(page)
        visitor.open_live_page(path).locator(parts).scroll_into_view_if_needed()
        assert expected in " ".join(hold_each_control(page, parts)), path

    keep_changing(page)
    page.goto(testset)
    page.locator("#next-set").click()
    assert "Stop" in " ".join(hold_each_control(page, "#run"))


def test_a_click_arrives_also_where_refreshes_wait_for_an_event(visitor: Visitor) -> None:
    page, post, headers = visitor.page, visitor.context.request.post, auth_headers(visitor)
    transfers = {"senders": [2811, 2812], "receivers": [2812, 2811], "amounts": [1, 10**6]}
    bulk = post("/api/transactions/bulk/", headers=headers | {"Idempotency-Key": "held"}, data=transfers)
    send_transfer(visitor.open_live_page(), "2811", "2817")
    until_blocking(lambda: 'id="clips"' in page.request.get("/recordings/").text(), "its clip is kept", 60)
    for path, parts, expected in [
        (bulk.json()["url"], "#bulk-result", "All statuses as CSV"),
        ("/recordings/", "#recordings, #clips", "Save"),
        ("/reset/", "#reset", "Reset everything"),
    ]:
        keep_changing(page)
        visitor.open_live_page(path).locator(parts).evaluate_all(
            "(parts) => parts.forEach((part) => part.dataset.fresh = '')"  # always due
        )
        assert expected in " ".join(hold_each_control(page, parts)), path

    # A plan has most controls once it has ended, so its last refresh is repeated.
    plan = api_post(visitor, "/api/redistributions/", dry_run=True, wait_s=0)
    keep_changing(page)
    visitor.open_live_page(f"/redistributions/{plan['id']}/").evaluate(
        "setInterval(() => htmx.ajax('GET', location.href, { target: '#state', swap: 'outerMorph' }), 150)"
    )
    assert hold_each_control(page, "#state")

    keep_changing(page)
    # So large that its search outlasts the first refresh many times over.
    chain = "\n".join(["199999 200000", *(f"{vertex} {vertex + 1}" for vertex in range(1, 200_000))])
    job = post("/api/partitions/?parts=64", headers=headers | {"Content-Type": "text/plain"}, data=chain)
    path = f"/partitions/{job.json()['id']}/"
    expect(visitor.open_live_page(path).get_by_text("news").first).to_be_attached()
    assert visitor.context.request.delete(f"/api{path}", headers=headers).ok
    assert "Cancel" in " ".join(hold_each_control(page, "#partition-state"))


def test_the_list_of_events_stands_still_while_one_of_its_buttons_is_pressed(visit: Visit) -> None:
    visitor = visit()
    with visitor.page.expect_websocket() as socket:
        page = visitor.open_live_page()
    open_view(page, "Events")
    first = api_post(visitor, "/api/transactions/", sender=2813, receiver=2814, amount=1)
    button = page.locator(f"[data-feed-list] [data-follow*='{first['id']}@']")
    # An event may move the button between finding its place and pressing.
    while not button.evaluate("(button) => button.matches(':active')"):
        page.mouse.move(0, 0)
        page.mouse.up()
        button.hover()
        page.mouse.down()
    frames: list[str] = []
    socket.value.on("framereceived", lambda frame: frames.append(str(frame)))
    second = api_post(visitor, "/api/transactions/", sender=2815, receiver=2816, amount=1)
    while not any(second["id"] in frame and "tx.reply" in frame for frame in frames):
        socket.value.wait_for_event("framereceived")
    page.evaluate("new Promise((resolve) => setTimeout(resolve, 400))")  # the list's own pace
    page.mouse.up()
    expect(page).to_have_url(re.compile(f"follow=tx.*{first['id']}"))


def test_a_list_that_grows_keeps_its_scroll_position_selection_and_focus(visitor: Visitor) -> None:
    for sender in range(2820, 2845):
        api_post(visitor, "/api/transactions/", sender=sender, receiver=2819, amount=1)
    visitor.page.set_viewport_size({"width": 390, "height": 844})  # here the list scrolls within the page
    page = visitor.open_live_page("/transactions/")
    link, rows = page.get_by_role("link", name="2830", exact=True).first, page.locator("#rows .table-wrap")
    link.select_text()
    link.focus()
    rows.evaluate("(rows) => { rows.scrollTop = 150; }")
    api_post(visitor, "/api/transactions/", sender=2818, receiver=2819, amount=1)
    expect(rows.locator("tbody tr").first).to_contain_text("2818")
    expect(link).to_be_focused()
    assert page.evaluate("getSelection().toString()") == "2830"
    assert rows.evaluate("(rows) => rows.scrollTop") >= 150


def test_a_refresh_keeps_an_open_section_and_what_is_typed_in_it(visitor: Visitor, testset: str) -> None:
    page = visitor.page
    page.goto(testset)
    page.locator("#next-set").click()
    page.get_by_label("Show all results").check()
    page.get_by_text("Print what the bank holds now").click()
    field = page.get_by_label("Account, range or node")
    field.fill("1..3")
    page.evaluate("htmx.ajax('GET', location.pathname, '#run')")
    expect(field).to_be_visible()
    expect(field).to_be_focused()
    expect(field).to_have_value("1..3")


def test_the_next_transfer_is_typed_while_the_last_is_answered(visit: Visit) -> None:
    page = visit().open_live_page()
    held: list[Route] = []
    page.route("**/transactions/", lambda route: held.append(route))
    fields = [page.locator(f"#transfer-form [name={name}]") for name in ("sender", "amount", "receiver")]
    key = page.locator("#transfer-form [name=key]")
    first_key, suggested = key.input_value(), fields[0].input_value()
    fill_transfer_form(page, "2851", "2852")
    with page.expect_request("**/transactions/"):
        fields[2].press("Enter")
    typed = [suggested, "700", "2854"]  # to type the page's own suggestion is an edit too
    for field, value in zip(fields, typed, strict=True):
        field.fill(value)
    held[0].continue_()
    page.locator("[data-result=committed]").wait_for(state="attached")
    assert [field.input_value() for field in fields] == typed
    assert key.input_value() != first_key


FORM_HTML = """<input name="text" value="{0}"><textarea name="area">{0}</textarea>
  <input type="checkbox" name="box" {1}>
  <input type="radio" name="radio" value="a" {2}><input type="radio" name="radio" value="b">
  <input type="radio" name="radio" value="c" {1}>
  <select name="list">{3}</select>"""
MORPH_JS = """async (form, html) => {
  const { morph } = await import("bank/base/morph.js");
  morph(form, document.createRange().createContextualFragment(html).childNodes);
  return Object.fromEntries(new FormData(form));
}"""


@pytest.mark.parametrize("is_edited", [True, False])
def test_a_refresh_changes_only_the_fields_that_were_not_edited(visit: Visit, is_edited: bool) -> None:
    page = visit().page
    page.goto("/help/")
    page.locator("main").evaluate("(main) => main.replaceChildren(document.createElement('form'))")
    form = page.locator("main form")
    form.evaluate(MORPH_JS, FORM_HTML.format("old", "", "checked", "<option>a<option>b<option>c"))
    if is_edited:
        form.locator("[name=text]").fill("mine")
        form.locator("[name=area]").fill("mine")
        form.locator("[name=box]").check()
        form.locator("[name=box]").uncheck()
        form.locator("[value=b]").check()
        form.locator("select").select_option("b")
    fresh = FORM_HTML.format("new", "checked", "", "<option>b<option>d<option selected>c")
    assert form.evaluate(MORPH_JS, f"<input name='added' value='1'>{fresh}") == {"added": "1"} | (
        {"text": "mine", "area": "mine", "radio": "b", "list": "b"}
        if is_edited
        else {"text": "new", "area": "new", "box": "on", "radio": "c", "list": "c"}
    )


@pytest.mark.parametrize("testset", ["course-testcases.csv"], indirect=True)
def test_a_prediction_does_not_pass_to_the_next_set(visitor: Visitor, testset: str) -> None:
    page = visitor.page
    page.goto(testset)
    page.get_by_text("Predict or skip set 1").click()
    balance = page.locator(".predict-table input").first
    balance.fill("7")
    page.locator("#skip-set").click()
    expect(page.get_by_text("Predict or skip set 2")).to_be_visible()
    expect(balance).to_have_value("")


def test_a_refresh_opens_a_section_unless_the_visitor_has_closed_it(visitor: Visitor) -> None:
    page = visitor.page
    page.goto("/partitions/")
    refresh = """async (section) => {
      const { morph } = await import("bank/base/morph.js");
      morph(section, [Object.assign(section.cloneNode(true), { open: true })], "outerMorph");
      return section.open;
    }"""
    section = page.locator("details", has_text="Balance and seed")
    assert section.evaluate(refresh)
    section.locator("summary").click()
    assert not section.evaluate(refresh)


def test_a_request_that_a_newer_one_replaces_is_no_error(visit: Visit) -> None:
    page = visit().open_live_page("/accounts/1/")
    page.route("**/shards/move/effect/", lambda route: None)
    with page.expect_request("**/shards/move/effect/"):
        page.locator("#move summary").click()
    with page.expect_event("requestfailed"):
        page.locator("#move [name=accounts]").fill("2")


def test_a_download_is_not_waited_for(visitor: Visitor) -> None:
    page = visitor.open_live_page("/lab/scenarios/")
    with page.expect_download():
        page.get_by_role("link", name="Take an example").click()
    page.evaluate("new Promise((resolve) => setTimeout(resolve, 500))")  # the notice's own delay
    assert page.locator("[data-pending]").inner_text() == ""
