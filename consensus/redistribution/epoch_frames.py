"""Builds the data with which the site's map animates a file of transfers that was replayed in epochs.

Each account of the file (a *name*) is a dot, and each epoch is a frame. Names are numbered from 0, in the
order of their first transfer. In a large file, only some of the names get a dot.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, TypedDict

import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Ints
from consensus.redistribution.picture import DOTS_MAX

TIES_MAX: Final = 400
ALL_TIES_MAX: Final = 6_000
"""The most transfers that the map draws as lines (*ties*), in all epochs of a replay together.

They are a random sample. Both accounts of each sampled transfer get a dot, so that none has to be left out.
"""
HUBS_MAX: Final = 90
BUSIEST: Final = 12
"""The number of busiest accounts that the map always treats as hubs."""
FOLLOWERS_MIN: Final = 12
"""An account outside the ``BUSIEST`` is a hub only if it has at least this many *followers*.

A follower is a less busy account that trades with it more than with anyone else.
"""


class Cast(TypedDict):
    """The part of the map's animation of a replay that is the same in all epochs.

    It says which accounts get a dot, which are hubs, and when each dot first appears.
    """

    accounts: int
    transfers: int
    dots: list[int]
    opened: list[float]
    first_partners: list[int]
    hubs: list[int]
    hub_names: list[str]
    follows: list[int]


class Frame(TypedDict):
    epoch: int
    owners: list[int]
    sizes: list[int]
    loads: list[int]
    hub_loads: list[int]
    ties: list[list[int]]


class EpochFrames:
    """Builds the map's frames from the transfers of a replay, which are in order of time.

    ``starts`` has the index of each epoch's first transfer, followed by the number of transfers.
    """

    def __init__(self, names: Sequence[str], payers: Ids, payees: Ids, starts: Ints) -> None:
        self._names, self._starts = names, starts
        self._rows = rows = np.column_stack((payers, payees)).astype(np.int64)
        loads = np.bincount(rows.ravel(), minlength=len(names))
        self._hubs, self._hub_of = _hubs_and_followers(rows, loads)
        rng, epochs = np.random.default_rng(0), len(starts) - 1
        ties_max = max(1, min(TIES_MAX, ALL_TIES_MAX // epochs))
        self._ties = [
            first + np.sort(rng.choice(end - first, min(end - first, ties_max), replace=False))
            for first, end in pairwise(starts)
        ]
        priority = rng.random(len(names))
        priority[np.r_[self._hubs, rows[np.concatenate(self._ties)].ravel()]] = -1
        self._dots = np.sort(np.argsort(priority)[:DOTS_MAX])
        self._dot_of = np.full(len(names) + 1, -1)  # the last is for -1
        self._dot_of[self._dots] = np.arange(len(self._dots))

    def cast(self) -> Cast:
        dots, dot_of, starts = self._dots, self._dot_of, self._starts
        pins = self._rows.ravel()
        first_pin = np.zeros(len(self._names), dtype=np.int64)
        names, first_pins = np.unique(pins, return_index=True)
        first_pin[names] = first_pins
        first_row = first_pin[dots] // 2
        epoch = np.searchsorted(starts, first_row, side="right") - 1
        return {
            "accounts": len(self._names),
            "transfers": len(self._rows),
            "dots": (dots + 1).tolist(),
            "opened": np.round((first_row - starts[epoch]) / np.diff(starts)[epoch], 2).tolist(),
            "first_partners": dot_of[pins[first_pin[dots] ^ 1]].tolist(),
            "hubs": dot_of[self._hubs].tolist(),
            "hub_names": [self._names[hub] for hub in self._hubs.tolist()],
            "follows": dot_of[self._hub_of[dots]].tolist(),
        }

    def frame(self, epoch: int, owners: Ints, clusters: int) -> Frame:
        """What the map draws of one epoch.

        ``epoch`` counts from 1, and ``owners`` has the cluster of each name during it, or 0.
        """
        so_far = self._rows[: self._starts[epoch]]
        accesses = so_far[self._starts[epoch - 1] :].ravel()
        return {
            "epoch": epoch,
            "owners": owners[self._dots].tolist(),
            "sizes": np.bincount(owners, minlength=clusters + 1)[1:].tolist(),
            "loads": np.bincount(owners[accesses], minlength=clusters + 1)[1:].tolist(),
            "hub_loads": np.bincount(so_far.ravel(), minlength=len(owners))[self._hubs].tolist(),
            "ties": self._dot_of[self._rows[self._ties[epoch - 1]]].tolist(),
        }

    def partners(self, name: int, epoch: int) -> list[tuple[int, int]]:
        """The accounts that have traded with the account ``name`` up to the end of ``epoch``.

        Each comes with its number of transfers with ``name``. The most frequent partner is first.
        """
        so_far = self._rows[: self._starts[epoch]]
        partners, counts = np.unique(so_far[:, ::-1][so_far == name], return_counts=True)
        order = np.argsort(-counts, kind="stable")
        return list(zip(partners[order].tolist(), counts[order].tolist(), strict=True))


def _hubs_and_followers(rows: Ints, loads: Ints) -> tuple[Ints, Ints]:
    """The hubs, busiest first, and for each name the hub that it follows, or -1.

    A name *follows* its most frequent partner, if that partner is a hub and is busier than the name.
    """
    size = len(loads)
    keys, counts = np.unique(np.r_[rows @ [size, 1], rows @ [1, size]], return_counts=True)
    name, partner = np.divmod(keys, size)
    order = np.lexsort((loads[partner], counts, name))
    best = order[np.r_[np.diff(name[order]) > 0, True]]
    leader = np.full(size, -1)
    leader[name[best]] = np.where(loads[partner[best]] > loads[name[best]], partner[best], -1)
    busiest = np.argsort(-loads, kind="stable")
    followers = np.bincount(leader[leader >= 0], minlength=size)
    hubs = busiest[(np.arange(size) < BUSIEST) | (followers[busiest] >= FOLLOWERS_MIN)][:HUBS_MAX]
    leader[hubs] = -1
    return hubs, np.where(np.isin(leader, hubs), leader, -1)
