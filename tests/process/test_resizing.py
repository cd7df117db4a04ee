"""A bank of ``runbank`` grows, is resized and shrinks under load, until none of its first nodes is left."""

import os
import signal
from contextlib import ExitStack, suppress

import pytest

from consensus.client import ClientError, connect
from consensus.client.rest import NoResponseError
from consensus.client.site_clusters import Clusters
from consensus.supervisor import served_bank
from consensus.supervisor.folder import DataFolder
from tests.process.growing import HUB, checked_load, supervisor_status, wait_until_ready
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
    status = supervisor_status(data_dir)
    if pid := (status["site"] if node is None else status["nodes"].get(str(node), {})).get("pid"):
        os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("has_kills", [False, True], ids=["calm", "killed"])
def test_a_bank_outlives_all_its_first_nodes(tmp_path, has_kills):
    data_dir = tmp_path / "bank"
    with runbank(data_dir, *sizes(3, 3, ACCOUNTS)) as bank:
        clusters, folder = Clusters(bank.url), DataFolder(data_dir)
        wait_until_ready(bank, 3)
        command("backup", tmp_path / "first.zip", "--bank", data_dir)

        def resize(cluster, nodes):
            leader = folder.stored_topology().cluster_by_id[cluster].first_leader
            heir = persistently(clusters.resize, cluster, nodes).id
            if has_kills:
                kill(data_dir, None if cluster % 2 else leader)
            wait_until_gone(data_dir, cluster)
            return heir

        with checked_load(data_dir) as load:
            clusters.wait(clusters.fill(clusters.add().id))
            assert [resize(cluster, 5) for cluster in (1, 2, 3, 4)] == [5, 6, 7, 8]
            assert [resize(cluster, 3) for cluster in (5, 6)] == [9, 10]
            for cluster, heir in ((7, 9), (8, 10)):
                command("retire", cluster, "--into", heir, "--bank", data_dir)
                wait_until_gone(data_dir, cluster)
            until(lambda: sizes_of(bank) == {9: 3, 10: 3}, "two clusters of three are left")
        assert has_kills or load.unanswered == []
        check_statements(data_dir, load._recorder.events, range(HUB, ACCOUNTS + 1, 30))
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
