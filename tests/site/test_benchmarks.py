"""Benchmark runs that are started from the site, with a stub in place of the benchmark process.

The tests cover files to replay, invalid parameters, other engines, and runs left over from a previous site
process. A run uses either a temporary bank (``"private"``) or the site's live bank (``"shown"``).
"""

import datetime
import html
import json
import os
import shlex
import sys
from typing import Any

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile

from bankweb.orchestration.experiments import SCENARIO, Experiment, experiments
from tests.site.fakes import Site, until

CSV = "time,from,to,amount\n0,1,2,5\n0.5,3,4,6\n"
STUB_PROGRAM = """
import json, sys
from pathlib import Path
at = sys.argv.index("--replay") + 1 if "--replay" in sys.argv else 0
print(json.dumps({"throughput_tps": 5.0, "file": Path(sys.argv[at]).read_text() if at else None}))
"""


@pytest.fixture(autouse=True)
def stub_benchmark(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the benchmark process with a stub whose result holds the text of the file to replay."""
    from bankweb.benchmarks.service import Benchmarks

    original_options = Benchmarks.options
    monkeypatch.setattr(
        Benchmarks,
        "command",
        lambda self, row: [sys.executable, "-c", STUB_PROGRAM, *original_options(self, row)[1:]],
    )


async def wait_for_run(site: Site, run_id: int) -> Any:
    """Wait until no run is running or queued, and return the JSON of the run ``run_id``."""
    from bankweb.benchmarks.service import benchmarks

    await until(lambda: benchmarks().running is None and not benchmarks().waiting)
    return (await site.get(f"/api/benchmarks/{run_id}/")).json


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_form_accepts_the_encodings_that_spreadsheets_write(encoding: str) -> None:
    from bankweb.benchmarks.forms import BenchmarkForm

    form = BenchmarkForm({"bank": "private"}, {"replay": SimpleUploadedFile("a.csv", CSV.encode(encoding))})
    assert form.is_valid(), form.errors
    assert form.cleaned_data["replay"] == CSV


@pytest.mark.parametrize("heading", ["№", "„Tag“", "€"])
def test_first_column_may_begin_with_a_non_ascii_symbol(heading: str) -> None:
    from bankweb.benchmarks.forms import BenchmarkForm

    text = f"{heading},{CSV}"
    form = BenchmarkForm({"bank": "private"}, {"replay": SimpleUploadedFile("a.csv", text.encode())})
    assert form.is_valid(), form.errors
    assert form.cleaned_data["replay"] == text


def test_form_rejects_a_file_that_is_not_text() -> None:
    from bankweb.benchmarks.forms import BenchmarkForm

    form = BenchmarkForm(
        {"bank": "private"}, {"replay": SimpleUploadedFile("a.csv", b"\x89PNG" + CSV.encode())}
    )
    assert form.errors == {"replay": ["a.csv is a picture; save the table as CSV"]}


async def test_uploaded_file_is_replayed_and_can_be_reused_by_name(site: Site) -> None:
    response = await site.post("/api/benchmarks/", {"replay": CSV, "clients": 4})
    assert response.status == 200, response.text
    stored_name = response.json["parameters"]["replay"]
    body = await wait_for_run(site, response.json["id"])
    assert (body["status"], body["result"]["file"]) == ("done", CSV)
    assert body["name"] == "replay, clients 4"
    second_response = await site.post("/api/benchmarks/", {"replay": stored_name})
    assert second_response.json["parameters"]["replay"] == stored_name
    assert (await wait_for_run(site, second_response.json["id"]))["result"]["file"] == CSV


async def test_run_is_not_reported_as_done_before_its_result_is_stored(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.models import records

    statuses_during_write: list[tuple[str, int]] = []
    original_write = records.write

    async def query_then_write(row: Any, **values: Any) -> None:
        """Query the run just before its result is written to the database."""
        if "result" in values:
            statuses_during_write.append(await fetch_statuses())
        await original_write(row, **values)

    async def fetch_statuses() -> tuple[str, int]:
        """The status of the run, and the HTTP status of the download of its results."""
        run_response = await site.get(f"/api/benchmarks/{run_id}/")
        return run_response.json["status"], (await site.get(f"/api/benchmarks/{run_id}/results.csv")).status

    monkeypatch.setattr(records, "write", query_then_write)
    response = await site.post("/api/benchmarks/", {"transactions": 10})
    run_id = response.json["id"]
    assert (await wait_for_run(site, run_id))["status"] == "done"
    assert statuses_during_write == [("running", 409)]


@pytest.mark.parametrize(
    ("body", "field", "message"),
    [
        ({"replay": "time,from\n1,2\n"}, "replay", "the file has no column to, amount"),
        ({"replay": CSV + "x,1,2,3\n"}, "replay", "the file, line 4"),
        ({"replay": 5}, "replay", "must be text"),
        ({"replay": "0123456789abcdef.csv"}, "replay", "there is no file"),
        ({"replay": CSV, "preset": "default"}, "preset", "the file to replay decides"),
        ({"replay": CSV, "rate": 5.0}, "rate", "the file to replay decides"),
        ({"replay": CSV, "sweep": True}, "sweep", "the file to replay decides"),
    ],
)
async def test_invalid_replay_request_is_rejected(
    site: Site, body: dict[str, Any], field: str, message: str
) -> None:
    response = await site.post("/api/benchmarks/", body)
    assert response.status == 400
    assert response.json["detail"].startswith(f"{field}: ")
    assert message in response.json["detail"]


async def test_file_can_be_uploaded_through_the_form(site: Site) -> None:
    await site.sign_in()
    page = await site.get("/benchmarks/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": csrf_token, "bank": "private", "preset": ""}
    parts = [f'--x\r\nContent-Disposition: form-data; name="{k}"\r\n\r\n{v}\r\n' for k, v in fields.items()]
    file_header = (
        '--x\r\nContent-Disposition: form-data; name="replay"; filename="t.csv"\r\nContent-Type: text/csv'
    )
    body = "".join(parts) + f"{file_header}\r\n\r\n{CSV}\r\n--x--\r\n"
    headers = {"content-type": "multipart/form-data; boundary=x"}
    response = await site.request("POST", "/benchmarks/", body.encode(), headers, token=None)
    assert response.status == 302, response.text
    runs = (await site.get("/api/benchmarks/")).json["results"]
    assert (await wait_for_run(site, runs[0]["id"]))["result"]["file"] == CSV


async def test_old_files_that_no_run_refers_to_are_deleted(site: Site) -> None:
    from bankweb.benchmarks import replays

    first_run = await site.post("/api/benchmarks/", {"replay": CSV})
    await wait_for_run(site, first_run.json["id"])
    recent_orphan, old_orphan = replays.path("a" * 16 + ".csv"), replays.path("b" * 16 + ".csv")
    referenced_file = replays.path(first_run.json["parameters"]["replay"])
    for file in (recent_orphan, old_orphan):
        file.write_text(CSV)
    for file in (old_orphan, referenced_file):
        os.utime(file, (1.0, 1.0))  # last modified in 1970
    second_run = await site.post("/api/benchmarks/", {"replay": CSV + "1,5,6,7\n"})
    await wait_for_run(site, second_run.json["id"])
    assert (referenced_file.exists(), recent_orphan.exists(), old_orphan.exists()) == (True, True, False)


async def test_only_runs_of_an_earlier_process_are_marked_as_failed(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import FAILED, PROCESS_STARTED, QUEUED

    run_ids = []
    for seconds in (-1, 1):
        created = PROCESS_STARTED + datetime.timedelta(seconds=seconds)
        row = Benchmark(created=created, actor="a", name="x", bank="private", status=QUEUED, parameters={})
        await records.add(row)
        run_ids.append(row.pk)
    await records.fail_unfinished()
    statuses = [(await records.find(run_id)).status for run_id in run_ids]
    assert statuses == [FAILED, QUEUED]


async def test_runs_interrupted_by_a_restart_say_why_and_can_be_repeated(
    site: Site, endless_runs: None
) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import PROCESS_STARTED, QUEUED, RUNNING

    created = PROCESS_STARTED - datetime.timedelta(seconds=1)
    id_by_status = {}
    for status in (QUEUED, RUNNING):
        row = Benchmark(
            created=created, actor="a", name=status, bank="private", status=status, parameters={"clients": 3}
        )
        await records.add(row)
        id_by_status[status] = row.pk
    await records.fail_unfinished()
    error_by_status = {
        status: (await site.get(f"/api/benchmarks/{run_id}/")).json["error"]
        for status, run_id in id_by_status.items()
    }
    assert (
        error_by_status[QUEUED].startswith("it never started") and "while it ran" in error_by_status[RUNNING]
    )
    await site.sign_in()
    redirect = await site.form(f"/benchmarks/{id_by_status[QUEUED]}/again/")
    run_id = int(redirect.headers["location"].split("/")[-2])
    body = (await site.get(f"/api/benchmarks/{run_id}/")).json
    assert (body["name"], body["parameters"], body["error"]) == (QUEUED, {"clients": 3}, None)
    assert run_id not in id_by_status.values()
    await site.request("DELETE", f"/api/benchmarks/{run_id}/")


async def test_list_shows_throughput_and_latency_without_loading_full_results(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import DONE, now

    result = {"throughput_tps": 12.5, "latency_ms": {"p99": 3.25}, "timeline": "large"}
    for stored_result in (result, None):
        row = Benchmark(
            created=now(),
            actor="a",
            name="x",
            bank="private",
            status=DONE,
            parameters={},
            result=stored_result,
        )
        await records.add(row)
    runs = (await site.get("/api/benchmarks/")).json["results"]
    assert [(run["throughput_tps"], run["p99_ms"]) for run in runs] == [(None, None), (12.5, 3.25)]
    (_, run_with_result) = await records.newest(2)
    # The field "course" holds the measurements that were taken while the benchmark ran.
    assert run_with_result.get_deferred_fields() == {
        "course",
        "aborts",
        "marks",
        "refusals",
        "across",
        "result",
    }
    details = (await site.get(f"/api/benchmarks/{run_with_result.pk}/")).json
    assert (details["throughput_tps"], details["p99_ms"], details["result"]) == (12.5, 3.25, result)
    await site.sign_in()
    page = await site.get("/benchmarks/?run=0", token=None)
    assert page.text.count("<strong>12</strong>") == 1


@pytest.fixture
def endless_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the benchmark process with one that runs until it gets a signal."""
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(
        Benchmarks, "command", lambda self, row: [sys.executable, "-c", "import signal; signal.pause()"]
    )


async def test_run_page_shows_commands_that_repeat_the_run(site: Site, endless_runs: None) -> None:
    parameters = {"preset": "smallbank", "duration": 2.5, "clusters": 2, "name": "it's mine"}
    first_run = (await site.post("/api/benchmarks/", parameters)).json
    await site.sign_in()
    page = html.unescape((await site.get(f"/benchmarks/{first_run['id']}/", token=None)).text)
    assert "python manage.py bench --preset smallbank --duration 2.5 --clusters 2" in page
    curl = page[page.index("curl -X POST") : page.index("</code>", page.index("curl -X POST"))]
    curl_arguments = shlex.split(curl.replace("\\\n", ""))
    body = json.loads(curl_arguments[-1])
    assert body == {"preset": "smallbank", "duration": 2.5, "clusters": 2, "bank": "private"}
    repeat_response = await site.post("/api/benchmarks/", body)
    assert repeat_response.json["parameters"] == first_run["parameters"]
    for run in (first_run, repeat_response.json):
        assert (await site.request("DELETE", f"/api/benchmarks/{run['id']}/")).status == 200
    for run in (first_run, repeat_response.json):
        assert (await wait_for_run(site, run["id"]))["status"] == "cancelled"


async def test_choosing_another_engine_queues_a_paxos_run_first(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.models import records

    monkeypatch.setattr("consensus.benchmark.engines.missing.etcd_path", lambda: "etcd")
    await site.sign_in()
    response = await site.form("/benchmarks/", preset="read-only", engine="etcd", bank="private", clients="7")
    assert response.status == 302, response.text
    etcd_run, paxos_run = await records.newest(2)
    assert paxos_run.parameters == {"preset": "read-only", "clients": 7}
    assert etcd_run.parameters == {"preset": "read-only", "clients": 7, "engine": "etcd"}
    assert (response.headers["location"], etcd_run.name) == (
        f"/benchmarks/{etcd_run.pk}/",
        "etcd, read-only, clients 7",
    )
    for row in (paxos_run, etcd_run):
        await wait_for_run(site, row.pk)
    rows = await records.find_many([etcd_run.pk])
    assert "file" in rows[0].result  # only the stub writes this key, so its process did run
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("bankweb.benchmarks.pages.KINDS", ())
        await records.change(rows[0], result={"by_kind": {}, "latency_ms": {}, "parameters": {}})
        page = await site.get(f"/benchmarks/{etcd_run.pk}/", token=None)
    assert f'href="/benchmarks/{paxos_run.pk}/"' in page.text
    assert f"?run={paxos_run.pk}&amp;run={etcd_run.pk}" in page.text


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"engine": "postgres", "bank": "shown"}, "engine"),
        ({"engine": "postgres", "bank": "live"}, "engine"),
        ({"engine": "etcd", "generators": 2}, "generators"),
        ({"engine": "mysql"}, "engine"),
    ],
)
async def test_unknown_engine_and_paxos_only_options_are_rejected(
    site: Site, body: dict[str, Any], field: str
) -> None:
    response = await site.post("/api/benchmarks/", body)
    assert (response.status, response.json["field"]) == (400, field)


def test_mixes_run_on_other_engines_too() -> None:
    from bankweb.benchmarks.api import parameters_of

    parameters = parameters_of({"engine": "postgres", "preset": "smallbank", "mix": "ycsb-f"})
    assert (parameters["engine"], parameters["mix"]) == ("postgres", "ycsb-f")


async def test_runs_on_the_live_bank_wait_until_it_is_free(site: Site) -> None:
    from bankweb.benchmarks.service import benchmarks

    scenario = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
    experiments().reserve_or_refuse(scenario)
    run_ids = []
    for preset in ("default", "stress"):
        response = await site.post("/api/benchmarks/", {"preset": preset, "bank": "shown"})
        assert response.status == 200, response.text
        run_ids.append(response.json["id"])
    await until(lambda: experiments().waiting)
    assert [experiment.path for experiment in experiments().waiting] == [f"/benchmarks/{run_ids[0]}/"]
    await site.sign_in()
    assert "waits for the live bank: <a" in (await site.get(f"/benchmarks/{run_ids[0]}/", token=None)).text
    assert (await site.request("DELETE", f"/api/benchmarks/{run_ids[0]}/")).json["status"] == "cancelled"
    await until(
        lambda: [experiment.path for experiment in experiments().waiting] == [f"/benchmarks/{run_ids[1]}/"]
    )
    assert benchmarks().running is None
    experiments().release_bank(scenario)
    assert (await wait_for_run(site, run_ids[1]))["status"] == "done"
    assert experiments().row().running == experiments().row().waiting == []


async def test_the_command_gets_numbers_unrounded(site: Site) -> None:
    from bankweb.benchmarks.service import bench_arguments

    assert bench_arguments({"rate": 123456.75}, "private") == ["--rate", "123456.75"]
    assert bench_arguments({"rate": 200.0}, "private") == ["--rate", "200"]
