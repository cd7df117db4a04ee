"""Chooses the cluster in which each new account is opened, at its first transaction, to save a move."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Sample

UNPLACED: Final = -1


def open_newcomers(
    sample: Sample,
    owners: Ids,
    load: Sequence[float],
    spare: Sequence[int] | None = None,
    homes: Ids | None = None,
) -> tuple[Ids, int]:
    """Assign each ``UNPLACED`` account of ``sample`` to the cluster (*block*) of its first partner.

    If all its partners are new too, the account goes to the block with the least load. That load is ``load``
    plus the sample's earlier transactions.

    Args:
        spare: how many more accounts each block can open. Together they must suffice.
        homes: if it is given, each new account goes to its block in this array, and not to its partner's.

    Returns:
        The block of each account, and how many accounts went to the next block because theirs was full.
    """
    if not (owners[sample.accounts] == UNPLACED).any():
        return owners, 0
    blocks, load, accounts = owners.tolist(), list(load), sample.accounts.tolist()
    room = [len(owners)] * len(load) if spare is None else list(spare)
    diverted = 0
    for start, end in pairwise(sample.start.tolist()):
        partners = accounts[start:end]
        for account in partners:
            if blocks[account] == UNPLACED:
                if homes is None:
                    placed = [blocks[partner] for partner in partners if blocks[partner] != UNPLACED]
                    wanted = placed[0] if placed else load.index(min(load))
                else:
                    wanted = int(homes[account])
                block = blocks[account] = wanted if room[wanted] else _next_with_room(room, wanted)
                room[block] -= 1
                diverted += block != wanted
            load[blocks[account]] += 1
    return np.array(blocks, dtype=np.int32), diverted


def _next_with_room(room: Sequence[int], full: int) -> int:
    for step in range(1, len(room)):
        block = (full + step) % len(room)
        if room[block]:
            return block
    raise ValueError("spare: there are more new accounts than spare ones")
