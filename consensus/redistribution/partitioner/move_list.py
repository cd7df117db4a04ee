"""Turns any placement into a plan's list of moves, in order and each with its reason. It needs only NumPy."""

import numpy as np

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
    turn = np.full(sample.vertices, len(order), dtype=np.int64)
    turn[order] = np.arange(len(order))
    lengths = np.diff(sample.start)
    pins = np.flatnonzero(turn[sample.accounts] < len(order))
    account, first, length = (
        sample.accounts[pins],
        *(np.repeat(x, lengths)[pins] for x in (sample.start[:-1], lengths)),
    )
    here, there, is_repeated = np.zeros((3, len(pins)), dtype=np.bool_)
    for step in range(1, int(length.max(initial=0))):  # visit the other accounts of each pin's transaction
        other_pins = first + np.mod(pins - first + step, length)
        other = sample.accounts[other_pins]
        is_repeated |= (other == account) & (other_pins < pins)
        block = np.where(turn[other] < turn[account], target[other], current[other])
        here |= (block == current[account]) & (other != account)
        there |= block == target[account]
    here_count, there_count = (
        np.bincount(account[hit & ~is_repeated], minlength=sample.vertices) for hit in (here, there)
    )
    columns = (
        current,
        target,
        there_count - here_count,
        here_count,
        there_count,
        sample.uses() + sample.reads,
    )
    return np.column_stack((order, *(column[order] for column in columns)))


def km1(sample: Sample, part: Ids) -> int:
    """The sum, over all transactions, of the number of blocks that each touches beyond its first."""
    transaction = np.repeat(np.arange(sample.count), np.diff(sample.start))
    return len(np.unique(transaction * (int(part.max()) + 1) + part[sample.accounts])) - sample.count
