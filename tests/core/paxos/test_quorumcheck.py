"""When a node that has no leader says that there is no majority, and when it waits for an election."""

from __future__ import annotations

from consensus.protocol.messages.client import Leads, WhoLeads
from consensus.simulation.config import topology_of
from consensus.simulation.manual_cluster import ManualCluster


def minority(cluster: ManualCluster, node: int) -> tuple[int, ...]:
    """What ``node`` tells a client that asks who leads."""
    cluster.request(node, WhoLeads(), connection=90 + node)
    cluster.run_due_events()
    return cluster.replies(90 + node, Leads)[-1].minority


def cut_off(cluster: ManualCluster, *nodes: int) -> None:
    for node in nodes:
        for other in cluster.nodes:
            if other not in nodes:
                cluster.cut(node, other)


def test_a_node_alone_says_so_once_elections_came_to_nothing() -> None:
    cluster = ManualCluster(topology=topology_of(3, accounts=10, balance=100))
    cluster.run(300)
    cut_off(cluster, 1)
    cluster.run(450)
    assert minority(cluster, 1) == (), "it may still find a leader"
    cluster.run(1_000)
    assert minority(cluster, 1) == (1,)
    assert (minority(cluster, 2), minority(cluster, 3)) == ((), ()), "they have elected one"
    cluster.heal()
    cluster.run(300)
    assert minority(cluster, 1) == ()


def test_two_of_five_name_each_other() -> None:
    cluster = ManualCluster(topology=topology_of(5, accounts=10, balance=100))
    cluster.run(300)
    cut_off(cluster, 1, 2)
    cluster.run(3_000)
    assert minority(cluster, 1) == minority(cluster, 2) == (1, 2)
    assert [minority(cluster, node) for node in (3, 4, 5)] == [()] * 3


def test_a_failover_never_looks_like_a_lost_majority() -> None:
    cluster = ManualCluster(topology=topology_of(3, accounts=10, balance=100))
    cluster.run(300)
    cut_off(cluster, 1)
    for _ in range(80):
        cluster.run(10)
        assert (minority(cluster, 2), minority(cluster, 3)) == ((), ())
