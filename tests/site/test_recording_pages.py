"""The pages for recordings: the list, the replay of one recording, and links to a moment in it."""

import json
from pathlib import Path
from typing import Any

from bankweb.observatory.labels import Label
from bankweb.observatory.recording_pages import drawn_as_hit
from consensus.course.judge.marks import Lost, SetMarks
from consensus.course.judge.program import now_us
from consensus.course.judge.protocol import Reply, ResetAnswer, TransferAnswer
from consensus.course.judge.recording import SetRecording
from consensus.protocol.topology_file import generate
from consensus.trace.contents import FAULT_KINDS, Contents
from tests.site.fakes import Site

TRACE = (Path(__file__).parent.parent / "data" / "traces" / "failover.ndjson").read_bytes()


async def test_uploaded_recording_is_listed_and_replayed(site: Site, tmp_path: Path, settings: Any) -> None:
    settings.BANK_DATA = tmp_path / "data"
    empty_list_page = await site.get("/recordings/")
    assert "as soon as a node connects" in empty_list_page.text
    upload = await site.post("/api/recordings/", TRACE, headers={"content-type": "application/x-ndjson"})
    recording_info = upload.json
    # Without the files that cache its label, the site has to summarize the recording again.
    for label_file in (tmp_path / "data" / "recordings").glob("*.label"):
        label_file.unlink()
    default_name = (await site.get(f"/api/recordings/{recording_info['id']}/")).json["name"]
    assert default_name == "Run of a bank", "a recording without a label gets the default name"
    list_page = await site.get("/recordings/")
    assert f'href="/recordings/{recording_info["id"]}/">1 fault, 1 election</a>' in list_page.text
    assert list_page.text.count('<g data-state="down"') == 1, "its picture shows the node that was killed"
    assert list_page.text.count("<title>a fault</title>") == 1, "and its time line when"
    page = await site.get(f"/recordings/{recording_info['id']}/?t={recording_info['end']}")
    assert page.status == 200
    assert f'data-replay="/api/recordings/{recording_info["id"]}/"' in page.text
    body_tag = page.text.split("</head>")[1].split(">")[0]
    assert "data-live=" not in body_tag, "a replay does not connect to the live feed"
    noscript_html = page.text.split("<main")[1].split("<noscript>")[1].split("</noscript>")[0]
    assert f'href="/api/recordings/{recording_info["id"]}/download/"' in noscript_html
    assert (await site.get("/recordings/nothing/")).status == 404
    assert (await site.get(f"/recordings/{recording_info['id']}/?t=x")).status == 200


async def test_a_planned_restart_is_drawn_as_no_fault(site, tmp_path, settings):
    settings.BANK_DATA = tmp_path / "data"
    events = [json.loads(line) for line in TRACE.splitlines()]
    planned = {"k": "node.down", "why": "it restarts while a cluster is added", "planned": True}
    body = "".join(
        json.dumps(each | planned if each.get("k") in FAULT_KINDS else each) + "\n" for each in events
    )
    await site.post("/api/recordings/", body.encode(), headers={"content-type": "application/x-ndjson"})
    page = (await site.get("/recordings/")).text
    assert ">1 election</a>" in page and "<title>a fault</title>" not in page


async def test_cluster_page_shows_the_nodes_of_the_recording_not_the_live_ones(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    settings.BANK_DATA = tmp_path / "data"
    lines = TRACE.splitlines()
    header = json.loads(lines[0])
    header["src"] = "sim"
    header["topology"]["clusters"] = [{"id": 1, "nodes": [1, 2, 3, 44], "first": 1, "last": 12}]
    body = b"\n".join([json.dumps(header).encode(), *lines[1:], b""])
    upload = await site.post("/api/recordings/", body, headers={"content-type": "application/x-ndjson"})
    page = await site.get(f"/?recording={upload.json['id']}&t=1")
    assert page.status == 200, page.text
    assert f'data-replay="/api/recordings/{upload.json["id"]}/"' in page.text
    assert 'data-node-row="44"' in page.text and 'data-node-row="5"' not in page.text
    assert "A simulated run" in page.text and "4 nodes in 1 cluster" in page.text
    for live_only_text in ('data-live="/ws', "Send a transfer", "Ambient traffic", "/nodes/44/fail/"):
        assert live_only_text not in page.text, live_only_text
    assert (await site.get("/?recording=nothing")).status == 404


async def test_list_page_saves_the_live_run_and_deletes_only_saved_recordings(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path / "data"
    await live_feed().record()
    await live_feed().close()
    await site.sign_in()
    save_answer = await site.form(f"/recordings/{live_feed().run}/save/")
    assert (save_answer.status, save_answer.headers["location"]) == (302, "/recordings/")
    list_page = await site.get("/recordings/", token=None)
    assert "it stays until it is deleted" in list_page.text
    live_id, saved_id = (row.split('"')[0] for row in list_page.text.split('data-row="')[1:])
    assert live_id == live_feed().run
    assert f'action="/recordings/{live_feed().run}/save/"' in list_page.text
    await site.form(f"/recordings/{saved_id}/delete/")
    after = (await site.get("/recordings/", token=None)).text
    assert saved_id not in after and "” is deleted." in after
    await site.form(f"/recordings/{live_feed().run}/delete/")
    assert "the site deletes old runs itself" in (await site.get("/recordings/", token=None)).text
    assert (await site.get(f"/recordings/{saved_id}/save/", token=None)).status == 405


async def test_recording_of_a_judged_test_set_is_imported_without_node_events(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    """The judge grades another bank program on a test set. This program reports no node events."""
    settings.BANK_DATA = tmp_path / "data"
    marks = SetMarks(3, "", 10, lost=[Lost("command 2", "(1, 2, 3)", "committed", "aborted")])
    recording = SetRecording("./my-bank", generate(3, 3), range(1, 10), marks)
    recording.on_answer("reset", {}, now_us(), Reply(ResetAnswer()))
    recording.on_answer(
        "transfer", {"from": 1, "to": 9000, "amount": 3}, now_us(), Reply(TransferAnswer("aborted"))
    )
    recording.write(tmp_path / "set-3.ndjson.gz")
    upload = await site.post(
        "/api/recordings/",
        (tmp_path / "set-3.ndjson.gz").read_bytes(),
        headers={"content-type": "application/gzip"},
    )
    assert (upload.status, upload.json["name"], upload.json["src"]) == (200, "Set 3 of my-bank", "judged")
    page = await site.get(f"/recordings/{upload.json['id']}/")
    assert page.status == 200 and 'data-page="judged"' in page.text
    path = f"/api/recordings/{upload.json['id']}"
    (row,) = (await site.get(f"{path}/transactions")).json["transactions"]
    assert (row["from"], row["to"], row["amt"], row["outcome"]) == (1, 9000, 3, "aborted")
    steps_answer = await site.get(f"{path}/transactions/{row['id']}")
    assert steps_answer.status == 200, steps_answer.text
    assert (await site.get(f"/?recording={upload.json['id']}")).status == 200
    for export_format in ("page", "chrome", "shiviz", "shell", "rest", "testset"):
        assert (await site.get(f"{path}/export?format={export_format}")).status == 200, export_format


async def test_message_trace_of_another_program_is_imported(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    settings.BANK_DATA = tmp_path / "data"
    trace = (Path(__file__).parent.parent / "data" / "traces" / "named.ndjson").read_bytes()
    upload = await site.post("/api/recordings/", trace, headers={"content-type": "application/x-ndjson"})
    assert upload.status == 200, upload.text
    page = await site.get(f"/recordings/{upload.json['id']}/")
    assert page.status == 200 and 'data-view="messages"' in page.text and 'data-view="log"' not in page.text
    path = f"/api/recordings/{upload.json['id']}"
    for export_format in ("page", "chrome", "shiviz"):
        assert (await site.get(f"{path}/export?format={export_format}")).status == 200, export_format


def test_a_shown_name_has_no_id_and_no_count_that_a_simulation_would_get_wrong() -> None:
    from bankweb.observatory.templatetags.words import without_ids

    titles = ["Redistribution 775fdb51", "Redistribution 0123abcd"]
    assert without_ids(Contents(0, titles, faults=2).name) == "Redistribution, 2 faults"
    assert without_ids("Benchmark 20261227") == "Benchmark 20261227"
    assert Contents(0, faults=50, elections=22, seed=1).name == "Simulated run, seed 1, 22 elections"


def test_picture_of_many_faults_is_neither_healthy_nor_dead() -> None:
    clusters = [[1, 2, 3], [4, 5, 6], [7, 8, 9]]
    assert drawn_as_hit(Label(clusters=clusters, hit=[1, 2])) == [1, 2]
    assert drawn_as_hit(Label(clusters=clusters, hit=[2, 3, 7, 8, 9])) == [2, 7]
