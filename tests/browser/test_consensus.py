"""The stage's views of consensus: the space-time diagram and the long log."""

import re
from collections.abc import Callable
from typing import Any

from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import (
    back_to_live,
    beats,
    go_to_the_diagrams_first_beat,
    open_view,
    start_transfer,
    step_to,
)

type Visit = Callable[..., Visitor]


def auth_headers(visitor: Visitor) -> dict[str, str]:
    """The HTTP headers that authorize a REST request with the site's token."""
    return {"Authorization": f"Token {visitor.site.partition('?token=')[2]}"}


def api_get(visitor: Visitor, path: str) -> Any:
    """GET a path of the REST API, and return the JSON response."""
    response = visitor.context.request.get(path, headers=auth_headers(visitor))
    assert response.ok, response.text()
    return response.json()


def api_post(visitor: Visitor, path: str, **body: Any) -> Any:
    """POST ``body`` to a path of the REST API, and return the JSON response."""
    query = {"trace": "true"} if path == "/api/transactions/" else {}  # so that pages can play it
    response = visitor.context.request.post(path, params=query, headers=auth_headers(visitor), data=body)
    assert response.ok, response.text()
    return response.json()


def current_leader(visitor: Visitor, cluster: int) -> int:
    """The id of the cluster's leader, according to the roles that the nodes report."""
    nodes = [node for node in api_get(visitor, "/api/nodes/")["results"] if node["cluster"] == cluster]
    return next(node["id"] for node in nodes if node["role"] == "leader" and node["state"] == "up")


def force_election(visitor: Visitor, cluster: int) -> None:
    """Fail the cluster's leader, wait until another node is elected, and recover the old leader."""
    page = visitor.open_live_page()
    old_leader = str(page.locator(f"[data-cluster='{cluster}'] [data-lead]").get_attribute("data-node"))
    api_post(visitor, f"/api/nodes/{old_leader}/fail/")
    new_leader = page.locator(f"[data-cluster='{cluster}'] [data-lead]:not([data-node='{old_leader}'])")
    expect(new_leader).to_have_count(1)
    api_post(visitor, f"/api/nodes/{old_leader}/recover/")


def labels(page: Page) -> list[str]:
    return page.locator(".pill > text").all_text_contents()


def test_a_transfer_plays_in_the_diagram_and_the_log_with_the_same_beats(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/?view=messages")
    start_transfer(page, "911", "3911")
    seen = {label for _ in beats(page) for label in labels(page)}
    assert {"request", "can commit?", "vote: yes", "commit!", "committed"} <= seen
    step_to(page, "vote")
    assert "commit!" not in labels(page), "the picture is not ahead of its caption"
    caption = page.locator("[data-caption]").inner_text()
    assert serious_violations(page, axe) == []
    open_view(page, "Log")
    expect(page.locator("[data-cell=chosen]", has_text="prepare record, +1").first).to_be_visible()
    expect(page.locator("[data-caption]")).to_have_text(caption)
    open_view(page, "Messages")
    go_to_the_diagrams_first_beat(page)
    open_view(page, "Nodes")
    step_to(page, "vote")
    page.locator("[data-account='3911']").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("account 3911")


def test_the_address_of_a_slot_or_an_election_plays_its_messages(visit: Visit) -> None:
    visitor = visit()
    force_election(visitor, 2)
    [position] = api_post(visitor, "/api/transactions/", sender=3913, receiver=3914, amount=1)["positions"]
    slot, (number, node) = position["slot"], position["ballot"]
    page = visitor.open_live_page("/consensus/2/")
    expect(page.locator(f"[data-slot='{slot}'] [data-cell=chosen]", has_text="3913→3914")).to_have_count(3)
    expect(page.locator(".cluster-name")).to_have_text(["Cluster 2"])
    open_view(page, "Messages")
    page.get_by_role("button", name="Rewind").click()  # or the next audit's round replaces the message
    expect(page.locator("#stage[data-held]")).to_be_visible()
    page.get_by_role("button", name=re.compile(rf"^Accept slot \d+, n{node} to .* on the way")).last.press(
        "Enter"
    )
    expect(page.locator(".stage-tip")).to_contain_text("ms on the way")
    back_to_live(page)
    page.get_by_role("button", name="Cluster 3: open").click()
    expect(page.locator(".lane .node-name")).to_have_text(["n7", "n8", "n9"])
    page.goto(f"/consensus/2/?slot={slot}")
    step_to(page, "chosen")
    assert any(label.startswith("Accepted") for label in labels(page))
    expect(page.locator(".lane [data-cell=chosen]").first).to_contain_text(str(slot))
    page.goto(f"/consensus/2/?ballot={number}.{node}")
    step_to(page, "elected")
    assert f"Promise ({number}, n{node})" in labels(page)
    back_to_live(page)
    page.goto("/consensus/2/?slot=99999999")
    expect(page.locator(".toast")).to_contain_text("Slot 99999999 is not among the recent ones")
