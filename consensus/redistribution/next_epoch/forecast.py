"""Turns past epochs into the traffic to expect.

In real traffic most accounts come once. Their transactions say little about the future: such an account is
not worth a move, and must not hold its partner in place. How far an account's past counts is measured on the
epochs themselves, as the *return rate* of the accounts that were seen equally often.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.groups import Ties, pairs_of
from consensus.redistribution.partitioner.traffic import Ints, Sample

type Floats = npt.NDArray[np.float64]

SCALE: Final = 256
"""The integer weight of one expected transaction."""
HORIZON_EPOCHS: Final = 3
"""A move has to pay within this many epochs."""
SIGHTINGS_MAX: Final = 4
"""Accounts share a return rate if they were seen in equally many half epochs, up to this many.

Those with a single transaction have one of their own.
"""
PASSING_USES: Final = 4
"""An account with fewer transactions may be one of a succession, such as the payees of a hub."""
PRIOR_ACCESSES: Final = 5.0
"""Each return rate starts from so many accesses that did return, which decides when traffic is thin."""


class Forecast(NamedTuple):
    """The traffic of the next ``HORIZON_EPOCHS``, in units of ``1 / SCALE``.

    Vertex i of ``ties`` and ``load`` is the account ``active[i]``.
    """

    active: Ints
    ties: Ties
    load: Floats


def forecast(epochs: Sequence[Sample], fade: float, length: int, *, newcomers: bool) -> Forecast:
    """The traffic after ``epochs``, in epochs of ``length`` transactions.

    With ``newcomers``, new accounts open beside their partners. An account that will not return then has a
    successor beside its first partner, which therefore takes over its load and its other ties.
    """
    weights = fade ** np.arange(len(epochs) - 1, -1, -1.0)
    weights *= SCALE * HORIZON_EPOCHS * length / max(float(weights @ [epoch.count for epoch in epochs]), 1e-9)
    pairs = [pairs_of(epoch) for epoch in epochs]
    firsts, others = (np.concatenate(side) for side in zip(*pairs, strict=True))
    weight = np.repeat(weights, [len(first) for first, _ in pairs])
    accesses = np.array([epoch.uses() + epoch.reads for epoch in epochs])
    load, rate = weights @ accesses, return_rates(epochs, fade)
    returning = weight * np.minimum(rate[firsts], rate[others])
    if newcomers:
        heir = _heirs(firsts, others, rate, is_passing=accesses.sum(axis=0) < PASSING_USES)
        inherited = weight * np.minimum(rate[heir[firsts]], rate[heir[others]]) - returning
        firsts, others = np.r_[firsts, heir[firsts]], np.r_[others, heir[others]]
        returning = np.r_[returning, inherited]
        load = rate * load + np.bincount(heir, (1 - rate) * load, len(rate))
    active = np.flatnonzero(accesses.any(axis=0))
    index = np.zeros(len(rate), dtype=np.intp)
    index[active] = np.arange(len(active))
    tails, heads = index[np.minimum(firsts, others)], index[np.maximum(firsts, others)]
    unmerged = Ties(tails, heads, np.ceil(returning).astype(np.int64), np.zeros_like(active))
    return Forecast(active, unmerged.contracted(np.arange(len(active))), load[active])


def _heirs(firsts: Ints, others: Ints, rate: Floats, is_passing: np.ndarray) -> Ints:
    """For each account, the account that takes over its load and its ties in the forecast.

    That is its first partner, if the account ``is_passing`` (it has few transactions) and the partner is
    likelier to return. Otherwise it is the account itself.
    """
    itself = np.arange(len(rate))
    partner = itself.copy()
    # Of several values for one index the last stays, so they are written from the newest to the oldest.
    partner[np.column_stack((firsts, others)).ravel()[::-1]] = np.column_stack((others, firsts)).ravel()[::-1]
    return np.where(is_passing & (rate[partner] > rate), partner, itself)


def return_rates(epochs: Sequence[Sample], fade: float) -> Floats:
    """For each account, the share of its past rate of transactions that is likely to go on."""
    vertices, kinds = epochs[0].vertices, SIGHTINGS_MAX + 2
    sightings, all_uses, kind = np.zeros((3, vertices), dtype=np.intp)
    faded_uses, faded_count = np.zeros(vertices), 0.0
    expected, returned = np.full((2, kinds), PRIOR_ACCESSES)
    for epoch in epochs:
        for half in np.split(epoch.accounts, [epoch.start[epoch.count // 2]]):
            uses = np.bincount(half, minlength=vertices)
            if faded_count:
                expected += np.bincount(kind, faded_uses, kinds) * len(half) / faded_count
                returned += np.bincount(kind, uses, kinds)
            sightings, all_uses = np.minimum(sightings + (uses > 0), SIGHTINGS_MAX), all_uses + uses
            kind = sightings + (all_uses > 1)
            faded_uses, faded_count = fade**0.5 * faded_uses + uses, fade**0.5 * faded_count + len(half)
    rates: Floats = np.minimum(returned / expected, 1.0)[kind]
    return rates
