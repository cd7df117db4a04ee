"""Retiring clusters of a bank of ``runbank``, over REST and by the command."""

import pytest

from consensus.client import ClientError, connect
from consensus.client.site_clusters import Clusters
from tests.process.growing import HUB, checked_load, supervisor_status, wait_until_ready
from tests.process.served import runbank
from tests.process.test_steering import BALANCE, check_statements, command, persistently, sizes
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
        check_statements(data_dir, load._recorder.events, range(HUB, ACCOUNTS + 1, 30))
    with runbank(data_dir, *options) as bank, connect(data_dir) as client:
        assert running_nodes(data_dir) == [3]
        assert sum(client.balances(range(1, ACCOUNTS + 1)).values()) == ACCOUNTS * BALANCE
        assert [(each.id, each.accounts) for each in persistently(Clusters(bank.url).states)] == [
            (3, ACCOUNTS)
        ]
