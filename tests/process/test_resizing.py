"""A bank of ``runbank`` grows, is resized and shrinks under load, until none of its first nodes is left."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from msgspec.structs import replace

from consensus.client import ClientError, connect
from consensus.client.rest import NoResponseError
from consensus.client.site_clusters import Clusters
from consensus.protocol import topology_file
from consensus.supervisor import experiment_lock, served_bank
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.temporary_bank import topology_of
from tests.process.growing import checked_load, supervisor_status, wait_until_ready
from tests.process.served import RunningBank, runbank, until
from tests.process.test_growth import errors_of_site, is_alive
from tests.process.test_steering import BALANCE, check_statements, command, persistently, sizes
from tests.waiting import until_blocking

pytestmark = [pytest.mark.timeout(1_500), pytest.mark.deep]
ACCOUNTS = 300
WAIT_S = 240


def sizes_of(bank):
    with suppress(NoResponseError, KeyError):  # the site may be starting
        return {row["id"]: len(row["nodes"]) for row in bank.rest("GET", "clusters/")[1]["results"]}


def wait_until_gone(data_dir, cluster):
    folder = DataFolder(data_dir)
    until_blocking(lambda: cluster not in folder.stored_topology().cluster_by_id, timeout_s=WAIT_S)


def kill(data_dir, node=None):
    """Kill a node, or else the site, as soon as it runs."""

    def pid():
        status = supervisor_status(data_dir)
        return (status["site"] if node is None else status["nodes"].get(str(node), {})).get("pid")

    os.kill(until(pid, "the victim runs"), signal.SIGKILL)


def kill_leader(bank, data_dir, cluster):
    """A cluster that is being added has no leader yet, and loses its first node."""
    row = next((row for row in bank.rest("GET", "clusters/")[1]["results"] if row["id"] == cluster), {})
    kill(
        data_dir,
        row.get("leader") or DataFolder(data_dir).stored_topology().cluster_by_id[cluster].members[0],
    )


def wait_for_step(data_dir, title):
    """Each step of a resizing holds the bank's lock on the placement, and writes its title there."""
    lock = data_dir / experiment_lock.FOLDER / f"{experiment_lock.PLACEMENT}.lock"
    until_blocking(lambda: lock.exists() and title in lock.read_text(), title, WAIT_S)


@pytest.mark.parametrize("has_kills", [False, True], ids=["calm", "killed"])
def test_a_bank_outlives_all_its_first_nodes(tmp_path, has_kills):
    """With ``pytest -s``, it prints the longest time for which an account was away."""
    data_dir = tmp_path / "bank"
    data_dir.mkdir()
    topology = topology_of(3, 3, ACCOUNTS, BALANCE)
    timings = replace(topology.timings, twopc_ms=2_500)  # a busy machine can delay a vote by the usual 500 ms
    (data_dir / "nodes.yaml").write_text(topology_file.dump(replace(topology, timings=timings)))
    with runbank(data_dir) as bank:
        clusters, folder = Clusters(bank.url), DataFolder(data_dir)
        wait_until_ready(bank, 3)
        command("backup", tmp_path / "first.zip", "--bank", data_dir)

        def kill_in_each_step(cluster, heir):
            """In three resizings, each step loses the site, the old leader and the new leader."""
            titles = ("Adding a cluster", f"Draining cluster {cluster}", f"Retiring cluster {cluster}")
            for number, title in enumerate(titles):
                wait_for_step(data_dir, title)
                until(lambda: heir in folder.stored_topology().cluster_by_id, "the new cluster is stored")
                if victim := (None, cluster, heir)[(cluster + number) % 3]:
                    kill_leader(bank, data_dir, victim)
                else:
                    kill(data_dir)

        def resize(cluster, nodes, heir):
            with ThreadPoolExecutor(1) as thread:
                added = thread.submit(persistently, clusters.resize, cluster, nodes)
                if has_kills:
                    kill_in_each_step(cluster, heir)
                assert added.result().id == heir
            wait_until_gone(data_dir, cluster)

        with checked_load(data_dir) as load:
            clusters.wait(clusters.fill(clusters.add().id))
            for cluster, nodes in ((1, 5), (2, 5), (3, 5), (4, 5), (5, 3), (6, 3)):
                resize(cluster, nodes, heir=cluster + 4)
            costs = [row["costs"] for row in persistently(bank.rest, "GET", "redistributions/")[1]["results"]]
            for cluster, heir in ((7, 9), (8, 10)):
                command("retire", cluster, "--into", heir, "--bank", data_dir)
                wait_until_gone(data_dir, cluster)
            until(lambda: sizes_of(bank) == {9: 3, 10: 3}, "two clusters of three are left")
        print("an account was away for at most", max(c["frozen_longest_ms"] or 0 for c in costs if c), "ms")
        if not has_kills:
            assert load.unanswered == []
            failed = {event.reason for event in load._recorder.events if event.type == "fail"}
            assert failed <= {"insufficient_funds"}
        check_statements(data_dir, load._recorder.events, range(1, ACCOUNTS + 1))
        command("restore", tmp_path / "first.zip", "--bank", data_dir)
        with connect(data_dir) as client:
            assert set(client.balances(range(1, ACCOUNTS + 1)).values()) == {BALANCE}
    assert has_kills or errors_of_site(data_dir) == []


def test_a_resizing_outlives_a_kill_of_the_whole_bank_and_starting_over_undoes_it(tmp_path):
    data_dir, options = tmp_path / "bank", ("--no-ambient", *sizes(1, 1, ACCOUNTS))
    with ExitStack() as stack:
        _, child = stack.enter_context(served_bank.runbank(data_dir, *options, environment=os.environ))
        bank = RunningBank(child.pid, DataFolder(data_dir))
        wait_until_ready(bank, 1)
        clusters = Clusters(bank.url)
        for cluster, nodes, reason in ((1, 1, "already"), (9, 3, "no cluster 9"), (1, 0, "nodes")):
            with pytest.raises(ClientError, match=reason):
                clusters.resize(cluster, nodes)
        assert clusters.resize(1, 3).id == 2
        processes = bank.children()
        child.signal(signal.SIGKILL)
        until(lambda: not child.running and not any(map(is_alive, processes)), "the bank has ended")
        bank = stack.enter_context(runbank(data_dir, *options))
        wait_until_gone(data_dir, 1)
        clusters = Clusters(bank.url)
        assert clusters.resize(1, 3).id == 2
        with pytest.raises(ClientError, match="of another size"):
            clusters.resize(1, 5)

        assert bank.rest("POST", "reset/")[0] == 200
        until(lambda: [(each.id, each.accounts) for each in clusters.states()] == [(2, ACCOUNTS)], "a reset")
        identity = bank.rest("GET", "clusters/")[1]["results"][0]["bank"]
        assert bank.rest("POST", "reset/", {"start_over": identity})[0] == 202
        until(lambda: sizes_of(bank) == {1: 1}, "the first cluster is back")
        assert sorted(path.name for path in data_dir.glob("node-*")) == ["node-1"]
