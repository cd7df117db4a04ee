"""Retiring clusters of a bank of ``runbank``, over REST and by the command."""

import pytest

from consensus.client import ClientError, connect
from consensus.client.site_clusters import Clusters
from tests.process.growing import HUB, checked_load, supervisor_status, wait_until_ready
from tests.process.served import runbank, until
from tests.process.test_steering import BALANCE, check_statements, command, sizes
from tests.waiting import until_blocking

pytestmark = pytest.mark.timeout(600)
ACCOUNTS = 300


def running_nodes(data_dir):
    return sorted(map(int, supervisor_status(data_dir)["nodes"]))


def test_two_of_three_clusters_retire_under_load(tmp_path):
    data_dir, options = tmp_path / "bank", sizes(3, 1, ACCOUNTS)
    with runbank(data_dir, *options) as bank:
        clusters = Clusters(bank.url)
        wait_until_ready(bank, 3)
        first_file = (data_dir / "nodes.yaml").read_text()
        with checked_load(data_dir) as load:
            for into, reason in ((2, "drain it first"), (1, "its own heir"), (9, "no cluster 9")):
                with pytest.raises(ClientError, match=reason):
                    clusters.retire(1, into)
            drained = clusters.wait(clusters.drain(1, into=3))
            assert {move[1:] for move in drained.moves} == {(1, 3)}
            for _ in range(2):
                clusters.retire(1, into=2)
            assert [each.id for each in clusters.states()] == [2, 3]
            status, problem = bank.rest("POST", f"redistributions/{drained.id}/rollback/")
            assert status == 409 and "cluster 1 is retired" in problem["detail"]
            assert "the bank stops its nodes" in command("retire", 2, "--into", 3, "--bank", data_dir)
            until_blocking(lambda: running_nodes(data_dir) == [3])
            wait_until_ready(bank, 1)
            assert load.unanswered == []
        command("rollout", "--bank", data_dir)
        wait_until_ready(bank, 1)
        check_statements(data_dir, load._recorder.events, range(HUB, ACCOUNTS + 1, 30))
    (data_dir / "nodes.yaml").write_text(first_file)  # as if the bank had been killed before it wrote that
    with runbank(data_dir, *options) as bank, connect(data_dir) as client:
        until_blocking(lambda: running_nodes(data_dir) == [3])
        assert sum(client.balances(range(1, ACCOUNTS + 1)).values()) == ACCOUNTS * BALANCE
    with runbank(data_dir, *options) as bank:
        assert running_nodes(data_dir) == [3]
        wait_until_ready(bank, 1)
        status, problem = bank.rest("POST", "testsets/", {"content": "1,(1,2,3),[n1]", "bank": "live"})
        assert status == 409 and "cluster 1, which is retired" in problem["detail"]
        assert "cluster 1, which is retired" in bank.rest("GET", "scenarios/")[1]["results"][0]["misfit"]
        path = f"benchmarks/{bank.rest('POST', 'benchmarks/', {'bank': 'live', 'duration': 1})[1]['id']}/"
        until_blocking(
            lambda: bank.rest("GET", path)[1]["status"] not in ("queued", "running"), timeout_s=120
        )
        assert bank.rest("GET", path)[1]["status"] == "done", bank.rest("GET", path)


def test_a_cluster_retires_as_soon_as_it_is_reported_as_drained(tmp_path):
    data_dir = tmp_path / "bank"
    with runbank(data_dir, *sizes(2, 1, 100)) as bank:
        wait_until_ready(bank, 2)
        with checked_load(data_dir):  # with traffic, the drain goes on to measure its effect
            assert bank.rest("POST", "clusters/1/drain/")[0] == 200
            until(lambda: bank.rest("GET", "clusters/")[1]["results"][0]["state"] == "drained", "the drain")
            status, answer = bank.rest("POST", "clusters/1/retire/", {"into": 2})
            assert status == 200, answer
