"""A file that is dropped on the map sorts itself, epoch by epoch, on a bank of its own."""

import csv
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from benchmarks import generated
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


def expect_work(page: Page, frames: list[dict]) -> None:
    loads = [sum(of_cluster) for of_cluster in zip(*(frame["loads"] for frame in frames), strict=True)]
    said = [float(words.split()[0]) for words in page.locator(".map-names span").all_inner_texts()]
    assert said == pytest.approx([100 * load / sum(loads) for load in loads], abs=0.5)


def test_a_dropped_file_sorts_itself(visit: Callable[..., Visitor], axe: str, tmp_path: Path) -> None:
    trace = tmp_path / "trade.csv"
    generated.write(trace, generated.generate(9_000, regulars=250))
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
    figure, other = (page.locator(f"[data-says={name}]") for name in ("ours", "other"))
    assert float(other.inner_text().split()[0]) == pytest.approx(sum(lines["without moves"][1:]) / 9, abs=0.5)
    expect(page.locator("#live")).to_contain_text("on a private bank")
    ours, unmoved = (round(sum(lines[name][1:]) / 9) for name in ("with moves", "without moves"))
    uneven = {
        "ourNote": sum(epoch["load_imbalance_pct"] for epoch in told["epochs"][1:]) / 9,
        "rivalNote": sum(told["baselines"][-1]["load_imbalance_pct"][1:]) / 9,
    }
    for name, imbalance in uneven.items():
        said = page.locator(f"[data-says={name}]").inner_text()
        assert float(said.split()[1]) == pytest.approx(imbalance, abs=0.5)
    assert ours < unmoved
    expect(page.locator("[data-caption]")).to_contain_text("helped")
    answer = "Partly." if uneven["ourNote"] > uneven["rivalNote"] + 10 else "Yes."
    expect(page.get_by_role("heading", level=1)).to_contain_text(answer)
    assert float(figure.text_content().split()[0]) == pytest.approx(sum(shares[1:]) / 9, abs=0.5)
    expect_work(page, frames[1:])
    expect(page.locator(".epochs-curve polyline")).to_have_count(2)
    page.get_by_label("Baselines").check()
    expect(page.locator(".epochs-curve text[data-more]")).to_contain_text(["imbalance"] * (len(lines) - 2))
    drawn = page.locator(".epochs-curve").evaluate(SHARES_JS)
    assert drawn == {name: pytest.approx(line, abs=0.1) for name, line in lines.items()}
    expect_places(page, frames[9]["owners"])
    assert problems_by_layout(page, axe) == {}

    page.get_by_role("button", name="1", exact=True).click()
    expect(page.locator(".epochs-shares")).to_contain_text("before any move")
    expect(other).to_be_hidden()
    page.get_by_role("button", name="One beat forward").click()
    expect(page.locator("[data-caption]")).to_contain_text(f"{told['epochs'][1]['moves']} accounts moved")
    expect(page.get_by_role("heading", level=1)).to_have_text("Does moving accounts help?")
    expect(page.get_by_text("accounts that moved")).to_be_visible()
    expect_work(page, frames[1:2])
    expect_places(page, frames[1]["owners"])
    page.reload()
    expect(figure).not_to_be_empty()
    for role, name in (("ours", "with moves"), ("other", "without moves")):
        marked = page.locator(f"[data-says={role}]").text_content()
        assert float(marked.split()[0]) == pytest.approx(lines[name][1], abs=0.5)
        expect(page.locator("[data-caption]")).to_contain_text(marked)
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
    expect(page.locator(".map-card")).to_contain_text(f"of {len(partners):,} partners")
    page.get_by_role("button", name="Show all").click()
    for button in ("One beat back", "Play the beats", "Pause the beats"):
        page.get_by_role("button", name=button).click()

    page.get_by_role("button", name="Result").click()
    with page.expect_download():
        page.get_by_role("link", name="CSV").click()
    page.get_by_role("link", name="Table").click()
    (letter := tmp_path / "letter.txt").write_text("Dear bank,\nthis is no table.\n")
    for address, label in ((url, "Another file"), ("/shards/", "Replay my file")):
        page.goto(address)
        expect(page.locator("[data-following]")).to_be_visible()
        if address == url:
            page.get_by_role("button", name="Result").click()
        page.get_by_label(label).set_input_files(letter)
        expect(page.locator("[data-toast]")).to_contain_text("letter.txt: ")


def test_a_replay_on_the_live_bank_says_so_and_keeps_the_checks(visit: Callable[..., Visitor]) -> None:
    visitor = visit()
    rows = "payer,payee,amount\n" + "a,b,1\nb,a,1\n" * 20
    token = {"Authorization": f"Token {visitor.site.partition('?token=')[2]}"}
    run = {"bank": "live", "replay": rows, "epochs": 2}
    answer = visitor.context.request.post("/api/benchmarks/", headers=token, data=run)
    assert answer.ok, answer.text()
    page = visitor.open_live_page(f"/shards/epochs/{answer.json()['id']}/")
    expect(page.locator("#live")).to_contain_text("on the live bank")
    expect(page.locator("[data-checks-chip]")).to_be_visible()
    expect(page.get_by_role("button", name="Result")).to_be_visible(timeout=WAIT_MS)
