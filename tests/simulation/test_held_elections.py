"""The ``Hold`` input suspends elections on a node.

Elections are suspended until the first command of a test set (a scripted list of transactions and failures),
so that a late heartbeat cannot change the leader before then.
"""

import pytest

from consensus.core.step_io import Hold
from consensus.protocol.messages.client import Submit
from consensus.protocol.messages.entries import Item
from tests.simulation.bank import SESSION
from tests.simulation.scripted_cluster import ScriptedCluster

SECOND_US = 1_000_000


def delay_messages_of_node_1(cluster: ScriptedCluster) -> None:
    """Keep all messages to and from node 1 waiting on their links."""
    for other in (2, 3):
        cluster.hold(1, other)
        cluster.hold(other, 1)


def suspend_elections(cluster: ScriptedCluster, span_us: int, *nodes: int) -> None:
    """Suspend elections on ``nodes``, by default on all. A span of 0 resumes them."""
    for node in nodes or (1, 2, 3):
        cluster.step(node, Hold(span_us))


@pytest.mark.parametrize("span_s", [0, 10])
def test_late_heartbeats_change_the_leader_unless_elections_are_suspended(span_s: int) -> None:
    cluster = ScriptedCluster()
    cluster.run(50)
    suspend_elections(cluster, span_s * SECOND_US)
    delay_messages_of_node_1(cluster)
    cluster.run(5_000)
    assert (cluster.leaders == [1]) is (span_s > 0)


def test_first_leader_stays_even_if_no_follower_ever_heard_from_it() -> None:
    cluster = ScriptedCluster()
    suspend_elections(cluster, 10 * SECOND_US)
    delay_messages_of_node_1(cluster)
    cluster.run(9_000)
    assert cluster.leaders == [1]


def test_configured_timeouts_apply_once_elections_resume() -> None:
    cluster = ScriptedCluster()
    suspend_elections(cluster, 60 * SECOND_US)
    cluster.run(2_000)
    suspend_elections(cluster, 0)
    cluster.request(1, Submit(SESSION, 0, [Item(1, (1, -1, 2, 1))]))
    cluster.run(20)
    cluster.fail(1)
    cluster.run(2 * cluster.topology.timings.election_max_ms)
    assert cluster.leaders[-1] in (2, 3)


def test_only_the_node_that_may_campaign_replaces_a_failed_leader() -> None:
    """Node 3 must not take over, however often the election of node 2 fails."""
    cluster = ScriptedCluster()
    cluster.run(50)
    suspend_elections(cluster, 60 * SECOND_US)
    cluster.fail(1)
    suspend_elections(cluster, 0, 2)
    cluster.hold(2, 3)  # delays the messages from node 2 to node 3
    cluster.run(5_000)
    assert 3 not in cluster.leaders and not cluster.replica(2).leads
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(2).leads)


def test_elections_resume_when_the_suspension_expires() -> None:
    cluster = ScriptedCluster()
    suspend_elections(cluster, SECOND_US)
    cluster.run(10)
    cluster.fail(1)
    cluster.run(900)
    assert not any(cluster.replica(node).leads for node in (2, 3))
    cluster.run_until(lambda: any(cluster.replica(node).leads for node in (2, 3)), within_ms=2_000)
