"""A report on a file: over REST and on its page, with a stand-in for the command."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from bankweb.lab import reports
from tests.site.fakes import Answer, Site, until

SCRIPT = """
import json, sys, time
from pathlib import Path
told = sys.argv[1:]
file = Path(told[told.index("--file") + 1]).read_bytes() if "--file" in told else b""
content = file.decode("utf-8", "replace")
over = [{"case": 1, "ok": True, "seconds": 2.5}]
running = [{"case": 2, "title": "", "since": time.time()}]
told_so = {"case": 2, "ok": None, "done": 1, "of": 15, "over": over, "running": running}
print(json.dumps({"progress": told_so}), file=sys.stderr)
case = {"case": 1, "title": "One", "ok": True, "wrong": [], "inputs": [], "sets": [], "benches": []}
case |= {"reshard": None, "seconds": 2.5, "told": told, "content": content}
print(json.dumps({"file": "x", "cases": [case], "passed": 1, "commit": "abc", "machine": {}}))
"""
SETS = "Set Number,Transactions,Live Nodes\n1,(21),[n1]\n"


@pytest.fixture(autouse=True)
def commands(monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.lab.service import Lab

    real = Lab.options
    monkeypatch.setattr(Lab, "command", lambda self, row: [sys.executable, "-c", SCRIPT, *real(self, row)])


async def ended(site: Site, key: int) -> Any:
    from bankweb.lab.service import lab

    await until(lambda: lab().running is None and not lab().waiting)
    return (await site.get(f"/api/verdicts/{key}/")).json


async def upload(site: Site, content: bytes, **fields: str) -> Answer:
    """POST the page's form with a file, as a browser does."""
    page = await site.get("/report/", token=None)
    secret = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    parts = b"".join(
        f'--x\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'.encode()
        for name, value in {**fields, "csrfmiddlewaretoken": secret}.items()
    )
    parts += b'--x\r\nContent-Disposition: form-data; name="file"; filename="own.csv"\r\n\r\n' + content
    headers = {"content-type": "multipart/form-data; boundary=x"}
    return await site.request("POST", "/report/", parts + b"\r\n--x--\r\n", headers, token=None)


async def test_a_file_reaches_the_command_and_can_be_used_again(site: Site) -> None:
    sent = {"kind": "report", "content": SETS, "name": "spring.csv", "accounts": 90}
    answer = await site.post("/api/verdicts/", sent)
    assert answer.status == 200, answer.text
    assert answer.json["name"] == "the course's report form for spring.csv"
    body = await ended(site, answer.json["id"])
    assert body["result"]["file"] == "spring.csv"
    (case,) = body["result"]["cases"]
    assert case["content"] == SETS and case["told"][3:5] == ["--accounts", "90"]
    again = await site.post("/api/verdicts/", {"kind": "report", **body["parameters"]})
    assert (await ended(site, again.json["id"]))["result"]["cases"][0]["content"] == SETS


@pytest.mark.parametrize(
    ("body", "field", "said"),
    [
        ({"content": "Set Number,Transactions,Live Nodes\n1,(2,[n1]\n"}, "content", "line 2"),
        ({"content": ""}, "content", "the file is empty"),
        ({"upload": "../../secret"}, "upload", "no longer stored"),
        ({"upload": "0123456789abcdef"}, "upload", "no longer stored"),
        ({"name": "x.csv"}, "name", "can only be used with content"),
        ({"accounts": 3}, "accounts", "must be an integer 25..90000"),
        ({"seed": 1}, "seed", "cannot be used with kind report"),
    ],
)
async def test_what_cannot_be_reported_on_is_refused_before_anything_runs(
    site: Site, body: dict[str, Any], field: str, said: str
) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "report", **body})
    assert (answer.status, answer.json["field"]) == (400, field)
    assert said in answer.json["detail"]
    assert (await site.get("/api/verdicts/")).json["results"] == []


async def test_the_page_takes_a_file_and_shows_a_faulty_one_with_its_place(site: Site) -> None:
    await site.sign_in()
    refused = await upload(site, b"Set Number,Transactions,Live Nodes\n1,(2,[n1]\n", accounts="")
    assert refused.status == 422 and "line 2, column" in refused.text
    taken = await upload(site, SETS.encode("utf-16"), accounts="90")
    assert taken.status == 302
    key = int(taken.headers["location"].strip("/").split("/")[-1])
    body = await ended(site, key)
    assert body["parameters"]["name"] == "own.csv" and body["parameters"]["accounts"] == 90
    page = await site.get(f"/lab/{key}/", token=None)
    assert "1 of 1 cases meet the form's requirements" in page.text
    file = await site.get(f"/api/verdicts/{key}/report.json")
    assert file.json == body["result"] and f"report-{key}.json" in file.headers["content-disposition"]


def test_each_case_runs_waits_or_is_over() -> None:
    progress = {
        "over": [{"case": 2, "ok": False, "seconds": 3.5}],
        "running": [{"case": 1, "title": "", "since": 0.0}],
    }
    found = reports.cases(progress, None)
    assert [case.state for case in found[:3]] == ["running", "not ok", "waits"] and len(found) == 15
    assert found[1].seconds == 3.5 and found[2].seconds is None
    result = {"cases": [{"case": 4, "title": "Four", "ok": True, "wrong": [], "seconds": 1.0}]}
    assert [(case.number, case.title) for case in reports.cases(progress, result)] == [(4, "Four")]


async def test_only_the_newest_files_are_kept(
    settings: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings.BANK_DATA = tmp_path
    monkeypatch.setattr(reports, "FILES_KEPT", 2)
    for account in range(1, 5):
        await reports.store_upload(SETS.replace("21", str(account)).encode(), "")
    assert len(list((tmp_path / "lab" / "reports").iterdir())) == 2
