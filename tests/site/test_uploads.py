"""Uploaded recordings: how the site checks them in the background, lists them and names them."""

import asyncio
import gzip
import io
import json
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.site.fakes import Answer, Site

TRACES = Path(__file__).parent.parent / "data" / "traces"
TRACE = (TRACES / "failover.ndjson").read_bytes()
NDJSON_HEADERS = {"content-type": "application/x-ndjson"}


@pytest.fixture(autouse=True)
def no_earlier_uploads(site: Site, tmp_path: Path, settings: Any) -> Iterator[None]:
    from bankweb.observatory.uploads import uploads

    settings.BANK_DATA = tmp_path / "data"
    uploads.cache_clear()
    yield
    uploads.cache_clear()


async def upload_file(site: Site, body: bytes, name: str = "run.ndjson") -> str:
    """Upload a recording as the page's script does, and return the key of the upload."""
    answer = await site.post(f"/recordings/upload/?name={name}", body, headers=NDJSON_HEADERS)
    assert answer.status == 200, answer.text
    return str(answer.json["key"])


async def wait_for_checks(site: Site) -> Answer:
    """Wait until all uploads are checked, and return the page fragment that lists them."""
    async with asyncio.timeout(10):
        while True:
            fragment = await site.get("/recordings/?part=uploads", headers={"hx-request": "true"})
            if "is being checked" not in fragment.text:
                return fragment
            await asyncio.sleep(0.01)


async def test_check_runs_in_the_background_and_its_result_is_listed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import recordings

    gate, real_upload = threading.Event(), recordings.upload

    def gated_upload(file: Any) -> Path:
        assert gate.wait(10)
        return real_upload(file)

    monkeypatch.setattr(recordings, "upload", gated_upload)
    key = await upload_file(site, TRACE, "my%20run.ndjson")
    page = await site.get("/recordings/")
    assert f'data-upload-key="{key}"' in page.text and "my run.ndjson" in page.text
    assert "You can leave this page" in page.text and 'http-equiv="refresh"' in page.text
    gate.set()
    fragment = await wait_for_checks(site)
    assert fragment.headers["hx-trigger"] == "recordings-changed"
    recording_id = fragment.text.split('data-recording="')[1].split('"')[0]
    list_fragment = await site.get("/recordings/", headers={"hx-request": "true"})
    assert f'data-row="{recording_id}"' in list_fragment.text and "<html" not in list_fragment.text


async def test_page_says_why_a_file_was_refused(site: Site) -> None:
    await upload_file(site, TRACE.replace(b'"k":"paxos.leader"', b'"k":"paxos.ruler"', 1))
    fragment = await wait_for_checks(site)
    assert "was refused: line 3: k: unknown kind" in fragment.text
    assert "data-recording" not in fragment.text


async def test_page_reports_a_full_disk(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.observatory import uploads

    def raise_disk_full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(uploads.shutil, "copyfileobj", raise_disk_full)
    await upload_file(site, TRACE)
    assert "could not write it to its disk: No space left on device" in (await wait_for_checks(site)).text


async def test_number_of_concurrent_checks_is_limited(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.observatory import recordings, uploads

    gate, real_upload = threading.Event(), recordings.upload
    monkeypatch.setattr(recordings, "upload", lambda file: (gate.wait(10), real_upload(file))[1])
    for _ in range(uploads.CONCURRENT_CHECKS_MAX + 1):
        await upload_file(site, TRACE)
    assert "files are being checked already" in (await site.get("/recordings/")).text
    gate.set()
    assert (await wait_for_checks(site)).text.count("data-recording=") == uploads.CONCURRENT_CHECKS_MAX


async def test_upload_form_works_without_javascript(site: Site) -> None:
    await site.sign_in()
    page = await site.get("/recordings/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    parts = [
        b'Content-Disposition: form-data; name="csrfmiddlewaretoken"\r\n\r\n' + csrf_token.encode(),
        b'Content-Disposition: form-data; name="file"; filename="a.ndjson"\r\n\r\n' + TRACE,
    ]
    body = b"".join(b"--edge\r\n" + part + b"\r\n" for part in parts) + b"--edge--\r\n"
    headers = {"content-type": "multipart/form-data; boundary=edge"}
    answer = await site.request("POST", "/recordings/upload/", body, headers, token=None)
    assert (answer.status, answer.headers["location"]) == (302, "/recordings/")
    assert "data-recording=" in (await wait_for_checks(site)).text


async def test_recording_is_named_after_its_contents_until_renamed(site: Site) -> None:
    recording = (await site.post("/api/recordings/", TRACE, headers=NDJSON_HEADERS)).json
    assert recording["name"] == "1 fault, 1 election"
    page = await site.get(f"/recordings/{recording['id']}/")
    assert "1 fault, 1 election</h1>" in " ".join(page.text.split()).replace(" </h1>", "</h1>")
    await site.sign_in()
    renamed = await site.form(f"/recordings/{recording['id']}/rename/", name="Leader+dies%0A%3Cb%3E")
    assert renamed.headers["location"] == f"/recordings/{recording['id']}/"
    assert "Leader dies &lt;b&gt;" in (await site.get("/recordings/")).text
    body = json.dumps({"name": ""}).encode()
    answer = await site.request(
        "PATCH", f"/api/recordings/{recording['id']}/", body, {"content-type": "application/json"}
    )
    assert answer.json["name"] == "1 fault, 1 election"
    for invalid_body in ({"name": 5}, {"name": "x" * 81}, {}, {"title": "x"}):
        body = json.dumps(invalid_body).encode()
        path = f"/api/recordings/{recording['id']}/"
        assert (await site.request("PATCH", path, body, {"content-type": "application/json"})).status == 400


async def test_playback_starts_where_something_is_visible(site: Site) -> None:
    """Playback starts a second before the first fault, or else when all nodes have reported.

    In these traces, all nodes have reported after 9 ms, and the fault comes after a minute.
    """
    header = json.loads(TRACE.splitlines()[0])
    start_us = header["t0"]
    node_up_events = [
        {"k": "node.up", "n": node, "ts": start_us + 1_000 * node, "q": node} for node in range(1, 10)
    ]
    fault = {"k": "node.fail", "n": 2, "ts": start_us + 60_000_000, "q": 10}
    recovery = {"k": "node.recover", "n": 2, "ts": start_us + 90_000_000, "q": 11}
    for trace_events, expected_offset_us in (
        ([*node_up_events, fault, recovery], 59_000_000),
        ([*node_up_events, recovery], 9_000),
        ([fault, recovery], 59_000_000),
    ):
        body = b"".join(json.dumps(line).encode() + b"\n" for line in (header, *trace_events))
        recording_id = (await site.post("/api/recordings/", body, headers=NDJSON_HEADERS)).json["id"]
        await site.get(f"/recordings/{recording_id}/")
        recording = (await site.get(f"/api/recordings/{recording_id}/")).json
        assert recording["opens"] == start_us + expected_offset_us


async def test_rename_or_delete_during_summarizing_is_not_undone(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import labels, recordings

    path = recordings.upload(io.BytesIO(TRACE))
    real_contents_of = labels.contents_of

    def summarize_after_rename(recording: Any) -> Any:
        labels.rename(path, "Mine")
        return real_contents_of(recording)

    monkeypatch.setattr(labels, "contents_of", summarize_after_rename)
    labels.contents(path)
    label = labels.read(path)
    assert label.name == "Mine" and label.contents is not None
    path.write_bytes(path.read_bytes() + gzip.compress(b"\n"))  # invalidates the cached summary

    def summarize_then_delete(recording: Any) -> Any:
        contents = real_contents_of(recording)
        assert recordings.remove(path.name.removesuffix(".ndjson.gz"))
        return contents

    monkeypatch.setattr(labels, "contents_of", summarize_then_delete)
    labels.contents(path)
    assert list(path.parent.iterdir()) == []


async def test_damaged_label_and_full_disk_do_not_prevent_reading(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A label is the file that holds a recording's name and its cached summary."""
    from bankweb.observatory import labels, recordings

    recording = (await site.post("/api/recordings/", TRACE, headers=NDJSON_HEADERS)).json
    path = recordings.find(recording["id"])
    assert path is not None
    labels.file_of(path).write_bytes(b"\x00{")

    def raise_disk_full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(labels, "replacing", raise_disk_full)
    assert labels.contents(path).faults == 1
    assert (await site.get(f"/recordings/{recording['id']}/")).status == 200
    await site.sign_in()
    await site.form(f"/recordings/{recording['id']}/rename/", name="x")
    assert "Not renamed: the name could not be written" in (await site.get("/recordings/", token=None)).text
