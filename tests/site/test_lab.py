"""Runs of the lab, over REST and on its pages: their parameters, progress, verdicts and recordings.

A run normally starts a command in a subprocess. Here, ``FAKE_COMMAND`` runs instead. It prints fixed progress
lines and a result, and its simulation fails for seed 13. Most results list the command's arguments under the
key "told". In a request, the bank "shown" means the live bank, and "private" means a temporary one.

Each run is stored as a ``Verdict`` row, and REST serves the runs under /api/verdicts/.
"""

import asyncio
import datetime
import gzip
import re
import sys
from pathlib import Path
from typing import Any

import pytest

from bankweb.orchestration.experiments import BENCHMARK, Experiment, experiments
from consensus.scenarios.recording import lines_so_far
from consensus.scenarios.scenario import scenarios
from consensus.simulation.run import record
from consensus.simulation.scenarios import SCENARIOS
from tests.site.fakes import Site, until
from tests.trace.make_fixtures import TRACES

FAKE_COMMAND = """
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
    """The recording that the fake command delivers. It is short, as the site checks it after each run."""
    path = tmp_path / "run.ndjson.gz"
    path.write_bytes(gzip.compress((TRACES / "failover.ndjson").read_bytes()))
    return path


@pytest.fixture(autouse=True)
def fake_commands(monkeypatch: pytest.MonkeyPatch, trace: Path) -> None:
    """Make every run start ``FAKE_COMMAND``, with the arguments that the real command would get."""
    from bankweb.lab.service import Lab

    script = f"TRACE = {str(trace)!r}\n{FAKE_COMMAND}"
    real_options = Lab.options
    monkeypatch.setattr(
        Lab, "command", lambda self, row: [sys.executable, "-c", script, *real_options(self, row)]
    )


async def wait_for_run(site: Site, run_id: int) -> Any:
    """Wait until the lab is idle, and return the run as REST describes it."""
    from bankweb.lab.service import lab

    await until(lambda: lab().running is None and not lab().waiting)
    return (await site.get(f"/api/verdicts/{run_id}/")).json


@pytest.mark.long
async def test_simulation_of_a_single_seed_is_recorded(site: Site, trace: Path) -> None:
    assert record(3, trace, steps=300, scenario="calm") is None
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3, "scenario": "calm"})
    assert answer.status == 200, answer.text
    assert answer.json["name"] == "calm, seed 3"
    run = await wait_for_run(site, answer.json["id"])
    assert (run["status"], run["verdict"], run["error"]) == ("done", "ok", None)
    assert run["progress"] == {"done": 1, "of": 1, "failed": [], "committed": 100}
    recording = (await site.get(f"/api/recordings/{run['recording']}/")).json
    assert (recording["src"], recording["saved"], recording["seed"]) == ("sim", True, 3)
    listed_runs = (await site.get("/api/verdicts/?limit=1")).json["results"]
    assert [row["id"] for row in listed_runs] == [run["id"]]


async def test_no_verdict_is_told_before_its_result(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.lab.service import lab

    failure_of, seen = lab().failure_of, []

    async def look_meanwhile(row, *arguments):
        error = await failure_of(row, *arguments)
        seen.append((await site.get(f"/api/verdicts/{row.pk}/")).json["verdict"])
        return error

    monkeypatch.setattr(lab(), "failure_of", look_meanwhile)
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 1, "last": 2})
    assert (await wait_for_run(site, answer.json["id"]))["verdict"] == "ok"
    assert seen == [None]


async def test_violation_is_a_verdict_and_does_not_fail_the_run(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 13, "last": 15})
    run = await wait_for_run(site, answer.json["id"])
    assert (run["status"], run["verdict"], run["recording"]) == ("done", "violation", None)
    assert run["progress"]["failed"] == [13]
    assert run["result"]["told"][:5] == ["simulate", "--seeds", "13..15", "--steps", "5000"]


async def test_simulations_leave_only_their_newest_recordings_and_room_to_save(
    site: Site, settings: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings.BANK_DATA = tmp_path
    monkeypatch.setattr("bankweb.observatory.recordings.SAVED_MAX", 1)
    monkeypatch.setattr("bankweb.lab.service.SIMULATION_RECORDINGS_MAX", 1)
    left_by_a_cancelled_run = tmp_path / "lab" / "0.ndjson.gz"
    left_by_a_cancelled_run.parent.mkdir()
    left_by_a_cancelled_run.touch()
    runs = []
    for seed in (1, 2):
        answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": seed})
        runs.append(await wait_for_run(site, answer.json["id"]))
    assert [run["status"] for run in runs] == ["done", "done"]
    assert [row["id"] for row in (await site.get("/api/recordings/")).json["results"]] == [
        runs[1]["recording"]
    ]
    assert (await site.post("/api/recordings/", {"id": runs[1]["recording"]})).status == 200
    assert not left_by_a_cancelled_run.exists()
    page = (await site.get("/lab/verify/", headers={"hx-request": "true"})).text
    assert [f"?recording={run['recording']}" in page for run in runs] == [False, True]


async def test_run_fails_if_its_recording_is_missing(site: Site) -> None:
    """The fake command writes no recording for seed 13."""
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 13})
    run = await wait_for_run(site, answer.json["id"])
    assert run["status"] == "failed" and run["error"].startswith("the run is over, but its recording")


async def test_fault_schedule_reaches_the_command_as_a_file(site: Site) -> None:
    fault = {"at_us": 100_000, "kind": "crash_leader", "node": 1, "for_us": 300_000}
    answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3, "schedule": [fault]})
    run = await wait_for_run(site, answer.json["id"])
    assert "--schedule" in run["result"]["told"]
    assert run["parameters"]["schedule"] == [fault]


async def test_verify_run_reports_its_faults_as_progress(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "verify", "duration": 9, "faults": ["kill"]})
    run = await wait_for_run(site, answer.json["id"])
    assert (run["verdict"], run["progress"]["operations"]) == ("ok", 70)
    assert run["progress"]["faults"][0]["node"] == 4
    arguments = run["result"]["told"]
    assert arguments == [
        "verify",
        "--duration",
        "9",
        "--faults",
        "kill",
        "--clients",
        "12",
        "--seed",
        "1",
        *arguments[9:],
    ]
    page = await site.get(f"/lab/{run['id']}/", token=None)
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
async def test_invalid_parameters_are_refused_with_the_name_of_the_field(
    site: Site, body: dict[str, Any], field: str
) -> None:
    answer = await site.post("/api/verdicts/", body)
    assert (answer.status, answer.json["field"]) == (400, field)


async def test_missing_verdict_is_not_found(site: Site) -> None:
    assert (await site.get("/api/verdicts/99/")).status == 404
    assert (await site.request("DELETE", "/api/verdicts/99/")).status == 404


async def test_scenario_is_run_and_listed_with_its_verdict(site: Site) -> None:
    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader"})
    assert (answer.status, answer.json["kind"]) == (200, "scenario"), answer.text
    run = await wait_for_run(site, answer.json["id"])
    assert (run["status"], run["verdict"]) == ("done", "ok")
    arguments = run["result"]["told"]
    assert (arguments[:3], arguments[4:]) == (
        ["scenario", "kill-the-leader", "--trace"],
        ["--json", "--progress"],
    )
    recording = (await site.get(f"/api/recordings/{run['recording']}/")).json
    assert recording["name"] == "Kill the leader", "the recording is named after the scenario's title"
    assert [step["caption"] for step in run["progress"]["steps"]] == ["A step."]
    scenario_by_name = {row["name"]: row for row in (await site.get("/api/scenarios/")).json["results"]}
    assert list(scenario_by_name) == list(scenarios())
    assert scenario_by_name["kill-the-leader"]["last"]["id"] == run["id"]
    assert scenario_by_name["first-transfer"]["last"] is None


@pytest.mark.parametrize("name", [None, 5, "flood"])
async def test_invalid_scenario_name_is_refused(site: Site, name: Any) -> None:
    answer = await site.post("/api/scenarios/", {"name": name})
    assert (answer.status, answer.json["field"]) == (400, "name")


async def test_report_run_can_be_downloaded_as_html(site: Site) -> None:
    answer = await site.post("/api/verdicts/", {"kind": "report"})
    run = await wait_for_run(site, answer.json["id"])
    assert (run["verdict"], run["progress"]["of"]) == ("ok", 15)
    download = await site.get(f"/api/verdicts/{run['id']}/report.html")
    assert download.status == 200 and "One &lt;case&gt;" in download.text
    simulation_answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3})
    await wait_for_run(site, simulation_answer.json["id"])
    assert (await site.get(f"/api/verdicts/{simulation_answer.json['id']}/report.html")).status == 409
    assert (await site.post("/api/verdicts/", {"kind": "report", "seed": 1})).status == 400


async def test_scenario_on_the_live_bank_waits_for_exclusive_use(
    site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.lab.service import lab
    from bankweb.observatory.live import live_feed

    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "shown"})
    assert answer.status == 409
    assert "it needs 3 clusters of 3 nodes" in answer.json["detail"]
    # From here on, pretend that the scenario fits the topology of the live bank.
    monkeypatch.setattr("bankweb.lab.requests.misfit", lambda scenario, topology: "")
    benchmark = Experiment(BENCHMARK, "Benchmark stress", "/benchmarks/4/")
    experiments().reserve_or_refuse(benchmark)
    await site.sign_in()
    run_id = (await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "live"})).json["id"]
    await until(lambda: experiments().waiting)
    assert [experiment.path for experiment in experiments().waiting] == [f"/lab/{run_id}/"]
    assert lab().running is None
    experiments().release_bank(benchmark)
    run = await wait_for_run(site, run_id)
    assert run["result"]["told"][2:4] == ["--bank", str(settings.BANK_DATA)]
    # "held" is the command's environment variable PAXOS_BANK_EXPERIMENT.
    assert run["result"]["held"], "the command must not wait for the bank that the site has reserved for it"
    assert run["recording"] == live_feed().run
    marks = [event["text"] for event in live_feed().state["feed"] if event["k"] == "mark"]
    assert marks == ["A step.", "→ done"]
    page = (await site.get(f"/lab/{run_id}/", token=None)).text
    assert 'value="shown"' in page, "the form for the next scenario uses the same bank"
    assert experiments().holders == []


async def wait_for_page_text(site: Site, path: str, expected_text: str) -> str:
    """Poll the page until it contains ``expected_text``, and return its HTML."""
    async with asyncio.timeout(10):
        while expected_text not in (page := (await site.get(path, token=None)).text):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    return page


async def test_click_runs_the_next_step_and_the_visitors_answer_is_graded(site: Site) -> None:
    await site.sign_in()
    start_answer = await site.form("/lab/scenarios/kill-the-leader/", bank="private")
    path = start_answer.headers["location"]
    run_id = int(path.strip("/").split("/")[-1])
    page = await wait_for_page_text(site, path, "Who &lt;leads&gt;?")
    assert "It won" not in page
    wrong_step_answer = await site.form(f"/lab/{run_id}/next/", step="3", answer="n3")
    assert wrong_step_answer.status == 302, "step 3 is not the step that is waiting"
    assert (await site.post(f"/api/verdicts/{run_id}/next/", {"step": 3})).status == 409
    assert (await site.post(f"/api/verdicts/{run_id}/next/", {"step": "0"})).status == 400
    seen_match = re.search(r"\?seen=(\d+)", page)
    assert seen_match is not None
    panel_answer = await site.get(f"/lab/{run_id}/panel/?seen={seen_match[1]}", token=None)
    assert panel_answer.status == 204, "the panel has not changed since the page was rendered"
    await site.form(f"/lab/{run_id}/next/", step="0", answer="n3")
    run = await wait_for_run(site, run_id)
    assert (run["verdict"], run["parameters"]["by_step"]) == ("ok", True)
    page = (await site.get(path, token=None)).text
    assert ">wrong<" in page and "<em>node 3</em>" in page and "It won." in page
    assert "0 <small>of 1 answers right" in page
    assert (await site.get(f"/?scenario={run_id}", token=None)).headers["location"] == path
    assert (await site.get(f"{path}trace/", token=None)).json == [], "the run is over"


@pytest.mark.parametrize(
    ("name", "down", "leaders"),
    [("kill-the-leader", 1, 0), ("first-transfer", 0, 1), ("across-clusters", 0, 2)],
)
async def test_scenario_page_draws_the_nodes_that_its_first_fault_hits(
    site: Site, name: str, down: int, leaders: int
) -> None:
    page = (await site.get(f"/lab/scenarios/{name}/")).text
    assert (page.count('<g data-state="down"'), page.count('<g data-state="leader"')) == (down, leaders)


@pytest.mark.parametrize(
    ("name", "clusters"),
    [("first-transfer", "11"), ("across-clusters", "12"), ("leader-dies-in-a-move", "")],
)
async def test_scenario_page_draws_the_first_payment_in_its_clusters_unless_accounts_move(
    site: Site, name: str, clusters: str
) -> None:
    page = (await site.get(f"/lab/scenarios/{name}/")).text
    assert "".join(re.findall(r'<span data-hue="(\d)"><i>', page)) == clusters


async def test_scenario_can_be_stepped_through_over_rest(site: Site) -> None:
    start_answer = await site.post("/api/scenarios/", {"name": "first-transfer", "by_step": True})
    run_url = f"/api/verdicts/{start_answer.json['id']}/"
    async with asyncio.timeout(10):
        while "waits" not in (await site.get(run_url)).json["progress"]:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    assert (await site.post(f"{run_url}next/", {"step": 0})).status == 200
    assert (await wait_for_run(site, start_answer.json["id"]))["verdict"] == "ok"
    assert (await site.post(f"{run_url}next/", {"step": 0})).status == 409
    assert (await site.post("/api/scenarios/", {"name": "first-transfer", "by_step": 1})).status == 400


async def test_queued_scenario_shows_what_it_waits_for_and_how_long(site: Site) -> None:
    await site.sign_in()
    first_path = (await site.form("/lab/scenarios/kill-the-leader/", bank="private")).headers["location"]
    await wait_for_page_text(site, first_path, "Who &lt;leads&gt;?")
    second_path = (await site.form("/lab/scenarios/first-transfer/", bank="private")).headers["location"]
    page = (await site.get(second_path, token=None)).text
    assert f'Its turn comes after <a href="{first_path}">Kill the leader</a>' in page
    assert "5 minutes pass without a click" in page
    assert '<meta http-equiv="refresh"' in page.partition("<noscript>")[2], "it reloads without JavaScript"
    assert "unless you choose the live one" in (await site.get("/lab/scenarios/", token=None)).text
    for path in (second_path, first_path):
        await site.form(f"{path}cancel/")


async def test_queue_shows_the_banks_holder_with_its_remaining_time_and_a_cancel_link(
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
    queued_run = Verdict(pk=1, kind="scenario", parameters={"scenario": "learn-and-move", "bank": "shown"})
    (run_ahead,) = runs_ahead(queued_run)
    assert (run_ahead.title, run_ahead.left, run_ahead.stop) == (
        "Benchmark x",
        "about 4 min",
        "/benchmarks/4/cancel/",
    )
    row.parameters = {"transactions": 1_000}
    assert runs_ahead(queued_run)[0].left == "", "no estimate if the limit is a number of transactions"
    experiments().release_bank(holder)


@pytest.mark.parametrize("bank", ["public", 5, None])
async def test_invalid_bank_is_refused(site: Site, bank: Any) -> None:
    answer = await site.post("/api/scenarios/", {"name": "first-transfer", "bank": bank})
    assert (answer.status, answer.json["field"]) == (400, "bank")


@pytest.mark.long
async def test_run_that_never_started_can_be_run_again(site: Site) -> None:
    from bankweb.lab.models import Verdict, records
    from bankweb.runs.records import PROCESS_STARTED, QUEUED

    start_answer = await site.post("/api/verdicts/", {"kind": "simulation", "seed": 5})
    simulation_parameters = (await wait_for_run(site, start_answer.json["id"]))["parameters"]
    parameters_by_kind = {
        "simulation": simulation_parameters,
        "scenario": {"scenario": "kill-the-leader", "bank": "private"},
    }
    await site.sign_in()
    for kind, parameters in parameters_by_kind.items():
        # An earlier process of the site queued this run.
        created = PROCESS_STARTED - datetime.timedelta(seconds=1)
        row = Verdict(created=created, actor="a", kind=kind, name="x", status=QUEUED, parameters=parameters)
        await records.add(row)
        await records.fail_unfinished()
        assert "it never started" in (await site.get(f"/lab/{row.pk}/", token=None)).text
        rerun_answer = await site.form(f"/lab/{row.pk}/again/")
        new_run_id = int(rerun_answer.headers["location"].split("/")[-2])
        assert new_run_id != row.pk
        assert (await wait_for_run(site, new_run_id))["parameters"] == parameters


def test_scenario_shows_its_preparation_before_its_first_step() -> None:
    from bankweb.lab.models import Verdict
    from bankweb.lab.scenario_panel import _current_activity

    assert (
        _current_activity(Verdict(status="running", progress={"prepares": "A bank starts."}))
        == "A bank starts."
    )


async def test_scenario_that_does_not_fit_the_live_bank_is_refused_in_one_sentence(site: Site) -> None:
    answer = await site.post("/api/scenarios/", {"name": "kill-the-leader", "bank": "shown"})
    assert answer.json["detail"].startswith("cannot run on the live bank: it needs")


async def test_full_queue_is_refused_with_a_readable_message(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.lab.service import Lab
    from bankweb.rest.problems import Problem

    monkeypatch.setattr("bankweb.runs.processes.QUEUE_MAX", 0)
    row: Any = None
    with pytest.raises(Problem) as refusal:
        await Lab().queue(row)
    assert refusal.value.detail.startswith("no room for another run of the lab: 0 wait")


async def test_run_that_is_stored_too_late_does_not_run(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.lab.service import lab

    records, is_back, stored = lab()._records, asyncio.Event(), []
    change = records.change

    async def add_late(*arguments: Any, add: Any = records.add) -> None:
        await is_back.wait()
        await add(*arguments)

    async def note_change(row: Any, **values: Any) -> None:
        await change(row, **values)
        stored.append(row.pk)

    monkeypatch.setattr("bankweb.decisions.CONFIRM_TIMEOUT_S", 0)
    monkeypatch.setattr(records, "add", add_late)
    monkeypatch.setattr(records, "change", note_change)
    assert (await site.post("/api/verdicts/", {"kind": "simulation", "seed": 3})).status == 503
    is_back.set()
    await until(lambda: stored)
    run = await wait_for_run(site, stored[0])
    assert (run["status"], run["started"]) == ("failed", None)


def test_growing_recording_is_read_up_to_its_last_whole_append(tmp_path: Path) -> None:
    path = tmp_path / "run.ndjson.gz"
    path.write_bytes(gzip.compress(b"a\n") + gzip.compress(b"b\nc\n") + gzip.compress(b"d\n")[:-3])
    assert lines_so_far(path) == [b"a", b"b", b"c"]
