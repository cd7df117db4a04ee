"""Sorts the transfers of a call into lanes, and packs them into bulks (docs/protocol/bulks.md). Internal.

A *lane* is the transfers of a call that one cluster pays. In a large call, the transfers within the cluster
may have a lane of their own. A transfer is named by its *row* in the call's columns.
"""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.client.bulks.call_record import Transfers
from consensus.protocol.messages.bulk import SubmitPackedBulk, fullness_at
from consensus.protocol.messages.packed_arrays import Integers, highest, pack
from consensus.protocol.types import ClusterId

ANYWHERE: Final = -1
"""Stands for "any cluster" in ``Lane.to``, the cluster of the receivers in a group of transfers."""
_SORT_FACTOR: Final = 500
"""The cost of sorting one account id, relative to that of one entry in a table that is indexed by id.

The distinct accounts of a bulk are found with such a table, unless the ids are so high that sorting is
cheaper.
"""


class Lane(NamedTuple):
    home: ClusterId
    to: ClusterId


def lanes_of(
    rows: Integers, homes: NDArray[np.uint16], destinations: NDArray[np.uint16], bulk_max: int
) -> dict[Lane, Integers]:
    """Group the transfers ``rows`` by their sender's cluster (``homes``). Each group is a *lane*.

    The transfers that stay within a cluster get a lane of their own, if that saves two-phase commits.
    """
    local: dict[Lane, Integers] = {}
    others: dict[Lane, Integers] = {}
    for home, part in grouped(rows, homes):
        others[Lane(home, ANYWHERE)] = part
        if len(part) <= bulk_max:
            continue
        crosses = destinations.compress(homes == home) != home
        # The decision lists the receivers in other clusters, so a bulk holds about half as many of these.
        if 0 < math.ceil(2 * np.count_nonzero(crosses) / bulk_max) < math.ceil(len(part) / bulk_max):
            local[Lane(home, home)] = part.compress(~crosses)
            others[Lane(home, ANYWHERE)] = part.compress(crosses)
    return local | others  # in this order, the local lanes get their turns at the same time


def grouped(rows: Integers, clusters: NDArray[np.uint16]) -> list[tuple[ClusterId, Integers]]:
    if are_all_equal(clusters):
        return [(clusters.item(0), rows)]
    return [
        (each, rows.compress(clusters == each)) for each in np.flatnonzero(np.bincount(clusters)).tolist()
    ]


def pack_bulk(
    transfers: Transfers,
    rows: Integers,
    home: ClusterId,
    owners_of: Callable[[Integers], NDArray[np.uint16]],
    batch_bytes: int,
) -> SubmitPackedBulk:
    """Pack as many transfers from the start of ``rows`` as fit into a slot.

    The caller must still fill in the bulk's transaction id, and its start time ``began_us``.
    """
    while True:
        accounts, indexes = _distinct(transfers.pairs.take(rows, axis=0))
        homes, amounts = _homes(owners_of(accounts)), pack(transfers.amounts[rows])
        bulk = SubmitPackedBulk(b"", 0, 0, 0, *homes, pack(accounts), indexes.tobytes(), amounts)
        fullness = fullness_at(home, bulk, batch_bytes)
        if fullness <= 1:
            return bulk
        rows = rows[: int(0.95 * len(rows) / fullness)]


def _homes(owners: NDArray[np.uint16]) -> tuple[tuple[ClusterId, ...], bytes]:
    """The fields ``clusters`` and ``homes`` of a packed bulk whose accounts have these ``owners``.

    ``clusters`` lists the distinct owners, and ``homes`` has each account's index into that list.
    """
    if are_all_equal(owners):
        return (owners.item(0),), bytes(len(owners))
    clusters, homes = _distinct(owners.astype(np.int64))
    return tuple(clusters.tolist()), homes.astype(np.uint8).tobytes()


def are_all_equal(clusters: NDArray[np.uint16]) -> bool:
    """Whether all elements of ``clusters`` are the same; False for an empty array."""
    data = clusters.tobytes()
    return bool(data) and data == data[:2] * clusters.size


def _distinct(pairs: Integers) -> tuple[Integers, NDArray[np.uint16]]:
    """The accounts in ascending order, and ``pairs`` as indexes into them."""
    span = highest(pairs) + 1
    if span > _SORT_FACTOR * pairs.size:
        accounts = np.array(sorted({*pairs.ravel().tolist()}), np.int64)
        return accounts, accounts.searchsorted(pairs).astype("<u2")
    is_named = np.zeros(span, np.bool_)
    is_named[pairs] = True
    (accounts,) = is_named.nonzero()
    index_of = np.empty(len(is_named), "<u2")
    index_of[accounts] = np.arange(len(accounts), dtype=np.uint16)
    return accounts, index_of.take(pairs)
