"""What the pages say after a fault, and once it is over."""

import re
from collections.abc import Callable

from playwright.sync_api import Page, WebSocketRoute, expect

from tests.browser.conftest import Visitor
from tests.browser.stage import back_to_live, beats, send_transfer, start_transfer
from tests.browser.test_consensus import api_post

type Visit = Callable[..., Visitor]


def roles_in(page: Page, cluster: int) -> tuple[str, list[str]]:
    """The leader and the followers."""
    nodes = page.locator(f"[data-cluster='{cluster}']")
    leader = str(nodes.locator("[data-lead]").get_attribute("data-node"))
    followers = nodes.locator("[data-node]:not([data-lead])").all()
    return leader, [str(node.get_attribute("data-node")) for node in followers]


def forget_problems(visitor: Visitor, *expected: str) -> None:
    visitor.page_problems[:] = [one for one in visitor.page_problems if not any(map(one.count, expected))]


def heal_and_wait(visitor: Visitor) -> None:
    visitor.heal()
    page = visitor.open_live_page()
    expect(page.locator("[data-caption]")).to_have_text("Each cluster agrees on one log.")


def test_two_followers_die_live_and_the_refusal_goes_with_its_cause(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    send_transfer(page, "711", "712")
    caption = page.locator("[data-caption]")
    leader, followers = roles_in(page, 1)
    for node, sentence in zip(followers, ("carries on with a majority", "has no majority"), strict=True):
        page.locator(f"[data-node='{node}']").click()
        page.locator(f"#node-{node}").get_by_role("button", name="Kill").click()
        expect(caption).to_contain_text(f"Cluster 1 {sentence}")
    expect(page.locator(f"[data-node='{leader}']")).to_have_attribute("data-role", "candidate")
    page.locator(f"[data-node='{followers[0]}']").click()
    expect(page.locator(f"#node-{followers[0]} .act:visible button").first).to_have_text("Restart")
    page.keyboard.press("Escape")

    key = page.locator("#transfer-form [name=key]")
    refused_key = key.input_value()
    start_transfer(page, "711", "712")
    # The client tries for 20 seconds.
    expect(page.locator("[data-refused]")).to_contain_text("nothing was done")
    expect(page.locator("[data-result]")).to_have_attribute("data-result", "refused")
    form, tag = (page.locator(each).bounding_box() for each in ("#transfer", "[data-result] .tag"))
    assert form["x"] + form["width"] <= tag["x"]
    shelf = visit().open_live_page("/recordings/")
    expect(shelf.locator("#bank-now [data-state=down]")).to_have_count(2)

    visitor.heal()
    expect(page.locator("[data-refused]")).to_have_count(0)
    expect(shelf.locator("#bank-now [data-state=down]")).to_have_count(0)
    page.goto("/transactions/")
    page.get_by_role("link", name="Details").first.click()
    expect(page.locator(".finding")).to_contain_text("no majority")
    expect(page.locator("#stage, .miniature, #steps, a:has-text('Ask again')")).to_have_count(0)
    heal_and_wait(visitor)

    key.evaluate("(field, key) => { field.value = key; }", refused_key)  # as if the refusal had been lost
    start_transfer(page, "711", "713")
    expect(page.locator(".toast-warning")).to_contain_text("earlier transfer: It was refused")
    stage = page.locator("main").bounding_box()
    assert page.locator(".toast-warning").bounding_box()["y"] >= stage["y"] + stage["height"]
    forget_problems(visitor, "422")


def test_cutting_off_the_leader_plays_its_election(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    leader, followers = roles_in(page, 2)
    caption = page.locator("[data-caption]")
    for follower in followers:
        ends = "-".join(sorted((leader, follower)))
        page.locator(f"[data-link='{ends}']").press("Enter")
        page.get_by_role("dialog").get_by_role("button", name="Cut").click()
        if follower == followers[0]:
            expect(caption).to_contain_text("cut. Cluster 2 carries on")
    kinds = list(beats(page))
    assert kinds[0] == "link.cut" and "elected" in kinds
    back_to_live(page)
    expect(caption).to_contain_text(f"n{leader} is cut off. Cluster 2 carries on")
    heal_and_wait(visitor)


def test_without_a_connection_nothing_moves_and_its_errors_go_when_it_is_back(visit: Visit) -> None:
    visitor = visit(reduced_motion="no-preference")
    page = visitor.page
    sockets: list[WebSocketRoute] = []
    is_reachable = True

    def connect(socket: WebSocketRoute) -> None:
        sockets.append(socket)
        if is_reachable:
            socket.connect_to_server()

    page.route_web_socket(re.compile("/ws/live/"), connect)
    visitor.open_live_page()
    expect(page.locator(".dots").first).to_be_attached()
    is_reachable = False
    sockets[-1].close()
    page.route("**/transactions/", lambda route: route.abort())
    caption = page.locator("[data-caption]")
    expect(caption).to_contain_text("No connection")
    expect(page.locator("[data-checks-chip]")).to_have_text("no connection")
    expect(page.locator(".dots")).to_have_count(0)
    start_transfer(page, "721", "722")
    expect(page.locator(".toast")).to_contain_text("cannot be reached")
    expect(caption).to_contain_text("No connection")

    is_reachable = True
    sockets[-1].close()
    expect(page.locator("[data-checks-chip]")).to_have_text("spot checks hold")
    expect(page.locator(".toast")).to_have_count(0)
    expect(page.locator(".dots").first).to_be_attached()
    forget_problems(visitor, "ERR_FAILED")


def test_an_outcome_goes_with_the_next_transfer_and_with_a_reset(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    send_transfer(page, "731", "732")
    start_transfer(page, "731", "731")
    expect(page.locator(".errors").first).to_be_visible()
    expect(page.locator("[data-result]")).to_have_count(0)
    send_transfer(page, "731", "732")
    api_post(visitor, "/api/reset/")
    expect(page.locator("[data-result]")).to_have_count(0)
    heal_and_wait(visitor)
    forget_problems(visitor, "422")
