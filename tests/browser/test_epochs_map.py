"""A file that is dropped on the map sorts itself, epoch by epoch, on a bank of its own."""

from __future__ import annotations

import csv
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from consensus.benchmark.epochs import generated
from tests.browser.accessibility import problems_by_layout
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get

pytestmark = [pytest.mark.controls, pytest.mark.timeout(300)]
WAIT_MS = 120_000
DRAG_JS = """(stage, [type, name, content]) => {
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([content], name));
  stage.dispatchEvent(new DragEvent(type, { dataTransfer, bubbles: true, cancelable: true }));
}"""
PLACES_JS = """({ map: { marks, layout } }) => marks.map(({ x, y, r }) => (
  r ? [...layout.lands].find(([, land]) => Math.hypot(land.x - x, land.y - y) <= land.r)?.[0] : 0))"""
# Each line of the curve, read off its axis.
SHARES_JS = """(curve) => {
  const [zero, next] = [...curve.querySelectorAll(".curve-grid")].map((line) => (
    { y: line.y1.baseVal.value, share: parseInt(line.nextSibling.textContent) }));
  const shareAt = ({ y }) => (next.share * (zero.y - y)) / (zero.y - next.y);
  return Object.fromEntries([...curve.querySelectorAll("polyline")].map((line) => (
    [line.textContent, [...line.points].map(shareAt)])));
}"""


def expect_places(page: Page, owners: list[int]) -> None:
    page.wait_for_function(
        f"(owners) => String(({PLACES_JS})(document.querySelector('.epochs-map'))) === String(owners)",
        arg=owners,
    )


def test_a_dropped_file_sorts_itself(visit: Callable[..., Visitor], axe: str, tmp_path: Path) -> None:
    trace = tmp_path / "trade.csv"
    generated.write(trace, generated.generate(3_000, regulars=250))
    visitor = visit()
    page = visitor.open_live_page("/shards/")
    expect(page.locator("#stage[data-resting]")).to_be_visible()
    for kind in ("dragover", "drop"):
        page.locator("#stage").evaluate(DRAG_JS, [kind, trace.name, trace.read_text()])
    page.wait_for_url(re.compile(r"/shards/epochs/\d+/"), timeout=WAIT_MS)
    url = page.url.partition("?")[0]
    page.get_by_role("button", name="Result").click(timeout=WAIT_MS)
    told = api_get(visitor, f"/api/map/epochs/{url.split('/')[-2]}/")
    shares, frames = [epoch["cross_shard_pct"] for epoch in told["epochs"]], told["frames"]
    lines = {"with moves": shares} | {one["name"]: one["cross_shard_pct"] for one in told["baselines"]}
    lines["without moves"] = lines.pop("placed by partner, no moves")
    assert len(lines) >= 3
    figure, other = (page.locator(f".epochs-figure [data-{name}] strong") for name in ("ours", "other"))
    assert float(other.inner_text().split()[0]) == pytest.approx(sum(lines["without moves"][1:]) / 9, abs=0.5)
    expect(page.locator("#live")).to_contain_text("on a private bank")
    ours, unmoved = (round(sum(lines[name][1:]) / 9) for name in ("with moves", "without moves"))
    expect(page.locator("[data-caption]")).to_contain_text("helped" if ours < unmoved else "did not help")
    assert float(figure.text_content().split()[0]) == pytest.approx(sum(shares[1:]) / 9, abs=0.5)
    expect_places(page, frames[9]["owners"])
    assert problems_by_layout(page, axe) == {}

    page.get_by_role("button", name="1", exact=True).click()
    page.get_by_role("button", name="One beat forward").click()
    expect(page.locator("[data-caption]")).to_contain_text(f"moves {told['epochs'][1]['moves']} accounts")
    assert float(figure.inner_text().split()[0]) == pytest.approx(shares[1], abs=0.5)
    work = frames[1]["loads"]
    expect(page.locator(".map-facts")).to_contain_text(f"cluster does {round(100 * max(work) / sum(work))} %")
    is_fewer = round(shares[1]) < round(lines["without moves"][1])
    expect(page.locator("[data-caption]")).to_contain_text("and fewer" if is_fewer else "and no fewer")
    expect(page.locator(".map-names p")).to_contain_text([f"{size} accounts" for size in frames[1]["sizes"]])
    expect_places(page, frames[1]["owners"])
    page.reload()
    expect(figure).to_have_text(re.compile(rf"^({int(shares[1])}|{int(shares[1]) + 1})"))
    assert float(other.inner_text().split()[0]) == pytest.approx(lines["without moves"][1], abs=0.5)
    expect(page.locator(".epochs-curve .is-now")).to_have_text("2")
    expect(page.locator(".epochs-curve polyline")).to_have_count(2)
    page.get_by_label("Baselines").check()
    drawn = page.locator(".epochs-curve").evaluate(SHARES_JS)
    assert drawn == {name: pytest.approx(line, abs=0.1) for name, line in lines.items()}
    expect_places(page, frames[1]["owners"])

    page.goto(f"{url}?epoch=10")
    expect_places(page, frames[9]["owners"])
    hub, name = told["cast"]["hubs"][0], told["cast"]["hub_names"][0]
    at = page.locator(".epochs-map").evaluate(
        "({ map }, dot) => ({ x: map.marks[dot].x, y: map.marks[dot].y })", hub
    )
    page.locator(".map-surface").click(position=at)
    with trace.open() as file:
        rows = [{row["sender"], row["receiver"]} for row in csv.DictReader(file)]
    partners = {other for row in rows if name in row for other in row - {name}}
    expect(page.locator(".map-card strong")).to_have_text(name)
    expect(page.locator(".map-card")).to_contain_text(f"of {len(partners)} partners")
    page.get_by_role("button", name="Show all").click()
    for button in ("One beat back", "Play the beats", "Pause the beats"):
        page.get_by_role("button", name=button).click()

    with page.expect_download():
        page.get_by_role("link", name="CSV").click()
    page.get_by_role("link", name="Table").click()
    (letter := tmp_path / "letter.txt").write_text("Dear bank,\nthis is no table.\n")
    for address, label in ((url, "Another file"), ("/shards/", "Replay my file")):
        page.goto(address)
        expect(page.locator("[data-following]")).to_be_visible()
        page.get_by_label(label).set_input_files(letter)
        expect(page.locator("[data-toast]")).to_contain_text("letter.txt: ")
