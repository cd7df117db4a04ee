"""The shard map, which records the cluster that owns each account.

A *flip* moves an account to another cluster, and is reported as a claim (account, cluster, epoch). The
*epoch* counts the account's moves. The claim with the highest epoch wins, in whatever order claims arrive.
"""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.replica import inspect
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Recovered
from consensus.protocol.births import Birth
from consensus.protocol.shard_map import PAGE, ShardMap
from consensus.protocol.topology import Node, Topology
from consensus.redistribution.plans import Placement
from consensus.simulation.config import topology_of

TOPOLOGY = topology_of(nodes=3, accounts=3, balance=1, clusters=3)


@st.composite
def flip_histories(draw: st.DrawFn) -> list[tuple[int, int, int]]:
    """Draw a series of flips in the order in which they happen, each as (account, cluster, epoch)."""
    epochs: dict[int, int] = {}
    flips: list[tuple[int, int, int]] = []
    for account, cluster in draw(st.lists(st.tuples(st.integers(1, 9), st.integers(1, 3)), max_size=12)):
        epochs[account] = epochs.get(account, 0) + 1
        flips.append((account, cluster, epochs[account]))
    return flips


@pytest.mark.long
@settings(max_examples=100, deadline=None, derandomize=True, database=None)
@given(flips=flip_histories(), data=st.data())
def test_the_order_in_which_flips_are_heard_of_makes_no_difference(
    flips: list[tuple[int, int, int]], data: st.DataObject
) -> None:
    ordered_map, shuffled_map = ShardMap(TOPOLOGY), ShardMap(TOPOLOGY)
    for flip in flips:
        assert ordered_map.update(*flip), "each flip has a higher epoch than earlier flips of its account"
    shuffled_flips = data.draw(st.permutations(flips))
    duplicates = data.draw(st.lists(st.sampled_from(flips), max_size=4) if flips else st.just([]))
    for flip in shuffled_flips + duplicates:
        shuffled_map.update(*flip)
    assert list(shuffled_map.rows()) == list(ordered_map.rows())
    for account in range(1, 10):
        owner_by_epoch = {
            epoch: cluster for moved_account, cluster, epoch in flips if moved_account == account
        }
        initial_owner = TOPOLOGY.initial_owner(account)
        assert initial_owner is not None
        expected_owner = owner_by_epoch[max(owner_by_epoch)] if owner_by_epoch else initial_owner.id
        assert ordered_map.owner(account) == expected_owner


def test_hints_cycle_through_all_moved_accounts() -> None:
    """``hints(accounts, n)`` returns flattened claims: for ``accounts``, then for up to n moved accounts."""
    shards = ShardMap(TOPOLOGY)
    assert shards.hints([1], 2) == ()
    for account in (1, 3, 2, 3):
        shards.update(account, 3, shards.epoch(account) + 1)
    assert [shards.hints([], 2) for _ in range(3)] == [(1, 3, 1, 3, 3, 2), (2, 3, 1), (1, 3, 1, 3, 3, 2)]
    assert shards.hints([3, 4], 1) == (3, 3, 2, 2, 3, 1), "the requested accounts come first"
    shards.clear()
    assert shards.hints([1], 2) == ()
    shards.update(2, 3, 1)
    assert shards.hints([], 2) == (2, 3, 1)


@pytest.mark.parametrize("account", [0, -1, 1 << 40])
def test_a_claim_for_an_impossible_account_is_ignored(account: int) -> None:
    shards = ShardMap(TOPOLOGY)
    assert not shards.update(account, 2, 1) and shards.owner(account) is None


class MapNode:
    """Answers the command ``map`` as a node does, and counts the rows that it sends."""

    def __init__(self, topology: Topology, seed: int = 0) -> None:
        self.replica = Replica(1, topology, Recovered(1, bootstrap=True, learner=False), seed)
        self.shards, self.rows_sent = self.replica.shards, 0
        self.between_pages = lambda: None

    async def ask(self, node: int, name: str, **arguments: Any) -> dict[str, Any]:
        page = inspect.shard_map(self.replica, limit=100, **arguments)
        self.rows_sent += len(page["rows"])
        self.between_pages()
        return page


WIDE = topology_of(nodes=1, accounts=3_000, balance=1, clusters=3)


async def test_a_placement_reads_only_the_pages_that_have_changed() -> None:
    node, placement = MapNode(WIDE), Placement(WIDE)
    for account in range(1_000, 0, -1):
        node.shards.update(account, 2, 1)
    node.between_pages = lambda: node.shards.update(5, 3, 2)
    await placement.read(1, node.ask)
    assert (node.rows_sent, placement.owner(5)) == (1_000, 2)
    for _ in range(2):
        await placement.read(1, node.ask)
    assert list(placement.rows()) == list(node.shards.rows()) and node.rows_sent < 1_000 + PAGE
    assert (len(placement), placement.move_count, placement.highest_epoch) == (1_000, 1_001, 2)
    placement.clear()
    await placement.read(1, node.ask)
    assert len(placement) == 1_000


async def test_a_placement_reads_everything_from_a_node_that_has_restarted() -> None:
    placement = Placement(WIDE)
    for account in (1, 2):
        node = MapNode(WIDE, seed=account)
        node.shards.update(account, 3, 1)
        await placement.read(1, node.ask)
    assert list(placement.rows()) == [(1, 3, 1), (2, 3, 1)]


async def test_a_placement_reads_a_move_again_whose_account_or_cluster_it_did_not_know() -> None:
    grown = WIDE.with_cluster(4, (Node(4, "localhost", 1),))
    node, placement = MapNode(grown), Placement(WIDE)
    node.shards.update(3_001, 1, 1)
    node.shards.update(1, 4, 1)
    await placement.read(1, node.ask)
    node.replica.machine.state.learn_births((Birth(3_000, 0), Birth(3_001, 3)))
    await placement.read(1, node.ask)
    assert placement.owner(3_001) == 1
    placement.follow(grown)
    await placement.read(1, node.ask)
    assert placement.owner(1) == 4
