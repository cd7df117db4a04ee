"""Predicts which accounts will trade with each other, from the past periods (*epochs*) of a trace.

In real traffic, most accounts appear only once. Such an account is not worth a move, and must not keep its
partner from moving. So each account's past is weighted by its *return rate*: how much of its traffic is
likely to continue. That rate is measured on the past epochs, for all accounts that were seen equally often.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.traffic import Ints, Sample

type Floats = npt.NDArray[np.float64]

SCALE: Final = 256
"""The weight of one transaction in a forecast.

Weights are integers, so this scale lets a forecast expect a fraction of a transaction.
"""
HORIZON_EPOCHS: Final = 3
"""The number of future epochs that a forecast covers.

An account is moved only if what it saves in these epochs exceeds the price of the move.
"""
SIGHTINGS_MAX: Final = 4
"""The forecast groups accounts by the number of half epochs in which they appeared, counting up to this many.

Each group has one *return rate*: the share of its traffic that is expected to continue. Accounts with a
single transaction form a group of their own.
"""
PASSING_USES: Final = 4
"""An account with fewer transactions than this may be a one-off, such as one of the many payees of a hub.

The forecast then expects a similar new account to take its place.
"""
PRIOR_ACCESSES: Final = 5.0
"""The number of imaginary accesses that are added to each estimate of how much past traffic continues.

They count as traffic that did continue. So the estimate stays near 100 % until there is enough real traffic
to say otherwise.
"""


class Forecast(NamedTuple):
    """The traffic that is expected in the next ``HORIZON_EPOCHS`` epochs. A transaction weighs ``SCALE``.

    ``nets`` says who will trade with whom, and ``load`` has the accesses to each account. In both,
    vertex i is the account ``active[i]``.
    """

    active: Ints
    nets: Nets
    load: Floats


def forecast(epochs: Sequence[Sample], fade: float, length: int, *, newcomers: bool) -> Forecast:
    """Predict the traffic that follows ``epochs``, assuming that each epoch has ``length`` transactions.

    Each past epoch weighs ``fade`` times as much as the next one.

    ``newcomers`` says that a new account is opened in the cluster of its first partner. A one-time customer
    of a shop is then likely to be followed by another in the shop's cluster. So the traffic of an account
    that will not return is counted for its first partner.
    """
    weights = fade ** np.arange(len(epochs) - 1, -1, -1.0)
    weights *= SCALE * HORIZON_EPOCHS * length / max(float(weights @ [epoch.count for epoch in epochs]), 1e-9)
    past, weight = Nets.of(Sample.joined(epochs)), np.repeat(weights, [epoch.count for epoch in epochs])
    accesses = np.array([epoch.uses() + epoch.reads for epoch in epochs])
    load, rate = weights @ accesses, return_rates(epochs, fade)
    nets = _returning(past, weight, rate)
    if newcomers:
        heir = _heirs(past, rate, is_passing=accesses.sum(axis=0) < PASSING_USES)
        inherited = _returning(replace(past, pins=heir[past.pins]), weight, rate)
        nets = Nets(
            past.vertices,
            np.r_[nets.start, nets.start[-1] + inherited.start[1:]],
            np.r_[nets.pins, inherited.pins],
            np.r_[nets.weights, inherited.weights - nets.weights],
        )
        load = rate * load + np.bincount(heir, (1 - rate) * load, len(rate))
    active = np.flatnonzero(accesses.any(axis=0))
    return Forecast(active, nets.among(active), load[active])


def _returning(nets: Nets, weight: Floats, rate: Floats) -> Nets:
    """The ``nets`` with the share of their ``weight`` that will continue.

    A net continues as long as two of its accounts return. One that is far less likely to than those two is
    left out, so that it neither moves nor keeps the others from moving.
    """
    rates, share = rate[nets.pins], np.zeros(len(weight))
    for places, others in nets.pairings():
        np.maximum.at(share, nets.net_of[places], np.minimum(rates[places], rates[others]))
    is_kept = rates >= share[nets.net_of] / 2
    start = np.r_[0, is_kept.cumsum()][nets.start]
    return Nets(nets.vertices, start, nets.pins[is_kept], np.ceil(weight * share).astype(np.int64))


def _heirs(nets: Nets, rate: Floats, is_passing: np.ndarray) -> Ints:
    """For each account, the account to which the forecast assigns its future traffic.

    An account with few transactions (``is_passing``) will probably not return, but a similar one will trade
    with the same partner. So its traffic goes to its first partner, if that partner is likelier to return.
    Every other account keeps its own traffic.
    """
    itself = np.arange(len(rate))
    partner = itself.copy()
    # Of several values for one index the last stays, so they are written from the newest to the oldest.
    for places, others in islice(nets.pairings(), 1):
        partner[nets.pins[places[::-1]]] = nets.pins[others[::-1]]
    return np.where(is_passing & (rate[partner] > rate), partner, itself)


def return_rates(epochs: Sequence[Sample], fade: float) -> Floats:
    """Estimate, for each account, which fraction of its past traffic will continue in future epochs.

    Accounts are grouped by how often they have appeared. All accounts of a group get the same estimate: the
    share of such accounts' traffic that has continued in the past ``epochs``.
    """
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
