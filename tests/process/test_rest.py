"""The client library, benchmarks and faults over REST, on one bank with its site."""

from __future__ import annotations

import argparse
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

from consensus.cli import bench_command
from consensus.client import connect
from tests.process.served import Running, runbank, until


@pytest.fixture(scope="module")
def bank(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    folder = tmp_path_factory.mktemp("rest") / "bank"
    with runbank(folder, "--clusters", "2", "--accounts", "90", "--balance", "500") as running:
        yield running


def ended(bank: Running, key: int) -> Any:
    def over() -> Any:
        status, body = bank.rest("GET", f"benchmarks/{key}/")
        assert status == 200
        return body if body["status"] in ("done", "failed", "cancelled") else None

    return until(over, f"benchmark {key} is over")


def downloaded(bank: Running, key: int, name: str) -> str:
    request = urllib.request.Request(
        f"{bank.base}/api/benchmarks/{key}/{name}", headers={"Authorization": f"Token {bank.token}"}
    )
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            assert response.headers["Content-Disposition"].startswith("attachment")
            text: str = response.read().decode()
            return text
    except urllib.error.HTTPError as error:
        pytest.fail(f"{name} of benchmark {key}: {error.read().decode()}")


@pytest.mark.timeout(240)
async def test_the_client_library_through_the_site(bank: Running) -> None:
    async with connect(bank.url) as client:
        before = await client.balances([40, 89])
        paid = await client.transfer(40, 89, amount=5)
        assert (await client.resolve(paid.id)).outcome == "committed"
        assert await client.balances([40, 89]) == {40: before[40] - 5, 89: before[89] + 5}


@pytest.mark.timeout(240)
def test_benchmarks_over_rest(bank: Running, capsys: pytest.CaptureFixture[str]) -> None:
    """On a private bank and on the live one: queued, cancelled, with figures."""
    small = {"transactions": 300, "clients": 6, "warmup": 0}
    status, shown = bank.rest(
        "POST", "benchmarks/", {"preset": "communities", "bank": "shown", "amount": 1, **small}
    )
    assert (status, shown["bank"]) == (200, "shown")
    status, private = bank.rest(
        "POST",
        "benchmarks/",
        {"name": "mine", "accounts": 60, "clusters": 2, "nodes": 1, "generators": 2, **small},
    )
    assert (status, private["status"]) == (200, "queued")
    status, late = bank.rest("POST", "benchmarks/", {"duration": 600.0})
    assert bank.rest("DELETE", f"benchmarks/{late['id']}/")[1]["status"] == "cancelled"

    body = ended(bank, shown["id"])
    assert (body["status"], body["error"]) == ("done", None)
    result = body["result"]
    assert result["conserved"] and result["replicas_agree"] and result["committed"] > 200
    assert (result["parameters"]["accounts"], result["parameters"]["balance"]) == (90, 500)
    assert body["machine"]["cores"] >= 1

    body = ended(bank, private["id"])
    assert (body["status"], body["name"], body["error"]) == ("done", "mine", None)
    assert body["result"]["parameters"]["clusters"] == 2
    rows = list(csv.reader(io.StringIO(downloaded(bank, private["id"], "results.csv"))))
    assert ["parameter", "accounts", "60"] in rows
    assert json.loads(downloaded(bank, private["id"], "results.json")) == body["result"]
    report = downloaded(bank, private["id"], "report.html")
    assert f"Benchmark {private['id']}: mine" in report and "Plotly" in report
    assert body["result"]["generators"]["processes"] == 2

    status, running = bank.rest(
        "POST", "benchmarks/", {"duration": 600.0, "accounts": 60, "clusters": 1, "nodes": 1, "clients": 1}
    )
    until(lambda: bank.rest("GET", f"benchmarks/{running['id']}/")[1]["progress"], "it is on its way")
    assert bank.rest("DELETE", f"benchmarks/{running['id']}/")[0] == 200
    assert ended(bank, running["id"])["status"] == "cancelled"

    parser = argparse.ArgumentParser()
    bench_command.add_arguments(parser)
    options = ["--transactions", "200", "--clients", "5", "--amount", "1", "--warmup", "0", "--json"]
    assert bench_command.main(vars(parser.parse_args(["--site", bank.url, *options]))) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["conserved"] and told["parameters"]["accounts"] == 90
    for wrong in ({"bank": "shown", "accounts": 60}, {"clients": 0}, {"preset": "no"}, {"x": 1}):
        assert bank.rest("POST", "benchmarks/", wrong)[0] == 400
    status, listed = bank.rest("GET", "benchmarks/")
    assert [row["status"] for row in listed["results"]] == [
        "done",
        "cancelled",
        "cancelled",
        "done",
        "done",
    ]


@pytest.mark.timeout(240)
def test_faults_over_rest(bank: Running) -> None:
    """Kill, restart, fail and recover a leader through the site; an unasked death is made good."""

    def node(number: int) -> dict[str, Any]:
        status, body = bank.rest("GET", f"nodes/{number}/")
        assert status == 200, body
        return dict(body)

    def transfer_commits() -> bool:
        status, body = bank.rest("POST", "transactions/", {"sender": 1, "receiver": 2, "amount": 1})
        return (status, body.get("outcome")) == (200, "committed")

    def leading() -> list[int]:
        return [number for number in (1, 2, 3) if node(number)["role"] == "leader"]

    first = until(leading, "a leader is shown")[0]
    assert bank.rest("POST", f"nodes/{first}/kill/")[0] == 200
    until(transfer_commits, "the others elect a leader")
    assert node(first)["state"] == "killed"
    assert bank.rest("POST", f"nodes/{first}/restart/")[0] == 200
    until(lambda: node(first)["role"] in ("follower", "leader"), "the old leader is back")

    # Roles come from the last status of each node: on a busy machine the next election may be on its way.
    leader = until(leading, "a leader is shown")[0]
    assert bank.rest("POST", f"nodes/{leader}/fail/")[0] == 200
    until(lambda: node(leader)["state"] == "failed", "the leader acts disconnected")
    until(transfer_commits, "the others elect a leader again")
    assert bank.rest("POST", f"nodes/{leader}/recover/")[0] == 200
    until(
        lambda: (node(leader)["state"], node(leader)["role"] != "") == ("up", True),
        "the old leader is back",
    )

    pid = bank.workers()[0]
    os.kill(pid, signal.SIGKILL)
    until(lambda: len(bank.workers()) == 6 and pid not in bank.workers(), "a dead worker is replaced")
    until(transfer_commits, "transfers go on")
