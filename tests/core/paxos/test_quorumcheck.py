"""When a node without a leader reports that the majority is lost, and when it waits for an election."""

from consensus.protocol.messages.client import Leads, WhoLeads
from consensus.simulation.config import topology_of
from tests.simulation.scripted_cluster import ScriptedCluster


def reported_minority(cluster: ScriptedCluster, node: int) -> tuple[int, ...]:
    """The members that ``node`` can reach if it reports a lost majority to a client; otherwise ``()``."""
    connection = 90 + node  # a separate client connection for each node
    cluster.request(node, WhoLeads(), connection=connection)
    cluster.run_due_events()
    return cluster.replies(connection, Leads)[-1].minority


def partition_off(cluster: ScriptedCluster, *nodes: int) -> None:
    """Cut the links between ``nodes`` and the rest of the cluster."""
    for node in nodes:
        for other_node in cluster.nodes:
            if other_node not in nodes:
                cluster.cut(node, other_node)


def test_isolated_node_reports_a_lost_majority_after_its_elections_fail() -> None:
    cluster = ScriptedCluster(topology=topology_of(3, accounts=10, balance=100))
    cluster.run(300)
    partition_off(cluster, 1)
    cluster.run(450)
    assert reported_minority(cluster, 1) == (), "node 1 may still find a leader"
    cluster.run(1_000)
    assert reported_minority(cluster, 1) == (1,)
    assert (reported_minority(cluster, 2), reported_minority(cluster, 3)) == ((), ())  # they have a leader
    cluster.heal()
    cluster.run(300)
    assert reported_minority(cluster, 1) == ()


def test_two_isolated_nodes_of_five_report_both_as_the_minority() -> None:
    cluster = ScriptedCluster(topology=topology_of(5, accounts=10, balance=100))
    cluster.run(300)
    partition_off(cluster, 1, 2)
    cluster.run(3_000)
    assert reported_minority(cluster, 1) == reported_minority(cluster, 2) == (1, 2)
    assert [reported_minority(cluster, node) for node in (3, 4, 5)] == [()] * 3


def test_a_failover_never_looks_like_a_lost_majority() -> None:
    cluster = ScriptedCluster(topology=topology_of(3, accounts=10, balance=100))
    cluster.run(300)
    partition_off(cluster, 1)
    for _ in range(80):
        cluster.run(10)
        assert (reported_minority(cluster, 2), reported_minority(cluster, 3)) == ((), ())
