"""Replays in epochs over REST, as dry runs of the real command, and the names of the live bank."""

import base64
import gzip
from pathlib import Path

import pytest

from consensus.benchmark.replay.name_book import NameBook
from tests.site.fakes import until

TRACE = "step,sender,receiver\n" + "".join(f"{row * 99},hub{row % 2},n{row % 20}\n" for row in range(60))


async def finished(site, run):
    from bankweb.benchmarks.service import benchmarks

    await until(lambda: benchmarks().running is None and not benchmarks().waiting, 60)
    return (await site.get(f"/api/benchmarks/{run}/")).json


async def test_a_compressed_file_runs_in_epochs_and_has_its_page_and_files(site):
    replay = base64.b64encode(gzip.compress(TRACE.encode())).decode()
    answer = await site.post("/api/benchmarks/", {"replay": replay, "epochs": 3, "dry_run": True})
    assert answer.status == 200, answer.text
    run = answer.json["id"]
    row = await finished(site, run)
    assert row["status"] == "done", row["error"]
    assert [epoch["cross_shard_pct"] for epoch in row["result"]["epochs"]] == [0, 0, 0]
    assert len(row["progress"]["epochs"]) == 3 and row["progress"]["ended"] == 60
    assert (await site.get(f"/api/benchmarks/{run}/results.csv")).text.count("\n") == 4
    assert (await site.get(f"/api/benchmarks/{run}/names.csv")).text.startswith(
        "name,account,cluster\nhub0,1,1\n"
    )
    page = (await site.get(f"/benchmarks/{run}/")).text
    assert "imbalance, %" in page and "NOT CONSERVED" not in page
    for url in (f"/api/benchmarks/{run}/report.html", f"/benchmarks/?run={run}", "/benchmarks/"):
        assert (await site.get(url)).status == 200


async def test_a_short_file_as_it_comes_gets_fewer_epochs(site):
    from bankweb.benchmarks.epochs import begin_epochs, record_of

    row = await begin_epochs(gzip.compress(b"1 2\n2 3\n3 1\n"), "edges.txt.gz", "someone", dry_run=True)
    assert (await finished(site, row.pk))["status"] == "done"
    assert record_of(row.pk).names == ["1", "2", "3"] and len(record_of(row.pk).owners) == 3


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"epochs": 3}, "epochs"),
        ({"replay": TRACE, "epochs": 61}, "epochs"),
        ({"replay": TRACE, "placement": "hash"}, "placement"),
        ({"replay": TRACE, "epochs": 3, "placement": "command:true"}, "placement"),
        ({"replay": TRACE, "epochs": 3, "placement": "python:mine.py:place"}, "placement"),
        ({"replay": TRACE, "epochs": 3, "rate": 10}, "rate"),
        ({"replay": TRACE, "epochs": 3, "dry_run": True, "bank": "live"}, "dry_run"),
        ({"replay": TRACE, "epochs": 3, "cluster_delay": 5, "bank": "live"}, "cluster_delay"),
        ({"engine": "etcd", "cluster_delay": 5}, "cluster_delay"),
    ],
)
async def test_a_bad_request_names_its_field(site, body, field):
    answer = await site.post("/api/benchmarks/", body)
    assert (answer.status, answer.json["detail"].partition(":")[0]) == (400, field)


@pytest.mark.parametrize(
    ("fields", "errors"),
    [
        ({}, []),
        ({"bank": "shown"}, ["compare"]),
        ({"dry_run": "on"}, ["compare"]),
        ({"placement": "hash"}, ["compare"]),
        ({"bulk": "100"}, ["bulk"]),
    ],
)
def test_the_form_compares_placements_only_where_it_can(fields, errors):
    from bankweb.benchmarks.forms import BenchmarkForm

    form = BenchmarkForm({"bank": "private", "compare": "on", "singles": "on", **fields})
    assert list(form.errors) == errors
    if not errors:
        assert [(body["epochs"], body["bulk"]) for body in form.bodies()] == [(10, 0)] * 3


async def test_the_live_bank_has_only_the_names_of_its_incarnation(site, settings, workers):
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    NameBook(Path(settings.BANK_DATA), 1).add([("=ann", 7)])
    assert (await site.get("/api/names.csv")).text == "name,account\n'=ann,7\n"
    assert (await site.post("/api/reset/")).status == 200
    assert (await site.get("/api/names.csv")).text == "name,account\n"
