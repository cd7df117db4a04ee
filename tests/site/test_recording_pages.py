"""Pages of recordings: the list, one on view, a link to a moment."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from consensus.course.judge.marks import Lost, SetMarks
from consensus.course.judge.protocol import Reply, ResetAnswer, TransferAnswer
from consensus.course.judge.recording import SetRecording
from consensus.course.judge.witness import now_us
from consensus.protocol.topology_file import generate
from tests.site.fakes import Site

TRACE = (Path(__file__).parent.parent / "data" / "traces" / "failover.ndjson").read_bytes()


async def test_a_recording_is_listed_and_played(site: Site, tmp_path: Path, settings: Any) -> None:
    settings.BANK_DATA = tmp_path / "data"
    empty = await site.get("/recordings/")
    assert "as soon as a node connects" in empty.text
    sent = await site.post("/api/recordings/", TRACE, headers={"content-type": "application/x-ndjson"})
    told = sent.json
    for label in (tmp_path / "data" / "recordings").glob("*.label"):
        label.unlink()
    nameless = (await site.get(f"/api/recordings/{told['id']}/")).json["name"]
    assert nameless == "Run of a bank", "the list summarizes its contents again"
    listed = await site.get("/recordings/")
    assert f'href="/recordings/{told["id"]}/">1 fault, 1 election</a>' in listed.text
    assert '<th scope="col">Actions</th>' in listed.text
    page = await site.get(f"/recordings/{told['id']}/?t={told['end']}")
    assert page.status == 200
    assert f'data-replay="/api/recordings/{told["id"]}/"' in page.text
    assert "data-live=" not in page.text.split("</head>")[1].split(">")[0], "nothing live on it"
    without_script = page.text.split("<main")[1].split("<noscript>")[1].split("</noscript>")[0]
    assert f'href="/api/recordings/{told["id"]}/download/"' in without_script
    assert (await site.get("/recordings/nothing/")).status == 404
    assert (await site.get(f"/recordings/{told['id']}/?t=x")).status == 200


async def test_the_cluster_page_shows_a_recording_with_its_own_nodes(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    settings.BANK_DATA = tmp_path / "data"
    lines = TRACE.splitlines()
    head = json.loads(lines[0])
    head["src"] = "sim"
    head["topology"]["clusters"] = [{"id": 1, "nodes": [1, 2, 3, 44], "first": 1, "last": 12}]
    body = b"\n".join([json.dumps(head).encode(), *lines[1:], b""])
    sent = await site.post("/api/recordings/", body, headers={"content-type": "application/x-ndjson"})
    page = await site.get(f"/?recording={sent.json['id']}&t=1")
    assert page.status == 200, page.text
    assert f'data-replay="/api/recordings/{sent.json["id"]}/"' in page.text
    assert 'data-node="44"' in page.text and 'data-node="5"' not in page.text
    assert "SIM" in page.text and "4 nodes in 1 cluster" in page.text
    for live_only in ('data-live="/ws', "Send transfer", "Ambient traffic", "/nodes/44/fail/"):
        assert live_only not in page.text, live_only
    assert (await site.get("/?recording=nothing")).status == 404


async def test_a_run_is_saved_and_a_saved_one_deleted_from_the_list(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path / "data"
    await live_feed().record()
    await live_feed().close()
    await site.sign_in()
    saved = await site.form(f"/recordings/{live_feed().run}/save/")
    assert (saved.status, saved.headers["location"]) == (302, "/recordings/")
    listed = await site.get("/recordings/", token=None)
    assert "it stays until it is deleted" in listed.text
    name = listed.text.split('data-row="')[1].split('"')[0]
    assert f'action="/recordings/{live_feed().run}/save/"' in listed.text
    await site.form(f"/recordings/{name}/delete/")
    assert f'data-row="{name}"' not in (await site.get("/recordings/", token=None)).text
    await site.form(f"/recordings/{live_feed().run}/delete/")
    assert "the site deletes old runs itself" in (await site.get("/recordings/", token=None)).text
    assert (await site.get(f"/recordings/{name}/save/", token=None)).status == 405


async def test_a_judged_set_is_imported_without_what_its_nodes_do_not_report(
    site: Site, tmp_path: Path, settings: Any
) -> None:
    settings.BANK_DATA = tmp_path / "data"
    marks = SetMarks(3, "", 10, lost=[Lost("command 2", "(1, 2, 3)", "committed", "aborted")])
    recording = SetRecording("./my-bank", generate(3, 3), range(1, 10), marks)
    recording.on_answer("reset", {}, now_us(), Reply(ResetAnswer()))
    recording.on_answer(
        "transfer", {"from": 1, "to": 9000, "amount": 3}, now_us(), Reply(TransferAnswer("aborted"))
    )
    recording.write(tmp_path / "set-3.ndjson.gz")
    sent = await site.post(
        "/api/recordings/",
        (tmp_path / "set-3.ndjson.gz").read_bytes(),
        headers={"content-type": "application/gzip"},
    )
    assert (sent.status, sent.json["name"], sent.json["src"]) == (200, "Set 3 of my-bank", "judged")
    page = await site.get(f"/recordings/{sent.json['id']}/")
    assert page.status == 200 and 'class="clusters is-judged"' in page.text
    path = f"/api/recordings/{sent.json['id']}"
    (row,) = (await site.get(f"{path}/transactions")).json["transactions"]
    assert (row["from"], row["to"], row["amt"], row["outcome"]) == (1, 9000, 3, "aborted")
    steps = await site.get(f"{path}/transactions/{row['id']}")
    assert steps.status == 200, steps.text
    assert (await site.get(f"/?recording={sent.json['id']}")).status == 200
    for form in ("page", "chrome", "shiviz", "shell", "rest", "testset"):
        assert (await site.get(f"{path}/export?format={form}")).status == 200, form


async def test_messages_of_another_program_are_imported(site: Site, tmp_path: Path, settings: Any) -> None:
    settings.BANK_DATA = tmp_path / "data"
    trace = (Path(__file__).parent.parent / "data" / "traces" / "named.ndjson").read_bytes()
    sent = await site.post("/api/recordings/", trace, headers={"content-type": "application/x-ndjson"})
    assert sent.status == 200, sent.text
    page = await site.get(f"/recordings/{sent.json['id']}/")
    assert page.status == 200 and 'data-panel="spacetime"' in page.text
    for form in ("page", "chrome", "shiviz"):
        assert (await site.get(f"/api/recordings/{sent.json['id']}/export?format={form}")).status == 200, form
