"""Places each account at its first transaction, which needs no move."""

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
    """Put each ``UNPLACED`` account of ``sample`` into the block of its first partner.

    If all its partners are new too, it goes to the block with the least load, counting ``load`` and the
    sample's earlier transactions.

    Args:
        spare: how many more accounts each block can open. Together they must suffice.
        homes: a block for each account, in place of its partner's.

    Returns:
        The new owners, and how many accounts found their block full and took the next.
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
