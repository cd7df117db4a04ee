"""Replaces a cluster member under load while its old process keeps running, with a crash at every point."""

import pytest

from consensus.simulation.invariants import Violation
from consensus.simulation.run import settle
from consensus.simulation.world import Moment
from tests.mutations import cluster as mutations
from tests.simulation.replacing import ReplacingWorld

LEADER, FOLLOWER = 1, 3


def run_replacement(member: int, node_count: int = 3, crash_at: int = 0, seed: int = 1) -> int:
    """Replace ``member``, then give its old process the chance to form a majority.

    There is a crash point before and after every message and write, until the replacement may vote. At point
    number ``crash_at``, the process that is acting crashes and restarts; 0 means no crash. Returns the number
    of crash points.
    """
    world = ReplacingWorld(seed, node_count)
    world.run_for(100_000)
    point_count = 0

    def count_point_and_maybe_crash(moment: Moment) -> None:
        nonlocal point_count
        point_count += 1
        if point_count == crash_at:
            world.current_process.crash()
            world.push(world.now_us + 10_000, world.boot, world.current_process)

    world.hook = count_point_and_maybe_crash
    new_process = world.replace(member)
    is_rebuilt = world.run_until(lambda: not world.checkers[1].damaged(), 10_000_000, 1_000)
    assert is_rebuilt, "the replacement is still a learner"
    world.hook = None
    assert point_count >= crash_at

    # Partition off the old process with enough partners for a majority. The partners restart, so they
    # know about the replacement only from their disks.
    partners = [node for node in world.nodes.values() if node is not new_process][: node_count // 2]
    world.isolated_processes = (world.old_process, *partners)
    for node in partners:
        if node.up:
            node.crash()
        world.boot(node)
    commits_before = world.committed
    assert world.run_until(lambda: world.committed > commits_before + 10, 10_000_000), (
        "the replacement's side of the partition does not commit"
    )
    world.isolated_processes = ()
    world.run_for(50_000)
    world.old_process.crash()
    settle(world)
    return point_count


@pytest.mark.parametrize(
    "stride", [pytest.param(23, marks=pytest.mark.long), pytest.param(1, marks=pytest.mark.deep)]
)
@pytest.mark.parametrize("node_count", [3, pytest.param(5, marks=pytest.mark.deep)])
@pytest.mark.parametrize("member", [LEADER, FOLLOWER])
@pytest.mark.timeout(600)
def test_the_old_process_never_counts_wherever_a_node_crashes(
    member: int, node_count: int, stride: int
) -> None:
    point_count = run_replacement(member, node_count)
    assert point_count > 50
    for point in range(1, point_count + 1, stride):
        run_replacement(member, node_count, crash_at=point)


@pytest.mark.parametrize("mutation", [mutations.old_lives_count, mutations.lives_only_in_memory])
def test_counting_the_old_process_creates_two_majorities(
    mutation: mutations.Mutation, monkeypatch: pytest.MonkeyPatch
) -> None:
    mutation(monkeypatch)
    with pytest.raises(Violation, match=r"one value per ballot and slot|agreement"):
        run_replacement(FOLLOWER)
