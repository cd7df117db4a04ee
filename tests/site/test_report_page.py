"""Creating a report on an uploaded CSV file of test sets, over REST and from the web page.

A short script replaces the real report command.
"""

import sys
from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest
from django.template.loader import render_to_string

from bankweb.lab import reports
from consensus.course.testset.report import CommandResult
from tests.site.fakes import Answer, Site, until

# Prints a report with one case. The case echoes the arguments ("told") and the file's text ("content").
FAKE_COMMAND = """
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
TEST_SETS_CSV = "Set Number,Transactions,Live Nodes\n1,(21),[n1]\n"


@pytest.fixture(autouse=True)
def use_fake_command(monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.lab.service import Lab

    real_options = Lab.options
    monkeypatch.setattr(
        Lab, "command", lambda self, row: [sys.executable, "-c", FAKE_COMMAND, *real_options(self, row)]
    )


async def wait_for_verdict(site: Site, verdict_id: int) -> Any:
    """Wait until the lab's job queue is empty, and return the job's record, which the API calls a verdict."""
    from bankweb.lab.service import lab

    await until(lambda: lab().running is None and not lab().waiting)
    return (await site.get(f"/api/verdicts/{verdict_id}/")).json


async def upload(site: Site, content: bytes, **fields: str) -> Answer:
    """POST the page's form with a file, as a browser does."""
    page = await site.get("/testsets/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    parts = b"".join(
        f'--x\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'.encode()
        for name, value in {**fields, "csrfmiddlewaretoken": csrf_token}.items()
    )
    parts += b'--x\r\nContent-Disposition: form-data; name="file"; filename="own.csv"\r\n\r\n' + content
    headers = {"content-type": "multipart/form-data; boundary=x"}
    return await site.request("POST", "/report/", parts + b"\r\n--x--\r\n", headers, token=None)


async def test_upload_reaches_the_command_and_can_be_reused(site: Site) -> None:
    request_body = {"kind": "report", "content": TEST_SETS_CSV, "name": "spring.csv", "accounts": 90}
    answer = await site.post("/api/verdicts/", request_body)
    assert answer.status == 200, answer.text
    assert answer.json["name"] == "the course's report form for spring.csv"
    verdict = await wait_for_verdict(site, answer.json["id"])
    assert verdict["result"]["file"] == "spring.csv"
    (case,) = verdict["result"]["cases"]
    assert case["content"] == TEST_SETS_CSV and case["told"][3:5] == ["--accounts", "90"]
    second_answer = await site.post("/api/verdicts/", {"kind": "report", **verdict["parameters"]})
    second_verdict = await wait_for_verdict(site, second_answer.json["id"])
    assert second_verdict["result"]["cases"][0]["content"] == TEST_SETS_CSV


@pytest.mark.parametrize(
    ("body", "field", "message"),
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
async def test_invalid_report_request_is_refused_without_creating_a_job(
    site: Site, body: dict[str, Any], field: str, message: str
) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "report", **body})
    assert (answer.status, answer.json["field"]) == (400, field)
    assert message in answer.json["detail"]
    assert (await site.get("/api/verdicts/")).json["results"] == []


async def test_page_locates_the_error_in_a_faulty_file_and_accepts_a_valid_one(site: Site) -> None:
    await site.sign_in()
    assert (await site.get("/report/", token=None)).headers["location"] == "/testsets/#report"
    refusal = await upload(site, b"Set Number,Transactions,Live Nodes\n1,(2,[n1]\n", accounts="")
    assert refusal.status == 422 and "line 2, column" in refusal.text
    redirect = await upload(site, TEST_SETS_CSV.encode("utf-16"), accounts="90")
    assert redirect.status == 302
    verdict_id = int(redirect.headers["location"].strip("/").split("/")[-1])
    verdict = await wait_for_verdict(site, verdict_id)
    assert verdict["parameters"]["name"] == "own.csv" and verdict["parameters"]["accounts"] == 90
    page = await site.get(f"/lab/{verdict_id}/", token=None)
    assert "1 of 1 cases end as the course requires" in page.text
    download = await site.get(f"/api/verdicts/{verdict_id}/report.json")
    assert download.json == verdict["result"]
    assert f"report-{verdict_id}.json" in download.headers["content-disposition"]


def test_cases_are_built_from_the_progress_until_there_is_a_result() -> None:
    progress = {
        "over": [{"case": 2, "ok": False, "seconds": 3.5}],
        "running": [{"case": 1, "title": "", "since": 0.0}],
    }
    cases = reports.cases(progress, None)
    assert [case.state for case in cases[:3]] == ["running", "not ok", "waits"] and len(cases) == 15
    assert cases[1].seconds == 3.5 and cases[2].seconds is None
    result = {"cases": [{"case": 4, "title": "Four", "ok": True, "wrong": [], "seconds": 1.0}]}
    assert [(case.number, case.title) for case in reports.cases(progress, result)] == [(4, "Four")]


def test_a_case_is_drawn_with_its_bank_as_it_began_or_with_its_load() -> None:
    commands = [
        CommandResult(text, None, kind, "ok").to_json()
        for text, kind in (("F(n2)", "fail"), ("R(n6)", "recover"))
    ]
    commands += [CommandResult("(1, 2, 3)", None, "transfer", "committed").to_json()] * 2
    ran = {"ok": True, "seconds": 1.0, "bank": "2 clusters of 3"}
    of_set = {**ran, "case": 1, "sets": [{"live": [1, 2, 3, 4, 6], "commands": commands}]}
    first, second = reports.cases(
        {}, {"cases": [of_set, {**ran, "case": 11, "benches": [{"throughput_tps": 1234.4}]}]}
    )
    assert [step.words for step in first.steps] == ["n2 fails", "n6 is back", "2 committed"]
    assert (second.found, second.steps) == ("1,234 a second", ())
    assert (first.bank, first.shares) == ((2, 3, {5}), ())
    assert (second.bank, [share.percent for share in second.shares]) == (None, [64, 16, 20])


def test_built_in_cases_are_drawn_from_their_file_before_they_run() -> None:
    cases = reports.cases({}, None, is_built_in=True)
    assert all(case.subject and (case.steps or case.shares) for case in cases)
    assert cases[1].bank == (3, 3, {2, 5, 8}) and cases[14].bank[:2] == (5, 5)
    stills = {case.number: case.still for case in cases}
    assert (stills[2].command.accounts, set(stills[2].down)) == ((4214, 4215), {2, 5, 6, 8})
    assert set(stills[3].down) == {7}, "n8 is back by then"
    assert stills[15].clusters == [(1, [(1, 2, 3, 4, 5)]), (2, [(6, 7, 8, 9, 10)])]
    words = ", ".join(step.words for step in cases[1].steps)
    assert words == "2 transfers, n6 fails, 2 transfers, n3 fails, 1 transfer"


@pytest.mark.parametrize(
    ("body", "is_named"), [({}, True), ({"content": TEST_SETS_CSV}, False), ({"accounts": 90}, False)]
)
async def test_other_sets_are_not_named_like_the_built_in_ones(
    site: Site, body: dict, is_named: bool
) -> None:
    run = (await site.post("/api/verdicts/", {"kind": "report", **body})).json["id"]
    await wait_for_verdict(site, run)
    await site.sign_in()
    for path in (f"/lab/{run}/", "/testsets/"):
        assert (f"1. {reports.SUBJECTS[1]}" in (await site.get(path, token=None)).text) == is_named


def test_a_result_does_not_show_the_plan_of_a_case_that_never_ran() -> None:
    failed = {"case": 2, "ok": False, "seconds": 1.0, "wrong": ["no bank"], "sets": []}
    (case,) = reports.cases({}, {"cases": [failed]}, is_built_in=True)
    assert (case.bank, case.steps, case.wrong) == (None, (), ["no bank"])


def cells_of(case: reports.CaseState, *names: str) -> dict[int, list[Any]]:
    return {account: [attrgetter(*names)(cell) for cell in cells] for account, cells in case.lines}


def test_a_blank_case_has_what_the_rules_require_of_each_replica() -> None:
    cases = {case.number: case for case in reports.cases({}, None, is_built_in=True)}
    assert cells_of(cases[5], "node", "required") == {
        0: [(0, "it commits")],
        1910: [(1, 8), (2, 10), (3, 8)],  # n2 and n8 are down
        7510: [(7, 12), (8, 10), (9, 12)],
    }
    assert [cells_of(cases[number], "required")[0] for number in (2, 4)] == [
        ["it does not commit"],
        ["it aborts"],
    ]
    assert len(cases[15].lines[1].cells) == 5
    assert {cell.found for case in cases.values() for line in case.lines for cell in line.cells} == {None}


def test_a_case_is_filled_with_what_came_also_if_that_is_wrong() -> None:
    outcomes = ("committed", "committed", "aborted", "unknown")
    rows = [CommandResult("", None, "transfer", outcome).to_json() for outcome in outcomes]
    balances = {"4312": {"4": 6, "5": 0, "6": 6}, "4314": {"4": 10, "5": 10}}
    ran = {"case": 4, "ok": False, "seconds": 1.0, "sets": [{"commands": rows, "balances": balances}]}
    (case,) = reports.cases({}, {"cases": [ran]}, is_built_in=True)
    assert cells_of(case, "found", "is_right") == {
        0: [("aborted", True)],
        4312: [(6, True), (0, False), (6, True)],
        4314: [(10, True), (10, True), (None, False)],
    }
    assert case.still is None, "it may not have gone as it is drawn"
    page = render_to_string("partials/report_cases.html", {"cases": [case]})
    assert [page.count(f'data-kind="{kind}"') for kind in ("good", "bad", "open")] == [4, 1, 1]
    assert "10 <small>on n4 n5</small>" in page, "replicas that agree are one cell"


def steps_of(*commands: tuple[str, str, str, str]) -> list[str]:
    rows = [CommandResult(text, None, kind, outcome).to_json() for text, kind, outcome, _ in commands]
    case = {"case": 1, "ok": True, "seconds": 1.0, "sets": [{"commands": rows}]}
    case["reasons"] = {"commands": [reason for *_, reason in commands]}
    return [step.words for step in reports.cases({}, {"cases": [case]})[0].steps]


def test_a_case_tells_in_order_when_nodes_failed_and_why_transfers_did_not_commit() -> None:
    paid = ("(1, 2, 3)", "transfer", "committed", "")
    stuck = ("(1, 2, 3)", "transfer", "unknown", "cluster 1 had no majority: only n1 of n1, n2 took part")
    read, fault = ("(1)", "read", "ok", ""), ("F(n2)", "fail", "ok", "")
    refused_fault = ("F(n99)", "fail", "refused", "the bank has no such node")
    assert steps_of(paid, read, refused_fault, paid, fault, stuck, stuck) == [
        "2 committed",
        "n2 fails",
        "2 unanswered: cluster 1 had no majority",
    ]
    spelled = [(text, "fail", "ok", "") for text in ("LF", "fail node 12", "F(n1-n2)", "F(n1-n2)")]
    assert steps_of(*spelled) == ["the leader fails", "n12 fails", "F(n1-n2)"]
    assert steps_of(*[paid, fault] * 10)[-2:] == ["n2 fails", "and 12 more"]


async def test_only_the_newest_files_are_kept(
    settings: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings.BANK_DATA = tmp_path
    monkeypatch.setattr(reports, "FILES_KEPT", 2)
    for account in range(1, 5):
        await reports.store_upload(TEST_SETS_CSV.replace("21", str(account)).encode(), "")
    assert len(list((tmp_path / "lab" / "reports").iterdir())) == 2
