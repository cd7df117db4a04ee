"""A leader that can send but cannot get anything chosen keeps its followers calm until it steps down."""

from tests.simulation.scripted_cluster import ScriptedCluster

LONGEST_DELAY_US = 300_000
"""After such a delay, all timeouts are extended as far as they can be."""


def test_a_deaf_leader_and_its_followers_do_not_both_wait_out_their_extended_timeouts():
    cluster = ScriptedCluster()
    cluster.run(100)
    for node in (1, 2, 3):
        cluster.replica(node).paxos.timer.leeway.note(cluster.now_us, LONGEST_DELAY_US)
    for follower in (2, 3):
        cluster.cut(follower, 1, both=False)
    cluster.run(700)
    assert cluster.leaders == [1]
    cluster.run(600)
    assert cluster.leaders in ([2], [3])
