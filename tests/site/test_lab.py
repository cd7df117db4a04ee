"""The lab over REST, with a stand-in for the commands: parameters, progress, verdicts, what is kept."""

from __future__ import annotations

import asyncio
import datetime
import gzip
import re
import sys
from pathlib import Path
from typing import Any

import pytest

from bankweb.orchestration.experiments import BENCHMARK, Experiment, experiments
from consensus.scenarios.scenario import scenarios
from consensus.simulation.run import record
from consensus.simulation.scenarios import SCENARIOS
from tests.site.fakes import Site, until

TRACES = Path(__file__).parents[1] / "data" / "traces"
SCRIPT = """
import json, os, sys
from pathlib import Path
told = sys.argv[1:]
if told[0] == "verify":
    fault = {"at_s": 1.5, "kind": "kill", "what": "kill of n4", "node": 4, "phase": "begin", "operations": 70}
    print(json.dumps({"fault": fault}), file=sys.stderr)
    print(json.dumps({"verdict": "ok", "available": True, "told": told}))
elif told[0] == "scenario":
    if "--trace" in told:
        Path(told[told.index("--trace") + 1]).write_bytes(Path(TRACE).read_bytes())
    step = {"caption": "A step.", "told": "done", "ok": True, "over_us": 5, "at_s": 0.1}
    answers = []
    if "--steps" in told:
        choices = [{"value": "n2", "label": "node 2"}, {"value": "n3", "label": "node 3"}]
        asked = {"question": "Who <leads>?", "choices": choices}
        wait = {"step": 0, "of": 1, "caption": "A step.", "asked": asked}
        print(json.dumps({"waits": wait}), file=sys.stderr, flush=True)
        assert sys.stdin.readline() == "\\n"
        answers = [{"step": 0, "after": 0, **asked, "truth": "n2", "label": "node 2", "reason": "It won."}]
    print(json.dumps({"begins": "A step.", "at_us": 4}), file=sys.stderr)
    print(json.dumps({"step": step}), file=sys.stderr)
    held = os.environ.get("PAXOS_BANK_EXPERIMENT")
    result = {"ok": True, "steps": [step], "answers": answers, "proof": [], "told": told, "held": held}
    print(json.dumps(result))
elif told[0] == "report":
    print(json.dumps({"progress": {"case": 1, "ok": True, "done": 1, "of": 15}}), file=sys.stderr)
    case = {"case": 1, "title": "One <case>", "ok": True, "wrong": [], "inputs": [], "sets": []}
    case |= {"benches": [], "reshard": None, "seconds": 2.0}
    print(json.dumps({"cases": [case], "passed": 1, "commit": "abc", "machine": {"cores": 2}}))
else:
    seed = int(told[told.index("--seeds") + 1].split("..")[0])
    step = {"done": 1, "of": 1, "seed": seed, "failed": seed == 13, "committed": 100}
    print(json.dumps({"progress": step}), file=sys.stderr)
    if "--trace" in told and seed != 13:
        Path(told[told.index("--trace") + 1]).write_bytes(Path(TRACE).read_bytes())
    failures = [{"seed": 13, "invariant": "agreement", "schedule": []}] if seed == 13 else []
    print(json.dumps({"failures": failures, "told": told}))
    sys.exit(bool(failures))
"""


@pytest.fixture
def trace(tmp_path: Path) -> Path:
    """A short recording: the site reads and checks all of it after each run."""
    path = tmp_path / "run.ndjson.gz"
    path.write_bytes(gzip.compress((TRACES / "failover.ndjson").read_bytes()))
    return path


@pytest.fixture(autouse=True)
def commands(monkeypatch: pytest.MonkeyPatch, trace: Path) -> None:
    """The process that a run starts says what it was told."""
    from bankweb.lab.service import Lab

    script = f"TRACE = {str(trace)!r}\n{SCRIPT}"
    real = Lab.options
    monkeypatch.setattr(Lab, "command", lambda self, row: [sys.executable, "-c", script, *real(self, row)])


async def ended(site: Site, key: int) -> Any:
    from bankweb.lab.service import lab

    await until(lambda: lab().running is None and not lab().waiting)
    return (await site.get(f"/api/verdicts/{key}/")).json


@pytest.mark.long
async def test_a_single_simulated_run_is_recorded(site: Site, trace: Path) -> None:
    assert record(3, trace, steps=300, scenario="calm") is None
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3, "scenario": "calm"})
    assert answer.status == 200, answer.text
    assert answer.json["name"] == "calm, seed 3"
    body = await ended(site, answer.json["id"])
    assert (body["status"], body["verdict"], body["error"]) == ("done", "ok", None)
    assert body["progress"] == {"done": 1, "of": 1, "failed": [], "committed": 100}
    recording = (await site.get(f"/api/recordings/{body['recording']}/")).json
    assert (recording["src"], recording["saved"], recording["seed"]) == ("sim", True, 3)
    listed = (await site.get("/api/verdicts/?limit=1")).json["results"]
    assert [row["id"] for row in listed] == [body["id"]]


async def test_a_violation_is_a_verdict_and_no_failed_run(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 13, "last": 15})
    body = await ended(site, answer.json["id"])
    assert (body["status"], body["verdict"], body["recording"]) == ("done", "violation", None)
    assert body["progress"]["failed"] == [13]
    assert body["result"]["told"][:5] == ["simulate", "--seeds", "13..15", "--steps", "5000"]


async def test_a_run_without_its_recording_says_so(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 13})
    body = await ended(site, answer.json["id"])
    assert body["status"] == "failed" and body["error"].startswith("the run is over, but its recording")


async def test_a_schedule_reaches_the_command_as_a_file(site: Site) -> None:
    fault = {"at_us": 100_000, "kind": "crash_leader", "node": 1, "for_us": 300_000}
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3, "schedule": [fault]})
    body = await ended(site, answer.json["id"])
    assert "--schedule" in body["result"]["told"]
    assert body["parameters"]["schedule"] == [fault]


async def test_verify_tells_its_faults_while_it_runs(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "verify", "duration": 9, "faults": ["kill"]})
    body = await ended(site, answer.json["id"])
    assert (body["verdict"], body["progress"]["operations"]) == ("ok", 70)
    assert body["progress"]["faults"][0]["node"] == 4
    told = body["result"]["told"]
    assert told == [
        "verify",
        "--duration",
        "9",
        "--faults",
        "kill",
        "--clients",
        "12",
        "--seed",
        "1",
        *told[9:],
    ]
    page = await site.get(f"/lab/{body['id']}/", token=None)
    assert page.status == 302, "nobody is signed in"


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({}, "kind"),
        ({"kind": "wish"}, "kind"),
        ({"kind": "simulation", "seed": -1}, "seed"),
        ({"kind": "simulation", "seed": "7"}, "seed"),
        ({"kind": "simulation", "seed": 7, "last": 6}, "last"),
        ({"kind": "simulation", "last": 5_000}, "last"),
        ({"kind": "simulation", "scenario": "flood"}, "scenario"),
        ({"kind": "simulation", "scenario": ["flood"]}, "scenario"),
        ({"kind": "simulation", "scenario": {}}, "scenario"),
        ({"kind": "simulation", "last": 2, "schedule": []}, "schedule"),
        ({"kind": "simulation", "schedule": [{"kind": "crash"}]}, "schedule"),
        ({"kind": "simulation", "schedule": [{"at_us": 1, "kind": "flood"}]}, "schedule"),
        ({"kind": "simulation", "clients": 3}, "clients"),
        ({"kind": "verify", "duration": 4_000}, "duration"),
        ({"kind": "verify", "faults": []}, "faults"),
        ({"kind": "verify", "faults": ["flood"]}, "faults"),
        ({"kind": "verify", "scenario": next(iter(SCENARIOS))}, "scenario"),
    ],
)
async def test_what_cannot_be_run(site: Site, body: dict[str, Any], field: str) -> None:
    answer = await site.post("/api/verdicts/", body)
    assert (answer.status, answer.json["field"]) == (400, field)


async def test_a_verdict_that_is_not_there(site: Site) -> None:
    assert (await site.get("/api/verdicts/99/")).status == 404
    assert (await site.request("DELETE", "/api/verdicts/99/")).status == 404


async def test_a_scenario_is_run_and_listed_with_its_verdict(site: Site) -> None:
    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader"})
    assert (answer.status, answer.json["kind"]) == (200, "scenario"), answer.text
    body = await ended(site, answer.json["id"])
    assert (body["status"], body["verdict"]) == ("done", "ok")
    told = body["result"]["told"]
    assert (told[:3], told[4:]) == (["scenario", "kill-the-leader", "--trace"], ["--json", "--progress"])
    recording = (await site.get(f"/api/recordings/{body['recording']}/")).json
    assert recording["name"] == "Kill the leader", "its film is kept, under the title"
    assert [step["caption"] for step in body["progress"]["steps"]] == ["A step."]
    listed = {row["name"]: row for row in (await site.get("/api/scenarios/")).json["results"]}
    assert list(listed) == list(scenarios())
    assert listed["kill-the-leader"]["last"]["id"] == body["id"]
    assert listed["first-transfer"]["last"] is None


@pytest.mark.parametrize("name", [None, 5, "flood"])
async def test_a_scenario_that_is_none(site: Site, name: Any) -> None:
    answer = await site.post("/api/scenarios/", {"name": name})
    assert (answer.status, answer.json["field"]) == (400, "name")


async def test_a_report_is_filled_in_and_comes_as_a_file(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "report"})
    body = await ended(site, answer.json["id"])
    assert (body["verdict"], body["progress"]["of"]) == ("ok", 15)
    file = await site.get(f"/api/verdicts/{body['id']}/report.html")
    assert file.status == 200 and "One &lt;case&gt;" in file.text
    other = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3})
    await ended(site, other.json["id"])
    assert (await site.get(f"/api/verdicts/{other.json['id']}/report.html")).status == 409
    assert (await site.post("/api/verdicts/", {"kind": "report", "seed": 1})).status == 400


async def test_a_scenario_on_the_bank_on_show_has_it_to_itself(
    site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.lab.service import lab
    from bankweb.observatory.live import live_feed

    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "shown"})
    assert answer.status == 409
    assert "it needs 3 clusters of 3 nodes" in answer.json["detail"]
    for module in ("requests", "scenario_panel"):
        monkeypatch.setattr(f"bankweb.lab.{module}.misfit", lambda scenario, topology: "")
    benchmark = Experiment(BENCHMARK, "Benchmark stress", "/benchmarks/4/")
    experiments().reserve_or_refuse(benchmark)
    await site.sign_in()
    key = (await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "shown"})).json["id"]
    await until(lambda: experiments().waiting)
    assert [one.path for one in experiments().waiting] == [f"/lab/{key}/"]
    assert lab().running is None
    experiments().release_bank(benchmark)
    body = await ended(site, key)
    assert body["result"]["told"][2:4] == ["--bank", str(settings.BANK_DATA)]
    assert body["result"]["held"], "its process does not wait for the site that started it"
    assert body["recording"] == live_feed().run
    marks = [event["text"] for event in live_feed().state["feed"] if event["k"] == "mark"]
    assert marks == ["A step.", "→ done"]
    page = (await site.get(f"/lab/{key}/", token=None)).text
    assert 'value="shown"' in page, "the next card goes on with the same bank"
    assert experiments().holders == []


async def page_until(site: Site, path: str, words: str) -> str:
    """The page, once it says ``words``."""
    async with asyncio.timeout(10):
        while words not in (page := (await site.get(path, token=None)).text):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    return page


async def test_a_step_runs_upon_a_click_and_marks_what_a_visitor_answered(site: Site) -> None:
    await site.sign_in()
    begun = await site.form("/lab/scenarios/kill-the-leader/", bank="private")
    path = begun.headers["location"]
    key = int(path.strip("/").split("/")[-1])
    page = await page_until(site, path, "Who &lt;leads&gt;?")
    assert "It won" not in page
    late = await site.form(f"/lab/{key}/next/", step="3", answer="n3")
    assert late.status == 302, "another step than the one that waits"
    assert (await site.post(f"/api/verdicts/{key}/next/", {"step": 3})).status == 409
    assert (await site.post(f"/api/verdicts/{key}/next/", {"step": "0"})).status == 400
    seen = re.search(r"\?seen=(\d+)", page)
    assert seen is not None
    same = await site.get(f"/lab/{key}/panel/?seen={seen[1]}", token=None)
    assert same.status == 204, "nothing is new"
    await site.form(f"/lab/{key}/next/", step="0", answer="n3")
    body = await ended(site, key)
    assert (body["verdict"], body["parameters"]["by_step"]) == ("ok", True)
    page = (await site.get(path, token=None)).text
    assert ">wrong<" in page and "<em>node 3</em>" in page and "It won." in page
    assert "0 <small>of 1 answers right" in page


async def test_a_program_takes_steps_over_rest(site: Site) -> None:
    begun = await site.post("/api/scenarios/", {"name": "first-transfer", "by_step": True})
    address = f"/api/verdicts/{begun.json['id']}/"
    async with asyncio.timeout(10):
        while "waits" not in (await site.get(address)).json["progress"]:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    assert (await site.post(f"{address}next/", {"step": 0})).status == 200
    assert (await ended(site, begun.json["id"]))["verdict"] == "ok"
    assert (await site.post(f"{address}next/", {"step": 0})).status == 409
    assert (await site.post("/api/scenarios/", {"name": "first-transfer", "by_step": 1})).status == 400


async def test_a_queued_scenario_says_what_it_waits_for_and_how_long(site: Site) -> None:
    await site.sign_in()
    first = (await site.form("/lab/scenarios/kill-the-leader/", bank="private")).headers["location"]
    await page_until(site, first, "Who &lt;leads&gt;?")
    second = (await site.form("/lab/scenarios/first-transfer/", bank="private")).headers["location"]
    page = (await site.get(second, token=None)).text
    assert f'Its turn comes after <a href="{first}">Kill the leader</a>' in page
    assert "5 minutes pass without a click" in page
    assert '<meta http-equiv="refresh"' in page.partition("<noscript>")[2], "it goes on without a script"
    assert "unless you choose the live one" in (await site.get("/lab/", token=None)).text
    for path in (second, first):
        await site.form(f"{path}cancel/")


async def test_what_has_the_bank_can_be_stopped_from_the_queue(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.service import benchmarks
    from bankweb.lab.estimates import runs_ahead
    from bankweb.lab.models import Verdict

    progress = {"seconds": 400.0, "ended": 9, "of": None}
    row = Benchmark(pk=4, name="x", bank="shown", parameters={"duration": 600.0}, progress=progress)
    monkeypatch.setattr(benchmarks(), "running", row)
    holder = benchmarks().experiment(row)
    assert holder is not None
    experiments().reserve_or_refuse(holder)
    queued = Verdict(pk=1, kind="scenario", parameters={"scenario": "learn-and-move", "bank": "shown"})
    (first,) = runs_ahead(queued)
    assert (first.title, first.left, first.stop) == ("Benchmark x", "about 4 min", "/benchmarks/4/cancel/")
    row.parameters = {"transactions": 1_000}
    assert runs_ahead(queued)[0].left == "", "it ends when they have"
    experiments().release_bank(holder)


@pytest.mark.parametrize("bank", ["public", 5, None])
async def test_a_bank_that_is_none(site: Site, bank: Any) -> None:
    answer = await site.post("/api/scenarios/", {"name": "first-transfer", "bank": bank})
    assert (answer.status, answer.json["field"]) == (400, "bank")


@pytest.mark.long
async def test_a_run_that_never_started_can_be_run_again(site: Site) -> None:
    from bankweb.lab.models import Verdict
    from bankweb.lab.records import records
    from bankweb.runs.records import PROCESS_STARTED, QUEUED

    begun = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 5})
    asked = (await ended(site, begun.json["id"]))["parameters"]
    waiting = {"simulation": asked, "scenario": {"scenario": "kill-the-leader", "bank": "private"}}
    await site.sign_in()
    for kind, parameters in waiting.items():
        created = PROCESS_STARTED - datetime.timedelta(seconds=1)
        row = Verdict(created=created, actor="a", kind=kind, name="x", status=QUEUED, parameters=parameters)
        await records.add(row)
        await records.fail_unfinished()
        assert "it never started" in (await site.get(f"/lab/{row.pk}/", token=None)).text
        again = await site.form(f"/lab/{row.pk}/again/")
        key = int(again.headers["location"].split("/")[-2])
        assert key != row.pk
        assert (await ended(site, key))["parameters"] == parameters


def test_a_scenario_says_what_it_does_before_its_first_step() -> None:
    from bankweb.lab.models import Verdict
    from bankweb.lab.scenario_panel import _current_activity

    assert (
        _current_activity(Verdict(status="running", progress={"prepares": "A bank starts."}))
        == "A bank starts."
    )


async def test_a_scenario_that_does_not_fit_is_refused_in_one_sentence(site: Site) -> None:
    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "shown"})
    assert answer.json["detail"].startswith("cannot run on the live bank: it needs")


async def test_a_full_queue_is_named_in_good_english(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.lab.service import Lab
    from bankweb.rest.problems import Problem

    monkeypatch.setattr("bankweb.runs.processes.QUEUE_MAX", 0)
    row: Any = None
    with pytest.raises(Problem) as refusal:
        await Lab().queue(row)
    assert refusal.value.detail.startswith("no room for another run of the lab: 0 wait")
