"""The REST API for recordings: the live recording that is always on, saved copies, and uploads.

A recording is a header followed by events. The state that pages show is computed by *folding* the events, and
a *keyframe* is a snapshot of that state. In an event, "k" is the kind, "n" the node, "ts" the timestamp and
"q" the sequence number.
"""

import gzip
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.trace.fold import begin, fold_all
from tests.site.fakes import FakeWorker, Site

TRACE = (Path(__file__).parent.parent / "data" / "traces" / "failover.ndjson").read_bytes()
type Workers = dict[int, FakeWorker]


@pytest.fixture
async def live_id(site: Site, tmp_path: Path, settings: Any) -> AsyncIterator[str]:
    """Start the live recording in a temporary data folder, and yield its id."""
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path / "data"
    feed = live_feed()
    await feed.record()
    yield feed.run
    await feed.close()


async def test_seek_returns_the_state_that_the_live_feed_had_at_that_time(site: Site, live_id: str) -> None:
    from bankweb.observatory.live import live_feed

    feed = live_feed()
    states = []
    for number in range(1, 30):
        feed.on_event(
            {"k": "node.down" if number % 2 else "node.up", "n": 1 + number % 6, "ts": 10**16 + number}
        )
        states.append(feed.state)
    await feed.close()  # writes the queued events to disk
    for state in states:
        seek_result = (await site.get(f"/api/recordings/{live_id}/state?t={state['ts']}")).json
        assert seek_result["state"] == json.loads(json.dumps(state))
    first_page = (await site.get(f"/api/recordings/{live_id}/events?kinds=node.down&limit=4")).json
    assert [event["k"] for event in first_page["events"]] == ["node.down"] * 4
    second_page = (
        await site.get(f"/api/recordings/{live_id}/events?after={first_page['next']}&kinds=node.down")
    ).json
    assert len(second_page["events"]) == 11 and second_page["next"] is None


async def test_slow_disk_causes_a_gap_but_the_state_after_it_is_correct(
    site: Site, live_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import always_on
    from bankweb.observatory.live import live_feed

    feed = live_feed()
    await feed.close()
    monkeypatch.setattr(always_on, "QUEUE_BATCHES_MAX", 3)
    feed.recording = slow_recorder = always_on.AlwaysOn({**feed.header, "run": "live-slow"})
    # The recorder has not begun to write, so its queue holds three events and drops the other four.
    for number in range(1, 8):
        feed.on_event({"k": "node.down", "n": 1 if number < 4 else 2, "ts": 10**16 + number})
    last_dropped_sequence = feed.state["q"]
    slow_recorder._queue.get_nowait(), slow_recorder._queue.get_nowait()  # make room in the queue
    feed.on_event({"k": "node.up", "n": 1, "ts": 10**16 + 20})
    slow_recorder.begin(feed.state)
    await feed.close()
    gaps = (await site.get("/api/recordings/live-slow/events?kinds=gap")).json["events"]
    assert [(gap["from"], gap["to"]) for gap in gaps] == [(last_dropped_sequence - 3, last_dropped_sequence)]
    state = (await site.get("/api/recordings/live-slow/state")).json["state"]
    assert state["nodes"]["2"]["up"] == "down", "the keyframe after the gap covers the dropped events"
    assert state == json.loads(json.dumps(feed.state))


async def test_recording_is_uploaded_downloaded_uploaded_again_and_deleted(site: Site, live_id: str) -> None:
    upload = await site.post("/api/recordings/", TRACE, headers={"content-type": "application/x-ndjson"})
    assert upload.status == 200, upload.text
    recording_id = upload.json["id"]
    download = await site.get(f"/api/recordings/{recording_id}/download/")
    header, *events = [json.loads(line) for line in TRACE.splitlines()]
    lines = [json.loads(line) for line in gzip.decompress(download.body).splitlines()]
    assert lines == [header, *events]
    second_upload = await site.post(
        "/api/recordings/", download.body, headers={"content-type": "application/gzip"}
    )
    assert second_upload.json["id"] != recording_id and second_upload.json["last"] == events[-1]["q"]
    state = (await site.get(f"/api/recordings/{recording_id}/state")).json["state"]
    assert state == fold_all(begin(header), events)
    recordings = (await site.get("/api/recordings/")).json["results"]
    assert {recording_id, second_upload.json["id"]} <= {row["id"] for row in recordings}
    assert (await site.request("DELETE", f"/api/recordings/{recording_id}/")).status == 200
    assert (await site.get(f"/api/recordings/{recording_id}/")).status == 404


async def test_live_recording_can_be_saved_but_not_deleted(site: Site, live_id: str) -> None:
    from bankweb.observatory.live import live_feed

    live_feed().on_event({"k": "mark", "text": "here"})
    await live_feed().close()
    saved_copy = (await site.post("/api/recordings/", {"id": live_id})).json
    assert saved_copy["saved"] and saved_copy["run"] == live_id
    events = (await site.get(f"/api/recordings/{saved_copy['id']}/events")).json["events"]
    assert [event["text"] for event in events if event["k"] == "mark"] == ["here"]
    assert (await site.request("DELETE", f"/api/recordings/{live_id}/")).status == 409


async def test_invalid_upload_is_refused_with_line_and_field(site: Site, live_id: str) -> None:
    lines = TRACE.splitlines()
    error_by_body = {
        b"": "the file is empty",
        b'{"v":2}': "line 1: v: must be 1; a newer release has written this recording",
        lines[0] + b"\n{": "line 2: not JSON",
        lines[0] + b'\n{"k":"node.up","q":1,"ts":1}': "line 2: n: missing in node.up",
        lines[0] + b"\n" + lines[1] + b"\n" + lines[1]: "line 3: q: must be an integer above 1",
        gzip.compress(TRACE)[:-30]: "the file cannot be read",
    }
    for body, expected_error in error_by_body.items():
        upload = await site.post("/api/recordings/", body, headers={"content-type": "application/gzip"})
        assert (upload.status, expected_error in upload.json["detail"]) == (400, True), upload.json
    for unknown_id in ("..", "nothing", "a%2F..%2Fb"):
        assert (await site.get(f"/api/recordings/{unknown_id}/state")).status == 404


async def test_upload_may_exceed_the_normal_body_limit_but_not_the_upload_limit(
    site: Site, live_id: str, settings: Any
) -> None:
    settings.BODY_BYTES_MAX = settings.FILE_UPLOAD_MAX_MEMORY_SIZE = 4_000
    settings.DATA_UPLOAD_MAX_MEMORY_SIZE = 4_000
    assert len(TRACE) > 4_000
    ndjson_headers = {"content-type": "application/x-ndjson"}
    upload = await site.post("/api/recordings/", TRACE, headers=ndjson_headers)
    assert upload.status == 200, upload.text
    download = await site.get(f"/api/recordings/{upload.json['id']}/download/")
    assert [json.loads(line) for line in gzip.decompress(download.body).splitlines()][1:] == [
        json.loads(line) for line in TRACE.splitlines()[1:]
    ]
    batch_answer = await site.post("/api/transactions/batch/", b" " * 20_000)
    assert batch_answer.status == 413
    settings.UPLOAD_BYTES_MAX = 20_000
    oversized_upload = await site.post("/api/recordings/", TRACE + b"\n" * 20_000, headers=ndjson_headers)
    assert (oversized_upload.status, oversized_upload.json["detail"]) == (413, "a body may have 20000 bytes")


async def test_refused_upload_leaves_no_files_behind(
    site: Site, live_id: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import recordings

    ndjson_headers = {"content-type": "application/x-ndjson"}
    assert (await site.post("/api/recordings/", TRACE[:-40] + b"\n", headers=ndjson_headers)).status == 400
    monkeypatch.setattr(recordings, "SAVED_BYTES_MAX", 100)
    over_quota_upload = await site.post("/api/recordings/", TRACE, headers=ndjson_headers)
    assert (over_quota_upload.status, "delete some first" in over_quota_upload.json["detail"]) == (409, True)
    assert [path.name for path in (tmp_path / "data" / "recordings").iterdir()] == [live_id]


async def test_time_span_of_an_unchanged_recording_is_read_only_once(
    site: Site, live_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.live import live_feed
    from consensus.trace.reader import Recording

    span_reads: list[int] = []
    original_span = Recording.span
    monkeypatch.setattr(Recording, "span", lambda self: span_reads.append(1) or original_span(self))
    live_feed().on_event({"k": "mark", "text": "one"})
    await live_feed().close()
    first_description = (await site.get(f"/api/recordings/{live_id}/")).json
    assert (await site.get(f"/api/recordings/{live_id}/")).json == first_description
    assert len(span_reads) == 1
    upload = await site.post("/api/recordings/", TRACE, headers={"content-type": "application/x-ndjson"})
    assert {row["id"] for row in (await site.get("/api/recordings/")).json["results"]} == {
        live_id,
        upload.json["id"],
    }
    assert len(span_reads) == 2


async def test_time_range_is_exported_in_the_formats_of_other_programs(site: Site, live_id: str) -> None:
    ndjson_headers = {"content-type": "application/x-ndjson"}
    lines = [json.loads(line) for line in TRACE.splitlines()]
    # 6b656570 is "keep" in hex. This prefix marks the transactions that nodes trace in full.
    prefixed_lines = [{**line, "tx": f"6b656570-{line['tx']}"} if "tx" in line else line for line in lines]
    body = b"\n".join(map(_json_bytes, prefixed_lines))
    recording_id = (await site.post("/api/recordings/", body, headers=ndjson_headers)).json["id"]
    export_url = f"/api/recordings/{recording_id}/export"
    chrome_export = await site.get(export_url)
    assert chrome_export.headers["content-disposition"] == f'attachment; filename="{recording_id}.trace.json"'
    all_events = chrome_export.json["traceEvents"]
    middle_ts = (lines[1]["ts"] + lines[-1]["ts"]) // 2
    later_events = (await site.get(f"{export_url}?from={middle_ts}")).json["traceEvents"]
    assert 0 < len(later_events) < len(all_events)
    leader_names = [row["name"] for row in later_events if row.get("cat") == "leader"]
    assert leader_names, "the export includes a leader that was elected before the range began"
    shell_export = await site.get(f"{export_url}?format=shell&to={lines[-1]['ts']}")
    submit_events = [line for line in lines if line.get("k") == "tx.submit"]
    send_commands = [line for line in shell_export.text.splitlines() if line.startswith("send ")]
    assert len(send_commands) == len(submit_events) > 0
    assert (await site.get(f"{export_url}?format=shiviz")).text.count("\n") > 10
    assert (await site.get(f"{export_url}?format=testset")).text.startswith(
        "Set Number,Transactions,Live Nodes"
    )
    empty_export = await site.get(f"{export_url}?format=rest&to={lines[0]['t0'] - 1}")
    assert (empty_export.status, "nothing to copy" in empty_export.json["detail"]) == (409, True)
    assert (await site.get(f"{export_url}?format=pdf")).status == 400
    assert (await site.get("/api/recordings/nothing/export")).status == 404


def _json_bytes(value: object) -> bytes:
    return json.dumps(value).encode()


@pytest.mark.parametrize(("name", "status"), [({}, 400), ([], 400), (0, 400), (False, 400), ("", 404)])
async def test_saving_with_an_invalid_id_is_refused(site: Site, name: object, status: int) -> None:
    answer = await site.post("/api/recordings/", {"id": name})
    assert answer.status == status, answer.text


async def test_transactions_of_a_recording_are_paged_filtered_and_shown_with_steps(
    site: Site, live_id: str
) -> None:
    upload = await site.post("/api/recordings/", TRACE, headers={"content-type": "application/x-ndjson"})
    list_url = f"/api/recordings/{upload.json['id']}/transactions"
    full_list = (await site.get(list_url)).json
    assert [row["id"] for row in full_list["transactions"]] == ["aa-5", "aa-4", "aa-3", "aa-2", "aa-1"]
    assert (full_list["next"], full_list["left_out"]) == (None, 0)
    first_page = (await site.get(f"{list_url}?limit=2")).json
    second_page = (await site.get(f"{list_url}?limit=3&before={first_page['next']}")).json
    second_page_ids = [row["id"] for row in second_page["transactions"]]
    assert second_page_ids == ["aa-3", "aa-2", "aa-1"] and second_page["next"] is None
    aborted_rows = (await site.get(f"{list_url}?outcome=aborted")).json["transactions"]
    assert [(row["id"], row["why"]) for row in aborted_rows] == [("aa-4", "insufficient_funds")]
    account_rows = (await site.get(f"{list_url}?account=1001&ambient=false")).json["transactions"]
    assert [row["id"] for row in account_rows] == ["aa-4", "aa-1"]
    assert (await site.get(f"{list_url}?outcome=lost")).status == 400
    detail = (await site.get(f"{list_url}/aa-1")).json
    assert detail["clusters"] == [{"id": 1, "nodes": [1, 2, 3]}]
    assert [step["k"] for step in detail["steps"]] == ["tx.submit", *["tx.apply"] * 3, "tx.reply"]
    assert (detail["from"], detail["to"], detail["outcome"]) == (1001, 1101, "committed")
    # A prefix of an id does not match that transaction.
    assert (await site.get(f"{list_url}/aa")).status == 404
    assert (await site.get("/api/recordings/nothing/transactions")).status == 404


async def test_transaction_list_of_the_live_recording_grows(site: Site, live_id: str) -> None:
    from bankweb.observatory.live import live_feed

    list_url = f"/api/recordings/{live_id}/transactions"

    async def wait_for_rows(count: int) -> list[dict[str, Any]]:
        for _ in range(200):
            rows: list[dict[str, Any]] = (await site.get(list_url)).json["transactions"]
            if len(rows) == count:
                return rows
        raise AssertionError(rows)

    submit_event = {"k": "tx.submit", "n": 1, "inc": 1, "from": 1, "to": 2, "amt": 3}
    live_feed().on_event({**submit_event, "tx": "aa-1"})
    # Poll until the recorder's thread has created its file.
    for _ in range(200):
        if (await site.get(list_url)).status == 200:
            break
    (first_row,) = await wait_for_rows(1)
    assert (first_row["id"], first_row["outcome"]) == ("aa-1", "unknown")
    live_feed().on_event({"k": "tx.apply", "n": 1, "inc": 1, "tx": "aa-1", "s": 4, "outcome": "committed"})
    live_feed().on_event({**submit_event, "tx": "aa-2"})
    second_row, first_row = await wait_for_rows(2)
    assert (second_row["id"], first_row["outcome"]) == ("aa-2", "committed")
    assert [step["k"] for step in (await site.get(f"{list_url}/aa-1")).json["steps"]] == [
        "tx.submit",
        "tx.apply",
    ]
