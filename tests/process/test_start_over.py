"""The whole way on a bank of ``runbank``: add, fill, drain, start over, and judge the course's test sets."""

import asyncio
import fcntl
import json
import os
import signal
import tarfile
from contextlib import ExitStack

import pytest

from consensus.client.errors import ClientError, IncompleteError
from consensus.client.site_clusters import Clusters
from consensus.supervisor import control_socket, served_bank
from consensus.supervisor.folder import DataFolder
from tests.compatibility.record_bank import (
    ADDING_KEY,
    PASSWORD,
    fetch_all_rows,
    identity,
    transfer_many,
)
from tests.process.growing import add_cluster, wait_until_ready
from tests.process.served import ROOT, RunningBank, runbank, until
from tests.process.test_growth import command, errors_of_site, is_alive
from tests.process.test_released_data import renew_keys, signs_in
from tests.waiting import until_blocking

pytestmark = pytest.mark.timeout(900)

SETS_S = 600.0
PAYMENT = {"sender": 1, "receiver": 9_000, "amount": 3}
KEY = {"Idempotency-Key": "rent"}


def add_fill_and_drain(bank):
    """Returns a payment that the added cluster has made."""
    clusters = Clusters(bank.url)
    wait_until_ready(bank, 3)
    assert add_cluster(bank, "one")[0] == 201
    filled = clusters.wait(clusters.fill(4))
    assert filled.status == "done"
    status, paid = bank.rest("POST", "transactions/", PAYMENT | {"sender": filled.moves[0][0]}, **KEY)
    assert (status, paid["outcome"], paid["clusters"][0]) == (200, "committed", 4)
    assert clusters.wait(clusters.drain(4)).status == "done"
    until(lambda: clusters.states()[3].state == "drained", "cluster 4 is drained")
    return bank.rest("GET", f"transactions/{paid['id']}/")[1]


def judge(bank, **file):
    """The run of a file of test sets on the live bank."""
    path = f"testsets/{bank.rest('POST', 'testsets/', {**file, 'bank': 'live'})[1]['id']}/"
    assert bank.rest("POST", f"{path}all/")[0] == 200

    def has_ended():
        run = bank.rest("GET", path)[1]
        assert run["error"] is None
        return run["verdict"] and run["state"] == "ready"

    until_blocking(has_ended, "the last set is over", SETS_S)
    assert bank.rest("POST", f"{path}release/")[0] == 200
    return bank.rest("GET", path)[1]


def check_new_bank(bank, old, paid, data_dir):
    wait_until_ready(bank, 3)
    name, incarnation = identity(bank)
    assert name != old[0] and incarnation > old[1]
    assert sorted(path.name for path in data_dir.glob("node-*")) == [f"node-{n}" for n in range(1, 10)]
    assert {(each.accounts, each.state) for each in Clusters(bank.url).states()} == {(3_000, "active")}
    assert bank.rest("GET", "accounts/summary/")[1] == {"count": 9_000, "min": 10, "max": 10, "total": 90_000}
    repeated = bank.rest("POST", "transactions/", PAYMENT | {"sender": paid["sender"]}, **KEY)
    assert (repeated[0], repeated[1]["reason"]) == (409, "other_bank")
    status, steps = bank.rest("GET", f"transactions/{paid['id']}/steps/")
    assert status == 200 and set(steps["clusters"][0]["nodes"]) <= {10, 11, 12}
    assert bank.rest("POST", "reset/", {"start_over": old[0]})[0] == 409
    run = judge(bank, file="course-testcases.csv")
    assert (run["verdict"], len(run["sets"])) == ("passed", 11), [each["deviations"] for each in run["sets"]]
    verdict_page = bank.page(f"/testsets/{run['id']}/")
    assert "Leaders fail in turn" in verdict_page and "Five clusters of five" not in verdict_page
    assert errors_of_site(data_dir) == []


@pytest.mark.deep
def test_add_fill_drain_start_over_and_judge(tmp_path):
    data_dir, backup = tmp_path / "bank", tmp_path / "grown.zip"
    with runbank(data_dir) as bank:
        paid = add_fill_and_drain(bank)
        command("backup", backup, "--bank", data_dir)
        one_set = 'Set,Transactions,Live Nodes\n1,"(1, 4000, 2)","[n1, n2, n4, n5, n7, n8]"\n'
        grown_run = judge(bank, content=one_set)
        assert (grown_run["verdict"], grown_run["sets"][0]["live"][-3:]) == ("passed", [10, 11, 12])

        old = identity(bank)
        status, new = bank.rest("POST", "reset/", {"start_over": old[0]})
        assert status == 202, new
        until(lambda: identity(bank) == (new["bank"], new["incarnation"]), "the site has the new bank")
        check_new_bank(bank, old, paid, data_dir)
        assert bank.rest("GET", f"transactions/{paid['id']}/")[1]["undone"] is True
        assert bank.rest("GET", f"testsets/{grown_run['id']}/")[1] == grown_run

        wait_until_ready(bank, 3)
        assert add_cluster(bank, "one")[0] == 409, "that key has added a cluster to the former bank"
        assert add_cluster(bank, "two")[0] == 201
        command("restore", backup, "--overwrite", "--bank", data_dir)  # the test sets have moved money
        assert bank.rest("GET", f"accounts/{paid['sender']}/")[1]["balance"] == 10 - PAYMENT["amount"]


@pytest.mark.parametrize(
    "is_halfway", [pytest.param(False, marks=pytest.mark.deep), True], ids=["once decided", "halfway"]
)
def test_the_next_start_completes_it_after_a_kill(is_halfway, tmp_path):
    data_dir = tmp_path / "bank"
    folder = DataFolder(data_dir)
    with ExitStack() as stack:
        _, child = stack.enter_context(served_bank.runbank(data_dir, "--no-ambient", environment=os.environ))
        bank = RunningBank(child.pid, folder)
        paid = add_fill_and_drain(bank)
        old, processes = identity(bank), bank.children()
        # The test stands in for the site, so the supervisor waits for its word before it goes on.
        new = asyncio.run(control_socket.ask(folder.socket_path, "start-over", key=old[0]))
        with (data_dir / "node-5/lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_SH)  # the supervisor cannot get past node 4
            if is_halfway:
                asyncio.run(control_socket.ask(folder.socket_path, "answered"))
                until(lambda: new["bank"] in (data_dir / "node-4/label.json").read_text(), "node 4 is new")
            child.signal(signal.SIGKILL)
            until(lambda: not child.running and not any(map(is_alive, processes)), "the bank has ended")
        assert old[0] in (data_dir / "node-5/label.json").read_text()

        bank = stack.enter_context(runbank(data_dir, "--clusters", "4"))
        until(lambda: identity(bank) == (new["bank"], new["incarnation"]), "the site has the new bank")
        check_new_bank(bank, old, paid, data_dir)


def test_the_folder_of_release_0_8_starts_over(tmp_path):
    with tarfile.open(ROOT / "tests/data/release-0.8.tar.xz") as archive:
        archive.extractall(tmp_path)
    data_dir = tmp_path / "bank"
    before = json.loads((data_dir / "answers.json").read_text(encoding="utf-8"))
    renew_keys(data_dir, has_bulk=True)
    with runbank(data_dir) as bank:
        wait_until_ready(bank, 4)
        status, new = bank.rest("POST", "reset/", {"start_over": identity(bank)[0]})
        assert (status, new.get("incarnation")) == (202, 2), new
        until(lambda: identity(bank) == (new["bank"], 2), "the site has the new bank")
        wait_until_ready(bank, 3)

        assert {(each.accounts, each.state) for each in Clusters(bank.url).states()} == {(80, "active")}
        transfer = {"sender": 1, "receiver": 2, "amount": 5}
        status, refusal = bank.rest("POST", "transactions/", transfer, **{"Idempotency-Key": "key-0"})
        assert (status, refusal["reason"]) == (409, "other_bank")
        with pytest.raises(IncompleteError) as resumed:
            transfer_many(data_dir, before["many"]["progress"])
        assert resumed.value.result.reason == "other_bank"
        for plan in before["redistributions"]:
            assert bank.rest("POST", f"redistributions/{plan['id']}/rollback/")[0] == 409
        with pytest.raises(AssertionError, match=new["bank"]):
            command("history", tmp_path / "all.csv", "--position", data_dir / "position", "--bank", data_dir)
        summary = bank.rest("GET", "accounts/summary/")[1]
        assert summary == {"count": 240, "min": 1_000, "max": 1_000, "total": 240_000}

        assert signs_in(bank.base, PASSWORD)
        for name in ("benchmarks", "verdicts", "redistributions", "recordings", "testsets"):
            assert {row["id"] for row in before[name]} <= {row["id"] for row in fetch_all_rows(bank, name)}
        assert "stored" in {row["name"] for row in fetch_all_rows(bank, "scenarios")}

        with pytest.raises(ClientError, match="before the bank started over"):
            Clusters(bank.url).add(ADDING_KEY)
        assert Clusters(bank.url).add("a key of the new bank").id == 4
        command("restore", data_dir / "backup.zip", "--bank", data_dir)
        audit = bank.rest("GET", "audit/?totals=1")[1]
        assert audit["total"] == audit["expected"]
    assert errors_of_site(data_dir) == []
