"""Recordings sent from the page: checked in the background, found again on the list, with a name."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.site.fakes import Answer, Site

TRACES = Path(__file__).parent.parent / "data" / "traces"
TRACE = (TRACES / "failover.ndjson").read_bytes()
PACKED = {"content-type": "application/x-ndjson"}


@pytest.fixture(autouse=True)
def empty(site: Site, tmp_path: Path, settings: Any) -> Iterator[None]:
    from bankweb.observatory.uploads import uploads

    settings.BANK_DATA = tmp_path / "data"
    uploads.cache_clear()
    yield
    uploads.cache_clear()


async def send(site: Site, body: bytes, name: str = "run.ndjson") -> str:
    answer = await site.post(f"/recordings/upload/?name={name}", body, headers=PACKED)
    assert answer.status == 200, answer.text
    return str(answer.json["key"])


async def over(site: Site) -> Answer:
    """The part of the page on uploads, once all are checked."""
    async with asyncio.timeout(10):
        while True:
            part = await site.get("/recordings/?part=uploads", headers={"hx-request": "true"})
            if "is being checked" not in part.text:
                return part
            await asyncio.sleep(0.01)


async def test_the_check_goes_on_without_its_page_and_is_found_again(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import recordings

    gate, real = threading.Event(), recordings.upload

    def slow(file: Any) -> Path:
        assert gate.wait(10)
        return real(file)

    monkeypatch.setattr(recordings, "upload", slow)
    key = await send(site, TRACE, "my%20run.ndjson")
    page = await site.get("/recordings/")
    assert f'data-upload-key="{key}"' in page.text and "my run.ndjson" in page.text
    assert "You can leave this page" in page.text and 'http-equiv="refresh"' in page.text
    gate.set()
    part = await over(site)
    assert part.headers["hx-trigger"] == "recordings-changed"
    name = part.text.split('data-recording="')[1].split('"')[0]
    listed = await site.get("/recordings/", headers={"hx-request": "true"})
    assert f'data-row="{name}"' in listed.text and "<html" not in listed.text


async def test_a_file_that_is_refused_says_why_on_the_page(site: Site) -> None:
    await send(site, TRACE.replace(b'"k":"paxos.leader"', b'"k":"paxos.ruler"', 1))
    part = await over(site)
    assert "was refused: line 3: k: unknown kind" in part.text
    assert "data-recording" not in part.text


async def test_a_file_that_the_disk_has_no_room_for_says_so(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import uploads

    def full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(uploads.shutil, "copyfileobj", full)
    await send(site, TRACE)
    assert "could not write it to its disk: No space left on device" in (await over(site)).text


async def test_only_some_files_are_checked_at_once(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.observatory import recordings, uploads

    gate, real = threading.Event(), recordings.upload
    monkeypatch.setattr(recordings, "upload", lambda file: (gate.wait(10), real(file))[1])
    for _ in range(uploads.CONCURRENT_CHECKS_MAX + 1):
        await send(site, TRACE)
    assert "files are being checked already" in (await site.get("/recordings/")).text
    gate.set()
    assert (await over(site)).text.count("data-recording=") == uploads.CONCURRENT_CHECKS_MAX


async def test_without_script_a_form_does_the_same(site: Site) -> None:
    await site.sign_in()
    page = await site.get("/recordings/", token=None)
    secret = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    parts = [
        b'Content-Disposition: form-data; name="csrfmiddlewaretoken"\r\n\r\n' + secret.encode(),
        b'Content-Disposition: form-data; name="file"; filename="a.ndjson"\r\n\r\n' + TRACE,
    ]
    body = b"".join(b"--edge\r\n" + part + b"\r\n" for part in parts) + b"--edge--\r\n"
    kind = {"content-type": "multipart/form-data; boundary=edge"}
    sent = await site.request("POST", "/recordings/upload/", body, kind, token=None)
    assert (sent.status, sent.headers["location"]) == (302, "/recordings/")
    assert "data-recording=" in (await over(site)).text


async def test_a_recording_has_the_name_of_what_it_holds_until_somebody_names_it(site: Site) -> None:
    told = (await site.post("/api/recordings/", TRACE, headers=PACKED)).json
    assert told["name"] == "1 fault, 1 election"
    page = await site.get(f"/recordings/{told['id']}/")
    assert "1 fault, 1 election</h1>" in " ".join(page.text.split()).replace(" </h1>", "</h1>")
    await site.sign_in()
    renamed = await site.form(f"/recordings/{told['id']}/rename/", name="Leader+dies%0A%3Cb%3E")
    assert renamed.headers["location"] == f"/recordings/{told['id']}/"
    assert "Leader dies &lt;b&gt;" in (await site.get("/recordings/")).text
    body = json.dumps({"name": ""}).encode()
    answer = await site.request(
        "PATCH", f"/api/recordings/{told['id']}/", body, {"content-type": "application/json"}
    )
    assert answer.json["name"] == "1 fault, 1 election"
    for wrong in ({"name": 5}, {"name": "x" * 81}, {}, {"title": "x"}):
        body = json.dumps(wrong).encode()
        path = f"/api/recordings/{told['id']}/"
        assert (await site.request("PATCH", path, body, {"content-type": "application/json"})).status == 400


async def test_a_recording_opens_where_something_can_be_seen(site: Site) -> None:
    """All nodes are known after 9 ms, the first of them fails after a minute."""
    head = json.loads(TRACE.splitlines()[0])
    start = head["t0"]
    events = [{"k": "node.up", "n": node, "ts": start + 1_000 * node, "q": node} for node in range(1, 10)]
    fault = {"k": "node.fail", "n": 2, "ts": start + 60_000_000, "q": 10}
    after = {"k": "node.recover", "n": 2, "ts": start + 90_000_000, "q": 11}
    for told, opens in (
        ([*events, fault, after], 59_000_000),
        ([*events, after], 9_000),
        ([fault, after], 59_000_000),
    ):
        body = b"".join(json.dumps(line).encode() + b"\n" for line in (head, *told))
        name = (await site.post("/api/recordings/", body, headers=PACKED)).json["id"]
        await site.get(f"/recordings/{name}/")
        assert (await site.get(f"/api/recordings/{name}/")).json["opens"] == start + opens


async def test_a_name_given_or_a_recording_deleted_during_its_summary_stays_so(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import labels, recordings

    path = recordings.upload(io.BytesIO(TRACE))
    real = labels.contents_of

    def interrupted(recording: Any) -> Any:
        meanwhile()
        return real(recording)

    monkeypatch.setattr(labels, "contents_of", interrupted)
    meanwhile = partial(labels.rename, path, "Mine")
    labels.contents(path)
    label = labels.read(path)
    assert label.name == "Mine" and label.contents is not None
    path.write_bytes(path.read_bytes() + gzip.compress(b"\n"))  # another stamp: it is summarized again

    def delete_after(recording: Any) -> Any:
        found = real(recording)
        assert recordings.remove(path.name.removesuffix(".ndjson.gz"))
        return found

    monkeypatch.setattr(labels, "contents_of", delete_after)
    labels.contents(path)
    assert list(path.parent.iterdir()) == []


async def test_a_damaged_label_and_a_full_disk_keep_nobody_from_reading(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import labels, recordings

    told = (await site.post("/api/recordings/", TRACE, headers=PACKED)).json
    path = recordings.find(told["id"])
    assert path is not None
    labels.file_of(path).write_bytes(b"\x00{")

    def full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(labels, "_write", full)
    assert labels.contents(path).faults == 1
    assert (await site.get(f"/recordings/{told['id']}/")).status == 200
    await site.sign_in()
    await site.form(f"/recordings/{told['id']}/rename/", name="x")
    assert "Not renamed: the name could not be written" in (await site.get("/recordings/", token=None)).text
