"""Every number of a redistribution's story, recounted from the transactions that were sent."""

import json
import random
import re
from collections import Counter
from itertools import batched

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.map import expect_state, show_state
from tests.browser.test_consensus import auth_headers
from tests.browser.test_redistribution import ACCOUNTS, BY_NUMBER, click, shard_map, shown_run, visitor

__all__ = ["visitor"]
pytestmark = [pytest.mark.alone, pytest.mark.controls, pytest.mark.timeout(400)]
GROUPS = 30
SENT = 1_100
"""Enough for a plan, and too few for its window to drop any."""


def send_bills_and_transfers(visitor: Visitor) -> list[list[int]]:
    """Account n trades in the group n % GROUPS, except in every twentieth transaction."""
    rng, everybody = random.Random(1), range(1, ACCOUNTS + 1)
    sent = [
        rng.sample(
            everybody[number % GROUPS :: GROUPS] if number % 20 else everybody, rng.choice((2, 2, 3, 4))
        )
        for number in range(SENT - 3)
    ] + [[1, 2, 3, 4, 5, 6]] * 3
    rng.shuffle(sent)
    legs = [{"legs": [[payer, -len(payees)], *([payee, 1] for payee in payees)]} for payer, *payees in sent]
    # In one batch, those that cross would end last, and the traffic would seem to change.
    for some in batched(legs, 20, strict=True):
        response = visitor.context.request.post(
            "/api/transactions/batch/", headers=auth_headers(visitor), data=list(some)
        )
        assert [each["outcome"] for each in response.json()["results"]] == ["committed"] * len(some)
    return sent


def span(net, labels) -> int:
    return len({labels[account - 1] for account in net})


def cut_pct(sent, labels) -> float:
    return 100 * sum(span(net, labels) > 1 for net in sent) / len(sent)


def numbers(page: Page, selector: str) -> list[float]:
    return [
        float(each.replace(",", "")) for each in re.findall(r"\d[\d,]*(?:\.\d+)?", page.inner_text(selector))
    ]


def drawn(page: Page, expression: str):
    return page.locator(".map-picture").evaluate(f"({{ map }}) => {expression}")


def nets_in(page: Page, expression: str) -> Counter:
    return Counter(
        {frozenset(dot + 1 for dot in net["ends"]): net["weight"] for net in drawn(page, expression)}
    )


@pytest.mark.parametrize("forces_multilevel", [False, True])
def test_every_number_is_that_of_the_transactions_sent(visitor: Visitor, axe: str, forces_multilevel) -> None:
    page, sent = visitor.page, send_bills_and_transfers(visitor)
    nets = Counter(map(frozenset, sent))
    page.goto("/shards/")
    click(page, "Options")
    page.get_by_label("Those sent so far").check()
    page.get_by_text("For experts").click()
    page.get_by_label("Force the multilevel search").set_checked(forces_multilevel)
    page.locator("#plan-terms").get_by_role("button", name="Redistribute").click()
    expect_state(page, "result")
    run, final = shown_run(visitor), shard_map(visitor)
    moved = sum(was != now for was, now in zip(BY_NUMBER, final, strict=True))
    assert (run["method"] == "whole groups") != forces_multilevel
    assert numbers(page, ".map-facts") == [moved]

    show_state(page, "traffic")
    assert numbers(page, "[data-figure=share]") == [round(cut_pct(sent, BY_NUMBER))]
    assert Counter(frozenset(dot + 1 for dot in tie) for tie in drawn(page, "map.scene.picture.ties")) == nets

    show_state(page, "groups")
    groups, lens = drawn(page, "map.scene.picture.groups"), nets_in(page, "map.lensNets")
    assert numbers(page, "[data-caption]") == [len(set(groups) - {-1})]
    alone = [group if group >= 0 else -dot - 1 for dot, group in enumerate(groups)]
    assert numbers(page, ".map-facts") == [pytest.approx(cut_pct(sent, alone), abs=0.55)]
    [magnified] = {groups[account - 1] for net in lens for account in net}
    assert lens == {net: count for net, count in nets.items() if {groups[a - 1] for a in net} == {magnified}}
    assert any(span(net, BY_NUMBER) > 1 for net in lens) and all(span(net, final) == 1 for net in lens)

    show_state(page, "divide")
    assert serious_violations(page, axe) == []
    assert recount_the_frames(page, sent) == final
    expect_state(page, "plan")
    assert numbers(page, "[data-caption]") == [moved]
    last_row = "[aria-label='The steps'] tbody tr:last-child"
    km1 = sum(span(net, final) - 1 for net in sent)
    assert numbers(page, last_row)[-2:] == [pytest.approx(cut_pct(sent, final), abs=0.051), km1]

    show_state(page, "result")
    look_at_the_cut_nets(page, Counter({net: count for net, count in nets.items() if span(net, final) > 1}))
    look_at_an_account(visitor, run["moves"][0][0], nets, final)
    page.goto(f"/redistributions/{run['id']}/")
    page.locator("#division").get_by_role("link", name="Try it by hand").click()
    expect(page).to_have_url(re.compile("/shards/by-hand/"))


def recount_the_frames(page: Page, sent) -> list[int]:
    """Step through *Divide*. Returns the owners of its last frame."""
    kinds, owners, active = [], BY_NUMBER, {account for net in sent for account in net}
    while frame := drawn(page, "map.scene.frame"):
        kinds.append(frame["kind"])
        changed = sum(was != now for was, now in zip(owners, frame["owners"], strict=True))
        owners, vertices = frame["owners"], frame["firsts"]
        if frame["kind"] != "choice":  # its figures are those of the trial
            cuts = [cut_pct(sent, BY_NUMBER), cut_pct(sent, owners)][: 1 + (frame["kind"] != "contract")]
            assert numbers(page, "[data-figure=share]") == pytest.approx([*cuts, SENT], abs=0.051)
            joining = [sum(span(net, vertices) > 1 for net in sent)] if frame["level"] else []
            assert numbers(page, "[data-figure=rate]") == [span(active, vertices), *joining]
        if frame["kind"] in ("refine", "settle"):
            assert numbers(page, "[data-caption]") == ([changed] if changed else [])
        click(page, "One beat forward")
    assert {"contract", "place", "unfold", "refine"} <= set(kinds)
    return owners


def look_at_the_cut_nets(page: Page, cut: Counter) -> None:
    click(page, "Cut nets")
    rows = page.locator("#cut-nets button")
    listed = [[int(each) for each in re.findall(r"\d+", row)] for row in rows.all_inner_texts()]
    assert [row[-1] for row in listed] == [count for _, count in cut.most_common(6)]
    assert all(cut[frozenset(accounts)] == count for *accounts, count in listed)
    rows.first.click()
    expect(page.locator(".map-card")).to_contain_text("3 transfers")
    assert nets_in(page, "map.focus.nets") == {frozenset(range(1, 7)): 3}
    click(page, "Show all")


def look_at_an_account(visitor: Visitor, account: int, nets: Counter, final: list[int]) -> None:
    page, own = visitor.page, Counter({net: count for net, count in nets.items() if account in net})
    page.get_by_label("Account to find on the map").fill(str(account))
    click(page, "Find")
    expect(page.locator(".map-partners")).to_contain_text(re.compile(rf"^{own.total()} transfers"))
    assert nets_in(page, "map.focus.nets") == own
    page.locator(".map-card").get_by_role("link", name="Why?").click()
    stored = json.loads(page.locator(".why-nets script").text_content())
    assert {frozenset(net["accounts"]): net["transactions"] for net in stored} == own
    told = stored[:12]
    cuts = [sum(span(net["accounts"], owners) > 1 for net in told) for owners in (BY_NUMBER, final)]
    captions = [re.compile(rf" {len(told)} nets, {cut or 'none'} cut") for cut in cuts]
    expect(page.locator(".why-nets figcaption")).to_have_text(captions)
    expect(page.locator("#why")).to_contain_text(
        f"{sum(count for net, count in own.items() if span(net, final) > 1)} of the account's {own.total()} "
    )
    page.goto(f"/accounts/{account}/")
    page.get_by_role("link", name="Find it on the map").click()
    expect(page.locator(".map-card strong")).to_have_text(f"Account {account}")
