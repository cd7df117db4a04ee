"""``POST /api/clusters/`` on a bank of ``runbank``: under load, beside other commands, and killed halfway."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tarfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psutil
import pytest
from websockets.sync.client import connect

from consensus.protocol import topology_file
from consensus.supervisor import served_bank
from consensus.supervisor.folder import DataFolder
from tests.process.growing import (
    ADDING_S,
    add_cluster,
    checked_load,
    move,
    supervisor_status,
    wait_until_ready,
)
from tests.process.served import ROOT, RunningBank, runbank, until
from tests.process.small_bank import small_topology
from tests.waiting import until_blocking

pytestmark = pytest.mark.timeout(600)

SIZES = ("--clusters", "2", "--nodes", "3", "--accounts", "400", "--balance", "100")


def command(*arguments: Any) -> str:
    program = (sys.executable, "-c", "from bankweb.program import main; main()")
    done = subprocess.run(
        (*program, *map(str, arguments)), cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def balances(bank: RunningBank) -> dict[int, tuple[int, int]]:
    """Each account's cluster and balance, by an audit."""
    audit = until(lambda: (answer := bank.rest("GET", "audit/"))[0] == 200 and answer[1], "an audit")
    assert audit["total"] == audit["expected"]
    rows = bank.rest("GET", "accounts/?limit=1000")[1]["results"]
    return {row["id"]: (row["cluster"], row["balance"]) for row in rows}


def errors_of_site(data_dir: Path) -> list[str]:
    return re.findall(r".* (?:ERROR|CRITICAL) .*", DataFolder(data_dir).log_path("site").read_text())


@pytest.mark.deep
def test_a_cluster_is_added_under_load_and_is_there_after_a_restart(tmp_path: Path) -> None:
    data_dir = tmp_path / "bank"
    with runbank(data_dir, *SIZES) as bank:
        wait_until_ready(bank, 2)
        pids = {node["pid"] for node in supervisor_status(data_dir)["nodes"].values()}

        url, headers = bank.base.replace("http", "ws", 1), {"Authorization": f"Token {bank.token}"}
        with (
            connect(f"{url}/ws/live/", additional_headers=headers, proxy=None, max_queue=None) as page,
            checked_load(data_dir, bank) as load,
        ):
            status, cluster = add_cluster(bank, "one")
            assert status == 201, cluster
            assert (cluster["id"], [node["id"] for node in cluster["nodes"]]) == (3, [7, 8, 9])
            assert cluster["leader"] and bank.rest("GET", "health/ready/")[0] == 200
            assert load.unanswered == []
            move(bank, [1, 2, 399], to=3)
            run = json.loads(page.recv())["run"]
            events = (event for frame in map(json.loads, page) for event in frame.get("events", ()))
            assert next(event["nodes"] for event in events if event["k"] == "cluster.add") == [7, 8, 9]
        assert [path.name for path in (data_dir / "recordings").glob("live-*") if path.is_dir()] == [run]
        assert pids < {node["pid"] for node in supervisor_status(data_dir)["nodes"].values()}
        assert add_cluster(bank, "one")[1]["id"] == 3
        assert {node["restarts"] for node in supervisor_status(data_dir)["nodes"].values()} == {0}
        before = balances(bank)
    assert errors_of_site(data_dir) == []

    with runbank(data_dir, *SIZES) as bank:
        assert add_cluster(bank, "one")[1]["id"] == 3
        wait_until_ready(bank, 3)
        assert balances(bank) == before


# --- killed halfway --------------------------------------------------------------------------------

STEPS = ("its nodes start", "form a cluster")


def wait_for_step(data_dir: Path, step: str) -> None:
    """The log has each step, also one that is over before the next look."""
    log = data_dir.with_suffix(".log")
    until_blocking(lambda: step in log.read_text(), step, ADDING_S)


def pid_of_site(bank: RunningBank, data_dir: Path) -> int:
    return supervisor_status(data_dir)["site"]["pid"]


def pid_of_leader(bank: RunningBank, data_dir: Path) -> int:
    """Node 1 leads the registrar."""
    return until(lambda: supervisor_status(data_dir)["nodes"]["1"]["pid"], "node 1 runs")


def pid_of_new_node(bank: RunningBank, data_dir: Path) -> int:
    return until(lambda: supervisor_status(data_dir)["nodes"].get("7", {}).get("pid"), "node 7 runs")


@pytest.mark.deep
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("victim", [pid_of_site, pid_of_leader, pid_of_new_node])
def test_the_adding_completes_although_a_process_is_killed(
    victim: Callable[[RunningBank, Path], int], step: str, tmp_path: Path
) -> None:
    data_dir = tmp_path / "bank"
    with runbank(data_dir, *SIZES) as bank, ThreadPoolExecutor(1) as thread:
        wait_until_ready(bank, 2)
        with checked_load(data_dir):
            answer = thread.submit(add_cluster, bank, "one")
            wait_for_step(data_dir, step)
            os.kill(victim(bank, data_dir), signal.SIGKILL)
            if victim is pid_of_site:
                answer.exception()
            else:
                assert answer.result()[0] == 201, answer.result()
            wait_until_ready(bank, 3)
            status, cluster = add_cluster(bank, "one")
            assert (status, cluster.get("id")) == (201, 3), cluster
            wait_until_ready(bank, 3)
            move(bank, [1, 399], to=3)


@pytest.mark.deep
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGTERM], ids=["killed", "stopped"])
def test_the_next_start_completes_the_adding(signal_number: int, step: str, tmp_path: Path) -> None:
    data_dir = tmp_path / "bank"
    with ExitStack() as stack, ThreadPoolExecutor(1) as thread:
        options = ("--no-ambient", *SIZES)
        _, child = stack.enter_context(served_bank.runbank(data_dir, *options, environment=os.environ))
        bank = RunningBank(child.pid, DataFolder(data_dir))
        wait_until_ready(bank, 2)
        with checked_load(data_dir):
            thread.submit(add_cluster, bank, "one")
            wait_for_step(data_dir, step)
            processes = bank.children()
            child.signal(signal_number)
            until(lambda: not child.running and not any(map(is_alive, processes)), "the bank has ended")
            bank = stack.enter_context(runbank(data_dir, *SIZES))
            wait_until_ready(bank, 3)
            until(lambda: not supervisor_status(data_dir)["growth"]["cluster"], "the adding is complete")
            assert add_cluster(bank, "one")[1]["id"] == 3
            move(bank, [1, 399], to=3)
        assert not DataFolder(data_dir).stored_topology().init


def is_alive(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


# --- beside the other features ---------------------------------------------------------------------


@pytest.mark.deep
def test_resets_and_restores_before_and_after_the_adding(tmp_path: Path) -> None:
    data_dir = tmp_path / "bank"
    with runbank(data_dir, *SIZES) as bank:
        wait_until_ready(bank, 2)
        initial = balances(bank)
        assert bank.rest("POST", "reset/")[0] == 200
        wait_until_ready(bank, 2)
        assert bank.rest("POST", "transactions/", {"sender": 1, "receiver": 400, "amount": 7})[0] == 200
        small = balances(bank)
        command("backup", tmp_path / "small.zip", "--data-dir", data_dir)
        command("restore", tmp_path / "small.zip", "--data-dir", data_dir)
        wait_until_ready(bank, 2)

        with ThreadPoolExecutor(1) as thread:
            answer = thread.submit(add_cluster, bank)
            wait_for_step(data_dir, "its nodes start")
            status, refusal = bank.rest("POST", "reset/")
            assert (status, "Adding a cluster" in refusal["detail"]) == (409, True), refusal
            assert answer.result()[0] == 201
        move(bank, [1, 400], to=3)
        grown = balances(bank)
        command("backup", tmp_path / "grown.zip", "--data-dir", data_dir)

        for backup, expected in (("small.zip", small), ("grown.zip", grown)):
            command("restore", tmp_path / backup, "--data-dir", data_dir)
            wait_until_ready(bank, 3)
            assert balances(bank) == expected
            move(bank, [5], to=3)
        assert bank.rest("POST", "reset/")[0] == 200
        wait_until_ready(bank, 3)
        assert balances(bank) == initial
        assert add_cluster(bank)[1]["id"] == 4
        move(bank, [5], to=4)
    assert errors_of_site(data_dir) == []


@pytest.mark.deep
def test_experiments_keep_the_adding_out_and_run_on_the_grown_bank(tmp_path: Path) -> None:
    data_dir = tmp_path / "bank"
    sets = 'Set Number,Transactions,Live Nodes\n1,"(1, 9000, 3)","[n1, n2, n3, n4, n5, n6, n7, n8, n9]"\n'

    def finished(path: str, field: str, *states: str) -> dict[str, Any]:
        return until(lambda: (row := bank.rest("GET", path)[1])[field] in states and row, f"{path} ends")

    with runbank(data_dir, "--ambient") as bank:
        wait_until_ready(bank, 3)
        test_sets = bank.rest("POST", "testsets/", {"content": sets, "bank": "live"})[1]["id"]
        benchmark = bank.rest("POST", "benchmarks/", {"bank": "live", "duration": 60, "rate": 50})[1]["id"]
        until(lambda: bank.rest("GET", "experiments/")[1]["running"], "the benchmark runs")
        status, refusal = add_cluster(bank)
        assert (status, "enchmark" in refusal["detail"]) == (409, True), refusal
        bank.rest("DELETE", f"benchmarks/{benchmark}/")
        until(lambda: not bank.rest("GET", "experiments/")[1]["running"], "the benchmark has ended")

        assert add_cluster(bank)[0] == 201
        committed = bank.rest("GET", "ambient/")[1]["committed"]
        until(
            lambda: bank.rest("GET", "ambient/")[1]["committed"] > committed + 20, "ambient traffic goes on"
        )

        benchmark = bank.rest("POST", "benchmarks/", {"bank": "live", "duration": 2, "rate": 50})[1]["id"]
        row = finished(f"benchmarks/{benchmark}/", "status", "done", "failed")
        assert row["status"] == "done", row

        verdict = bank.rest("POST", "scenarios/", {"name": "kill-the-leader", "bank": "live"})[1]["id"]
        row = finished(f"verdicts/{verdict}/", "status", "done", "failed")
        assert row["status"] == "done", row

        wait_until_ready(bank, 4)
        assert bank.rest("POST", f"testsets/{test_sets}/next/")[0] == 200
        row = finished(f"testsets/{test_sets}/", "state", "ready", "failed")
        assert row["state"] == "ready" and not row["error"], row
    assert errors_of_site(data_dir) == []


@pytest.mark.deep
@pytest.mark.parametrize("release", ["0.1", "0.7"])
def test_the_folder_of_an_earlier_release_gains_a_cluster(release: str, tmp_path: Path) -> None:
    with tarfile.open(ROOT / "tests" / "data" / f"release-{release}.tar.xz") as archive:
        archive.extractall(tmp_path)
    count = len(DataFolder(tmp_path / "bank").stored_topology().clusters)
    with runbank(tmp_path / "bank") as bank:
        wait_until_ready(bank, count)
        before = balances(bank)
        status, cluster = add_cluster(bank)
        assert (status, cluster.get("id")) == (201, count + 1), cluster
        move(bank, [1], to=count + 1)
        assert balances(bank) == {**before, 1: (count + 1, before[1][1])}


@pytest.mark.deep
def test_a_users_file_is_left_alone_and_the_commands_of_the_refusal_grow_its_bank(tmp_path: Path) -> None:
    data_dir, path = tmp_path / "bank", tmp_path / "my bank.yaml"
    text = "# mine\n" + topology_file.dump(small_topology(1, 1, 100, 10))
    path.write_text(text)
    with runbank(data_dir, "--topology", str(path)) as bank:
        wait_until_ready(bank, 1)
        assert bank.rest("POST", "reset/")[0] == 200
        status, refusal = add_cluster(bank)
    assert (status, path.read_text()) == (409, text)
    (advice,) = re.findall("`(.*?)`", refusal["detail"])
    words = shlex.split(advice)
    command(*words[words.index("grow") :])
    grown_text = path.read_text()
    with runbank(data_dir, "--topology", str(path)) as bank:
        wait_until_ready(bank, 2)
        until(lambda: not supervisor_status(data_dir)["growth"]["cluster"], "the adding is complete")
        move(bank, [1], to=2)
    assert path.read_text() == grown_text
