"""Generates seeded random transfers with a community structure; accounts are numbered from 0.

* ``uniform``: any account pays any other.
* ``zipf``: each account has a random rank, and is picked with a frequency of 1 / rank^s.
* ``planted``: communities of equal size, scattered over the accounts; most transfers stay inside one.
* ``planted-zipf``: the same with Zipf activity inside the communities.
* ``lfr``: power-law community sizes, Zipf activity, some transfers between communities (based on
  Lancichinetti, Fortunato and Radicchi 2008).
* ``multi``: like ``planted``, but each transaction has one payer and 1 to 7 payees.

:meth:`Traffic.drift` lets some accounts change their community, as happens over months.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.generator import LoadError

KINDS: Final = ("uniform", "zipf", "planted", "planted-zipf", "lfr", "multi")
COMMUNITY: Final = 30
"""The number of accounts in a planted community."""
INSIDE: Final = 0.9
"""The default share of transfers whose payee is in the payer's community."""
LFR_INSIDE: Final = 0.85
LFR_SIZES: Final = (10, 300)
"""The minimum and maximum size of a community in ``lfr`` traffic."""
LFR_EXPONENT: Final = 1.5
"""The exponent of the power law for the sizes of communities."""
ZIPF: Final = 0.99
"""The exponent s of ``zipf`` traffic."""
ACTIVITY: Final = 0.6
"""Zipf exponent for how often an account is used inside its community.

A higher exponent would put all load on a few accounts.
"""
PAYEES_MAX: Final = 7
SEED_MODULUS: Final = 2**64
"""Seeds are taken modulo this number, because NumPy does not accept negative seeds."""


@dataclass(frozen=True, slots=True)
class Transfers:
    """The accounts of many transactions, in one flat array.

    Transaction i has the accounts ``accounts[start[i]:start[i + 1]]``, so ``start`` has one more element than
    there are transactions. The payer comes first. A payee may occur twice.
    """

    start: NDArray[np.int64]
    accounts: NDArray[np.int32]


class Traffic:
    """The communities of a set of accounts, and the transfers among them.

    Args:
        kind: one of ``KINDS``.
        accounts: the number of accounts, 2 or more.
        seed: the same seed gives the same transfers.
        inside: the share of transfers inside a community. None selects the default for ``kind``.

    Raises:
        LoadError: the kind is unknown, or there are too few accounts.
    """

    def __init__(self, kind: str, accounts: int, seed: int, *, inside: float | None = None) -> None:
        if kind not in KINDS:
            raise LoadError(f"traffic {kind!r:.40} is none of {', '.join(KINDS)}")
        if accounts < 2:
            raise LoadError(f"{accounts} accounts; a transfer needs two")
        self.kind = kind
        self.accounts = accounts
        self._rng = np.random.default_rng([seed % SEED_MODULUS, KINDS.index(kind)])
        default_inside = LFR_INSIDE if kind == "lfr" else INSIDE
        self._inside = default_inside if inside is None else inside
        self.community: NDArray[np.int32] = self._assign_communities()
        if kind == "zipf":
            exponent = ZIPF
        elif kind in ("lfr", "planted-zipf"):
            exponent = ACTIVITY
        else:
            exponent = 0.0
        rank = self._rng.permutation(accounts) + 1
        # An account's activity is its weight when a payer or payee is picked.
        self._activity = rank.astype(np.float64) ** -exponent
        self._sort_by_community()

    def reseed(self, seed: int) -> None:
        """Draw all further transfers from ``seed``; the communities stay the same."""
        self._rng = np.random.default_rng([seed % SEED_MODULUS, KINDS.index(self.kind), 1])

    def transfers(self, count: int) -> Transfers:
        """The next ``count`` transactions."""
        rng = self._rng
        payers = self._pick_by_activity(count)
        payee_counts = np.ones(count, dtype=np.int64)
        if self.kind == "multi":
            payee_counts = rng.integers(1, PAYEES_MAX + 1, count)
        leg_payers = np.repeat(payers, payee_counts)
        stays_inside = np.repeat(rng.random(count) < self._inside, payee_counts)
        payees = self._pick_by_activity(len(leg_payers))
        if self.kind not in ("uniform", "zipf"):
            payees[stays_inside] = self._pick_neighbours(leg_payers[stays_inside])
        pays_itself = payees == leg_payers
        payees[pays_itself] = (payees[pays_itself] + 1) % self.accounts
        start = np.concatenate(([0], np.cumsum(payee_counts + 1)))
        result = np.empty(start[-1], dtype=np.int32)
        is_payer = np.zeros(start[-1], dtype=np.bool_)
        is_payer[start[:-1]] = True
        result[is_payer] = payers
        result[~is_payer] = payees
        return Transfers(start, result)

    def drift(self, share: float) -> None:
        """Move ``share`` of the accounts to other communities, drawn in proportion to their size."""
        moving = self._rng.choice(self.accounts, int(share * self.accounts), replace=False)
        self.community[moving] = self.community[self._rng.integers(0, self.accounts, len(moving))]
        self._sort_by_community()

    def _assign_communities(self) -> NDArray[np.int32]:
        """Assign the accounts to communities at random. Returns the community of each account."""
        scattered = self._rng.permutation(self.accounts)
        community = np.empty(self.accounts, dtype=np.int32)
        if self.kind != "lfr":
            community[scattered] = np.arange(self.accounts) // COMMUNITY
            return community
        low, high = LFR_SIZES
        # Sample the sizes from a power law between low and high, by inverting its CDF.
        power = 1 - LFR_EXPONENT
        uniform = self._rng.random(self.accounts // low + 1)
        sizes = (low**power + uniform * (high**power - low**power)) ** (1 / power)
        bounds = np.cumsum(sizes.astype(np.int64))
        community[scattered] = np.searchsorted(bounds, np.arange(self.accounts), side="right")
        return community

    def _sort_by_community(self) -> None:
        """Sort the accounts by community, with the running sum of their activity."""
        self._members = np.argsort(self.community, kind="stable").astype(np.int32)
        self._activity_sums = np.concatenate(([0.0], np.cumsum(self._activity[self._members])))
        sorted_communities = self.community[self._members]
        community_ids = np.arange(int(self.community.max()) + 1)
        # Community c is self._members[self._community_start[c] : self._community_end[c]].
        self._community_start = np.searchsorted(sorted_communities, community_ids, side="left")
        self._community_end = np.searchsorted(sorted_communities, community_ids, side="right")

    def _pick_by_activity(self, count: int) -> NDArray[np.int32]:
        points = self._rng.random(count) * self._activity_sums[-1]
        at = np.searchsorted(self._activity_sums, points, side="right") - 1
        chosen: NDArray[np.int32] = self._members[np.clip(at, 0, self.accounts - 1)]
        return chosen

    def _pick_neighbours(self, payers: NDArray[np.int32]) -> NDArray[np.int32]:
        """For each payer, pick another member of its community, weighted by activity."""
        chosen = payers.copy()
        pending = np.arange(len(payers))
        # A payer that picks itself stays pending and picks again, in at most 8 attempts.
        for _attempt in range(8):
            group = self.community[payers[pending]]
            start, end = self._community_start[group], self._community_end[group]
            low, high = self._activity_sums[start], self._activity_sums[end]
            point = low + self._rng.random(len(pending)) * (high - low)
            at = np.searchsorted(self._activity_sums, point, side="right") - 1
            at = np.clip(at, start, end - 1)
            chosen[pending] = self._members[at]
            pending = pending[chosen[pending] == payers[pending]]
            if not len(pending):
                break
        return chosen
