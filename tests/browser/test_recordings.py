"""Recordings in the browser: finding, playing, stepping, seeking, linking to and exporting them."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.menu import choose, choose_level
from tests.browser.stage import moment_url, open_about, open_view, read_position, send_transfer
from tests.browser.test_consensus import api_post, force_election
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard

type Visit = Callable[..., Visitor]


def test_live_transfer_appears_in_the_recording_and_can_be_replayed(visit: Visit, axe: str) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    send_transfer(page, "711", "712")
    choose(page, "Recordings")
    page.locator("[data-row^=live]").first.get_by_role("link").first.click()
    wait_for_replay(page)
    open_view(page, "Events")
    event_list = page.locator("[data-feed-list]")
    slider = page.get_by_role("slider", name="Time", exact=True)
    slider.focus()
    page.keyboard.press("End")
    expect(event_list).to_contain_text("712")
    expect(page.locator("[data-node-row]")).to_have_count(9)
    current_event = page.locator("[data-live=where]")
    last_event_text = read_position(page)
    page.get_by_role("button", name="One event back").click()
    previous_event_text = read_position(page, other_than=last_event_text)
    # The URL is updated shortly afterwards. Its parameter q is the event's number.
    event_number = re.sub(r"\D", "", previous_event_text.partition(":")[0])
    expect(page).to_have_url(re.compile(rf"[?&]t=\d+&q={event_number}\b"))
    page.reload()
    wait_for_replay(page)
    expect(current_event).to_have_text(previous_event_text)
    slider.focus()
    page.keyboard.press("Home")
    first_event_text = read_position(page, other_than=previous_event_text)
    page.locator("#timebar").get_by_role("button", name="Play").click()
    read_position(page, other_than=first_event_text)
    page.get_by_role("button", name="Pause", exact=True).click()
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


def wait_for_replay(page: Page) -> None:
    """Wait until the replay is ready. The timeout is long because the site first checks an uploaded file."""
    page.locator("body[data-replay-ready]").wait_for(timeout=60_000)


def moment_of(page: Page) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(moment_url(page)).query))


def test_live_page_rewinds_into_the_recording_and_returns_to_live(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    send_transfer(page, "713", "714")
    event_before_reload = int(moment_of(page)["q"])
    delayed_requests = []
    page.route(re.compile("/api/recordings/[^/]+/$"), lambda route: delayed_requests.append(route), times=1)
    page.reload()
    page.locator("#live[data-link=live]").wait_for()
    paused_notice = page.locator("#stage[data-held]")
    expect(paused_notice).to_be_hidden()
    watermark = page.locator("[data-node-row='1'] [data-f=watermark]")
    expect(watermark).not_to_have_text("0")
    # Seek to a time before this page was loaded. That state can come only from the recording, which is late.
    page.get_by_role("button", name="Rewind").click()
    page.get_by_role("slider", name="Time", exact=True).focus()
    page.keyboard.press("Home")
    expect(paused_notice).to_be_visible()
    delayed_requests[0].continue_()
    page.wait_for_url(
        lambda url: "q=" in url and int(dict(parse_qsl(urlsplit(url).query))["q"]) < event_before_reload
    )
    moment = moment_of(page)
    recorded = page.request.get(f"/api/recordings/{moment['recording']}/state?t={moment['t']}").json()
    expect(watermark).to_have_text(f"{recorded['state']['nodes']['1']['watermark']:,}")
    page.keyboard.press("End")
    page.keyboard.press(",")  # one event back
    expect(page.locator("[data-live=where]")).to_contain_text("at event")
    open_view(page, "Events")
    expect(page.locator("[data-feed-list]")).to_contain_text("714")
    # The link opens this moment of the recording on the same page. The link and the displayed position are
    # read in one call, because the step back may not have been drawn yet.
    address, position_text = page.get_by_role("link", name="Link to this moment").evaluate(
        "(link) => [link.href, document.querySelector('[data-live=where]').innerText]"
    )
    assert "recording=live-" in address
    page.goto(address)
    wait_for_replay(page)
    expect(page.locator("[data-live=where]")).to_have_text(position_text)
    expect(page.locator("#live")).to_contain_text("REPLAY")
    expect(watermark).not_to_have_text("0")
    expect(page.get_by_role("button", name="Send a transfer")).to_have_count(0)
    page.keyboard.press("[")
    page.keyboard.press("l")  # back to live
    page.locator("#live[data-link=live]").wait_for()
    expect(page).not_to_have_url(re.compile("t="))


@pytest.mark.controls
def test_recordings_are_saved_downloaded_uploaded_played_and_deleted(visit: Visit, tmp_path: Path) -> None:
    page = visit().open_live_page("/recordings/")
    page.locator("[data-row]").filter(has_text="recording now").get_by_role("button", name="Save").click()
    row = page.locator("[data-row]").filter(has_text="saved").first
    name = row.get_attribute("data-row")
    assert name is not None
    with page.expect_download() as download:
        row.get_by_role("link", name=f"Download {name}").click()
    file = tmp_path / "run.ndjson.gz"
    download.value.save_as(file)
    page.get_by_label("Recording file").set_input_files(file)
    page.get_by_role("button", name="Upload").click()
    wait_for_replay(page)
    expect(page.locator("[data-node]")).to_have_count(9)
    page.goto("/recordings/")
    page.locator("#uploads").get_by_role("link", name="Play it").first.click()
    wait_for_replay(page)
    page.goto("/recordings/")
    page.locator(f"[data-row='{name}']").get_by_text("Delete", exact=True).click()
    page.get_by_role("button", name="Delete for good").click()
    expect(page.locator(f"[data-row='{name}']")).to_have_count(0)


def test_moment_is_exported_as_picture_trace_and_test_set(visit: Visit, axe: str, tmp_path: Path) -> None:
    page = visit().open_live_page()
    send_transfer(page, "715", "716")
    page.goto(moment_url(page))
    wait_for_replay(page)
    assert serious_violations(page, axe) == []

    def download_bytes(button_name: str) -> bytes:
        file = tmp_path / "kept"
        with page.expect_download() as download:
            if button_name == "Picture of this page":
                choose(page, button_name)
            else:
                page.get_by_role("button", name=button_name).click()
        download.value.save_as(file)
        return file.read_bytes()

    picture = download_bytes("Picture of this page")
    assert picture[:8] == b"\x89PNG\r\n\x1a\n"
    # A PNG header has the width at byte 16 and the height at byte 20.
    width, height = (int.from_bytes(picture[offset : offset + 4], "big") for offset in (16, 20))
    assert width > 1_000 and height > 500
    # A picture of only the background colour would compress to less than this.
    assert len(picture) > 50_000
    open_about(page)
    page.get_by_label("Which part").select_option(label="the minute before this moment")
    page.locator("select[name=format]").select_option("chrome")
    assert json.loads(download_bytes("Export"))["traceEvents"]
    page.locator("select[name=format]").select_option("testset")
    page.get_by_label("Which part").select_option(label="the whole recording")
    assert b"(715, 716, 1)" in download_bytes("Export")


@pytest.mark.controls
def test_links_and_controls_of_a_recording_work(visit: Visit, tmp_path: Path) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    force_election(visitor, 2)
    api_post(visitor, "/api/transactions/", sender=719, receiver=720, amount=1)
    page = visitor.open_live_page("/recordings/")
    live_rows = page.locator("[data-row]").filter(
        has=page.get_by_role("button", name=re.compile("^Save live"))
    )
    live_row = live_rows.first
    name = str(live_row.get_attribute("data-row"))
    live_row.get_by_role("button", name=f"Save {name}").click()
    expect(page.locator("[data-row]").filter(has_text="saved").first).to_be_visible()
    page.get_by_role("link", name=f"Play {name}").first.click()
    wait_for_replay(page)
    expect(page.locator("[data-node]")).to_have_count(9)

    open_about(page)
    with page.expect_download() as download:
        page.get_by_role("link", name="Download the recording").click()
    assert download.value.suggested_filename.startswith(name)
    page.get_by_label("Name", exact=True).fill("Two leaders")
    page.get_by_role("button", name="Rename").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Two leaders")
    wait_for_replay(page)

    page.get_by_role("slider", name="Time", exact=True).focus()
    page.keyboard.press("End")
    open_view(page, "Events")
    event_list = page.locator("[data-feed-list]")
    leader_event = event_list.locator("li").filter(has_text="leads cluster").first
    choose_level(page, "paper")
    expect(leader_event).to_contain_text("[Lamport, Paxos Made Simple")
    choose_level(page, "plain")
    expect(leader_event).not_to_contain_text("[Lamport")
    open_about(page)
    page.get_by_label("Which part").select_option(label="the whole recording")
    page.locator("select[name=format]").select_option("testset")
    page.get_by_role("button", name="Copy").click()
    expect(page.locator("[data-export-said]")).to_have_text(re.compile(r"Copied, [\d,]+ lines\."))
    assert read_clipboard(page).startswith("Set Number,")
    with page.expect_download() as download:
        page.get_by_role("button", name="Export").click()
    assert download.value.suggested_filename.endswith(".csv")
    open_view(page, "Transfers")
    page.locator("[data-recorded-rows] [data-account='719']").first.click()
    expect(page.get_by_label("Account", exact=True)).to_have_value("719")
    open_view(page, "Nodes")
    page.locator("#stage [data-node='2']").click()
    expect(page.locator("#node-2")).to_be_visible()
    page.keyboard.press("Escape")
    open_view(page, "Figures")
    page.get_by_text("Each node's role").click()
    page.get_by_role("link", name="n3", exact=True).click()
    expect(page.locator("#node-3")).to_be_visible()


@pytest.mark.controls
def test_replay_on_the_cluster_page_can_be_copied_as_a_test_set(visit: Visit) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    page = visitor.open_live_page()
    send_transfer(page, "717", "718")
    page.goto(moment_url(page))
    wait_for_replay(page)
    open_about(page)
    page.get_by_label("Which part").select_option(label="ten seconds around this moment")
    page.locator("select[name=format]").select_option("testset")
    page.get_by_role("button", name="Copy").click()
    expect(page.locator("[data-export-said]")).to_contain_text("Copied")
    assert "(717, 718, 1)" in read_clipboard(page)


def test_a_recordings_time_line_fits_a_phone(visit: Visit) -> None:
    page = visit().open_live_page("/recordings/")
    page.set_viewport_size({"width": 390, "height": 844})
    expect(page.locator(".reel").first).to_be_in_viewport(ratio=1)
