"""A member is replaced under load, with a crash at every point, and with its old process still running."""

from __future__ import annotations

import pytest

from consensus.simulation.crash_points import Moment
from consensus.simulation.liveness import settle
from consensus.simulation.reply_checker import Violation
from tests.mutations import cluster as mutations
from tests.simulation.replacing import ReplacingWorld

LEADER, FOLLOWER = 1, 3


def run_replacement(member: int, nodes: int = 3, crash_at: int = 0, seed: int = 1) -> int:
    """Replace ``member``, then offer its old process a majority. Returns the number of crash points.

    The points lie around every message and write until the replacement votes. At number ``crash_at``, the
    process that acts there crashes and restarts.
    """
    world = ReplacingWorld(seed, nodes)
    world.run_for(100_000)
    points = 0

    def at_point(moment: Moment) -> None:
        nonlocal points
        points += 1
        if points == crash_at:
            world.acting.crash()
            world.push(world.now_us + 10_000, world.boot, world.acting)

    world.hook = at_point
    new = world.replace(member)
    assert world.run_until(lambda: not world.checkers[1].damaged(), 10_000_000, 1_000), "it stays a learner"
    world.hook = None
    assert points >= crash_at

    # These members would be a majority with the old process. They restart, so only their disks know better.
    partners = [node for node in world.nodes.values() if node is not new][: nodes // 2]
    world.apart = (world.old, *partners)
    for node in partners:
        if node.up:
            node.crash()
        world.boot(node)
    before = world.committed
    assert world.run_until(lambda: world.committed > before + 10, 10_000_000), "its vote does not count"
    world.apart = ()
    world.run_for(50_000)
    world.old.crash()
    settle(world)
    return points


@pytest.mark.parametrize(
    "every", [pytest.param(23, marks=pytest.mark.long), pytest.param(1, marks=pytest.mark.deep)]
)
@pytest.mark.parametrize("nodes", [3, pytest.param(5, marks=pytest.mark.deep)])
@pytest.mark.parametrize("member", [LEADER, FOLLOWER])
@pytest.mark.timeout(600)
def test_the_old_process_never_counts_wherever_a_node_crashes(member: int, nodes: int, every: int) -> None:
    points = run_replacement(member, nodes)
    assert points > 50
    for point in range(1, points + 1, every):
        run_replacement(member, nodes, crash_at=point)


@pytest.mark.parametrize("mutation", [mutations.old_lives_count, mutations.lives_only_in_memory])
def test_without_the_rule_there_are_two_majorities(
    mutation: mutations.Mutation, monkeypatch: pytest.MonkeyPatch
) -> None:
    mutation(monkeypatch)
    with pytest.raises(Violation, match=r"one value per ballot and slot|agreement"):
        run_replacement(FOLLOWER)
