"""Tests the client library, benchmarks and fault injection over REST. All tests share one running bank."""

import csv
import io
import json
import os
import signal
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from consensus.cli.bench import main as bench_command
from consensus.client import connect
from tests.benchmark.test_command import parse_bench_arguments
from tests.process.served import RunningBank, runbank, until


@pytest.fixture(scope="module")
def bank(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningBank]:
    folder = tmp_path_factory.mktemp("rest") / "bank"
    with runbank(folder, "--clusters", "2", "--accounts", "90", "--balance", "500") as running:
        yield running


def wait_for_benchmark(bank: RunningBank, benchmark_id: int) -> Any:
    def finished_benchmark() -> Any:
        status, body = bank.rest("GET", f"benchmarks/{benchmark_id}/")
        assert status == 200
        return body if body["status"] in ("done", "failed", "cancelled") else None

    return until(finished_benchmark, f"benchmark {benchmark_id} is over")


def download(bank: RunningBank, benchmark_id: int, file_name: str) -> str:
    request = urllib.request.Request(
        f"{bank.base}/api/benchmarks/{benchmark_id}/{file_name}",
        headers={"Authorization": f"Token {bank.token}"},
    )
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            assert response.headers["Content-Disposition"].startswith("attachment")
            text: str = response.read().decode()
            return text
    except urllib.error.HTTPError as error:
        pytest.fail(f"{file_name} of benchmark {benchmark_id}: {error.read().decode()}")


@pytest.mark.timeout(240)
async def test_client_library_works_through_the_site(bank: RunningBank) -> None:
    async with connect(bank.url) as client:
        balances_before = await client.balances([40, 89])
        payment = await client.transfer(40, 89, amount=5)
        assert (await client.resolve(payment.id)).outcome == "committed"
        assert await client.balances([40, 89]) == {40: balances_before[40] - 5, 89: balances_before[89] + 5}


@pytest.mark.timeout(240)
def test_benchmarks_can_be_queued_cancelled_and_downloaded(
    bank: RunningBank, capsys: pytest.CaptureFixture[str]
) -> None:
    """A benchmark runs on a private bank by default, or on the site's live bank with ``bank: shown``."""
    small_load = {"transactions": 300, "clients": 6, "warmup": 0}
    status, live_run = bank.rest(
        "POST", "benchmarks/", {"preset": "communities", "bank": "shown", "amount": 1, **small_load}
    )
    assert (status, live_run["bank"]) == (200, "shown")
    status, private_run = bank.rest(
        "POST",
        "benchmarks/",
        {"name": "mine", "accounts": 60, "clusters": 2, "nodes": 1, "generators": 2, **small_load},
    )
    assert (status, private_run["status"]) == (200, "queued")
    status, queued_run = bank.rest("POST", "benchmarks/", {"duration": 600.0})
    assert bank.rest("DELETE", f"benchmarks/{queued_run['id']}/")[1]["status"] == "cancelled"

    body = wait_for_benchmark(bank, live_run["id"])
    assert (body["status"], body["error"]) == ("done", None)
    result = body["result"]
    assert result["conserved"] and result["replicas_agree"] and result["committed"] > 200
    assert (result["parameters"]["accounts"], result["parameters"]["balance"]) == (90, 500)
    assert body["machine"]["cores"] >= 1

    body = wait_for_benchmark(bank, private_run["id"])
    assert (body["status"], body["name"], body["error"]) == ("done", "mine", None)
    assert body["result"]["parameters"]["clusters"] == 2
    rows = list(csv.reader(io.StringIO(download(bank, private_run["id"], "results.csv"))))
    assert ["parameter", "accounts", "60"] in rows
    assert json.loads(download(bank, private_run["id"], "results.json")) == body["result"]
    report = download(bank, private_run["id"], "report.html")
    assert f"Benchmark {private_run['id']}: mine" in report and "Plotly" in report
    assert body["result"]["generators"]["processes"] == 2

    status, long_run = bank.rest(
        "POST", "benchmarks/", {"duration": 600.0, "accounts": 60, "clusters": 1, "nodes": 1, "clients": 1}
    )
    until(
        lambda: bank.rest("GET", f"benchmarks/{long_run['id']}/")[1]["progress"],
        "the benchmark reports progress",
    )
    assert bank.rest("DELETE", f"benchmarks/{long_run['id']}/")[0] == 200
    assert wait_for_benchmark(bank, long_run["id"])["status"] == "cancelled"

    options = ["--transactions", "200", "--clients", "5", "--amount", "1", "--warmup", "0", "--json"]
    assert bench_command.main(parse_bench_arguments("--site", bank.url, *options)) == 0
    cli_result = json.loads(capsys.readouterr().out)
    assert cli_result["conserved"] and cli_result["parameters"]["accounts"] == 90
    for invalid_body in ({"bank": "shown", "accounts": 60}, {"clients": 0}, {"preset": "no"}, {"x": 1}):
        assert bank.rest("POST", "benchmarks/", invalid_body)[0] == 400
    status, listing = bank.rest("GET", "benchmarks/")
    assert [row["status"] for row in listing["results"]] == [
        "done",
        "cancelled",
        "cancelled",
        "done",
        "done",
    ]


@pytest.mark.timeout(240)
def test_bank_recovers_from_faults_injected_over_rest(bank: RunningBank) -> None:
    """Kill, restart, fail and recover a leader over REST. A worker killed from outside is restarted."""

    def get_node(number: int) -> dict[str, Any]:
        status, body = bank.rest("GET", f"nodes/{number}/")
        assert status == 200, body
        return dict(body)

    def transfer_commits() -> bool:
        status, body = bank.rest("POST", "transactions/", {"sender": 1, "receiver": 2, "amount": 1})
        return (status, body.get("outcome")) == (200, "committed")

    def leaders_of_cluster_1() -> list[int]:
        return [number for number in (1, 2, 3) if get_node(number)["role"] == "leader"]

    first_leader = until(leaders_of_cluster_1, "a leader is shown")[0]
    assert bank.rest("POST", f"nodes/{first_leader}/kill/")[0] == 200
    until(transfer_commits, "the others elect a leader")
    assert get_node(first_leader)["state"] == "killed"
    assert bank.rest("POST", f"nodes/{first_leader}/restart/")[0] == 200
    until(lambda: get_node(first_leader)["role"] in ("follower", "leader"), "the old leader is back")

    # Wait for a leader again. The site shows each node's last reported role, and on a busy machine
    # another election may be in progress.
    leader = until(leaders_of_cluster_1, "a leader is shown")[0]
    # Unlike "kill", "fail" leaves the process running. The node only acts as if it were disconnected.
    assert bank.rest("POST", f"nodes/{leader}/fail/")[0] == 200
    until(lambda: get_node(leader)["state"] == "failed", "the leader is shown as failed")
    until(transfer_commits, "the others elect a leader again")
    assert bank.rest("POST", f"nodes/{leader}/recover/")[0] == 200
    until(
        lambda: get_node(leader)["state"] == "up" and get_node(leader)["role"] != "",
        "the old leader is up and has reported a role",
    )

    pid = bank.workers()[0]
    os.kill(pid, signal.SIGKILL)
    until(lambda: len(set(bank.workers()) - {pid}) == 6, "a dead worker is replaced")
    until(transfer_commits, "transfers go on")
