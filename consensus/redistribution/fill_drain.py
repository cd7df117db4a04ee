"""Computes which accounts must move to fill one cluster, or to drain one. No other account moves.

As in :mod:`.partitioner`, a *block* stands for a cluster, and accounts and blocks are numbered from 0. A
block is *open* (``is_open``) if its cluster may receive accounts.

Accounts move in *pieces*. A piece is those accounts of a group of trading partners that are in the same
block, or a single account that is in no group. A partitioner would leave fewer transactions across clusters,
but only by moving accounts between the other blocks too.
"""

import math
from heapq import heapify, heappop, heappush
from typing import Final

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.nets import Gains, Nets, sums
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

type Mask = npt.NDArray[np.bool_]

EPSILON: Final = 0.03
"""A block may exceed the mean of the accounts, and of the load, by this fraction, as in any plan."""


class _Blocks:
    """The assignment of accounts to clusters (*blocks*) while it is computed, and how full each block is.

    A *weight* is a pair: a number of accounts, and their load.
    """

    def __init__(self, sample: Sample, current: Ids, is_open: Mask) -> None:
        self.part, self.is_open = current.copy(), is_open
        self._nets = Nets.of(sample)
        self.weights = np.column_stack((np.ones(sample.vertices, np.int64), sample.uses() + sample.reads))
        self.used = sums(current, self.weights, len(is_open))
        self.mean = self.used.sum(axis=0) / is_open.sum()
        accounts, load = self.mean
        # The loads of thin traffic differ by chance, by about the root of their mean.
        self.limit = np.maximum((1 + EPSILON) * self.mean, (math.ceil(accounts), load + math.sqrt(load)))

    def gains(self, pieces: Ints) -> Gains:
        """The block of each of the ``pieces``, and what each other block would be worth to it."""
        nets = self._nets.contracted(pieces)
        homes = np.zeros(nets.vertices, dtype=np.int64)
        homes[pieces] = self.part
        return Gains(nets, homes, np.zeros((nets.vertices, len(self.is_open)), dtype=np.int64))


def _pieces(groups: Ints, current: Ids, size_max: float) -> Ints:
    """Number the *pieces*, the sets of accounts that move together, and return each account's piece.

    A piece is those accounts of one group of partners that are in the same cluster. A piece of more than
    ``size_max`` accounts would fit nowhere, so it is split into single accounts.
    """
    alone = -1 - np.arange(len(groups))
    keys = np.where(groups < 0, alone, groups * (int(current.max()) + 1) + current)
    _, pieces, sizes = np.unique(keys, return_inverse=True, return_counts=True)
    return np.unique(np.where(sizes[pieces] > size_max, alone, keys), return_inverse=True)[1]


# --- draining ------------------------------------------------------------------------------


def drained(sample: Sample, groups: Ints, current: Ids, source: int, is_open: Mask) -> Ids:
    """Return each account's cluster (*block*) after ``source`` has been emptied into the other clusters.

    Only the blocks that ``is_open`` flags receive accounts, and ``source`` must not be one of them. Each
    group of partners moves together, the busiest first, to the block that has room and that most of its nets
    touch. Accounts without traffic go last, and even out the blocks' sizes.
    """
    blocks = _Blocks(sample, current, is_open)
    is_known = (blocks.weights[:, 1] > 0) | (groups >= 0)
    for pieces in (_pieces(groups, current, math.inf), np.arange(len(current))):
        if len(leaving := np.unique(pieces[(blocks.part == source) & is_known])):
            _place(blocks, pieces, leaving)
    _even_out(blocks, np.flatnonzero(blocks.part == source))
    return blocks.part


def _place(blocks: _Blocks, pieces: Ints, leaving: Ints) -> None:
    """Move the pieces ``leaving`` to open blocks, except those of several accounts that fit nowhere."""
    gains, weights = blocks.gains(pieces), sums(pieces, blocks.weights, int(pieces.max()) + 1)
    for piece in leaving[np.lexsort(weights[leaving].T)[::-1]].tolist():
        has_room = (blocks.used + weights[piece] <= blocks.limit) & blocks.is_open[:, None]
        if weights[piece, 0] == 1 or has_room[:, 0].any():
            target = _best_block(blocks, has_room, np.array(gains.worth[piece]))
            gains.move(piece, target)
            blocks.used[target] += weights[piece]
    blocks.part = np.array(gains.part, dtype=np.int32)[pieces]


def _best_block(blocks: _Blocks, has_room: Mask, partners: Ints) -> int:
    """Choose the cluster (*block*) for a set of accounts that move together.

    ``partners`` counts the set's nets that touch each block, and the highest of the blocks with room wins.
    If no block has room, the least loaded one is chosen.
    """
    accounts, load = blocks.used.T
    fits = has_room.all(axis=1)
    if fits.any():
        return int(np.lexsort((accounts, -partners, ~fits))[0])
    return int(np.lexsort((accounts, load, ~has_room[:, 0], ~blocks.is_open))[0])


def _even_out(blocks: _Blocks, accounts: Ints) -> None:
    """Deal ``accounts`` out to the open blocks so as to even out their sizes.

    Each block gets a consecutive slice of ``accounts``.
    """
    targets = np.flatnonzero(blocks.is_open)
    sizes_in_turn = blocks.used[targets, :1] + np.arange(len(accounts))
    smallest = np.argsort(sizes_in_turn, axis=None, kind="stable")[: len(accounts)]
    blocks.part[accounts] = targets[np.sort(smallest) // max(len(accounts), 1)]


# --- filling -------------------------------------------------------------------------------


class _Filling:
    """Fills the cluster ``target`` from the clusters that have more than their share.

    Accounts move in *pieces*: a piece is those accounts of a group of partners that share a cluster.
    """

    def __init__(self, blocks: _Blocks, groups: Ints, target: int) -> None:
        self._target = target
        self._mean_accounts, self._mean_load = blocks.mean.tolist()
        self._load_max = float(blocks.limit[1])
        self.pieces = _pieces(groups, blocks.part, self._mean_accounts / 2)
        self._gains = blocks.gains(self.pieces)
        self.homes = self._gains.part
        homes = np.array(self.homes)
        self._weights = sums(self.pieces, blocks.weights, len(homes))
        self._sizes, self._loads = self._weights.T.tolist()
        self._block_sizes, self._block_loads = blocks.used.T.tolist()
        self._may_move = blocks.is_open[homes] & (homes != target)
        # If the largest blocks give what the target lacks, they end at this size.
        largest = np.sort(blocks.used[blocks.is_open, 0])[::-1]
        lacking = self._mean_accounts - self._block_sizes[target]
        self._giver_size = float(((largest.cumsum() - lacking) / np.arange(1, len(largest) + 1)).max())

    def _evens_accounts(self, piece: int) -> bool:
        """Whether moving ``piece``, a set of accounts, brings both clusters nearer to their fair sizes."""
        half, sizes = self._sizes[piece] / 2, self._block_sizes
        has_room = sizes[self._target] + half < self._mean_accounts
        return bool(has_room and sizes[self.homes[piece]] - half >= self._giver_size)

    def _evens_load(self, piece: int) -> bool:
        load, loads = self._loads[piece], self._block_loads
        has_room = loads[self._target] + load <= self._load_max
        return bool(has_room and loads[self.homes[piece]] - load / 2 > self._mean_load)

    def _move(self, piece: int) -> set[int]:
        for block, sign in ((self.homes[piece], -1), (self._target, 1)):
            self._block_sizes[block] += sign * self._sizes[piece]
            self._block_loads[block] += sign * self._loads[piece]
        return self._gains.move(piece, self._target)

    def _cost_per_load(self, piece: int) -> float:
        worth = self._gains.worth[piece]
        return float((worth[self.homes[piece]] - worth[self._target]) / self._loads[piece])

    def take_load(self) -> None:
        """Move groups of accounts (*pieces*) into the target cluster, to give it its share of the load.

        The piece that adds least to km1 per unit of load goes first. Once a piece
        has moved, its partners are cheaper to move, so they tend to follow.
        """
        waiting = set(np.flatnonzero(self._may_move & (self._weights[:, 1] > 0)).tolist())
        heap = [(self._cost_per_load(piece), piece) for piece in waiting]
        heapify(heap)
        while heap:
            _, piece = heappop(heap)  # costs only fall, so a piece's first entry is its present one
            if piece not in waiting:
                continue
            waiting.remove(piece)
            if self._evens_accounts(piece) and self._evens_load(piece):
                for partner in self._move(piece) & waiting:
                    heappush(heap, (self._cost_per_load(partner), partner))

    def take_accounts(self) -> None:
        """Move sets of partners (*pieces*) into the target cluster, to give it its share of the accounts.

        The pieces with the least load per account go first, and among equals the largest.
        """
        sizes, loads = self._weights.T
        order = np.lexsort((-sizes, loads / sizes))
        for piece in order[self._may_move[order]].tolist():
            if self._evens_accounts(piece):
                self._move(piece)


def filled(sample: Sample, groups: Ints, current: Ids, target: int, is_open: Mask) -> Ids:
    """Return each account's cluster (*block*) after ``target`` has been filled from the other clusters.

    ``target`` first gets its share of the load, and then its share of the accounts. Only the blocks that
    ``is_open`` flags take part, and ``target`` must be one of them.
    """
    filling = _Filling(_Blocks(sample, current, is_open), groups, target)
    filling.take_load()
    filling.take_accounts()
    return np.array(filling.homes, dtype=np.int32)[filling.pieces]
