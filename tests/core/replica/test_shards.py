"""The shard map, which records the cluster that owns each account.

A *flip* moves an account to another cluster, and is reported as a claim (account, cluster, epoch). The
*epoch* counts the account's moves. The claim with the highest epoch wins, in whatever order claims arrive.
"""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.protocol.shard_map import ShardMap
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
    assert shuffled_map.rows(after=0, limit=99) == ordered_map.rows(after=0, limit=99)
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
