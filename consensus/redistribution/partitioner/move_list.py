"""Turns any placement into a plan's list of moves, in order and each with its reason. It needs only NumPy."""

import numpy as np

from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample


def group_by_group(sample: Sample, current: Ids, target: Ids, groups: Ints) -> Ints:
    """List the accounts that move, so that each group of partners moves in one go, the busiest group first.

    The moves into different clusters are interleaved, so that the clusters stay nearly balanced meanwhile.
    """
    moving = np.flatnonzero(current != target)
    uses, group = sample.uses()[moving], np.unique(groups[moving], return_inverse=True)[1]
    mean_uses = np.bincount(group, uses) / np.maximum(np.bincount(group), 1)
    moving = moving[np.lexsort((-uses, group, -mean_uses[group], target[moving]))]
    blocks = target[moving]
    place = np.arange(len(moving)) - np.searchsorted(blocks, blocks)
    interleaved: Ints = moving[np.argsort(place / np.bincount(blocks)[blocks], kind="stable")]
    return interleaved


def explained(sample: Sample, current: Ids, target: Ids, order: Ints) -> Ints:
    """For each account in ``order``, a row with its move and what that saves, as in :class:`.planner.Move`.

    Each row assumes that the moves before it have been made.
    """
    here, there = nets_of(sample, order).worth_in_turn(order, current, target)
    columns = current, target, there - here, here, there, sample.uses() + sample.reads
    return np.column_stack((order, *(column[order] for column in columns)))


def nets_of(sample: Sample, accounts: Ints) -> Nets:
    """The nets of ``sample`` that have one of ``accounts``."""
    return Nets.of(sample.around(accounts)).contracted(np.arange(sample.vertices))
