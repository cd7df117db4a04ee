"""The time series of a run, the marks on it, and what its page says of both."""

import html
import sys
import time
from types import SimpleNamespace

import pytest

from consensus.benchmark.metrics import RunMetrics
from tests.site.fakes import until

BEGAN = 1_000.0


def report(seconds, succeeded, aborted=0, **more):
    counts = {"succeeded": succeeded, "aborted": aborted, "ended": succeeded + aborted}
    counts |= dict.fromkeys(("refused", "unknown", "intra", "cross"), 0)
    return {"seconds": seconds, "began": BEGAN, "recent_p50_ms": 1.0, "recent_p99_ms": 2.0, **counts, **more}


@pytest.fixture
def run():
    from bankweb.benchmarks.course import Course

    row = SimpleNamespace(course=[], aborts=[], refusals=[], across=[], marks=[])
    return row, Course(row)


def test_points_count_successes_and_aborts_apart_and_lose_none(run):
    row, course = run
    for each in (report(0.5, 50, 10), report(1.0, 60, 110), report(1.1, 110, 130)):
        course.add(each)
    assert row.course == [[0.5, 100.0, 1.0, 2.0], [1.1, 100.0, 1.0, 2.0]]
    assert row.aborts == [20.0, 200.0]


def test_points_have_the_refusals_and_the_share_across_of_their_own_interval(run):
    row, course = run
    course.add(report(0.5, 40, refused=3, unknown=2, intra=10, cross=30))
    course.add(report(1.0, 80, refused=3, unknown=2, intra=46, cross=34))
    course.add(report(1.5, 80, refused=13, unknown=2, intra=46, cross=34))
    assert (row.refusals, row.across) == ([10.0, 0.0, 20.0], [75.0, 10.0, None])


def test_steps_of_a_sweep_continue_the_axis_even_if_each_has_one_report(run):
    row, course = run
    course.add(report(0.5, 100, step=1))
    course.mark(BEGAN + 5.25, "fault", "late")
    course.add(report(0.5, 10, step=2, began=BEGAN + 5))
    assert [point[:2] for point in row.course] == [[0.5, 200.0], [1.0, 20.0]]
    assert row.marks == [{"seconds": 0.75, "kind": "fault", "text": "late"}]


def test_a_mark_can_be_taken_back_before_and_after_it_is_placed(run):
    row, course = run
    for offset in (0.25, 0.5, 1.5):
        course.mark(BEGAN + offset, "fault", "node 1 down")
    course.add(report(1.0, 1))
    course.unmark(BEGAN + 0.5, "node 1 down")
    course.unmark(BEGAN + 1.5, "node 1 down")
    course.add(report(2.0, 2))
    assert [mark["seconds"] for mark in row.marks] == [0.25]


def test_marks_lie_on_the_measured_time_and_are_bounded(run):
    row, course = run
    for offset, text in ((-3, "before"), (0.75, "inside"), (9, "after")):
        course.mark(BEGAN + offset, "fault", text)
    course.add(report(1.0, 1))
    course.mark(BEGAN + 0.25, "election", "reported late")
    assert [(mark["seconds"], mark["text"]) for mark in row.marks] == [
        (0.0, "before"),
        (0.25, "reported late"),
        (0.75, "inside"),
    ]
    for _ in range(300):
        course.mark(BEGAN + 0.9, "fault", "again")
    assert len(row.marks) == 200


@pytest.mark.parametrize("bank_name", ["live", "private"])
async def test_events_of_the_live_bank_mark_its_runs_only(site, workers, monkeypatch, bank_name):
    from bankweb.benchmarks.marks import Marker
    from bankweb.benchmarks.service import Benchmarks, benchmarks
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setattr(
        Benchmarks, "command", lambda *_: [sys.executable, "-c", "import time; time.sleep(99)"]
    )
    await until(lambda: all(view.reports for view in connections().nodes.values()))
    connections().nodes[6].status |= {"state": "failed"}
    run_id = (await site.post("/api/benchmarks/", {"bank": bank_name, "transactions": 9})).json["id"]
    await until(lambda: benchmarks()._process is not None)
    await workers[1].close()
    await until(lambda: 1 not in connections().connected())
    elected = {"k": "paxos.leader", "b": [2, 2], "leader": 2, "w": 0}
    batch = {"n": 2, "plan": "p", "batch": 1}
    for event in (
        elected | {"n": 3},
        elected | {"n": 2},
        {"k": "link.cut", "a": 4, "b": 5, "what": "cut"},
        {"k": "link.cut", "a": 5, "b": 4, "what": "cut"},
        {"k": "mig.start", **batch},
        {"k": "mig.done", **batch},
        {"k": "mig.start", **batch, "batch": 2},
        {"k": "mig.done", "n": 0, "plan": "p"},
        {"k": "node.recover", "n": 6},
    ):
        connections().on_event(event)
    benchmarks().on_progress(benchmarks().running, {"progress": report(100.0, 1, began=time.time() - 50)})
    await site.request("DELETE", f"/api/benchmarks/{run_id}/")
    await until(lambda: benchmarks().running is None)
    marks = (await site.get(f"/api/benchmarks/{run_id}/")).json["marks"]
    expected = [
        ("fault", "node 6 failed"),
        ("fault", "node 1 down"),
        ("election", "node 2 elected"),
        ("fault", "link 4–5 cut"),
        ("redistribution", "moves begin"),
        ("redistribution", "moves end"),
        ("recovery", "node 6 back"),
    ]
    assert [(mark["kind"], mark["text"]) for mark in marks] == (expected if bank_name == "live" else [])
    assert not any(isinstance(listener, Marker) for listener in connections().listeners)


async def page_of(site, parameters=None, aborts=None, **figures):
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import now

    result = {**RunMetrics().report(1.0), "parameters": {}, "conserved": True, "replicas_agree": True}
    row = Benchmark(
        created=now(),
        actor="a",
        name="x",
        status="done",
        bank="shown",
        parameters=parameters or {},
        course=[[0.5, 9.0, 1.0, 2.0]],
        aborts=aborts,
        result=result | figures,
    )
    await records.add(row)
    await site.sign_in()
    page = await site.get(f"/benchmarks/{row.pk}/", token=None)
    return html.unescape(page.text.partition("<main")[2].partition("</main>")[0])


async def test_a_run_of_an_earlier_release_says_that_its_chart_counts_aborts(site):
    assert "aborts included" in await page_of(site, committed=5)
    assert "aborts included" not in await page_of(site, aborts=[3.0], committed=5)


async def test_all_figures_has_the_load_as_it_ran_and_the_release(site):
    figures = {"committed": 5, "cross_shard_pct": 7.0, "about": {"version": "0.6.1"}}
    page = await page_of(site, {"preset": "communities"}, **figures)
    assert "Load: 100 clients send" in page and "<dt>Version</dt><dd>0.6.1</dd>" in page
    assert "7 % transfers across clusters" in page


async def test_latencies_are_rounded_as_by_the_command(site):
    latencies = dict.fromkeys(("mean", "p50", "p95", "p99", "p999", "max"), 27.185)
    assert (await page_of(site, committed=1_000, latency_ms=latencies)).count(f">{27.185:.2f}<") == len(
        latencies
    )


async def test_a_run_in_which_nothing_succeeded_says_that_first_and_is_not_green(site):
    page = await page_of(site, aborted={"insufficient_funds": 600})
    assert page.index("Nothing succeeded") < page.index("operations a second")
    assert "tag-good" not in page
    assert "tag-good" in await page_of(site, committed=1, aborted={"insufficient_funds": 600})


async def test_the_tiles_count_refusals_and_what_was_never_answered_and_lack_a_p99_of_few(site):
    outage = {
        "committed": 47,
        "aborted": {"lock_timeout": 26},
        "refused": {"no_majority": 26},
        "transfers": 99,
    }
    stall = {"due": 299, "unanswered": 5, "unsent": 195, "longest_unanswered_ms": 4_000.0}
    latencies = dict.fromkeys(("mean", "p50", "p95"), 1.0) | {"p99": 77.0, "p999": 77.0, "max": 78.0}
    page = await page_of(site, latency_ms=latencies, **outage, **stall)
    assert "<dt>of transfers aborted or refused</dt><dd>53 %</dd>" in page
    assert "<dt>due and never answered</dt><dd>200</dd>" in page and "leave out 226 operations" in page
    assert "77 ms" not in page and "77.00" not in page


async def test_advice_names_the_fields_of_the_form(site):
    page = await page_of(site, committed=5, notes=["With --epochs, it spreads.", "With --bulk 1000 it pays."])
    assert "With “Epochs”, it spreads." in page and "With “Transfers in a call” at 1000 it pays." in page
    refusal = await site.form("/benchmarks/", bank="private", bulk="9", read_only="5")
    assert "leave out “Reads, %”" in refusal.text
