"""Benchmarks on a real bank with its site: every surface gives the same figures, and Ctrl-C ends a run."""

import csv
import html
import io
import json
import re
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from consensus.benchmark.explain import format_latency, number, percent
from tests.process.served import ROOT, WAIT_S, runbank, until

FILE = "time,from,to,amount\n" + "".join(
    f"{row / 100},{1 + row % 90},{1 + (7 * row + 50) % 90},{1 + 999 * (row % 3 == 0)}\n"
    for row in range(120)
    if row % 90 != (7 * row + 50) % 90
)
LOADS = {
    "aborts": "--duration 1.2 --clients 4 --amount 40",
    "reads": "--transactions 400 --clients 4 --read-only 50 --cross-shard 30",
    "bulks": "--transactions 3000 --bulk 200 --cross-shard 30",
    "a rate limit": "--duration 1.2 --rate 40 --amount 1",
    "a replay": "--replay FILE",
    "a fault": "--transactions 500 --rate 80 --clients 4 --cross-shard 100 --amount 1",
}


@pytest.fixture(scope="module")
def bank(tmp_path_factory):
    with runbank(tmp_path_factory.mktemp("figures") / "bank", "--clusters", "2", "--accounts", "90") as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the bank is ready")
        yield bank


@contextmanager
def bench(bank, *arguments):
    """Yield the command's process once it has named its run, the run's id, and what it has said so far."""
    command = [sys.executable, "manage.py", "bench", "--site", bank.base, "--token", bank.token, *arguments]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    # A background job inherits an ignored SIGINT.
    restore_sigint = {"preexec_fn": lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)}
    with subprocess.Popen(command, cwd=ROOT, **pipes, **restore_sigint) as process:
        try:
            said = ""
            while not (named := re.search(r"(?m)^benchmark (\d+) ", said)):
                line = process.stderr.readline()
                assert line, said
                said += line
            yield process, int(named[1]), said
        finally:
            process.kill()


def run_of(bank, run_id):
    return bank.rest("GET", f"benchmarks/{run_id}/")[1]


def words(markup):
    """The texts of the elements, each between bars."""
    return re.sub(r"(\s*<[^>]*>\s*)+", "|", markup)


def total_of(run, rates):
    """The operations that a chart shows, and how many the rounding of its times and rates can hide."""
    ends = [point[0] for point in run["course"]]
    total = sum(rate * (end - begin) for rate, begin, end in zip(rates, [0, *ends], ends, strict=False))
    return pytest.approx(total, abs=0.012 * sum(rates) + 1)


def check_surfaces(bank, run, printed):
    result, path = run["result"], f"/benchmarks/{run['id']}/"
    succeeded, aborted = result["committed"] + result["reads"], sum(result["aborted"].values())
    rate, latency = result["throughput_tps"], result["latency_ms"]
    calls = (succeeded + aborted) / (result["parameters"]["bulk"] or 1)
    shown = latency | {name: None for name, needed in (("p99", 100), ("p999", 1_000)) if calls < needed}
    p50, p99 = format_latency(shown["p50"]), format_latency(shown["p99"])
    failures = {"aborted": aborted, "refused": sum(result["refused"].values()), "unknown": result["unknown"]}
    failed = " or ".join(outcome for outcome, count in failures.items() if count)
    failed_share = percent(sum(failures.values()) / result["transfers"])
    aborted_share = percent(aborted / (aborted + result["committed"]))
    assert rate * result["duration_s"] == pytest.approx(succeeded, abs=rate / 1_000 + 1)

    listed = next(row for row in bank.rest("GET", "benchmarks/")[1]["results"] if row["id"] == run["id"])
    assert (listed["throughput_tps"], listed["p99_ms"]) == (run["throughput_tps"], run["p99_ms"])
    assert (run["throughput_tps"], run["p99_ms"]) == (rate, latency["p99"])
    assert json.loads(bank.page(f"/api{path}results.json")) == result
    counts = [run["progress"][name] for name in ("succeeded", "aborted", "ended")]
    assert counts == [succeeded, aborted, result["transfers"] + result["reads"]]

    assert {len(point) for point in run["course"]} == {4}
    assert succeeded == total_of(run, [point[1] for point in run["course"]])
    assert aborted == total_of(run, run["aborts"])

    page = html.unescape(words(bank.page(path)))
    headline = f"|operations a second|{number(rate)}|median wait, p50|{p50}|"
    headline += f"long wait, p99|{p99}|" if shown["p99"] else ""
    assert headline + (f"of transfers {failed}|{failed_share}|" if failed else "") in page
    assert f"|Transfers committed|{result['committed']:,}|Balances read|{result['reads']:,}|" in page
    columns = (shown[name] for name in ("mean", "p50", "p95", "p99", "p999", "max"))
    latencies = "|".join("–" if ms is None else f"{ms:,.2f}" for ms in columns)
    assert f"|all|{number(rate)}|{latencies}|" in page and f"|Version|{result['about']['version']}" in page

    comparison = words(bank.page(f"/benchmarks/?run={run['id']}"))
    in_list = f"{result['cross_shard_pct']:.0f} % of transfers cross" + f", {failed_share} {failed}" * bool(
        failed
    )
    assert f"{in_list}|{number(rate)}|" in comparison
    assert f"|Succeeded a second|{number(rate)}|" in comparison
    assert f"|Median wait, p50|{p50}|Long wait, p99|{p99}|" in comparison
    if aborted:
        answered = number(rate * (1 + aborted / succeeded) if succeeded else aborted / result["duration_s"])
        assert f"|Answered a second|{answered}|Transfers aborted|{aborted_share}|" in comparison

    rows = list(csv.reader(io.StringIO(bank.page(f"/api{path}results.csv"))))
    cells = {(section, name): value for section, name, value in rows}
    assert (float(cells["result", "throughput_tps"]), float(cells["latency_ms", "p99"])) == (
        rate,
        latency["p99"],
    )
    assert sum(int(value) for section, _, value in rows if section == "aborted") == aborted
    assert sum(int(value) for section, _, value in rows if section == "timeline") == succeeded

    report = html.unescape(words(bank.page(f"/api{path}report.html").partition("<script")[0]))
    long_wait = f"p99|{shown['p99']:,.2f} ms|" if shown["p99"] else ""
    assert f"|Per second|{number(rate)}|p50|{latency['p50']:,.2f} ms|{long_wait}" in report
    assert f"|committed|{result['committed']:,}|read|{result['reads']:,}|" in report
    assert (
        f"|all|{number(rate)}|{latencies}|" in report and f"|version|{result['about']['version']}|" in report
    )
    assert all(f"{mark['text']} at " in text for mark in run["marks"] for text in (page, report))

    assert re.search(
        rf"(?m)^ all +{number(rate)} +\S+ +{latency['p50']:.2f} +\S+ +{latency['p99']:.2f} ", printed
    )
    assert f"committed {result['committed']:,}, reads {result['reads']:,}, aborted {aborted:,}," in printed
    assert all(
        result["explanation"][0] in text for text in (page, report, printed, cells["explanation", "1"])
    )


@pytest.mark.timeout(240)
@pytest.mark.parametrize("load", LOADS)
def test_every_surface_gives_the_same_figures(bank, load, tmp_path):
    (tmp_path / "file.csv").write_text(FILE)
    arguments = [str(tmp_path / "file.csv") if word == "FILE" else word for word in LOADS[load].split()]
    with bench(bank, "--warmup", "0", *arguments) as (process, run_id, said):
        if load == "a fault":
            until(lambda: run_of(bank, run_id)["course"], "it measures")
            leader = until(lambda: bank.rest("GET", "clusters/")[1]["results"][0]["leader"], "a leader")
            assert bank.rest("POST", f"nodes/{leader}/kill/")[0] == 200
        said += process.stderr.read()
        printed = process.stdout.read()
        assert process.wait() == 0, said
    run = run_of(bank, run_id)
    check_surfaces(bank, run, printed)
    if load in ("aborts", "a replay"):
        assert run["result"]["aborted"] and "will abort" in said
    if load == "a fault":
        assert bank.rest("POST", "faults/heal/")[0] == 200
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the bank is ready")
        (death,) = (mark for mark in run["marks"] if mark["text"] == f"node {leader} down")
        assert f"node {leader} down at " in said
        assert run["course"][0][0] <= death["seconds"]
        assert any(mark["kind"] == "election" and mark["seconds"] > 0 for mark in run["marks"])


@pytest.mark.parametrize(
    ("sent", "exit_status", "status"),
    [(signal.SIGINT, 130, "cancelled"), (signal.SIGTERM, -15, "running"), (signal.SIGHUP, -15, "running")],
)
def test_only_ctrl_c_cancels_the_run(bank, sent, exit_status, status):
    with bench(bank, "--duration", "600", "--rate", "5", "--accounts", "60") as (process, run_id, said):
        assert "--accounts has no effect" in said
        until(lambda: run_of(bank, run_id)["status"] == "running", "it runs")
        process.send_signal(sent)
        assert process.wait(WAIT_S) == exit_status
        assert (f"benchmark {run_id} is cancelled" in process.stderr.read()) == (status == "cancelled")
    until(lambda: run_of(bank, run_id)["status"] == status, f"it is {status}")
    bank.rest("DELETE", f"benchmarks/{run_id}/")
    until(lambda: run_of(bank, run_id)["status"] == "cancelled", "it is over")
